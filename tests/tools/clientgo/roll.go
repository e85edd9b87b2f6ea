package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"sort"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
)

// writers is the number of concurrent writers. Each has its own object.
const writers = 10

// rollTimeout is the time limit for the roll scenario, which spans many server replacements.
const rollTimeout = 10 * time.Minute

// roll watches and writes while servers are replaced behind one address. It prints `ready` and runs
// until it reads a line from stdin. Disruptions go to stdout and statistics to stderr.
// ROLL_INFORMERS and ROLL_RATE (requests per second, half of them writes) set the load.
func roll(ctx context.Context, config *rest.Config, protocol string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), rollTimeout)
	defer cancel()
	config = rest.CopyConfig(config)
	config.NextProtos = []string{protocol}
	tracker := &watchTracker{ended: map[string]time.Time{}}
	config.Wrap(tracker.wrap)
	client := clientset(config)
	tally := &tally{}
	for i := range writers {
		initial := configMap(object(protocol, i), "0")
		initial.Labels["writer"] = initial.Name
		_, err := client.CoreV1().ConfigMaps(namespace).Create(ctx, initial, metav1.CreateOptions{})
		must(err)
	}
	views := make([]*view, envInt("ROLL_INFORMERS", 20))
	for i := range views {
		views[i] = &view{object: object(protocol, i%writers), last: -1, tally: tally}
		views[i].run(ctx, client, fmt.Sprintf("writer=%s,view!=%d", views[i].object, i))
	}
	tracker.started.Store(true)
	fmt.Println("ready")

	stop := make(chan struct{})
	var writing sync.WaitGroup
	interval := time.Second * writers / time.Duration(envInt("ROLL_RATE", 100))
	for i := range writers {
		writing.Go(func() { write(ctx, client, object(protocol, i), interval, stop, tally) })
	}
	_, err := bufio.NewReader(os.Stdin).ReadString('\n')
	must(err)
	close(stop)
	writing.Wait()

	fmt.Println("failed requests:", tally.failed.Load())
	fmt.Println("lists since the start:", tracker.lists.Load())
	fmt.Println("views that stay behind:", countLagging(ctx, views, tally))
	fmt.Println("missed or repeated events:", tally.outOfSequence.Load())
	fmt.Fprintf(os.Stderr, "%s: %d requests, %d events, watch gaps %s, event latency %s\n", protocol,
		tally.requests.Load(), tally.events.Load(), &tracker.gaps, &tally.latencies)
}

func object(protocol string, i int) string {
	return fmt.Sprintf("%s-%d", strings.ReplaceAll(protocol, "/", "-"), i)
}

func envInt(variable string, fallback int) int {
	n, err := strconv.Atoi(os.Getenv(variable))
	if err != nil {
		return fallback
	}
	return n
}

type tally struct {
	requests, failed, events, outOfSequence atomic.Int64
	// written holds the last value written to each object.
	written   sync.Map
	latencies durations
}

// durations collects durations and reports their distribution.
type durations struct {
	lock sync.Mutex
	all  []time.Duration
}

func (t *durations) add(d time.Duration) {
	t.lock.Lock()
	defer t.lock.Unlock()
	t.all = append(t.all, d)
}

func (t *durations) String() string {
	t.lock.Lock()
	defer t.lock.Unlock()
	if len(t.all) == 0 {
		return "(none)"
	}
	sort.Slice(t.all, func(i, j int) bool { return t.all[i] < t.all[j] })
	at := func(quantile float64) time.Duration {
		return t.all[int(quantile*float64(len(t.all)-1))].Round(100 * time.Microsecond)
	}
	return fmt.Sprintf("p50 %s p99 %s max %s (%d)", at(0.5), at(0.99), at(1), len(t.all))
}

// write alternately reads and updates an object. Each update increments its value.
func write(ctx context.Context, client kubernetes.Interface, name string, interval time.Duration, stop <-chan struct{}, tally *tally) {
	maps := client.CoreV1().ConfigMaps(namespace)
	tick := time.NewTicker(interval)
	defer tick.Stop()
	var current *corev1.ConfigMap
	for {
		select {
		case <-stop:
			return
		case <-tick.C:
		}
		var err error
		tally.requests.Add(1)
		if current == nil {
			current, err = maps.Get(ctx, name, metav1.GetOptions{})
		} else {
			value, _ := strconv.Atoi(current.Data["value"])
			current.Data["value"] = strconv.Itoa(value + 1)
			current.Annotations = map[string]string{"at": strconv.FormatInt(time.Now().UnixNano(), 10)}
			_, err = maps.Update(ctx, current, metav1.UpdateOptions{})
			if err == nil {
				tally.written.Store(name, value+1)
			}
			current = nil
		}
		if err != nil {
			current = nil
			tally.failed.Add(1)
			fmt.Fprintln(os.Stderr, "failed:", err)
		}
	}
}

// view tracks the values that one informer sees for a writer's object.
type view struct {
	object string
	lock   sync.Mutex
	last   int
	tally  *tally
}

func (v *view) run(ctx context.Context, client kubernetes.Interface, selector string) {
	source := cache.NewFilteredListWatchFromClient(client.CoreV1().RESTClient(), "configmaps", namespace,
		func(o *metav1.ListOptions) { o.LabelSelector = selector })
	informer := cache.NewSharedIndexInformer(source, &corev1.ConfigMap{}, 0, cache.Indexers{})
	_, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc:    func(obj any) { v.observe(obj, true) },
		UpdateFunc: func(_, obj any) { v.observe(obj, false) },
	})
	must(err)
	go informer.Run(ctx.Done())
	if !cache.WaitForCacheSync(ctx.Done(), informer.HasSynced) {
		must(fmt.Errorf("an informer has not synced"))
	}
}

func (v *view) observe(obj any, added bool) {
	seen := obj.(*corev1.ConfigMap)
	value, err := strconv.Atoi(seen.Data["value"])
	if err != nil {
		return
	}
	v.lock.Lock()
	defer v.lock.Unlock()
	v.tally.events.Add(1)
	if added != (v.last < 0) || !added && value != v.last+1 {
		v.tally.outOfSequence.Add(1)
		fmt.Fprintln(os.Stderr, "out of sequence:", seen.Name, value, "after", v.last)
	}
	v.last = value
	if at, err := strconv.ParseInt(seen.Annotations["at"], 10, 64); err == nil && !added {
		v.tally.latencies.add(time.Since(time.Unix(0, at)))
	}
}

// countLagging waits for all views to show the last write, and returns how many never do.
func countLagging(ctx context.Context, views []*view, tally *tally) int {
	n := 0
	for _, view := range views {
		written, _ := tally.written.Load(view.object)
		for tries := 0; ; tries++ {
			view.lock.Lock()
			last := view.last
			view.lock.Unlock()
			if written == last || written == nil {
				break
			}
			if tries == 100 || ctx.Err() != nil {
				n++
				break
			}
			time.Sleep(50 * time.Millisecond)
		}
	}
	return n
}

// watchTracker measures the gaps between an informer's consecutive watches.
type watchTracker struct {
	started atomic.Bool
	lists   atomic.Int64
	lock    sync.Mutex
	ended   map[string]time.Time
	gaps    durations
}

func (w *watchTracker) wrap(next http.RoundTripper) http.RoundTripper {
	return roundTrip(func(request *http.Request) (*http.Response, error) {
		query := request.URL.Query()
		watch := query.Get("watch") != ""
		list := !watch && request.Method == http.MethodGet && strings.HasSuffix(request.URL.Path, "/configmaps")
		if (list || query.Get("sendInitialEvents") == "true") && w.started.Load() {
			w.lists.Add(1)
		}
		response, err := next.RoundTrip(request)
		if err != nil || !watch || response.StatusCode != http.StatusOK {
			return response, err
		}
		selector := query.Get("labelSelector")
		w.lock.Lock()
		defer w.lock.Unlock()
		if ended, found := w.ended[selector]; found {
			w.gaps.add(time.Since(ended))
		}
		response.Body = &notifyingBody{ReadCloser: response.Body, onEnd: sync.OnceFunc(func() {
			w.lock.Lock()
			defer w.lock.Unlock()
			w.ended[selector] = time.Now()
		})}
		return response, nil
	})
}

type notifyingBody struct {
	io.ReadCloser
	onEnd func()
}

func (b *notifyingBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err != nil {
		b.onEnd()
	}
	return n, err
}
