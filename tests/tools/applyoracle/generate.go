package main

import (
	"sort"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

var texts = []string{"a", "b", "c"}

const lastApplied = "kubectl.kubernetes.io/last-applied-configuration"

// config returns the object that a manager applies: a new one, or its previous one with optional
// changes.
func (h *history) config(s *step) map[string]any {
	key := s.Manager + s.Version + s.Sub
	config := h.applied[key]
	switch {
	case config == nil || h.oneIn(5):
		config = h.newObject(s.Version, s.Sub)
	case h.oneIn(4):
		config = copyOf(config)
	default:
		config = h.mutate(copyOf(config), s.Version)
	}
	h.applied[key] = copyOf(config)
	if h.oneIn(40) {
		h.makeInvalid(config, s.Version)
	}
	if h.oneIn(60) {
		unstructured.SetNestedSlice(config, []any{}, "metadata", "managedFields")
	}
	if h.oneIn(80) {
		config["kind"] = "Other"
	}
	return config
}

// update returns a modified copy of the live object, with or without its managed fields.
func (h *history) update(s *step) map[string]any {
	if h.live == nil {
		return h.newObject(s.Version, "")
	}
	next := h.mutate(copyOf(s.Live), s.Version)
	switch h.random.Intn(12) {
	case 0:
		unstructured.RemoveNestedField(next, "metadata", "managedFields")
	case 1:
		if h.oneIn(4) {
			unstructured.SetNestedSlice(next, []any{map[string]any{}}, "metadata", "managedFields")
		}
	case 2:
		if h.oneIn(4) {
			unstructured.SetNestedSlice(next, []any{}, "metadata", "managedFields")
		}
	case 3:
		h.editManagedFields(next)
	}
	if h.oneIn(15) {
		unstructured.SetNestedField(next, `{"apiVersion":"`+h.apiVersion(s.Version)+`","kind":"`+h.kind.kind+
			`","metadata":{"name":"x"},"spec":{"text":"a","count":1},"data":{"a":"a"}}`, "metadata", "annotations", lastApplied)
	}
	if h.oneIn(40) {
		h.makeInvalid(next, s.Version)
	}
	return next
}

// editManagedFields edits an entry as a client might, for example to refer to another version or a
// missing field.
func (h *history) editManagedFields(object map[string]any) {
	entries, _, _ := unstructured.NestedSlice(object, "metadata", "managedFields")
	if len(entries) == 0 {
		return
	}
	entry := entries[h.random.Intn(len(entries))].(map[string]any)
	switch h.random.Intn(4) {
	case 0:
		entry["apiVersion"] = h.kind.gvk("v3").GroupVersion().String()
	case 1:
		entry["fieldsV1"] = map[string]any{
			"f:spec": map[string]any{"f:gone": map[string]any{}, "f:args": map[string]any{"v:\"a\"": map[string]any{}},
				"f:selector": map[string]any{"f:a": map[string]any{}}, "f:tags": map[string]any{}},
			"f:metadata": map[string]any{"f:labels": map[string]any{".": map[string]any{}, "f:a": map[string]any{}}}}
	case 2:
		entry["operation"] = "Other"
	case 3:
		entry["manager"] = "altered"
	}
	unstructured.SetNestedSlice(object, entries, "metadata", "managedFields")
}

func (h *history) newObject(version, sub string) map[string]any {
	out, _ := h.value(h.schema(version), 0).(map[string]any)
	if out == nil {
		out = map[string]any{}
	}
	if sub == "status" && !h.oneIn(4) {
		delete(out, "spec")
	}
	out["apiVersion"], out["kind"] = h.apiVersion(version), h.kind.kind
	out["metadata"] = h.metadata()
	return out
}

func (h *history) metadata() map[string]any {
	out := map[string]any{"name": "x"}
	for _, field := range []string{"labels", "annotations"} {
		if h.oneIn(2) {
			out[field] = h.value(map[string]any{"type": "object", "additionalProperties": map[string]any{"type": "string"}}, 1)
		}
	}
	if h.oneIn(4) {
		out["finalizers"] = h.value(map[string]any{"type": "array", "items": map[string]any{"type": "string"},
			"x-kubernetes-list-type": "set"}, 1)
	}
	if h.oneIn(5) {
		out["ownerReferences"] = []any{map[string]any{"uid": h.text(), "name": h.text(), "kind": "K", "apiVersion": "v1"}}
	}
	return out
}

func (h *history) text() string { return texts[h.random.Intn(len(texts))] }

// schema returns the schema for generating values of the kind. If the version has no schema, its
// spec may contain anything.
func (h *history) schema(version string) map[string]any {
	schema := h.kind.versions[version]
	if schema == nil {
		return map[string]any{"type": "object", "properties": map[string]any{
			"spec": map[string]any{"x-kubernetes-preserve-unknown-fields": true, "type": "object"}}}
	}
	return schema
}

// value generates a value that matches a schema.
func (h *history) value(schema map[string]any, depth int) any {
	if schema["x-kubernetes-int-or-string"] == true {
		if h.oneIn(2) {
			return int64(h.random.Intn(3))
		}
		return h.text()
	}
	if schema["nullable"] == true && h.oneIn(3) {
		return nil
	}
	switch schema["type"] {
	case "string":
		if schema["format"] == "date-time" {
			return "2020-01-0" + string(rune('1'+h.random.Intn(3))) + "T00:00:00Z"
		}
		return h.text()
	case "integer":
		return int64(h.random.Intn(3))
	case "number":
		return float64(h.random.Intn(4)) / 2
	case "boolean":
		return h.oneIn(2)
	case "array":
		return h.list(schema, depth)
	case "object":
		return h.object(schema, depth)
	}
	return h.anyValue(depth)
}

func (h *history) anyValue(depth int) any {
	switch h.random.Intn(6) {
	case 0:
		return int64(h.random.Intn(3))
	case 1:
		return nil
	case 2, 3:
		if depth < 5 {
			return h.object(map[string]any{"x-kubernetes-preserve-unknown-fields": true}, depth)
		}
		return false
	case 4:
		if depth < 5 {
			return []any{h.anyValue(depth + 1)}
		}
		return 1.5
	}
	return h.text()
}

func (h *history) object(schema map[string]any, depth int) map[string]any {
	out := map[string]any{}
	properties, _ := schema["properties"].(map[string]any)
	for _, name := range sortedKeys(properties) {
		if name == "apiVersion" || name == "kind" || name == "metadata" || !h.includeField(len(properties), depth) {
			continue
		}
		out[name] = h.value(properties[name].(map[string]any), depth+1)
	}
	if more, ok := schema["additionalProperties"].(map[string]any); ok {
		for range h.random.Intn(3) {
			out[h.text()] = h.value(more, depth+1)
		}
	}
	if isOpen(schema) {
		for range h.random.Intn(3) {
			out[h.text()] = h.anyValue(depth + 1)
		}
	}
	if schema["x-kubernetes-embedded-resource"] == true {
		out["apiVersion"], out["kind"], out["metadata"] = "v1", "T", map[string]any{"labels": map[string]any{h.text(): h.text()}}
	}
	return out
}

// isOpen reports whether to generate unknown fields. They are omitted if another version would drop
// them.
func isOpen(schema map[string]any) bool {
	return schema["x-kubernetes-preserve-unknown-fields"] == true && schema["x-generate"] != false
}

// includeField randomly decides whether to generate one of an object's n fields. Nested objects
// with many fields get a lower probability, to keep them small.
func (h *history) includeField(n, depth int) bool {
	if depth == 0 {
		return !h.oneIn(4)
	}
	if n > 5 {
		return h.oneIn(4)
	}
	return h.oneIn(2)
}

func (h *history) list(schema map[string]any, depth int) []any {
	items, _ := schema["items"].(map[string]any)
	keys, _ := schema["x-kubernetes-list-map-keys"].([]any)
	out, seen := []any{}, map[string]bool{}
	for range h.random.Intn(4) {
		item := h.value(items, depth+1)
		id := ""
		if object, ok := item.(map[string]any); ok {
			for i, key := range keys {
				key := key.(string)
				property, _ := items["properties"].(map[string]any)[key].(map[string]any)
				// A key with a default may be left out.
				if property["default"] == nil || property["default"] == "" || i == 0 || h.oneIn(2) {
					object[key] = h.value(property, depth+1)
				} else {
					delete(object, key)
				}
				id += itemKey(object[key], property["default"])
			}
		} else {
			id = itemKey(item, nil)
		}
		merges := schema["x-kubernetes-list-type"] == "map" || schema["x-kubernetes-list-type"] == "set"
		if merges && seen[id] {
			continue
		}
		seen[id] = true
		out = append(out, item)
	}
	return out
}

func itemKey(value, fallback any) string {
	if value == nil {
		value = fallback
	}
	text := object(map[string]any{"v": value})
	data, err := text.MarshalJSON()
	if err != nil {
		// The value cannot be encoded as JSON, so fall back to Go's formatting.
		return sprint(value)
	}
	return string(data)
}

func sortedKeys(m map[string]any) []string {
	var names []string
	for name := range m {
		names = append(names, name)
	}
	sort.Strings(names)
	return names
}
