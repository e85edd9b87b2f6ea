//! Replays requests with real-world CRDs and objects, and compares the schema-related errors with
//! the responses recorded from Go kcp.
//!
//! The recordings are outside the repository, in `../shared/real`. If they are missing, the tests
//! print a notice and pass.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};

use fp_base::Segment;
use fp_object::meta::Meta;
use fp_object::{Object, Value, patch, yaml};
use fp_schema::{Origin, ResourceInfo, crd};

fn recordings_dir() -> Option<PathBuf> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../../shared/real");
    path.is_dir().then_some(path)
}

fn read(path: &Path) -> Value {
    let text = std::fs::read(path).expect("the file is readable");
    yaml::decode_value(&text).expect("the file is YAML").0
}

fn object(value: Value) -> Object {
    value.as_object().expect("the file holds an object").clone()
}

/// Applies the create defaults to a CRD and returns it with its validation errors.
fn admit(mut crd: Object) -> (Object, Vec<String>) {
    let names = crd.map_mut(&["spec", "names"]);
    if let Some(kind) = names.text(&["kind"]).map(str::to_owned) {
        names.entry("singular").or_insert_with(|| kind.to_lowercase().into());
        names.entry("listKind").or_insert_with(|| format!("{kind}List").into());
    }
    let versions = crd.at(&["spec", "versions"]).and_then(Value::as_array).into_iter().flatten();
    let stored: Vec<Value> =
        versions.filter(|v| v["storage"] == true).map(|v| v["name"].clone()).collect();
    crd.map_mut(&["status"]).insert("storedVersions".into(), stored.into());
    let errors = crd::validate(&crd).iter().map(ToString::to_string).collect();
    (crd, errors)
}

/// Loads all valid CRDs. Maps each `group/version/resource` to the resource and its version index.
fn load_definitions(root: &Path) -> HashMap<String, (ResourceInfo, usize)> {
    let mut out = HashMap::new();
    for project in std::fs::read_dir(root).expect("the directory is readable").flatten() {
        let Ok(files) = std::fs::read_dir(project.path().join("crds")) else { continue };
        for file in files.flatten().filter(|f| !f.file_name().to_string_lossy().starts_with("bad-"))
        {
            let mut crd = object(read(&file.path()));
            crd["spec"]["conversion"] = Value::Null;
            let (crd, errors) = admit(crd);
            assert_eq!(errors, Vec::<String>::new(), "{:?}", file.file_name());
            let origin = Origin::System { name: "x".into() };
            let build_info = || fp_schema::from_crd(&crd, Segment::CustomResources, origin.clone());
            let count = build_info().expect("a servable CRD").versions.len();
            for index in 0..count {
                let info = build_info().expect("a servable CRD");
                let version = &info.versions[index].name;
                let url = format!("{}/{version}/{}", info.gr.group, info.gr.resource);
                out.insert(url, (info, index));
            }
        }
    }
    out
}

/// Extracts `group/version/resource` from `POST /apis/group/version[/namespaces/x]/resource?...`.
fn resource_key(request: &str) -> Option<String> {
    let path = request.strip_prefix("POST /apis/")?.split('?').next()?;
    let parts: Vec<&str> = path.split('/').collect();
    match parts[..] {
        [group, version, resource] | [group, version, "namespaces", _, resource] => {
            Some(format!("{group}/{version}/{resource}"))
        }
        _ => None,
    }
}

/// Returns our errors for a body: either decoding errors (400) or field errors (422).
fn actual_errors(
    info: &ResourceInfo,
    version: usize,
    strict: bool,
    mut body: Object,
) -> Vec<String> {
    let schema = info.versions[version].schema.as_ref().expect("a CRD has a schema");
    let unknown = match schema.decode(&mut body, true, false) {
        Ok(unknown) => unknown,
        Err(error) => return vec![error],
    };
    if strict && !unknown.is_empty() {
        return unknown.iter().map(|path| format!("unknown field \"{path}\"")).collect();
    }
    schema.apply_defaults(&mut body).expect("defaults fit within the limit");
    if info.versions[version].status {
        body.remove("status");
    }
    let errors = schema.validate(&body, None, &mut Vec::new());
    errors.iter().map(ToString::to_string).collect()
}

/// Returns Go kcp's errors in the format of [`actual_errors`], omitting causes unrelated to the
/// schema.
fn expected_errors(entry: &Value) -> Option<Vec<String>> {
    let message = entry["message"].as_str().unwrap_or("");
    match entry["status"].as_u64()? {
        201 => Some(Vec::new()),
        400 => {
            let (_, detail) = message.split_once("cannot be handled as a ")?;
            let (_, detail) = detail.split_once(": ")?;
            match detail.strip_prefix("strict decoding error: ") {
                Some(list) => Some(list.split(", ").map(str::to_owned).collect()),
                None => Some(vec![detail.to_owned()]),
            }
        }
        422 => {
            let causes = entry["causes"].as_array()?.iter();
            let pairs = causes.map(|c| (c[0].as_str().unwrap_or(""), c[2].as_str().unwrap_or("")));
            let schema_causes = pairs.filter(|(field, _)| {
                !field.starts_with("metadata") && !field.starts_with('.') && *field != "kind"
            });
            Some(schema_causes.map(|(field, text)| format!("{field}: {text}")).collect())
        }
        _ => None,
    }
}

#[test]
fn creates_match_go_kcp() {
    let Some(root) = recordings_dir() else {
        eprintln!("skipped: ../shared/real not found");
        return;
    };
    let responses =
        std::fs::read_to_string(root.join("answers.json")).expect("answers.json is readable");
    let responses: Vec<Value> =
        serde_json::from_str(&responses).expect("answers.json is valid JSON");
    let definitions = load_definitions(&root);
    let (mut n_matching, mut mismatches) = (0, BTreeMap::new());
    for (n, entry) in responses.iter().enumerate().filter(|(_, e)| e["do"] == "create") {
        let Some(file) = entry["sample"].as_str().or(entry["variant"].as_str()) else { continue };
        let Some((info, version)) =
            resource_key(entry["request"].as_str().unwrap_or("")).and_then(|t| definitions.get(&t))
        else {
            continue;
        };
        let Some(mut want) = expected_errors(entry) else { continue };
        let mut body = object(read(&root.join(file)));
        if let Some(list) = entry.get("patch") {
            let Ok(patched) = patch::json_patch(body, list.to_string().as_bytes()) else {
                continue;
            };
            body = patched.object;
        }
        let strict =
            entry["request"].as_str().is_some_and(|r| r.contains("fieldValidation=Strict"));
        let mut got = actual_errors(info, *version, strict, body);
        want.sort();
        got.sort();
        if want == got {
            n_matching += 1;
        } else {
            mismatches.insert(n, format!("{file}\n  want {want:#?}\n  got  {got:#?}"));
        }
    }
    for (n, text) in &mismatches {
        println!("{n}: {text}");
    }
    assert_eq!(mismatches.len(), 0, "some responses differ ({n_matching} match)");
}

/// Loads a CRD and sets its status as the controllers would.
fn load_established(file: &Path) -> Object {
    let mut crd = object(read(file));
    crd.map_mut(&["metadata"]).insert("resourceVersion".into(), "1".into());
    let (mut crd, _) = admit(crd);
    let decision = crd::names::decide(&crd, &crd::names::TakenNames::default());
    crd::names::apply(&mut crd, &decision, "2024-01-01T00:00:00Z");
    crd
}

/// Adds the storage version to `status.storedVersions`, as the update strategy does.
fn record_storage_version(crd: &mut Object) {
    let versions = crd.at(&["spec", "versions"]).and_then(Value::as_array).into_iter().flatten();
    let storage = versions.filter(|v| v["storage"] == true).map(|v| v["name"].clone()).next();
    let list = crd.map_mut(&["status"]).get_mut("storedVersions").and_then(Value::as_array_mut);
    if let (Some(storage), Some(list)) = (storage, list)
        && !list.contains(&storage)
    {
        list.push(storage);
    }
}

/// Returns whether an error is about the conversion webhook. Such errors are excluded from the
/// comparison.
fn is_webhook_error(line: &str) -> bool {
    line.starts_with("spec.conversion")
}

#[test]
fn crd_updates_match_go_kcp() {
    let Some(root) = recordings_dir() else {
        eprintln!("skipped: ../shared/real not found");
        return;
    };
    let responses =
        std::fs::read_to_string(root.join("answers.json")).expect("answers.json is readable");
    let responses: Vec<Value> =
        serde_json::from_str(&responses).expect("answers.json is valid JSON");
    let (mut n_matching, mut mismatches) = (0, Vec::new());
    for (n, entry) in responses.iter().enumerate().filter(|(_, e)| e["do"] == "patch") {
        let (Some(file), Some(list)) = (entry["crd"].as_str(), entry.get("patch")) else {
            continue;
        };
        let old = load_established(&root.join(file));
        let Ok(patched) = patch::json_patch(old.clone(), list.to_string().as_bytes()) else {
            continue;
        };
        let mut want: Vec<String> = match entry["status"].as_u64() {
            Some(200) => Vec::new(),
            Some(422) => {
                let causes = entry["causes"].as_array().into_iter().flatten();
                causes
                    .map(|c| {
                        format!("{}: {}", c[0].as_str().unwrap_or(""), c[2].as_str().unwrap_or(""))
                    })
                    .collect()
            }
            _ => continue,
        };
        let mut new = patched.object;
        record_storage_version(&mut new);
        let errors = crd::validate_update(&new, &old, fp_schema::Subresource::Main);
        let mut got: Vec<String> = errors.iter().map(ToString::to_string).collect();
        for line in want.iter_mut().chain(&mut got) {
            // The recordings truncate long values.
            if let (Some(from), Some(to)) = (line.find(": Invalid value: ["), line.rfind(": must"))
            {
                line.replace_range(from..to, ": Invalid value: <long dump>");
            }
        }
        // Unknown CRD fields are reported by the decoder, which this test does not run.
        want.retain(|line| !is_webhook_error(line) && !line.starts_with("patch:"));
        got.retain(|line| !is_webhook_error(line));
        want.sort();
        got.sort();
        if want == got {
            n_matching += 1;
        } else {
            mismatches
                .push(format!("{n}: {file} {}\n  want {want:#?}\n  got  {got:#?}", entry["what"]));
        }
    }
    assert!(
        mismatches.is_empty(),
        "{n_matching} responses match, but these differ:\n{}",
        mismatches.join("\n")
    );
}
