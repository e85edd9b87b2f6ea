// rollclient generates load through client-go during a roll and reports any disruptions.
//
//	rollclient --kubeconfig <file> --workspaces root:a,root:b --namespaces 5 --informers 125 --rate 50
//
// It writes records (see tests/rolls/src/records.rs) to stdout as JSON lines. After "ready", it
// waits on stdin for "go", "stop" (stop writing) and "end".
package main

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"os"
	"strings"

	"github.com/go-logr/logr"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/klog/v2"
)

func main() {
	kubeconfig := flag.String("kubeconfig", "", "path to the kubeconfig file")
	workspaces := flag.String("workspaces", "", "comma-separated workspace paths")
	namespaces := flag.Int("namespaces", 1, "number of namespaces (n0, n1, ...) in each workspace")
	nInformers := flag.Int("informers", 0, "number of informers")
	first := flag.Int("first", 0, "ID of the first informer; an informer's ID selects its collection")
	rate := flag.Int("rate", 0, "requests per second, half of them writes")
	name := flag.String("name", "go", "prefix for object names")
	http1 := flag.Bool("http1", false, "use HTTP/1.1 instead of HTTP/2")
	flag.Parse()

	// Relists and failed watches are already reported as records, so silence klog.
	klog.SetLogger(logr.Discard())
	config, err := clientcmd.BuildConfigFromFlags("", *kubeconfig)
	must(err)
	config.QPS = -1
	if *http1 {
		config.NextProtos = []string{"http/1.1"}
	}
	records := startRecords()
	collections := collections(strings.Split(*workspaces, ","), *namespaces)
	ctx, cancel := context.WithCancel(context.Background())
	commands := bufio.NewScanner(os.Stdin)

	all := startInformers(ctx, config, collections, *first, *nInformers, records)
	records.put(record{T: "ready"})
	await(commands, "go")
	load := startLoad(config, collections, *name, *rate, records)
	await(commands, "stop")
	load.stop()
	records.put(record{T: "stopped"})
	await(commands, "end")
	for _, informer := range all {
		informer.reportEventCount()
	}
	records.put(record{T: "ended"})
	records.flush()
	cancel()
}

// collection identifies the objects of one kind in one namespace of a workspace.
type collection struct {
	workspace, namespace string
	kind                 kind
}

// collections lists all collections, ordered by kind, then namespace, then workspace. The order
// must match tests/rolls/src/collections.rs.
func collections(workspaces []string, nNamespaces int) []collection {
	var all []collection
	for _, kind := range kinds {
		for n := range nNamespaces {
			for _, workspace := range workspaces {
				all = append(all, collection{workspace, fmt.Sprintf("n%d", n), kind})
			}
		}
	}
	return all
}

func (p collection) String() string {
	return p.workspace + "/" + p.namespace + "/" + p.kind.gvr.Resource
}

// workspaceConfig returns a copy of config for a workspace. All copies share one transport.
func workspaceConfig(config *rest.Config, workspace string) *rest.Config {
	config = rest.CopyConfig(config)
	config.Host = strings.TrimRight(baseURL(config.Host), "/") + "/clusters/" + workspace
	return config
}

// baseURL removes the /clusters/ suffix from a kubeconfig's URL.
func baseURL(host string) string {
	before, _, _ := strings.Cut(host, "/clusters/")
	return before
}

func await(commands *bufio.Scanner, command string) {
	if !commands.Scan() || commands.Text() != command {
		must(fmt.Errorf("expected %q on stdin, got %q", command, commands.Text()))
	}
}

func must(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "rollclient:", err)
		os.Exit(1)
	}
}
