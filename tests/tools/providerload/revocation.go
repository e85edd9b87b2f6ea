package main

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// late marks the data that a consumer writes after the server has acknowledged the revocation.
const late = "written-after-revocation"

// measureRevocation measures from the acknowledgement of each revocation until access ends. Access
// that outlasts the cutoff counts with that duration.
func (s *server) measureRevocation() {
	workspaces, virtual := s.createWorkspaces("revoked", *nClaims), s.virtualWorkspace("claims")
	watches := make([][]watch, *nClaims)
	parallel(*nClaims, func(i int) {
		s.bind(workspaces[i], "claims")
		s.admin.create(workspaces[i]+configMaps, configMap("shared", padding))
		s.setClaim(workspaces[i], "Accepted")
		path, c := virtual+workspaces[i]+configMaps, connect("provider")
		c.await(path+"/shared", padding)
		c.create(path+"?dryRun=All", configMap("probe", ""))
		for range *nWatches {
			w := c.watch(path)
			w.expect(1, `"name":"shared"`)
			watches[i] = append(watches[i], w)
		}
	})
	wildcard := connect("provider").watch(virtual + "/clusters/*/api/v1/configmaps")
	wildcard.expect(*nClaims, `"name":"shared"`)

	var reads, writes, ends samples
	var nLate, nLateWildcard atomic.Int64
	var all, wildcardReader sync.WaitGroup
	wildcardReader.Go(func() { nLateWildcard.Add(countLateEvents(wildcard)) })
	parallel(*nClaims, func(i int) {
		s.setClaim(workspaces[i], "Rejected")
		revoked, path := time.Now(), workspaces[i]+configMaps
		for _, w := range watches[i] {
			time.AfterFunc(*cutoff, func() { w.Close() })
			all.Go(func() {
				nLate.Add(countLateEvents(w))
				ends.add(time.Since(revoked))
			})
		}
		all.Go(func() { reads.add(s.untilRefused(revoked, "GET", virtual+path+"/shared", "")) })
		all.Go(func() {
			writes.add(s.untilRefused(revoked, "POST", virtual+path+"?dryRun=All", configMap("probe", "")))
		})
		s.admin.must("PATCH", path+"/shared", configMap("shared", late))
		s.admin.must("POST", path, configMap("new", late))
	})
	all.Wait()
	// A wildcard watch may stay open for other consumers. Give its last events time to arrive.
	time.AfterFunc(time.Second, func() { wildcard.Close() })
	wildcardReader.Wait()

	reportEnd("reads are refused", &reads)
	reportEnd("writes are refused", &writes)
	reportEnd("watches end", &ends)
	report("revoke: later writes seen by cluster watches", float64(nLate.Load()), "events")
	report("revoke: later writes seen by a wildcard watch", float64(nLateWildcard.Load()), "events")
}

func countLateEvents(w watch) (n int64) {
	for w.next(late) {
		n++
	}
	return n
}

func (s *server) untilRefused(revoked time.Time, method, path, body string) time.Duration {
	for time.Since(revoked) < *cutoff {
		if code, _ := s.provider.send(method, path, body); code == 403 || code == 404 {
			break
		}
		time.Sleep(5*time.Millisecond + time.Since(revoked)/10)
	}
	return time.Since(revoked)
}

func reportEnd(what string, durations *samples) {
	report("revoke: time until "+what+", p99", durations.percentile(99), "ms")
	for i, millis := range durations.values {
		if millis >= cutoff.Seconds()*1000 {
			fmt.Printf("revoke:   %d of %d reached the cutoff of %v\n", len(durations.values)-i, len(durations.values), *cutoff)
			return
		}
	}
}
