package main

import (
	"debug/buildinfo"
	"fmt"
	"log"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"
)

type server struct {
	command         []string
	cmd             *exec.Cmd
	startTime       time.Duration
	dir             string
	stopping        atomic.Bool
	exited          chan struct{}
	admin, provider client
	providerCluster string
}

// startServer waits until the server is ready. If the run fails, the kernel kills the server, and
// its directory remains for debugging.
func startServer(command []string) *server {
	listener, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", *port))
	check(err)
	listener.Close()
	dir, err := os.MkdirTemp("", "providerload")
	check(err)
	fmt.Printf("== %s in %s\n", strings.Join(command, " "), dir)
	tokens := "admin,admin,admin,system:kcp:admin\nprovider,provider,provider\n"
	for i := range *nTenants {
		tokens += fmt.Sprintf("tenant%d,tenant%[1]d,tenant%[1]d\n", i)
	}
	check(os.WriteFile(dir+"/tokens", []byte(tokens), 0o600))
	args := []string{"start", "--root-directory=" + dir + "/root", "--token-auth-file=" + dir + "/tokens",
		"--bind-address=127.0.0.1", fmt.Sprint("--secure-port=", *port)}
	if _, err := buildinfo.ReadFile(command[0]); err == nil {
		args = append(args, fmt.Sprint("--embedded-etcd-client-port=", *port+1), fmt.Sprint("--embedded-etcd-peer-port=", *port+2))
	}
	s := &server{command: slices.Concat(command[:1], args, command[1:]), dir: dir}
	s.start()
	return s
}

func (s *server) start() {
	cmd := exec.Command(s.command[0], s.command[1:]...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	logFile, err := os.Create(s.dir + "/log")
	check(err)
	defer logFile.Close()
	cmd.Stderr = logFile
	began := time.Now()
	check(cmd.Start())
	s.cmd, s.exited, s.admin, s.provider = cmd, make(chan struct{}), connect("admin"), connect("provider")
	s.stopping.Store(false)
	go func() {
		if err := cmd.Wait(); !s.stopping.Load() {
			log.Fatal("the server exited: ", err)
		}
		close(s.exited)
	}()
	for ; ; time.Sleep(10*time.Millisecond + time.Since(began)/100) {
		if code, _ := s.admin.send("GET", "/readyz", ""); code == 200 {
			s.startTime = time.Since(began)
			return
		}
	}
}

func (s *server) kill() {
	s.stopping.Store(true)
	s.cmd.Process.Kill()
	<-s.exited
}

func (s *server) stop() {
	s.kill()
	os.RemoveAll(s.dir)
}

// cpuNanos returns the CPU time that the server has used so far (see clock_getcpuclockid).
func (s *server) cpuNanos() int64 {
	var now syscall.Timespec
	clock := ^s.cmd.Process.Pid<<3 | 2
	if _, _, err := syscall.Syscall(syscall.SYS_CLOCK_GETTIME, uintptr(clock), uintptr(unsafe.Pointer(&now)), 0); err != 0 {
		log.Fatal(err)
	}
	return now.Nano()
}

// cpuMillis returns the CPU time that the server uses while f runs.
func (s *server) cpuMillis(f func()) float64 {
	before := s.cpuNanos()
	f()
	return float64(s.cpuNanos()-before) / 1e6
}

// settledKiB waits for background work and returns the server's resident memory.
func (s *server) settledKiB() float64 {
	time.Sleep(*settleTime)
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", s.cmd.Process.Pid))
	check(err)
	var size, resident int
	_, err = fmt.Sscan(string(text), &size, &resident)
	check(err)
	return float64(resident * os.Getpagesize() / 1024)
}
