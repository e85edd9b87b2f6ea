// manifestcheck validates objects of built-in kinds against Kubernetes' OpenAPI document, and the
// pods of Deployments against the Pod Security Standard "restricted".
//
//	manifestcheck swagger.json < objects.json
//
// It reads a stream of JSON objects, prints one line for each problem, and fails if there are any.
package main

import (
	"encoding/json"
	"fmt"
	"os"

	openapiv2 "github.com/google/gnostic-models/openapiv2"
	appsv1 "k8s.io/api/apps/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/kube-openapi/pkg/util/proto/validation"
	"k8s.io/kubectl/pkg/util/openapi"
	"k8s.io/pod-security-admission/api"
	"k8s.io/pod-security-admission/policy"
)

func main() {
	text, err := os.ReadFile(os.Args[1])
	must(err)
	document, err := openapiv2.ParseDocument(text)
	must(err)
	schemas, err := openapi.NewOpenAPIData(document)
	must(err)

	code := 0
	for input := json.NewDecoder(os.Stdin); input.More(); {
		var object unstructured.Unstructured
		must(input.Decode(&object))
		for _, problem := range check(schemas, &object) {
			fmt.Printf("%s: %v\n", object.GetName(), problem)
			code = 1
		}
	}
	os.Exit(code)
}

func check(schemas openapi.Resources, object *unstructured.Unstructured) []error {
	kind := object.GroupVersionKind()
	schema := schemas.LookupResource(kind)
	if schema == nil {
		return []error{fmt.Errorf("unknown kind %s", kind)}
	}
	problems := validation.ValidateModel(object.Object, schema, kind.Kind)
	if kind.Kind == "Deployment" {
		if err := checkPodSecurity(object); err != nil {
			problems = append(problems, err)
		}
	}
	return problems
}

func checkPodSecurity(object *unstructured.Unstructured) error {
	var deployment appsv1.Deployment
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(object.Object, &deployment); err != nil {
		return err
	}
	evaluator, err := policy.NewEvaluator(policy.DefaultChecks(), nil)
	must(err)
	pod := &deployment.Spec.Template
	level := api.LevelVersion{Level: api.LevelRestricted, Version: api.LatestVersion()}
	result := policy.AggregateCheckResults(evaluator.EvaluatePod(level, &pod.ObjectMeta, &pod.Spec))
	if !result.Allowed {
		return fmt.Errorf("the pod is not restricted: %s", result.ForbiddenReason())
	}
	return nil
}

func must(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "manifestcheck:", err)
		os.Exit(2)
	}
}
