package main

import (
	"context"
	"fmt"
	"strings"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/cache"
	"k8s.io/klog/v2"
)

// wildcardInformer returns an informer for the objects of all clusters. It prints a line if the
// server repeats an event, because the controller's queue and predicate would hide that.
func wildcardInformer(client dynamic.ResourceInterface) cache.SharedIndexInformer {
	var seen sync.Map
	inspect := func(event watch.Event) (watch.Event, bool) {
		if event.Type != watch.Bookmark && event.Type != watch.Error {
			object := event.Object.(*unstructured.Unstructured)
			qualifyNamespace(object)
			key := fmt.Sprint(klog.KObj(object), " at ", object.GetResourceVersion())
			if _, repeated := seen.Swap(key, true); repeated {
				fmt.Println("repeated event for", key)
			}
		}
		return event, true
	}
	return cache.NewSharedIndexInformer(&cache.ListWatch{
		ListWithContextFunc: func(ctx context.Context, options metav1.ListOptions) (runtime.Object, error) {
			klog.Info("reading all objects with a list")
			list, err := client.List(ctx, options)
			if err != nil {
				return nil, err
			}
			for i := range list.Items {
				qualifyNamespace(&list.Items[i])
			}
			return list, nil
		},
		WatchFuncWithContext: func(ctx context.Context, options metav1.ListOptions) (watch.Interface, error) {
			if options.SendInitialEvents != nil {
				klog.Info("reading all objects with a watch")
				seen.Clear()
			}
			events, err := client.Watch(ctx, options)
			if err != nil {
				return nil, err
			}
			return watch.Filter(events, inspect), nil
		},
	}, &unstructured.Unstructured{}, 0, nil)
}

// qualifyNamespace prefixes the namespace with the cluster, because client-go identifies objects
// only by namespace and name.
func qualifyNamespace(object metav1.Object) {
	object.SetNamespace(object.GetAnnotations()["kcp.io/cluster"] + "|" + object.GetNamespace())
}

func splitNamespace(qualified string) (cluster, namespace string) {
	cluster, namespace, _ = strings.Cut(qualified, "|")
	return cluster, namespace
}
