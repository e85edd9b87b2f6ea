package main

import (
	"encoding/json"
	"fmt"
	"math/rand"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	kjson "k8s.io/apimachinery/pkg/util/json"
	"sigs.k8s.io/yaml"
)

// step is one line of the output.
type step struct {
	History int64          `json:"history"`
	Kind    string         `json:"kind"`
	Version string         `json:"version"`
	Sub     string         `json:"sub,omitempty"`
	Apply   bool           `json:"apply,omitempty"`
	Force   bool           `json:"force,omitempty"`
	Manager string         `json:"manager"`
	Now     string         `json:"now"`
	Live    map[string]any `json:"live"`
	Object  map[string]any `json:"object"`
	Want    map[string]any `json:"want,omitempty"`
	Error   string         `json:"error,omitempty"`
}

const stepsMax = 14

type history struct {
	kind   *kind
	random *rand.Rand
	seed   int64
	// live is nil until the object is created.
	live    map[string]any
	applied map[string]map[string]any
	n       int
}

var start = time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)

func (h *history) write(out *json.Encoder) error {
	h.applied = map[string]map[string]any{}
	for range 2 + h.random.Intn(stepsMax) {
		s, err := h.step()
		if err != nil {
			return err
		}
		if err := out.Encode(s); err != nil {
			return err
		}
	}
	return nil
}

func (h *history) oneIn(n int) bool { return h.random.Intn(n) == 0 }

func (h *history) step() (*step, error) {
	h.n++
	versions := h.kind.versionNames()
	version := versions[0]
	if h.oneIn(3) {
		version = versions[h.random.Intn(len(versions))]
	}
	managers := []string{"a", "b", "c", "kubectl"}
	if h.oneIn(6) {
		managers = []string{"d", "e", "f", "g", "h", "i", "j", "k", "l", "m"}
	}
	s := &step{
		History: h.seed, Kind: h.kind.name, Version: version,
		Manager: managers[h.random.Intn(len(managers))],
		Now:     start.Add(time.Duration(h.n) * time.Minute).Format(time.RFC3339),
		Apply:   h.oneIn(2), Force: h.oneIn(3),
	}
	if h.live != nil && h.oneIn(5) {
		s.Sub = "status"
	}
	empty := map[string]any{"apiVersion": h.apiVersion(version), "kind": h.kind.kind}
	s.Live = empty
	if h.live != nil {
		live, err := kindScheme{h.kind}.ConvertToVersion(object(copyOf(h.live)), h.kind.gvk(version).GroupVersion())
		if err != nil {
			return nil, err
		}
		s.Live = live.(*unstructured.Unstructured).Object
	}
	if s.Apply {
		s.Object = h.config(s)
	} else {
		s.Object = h.update(s)
	}
	return s, h.run(s)
}

func (h *history) apiVersion(version string) string {
	return h.kind.gvk(version).GroupVersion().String()
}

func object(content map[string]any) *unstructured.Unstructured {
	return &unstructured.Unstructured{Object: content}
}

// copyOf copies an object as if it were read from storage, so whole numbers become integers.
func copyOf(in map[string]any) map[string]any {
	data, err := json.Marshal(in)
	if err != nil {
		panic(err)
	}
	out := map[string]any{}
	if err := kjson.Unmarshal(data, &out); err != nil {
		panic(err)
	}
	return out
}

// run calls the field manager and, on success, applies the step.
func (h *history) run(s *step) error {
	manager := h.kind.managers[[2]string{s.Version, s.Sub}]
	cutoff := time.Now().Add(-time.Minute)
	var result map[string]any
	if s.Apply {
		// An applied configuration is read as YAML, whose numbers are floats.
		data, err := json.Marshal(s.Object)
		if err != nil {
			return err
		}
		config := map[string]any{}
		if err := yaml.Unmarshal(data, &config); err != nil {
			return err
		}
		merged, err := manager.Apply(object(copyOf(s.Live)), object(config), s.Manager, s.Force)
		if err != nil {
			s.Error = err.Error()
			return nil
		}
		result = merged.(*unstructured.Unstructured).Object
	} else {
		merged := manager.UpdateNoErrors(object(copyOf(s.Live)), object(copyOf(s.Object)), s.Manager)
		result = merged.(*unstructured.Unstructured).Object
	}
	s.Want = copyOf(result)
	if err := setTimestamps(s.Want, cutoff, s.Now); err != nil {
		return err
	}
	h.commit(s)
	return nil
}

// setTimestamps replaces the field manager's timestamps with the time of the step.
func setTimestamps(object map[string]any, cutoff time.Time, now string) error {
	entries, _, _ := unstructured.NestedSlice(object, "metadata", "managedFields")
	for _, entry := range entries {
		entry := entry.(map[string]any)
		text, ok := entry["time"].(string)
		if !ok {
			continue
		}
		at, err := time.Parse(time.RFC3339, text)
		if err != nil {
			return err
		}
		if at.After(cutoff) {
			entry["time"] = now
		}
	}
	if entries != nil {
		return unstructured.SetNestedSlice(object, entries, "metadata", "managedFields")
	}
	return nil
}

// commit makes the step's result the live object. Each subresource only changes its own fields.
func (h *history) commit(s *step) {
	next := copyOf(s.Want)
	keep := []string{"status"}
	if s.Sub == "status" {
		keep = []string{"spec", "data", "rules"}
	}
	if h.live != nil {
		for _, field := range keep {
			if old, ok := s.Live[field]; ok {
				next[field] = old
			} else {
				delete(next, field)
			}
		}
	} else {
		delete(next, "status")
	}
	if err := unstructured.SetNestedField(next, "uid-of-it", "metadata", "uid"); err != nil {
		panic(fmt.Sprint("metadata is always a map: ", err))
	}
	h.live = next
}
