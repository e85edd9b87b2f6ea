package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/dynamic/dynamicinformer"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
)

// startWait is how long the informers may take to sync.
const startWait = 5 * time.Minute

// informer is a shared informer that checks its events against the write counter in each object.
type informer struct {
	id      int
	place   place
	records *records

	lock sync.Mutex
	// The last counter of each existing object, and the deleted objects.
	live    map[string]int64
	deleted map[string]bool
	nEvents int64
	synced  bool
	// When the last watch ended; zero while one is open.
	ended time.Time
}

func startInformers(ctx context.Context, config *rest.Config, places []place, first, n int, records *records) []*informer {
	var all []*informer
	var hasSynced []cache.InformerSynced
	for id := first; id < first+n; id++ {
		i := &informer{
			id: id, place: places[id%len(places)], records: records,
			live: map[string]int64{}, deleted: map[string]bool{},
		}
		own := in(config, i.place.workspace)
		own.Wrap(i.wrap)
		client, err := dynamic.NewForConfig(own)
		must(err)
		shared := dynamicinformer.NewFilteredDynamicInformer(client, i.place.kind.gvr, i.place.namespace, 0,
			cache.Indexers{}, func(o *metav1.ListOptions) { o.LabelSelector = label + "=load" }).Informer()
		_, err = shared.AddEventHandler(cache.ResourceEventHandlerFuncs{
			AddFunc:    func(obj any) { i.changed("added", obj) },
			UpdateFunc: func(_, obj any) { i.changed("updated", obj) },
			DeleteFunc: i.gone,
		})
		must(err)
		go shared.RunWithContext(ctx)
		all = append(all, i)
		hasSynced = append(hasSynced, shared.HasSynced)
	}
	waiting, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	if !cache.WaitForCacheSync(waiting.Done(), hasSynced...) {
		must(fmt.Errorf("the informers have not synced in %v", startWait))
	}
	for _, i := range all {
		i.lock.Lock()
		i.synced = true
		i.lock.Unlock()
	}
	return all
}

func (i *informer) changed(what string, obj any) {
	name, count := counted(obj.(*unstructured.Unstructured))
	i.lock.Lock()
	defer i.lock.Unlock()
	i.nEvents++
	last, there := i.live[name]
	switch {
	case i.deleted[name]:
		i.fault("repeated", "%s %s=%d after its deletion", what, name, count)
	case count <= last:
		i.fault("repeated", "%s %s=%d after %d", what, name, count, last)
	case count != last+1 || (what == "added") == there:
		i.fault("missed", "%s %s=%d after %d", what, name, count, last)
	}
	i.live[name] = count
}

func (i *informer) gone(obj any) {
	i.lock.Lock()
	defer i.lock.Unlock()
	i.nEvents++
	if unknown, isUnknown := obj.(cache.DeletedFinalStateUnknown); isUnknown {
		i.fault("missed", "the deletion of %s", unknown.Key)
		return
	}
	name, count := counted(obj.(*unstructured.Unstructured))
	switch last := i.live[name]; {
	case i.deleted[name]:
		i.fault("repeated", "the deletion of %s", name)
	case count != last:
		i.fault("missed", "deleted %s=%d after %d", name, count, last)
	}
	delete(i.live, name)
	i.deleted[name] = true
}

// counted returns an object's name and write counter, which starts at 1.
func counted(o *unstructured.Unstructured) (string, int64) {
	count, err := strconv.ParseInt(o.GetAnnotations()[annotation], 10, 64)
	must(err)
	return o.GetName(), count
}

func (i *informer) fault(kind, format string, args ...any) {
	i.records.put(record{
		T: kind, At: micros(time.Now()), Informer: i.id, Place: i.place.String(), What: fmt.Sprintf(format, args...),
	})
}

func (i *informer) tellSeen() {
	i.lock.Lock()
	defer i.lock.Unlock()
	i.records.put(record{T: "saw", Informer: i.id, Place: i.place.String(), N: i.nEvents})
}

// wrap observes the informer's requests, to record relists and the time without an open watch.
func (i *informer) wrap(next http.RoundTripper) http.RoundTripper {
	return roundTrip(func(request *http.Request) (*http.Response, error) {
		query := request.URL.Query()
		began := time.Now()
		if query.Get("watch") == "" || query.Get("sendInitialEvents") == "true" {
			i.lock.Lock()
			if i.synced {
				i.records.put(record{T: "relist", At: micros(began), Informer: i.id, Place: i.place.String()})
			}
			i.lock.Unlock()
		}
		response, err := next.RoundTrip(request)
		if query.Get("watch") == "" {
			return response, err
		}
		if failure := failure(response, err); failure != "" {
			i.records.put(record{T: "request", At: micros(began), Us: time.Since(began).Microseconds(), Verb: "watch", Error: failure})
			return response, err
		}
		i.opened()
		response.Body = &noted{ReadCloser: response.Body, end: i.watchEnded}
		return response, err
	})
}

func (i *informer) opened() {
	i.lock.Lock()
	defer i.lock.Unlock()
	if !i.ended.IsZero() {
		i.records.put(record{T: "gap", At: micros(i.ended), Us: time.Since(i.ended).Microseconds(), Informer: i.id})
		i.ended = time.Time{}
	}
}

func (i *informer) watchEnded() {
	i.lock.Lock()
	defer i.lock.Unlock()
	i.ended = time.Now()
}

// noted is a response body that reports once when it ends, fails or is closed.
type noted struct {
	io.ReadCloser
	once sync.Once
	end  func()
}

func (n *noted) Read(p []byte) (int, error) {
	read, err := n.ReadCloser.Read(p)
	if err != nil {
		n.once.Do(n.end)
	}
	return read, err
}

func (n *noted) Close() error {
	n.once.Do(n.end)
	return n.ReadCloser.Close()
}

type roundTrip func(*http.Request) (*http.Response, error)

func (f roundTrip) RoundTrip(request *http.Request) (*http.Response, error) { return f(request) }

func failure(response *http.Response, err error) string {
	if err != nil {
		return err.Error()
	}
	if response.StatusCode >= 400 {
		return response.Status
	}
	return ""
}
