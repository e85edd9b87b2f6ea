//! `kubectl kcp crd snapshot`: converts CRDs to APIResourceSchemas without contacting a server.

use std::{fs, io};

use anyhow::{Context as _, anyhow, ensure};
use fp_object::field::{self, FieldError};
use fp_object::{names, yaml};
use serde_json::{Value, json};

use crate::flags::Flags;
use crate::streams::Streams;

/// Prints a schema for each CRD in the input. Prints nothing if any CRD is invalid.
pub fn run(flags: &Flags, streams: &mut Streams<'_>) -> anyhow::Result<()> {
    let missing = ["filename", "prefix"].into_iter().filter(|flag| flags.text(flag).is_none());
    let mut errors: Vec<_> = missing.map(|flag| format!("--{flag} is required")).collect();
    let format = flags.text("output").unwrap_or("yaml");
    if !["json", "yaml"].contains(&format) {
        errors.push(format!("invalid value {format:?} for --output; valid values are json, yaml"));
    }
    ensure!(errors.is_empty(), field::join(errors));
    let input = match flags.text("filename").unwrap_or_default() {
        "-" => io::read_to_string(io::stdin())?,
        file => fs::read_to_string(file).map_err(|e| anyhow!("error opening {file}: {e}"))?,
    };
    for schema in convert_all(&input, flags.text("prefix").unwrap_or_default())? {
        let text = if format == "json" { format!("{schema}\n") } else { yaml::to_string(&schema) };
        writeln!(streams.out, "{text}\n---")?;
    }
    Ok(())
}

fn convert_all(input: &str, prefix: &str) -> anyhow::Result<Vec<Value>> {
    let lines: Vec<_> = input.split_inclusive('\n').collect();
    let mut schemas = Vec::new();
    for document in lines.chunk_by(|_, next| !next.starts_with("---")) {
        let (crd, _) = yaml::decode_value(document.concat().as_bytes())?;
        if !crd.is_null() {
            schemas.push(convert(&crd, prefix).map_err(|e| anyhow!("error converting CRD: {e}"))?);
        }
    }
    Ok(schemas)
}

fn convert(crd: &Value, prefix: &str) -> anyhow::Result<Value> {
    let (api_version, kind, source) = (&crd["apiVersion"], &crd["kind"], &crd["spec"]);
    ensure!(
        api_version == "apiextensions.k8s.io/v1" && kind == "CustomResourceDefinition",
        "expected a CustomResourceDefinition in apiextensions.k8s.io/v1, got {kind} in {api_version}"
    );
    let name = format!("{prefix}.{}", crd["metadata"]["name"].as_str().unwrap_or_default());
    let invalid = |message| FieldError::invalid("metadata.name", name.as_str(), message);
    let errors: Vec<_> = names::dns1123_subdomain_errors(&name).into_iter().map(invalid).collect();
    ensure!(errors.is_empty(), field::aggregate(&errors));
    let versions = source["versions"].as_array().context("spec.versions must be a list")?;
    let spec = json!({
        "conversion": convert_conversion(&source["conversion"])?,
        "group": source["group"].as_str().unwrap_or_default(),
        "names": convert_names(&source["names"])?,
        "scope": source["scope"].as_str().unwrap_or_default(),
        "versions": versions.iter().map(convert_version).collect::<Value>(),
    });
    Ok(json!({
        "apiVersion": "apis.kcp.io/v1alpha1",
        "kind": "APIResourceSchema",
        "metadata": { "name": name },
        "spec": spec,
    }))
}

/// Fills in the names that are optional in a CRD but required in an APIResourceSchema.
fn convert_names(source: &Value) -> anyhow::Result<Value> {
    let kind = source["kind"].as_str().context("spec.names.kind must be set")?;
    let defaults = json!({ "singular": kind.to_lowercase(), "listKind": format!("{kind}List") });
    let fields = ["kind", "listKind", "plural", "singular", "shortNames", "categories"];
    Ok(overlay(defaults, source, &fields))
}

fn convert_version(source: &Value) -> Value {
    let defaults = json!({
        "schema": source["schema"]["openAPIV3Schema"],
        "served": false,
        "storage": false,
        "subresources": {},
    });
    let fields = [
        "name",
        "served",
        "storage",
        "deprecated",
        "deprecationWarning",
        "subresources",
        "additionalPrinterColumns",
        "selectableFields",
    ];
    overlay(defaults, source, &fields)
}

fn convert_conversion(source: &Value) -> anyhow::Result<Value> {
    if source["strategy"] != "Webhook" {
        return Ok(overlay(json!({ "strategy": "None" }), source, &["strategy"]));
    }
    let config = &source["webhook"]["clientConfig"];
    ensure!(
        config["service"].is_null(),
        "webhooks that refer to services are not supported, please use URL instead"
    );
    ensure!(config["url"].is_string(), "webhooks URL must be set");
    Ok(source.clone())
}

/// Copies `fields` from `source` to the object `target`. Skips empty values, like Go's `omitempty`.
fn overlay(mut target: Value, source: &Value, fields: &[&str]) -> Value {
    let empty = [json!(null), json!(false), json!(""), json!([])];
    for field in fields.iter().filter(|field| !empty.contains(&source[field])) {
        target[field] = source[field].clone();
    }
    target
}

#[cfg(test)]
mod tests;
