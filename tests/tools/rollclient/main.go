// rollclient generates load through client-go during a roll and reports any disruptions.
//
//	rollclient --kubeconfig <file> --workspaces root:a,root:b --namespaces 5 --informers 125 --rate 50
//
// It writes the records of tests/rolls/src/records.rs to stdout as JSON lines. After "ready", it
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
	kubeconfig := flag.String("kubeconfig", "", "how the server is reached")
	workspaces := flag.String("workspaces", "", "paths of workspaces, with commas")
	namespaces := flag.Int("namespaces", 1, "namespaces n0, n1, ... in each workspace")
	nInformers := flag.Int("informers", 0, "informers")
	first := flag.Int("first", 0, "the place of the first informer")
	rate := flag.Int("rate", 0, "requests a second, half of them writes")
	name := flag.String("name", "go", "what names of objects begin with")
	http1 := flag.Bool("http1", false, "speak HTTP/1.1, not HTTP/2")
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
	places := places(strings.Split(*workspaces, ","), *namespaces)
	ctx, cancel := context.WithCancel(context.Background())
	commands := bufio.NewScanner(os.Stdin)

	all := startInformers(ctx, config, places, *first, *nInformers, records)
	records.put(record{T: "ready"})
	await(commands, "go")
	load := startLoad(config, places, *name, *rate, records)
	await(commands, "stop")
	load.stop()
	records.put(record{T: "stopped"})
	await(commands, "end")
	for _, informer := range all {
		informer.tellSeen()
	}
	records.put(record{T: "ended"})
	records.flush()
	cancel()
}

// place is where objects are written and watched: a workspace, a namespace and one of two kinds.
type place struct {
	workspace, namespace string
	kind                 kind
}

// places returns the same order in all clients: by workspace, then namespace, then kind.
func places(workspaces []string, nNamespaces int) []place {
	var all []place
	for _, kind := range kinds {
		for n := range nNamespaces {
			for _, workspace := range workspaces {
				all = append(all, place{workspace, fmt.Sprintf("n%d", n), kind})
			}
		}
	}
	return all
}

func (p place) String() string {
	return p.workspace + "/" + p.namespace + "/" + p.kind.gvr.Resource
}

// in returns a copy of config for a workspace. All copies share one transport.
func in(config *rest.Config, workspace string) *rest.Config {
	config = rest.CopyConfig(config)
	config.Host = strings.TrimRight(clusterless(config.Host), "/") + "/clusters/" + workspace
	return config
}

// clusterless removes the /clusters/ suffix from a kubeconfig's URL.
func clusterless(host string) string {
	before, _, _ := strings.Cut(host, "/clusters/")
	return before
}

func await(commands *bufio.Scanner, command string) {
	if !commands.Scan() || commands.Text() != command {
		must(fmt.Errorf("want %q on stdin, not %q", command, commands.Text()))
	}
}

func must(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "rollclient:", err)
		os.Exit(1)
	}
}
