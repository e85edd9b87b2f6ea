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
	watched := &watched{ended: map[string]time.Time{}}
	config.Wrap(watched.wrap)
	client := clientset(config)
	tally := &tally{}
	for i := range writers {
		made := configMap(object(protocol, i), "0")
		made.Labels["writer"] = made.Name
		_, err := client.CoreV1().ConfigMaps(namespace).Create(ctx, made, metav1.CreateOptions{})
		must(err)
	}
	views := make([]*view, number("ROLL_INFORMERS", 20))
	for i := range views {
		views[i] = &view{object: object(protocol, i%writers), last: -1, tally: tally}
		views[i].run(ctx, client, fmt.Sprintf("writer=%s,view!=%d", views[i].object, i))
	}
	watched.started.Store(true)
	fmt.Println("ready")

	stop := make(chan struct{})
	var writing sync.WaitGroup
	interval := time.Second * writers / time.Duration(number("ROLL_RATE", 100))
	for i := range writers {
		writing.Go(func() { write(ctx, client, object(protocol, i), interval, stop, tally) })
	}
	_, err := bufio.NewReader(os.Stdin).ReadString('\n')
	must(err)
	close(stop)
	writing.Wait()

	fmt.Println("failed requests:", tally.failed.Load())
	fmt.Println("lists since the start:", watched.lists.Load())
	fmt.Println("views that stay behind:", behind(ctx, views, tally))
	fmt.Println("missed or repeated events:", tally.wrong.Load())
	fmt.Fprintf(os.Stderr, "%s: %d requests, %d events, a watch's gap %s, an event's way %s\n", protocol,
		tally.requests.Load(), tally.events.Load(), &watched.gaps, &tally.ways)
}

func object(protocol string, i int) string {
	return fmt.Sprintf("%s-%d", strings.ReplaceAll(protocol, "/", "-"), i)
}

func number(variable string, otherwise int) int {
	n, err := strconv.Atoi(os.Getenv(variable))
	if err != nil {
		return otherwise
	}
	return n
}

type tally struct {
	requests, failed, events, wrong atomic.Int64
	// written is the last value of each object.
	written sync.Map
	ways    times
}

// times collects durations and reports their distribution.
type times struct {
	lock sync.Mutex
	all  []time.Duration
}

func (t *times) add(one time.Duration) {
	t.lock.Lock()
	defer t.lock.Unlock()
	t.all = append(t.all, one)
}

func (t *times) String() string {
	t.lock.Lock()
	defer t.lock.Unlock()
	if len(t.all) == 0 {
		return "(none)"
	}
	sort.Slice(t.all, func(i, j int) bool { return t.all[i] < t.all[j] })
	at := func(part float64) time.Duration {
		return t.all[int(part*float64(len(t.all)-1))].Round(100 * time.Microsecond)
	}
	return fmt.Sprintf("p50 %s p99 %s max %s (%d)", at(0.5), at(0.99), at(1), len(t.all))
}

// write alternately reads and updates an object. Each update increments its value.
func write(ctx context.Context, client kubernetes.Interface, name string, interval time.Duration, stop <-chan struct{}, tally *tally) {
	maps := client.CoreV1().ConfigMaps(namespace)
	tick := time.NewTicker(interval)
	defer tick.Stop()
	var known *corev1.ConfigMap
	for {
		select {
		case <-stop:
			return
		case <-tick.C:
		}
		var err error
		tally.requests.Add(1)
		if known == nil {
			known, err = maps.Get(ctx, name, metav1.GetOptions{})
		} else {
			value, _ := strconv.Atoi(known.Data["value"])
			known.Data["value"] = strconv.Itoa(value + 1)
			known.Annotations = map[string]string{"at": strconv.FormatInt(time.Now().UnixNano(), 10)}
			_, err = maps.Update(ctx, known, metav1.UpdateOptions{})
			if err == nil {
				tally.written.Store(name, value+1)
			}
			known = nil
		}
		if err != nil {
			known = nil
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
		AddFunc:    func(obj any) { v.see(obj, true) },
		UpdateFunc: func(_, obj any) { v.see(obj, false) },
	})
	must(err)
	go informer.Run(ctx.Done())
	if !cache.WaitForCacheSync(ctx.Done(), informer.HasSynced) {
		must(fmt.Errorf("an informer has not synced"))
	}
}

func (v *view) see(obj any, added bool) {
	seen := obj.(*corev1.ConfigMap)
	value, err := strconv.Atoi(seen.Data["value"])
	if err != nil {
		return
	}
	v.lock.Lock()
	defer v.lock.Unlock()
	v.tally.events.Add(1)
	if added != (v.last < 0) || !added && value != v.last+1 {
		v.tally.wrong.Add(1)
		fmt.Fprintln(os.Stderr, "wrong:", seen.Name, value, "after", v.last)
	}
	v.last = value
	if at, err := strconv.ParseInt(seen.Annotations["at"], 10, 64); err == nil && !added {
		v.tally.ways.add(time.Since(time.Unix(0, at)))
	}
}

// behind waits for all views to show the last write, and returns how many never do.
func behind(ctx context.Context, views []*view, tally *tally) int {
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

// watched measures the gaps between an informer's consecutive watches.
type watched struct {
	started atomic.Bool
	lists   atomic.Int64
	lock    sync.Mutex
	ended   map[string]time.Time
	gaps    times
}

func (w *watched) wrap(next http.RoundTripper) http.RoundTripper {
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
		response.Body = &body{ReadCloser: response.Body, over: sync.OnceFunc(func() {
			w.lock.Lock()
			defer w.lock.Unlock()
			w.ended[selector] = time.Now()
		})}
		return response, nil
	})
}

type body struct {
	io.ReadCloser
	over func()
}

func (b *body) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err != nil {
		b.over()
	}
	return n, err
}
