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
	// lives is how often an object is written before it is deleted.
	lives = 4
	// inFlightMax is the maximum number of requests that wait for a response.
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
	place   int
	current *unstructured.Unstructured
	count   int64
}

type load struct {
	places  []place
	clients map[string]dynamic.Interface
	name    string
	records *records
	pool    chan *object
	made    atomic.Int64
	// Writes that were acknowledged, by place.
	written []atomic.Int64
	done    chan struct{}
	running sync.WaitGroup
}

func startLoad(config *rest.Config, places []place, name string, rate int, records *records) *load {
	l := &load{
		places: places, clients: map[string]dynamic.Interface{}, name: name, records: records,
		pool: make(chan *object, 10*inFlightMax), written: make([]atomic.Int64, len(places)),
		done: make(chan struct{}),
	}
	for _, place := range places {
		if l.clients[place.workspace] == nil {
			own := in(config, place.workspace)
			own.Wrap(countTries)
			client, err := dynamic.NewForConfig(own)
			must(err)
			l.clients[place.workspace] = client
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
	slots := make(chan struct{}, inFlightMax)
	for n := 0; ; n++ {
		select {
		case <-l.done:
			return
		case <-ticks.C:
		}
		select {
		case slots <- struct{}{}:
		default:
			l.records.put(record{T: "late", At: micros(time.Now())})
			continue
		}
		l.running.Add(1)
		go func() {
			defer l.running.Done()
			defer func() { <-slots }()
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
	for at := range l.written {
		l.records.put(record{T: "wrote", Place: l.places[at].String(), N: l.written[at].Load()})
	}
}

// write creates an object, or updates or deletes an existing one.
func (l *load) write(n int) {
	select {
	case o := <-l.pool:
		if o.count < lives {
			l.update(o)
		} else {
			l.delete(o)
		}
	default:
		l.create(n)
	}
}

func (l *load) create(n int) {
	at := int(l.made.Add(1)) % len(l.places)
	place := l.places[at]
	o := &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": place.kind.gvr.GroupVersion().String(), "kind": place.kind.name,
		"metadata": map[string]any{
			"name":   fmt.Sprintf("%s-%d", l.name, n),
			"labels": map[string]any{label: "load"}, "annotations": map[string]any{annotation: "1"},
		},
		"data": map[string]any{"text": strings.Repeat("x", textBytes)},
	}}
	var made *unstructured.Unstructured
	if l.do("create", at, func(ctx context.Context) (err error) {
		made, err = l.resource(at).Create(ctx, o, metav1.CreateOptions{})
		return err
	}) {
		l.put(&object{at, made, 1})
	}
}

func (l *load) update(o *object) {
	next := o.current.DeepCopy()
	next.SetAnnotations(map[string]string{annotation: strconv.FormatInt(o.count+1, 10)})
	var made *unstructured.Unstructured
	if l.do("update", o.place, func(ctx context.Context) (err error) {
		made, err = l.resource(o.place).Update(ctx, next, metav1.UpdateOptions{})
		return err
	}) {
		l.put(&object{o.place, made, o.count + 1})
	}
}

func (l *load) delete(o *object) {
	l.do("delete", o.place, func(ctx context.Context) error {
		return l.resource(o.place).Delete(ctx, o.current.GetName(), metav1.DeleteOptions{})
	})
}

func (l *load) get() {
	select {
	case o := <-l.pool:
		l.do("get", o.place, func(ctx context.Context) error {
			got, err := l.resource(o.place).Get(ctx, o.current.GetName(), metav1.GetOptions{})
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
	at := n / 4 % len(l.places)
	l.do("list", at, func(ctx context.Context) error {
		_, err := l.resource(at).List(ctx, metav1.ListOptions{LabelSelector: label + "=load"})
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

func (l *load) resource(at int) dynamic.ResourceInterface {
	place := l.places[at]
	return l.clients[place.workspace].Resource(place.kind.gvr).Namespace(place.namespace)
}

// do sends and records one request, and reports whether it succeeded.
func (l *load) do(verb string, at int, send func(context.Context) error) bool {
	tries := &tries{}
	ctx, cancel := context.WithTimeout(context.WithValue(context.Background(), triesKey{}, tries), requestTimeout)
	defer cancel()
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { tries.connections.Add(1) }})
	began := time.Now()
	err := send(ctx)
	r := record{T: "request", At: micros(began), Us: time.Since(began).Microseconds(), Verb: verb, Place: l.places[at].String()}
	r.Retries = max(tries.requests.Load(), tries.connections.Load(), 1) - 1
	if err != nil {
		r.Error = err.Error()
		var status apierrors.APIStatus
		write := verb == "create" || verb == "update" || verb == "delete"
		r.Unsure = write && !errors.As(err, &status)
	} else if verb != "get" && verb != "list" {
		l.written[at].Add(1)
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
