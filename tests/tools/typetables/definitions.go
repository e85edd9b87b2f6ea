package main

import (
	"encoding/json"
	"strings"

	"k8s.io/apiextensions-apiserver/pkg/generated/openapi"
	"k8s.io/kube-openapi/pkg/validation/spec"
)

const refPrefix = "#/components/schemas/"

// writeDefinitions writes the schemas of apiextensions.k8s.io/v1, which no OpenAPI document
// contains. It writes one per line, without descriptions.
func writeDefinitions(out string) error {
	definitions := openapi.GetOpenAPIDefinitions(func(name string) spec.Ref {
		return spec.MustCreateRef(refPrefix + name)
	})
	selected := map[string]any{}
	for name, definition := range definitions {
		if !strings.HasPrefix(name, "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.") {
			continue
		}
		data, err := json.Marshal(definition.Schema)
		if err != nil {
			return err
		}
		var schema any
		if err := json.Unmarshal(data, &schema); err != nil {
			return err
		}
		dropDescriptions(schema)
		selected[name] = schema
	}
	return writeSchemas(out, selected)
}
