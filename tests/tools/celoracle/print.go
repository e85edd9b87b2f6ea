package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/google/cel-go/common/types"
	"github.com/google/cel-go/common/types/ref"
	"github.com/google/cel-go/common/types/traits"

	apiservercel "k8s.io/apiserver/pkg/cel"
)

// formatValue formats a value as a CEL literal, with sorted map entries.
func formatValue(value ref.Val) string {
	switch v := value.(type) {
	case types.Bool, types.Int:
		return fmt.Sprint(v)
	case types.Uint:
		return fmt.Sprintf("%du", uint64(v))
	case types.Double:
		text := strconv.FormatFloat(float64(v), 'g', -1, 64)
		if !strings.ContainsAny(text, ".eIN") {
			text += ".0"
		}
		return text
	case types.String:
		return strconv.Quote(string(v))
	case types.Bytes:
		return fmt.Sprintf("b\"%x\"", []byte(v))
	case types.Null:
		return "null"
	case types.Duration, types.Timestamp:
		return fmt.Sprintf("%s(%s)", value.Type().TypeName(), formatValue(value.ConvertToType(types.StringType)))
	case *types.Type:
		return "type(" + v.TypeName() + ")"
	case *types.Optional:
		if v.HasValue() {
			return "optional.of(" + formatValue(v.GetValue()) + ")"
		}
		return "optional.none()"
	case apiservercel.Quantity:
		return fmt.Sprintf("quantity(%q)", v.String())
	case *apiservercel.Quantity:
		return fmt.Sprintf("quantity(%q)", v.String())
	case apiservercel.Semver:
		return fmt.Sprintf("semver(%q)", v.String())
	case apiservercel.IP:
		return fmt.Sprintf("ip(%q)", v.String())
	case apiservercel.CIDR:
		return fmt.Sprintf("cidr(%q)", v.String())
	case apiservercel.URL:
		return fmt.Sprintf("url(%q)", v.String())
	case apiservercel.Format:
		return fmt.Sprintf("format(%q)", v.Name)
	case traits.Lister:
		var parts []string
		for it := v.Iterator(); it.HasNext() == types.True; {
			parts = append(parts, formatValue(it.Next()))
		}
		return "[" + strings.Join(parts, ", ") + "]"
	case traits.Mapper:
		var parts []string
		for it := v.Iterator(); it.HasNext() == types.True; {
			key := it.Next()
			parts = append(parts, formatValue(key)+": "+formatValue(v.Get(key)))
		}
		slices.Sort(parts)
		return "{" + strings.Join(parts, ", ") + "}"
	}
	return value.Type().TypeName() + "()"
}
