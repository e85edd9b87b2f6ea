// provider is a controller-runtime controller for the widgets of all consumers of an APIExport.
// For each generation of a widget, it writes the status and prints
// "<cluster> <namespace>/<name> <generation> <spec.owner>".
//
// Usage: provider <URL of the virtual workspace> <token>
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
	"k8s.io/klog/v2"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/log"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/source"
)

// lifetime limits how long the process can outlive a test that was killed.
const lifetime = 10 * time.Minute

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: provider <URL of the virtual workspace> <token>")
		os.Exit(2)
	}
	log.SetLogger(klog.Background())
	ctx, cancel := context.WithTimeout(context.Background(), lifetime)
	defer cancel()
	informer := wildcardInformer(widgets("*"))
	c, err := controller.NewUnmanaged("widgets", controller.Options{
		Reconciler:              reconciler{informer.GetStore()},
		MaxConcurrentReconciles: 4,
	})
	must(err)
	must(c.Watch(&source.Informer{
		Informer:   informer,
		Handler:    &handler.EnqueueRequestForObject{},
		Predicates: []predicate.Predicate{predicate.GenerationChangedPredicate{}},
	}))
	go informer.RunWithContext(ctx)
	must(c.Start(ctx))
}

func widgets(cluster string) dynamic.NamespaceableResourceInterface {
	return dynamic.NewForConfigOrDie(&rest.Config{
		Host:            os.Args[1] + "/clusters/" + cluster,
		BearerToken:     os.Args[2],
		TLSClientConfig: rest.TLSClientConfig{Insecure: true},
	}).Resource(schema.GroupVersionResource{Group: "example.io", Version: "v1", Resource: "widgets"})
}

type reconciler struct{ store cache.Store }

// Reconcile does not skip widgets whose status is current, because that would hide repeated calls.
func (r reconciler) Reconcile(ctx context.Context, request reconcile.Request) (reconcile.Result, error) {
	cluster, namespace := splitNamespace(request.Namespace)
	item, exists, err := r.store.GetByKey(request.String())
	if !exists {
		fmt.Printf("%s %s/%s deleted\n", cluster, namespace, request.Name)
		return reconcile.Result{}, err
	}
	widget := item.(*unstructured.Unstructured)
	patch := fmt.Appendf(nil, `{"status":{"cluster":%q,"observedGeneration":%d}}`, cluster, widget.GetGeneration())
	client := widgets(cluster).Namespace(namespace)
	// Retry here instead of requeueing, so that only events cause a reconcile.
	for ctx.Err() == nil {
		_, err := client.Patch(ctx, request.Name, types.MergePatchType, patch, metav1.PatchOptions{}, "status")
		if err == nil {
			owner, _, _ := unstructured.NestedString(widget.Object, "spec", "owner")
			fmt.Printf("%s %s/%s %d %s\n", cluster, namespace, request.Name, widget.GetGeneration(), owner)
			break
		}
		klog.Errorf("cannot write the status of %s: %v", request, err)
		time.Sleep(time.Second / 2)
	}
	return reconcile.Result{}, ctx.Err()
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}
