package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"strings"
)

// writeComponents collects the schemas of built-in types (io.k8s.*) without their descriptions. If
// a name occurs twice, the last schema wins.
func writeComponents(out string, documents []string) error {
	components := map[string]any{}
	for _, path := range documents {
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		var document struct {
			Components struct {
				Schemas map[string]any `json:"schemas"`
			} `json:"components"`
		}
		if err := json.Unmarshal(data, &document); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		for name, schema := range document.Components.Schemas {
			if strings.HasPrefix(name, "io.k8s.") {
				dropDescriptions(schema)
				components[name] = schema
			}
		}
	}
	return writeSchemas(out, components)
}

// writeSchemas writes one schema per line, sorted by name.
func writeSchemas(out string, schemas map[string]any) error {
	var text bytes.Buffer
	text.WriteString("{\n")
	for i, name := range keys(schemas) {
		line, err := json.Marshal(schemas[name])
		if err != nil {
			return err
		}
		if i > 0 {
			text.WriteString(",\n")
		}
		fmt.Fprintf(&text, "%q: %s", name, line)
	}
	text.WriteString("\n}\n")
	return os.WriteFile(out, text.Bytes(), 0o644)
}

// dropDescriptions removes descriptions, but keeps properties that are named "description".
func dropDescriptions(schema any) {
	switch node := schema.(type) {
	case map[string]any:
		if _, isText := node["description"].(string); isText {
			delete(node, "description")
		}
		for _, child := range node {
			dropDescriptions(child)
		}
	case []any:
		for _, child := range node {
			dropDescriptions(child)
		}
	}
}
