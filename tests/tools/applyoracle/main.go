// Command applyoracle generates random histories of objects with several managers, and records the
// result of each step from the field manager in k8s.io/apimachinery, as JSON lines.
//
//	go run . -components openapi.json -schemas schemas.json -histories N -seed S
//
// Each step contains its kind, the live object, the input and the result. Timestamps are simulated.
package main

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"math/rand"
	"os"

	"k8s.io/klog/v2"
)

func main() {
	components := flag.String("components", "", "JSON file with the built-in OpenAPI schemas, keyed by name")
	schemas := flag.String("schemas", "schemas.json", "JSON file that defines the kinds to test")
	histories := flag.Int("histories", 10, "number of histories to generate")
	seed := flag.Int64("seed", 1, "the seed of the first history")
	flag.Parse()
	klog.LogToStderr(false)
	klog.SetOutput(io.Discard)
	if err := run(*components, *schemas, *histories, *seed); err != nil {
		fmt.Fprintln(os.Stderr, "applyoracle:", err)
		os.Exit(1)
	}
}

func run(components, schemas string, histories int, seed int64) error {
	kinds, err := loadKinds(components, schemas)
	if err != nil {
		return err
	}
	out := bufio.NewWriterSize(os.Stdout, 1<<20)
	defer out.Flush()
	encoder := json.NewEncoder(out)
	for i := range histories {
		random := rand.New(rand.NewSource(seed + int64(i)))
		// Half of the histories use the most complex kind.
		k := kinds[0]
		if random.Intn(2) == 0 {
			k = kinds[random.Intn(len(kinds))]
		}
		h := history{kind: k, random: random, seed: seed + int64(i)}
		if err := h.write(encoder); err != nil {
			return fmt.Errorf("history %d: %w", seed+int64(i), err)
		}
	}
	return nil
}
