//! Tests for the conversion of CRDs to APIResourceSchemas.

use super::*;
use expect_test::expect;

const CRD: &str = "
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: cats.x.io, labels: {a: b}}
spec:
  group: x.io
  names: {kind: Cat, plural: cats}
  scope: Cluster
  versions:
  - {name: v1, served: true, deprecated: false, schema: {openAPIV3Schema: {type: object}}}
";

#[test]
fn converts_each_document() {
    let input = format!("# A license.\n---{CRD}--- # The second CRD.{CRD}---\n");
    let schemas = convert_all(&input, "v1").expect("schemas");
    assert_eq!(schemas.len(), 2);
    expect![[r#"
        apiVersion: apis.kcp.io/v1alpha1
        kind: APIResourceSchema
        metadata:
          name: v1.cats.x.io
        spec:
          conversion:
            strategy: None
          group: x.io
          names:
            kind: Cat
            listKind: CatList
            plural: cats
            singular: cat
          scope: Cluster
          versions:
          - name: v1
            schema:
              type: object
            served: true
            storage: false
            subresources: {}
    "#]]
    .assert_eq(&yaml::to_string(&schemas[1]));
}

#[test]
fn rejects_invalid_input() {
    let error = |input: &str, prefix| convert_all(input, prefix).expect_err("an error").to_string();
    let webhook = |config| {
        format!("{CRD}  conversion: {{strategy: Webhook, webhook: {{clientConfig: {config}}}}}")
    };
    expect![[r#"error converting CRD: expected a CustomResourceDefinition in apiextensions.k8s.io/v1, got "Secret" in "v1""#]].assert_eq(&error("{apiVersion: v1, kind: Secret}", "v1"));
    expect!["error converting CRD: webhooks that refer to services are not supported, please use URL instead"].assert_eq(&error(&webhook("{service: {name: a}}"), "v1"));
    expect!["error converting CRD: webhooks URL must be set"]
        .assert_eq(&error(&webhook("{}"), "v1"));
    assert!(error(CRD, "V_1").contains("metadata.name: Invalid value: \"V_1.cats.x.io\""));
}
