// A write load generator that uses net/http over HTTP/2. See tests/rolls/src/writers.rs.
package main

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func post(client *http.Client) error {
	request := must(http.NewRequest("POST", os.Getenv("URL"), strings.NewReader(os.Getenv("BODY"))))
	request.Header.Set("Authorization", "Bearer "+os.Getenv("TOKEN"))
	request.Header.Set("Content-Type", "application/json")
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusCreated {
		return errors.New(response.Status)
	}
	_, err = io.Copy(io.Discard, response.Body)
	return err
}

func main() {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(os.Getenv("CA"))))
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true}
	client := &http.Client{Transport: transport, Timeout: 30 * time.Second}
	pause := must(time.ParseDuration(os.Getenv("PAUSE_MS") + "ms"))
	var stopped atomic.Bool
	var lanes sync.WaitGroup
	for range must(strconv.Atoi(os.Getenv("LANES"))) {
		lanes.Go(func() {
			for ; !stopped.Load(); time.Sleep(pause) {
				began := time.Now()
				line := map[string]any{"at": began.UnixMicro()}
				if err := post(client); err != nil {
					line["error"] = err.Error()
				}
				line["us"] = time.Since(began).Microseconds()
				must(os.Stdout.Write(append(must(json.Marshal(line)), '\n')))
			}
		})
	}
	must(io.Copy(io.Discard, os.Stdin))
	stopped.Store(true)
	lanes.Wait()
}
