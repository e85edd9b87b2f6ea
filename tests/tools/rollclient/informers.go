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

// syncTimeout is how long the informers may take to sync.
const syncTimeout = 5 * time.Minute

// informer is a shared informer that checks its events against the write counter in each object.
type informer struct {
	id         int
	collection collection
	records    *records

	lock sync.Mutex
	// The last write counter seen for each existing object, and the names of deleted objects.
	live    map[string]int64
	deleted map[string]bool
	nEvents int64
	synced  bool
	// When the last watch ended; zero while one is open.
	ended time.Time
}

func startInformers(ctx context.Context, config *rest.Config, collections []collection, first, n int, records *records) []*informer {
	var all []*informer
	var hasSynced []cache.InformerSynced
	for id := first; id < first+n; id++ {
		i := &informer{
			id: id, collection: collections[id%len(collections)], records: records,
			live: map[string]int64{}, deleted: map[string]bool{},
		}
		scoped := workspaceConfig(config, i.collection.workspace)
		scoped.Wrap(i.wrap)
		client, err := dynamic.NewForConfig(scoped)
		must(err)
		shared := dynamicinformer.NewFilteredDynamicInformer(client, i.collection.kind.gvr, i.collection.namespace, 0,
			cache.Indexers{}, func(o *metav1.ListOptions) { o.LabelSelector = label + "=load" }).Informer()
		_, err = shared.AddEventHandler(cache.ResourceEventHandlerFuncs{
			AddFunc:    func(obj any) { i.onChange("added", obj) },
			UpdateFunc: func(_, obj any) { i.onChange("updated", obj) },
			DeleteFunc: i.onDelete,
		})
		must(err)
		go shared.RunWithContext(ctx)
		all = append(all, i)
		hasSynced = append(hasSynced, shared.HasSynced)
	}
	syncCtx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	if !cache.WaitForCacheSync(syncCtx.Done(), hasSynced...) {
		must(fmt.Errorf("the informers did not sync within %v", syncTimeout))
	}
	for _, i := range all {
		i.lock.Lock()
		i.synced = true
		i.lock.Unlock()
	}
	return all
}

func (i *informer) onChange(eventType string, obj any) {
	name, count := nameAndCount(obj.(*unstructured.Unstructured))
	i.lock.Lock()
	defer i.lock.Unlock()
	i.nEvents++
	last, exists := i.live[name]
	switch {
	case i.deleted[name]:
		i.reportProblem("repeated", "%s %s=%d after its deletion", eventType, name, count)
	case count <= last:
		i.reportProblem("repeated", "%s %s=%d after %d", eventType, name, count, last)
	case count != last+1 || (eventType == "added") == exists:
		i.reportProblem("missed", "%s %s=%d after %d", eventType, name, count, last)
	}
	i.live[name] = count
}

func (i *informer) onDelete(obj any) {
	i.lock.Lock()
	defer i.lock.Unlock()
	i.nEvents++
	if unknown, isUnknown := obj.(cache.DeletedFinalStateUnknown); isUnknown {
		i.reportProblem("missed", "the deletion of %s", unknown.Key)
		return
	}
	name, count := nameAndCount(obj.(*unstructured.Unstructured))
	switch last := i.live[name]; {
	case i.deleted[name]:
		i.reportProblem("repeated", "the deletion of %s", name)
	case count != last:
		i.reportProblem("missed", "deleted %s=%d after %d", name, count, last)
	}
	delete(i.live, name)
	i.deleted[name] = true
}

// nameAndCount returns an object's name and write counter, which starts at 1.
func nameAndCount(o *unstructured.Unstructured) (string, int64) {
	count, err := strconv.ParseInt(o.GetAnnotations()[annotation], 10, 64)
	must(err)
	return o.GetName(), count
}

func (i *informer) reportProblem(kind, format string, args ...any) {
	i.records.put(record{
		T: kind, At: micros(time.Now()), Informer: i.id, Place: i.collection.String(), What: fmt.Sprintf(format, args...),
	})
}

func (i *informer) reportEventCount() {
	i.lock.Lock()
	defer i.lock.Unlock()
	i.records.put(record{T: "saw", Informer: i.id, Place: i.collection.String(), N: i.nEvents})
}

// wrap observes the informer's requests, to record relists and the time without an open watch.
func (i *informer) wrap(next http.RoundTripper) http.RoundTripper {
	return roundTrip(func(request *http.Request) (*http.Response, error) {
		query := request.URL.Query()
		start := time.Now()
		if query.Get("watch") == "" || query.Get("sendInitialEvents") == "true" {
			i.lock.Lock()
			if i.synced {
				i.records.put(record{T: "relist", At: micros(start), Informer: i.id, Place: i.collection.String()})
			}
			i.lock.Unlock()
		}
		response, err := next.RoundTrip(request)
		if query.Get("watch") == "" {
			return response, err
		}
		if failure := failure(response, err); failure != "" {
			i.records.put(record{T: "request", At: micros(start), Us: time.Since(start).Microseconds(), Verb: "watch", Error: failure})
			return response, err
		}
		i.watchOpened()
		response.Body = &notifyingBody{ReadCloser: response.Body, onEnd: i.watchEnded}
		return response, err
	})
}

func (i *informer) watchOpened() {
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

// notifyingBody is a response body that reports once when it ends, fails or is closed.
type notifyingBody struct {
	io.ReadCloser
	once  sync.Once
	onEnd func()
}

func (n *notifyingBody) Read(p []byte) (int, error) {
	read, err := n.ReadCloser.Read(p)
	if err != nil {
		n.once.Do(n.onEnd)
	}
	return read, err
}

func (n *notifyingBody) Close() error {
	n.once.Do(n.onEnd)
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
