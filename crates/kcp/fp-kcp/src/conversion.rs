//! Converts APIExports and APIBindings between `apis.kcp.io` v1alpha1 and v1alpha2.
//!
//! Follows kcp's `sdk/apis/apis/v1alpha2/types_{apiexport,apibinding}_conversion.go`. Fields that a
//! version cannot represent are stored in annotations, and restored when the object is converted
//! back.

use std::borrow::Cow;
use std::collections::HashMap;

use fp_admission::Attributes;
use fp_object::meta::Meta;
use fp_object::{Object, Value};
use fp_schema::resource::ConvertFn;
use serde::Deserialize;
use serde_json::json;

/// In v1alpha1: resources that are not stored as CRDs.
pub const RESOURCE_SCHEMAS: &str = "apis.v1alpha2.kcp.io/resource-schemas";
/// In v1alpha1: an export's claims with verbs.
pub const PERMISSION_CLAIMS: &str = "apis.v1alpha2.kcp.io/permission-claims";
/// In v1alpha2: claims with `all` and `resourceSelector`.
pub const PERMISSION_CLAIMS_ALPHA1: &str = "apis.v1alpha2.kcp.io/v1alpha1-permission-claims";
/// In v1alpha1: a binding's claims with verbs and selectors.
pub const ACCEPTABLE_CLAIMS: &str = "apis.v1alpha2.kcp.io/acceptable-permission-claims";
const STATUS_EXPORT_CLAIMS: &str = "apis.v1alpha2.kcp.io/status-export-permission-claims";
const STATUS_APPLIED_CLAIMS: &str = "apis.v1alpha2.kcp.io/status-applied-permission-claims";
const STATUS_EXPORT_CLAIMS_ALPHA1: &str =
    "apis.v1alpha2.kcp.io/v1alpha1-status-export-permission-claims";
const STATUS_APPLIED_CLAIMS_ALPHA1: &str =
    "apis.v1alpha2.kcp.io/v1alpha1-status-applied-permission-claims";

/// Returns the conversion function for a resource in `apis.kcp.io`, or `None` if it has only one
/// version.
pub fn for_resource(resource: &str) -> Option<ConvertFn> {
    match resource {
        "apiexports" => Some(convert_export),
        "apibindings" => Some(convert_binding),
        _ => None,
    }
}

/// Returns an export or binding as it will be stored. If it cannot be converted, its write fails.
pub fn as_stored<'a>(attributes: &Attributes<'_>, object: &'a Object) -> Cow<'a, Object> {
    let mut object = Cow::Borrowed(object);
    if attributes.version == "v1alpha1"
        && let Some(convert) = for_resource(&attributes.info.gr.resource)
    {
        let _ = convert(object.to_mut(), "v1alpha1", "v1alpha2");
    }
    object
}

fn convert_export(object: &mut Object, from: &str, to: &str) -> Result<(), String> {
    match (from, to) {
        ("v1alpha1", "v1alpha2") => export_to_v1alpha2(object)?,
        ("v1alpha2", "v1alpha1") => export_to_v1alpha1(object)?,
        _ => {}
    }
    finish(object, to);
    Ok(())
}

fn convert_binding(object: &mut Object, from: &str, to: &str) -> Result<(), String> {
    match (from, to) {
        ("v1alpha1", "v1alpha2") => binding_to_v1alpha2(object)?,
        ("v1alpha2", "v1alpha1") => binding_to_v1alpha1(object)?,
        _ => {}
    }
    finish(object, to);
    Ok(())
}

fn finish(object: &mut Object, to: &str) {
    object.insert("apiVersion".into(), format!("apis.kcp.io/{to}").into());
    if object
        .at(&["metadata", "annotations"])
        .and_then(Value::as_object)
        .is_some_and(Object::is_empty)
    {
        object.remove_at(&["metadata", "annotations"]);
    }
}

fn export_to_v1alpha1(object: &mut Object) -> Result<(), String> {
    let stored = take_list(object, &["spec", "resources"]);
    let (crds, others): (Vec<_>, Vec<_>) = stored
        .into_iter()
        .flatten()
        .partition(|r| r["storage"].get("crd").is_some_and(|c| !c.is_null()));
    save_in_annotation(object, RESOURCE_SCHEMAS, &others);
    if !crds.is_empty() {
        let names: Value = crds.into_iter().map(|mut r| r["schema"].take()).collect();
        object.map_mut(&["spec"]).insert("latestResourceSchemas".into(), names);
    }
    let Some(claims) = take_list(object, &["spec", "permissionClaims"]) else { return Ok(()) };
    let needs_annotation = |claim: &Value| has_verbs(claim) || !claim["defaultSelector"].is_null();
    save_in_annotation(object, PERMISSION_CLAIMS, &filter_claims(&claims, needs_annotation));
    let mut claims: Vec<Value> = claims.iter().map(|c| common_fields(c, &[])).collect();
    restore_v1alpha1_fields(object, PERMISSION_CLAIMS_ALPHA1, &mut claims);
    put_list(object, &["spec"], "permissionClaims", claims);
    Ok(())
}

fn export_to_v1alpha2(object: &mut Object) -> Result<(), String> {
    let mut resources = Vec::new();
    let names = take_list(object, &["spec", "latestResourceSchemas"]);
    let had_names = names.is_some();
    for name in names.into_iter().flatten() {
        resources.push(resource_of(name.as_str().unwrap_or_default())?);
    }
    let others = take_annotation(object, RESOURCE_SCHEMAS, "schemas")?.unwrap_or_default();
    if had_names || !others.is_empty() {
        resources.extend(others);
        put_list(object, &["spec"], "resources", resources);
    }
    let Some(claims) = take_list(object, &["spec", "permissionClaims"]) else {
        take_annotation(object, PERMISSION_CLAIMS, "claims")?;
        return Ok(());
    };
    save_in_annotation(object, PERMISSION_CLAIMS_ALPHA1, &claims);
    let mut claims: Vec<Value> = claims.iter().map(|c| common_fields(c, &[])).collect();
    restore(object, PERMISSION_CLAIMS, &mut claims, &["verbs", "defaultSelector"])?;
    claims.iter_mut().for_each(default_verbs);
    put_list(object, &["spec"], "permissionClaims", claims);
    Ok(())
}

fn binding_to_v1alpha1(object: &mut Object) -> Result<(), String> {
    if let Some(claims) = take_list(object, &["spec", "permissionClaims"]) {
        save_in_annotation(
            object,
            ACCEPTABLE_CLAIMS,
            &filter_claims(&claims, has_verbs_or_selector),
        );
        let mut claims: Vec<Value> = claims.iter().map(|c| with_all(c, &["state"])).collect();
        restore_v1alpha1_fields(object, PERMISSION_CLAIMS_ALPHA1, &mut claims);
        put_list(object, &["spec"], "permissionClaims", claims);
    }
    if let Some(claims) = take_list(object, &["status", "exportPermissionClaims"]) {
        save_in_annotation(object, STATUS_EXPORT_CLAIMS, &filter_claims(&claims, has_verbs));
        let mut claims: Vec<Value> = claims.iter().map(|c| common_fields(c, &[])).collect();
        restore_v1alpha1_fields(object, STATUS_EXPORT_CLAIMS_ALPHA1, &mut claims);
        put_list(object, &["status"], "exportPermissionClaims", claims);
    }
    if let Some(claims) = take_list(object, &["status", "appliedPermissionClaims"]) {
        save_in_annotation(
            object,
            STATUS_APPLIED_CLAIMS,
            &filter_claims(&claims, has_verbs_or_selector),
        );
        let mut claims: Vec<Value> = claims.iter().map(|c| with_all(c, &[])).collect();
        restore_v1alpha1_fields(object, STATUS_APPLIED_CLAIMS_ALPHA1, &mut claims);
        put_list(object, &["status"], "appliedPermissionClaims", claims);
    }
    Ok(())
}

fn binding_to_v1alpha2(object: &mut Object) -> Result<(), String> {
    let has_resource_selector =
        |c: &Value| c["resourceSelector"].as_array().is_some_and(|l| !l.is_empty());
    if let Some(claims) = take_list(object, &["spec", "permissionClaims"]) {
        save_in_annotation(
            object,
            PERMISSION_CLAIMS_ALPHA1,
            &filter_claims(&claims, has_resource_selector),
        );
        let mut claims: Vec<Value> = claims.iter().map(|c| with_selector(c, &["state"])).collect();
        restore(object, ACCEPTABLE_CLAIMS, &mut claims, &["verbs", "selector"])?;
        claims.iter_mut().for_each(default_verbs);
        put_list(object, &["spec"], "permissionClaims", claims);
    }
    if let Some(claims) = take_list(object, &["status", "exportPermissionClaims"]) {
        save_in_annotation(object, STATUS_EXPORT_CLAIMS_ALPHA1, &claims);
        let mut claims: Vec<Value> = claims.iter().map(|c| common_fields(c, &[])).collect();
        restore(object, STATUS_EXPORT_CLAIMS, &mut claims, &["verbs"])?;
        claims.iter_mut().for_each(default_verbs);
        put_list(object, &["status"], "exportPermissionClaims", claims);
    }
    if let Some(claims) = take_list(object, &["status", "appliedPermissionClaims"]) {
        save_in_annotation(
            object,
            STATUS_APPLIED_CLAIMS_ALPHA1,
            &filter_claims(&claims, has_resource_selector),
        );
        let mut claims: Vec<Value> = claims.iter().map(|c| with_selector(c, &[])).collect();
        restore(object, STATUS_APPLIED_CLAIMS, &mut claims, &["verbs", "selector"])?;
        claims.iter_mut().for_each(default_verbs);
        put_list(object, &["status"], "appliedPermissionClaims", claims);
    }
    Ok(())
}

/// Builds an export resource from a schema name of the form `prefix.resource.group`. The group
/// `core` means the core group.
fn resource_of(schema: &str) -> Result<Value, String> {
    let mut parts = schema.splitn(3, '.').skip(1);
    let (Some(resource), Some(group)) = (parts.next(), parts.next()) else {
        return Err(format!(
            "invalid schema {schema:?}: must have at least 3 dot-separated segments"
        ));
    };
    let group = if group == "core" { "" } else { group };
    Ok(json!({"group": group, "name": resource, "schema": schema, "storage": {"crd": {}}}))
}

/// Copies the claim fields that both versions have, plus those in `extra`.
fn common_fields(claim: &Value, extra: &[&str]) -> Value {
    let fields = ["group", "resource", "identityHash"].into_iter().chain(extra.iter().copied());
    fields.filter_map(|m| Some((m.to_owned(), claim.get(m)?.clone()))).collect::<Object>().into()
}

/// Converts a claim to v1alpha1, mapping `selector.matchAll` to `all`.
fn with_all(claim: &Value, extra: &[&str]) -> Value {
    let mut out = common_fields(claim, extra);
    if claim["selector"]["matchAll"] == true {
        out["all"] = true.into();
    }
    out
}

/// Converts a claim to v1alpha2. The selector is `matchAll`, because in practice v1alpha1 claims
/// always matched everything.
fn with_selector(claim: &Value, extra: &[&str]) -> Value {
    let mut out = common_fields(claim, extra);
    out["selector"] = json!({"matchAll": true});
    out
}

fn default_verbs(claim: &mut Value) {
    if claim["verbs"].as_array().is_none_or(Vec::is_empty) {
        claim["verbs"] = json!(["*"]);
    }
}

fn has_verbs(claim: &Value) -> bool {
    claim["verbs"] != json!(["*"])
}

fn has_verbs_or_selector(claim: &Value) -> bool {
    has_verbs(claim) || claim["selector"]["matchAll"] != true
}

fn filter_claims(claims: &[Value], predicate: impl Fn(&Value) -> bool) -> Vec<Value> {
    claims.iter().filter(|c| predicate(c)).cloned().collect()
}

/// Stores data that the target version cannot represent in an annotation.
fn save_in_annotation(object: &mut Object, annotation: &str, list: &[Value]) {
    object.remove_at(&["metadata", "annotations", annotation]);
    if !list.is_empty() {
        let text = match annotation {
            RESOURCE_SCHEMAS => fp_object::json::to_string(&list),
            _ => format!("[{}]", list.iter().map(encode_claim).collect::<Vec<_>>().join(",")),
        };
        object.set_annotation(annotation, &text);
    }
}

/// Encodes a claim with Go's field order and without empty strings.
fn encode_claim(claim: &Value) -> String {
    const FIELDS: [&str; 9] = [
        "group",
        "resource",
        "all",
        "resourceSelector",
        "verbs",
        "identityHash",
        "defaultSelector",
        "selector",
        "state",
    ];
    let encode = |field: &&str| {
        Some(format!("{field:?}:{}", claim.get(field).filter(|value| *value != "")?))
    };
    format!("{{{}}}", FIELDS.iter().filter_map(encode).collect::<Vec<_>>().join(","))
}

/// Removes an annotation and parses it. `description` is used in the error message.
fn take_annotation(
    object: &mut Object,
    annotation: &str,
    description: &str,
) -> Result<Option<Vec<Value>>, String> {
    let Some(text) = object.remove_at(&["metadata", "annotations", annotation]) else {
        return Ok(None);
    };
    let text = text.as_str().unwrap_or_default();
    serde_json::from_str(text)
        .map(Some)
        .map_err(|e| format!("failed to decode {description} from JSON: {e}"))
}

/// Restores `fields` of the matching claims from an annotation, and removes the annotation.
fn restore(
    object: &mut Object,
    annotation: &str,
    claims: &mut [Value],
    fields: &[&str],
) -> Result<(), String> {
    let saved = take_annotation(object, annotation, "claims")?.unwrap_or_default();
    copy_fields(&saved, claims, fields);
    Ok(())
}

/// Ignores an invalid annotation. It comes from a stored object, which must not be able to break a
/// provider's list of all bindings.
fn restore_v1alpha1_fields(object: &mut Object, annotation: &str, claims: &mut [Value]) {
    let mut saved =
        take_annotation(object, annotation, "claims").unwrap_or_default().unwrap_or_default();
    saved.retain(|claim| {
        Option::<bool>::deserialize(&claim["all"]).is_ok()
            && Option::<Vec<HashMap<String, String>>>::deserialize(&claim["resourceSelector"])
                .is_ok()
    });
    copy_fields(&saved, claims, &["all", "resourceSelector"]);
}

fn copy_fields(saved: &[Value], claims: &mut [Value], fields: &[&str]) {
    let saved: HashMap<_, _> = saved.iter().map(|claim| (claim_key(claim), claim)).collect();
    for claim in claims {
        if let Some(saved) = saved.get(&claim_key(claim)) {
            for field in fields {
                match (claim.as_object_mut(), saved.get(field)) {
                    (Some(claim), Some(value)) => claim.insert((*field).into(), value.clone()),
                    (Some(claim), None) => claim.remove(*field),
                    (None, _) => None,
                };
            }
        }
    }
}

/// Returns a claim's group, resource and identity. A missing field counts as empty.
pub fn claim_key(claim: &Value) -> [String; 3] {
    ["group", "resource", "identityHash"].map(|key| claim[key].as_str().unwrap_or("").to_owned())
}

fn take_list(object: &mut Object, path: &[&str]) -> Option<Vec<Value>> {
    match object.remove_at(path)? {
        Value::Array(list) => Some(list),
        _ => None,
    }
}

fn put_list(object: &mut Object, path: &[&str], field: &str, list: Vec<Value>) {
    object.map_mut(path).insert(field.into(), list.into());
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::object;

    fn converted(convert: ConvertFn, value: &Value, from: &str, to: &str) -> Value {
        let mut object = object(value.clone());
        convert(&mut object, from, to).unwrap();
        Value::Object(object)
    }

    fn round_trip(resource: &str, value: Value, from: &str, to: &str) -> Value {
        let convert = for_resource(resource).unwrap();
        let intermediate = converted(convert, &value, from, to);
        assert_eq!(intermediate["apiVersion"], format!("apis.kcp.io/{to}"));
        let mut back = object(converted(convert, &intermediate, to, from));
        // Converting to v1alpha2 always adds an annotation with the v1alpha1 claims.
        if let Some(Value::Object(annotations)) = back.remove_at(&["metadata", "annotations"]) {
            let annotations: Object =
                annotations.into_iter().filter(|(k, _)| !k.contains("/v1alpha1-")).collect();
            if !annotations.is_empty() {
                back.map_mut(&["metadata"]).insert("annotations".into(), annotations.into());
            }
        }
        assert_eq!(Value::Object(back), value, "through {intermediate}");
        intermediate
    }

    #[test]
    fn exports() {
        let crd = json!({"group": "g.dev", "name": "widgets", "schema": "v1.widgets.g.dev", "storage": {"crd": {}}});
        let far = json!({"group": "g.dev", "name": "far", "schema": "v1.far.g.dev", "storage": {"virtual": {}}});
        let verbs = json!({"group": "", "resource": "secrets", "identityHash": "", "verbs": ["get"], "defaultSelector": {"matchAll": true}});
        let intermediate = round_trip(
            "apiexports",
            json!({
                "apiVersion": "apis.kcp.io/v1alpha2", "metadata": {"name": "x"},
                "spec": {"resources": [crd, far], "permissionClaims": [verbs], "maximalPermissionPolicy": {"local": {}}},
                "status": {"identityHash": "h"},
            }),
            "v1alpha2",
            "v1alpha1",
        );
        assert_eq!(intermediate["spec"]["latestResourceSchemas"], json!(["v1.widgets.g.dev"]));
        assert_eq!(
            intermediate["spec"]["permissionClaims"],
            json!([{"group": "", "resource": "secrets", "identityHash": ""}])
        );
        let intermediate = round_trip(
            "apiexports",
            json!({
                "apiVersion": "apis.kcp.io/v1alpha1", "metadata": {"name": "x", "annotations": {"a": "b"}},
                "spec": {
                    "latestResourceSchemas": ["v1.pods.core"],
                    "permissionClaims": [{"group": "", "resource": "configmaps", "resourceSelector": [{"name": "n"}]}],
                },
            }),
            "v1alpha1",
            "v1alpha2",
        );
        assert_eq!(
            intermediate["spec"]["resources"],
            json!([{"group": "", "name": "pods", "schema": "v1.pods.core", "storage": {"crd": {}}}])
        );
        assert_eq!(intermediate["spec"]["permissionClaims"][0]["verbs"], json!(["*"]));
    }

    #[test]
    fn bindings() {
        let claim = |state: Option<&str>| {
            let mut claim = json!({
                "group": "", "resource": "secrets", "identityHash": "", "verbs": ["get"],
                "selector": {"matchLabels": {"a": "b"}},
            });
            if let Some(state) = state {
                claim["state"] = state.into();
            }
            claim
        };
        round_trip(
            "apibindings",
            json!({
                "apiVersion": "apis.kcp.io/v1alpha2", "metadata": {"name": "x"},
                "spec": {"permissionClaims": [claim(Some("Accepted"))], "reference": {"export": {"name": "e"}}},
                "status": {
                    "appliedPermissionClaims": [claim(None)],
                    "exportPermissionClaims": [{"resource": "secrets", "verbs": ["list"]}],
                },
            }),
            "v1alpha2",
            "v1alpha1",
        );
        let intermediate = round_trip(
            "apibindings",
            json!({
                "apiVersion": "apis.kcp.io/v1alpha1", "metadata": {"name": "x"},
                "spec": {"permissionClaims": [
                    {"resource": "secrets", "resourceSelector": [{"name": "n"}], "state": "Rejected"},
                    {"resource": "configmaps", "all": true, "state": "Accepted"},
                ]},
            }),
            "v1alpha1",
            "v1alpha2",
        );
        for claim in intermediate["spec"]["permissionClaims"].as_array().unwrap() {
            assert_eq!(
                (&claim["verbs"], &claim["selector"]),
                (&json!(["*"]), &json!({"matchAll": true}))
            );
        }
    }

    #[test]
    fn rejects_invalid_input() {
        let mut bad = object(json!({"spec": {"latestResourceSchemas": ["v1.pods"]}}));
        assert_eq!(
            convert_export(&mut bad, "v1alpha1", "v1alpha2").unwrap_err(),
            "invalid schema \"v1.pods\": must have at least 3 dot-separated segments"
        );
        let mut bad =
            object(json!({"metadata": {"annotations": {RESOURCE_SCHEMAS: "{"}}, "spec": {}}));
        assert!(
            convert_export(&mut bad, "v1alpha1", "v1alpha2")
                .unwrap_err()
                .starts_with("failed to decode schemas")
        );
    }
}
