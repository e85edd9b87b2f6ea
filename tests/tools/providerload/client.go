package main

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net/http"
	"strings"
	"time"
)

// stepTimeout limits how long a request is retried, and how long an event may take to arrive.
const stepTimeout = 2 * time.Minute

// A client's user name is also its token.
type client struct {
	user string
	http *http.Client
}

func connect(user string) client {
	return client{user, &http.Client{Transport: &http.Transport{
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, ForceAttemptHTTP2: true, DisableCompression: true,
	}}}
}

func (c client) open(method, path, body string) (*http.Response, error) {
	request, err := http.NewRequest(method, fmt.Sprint("https://127.0.0.1:", *port, path), strings.NewReader(body))
	check(err)
	request.Header.Set("Authorization", "Bearer "+c.user)
	request.Header.Set("Content-Type", "application/json")
	if method == "PATCH" {
		request.Header.Set("Content-Type", "application/merge-patch+json")
	}
	return c.http.Do(request)
}

// send returns the status code and body, or 0 and an error message.
func (c client) send(method, path, body string) (int, string) {
	response, err := c.open(method, path, body)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	check(err)
	return response.StatusCode, string(text)
}

// must sends a request that has to succeed.
func (c client) must(method, path, body string) string {
	code, text := c.send(method, path, body)
	if code/100 != 2 {
		log.Fatalf("%s %s: %d %s", method, path, code, text)
	}
	return text
}

// retry repeats a request until it succeeds and the response contains want.
func (c client) retry(method, path, body, want string) string {
	for began := time.Now(); ; time.Sleep(10*time.Millisecond + time.Since(began)/10) {
		code, text := c.send(method, path, body)
		if code/100 == 2 && strings.Contains(text, want) {
			return text
		}
		if time.Since(began) > stepTimeout {
			log.Fatalf("%s %s: expected success and %q, got %d %.2000s", method, path, want, code, text)
		}
	}
}

func (c client) create(path, body string) { c.retry("POST", path, body, "") }

func (c client) await(path, want string) string { return c.retry("GET", path, "", want) }

// A watch searches events as text, because decoding them would take CPU time from the server.
type watch struct {
	io.Closer
	lines *bufio.Scanner
}

// watch starts a watch that begins with an event for each existing object.
func (c client) watch(path string) watch {
	response, err := c.open("GET", path+"?watch=true", "")
	check(err)
	if response.StatusCode != 200 {
		text, _ := io.ReadAll(response.Body)
		log.Fatalf("watch %s: %s %s", path, response.Status, text)
	}
	return watch{response.Body, bufio.NewScanner(response.Body)}
}

// next skips to the next event that contains all the texts. It returns false if the watch ends.
func (w watch) next(texts ...string) bool {
	for w.lines.Scan() {
		matches := true
		for _, text := range texts {
			matches = matches && bytes.Contains(w.lines.Bytes(), []byte(text))
		}
		if matches {
			return true
		}
	}
	return false
}

// expect reads n events that contain all the texts.
func (w watch) expect(n int, texts ...string) {
	timer := time.AfterFunc(stepTimeout, func() { w.Close() })
	defer timer.Stop()
	for i := range n {
		if !w.next(texts...) {
			log.Fatalf("expected %d events with %s, got %d: %v", n, texts, i, w.lines.Err())
		}
		timer.Reset(stepTimeout)
	}
}
