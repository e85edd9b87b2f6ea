// Command celoracle evaluates CEL expressions and rules with Kubernetes' own packages. It reads
// JSON lines and writes one line for each.
//
// The first argument selects the mode:
//
//	expr      {expr, types?, values?, authorizer?, jsonpatch?}: an expression in the base environment
//	rule      {schema, rule, messageExpression?, optionalOldSelf?, value?, oldValue?}: a rule at a schema's root
//	library   {expr}: an expression with the variables in questions.go, an authorizer and jsonpatch
//	questions prints inputs for "library" that cover all library functions
//	random    prints COUNT such inputs with random arguments, starting at SEED
//	typed     {rule}: a rule with the schema and values in the first line of the file RULES
//	rules     prints inputs for "typed"
//	validate  {schema, value, oldValue?}: all rules of a schema
//
// Compilation yields either `error`, or `type` and the estimated costs `min` and `max`. Evaluation
// yields `value` or `failed`, and `cost`.
package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
)

// maxLine is the maximum length of an input line, in bytes.
const maxLine = 64 << 20

type result struct {
	Expr   string   `json:"expr,omitempty"`
	Rule   string   `json:"rule,omitempty"`
	Error  string   `json:"error,omitempty"`
	Type   string   `json:"type,omitempty"`
	Min    uint64   `json:"min"`
	Max    uint64   `json:"max"`
	Over   bool     `json:"over,omitempty"`
	Value  string   `json:"value,omitempty"`
	Failed string   `json:"failed,omitempty"`
	Cost   *uint64  `json:"cost,omitempty"`
	Errors []string `json:"errors,omitempty"`
}

func main() {
	printers := map[string]func(){"questions": printLibraryInputs, "rules": printRules, "random": printRandom}
	if len(os.Args) == 2 && printers[os.Args[1]] != nil {
		printers[os.Args[1]]()
		return
	}
	modes := map[string]func([]byte) (result, error){"expr": runExpr, "library": runLibrary, "rule": runRule, "typed": runTyped, "validate": runValidate}
	if len(os.Args) != 2 || modes[os.Args[1]] == nil {
		fmt.Fprintln(os.Stderr, "usage: celoracle expr|library|questions|random|rule|rules|typed|validate < inputs > results")
		os.Exit(2)
	}
	in := bufio.NewScanner(os.Stdin)
	in.Buffer(make([]byte, 64<<10), maxLine)
	out := bufio.NewWriter(os.Stdout)
	defer out.Flush()
	lines := json.NewEncoder(out)
	lines.SetEscapeHTML(false)
	for in.Scan() {
		got, err := modes[os.Args[1]](in.Bytes())
		if err != nil {
			fmt.Fprintf(os.Stderr, "%s: %v\n", in.Text(), err)
			os.Exit(1)
		}
		if err := lines.Encode(got); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	}
}
