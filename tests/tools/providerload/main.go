// providerload measures bindings, permission claims and the APIExport virtual workspace. With
// -phases core, it measures startup, workspaces and basic requests instead. It starts each server
// in turn on 127.0.0.1. For later servers, it also prints the ratio to the first.
//
// Usage: providerload [flags] <Ferroplane or Go kcp binary>...
//
// An argument may include flags for `start`: providerload kcp "ferroplane --some-flag"
package main

import (
	"flag"
	"fmt"
	"log"
	"slices"
	"strings"
	"sync"
	"time"
)

var (
	selected    = flag.String("phases", "bind,read,label,revoke", "comma-separated phases; read includes bind, and core runs alone")
	nWorkspaces = flag.Int("workspaces", 500, "bind, core: number of workspaces")
	settleTime  = flag.Duration("settle", 15*time.Second, "how long to wait for background work before a measurement")
	nObjects    = flag.Int("objects", 10, "read: number of objects per workspace")
	nLists      = flag.Int("lists", 20, "read: number of wildcard lists")
	nWatchers   = flag.Int("watchers", 20, "read: number of wildcard watches")
	nUpdates    = flag.Int("updates", 1000, "read: number of updates that each watch receives")
	nConfigMaps = flag.Int("configmaps", 10000, "label, core: number of ConfigMaps")
	nTenants    = flag.Int("tenants", 20, "label: number of other workspaces, each with 5 reads and 5 writes per second")
	idleTime    = flag.Duration("idle", 20*time.Second, "label: how long to measure the idle server")
	nClaims     = flag.Int("claims", 100, "revoke: number of claims")
	nWatches    = flag.Int("watches", 10, "revoke: number of watches per claim")
	cutoff      = flag.Duration("cutoff", 5*time.Second, "revoke: how long to wait for access to end")
	port        = flag.Int("port", 17230, "the server's port; Go kcp also uses the next two")
	timeout     = flag.Duration("timeout", time.Hour, "time limit for the whole run")
)

var (
	phases = map[string]func(*server){
		"bind":   func(s *server) { s.measureBindings() },
		"core":   (*server).measureCore,
		"read":   (*server).measureReads,
		"label":  (*server).measureLabelling,
		"revoke": (*server).measureRevocation,
	}
	firstResults = map[string]float64{}
)

func main() {
	flag.Parse()
	names := strings.Split(*selected, ",")
	if flag.NArg() == 0 || slices.ContainsFunc(names, func(name string) bool { return phases[name] == nil }) {
		log.Fatal("usage: providerload [-phases bind,read,label,revoke|core] [flags] <binary>...")
	}
	isCore := slices.Contains(names, "core")
	if isCore && (len(names) > 1 || *nWorkspaces < 1 || *nConfigMaps < *nWorkspaces) {
		log.Fatal("the phase core must run alone, with at least one workspace and one ConfigMap in each")
	}
	if slices.Contains(names, "read") {
		names = slices.DeleteFunc(names, func(name string) bool { return name == "bind" })
	}
	time.AfterFunc(*timeout, func() { log.Fatal("timed out after ", *timeout) })
	for _, command := range flag.Args() {
		s := startServer(strings.Fields(command))
		if !isCore {
			s.createExports()
		}
		for _, name := range names {
			phases[name](s)
		}
		s.stop()
	}
}

func report(name string, value float64, unit string) {
	line := fmt.Sprintf("%-52s %10.2f %-7s", name, value, unit)
	if first, found := firstResults[name]; !found {
		firstResults[name] = value
	} else if first > 0 {
		line += fmt.Sprintf(" %.3f of the first server", value/first)
	}
	fmt.Println(strings.TrimSpace(line))
}

// samples holds durations in milliseconds.
type samples struct {
	sync.Mutex
	values []float64
}

func (s *samples) add(duration time.Duration) {
	s.Lock()
	defer s.Unlock()
	s.values = append(s.values, duration.Seconds()*1000)
}

func (s *samples) percentile(percent int) float64 {
	slices.Sort(s.values)
	return s.values[(len(s.values)*percent+99)/100-1]
}

// parallel calls f for each number below n, on eight goroutines.
func parallel(n int, f func(int)) {
	const nWorkers = 8
	var all sync.WaitGroup
	for first := range nWorkers {
		all.Go(func() {
			for i := first; i < n; i += nWorkers {
				f(i)
			}
		})
	}
	all.Wait()
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
