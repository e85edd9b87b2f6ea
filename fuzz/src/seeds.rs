//! Seed inputs for the fuzzer: data recorded from Kubernetes and kcp, and handwritten pathological
//! cases.

use std::fs;
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use fp_object::{Object, Value};
use serde_json::json;

/// The nesting depth and repeat count of the pathological seeds.
const LEVELS: usize = 3_000;

fn repo_root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn read(path: &str) -> String {
    fs::read_to_string(repo_root().join(path)).expect("read a recorded file")
}

/// Parses every `step`-th line of a JSON Lines file.
pub fn json_lines(path: &str, step: usize) -> Vec<Value> {
    let text = read(path);
    text.lines().step_by(step).map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

pub fn json_file(path: &str) -> Value {
    serde_json::from_str(&read(path)).expect("a recorded file is JSON")
}

/// Returns the objects recorded from a new kcp server.
pub fn objects() -> Vec<Object> {
    let text = read("tests/oracle/golden/objects.txt");
    let objects =
        text.lines().filter_map(|line| serde_json::from_str(line.split_once(' ')?.1).ok());
    objects.collect()
}

/// Returns kcp's system CRDs and the test CRDs from the transcripts.
pub fn crds() -> Vec<Object> {
    let dir = repo_root().join("assets/system-crds");
    let mut paths: Vec<PathBuf> = fs::read_dir(dir)
        .expect("list the system CRDs")
        .filter_map(|entry| Some(entry.ok()?.path()))
        .collect();
    paths.sort();
    let crd = |path: &PathBuf| serde_json::from_slice(&fs::read(path).ok()?).ok();
    let mut crds: Vec<Object> = paths.iter().filter_map(crd).collect();
    for path in ["tests/oracle/transcript/apply-crd.yaml", "tests/oracle/transcript/crd.yaml"] {
        let crd = fp_object::yaml::decode(read(path).as_bytes()).expect("a recorded CRD is YAML");
        crds.push(crd.object);
    }
    crds
}

/// Returns sample protobuf messages, each with its name, wire encoding and JSON form.
pub fn protobuf_samples() -> Vec<(String, Vec<u8>, Value)> {
    let text = read("crates/objects/fp-builtin/tests/data/samples.txt");
    let sample = |line: &str| {
        let mut columns = line.split('\t');
        let name = columns.next()?.to_owned();
        let wire = STANDARD.decode(columns.next()?).ok()?;
        Some((name, wire, serde_json::from_str(columns.next()?).ok()?))
    };
    text.lines().filter_map(sample).collect()
}

/// Returns the handwritten YAML files from the transcripts.
pub fn yaml() -> Vec<Vec<u8>> {
    let dir = repo_root().join("tests/oracle/transcript");
    let mut paths: Vec<PathBuf> = fs::read_dir(dir)
        .expect("list the transcripts")
        .filter_map(|entry| Some(entry.ok()?.path()))
        .filter(|path| path.extension().is_some_and(|extension| extension == "yaml"))
        .collect();
    paths.sort();
    paths.iter().filter_map(|path| fs::read(path).ok()).collect()
}

/// Returns pathological text for any parser: deep nesting, long tokens, extreme numbers and unusual
/// characters.
pub fn hostile() -> Vec<Vec<u8>> {
    let repeated = |open: &str, close: &str| [open.repeat(LEVELS), close.repeat(LEVELS)].concat();
    let texts = [
        String::new(),
        repeated("[", "]"),
        repeated(r#"{"a":"#, "}"),
        repeated("(", ")"),
        "[[".repeat(LEVELS),
        format!("[{}]", "{},".repeat(LEVELS)),
        format!(r#"{{"{}": 1}}"#, "k".repeat(60_000)),
        format!("{{{}\"z\":1}}", r#""a":1,"#.repeat(LEVELS)),
        format!("1{}", "0".repeat(LEVELS)),
        format!("1e{}", "9".repeat(LEVELS)),
        format!("0.{}1", "0".repeat(LEVELS)),
        "1e999999999".into(),
        "-".repeat(LEVELS),
        "!".repeat(LEVELS),
        "\\".repeat(LEVELS),
        "\u{10ffff}".repeat(LEVELS),
        r#""\ud800""#.into(),
        r#""\u0000""#.into(),
    ];
    texts.map(String::into_bytes).into()
}

/// Like [`hostile`], plus NUL bytes and invalid UTF-8.
pub fn hostile_bytes() -> Vec<Vec<u8>> {
    let mut out = hostile();
    out.extend([b"\"\xff\xfe\"".to_vec(), b"\xed\xa0\x80".to_vec(), vec![0; 4096], vec![0xff; 64]]);
    out
}

/// Returns alternating arrays and objects, nested `levels` deep.
pub fn deep(levels: usize) -> Value {
    (0..levels).fold(
        json!({}),
        |inner, level| if level % 2 == 0 { json!([inner]) } else { json!({"a": inner}) },
    )
}

/// Serializes JSON values for use as seeds.
pub fn encode(values: impl IntoIterator<Item = Value>) -> Vec<Vec<u8>> {
    values.into_iter().map(|value| fp_object::json::to_vec(&value)).collect()
}
