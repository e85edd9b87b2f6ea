package main

import (
	"fmt"
	"log"
	"strings"
	"sync"
	"time"
)

// measureBindings binds new workspaces one at a time, and returns them.
func (s *server) measureBindings() []string {
	// The first binding creates the bound CRD, which the others share.
	s.bind(s.createWorkspaces("first", 1)[0], "widgets")
	initialKiB := s.settledKiB()
	workspaces := s.createWorkspaces("consumer", *nWorkspaces)
	emptyKiB := s.settledKiB()
	var latencies samples
	for _, workspace := range workspaces {
		w := s.admin.watch(workspace + bindings)
		// The event for a default binding shows that the watch has started.
		w.expect(1, bound)
		began := time.Now()
		s.admin.must("POST", workspace+bindings, binding("widgets"))
		w.expect(1, `"name":"widgets"`, bound)
		latencies.add(time.Since(began))
		w.Close()
	}
	report("bind: create to Bound, p50", latencies.percentile(50), "ms")
	report("bind: create to Bound, p99", latencies.percentile(99), "ms")
	report("bind: RSS per empty workspace", (emptyKiB-initialKiB)/float64(*nWorkspaces), "KiB")
	report("bind: additional RSS per bound workspace", (s.settledKiB()-emptyKiB)/float64(*nWorkspaces), "KiB")
	return workspaces
}

// measureReads measures the CPU time of wildcard lists and watches through the virtual workspace.
func (s *server) measureReads() {
	workspaces := s.measureBindings()
	n, total := len(workspaces), len(workspaces)**nObjects
	parallel(total, func(i int) {
		s.admin.create(workspaces[i%n]+widgets, fmt.Sprintf(
			`{"apiVersion":"example.io/v1","kind":"Widget","metadata":{"name":"w%d"},"spec":{"padding":%q}}`, i/n, padding))
	})
	path := s.virtualWorkspace("widgets") + "/clusters/*/apis/example.io/v1/widgets"
	s.provider.await(path, padding)
	time.Sleep(*settleTime)
	report("read: CPU per idle second (not subtracted)", s.cpuMillis(func() { time.Sleep(2 * time.Second) })/2, "ms")

	listing := s.cpuMillis(func() {
		for range *nLists {
			if listed := strings.Count(s.provider.must("GET", path, ""), `"kind":"Widget"`); listed != total {
				log.Fatalf("expected %d widgets, got %d", total, listed)
			}
		}
	})
	report("read: CPU per list", listing/float64(*nLists), "ms")

	update := func(round string) {
		parallel(*nUpdates, func(i int) {
			s.admin.must("PATCH", fmt.Sprint(workspaces[i%n], widgets, "/w", i/n%*nObjects), fmt.Sprintf(`{"spec":{%q:"%d"}}`, round, i))
		})
	}
	unwatched := s.cpuMillis(func() { update("unwatched") })
	watches := make([]watch, *nWatchers)
	starting := s.cpuMillis(func() {
		for i := range watches {
			watches[i] = connect("provider").watch(path)
			watches[i].expect(total, `"ADDED"`)
		}
	})
	watched := s.cpuMillis(func() {
		var all sync.WaitGroup
		for _, w := range watches {
			all.Go(func() {
				defer w.Close()
				w.expect(*nUpdates, `"MODIFIED"`, `"watched"`)
			})
		}
		update("watched")
		all.Wait()
	})
	report("read: CPU for the initial events of a watch", starting/float64(*nWatchers), "ms")
	report("read: CPU per update without watches", unwatched/float64(*nUpdates), "ms")
	report("read: CPU per update with watches", watched/float64(*nUpdates), "ms")
	report("read: CPU per delivered event (the difference)", 1000*(watched-unwatched)/float64(*nUpdates**nWatchers), "us")
}
