package main

import (
	"context"
	"fmt"

	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema"
	schemacel "k8s.io/apiextensions-apiserver/pkg/apiserver/schema/cel"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/cel/model"
	"k8s.io/apimachinery/pkg/util/json"
	celconfig "k8s.io/apiserver/pkg/apis/cel"
	"k8s.io/apiserver/pkg/cel/environment"

	"github.com/google/cel-go/cel"
	"github.com/google/cel-go/common/types"
)

// ruleCostLimit is the maximum estimated cost of a CRD rule in apiextensions.
const ruleCostLimit = celconfig.RuntimeCELCostBudget

type ruleInput struct {
	Schema            apiextensionsv1.JSONSchemaProps `json:"schema"`
	Root              bool                            `json:"root"`
	Rule              string                          `json:"rule"`
	MessageExpression string                          `json:"messageExpression"`
	OptionalOldSelf   *bool                           `json:"optionalOldSelf"`
	Value             any                             `json:"value"`
	OldValue          any                             `json:"oldValue"`
}

func structural(from *apiextensionsv1.JSONSchemaProps) (*schema.Structural, error) {
	var internal apiextensions.JSONSchemaProps
	if err := apiextensionsv1.Convert_v1_JSONSchemaProps_To_apiextensions_JSONSchemaProps(from, &internal, nil); err != nil {
		return nil, err
	}
	return schema.NewStructural(&internal)
}

func runRule(line []byte) (result, error) {
	var input ruleInput
	if err := json.Unmarshal(line, &input); err != nil {
		return result{}, err
	}
	return compileAndEvalRule(input)
}

func compileAndEvalRule(input ruleInput) (result, error) {
	input.Schema.XValidations = apiextensionsv1.ValidationRules{{
		Rule: input.Rule, MessageExpression: input.MessageExpression, OptionalOldSelf: input.OptionalOldSelf}}
	s, err := structural(&input.Schema)
	if err != nil {
		return result{}, err
	}
	env := environment.MustBaseEnvSet(environment.DefaultCompatibilityVersion())
	compiledRules, err := schemacel.Compile(s, model.SchemaDeclType(s, input.Root), celconfig.PerCallLimit, env, schemacel.NewExpressionsEnvLoader())
	if err != nil {
		return result{Error: err.Error()}, nil
	}
	if len(compiledRules) != 1 {
		return result{}, fmt.Errorf("%d results", len(compiledRules))
	}
	compiled := compiledRules[0]
	if compiled.Error != nil {
		return result{Error: compiled.Error.Detail}, nil
	}
	got := result{Type: "bool", Max: compiled.MaxCost, Over: compiled.MaxCost > ruleCostLimit}
	if compiled.MessageExpressionError != nil {
		got.Error = compiled.MessageExpressionError.Detail
	}
	if input.Value == nil || compiled.Program == nil || compiled.UsesOldSelf && input.OldValue == nil && (input.OptionalOldSelf == nil || !*input.OptionalOldSelf) {
		return got, nil
	}
	if input.Root {
		s = model.WithTypeAndObjectMeta(s)
	}
	vars := map[string]any{"self": schemacel.UnstructuredToVal(input.Value, s)}
	optional := input.OptionalOldSelf != nil && *input.OptionalOldSelf
	switch {
	case input.OldValue != nil && optional:
		vars["oldSelf"] = types.OptionalOf(schemacel.UnstructuredToVal(input.OldValue, s))
	case input.OldValue != nil:
		vars["oldSelf"] = schemacel.UnstructuredToVal(input.OldValue, s)
	case optional:
		vars["oldSelf"] = types.OptionalNone
	}
	evaluate(compiled.Program, vars, &got)
	if compiled.MessageExpression != nil {
		got.Errors = []string{message(compiled.MessageExpression, vars)}
	}
	return got, nil
}

func message(program cel.Program, vars any) string {
	var got result
	evaluate(program, vars, &got)
	return got.Value + got.Failed
}

func runValidate(line []byte) (result, error) {
	var input ruleInput
	if err := json.Unmarshal(line, &input); err != nil {
		return result{}, err
	}
	s, err := structural(&input.Schema)
	if err != nil {
		return result{}, err
	}
	var got result
	validator := schemacel.NewValidator(s, input.Root, celconfig.PerCallLimit)
	if validator == nil {
		return got, nil
	}
	errs, remaining := validator.Validate(context.Background(), nil, s, input.Value, input.OldValue, celconfig.RuntimeCELCostBudget)
	for _, e := range errs {
		got.Errors = append(got.Errors, e.Error())
	}
	if remaining >= 0 {
		cost := uint64(celconfig.RuntimeCELCostBudget - remaining)
		got.Cost = &cost
	}
	return got, nil
}
