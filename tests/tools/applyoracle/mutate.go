package main

import "fmt"

func sprint(value any) string { return fmt.Sprintf("%v;", value) }

// mutate makes a few random changes to an object and returns it.
func (h *history) mutate(object map[string]any, version string) map[string]any {
	schema := h.schema(version)
	for range 1 + h.random.Intn(3) {
		h.change(object, schema, 0)
	}
	if metadata, ok := object["metadata"].(map[string]any); ok && h.oneIn(3) {
		for name, value := range h.metadata() {
			metadata[name] = value
		}
		if h.oneIn(3) {
			delete(metadata, "labels")
		}
	}
	return object
}

// change sets, changes or removes one field under a map.
func (h *history) change(object map[string]any, schema map[string]any, depth int) {
	properties, _ := schema["properties"].(map[string]any)
	more, _ := schema["additionalProperties"].(map[string]any)
	names := sortedKeys(properties)
	if more != nil || isOpen(schema) {
		names = append(names, texts...)
	}
	if len(names) == 0 {
		return
	}
	name := names[h.random.Intn(len(names))]
	if name == "apiVersion" || name == "kind" || name == "metadata" {
		return
	}
	child, ok := properties[name].(map[string]any)
	if !ok {
		child = more
	}
	if child == nil {
		child = map[string]any{}
	}
	old, exists := object[name]
	switch inner := old.(type) {
	case map[string]any:
		if !h.oneIn(4) {
			h.change(inner, child, depth+1)
			return
		}
	case []any:
		if len(inner) > 0 && !h.oneIn(4) {
			object[name] = h.changeList(inner, child, depth+1)
			return
		}
	}
	if exists && h.oneIn(3) && depth > 0 {
		delete(object, name)
		return
	}
	object[name] = h.value(child, depth+1)
}

func (h *history) changeList(items []any, schema map[string]any, depth int) []any {
	at := h.random.Intn(len(items))
	item, _ := schema["items"].(map[string]any)
	switch h.random.Intn(5) {
	case 0:
		return append(append([]any{}, items[:at]...), items[at+1:]...)
	case 1:
		h.random.Shuffle(len(items), func(i, j int) { items[i], items[j] = items[j], items[i] })
		return items
	case 2:
		// This can add a duplicate item, which updates are allowed to do.
		if more := h.list(schema, depth); len(more) > 0 && h.oneIn(2) {
			return append(items, more[0])
		}
		return h.list(schema, depth)
	}
	if object, ok := items[at].(map[string]any); ok {
		h.change(object, item, depth)
		for _, key := range listKeys(schema) {
			if object[key] == nil {
				object[key] = h.value(item["properties"].(map[string]any)[key].(map[string]any), depth)
			}
		}
	}
	return items
}

func listKeys(schema map[string]any) []string {
	var out []string
	keys, _ := schema["x-kubernetes-list-map-keys"].([]any)
	for _, key := range keys {
		out = append(out, key.(string))
	}
	return out
}

// makeInvalid makes one field of an object violate the schema.
func (h *history) makeInvalid(object map[string]any, version string) {
	spec, ok := object["spec"].(map[string]any)
	if !ok {
		spec = map[string]any{}
		object["spec"] = spec
	}
	bad := []struct {
		name  string
		value any
	}{
		{"unknown", "x"}, {"text", int64(1)}, {"count", "x"}, {"on", "yes"}, {"text", map[string]any{"a": int64(1)}},
		{"labels", "x"}, {"args", map[string]any{}}, {"tags", []any{"a", "a"}}, {"tags", []any{nil}},
		{"parts", []any{map[string]any{"image": "x"}}}, {"parts", []any{"x"}},
		{"parts", []any{map[string]any{"name": "n"}, map[string]any{"name": "n"}}},
		{"numbers", []any{int64(1), int64(1)}}, {"text", nil}, {"parts", nil}, {"labels", nil},
	}
	one := bad[h.random.Intn(len(bad))]
	spec[one.name] = one.value
}
