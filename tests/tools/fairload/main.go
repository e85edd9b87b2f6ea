// fairload measures the latency of 50 quiet tenants on an idle server, and then while another
// tenant sends requests as fast as it can. It starts its own server on 127.0.0.1.
//
// Usage: fairload [flags] <ferroplane> [flags for `ferroplane start`]
//
// With -compare, it compares the CPU use of builds or flags instead:
// fairload -compare old "new --some-flag"
package main

import (
	"bufio"
	"crypto/tls"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

const nQuiet, nObjects = 50, 3000

var (
	duration    = flag.Duration("duration", 20*time.Second, "how long each measurement takes")
	concurrency = flag.Int("concurrency", 256, "number of concurrent requests from the busy tenant")
	floods      = flag.String("floods", "get,list,create", "comma-separated request types that the busy tenant sends")
	compareCPU  = flag.Bool("compare", false, "compare the CPU time per request of several servers")
	floodURL    = flag.String("flood-server", "", "internal: run as the busy tenant against this server URL")
	configMap   = `{"metadata":{%s},"data":{"k":"` + strings.Repeat("x", 400) + `"}}`
)

// A tenant's name is also its token and the name of its workspace.
type tenant struct {
	url, name string
	client    *http.Client
}

func main() {
	flag.Parse()
	if *compareCPU {
		compare(flag.Args())
		return
	}
	if *floodURL != "" {
		flood()
		return
	}
	names := []string{"busy"}
	for n := range nQuiet {
		names = append(names, fmt.Sprint("quiet", n))
	}
	s := startServer(flag.Args(), names)
	defer s.stop()
	var tenants []tenant
	for _, name := range names {
		tenants = append(tenants, onboard(s.url, name))
	}
	for range nObjects {
		tenants[0].do("create")
	}
	measure("idle", tenants[1:])
	for kind := range strings.SplitSeq(*floods, ",") {
		busy := exec.Command("nice", os.Args[0], "-flood-server", s.url, "-floods", kind,
			"-concurrency", fmt.Sprint(*concurrency), "-duration", (*duration + time.Second).String())
		busy.Stdout, busy.Stderr = os.Stdout, os.Stderr
		check(busy.Start())
		time.Sleep(time.Second / 2)
		measure(kind+" flood", tenants[1:])
		check(busy.Wait())
	}
}

type server struct {
	cmd      *exec.Cmd
	url, dir string
}

func (s *server) stop() {
	s.cmd.Process.Kill()
	s.cmd.Wait()
	os.RemoveAll(s.dir)
}

func startServer(command, users []string) *server {
	dir, err := os.MkdirTemp("", "fairload")
	check(err)
	tokens := "admin,admin,admin,system:kcp:admin\n"
	for _, user := range users {
		tokens += fmt.Sprintf("%s,%[1]s,%[1]s\n", user)
	}
	check(os.WriteFile(dir+"/tokens", []byte(tokens), 0o600))
	cmd := exec.Command(command[0], append([]string{"start", "--root-directory=" + dir + "/root",
		"--token-auth-file=" + dir + "/tokens", "--bind-address=127.0.0.1", "--secure-port=0",
		"--experimental-bind-free-port"}, command[1:]...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := cmd.StdoutPipe()
	check(err)
	check(cmd.Start())
	port, err := bufio.NewReader(out).ReadString('\n')
	check(err)
	return &server{cmd, "https://127.0.0.1:" + strings.TrimSpace(port), dir}
}

func connect(url, name string) tenant {
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, ForceAttemptHTTP2: true}
	return tenant{url, name, &http.Client{Transport: transport, Timeout: time.Minute}}
}

func onboard(url, name string) tenant {
	admin, t := connect(url, "admin"), connect(url, name)
	admin.create("root/apis/tenancy.kcp.io/v1alpha1/workspaces",
		`{"apiVersion":"tenancy.kcp.io/v1alpha1","kind":"Workspace","metadata":{"name":"`+name+`"}}`)
	admin.create("root:"+name+"/apis/rbac.authorization.k8s.io/v1/clusterrolebindings",
		`{"metadata":{"name":"t"},"roleRef":{"kind":"ClusterRole","name":"cluster-admin"},"subjects":[{"kind":"User","name":"`+name+`"}]}`)
	t.create(t.configMaps(), fmt.Sprintf(configMap, `"name":"one"`))
	return t
}

func (t tenant) configMaps() string {
	return "root:" + t.name + "/api/v1/namespaces/default/configmaps"
}

// create retries while the workspace is not ready.
func (t tenant) create(path, body string) {
	for n := 0; t.send("POST", path, body) != 201; n++ {
		if n == 1000 {
			panic("cannot create " + path)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func (t tenant) do(kind string) int {
	switch kind {
	case "get":
		return t.send("GET", t.configMaps()+"/one", "")
	case "list":
		return t.send("GET", t.configMaps(), "")
	case "create":
		return t.send("POST", t.configMaps(), fmt.Sprintf(configMap, `"generateName":"c-"`))
	}
	panic("unknown request " + kind)
}

func (t tenant) open(method, path, body string) *http.Response {
	request, err := http.NewRequest(method, t.url+"/clusters/"+path, strings.NewReader(body))
	check(err)
	request.Header.Set("Authorization", "Bearer "+t.name)
	request.Header.Set("Content-Type", "application/json")
	response, err := t.client.Do(request)
	check(err)
	return response
}

func (t tenant) send(method, path, body string) int {
	response := t.open(method, path, body)
	defer response.Body.Close()
	_, err := io.Copy(io.Discard, response.Body)
	check(err)
	return response.StatusCode
}

type results struct {
	sync.Mutex
	codes     map[int]int
	latencies []time.Duration
}

func (r *results) record(t tenant, kind string) {
	began := time.Now()
	code := t.do(kind)
	took := time.Since(began)
	r.Lock()
	defer r.Unlock()
	r.codes[code]++
	r.latencies = append(r.latencies, took)
}

// measure sends two requests per second for each tenant and prints the latency. On average, one in
// five is a write.
func measure(label string, tenants []tenant) {
	r, end := results{codes: map[int]int{}}, time.Now().Add(*duration)
	var all sync.WaitGroup
	for _, t := range tenants {
		all.Go(func() {
			for next := time.Now().Add(rand.N(time.Second / 2)); next.Before(end); next = next.Add(time.Second / 2) {
				time.Sleep(time.Until(next))
				r.record(t, []string{"get", "get", "get", "list", "create"}[rand.N(5)])
			}
		})
	}
	all.Wait()
	slices.Sort(r.latencies)
	at := func(percent int) float64 { return r.latencies[len(r.latencies)*percent/100].Seconds() * 1000 }
	fmt.Printf("%-13s quiet tenants: p50 %.2f ms, p99 %.2f ms, codes %v\n", label, at(50), at(99), r.codes)
}

func flood() {
	r, began := results{codes: map[int]int{}}, time.Now()
	var all sync.WaitGroup
	var t tenant
	for n := range *concurrency {
		if n%32 == 0 {
			t = connect(*floodURL, "busy")
			t.do("get")
		}
		t := t
		all.Go(func() {
			for time.Since(began) < *duration {
				r.record(t, *floods)
			}
		})
	}
	all.Wait()
	rate := float64(len(r.latencies)) / time.Since(began).Seconds()
	fmt.Printf("%-13s busy tenant: %.0f requests/s, codes %v\n", "", rate, r.codes)
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
