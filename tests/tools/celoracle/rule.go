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

type ruleQuestion struct {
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

func answerRule(line []byte) (answer, error) {
	var q ruleQuestion
	if err := json.Unmarshal(line, &q); err != nil {
		return answer{}, err
	}
	return answerOf(q)
}

func answerOf(q ruleQuestion) (answer, error) {
	q.Schema.XValidations = apiextensionsv1.ValidationRules{{
		Rule: q.Rule, MessageExpression: q.MessageExpression, OptionalOldSelf: q.OptionalOldSelf}}
	s, err := structural(&q.Schema)
	if err != nil {
		return answer{}, err
	}
	env := environment.MustBaseEnvSet(environment.DefaultCompatibilityVersion())
	results, err := schemacel.Compile(s, model.SchemaDeclType(s, q.Root), celconfig.PerCallLimit, env, schemacel.NewExpressionsEnvLoader())
	if err != nil {
		return answer{Error: err.Error()}, nil
	}
	if len(results) != 1 {
		return answer{}, fmt.Errorf("%d results", len(results))
	}
	result := results[0]
	if result.Error != nil {
		return answer{Error: result.Error.Detail}, nil
	}
	got := answer{Type: "bool", Max: result.MaxCost, Over: result.MaxCost > ruleCostLimit}
	if result.MessageExpressionError != nil {
		got.Error = result.MessageExpressionError.Detail
	}
	if q.Value == nil || result.Program == nil || result.UsesOldSelf && q.OldValue == nil && (q.OptionalOldSelf == nil || !*q.OptionalOldSelf) {
		return got, nil
	}
	if q.Root {
		s = model.WithTypeAndObjectMeta(s)
	}
	vars := map[string]any{"self": schemacel.UnstructuredToVal(q.Value, s)}
	optional := q.OptionalOldSelf != nil && *q.OptionalOldSelf
	switch {
	case q.OldValue != nil && optional:
		vars["oldSelf"] = types.OptionalOf(schemacel.UnstructuredToVal(q.OldValue, s))
	case q.OldValue != nil:
		vars["oldSelf"] = schemacel.UnstructuredToVal(q.OldValue, s)
	case optional:
		vars["oldSelf"] = types.OptionalNone
	}
	evaluate(result.Program, vars, &got)
	if result.MessageExpression != nil {
		got.Errors = []string{message(result.MessageExpression, vars)}
	}
	return got, nil
}

func message(program cel.Program, vars any) string {
	var got answer
	evaluate(program, vars, &got)
	return got.Value + got.Failed
}

func answerValidate(line []byte) (answer, error) {
	var q ruleQuestion
	if err := json.Unmarshal(line, &q); err != nil {
		return answer{}, err
	}
	s, err := structural(&q.Schema)
	if err != nil {
		return answer{}, err
	}
	var got answer
	validator := schemacel.NewValidator(s, q.Root, celconfig.PerCallLimit)
	if validator == nil {
		return got, nil
	}
	errs, left := validator.Validate(context.Background(), nil, s, q.Value, q.OldValue, celconfig.RuntimeCELCostBudget)
	for _, e := range errs {
		got.Errors = append(got.Errors, e.Error())
	}
	if left >= 0 {
		cost := uint64(celconfig.RuntimeCELCostBudget - left)
		got.Cost = &cost
	}
	return got, nil
}
