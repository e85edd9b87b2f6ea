package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptrace"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"
)

const (
	label      = "rolls"
	annotation = "rolls.ferroplane.dev/count"
	// writesPerObject is the number of times an object is written before it is deleted.
	writesPerObject = 4
	// inFlightMax is the maximum number of requests in flight.
	inFlightMax    = 100
	requestTimeout = 30 * time.Second
	textBytes      = 300
)

type kind struct {
	gvr  schema.GroupVersionResource
	name string
}

// kinds holds one built-in and one custom kind. The caller creates the CRD.
var kinds = []kind{
	{schema.GroupVersionResource{Version: "v1", Resource: "configmaps"}, "ConfigMap"},
	{schema.GroupVersionResource{Group: "rolls.ferroplane.dev", Version: "v1", Resource: "loads"}, "Load"},
}

// object is an existing object. The goroutine that takes it from the pool owns it.
type object struct {
	collection int
	current    *unstructured.Unstructured
	count      int64
}

type load struct {
	collections []collection
	clients     map[string]dynamic.Interface
	name        string
	records     *records
	pool        chan *object
	nCreated    atomic.Int64
	// The number of acknowledged writes to each collection.
	written []atomic.Int64
	done    chan struct{}
	running sync.WaitGroup
}

func startLoad(config *rest.Config, collections []collection, name string, rate int, records *records) *load {
	l := &load{
		collections: collections, clients: map[string]dynamic.Interface{}, name: name, records: records,
		pool: make(chan *object, 10*inFlightMax), written: make([]atomic.Int64, len(collections)),
		done: make(chan struct{}),
	}
	for _, collection := range collections {
		if l.clients[collection.workspace] == nil {
			scoped := workspaceConfig(config, collection.workspace)
			scoped.Wrap(countTries)
			client, err := dynamic.NewForConfig(scoped)
			must(err)
			l.clients[collection.workspace] = client
		}
	}
	l.running.Add(1)
	go l.run(rate)
	return l
}

// run sends at a fixed rate. Waiting for responses would hide the server's pauses.
func (l *load) run(rate int) {
	defer l.running.Done()
	if rate == 0 {
		return
	}
	ticks := time.NewTicker(time.Second / time.Duration(rate))
	defer ticks.Stop()
	inFlight := make(chan struct{}, inFlightMax)
	for n := 0; ; n++ {
		select {
		case <-l.done:
			return
		case <-ticks.C:
		}
		select {
		case inFlight <- struct{}{}:
		default:
			l.records.put(record{T: "late", At: micros(time.Now())})
			continue
		}
		l.running.Add(1)
		go func() {
			defer l.running.Done()
			defer func() { <-inFlight }()
			switch n % 4 {
			case 0, 2:
				l.write(n)
			case 1:
				l.list(n)
			default:
				l.get()
			}
		}()
	}
}

// stop stops the load and reports the acknowledged writes.
func (l *load) stop() {
	close(l.done)
	l.running.Wait()
	for index := range l.written {
		l.records.put(record{T: "wrote", Place: l.collections[index].String(), N: l.written[index].Load()})
	}
}

// write creates an object, or updates or deletes an existing one.
func (l *load) write(n int) {
	select {
	case o := <-l.pool:
		if o.count < writesPerObject {
			l.update(o)
		} else {
			l.delete(o)
		}
	default:
		l.create(n)
	}
}

func (l *load) create(n int) {
	index := int(l.nCreated.Add(1)) % len(l.collections)
	collection := l.collections[index]
	o := &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": collection.kind.gvr.GroupVersion().String(), "kind": collection.kind.name,
		"metadata": map[string]any{
			"name":   fmt.Sprintf("%s-%d", l.name, n),
			"labels": map[string]any{label: "load"}, "annotations": map[string]any{annotation: "1"},
		},
		"data": map[string]any{"text": strings.Repeat("x", textBytes)},
	}}
	var stored *unstructured.Unstructured
	if l.do("create", index, func(ctx context.Context) (err error) {
		stored, err = l.resource(index).Create(ctx, o, metav1.CreateOptions{})
		return err
	}) {
		l.put(&object{index, stored, 1})
	}
}

func (l *load) update(o *object) {
	next := o.current.DeepCopy()
	next.SetAnnotations(map[string]string{annotation: strconv.FormatInt(o.count+1, 10)})
	var stored *unstructured.Unstructured
	if l.do("update", o.collection, func(ctx context.Context) (err error) {
		stored, err = l.resource(o.collection).Update(ctx, next, metav1.UpdateOptions{})
		return err
	}) {
		l.put(&object{o.collection, stored, o.count + 1})
	}
}

func (l *load) delete(o *object) {
	l.do("delete", o.collection, func(ctx context.Context) error {
		return l.resource(o.collection).Delete(ctx, o.current.GetName(), metav1.DeleteOptions{})
	})
}

func (l *load) get() {
	select {
	case o := <-l.pool:
		l.do("get", o.collection, func(ctx context.Context) error {
			got, err := l.resource(o.collection).Get(ctx, o.current.GetName(), metav1.GetOptions{})
			if err == nil && got.GetResourceVersion() != o.current.GetResourceVersion() {
				return errors.New("stale read after an acknowledged write")
			}
			return err
		})
		l.put(o)
	default:
		l.list(0)
	}
}

func (l *load) list(n int) {
	index := n / 4 % len(l.collections)
	l.do("list", index, func(ctx context.Context) error {
		_, err := l.resource(index).List(ctx, metav1.ListOptions{LabelSelector: label + "=load"})
		return err
	})
}

// put returns an object to the pool. If the pool is full, the object is not written again.
func (l *load) put(o *object) {
	select {
	case l.pool <- o:
	default:
	}
}

func (l *load) resource(index int) dynamic.ResourceInterface {
	collection := l.collections[index]
	return l.clients[collection.workspace].Resource(collection.kind.gvr).Namespace(collection.namespace)
}

// do sends and records one request, and reports whether it succeeded.
func (l *load) do(verb string, index int, send func(context.Context) error) bool {
	tries := &tries{}
	ctx, cancel := context.WithTimeout(context.WithValue(context.Background(), triesKey{}, tries), requestTimeout)
	defer cancel()
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { tries.connections.Add(1) }})
	start := time.Now()
	err := send(ctx)
	r := record{T: "request", At: micros(start), Us: time.Since(start).Microseconds(), Verb: verb, Place: l.collections[index].String()}
	r.Retries = max(tries.requests.Load(), tries.connections.Load(), 1) - 1
	if err != nil {
		r.Error = err.Error()
		var status apierrors.APIStatus
		write := verb == "create" || verb == "update" || verb == "delete"
		r.Unsure = write && !errors.As(err, &status)
	} else if verb != "get" && verb != "list" {
		l.written[index].Add(1)
	}
	l.records.put(r)
	return err == nil
}

// tries counts the HTTP requests and connections that one client-go call used.
type tries struct{ requests, connections atomic.Int64 }

type triesKey struct{}

func countTries(next http.RoundTripper) http.RoundTripper {
	return roundTrip(func(request *http.Request) (*http.Response, error) {
		if tries, found := request.Context().Value(triesKey{}).(*tries); found {
			tries.requests.Add(1)
		}
		return next.RoundTrip(request)
	})
}
