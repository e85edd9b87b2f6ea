//! The default CRDs, schemas, exports, types and roles, embedded from `assets/`.
//!
//! They match the objects that Go kcp creates, except that the descriptions are our own. See
//! `assets/README.md`.

use fp_object::Object;

/// The CRDs of `system:system-crds`.
pub const SYSTEM_CRDS: [&str; 8] = [
    include_str!("../../../../assets/system-crds/apibindings.apis.kcp.io.json"),
    include_str!("../../../../assets/system-crds/apiconversions.apis.kcp.io.json"),
    include_str!("../../../../assets/system-crds/apiexportendpointslices.apis.kcp.io.json"),
    include_str!("../../../../assets/system-crds/apiexports.apis.kcp.io.json"),
    include_str!("../../../../assets/system-crds/apiresourceschemas.apis.kcp.io.json"),
    include_str!(
        "../../../../assets/system-crds/clustercachedresourceendpointslices.cache.kcp.io.json"
    ),
    include_str!("../../../../assets/system-crds/clustercachedresources.cache.kcp.io.json"),
    include_str!("../../../../assets/system-crds/logicalclusters.core.kcp.io.json"),
];

/// The APIResourceSchemas of `root`.
pub const ROOT_SCHEMAS: [&str; 12] = [
    include_str!("../../../../assets/root/apiresourceschemas/cachedobjects.cache.kcp.io.json"),
    include_str!(
        "../../../../assets/root/apiresourceschemas/clustercachedresourceendpointslices.cache.kcp.io.json"
    ),
    include_str!(
        "../../../../assets/root/apiresourceschemas/clustercachedresources.cache.kcp.io.json"
    ),
    include_str!(
        "../../../../assets/root/apiresourceschemas/logicalclusterdumps.migration.kcp.io.json"
    ),
    include_str!(
        "../../../../assets/root/apiresourceschemas/logicalclustermigrations.migration.kcp.io.json"
    ),
    include_str!("../../../../assets/root/apiresourceschemas/logicalclusters.core.kcp.io.json"),
    include_str!("../../../../assets/root/apiresourceschemas/partitions.topology.kcp.io.json"),
    include_str!("../../../../assets/root/apiresourceschemas/partitionsets.topology.kcp.io.json"),
    include_str!("../../../../assets/root/apiresourceschemas/shards.core.kcp.io.json"),
    include_str!(
        "../../../../assets/root/apiresourceschemas/workspaceauthenticationconfigurations.tenancy.kcp.io.json"
    ),
    include_str!("../../../../assets/root/apiresourceschemas/workspaces.tenancy.kcp.io.json"),
    include_str!("../../../../assets/root/apiresourceschemas/workspacetypes.tenancy.kcp.io.json"),
];

/// The APIExports of `root`, as a JSON array.
pub const ROOT_EXPORTS: &str = include_str!("../../../../assets/root/apiexports.json");
/// The WorkspaceTypes of `root`, as a JSON array.
pub const ROOT_TYPES: &str = include_str!("../../../../assets/root/workspacetypes.json");
/// The ClusterRoles and ClusterRoleBindings of `root`, as a JSON array.
pub const ROOT_RBAC: &str = include_str!("../../../../assets/root/rbac.json");
/// The objects that the `metrics-viewer` battery adds to `root`, as a JSON array.
pub const ROOT_METRICS_VIEWER: &str = include_str!("../../../../assets/root/metrics-viewer.json");
/// Kubernetes' bootstrap policy for `system:admin`, as a JSON array.
pub const ADMIN_KUBE_RBAC: &str = include_str!("../../../../assets/admin/kube-rbac.json");
/// kcp's additions to the bootstrap policy, as a JSON array.
pub const ADMIN_KCP_RBAC: &str = include_str!("../../../../assets/admin/kcp-rbac.json");

/// Parses an asset that contains a single object.
pub fn parse_object(text: &str) -> Object {
    serde_json::from_str(text).expect("embedded assets are valid")
}

/// Parses an asset that contains an array of objects.
pub fn parse_list(text: &str) -> Vec<Object> {
    serde_json::from_str(text).expect("embedded assets are valid")
}

#[cfg(test)]
mod tests {
    use super::*;
    use fp_object::Value;
    use fp_object::meta::Meta;

    fn schemas() -> Vec<Object> {
        SYSTEM_CRDS.iter().chain(&ROOT_SCHEMAS).map(|text| parse_object(text)).collect()
    }

    #[test]
    fn all_parse() {
        assert!(schemas().iter().all(|o| !o.name().is_empty()));
        for list in [
            ROOT_EXPORTS,
            ROOT_TYPES,
            ROOT_RBAC,
            ROOT_METRICS_VIEWER,
            ADMIN_KUBE_RBAC,
            ADMIN_KCP_RBAC,
        ] {
            assert!(parse_list(list).iter().all(|o| !o.name().is_empty() && !o.kind().is_empty()));
        }
    }

    /// The validation rules in the embedded schemas compile and stay within the cost limits.
    #[test]
    fn schemas_are_valid() {
        use fp_object::field::Path;
        use fp_schema::crd::{
            CompileBudget, CostLimit, StatusSubresource, ValidationOptions, validate_schema,
        };
        for schema in schemas() {
            let budget = CompileBudget::default();
            let status = StatusSubresource { enabled: true };
            let options =
                ValidationOptions { status, cost_limit: CostLimit::Enforce, budget: &budget };
            let versions = schema.at(&["spec", "versions"]).and_then(Value::as_array);
            for version in versions.into_iter().flatten() {
                let version_schema = &version["schema"];
                let root = version_schema.get("openAPIV3Schema").unwrap_or(version_schema);
                let errors = validate_schema(root, options, &Path::Root);
                let messages: Vec<String> = errors.iter().map(ToString::to_string).collect();
                assert!(errors.is_empty(), "{}: {messages:?}", schema.name());
            }
        }
    }

    fn has_description(value: &Value) -> bool {
        value["description"].as_str().is_some_and(|text| !text.is_empty())
    }

    /// Appends the path of each field below `schema` that has no description.
    fn find_undescribed(schema: &Value, path: &str, missing: &mut Vec<String>) {
        for (name, field) in schema["properties"].as_object().into_iter().flatten() {
            let field_path = format!("{path}.{name}");
            // A structural schema must not describe `metadata`.
            if name != "metadata" && !has_description(field) {
                missing.push(field_path.clone());
            }
            find_undescribed(field, &field_path, missing);
        }
        for key in ["items", "additionalProperties"] {
            if let Some(element) = schema.get(key) {
                find_undescribed(element, path, missing);
            }
        }
    }

    #[test]
    fn kinds_fields_and_columns_have_descriptions() {
        let mut missing = Vec::new();
        for schema in schemas() {
            let versions = schema.at(&["spec", "versions"]).and_then(Value::as_array);
            for version in versions.expect("a schema has versions") {
                let path = format!("{}/{}", schema.name(), version["name"].as_str().unwrap());
                let root = version["schema"].get("openAPIV3Schema").unwrap_or(&version["schema"]);
                if !has_description(root) {
                    missing.push(path.clone());
                }
                find_undescribed(root, &path, &mut missing);
                for column in version["additionalPrinterColumns"].as_array().into_iter().flatten() {
                    if !has_description(column) {
                        missing.push(format!("{path} column {}", column["name"]));
                    }
                }
            }
        }
        assert!(missing.is_empty(), "these need a description: {missing:#?}");
    }

    /// Every exported resource refers to an existing schema with the same group and name.
    #[test]
    fn exports_match_schemas() {
        let schemas = schemas();
        for export in parse_list(ROOT_EXPORTS) {
            let spec: crate::api::ApiExportSpec = crate::api::parse_field(&export, "spec");
            for resource in spec.resources {
                let schema = schemas
                    .iter()
                    .find(|s| s.name() == resource.schema)
                    .expect("the schema exists");
                assert_eq!(schema.text(&["spec", "group"]), Some(&*resource.group));
                assert_eq!(
                    schema.at(&["spec", "names", "plural"]).and_then(Value::as_str),
                    Some(&*resource.name)
                );
            }
        }
    }
}
