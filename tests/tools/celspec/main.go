// Command celspec converts the conformance tests of the CEL specification to celoracle's JSON
// lines. Run `go run . DIR > tests/oracle/cel/expr-spec.jsonl`, where DIR is tests/simple/testdata
// in the module cel.dev/expr (see `go mod download -json cel.dev/expr`).
//
// A line is {test, expr, types?, values?, answer: {value | failed | error}}. A test that needs
// protobuf messages, or values that JSON cannot represent, becomes {test, skip: reason}.
package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	expr "cel.dev/expr"
	_ "cel.dev/expr/conformance/proto2"
	_ "cel.dev/expr/conformance/proto3"
	test "cel.dev/expr/conformance/test"
	"google.golang.org/protobuf/encoding/prototext"
)

// files lists the tests for the features that Kubernetes enables.
var files = []string{"basic", "comparisons", "conversions", "dynamic", "fields", "fp_math", "integer_math", "lists", "logic",
	"macros", "macros2", "namespace", "optionals", "parse", "plumbing", "string", "timestamps", "type_deduction"}

type answer struct {
	Value  string `json:"value,omitempty"`
	Failed string `json:"failed,omitempty"`
}

type line struct {
	Test   string            `json:"test"`
	Skip   string            `json:"skip,omitempty"`
	Expr   string            `json:"expr,omitempty"`
	Types  map[string]string `json:"types,omitempty"`
	Values map[string]any    `json:"values,omitempty"`
	Answer *answer           `json:"answer,omitempty"`
}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: celspec DIR")
		os.Exit(2)
	}
	out := json.NewEncoder(os.Stdout)
	out.SetEscapeHTML(false)
	for _, name := range files {
		if err := convert(filepath.Join(os.Args[1], name+".textproto"), name, out); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	}
}

func convert(path, name string, out *json.Encoder) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	var file test.SimpleTestFile
	if err := prototext.Unmarshal(text, &file); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	for _, section := range file.Section {
		for _, t := range section.Test {
			l := line{Test: name + "/" + section.Name + "/" + t.Name}
			if why := fill(&l, t); why != "" {
				l = line{Test: l.Test, Skip: why}
			}
			if err := out.Encode(l); err != nil {
				return err
			}
		}
	}
	return nil
}

// fill converts a test, or returns the reason why it cannot be converted.
func fill(l *line, t *test.SimpleTest) string {
	if t.Container != "" {
		return "container"
	}
	if t.DisableMacros {
		return "no macros"
	}
	l.Expr = t.Expr
	l.Types, l.Values = map[string]string{}, map[string]any{}
	for name, bound := range t.Bindings {
		value, ok := native(bound.GetValue())
		if !ok {
			return "binding"
		}
		l.Values[name] = value
	}
	for _, decl := range t.TypeEnv {
		ident := decl.GetIdent()
		if ident == nil {
			return "declared function"
		}
		name, ok := typeName(ident.Type)
		if !ok {
			return "declared type"
		}
		l.Types[decl.Name] = name
		if _, bound := l.Values[decl.Name]; !bound {
			return "unbound variable"
		}
	}
	switch matcher := t.ResultMatcher.(type) {
	case nil:
		l.Answer = &answer{Value: "true"}
	case *test.SimpleTest_Value:
		text, ok := print(matcher.Value)
		if !ok {
			return "message"
		}
		l.Answer = &answer{Value: text}
	case *test.SimpleTest_TypedResult:
		text, ok := print(matcher.TypedResult.GetResult())
		if !ok {
			return "typed result"
		}
		l.Answer = &answer{Value: text}
	case *test.SimpleTest_EvalError:
		l.Answer = &answer{Failed: matcher.EvalError.GetErrors()[0].GetMessage()}
	default:
		return "unknown"
	}
	if strings.Contains(t.Expr, "TestAllTypes") || strings.Contains(t.Expr, "google.protobuf.") {
		return "message"
	}
	return ""
}

func native(value *expr.Value) (any, bool) {
	switch kind := value.GetKind().(type) {
	case *expr.Value_NullValue:
		return nil, true
	case *expr.Value_BoolValue:
		return kind.BoolValue, true
	case *expr.Value_Int64Value:
		return kind.Int64Value, true
	case *expr.Value_DoubleValue:
		return kind.DoubleValue, kind.DoubleValue != float64(int64(kind.DoubleValue))
	case *expr.Value_StringValue:
		return kind.StringValue, true
	case *expr.Value_ListValue:
		items := []any{}
		for _, item := range kind.ListValue.Values {
			value, ok := native(item)
			if !ok {
				return nil, false
			}
			items = append(items, value)
		}
		return items, true
	case *expr.Value_MapValue:
		entries := map[string]any{}
		for _, entry := range kind.MapValue.Entries {
			key, isString := entry.Key.GetKind().(*expr.Value_StringValue)
			value, ok := native(entry.Value)
			if !isString || !ok {
				return nil, false
			}
			entries[key.StringValue] = value
		}
		return entries, true
	}
	return nil, false
}

func typeName(t *expr.Type) (string, bool) {
	switch kind := t.GetTypeKind().(type) {
	case *expr.Type_Dyn:
		return "dyn", true
	case *expr.Type_Null:
		return "null", true
	case *expr.Type_Primitive:
		names := map[expr.Type_PrimitiveType]string{expr.Type_BOOL: "bool", expr.Type_INT64: "int", expr.Type_UINT64: "uint",
			expr.Type_DOUBLE: "double", expr.Type_STRING: "string", expr.Type_BYTES: "bytes"}
		return names[kind.Primitive], names[kind.Primitive] != ""
	case *expr.Type_ListType_:
		item, ok := typeName(kind.ListType.ElemType)
		return "list(" + item + ")", ok
	case *expr.Type_MapType_:
		key, ok := typeName(kind.MapType.KeyType)
		value, ok2 := typeName(kind.MapType.ValueType)
		return "map(" + key + ", " + value + ")", ok && ok2
	}
	return "", false
}

// print formats a value the same way as celoracle.
func print(value *expr.Value) (string, bool) {
	switch kind := value.GetKind().(type) {
	case *expr.Value_NullValue:
		return "null", true
	case *expr.Value_BoolValue:
		return strconv.FormatBool(kind.BoolValue), true
	case *expr.Value_Int64Value:
		return strconv.FormatInt(kind.Int64Value, 10), true
	case *expr.Value_Uint64Value:
		return strconv.FormatUint(kind.Uint64Value, 10) + "u", true
	case *expr.Value_DoubleValue:
		text := strconv.FormatFloat(kind.DoubleValue, 'g', -1, 64)
		if !strings.ContainsAny(text, ".eIN") {
			text += ".0"
		}
		return text, true
	case *expr.Value_StringValue:
		return strconv.Quote(kind.StringValue), true
	case *expr.Value_BytesValue:
		return fmt.Sprintf("b\"%x\"", kind.BytesValue), true
	case *expr.Value_TypeValue:
		return "type(" + kind.TypeValue + ")", true
	case *expr.Value_ListValue:
		var parts []string
		for _, item := range kind.ListValue.Values {
			part, ok := print(item)
			if !ok {
				return "", false
			}
			parts = append(parts, part)
		}
		return "[" + strings.Join(parts, ", ") + "]", true
	case *expr.Value_MapValue:
		var parts []string
		for _, entry := range kind.MapValue.Entries {
			key, ok := print(entry.Key)
			value, ok2 := print(entry.Value)
			if !ok || !ok2 {
				return "", false
			}
			parts = append(parts, key+": "+value)
		}
		slices.Sort(parts)
		return "{" + strings.Join(parts, ", ") + "}", true
	}
	return "", false
}
