package main

import (
	"bufio"
	"encoding/json"
	"os"
	"sync"
	"time"
)

// flushInterval is how long records are buffered, to avoid one system call per request.
const flushInterval = 200 * time.Millisecond

// record is one line of output. Times are in microseconds, and timestamps use the Unix epoch.
type record struct {
	T string `json:"t"`
	// The start and duration of a request or gap.
	At int64 `json:"at,omitempty"`
	Us int64 `json:"us,omitempty"`
	// Only set for requests.
	Verb  string `json:"verb,omitempty"`
	Error string `json:"error,omitempty"`
	// Whether a failed write may have been applied.
	Unsure bool `json:"unsure,omitempty"`
	// The number of automatic retries by client-go or net/http.
	Retries int64 `json:"retries,omitempty"`
	// The collection, informer ID, event or write count, and problem description, where they apply.
	Place    string `json:"place,omitempty"`
	Informer int    `json:"informer,omitempty"`
	N        int64  `json:"n,omitempty"`
	What     string `json:"what,omitempty"`
}

type records struct {
	lock sync.Mutex
	out  *bufio.Writer
}

func startRecords() *records {
	r := &records{out: bufio.NewWriter(os.Stdout)}
	go func() {
		for {
			time.Sleep(flushInterval)
			r.flush()
		}
	}()
	return r
}

func (r *records) put(rec record) {
	line, err := json.Marshal(rec)
	must(err)
	r.lock.Lock()
	defer r.lock.Unlock()
	_, err = r.out.Write(append(line, '\n'))
	must(err)
}

func (r *records) flush() {
	r.lock.Lock()
	defer r.lock.Unlock()
	must(r.out.Flush())
}

func micros(at time.Time) int64 { return at.UnixMicro() }
