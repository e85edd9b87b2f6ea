package main

import (
	"encoding/json"
	"fmt"
	"os"
	"sort"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/managedfields"
	"k8s.io/kube-openapi/pkg/validation/spec"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"
)

const objectMeta = "io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta"

// kind holds the field managers for each version and subresource of a kind.
type kind struct {
	name     string
	group    string
	kind     string
	versions map[string]map[string]any
	managers map[[2]string]*managedfields.FieldManager
}

func (k *kind) gvk(version string) schema.GroupVersionKind {
	return schema.GroupVersionKind{Group: k.group, Version: version, Kind: k.kind}
}

func (k *kind) versionNames() []string {
	var names []string
	for name := range k.versions {
		names = append(names, name)
	}
	sort.Strings(names)
	return names
}

type kindFile struct {
	Group     string
	Kind      string
	Component string
	Versions  map[string]map[string]any
}

func readJSON(path string, into any) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return json.Unmarshal(data, into)
}

// loadKinds reads the kinds from the file. The most complex kind comes first.
func loadKinds(componentsPath, schemasPath string) ([]*kind, error) {
	var components map[string]map[string]any
	if err := readJSON(componentsPath, &components); err != nil {
		return nil, err
	}
	var files map[string]kindFile
	if err := readJSON(schemasPath, &files); err != nil {
		return nil, err
	}
	var kinds []*kind
	for _, name := range []string{"widget", "free", "configmap", "role", "webhooks"} {
		k, err := newKind(name, files[name], components)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		kinds = append(kinds, k)
	}
	return kinds, nil
}

func newKind(name string, file kindFile, components map[string]map[string]any) (*kind, error) {
	k := &kind{name: name, group: file.Group, kind: file.Kind, versions: file.Versions,
		managers: map[[2]string]*managedfields.FieldManager{}}
	models := map[string]*spec.Schema{}
	add := func(name string, schema map[string]any) error {
		data, err := json.Marshal(schema)
		if err != nil {
			return err
		}
		models[name] = &spec.Schema{}
		return json.Unmarshal(data, models[name])
	}
	for name, schema := range components {
		if err := add(name, schema); err != nil {
			return nil, err
		}
	}
	if file.Component != "" {
		// The value generator cannot follow references, so inline them.
		k.versions = map[string]map[string]any{"v1": resolve(components, components[file.Component])}
	}
	for version, schema := range file.Versions {
		full := withObjectFields(schema, true)
		full["x-kubernetes-group-version-kind"] = []any{map[string]any{
			"group": k.group, "version": version, "kind": k.kind}}
		if err := add(k.kind+"."+version, full); err != nil {
			return nil, err
		}
	}
	converter, err := managedfields.NewTypeConverter(models, false)
	if err != nil {
		return nil, err
	}
	for version := range k.versions {
		for sub, fields := range map[string][]string{"": {"status"}, "status": {"metadata", "spec"}} {
			reset := fieldpath.NewSet()
			for _, field := range fields {
				reset.Insert(fieldpath.MakePathOrDie(field))
			}
			gvk := k.gvk(version)
			filters := map[fieldpath.APIVersion]*fieldpath.Set{}
			for version := range k.versions {
				filters[fieldpath.APIVersion(k.gvk(version).GroupVersion().String())] = reset
			}
			manager, err := managedfields.NewDefaultCRDFieldManager(converter, kindScheme{k}, kindScheme{k}, kindScheme{k},
				gvk, gvk.GroupVersion(), sub, fieldpath.NewExcludeFilterSetMap(filters))
			if err != nil {
				return nil, err
			}
			k.managers[[2]string{version, sub}] = manager
		}
	}
	return k, nil
}

// withObjectFields adds the standard object fields to a schema and its embedded resources.
func withObjectFields(schema map[string]any, root bool) map[string]any {
	if schema == nil {
		return map[string]any{"type": "object"}
	}
	out := map[string]any{}
	for key, value := range schema {
		out[key] = value
	}
	properties := map[string]any{}
	if given, ok := schema["properties"].(map[string]any); ok {
		for name, child := range given {
			properties[name] = withObjectFields(child.(map[string]any), false)
		}
	}
	if root || schema["x-kubernetes-embedded-resource"] == true {
		properties["apiVersion"] = map[string]any{"type": "string"}
		properties["kind"] = map[string]any{"type": "string"}
		properties["metadata"] = map[string]any{"$ref": "#/components/schemas/" + objectMeta}
	}
	if len(properties) > 0 {
		out["properties"] = properties
	}
	for _, key := range []string{"items", "additionalProperties"} {
		if child, ok := schema[key].(map[string]any); ok {
			out[key] = withObjectFields(child, false)
		}
	}
	return out
}

// resolve inlines all references.
func resolve(components map[string]map[string]any, schema map[string]any) map[string]any {
	out := map[string]any{}
	for key, value := range schema {
		out[key] = value
	}
	if all, ok := schema["allOf"].([]any); ok && len(all) == 1 {
		ref, _ := all[0].(map[string]any)["$ref"].(string)
		return resolve(components, components[strings.TrimPrefix(ref, "#/components/schemas/")])
	}
	if ref, ok := schema["$ref"].(string); ok {
		return resolve(components, components[strings.TrimPrefix(ref, "#/components/schemas/")])
	}
	if properties, ok := schema["properties"].(map[string]any); ok {
		resolved := map[string]any{}
		for name, child := range properties {
			resolved[name] = resolve(components, child.(map[string]any))
		}
		out["properties"] = resolved
	}
	for _, key := range []string{"items", "additionalProperties"} {
		if child, ok := schema[key].(map[string]any); ok {
			out[key] = resolve(components, child)
		}
	}
	return out
}

// kindScheme converts and creates objects of a kind. It sets no defaults.
type kindScheme struct{ kind *kind }

func (o kindScheme) Default(runtime.Object) {}

func (o kindScheme) New(gvk schema.GroupVersionKind) (runtime.Object, error) {
	object := &unstructured.Unstructured{Object: map[string]any{}}
	object.SetGroupVersionKind(gvk)
	return object, nil
}

func (o kindScheme) Convert(in, out, context any) error { return fmt.Errorf("not used") }

func (o kindScheme) ConvertFieldLabel(schema.GroupVersionKind, string, string) (string, string, error) {
	return "", "", fmt.Errorf("not used")
}

// ConvertToVersion converts between versions: spec.count in v1 is spec.amount in v2.
func (o kindScheme) ConvertToVersion(in runtime.Object, target runtime.GroupVersioner) (runtime.Object, error) {
	from := in.GetObjectKind().GroupVersionKind()
	to, ok := target.KindForGroupVersionKinds([]schema.GroupVersionKind{from})
	if _, known := o.kind.versions[to.Version]; !ok || !known {
		return nil, runtime.NewNotRegisteredErrForKind("oracle", to)
	}
	out := in.(*unstructured.Unstructured).DeepCopy()
	if spec, ok := out.Object["spec"].(map[string]any); ok {
		rename := map[string][2]string{"v1v2": {"count", "amount"}, "v2v1": {"amount", "count"}}
		if names, ok := rename[from.Version+to.Version]; ok {
			if value, ok := spec[names[0]]; ok {
				spec[names[1]] = value
				delete(spec, names[0])
			}
		}
	}
	out.SetGroupVersionKind(to)
	return out, nil
}
