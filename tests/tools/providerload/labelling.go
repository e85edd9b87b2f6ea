package main

import (
	"fmt"
	"log"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// requestInterval is the mean time between two reads of a tenant, and between two of its writes.
const requestInterval = 200 * time.Millisecond

type tenant struct {
	client
	path string
}

// measureLabelling compares the latency in other workspaces before and while a claim is applied.
func (s *server) measureLabelling() {
	large := s.createWorkspaces("large", 1)[0]
	s.bind(large, "claims")
	parallel(*nConfigMaps, func(i int) { s.admin.create(large+configMaps, configMap(fmt.Sprint("c", i), padding)) })
	var tenants []tenant
	for i, workspace := range s.createWorkspaces("tenant", *nTenants) {
		c := connect(fmt.Sprint("tenant", i))
		s.grant(workspace, "cluster-admin", c.user)
		c.create(workspace+configMaps, configMap("one", padding))
		tenants = append(tenants, tenant{c, workspace + configMaps + "/one"})
	}
	time.Sleep(*settleTime)
	idle := latenciesDuring(tenants, func() { time.Sleep(*idleTime) })
	busy := latenciesDuring(tenants, func() {
		w, began := s.admin.watch(large+bindings), time.Now()
		defer w.Close()
		s.setClaim(large, "Accepted")
		if !w.next(`"name":"claims"`, `"appliedPermissionClaims":[{`) {
			log.Fatal("the watch ended before the claim was applied")
		}
		report("label: time until the claim is applied", time.Since(began).Seconds(), "s")
	})
	if n := strings.Count(s.admin.must("GET", large+configMaps, ""), `"claimed.internal.apis.kcp.io/`); n < *nConfigMaps {
		log.Fatalf("the claim is applied, but only %d of %d ConfigMaps have its label", n, *nConfigMaps)
	}
	for _, method := range []string{"GET", "PUT"} {
		before, during := idle[method].percentile(99), busy[method].percentile(99)
		report("label: "+method+" p99 when idle", before, "ms")
		report("label: "+method+" p99 while labelling", during, "ms")
		report("label: "+method+" p99 increase", 100*(during/before-1), "%")
		report("label: "+method+" samples while labelling", float64(len(busy[method].values)), "")
	}
}

// latenciesDuring sends requests while f runs, and returns their latencies by method. It does not
// wait for responses, so that a stall does not reduce the number of slow samples.
func latenciesDuring(tenants []tenant, f func()) map[string]*samples {
	latencies := map[string]*samples{"GET": {}, "PUT": {}}
	var done atomic.Bool
	var all sync.WaitGroup
	for _, t := range tenants {
		for method, results := range latencies {
			all.Go(func() {
				time.Sleep(rand.N(requestInterval))
				for more := true; more; more = !done.Load() {
					all.Go(func() { results.add(t.latency(method)) })
					time.Sleep(requestInterval/2 + rand.N(requestInterval))
				}
			})
		}
	}
	f()
	done.Store(true)
	all.Wait()
	return latencies
}

func (t tenant) latency(method string) time.Duration {
	body, began := "", time.Now()
	if method == "PUT" {
		body = configMap("one", fmt.Sprint(padding, rand.Int()))
	}
	t.must(method, t.path, body)
	return time.Since(began)
}
