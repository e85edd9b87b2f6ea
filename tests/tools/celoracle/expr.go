package main

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"sync"

	"github.com/google/cel-go/cel"

	"k8s.io/apimachinery/pkg/util/json"
	"k8s.io/apimachinery/pkg/util/version"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/authorization/authorizer"
	"k8s.io/apiserver/pkg/cel/environment"
	"k8s.io/apiserver/pkg/cel/library"
)

type exprInput struct {
	Expr       string            `json:"expr"`
	Types      map[string]string `json:"types"`
	Values     map[string]any    `json:"values"`
	Authorizer bool              `json:"authorizer"`
	JSONPatch  bool              `json:"jsonpatch"`
}

func runExpr(line []byte) (result, error) {
	var input exprInput
	if err := json.Unmarshal(line, &input); err != nil {
		return result{}, err
	}
	env, vars, err := environmentOf(input)
	if err != nil {
		return result{}, err
	}
	return compileAndEval(env, vars, input.Expr)
}

// libraryEnvironment is built once, because that takes longer than evaluating an expression.
var libraryEnvironment = sync.OnceValues(func() (*cel.Env, error) {
	env, _, err := environmentOf(libraryInput)
	return env, err
})

func runLibrary(line []byte) (result, error) {
	var input exprInput
	if err := json.Unmarshal(line, &input); err != nil {
		return result{}, err
	}
	env, err := libraryEnvironment()
	if err != nil {
		return result{}, err
	}
	got, err := compileAndEval(env, variables(libraryInput), input.Expr)
	got.Expr = input.Expr
	return got, err
}

func variables(input exprInput) map[string]any {
	vars := maps.Clone(input.Values)
	if vars == nil {
		vars = map[string]any{}
	}
	if input.Authorizer {
		vars["authorizer"] = library.NewAuthorizerVal(&user.DefaultInfo{Name: "alice"}, authorizer.AuthorizerFunc(decide))
	}
	return vars
}

func environmentOf(input exprInput) (*cel.Env, map[string]any, error) {
	var options []cel.EnvOption
	for name := range input.Values {
		if input.Types[name] == "" {
			options = append(options, cel.Variable(name, cel.DynType))
		}
	}
	for name, text := range input.Types {
		t, rest, err := parseType(text)
		if err != nil || rest != "" {
			return nil, nil, fmt.Errorf("type %q: %v", text, err)
		}
		options = append(options, cel.Variable(name, t))
	}
	if input.Authorizer {
		options = append(options, cel.Variable("authorizer", library.AuthorizerType))
	}
	if input.JSONPatch {
		options = append(options, library.JSONPatch())
	}
	set, err := environment.MustBaseEnvSet(environment.DefaultCompatibilityVersion()).Extend(
		environment.VersionedOptions{IntroducedVersion: version.MajorMinor(1, 0), EnvOptions: options})
	if err != nil {
		return nil, nil, err
	}
	return set.NewExpressionsEnv(), variables(input), nil
}

func compileAndEval(env *cel.Env, vars map[string]any, expr string) (result, error) {
	ast, issues := env.Compile(expr)
	if issues != nil {
		return result{Error: issues.String()}, nil
	}
	got := result{Type: ast.OutputType().String()}
	estimate, err := env.EstimateCost(ast, &library.CostEstimator{})
	if err != nil {
		return result{}, err
	}
	got.Min, got.Max = estimate.Min, estimate.Max
	program, err := env.Program(ast)
	if err != nil {
		got.Error = "program instantiation failed: " + err.Error()
		return got, nil
	}
	evaluate(program, vars, &got)
	return got, nil
}

func evaluate(program cel.Program, vars any, got *result) {
	value, details, err := program.ContextEval(context.Background(), vars)
	if err != nil {
		got.Failed = err.Error()
	} else {
		got.Value = formatValue(value)
	}
	if details != nil {
		got.Cost = details.ActualCost()
	}
}

// decide allows requests for /healthz and "pods", and fails for "broken". Its reason echoes all
// attributes.
func decide(_ context.Context, a authorizer.Attributes) (authorizer.Decision, string, error) {
	fields, fieldsErr := a.GetFieldSelector()
	labels, labelsErr := a.GetLabelSelector()
	reason := fmt.Sprintf("user=%s verb=%s path=%s group=%s version=%s resource=%s/%s namespace=%s name=%s fields=%v %v labels=%v %v",
		a.GetUser().GetName(), a.GetVerb(), a.GetPath(), a.GetAPIGroup(), a.GetAPIVersion(), a.GetResource(),
		a.GetSubresource(), a.GetNamespace(), a.GetName(), fields, fieldsErr, labels, labelsErr)
	switch {
	case a.GetResource() == "broken":
		return authorizer.DecisionNoOpinion, reason, fmt.Errorf("broken is broken")
	case a.GetPath() == "/healthz", a.GetResource() == "pods":
		return authorizer.DecisionAllow, reason, nil
	case a.GetResource() == "secrets":
		return authorizer.DecisionDeny, reason, nil
	}
	return authorizer.DecisionNoOpinion, reason, nil
}

// parseType parses a type such as `int`, `list(string)`, `map(string, dyn)` or `optional(int)`, and
// returns it with the remaining text.
func parseType(text string) (*cel.Type, string, error) {
	text = strings.TrimLeft(text, " ")
	end := strings.IndexAny(text, "(), ")
	if end < 0 {
		end = len(text)
	}
	name, rest := text[:end], text[end:]
	simple := map[string]*cel.Type{"dyn": cel.DynType, "bool": cel.BoolType, "int": cel.IntType, "uint": cel.UintType,
		"double": cel.DoubleType, "string": cel.StringType, "bytes": cel.BytesType, "null": cel.NullType,
		"duration": cel.DurationType, "timestamp": cel.TimestampType}
	if t := simple[name]; t != nil {
		return t, rest, nil
	}
	var params []*cel.Type
	for sep := "("; strings.HasPrefix(rest, sep); sep = "," {
		param, after, err := parseType(rest[1:])
		if err != nil {
			return nil, "", err
		}
		params, rest = append(params, param), after
	}
	rest, closed := strings.CutPrefix(rest, ")")
	switch {
	case !closed:
	case name == "list" && len(params) == 1:
		return cel.ListType(params[0]), rest, nil
	case name == "optional" && len(params) == 1:
		return cel.OptionalType(params[0]), rest, nil
	case name == "map" && len(params) == 2:
		return cel.MapType(params[0], params[1]), rest, nil
	}
	return nil, "", fmt.Errorf("unknown type %q", name)
}
