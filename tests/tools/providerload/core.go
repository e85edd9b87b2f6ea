package main

import (
	"fmt"
	"io/fs"
	"log"
	"path/filepath"
	"strings"
	"time"
)

const (
	// nReads is the number of GETs, and ten times the number of lists.
	nReads = 5000
	// quietTime lets the controllers finish, so that a step's CPU time includes their work.
	quietTime = 2 * time.Second
)

// measureCore measures what every server does: starting, workspaces, and ConfigMaps of 1 KiB.
func (s *server) measureCore() {
	s.reportStart("first start")
	idleKiB := s.settledKiB()
	report("core: RSS when idle", idleKiB/1024, "MiB")
	idleMillis := s.cpuMillis(func() { time.Sleep(quietTime) }) / quietTime.Seconds()
	report("core: CPU per idle second (subtracted below)", idleMillis, "ms")
	step := func(name string, n int, f func()) {
		began := time.Now()
		used := s.cpuMillis(func() {
			f()
			time.Sleep(quietTime)
		})
		took := time.Since(began)
		report("core: CPU per "+name, 1000*(used-idleMillis*took.Seconds())/float64(n), "us")
		report("core: rate with 8 clients, "+name, float64(n)/(took-quietTime).Seconds(), "per s")
	}

	var workspaces []string
	step("new workspace", *nWorkspaces, func() { workspaces = s.createWorkspaces("core", *nWorkspaces) })
	n, emptyKiB := len(workspaces), s.settledKiB()
	report("core: RSS per empty workspace", (emptyKiB-idleKiB)/float64(n), "KiB")

	value := strings.Repeat("x", 1024)
	step("create", *nConfigMaps, func() {
		parallel(*nConfigMaps, func(i int) {
			s.admin.create(workspaces[i%n]+configMaps, configMap(fmt.Sprint("c", i/n), value))
		})
	})
	step("get", nReads, func() {
		parallel(nReads, func(i int) { s.admin.must("GET", workspaces[i%n]+configMaps+"/c0", "") })
	})
	step(fmt.Sprintf("list of %d ConfigMaps", *nConfigMaps/n), nReads/10, func() {
		parallel(nReads/10, func(i int) { s.admin.must("GET", workspaces[i%n]+configMaps, "") })
	})
	fullKiB := s.settledKiB()
	report("core: RSS per ConfigMap", (fullKiB-emptyKiB)/float64(*nConfigMaps), "KiB")
	report("core: RSS at the end", fullKiB/1024, "MiB")
	report("core: size of the root directory", s.diskMiB(), "MiB")

	s.kill()
	s.start()
	s.reportStart("restart after kill -9")
}

func (s *server) reportStart(name string) {
	report("core: "+name+", until ready", s.startTime.Seconds(), "s")
	report("core: "+name+", CPU", float64(s.cpuNanos())/1e9, "s")
}

func (s *server) diskMiB() float64 {
	var bytes int64
	err := filepath.WalkDir(s.dir+"/root", func(_ string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if info, err := entry.Info(); err == nil {
			bytes += info.Size()
		}
		return nil
	})
	if err != nil {
		log.Fatal("measure the root directory: ", err)
	}
	return float64(bytes) / (1 << 20)
}
