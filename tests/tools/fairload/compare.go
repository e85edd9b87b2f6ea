package main

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"syscall"
	"unsafe"
)

const nRuns, nTurns, nClients, nWatches = 5, 16, 8, 100

// compare prints the CPU time per operation of several servers, relative to the first. Each command
// is a binary and its flags. The servers take short turns, so a noisy machine affects them all alike.
func compare(commands []string) {
	operations := []struct {
		name, request string
		perClient     int
	}{{"get", "get", 150}, {"list", "list", 5}, {"create", "create", 25}, {"watch event", "create", 8}}
	micros := map[string][]float64{}
	for range nRuns {
		var servers []*server
		var tenants []tenant
		for _, command := range commands {
			s := startServer(strings.Fields(command), []string{"busy"})
			t := onboard(s.url, "busy")
			t.client.Transport.(*http.Transport).DisableCompression = true
			t.repeat("create", 500/nClients)
			servers, tenants = append(servers, s), append(tenants, t)
		}
		for _, op := range operations {
			n := nTurns * nClients * op.perClient
			before := make([]float64, len(servers))
			if op.name == "watch event" {
				n *= nWatches
				for _, t := range tenants {
					t.openWatches()
				}
			}
			for i, s := range servers {
				before[i] = s.cpuMicros()
			}
			for turn := range nTurns {
				for i := range tenants {
					tenants[(i+turn)%len(tenants)].repeat(op.request, op.perClient)
				}
			}
			for i, s := range servers {
				micros[op.name+commands[i]] = append(micros[op.name+commands[i]], (s.cpuMicros()-before[i])/float64(n))
			}
		}
		for _, s := range servers {
			s.stop()
		}
	}
	for _, op := range operations {
		base := micros[op.name+commands[0]]
		fmt.Printf("%-12s %7.1f us", op.name, slices.Sorted(slices.Values(base))[nRuns/2])
		for _, command := range commands[1:] {
			var changes []float64
			for run, value := range micros[op.name+command] {
				changes = append(changes, 100*(value/base[run]-1))
			}
			slices.Sort(changes)
			fmt.Printf("   %+5.1f %% (%+.0f to %+.0f)", changes[nRuns/2], changes[0], changes[nRuns-1])
		}
		fmt.Println()
	}
}

func (t tenant) repeat(request string, perClient int) {
	var all sync.WaitGroup
	for range nClients {
		all.Go(func() {
			for range perClient {
				if code := t.do(request); code >= 300 {
					panic(fmt.Sprint(request, ": ", code))
				}
			}
		})
	}
	all.Wait()
}

func (t tenant) openWatches() {
	for range nWatches {
		response := t.open("GET", t.configMaps()+"?watch=1&sendInitialEvents=false&resourceVersionMatch=NotOlderThan", "")
		if response.StatusCode != 200 {
			panic(response.Status)
		}
		go io.Copy(io.Discard, response.Body)
	}
}

// cpuMicros reads the CPU-time clock of the server's process (see clock_getcpuclockid).
func (s *server) cpuMicros() float64 {
	var now syscall.Timespec
	clock := ^s.cmd.Process.Pid<<3 | 2
	if _, _, err := syscall.Syscall(syscall.SYS_CLOCK_GETTIME, uintptr(clock), uintptr(unsafe.Pointer(&now)), 0); err != 0 {
		panic(err)
	}
	return float64(now.Nano()) / 1000
}
