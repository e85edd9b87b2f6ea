// Command typetables generates the Rust tables in crates/objects/fp-builtin/src/tables from the
// published Kubernetes Go types. It extracts only field tags, names and types, and copies no code.
//
//	go run . tables DIR          writes one .rs file per API package into DIR
//	go run . samples OUT         writes objects with random content, as protobuf and as JSON
//	go run . openapi OUT DOC...  collects the schemas of OpenAPI v3 documents, without
//	                             descriptions, into one JSON file, one component per line
//	go run . definitions OUT     writes the schemas of apiextensions.k8s.io/v1 in the same format
package main

import (
	"fmt"
	"os"
)

func main() {
	var err error
	switch {
	case len(os.Args) == 3 && os.Args[1] == "tables":
		err = writeTables(os.Args[2])
	case len(os.Args) == 3 && os.Args[1] == "samples":
		err = writeSamples(os.Args[2])
	case len(os.Args) > 3 && os.Args[1] == "openapi":
		err = writeComponents(os.Args[2], os.Args[3:])
	case len(os.Args) == 3 && os.Args[1] == "definitions":
		err = writeDefinitions(os.Args[2])
	default:
		err = fmt.Errorf("usage: typetables tables DIR | samples OUT | openapi OUT DOC... | definitions OUT")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "typetables:", err)
		os.Exit(1)
	}
}
