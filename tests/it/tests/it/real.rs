//! Replays CRDs and objects from public projects, and compares the responses with those recorded
//! from Go kcp.
//!
//! The inputs and recordings are outside the repository, in `../shared/real`. The test is skipped
//! if they are missing. If the server rejects a CRD's conversion webhook as unimplemented, that CRD
//! and its objects are skipped.

mod normalize;
mod patch;

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};

use it::{Response, Server};
use serde_json::{Value, json};

const YAML: &str = "application/yaml";
const JSON: &str = "application/json";
const JSON_PATCH: &str = "application/json-patch+json";
const APPLY_PATCH: &str = "application/apply-patch+yaml";
const MERGE_PATCH: &str = "application/merge-patch+json";
const TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io,application/json";

#[test]
fn responses_to_real_world_input_match_go_kcp() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../shared/real");
    if !dir.is_dir() {
        println!("skipped: ../shared/real does not exist");
        return;
    }
    let text = std::fs::read(dir.join("answers.json")).expect("read the recording");
    let entries: Vec<Value> = serde_json::from_slice(&text).expect("parse the recording");
    let server = Server::start();
    server.create_workspace("real");
    let mut replay = Replay::new(&server, dir, &entries);
    for entry in &entries {
        replay.replay_entry(entry);
    }
    let Replay { n_established: crds, n_matching: same, unsupported, differences, .. } = replay;
    let n_unsupported = unsupported.len();
    println!("{crds} CRDs served, {n_unsupported} unsupported, {same} responses match");
    assert!(
        differences.is_empty(),
        "{} differences:\n{}",
        differences.len(),
        differences.join("\n")
    );
    assert!(crds >= 20 && same > 300, "too few entries were replayed");
}

struct Replay<'a> {
    server: &'a Server,
    token: String,
    dir: PathBuf,
    /// The sample objects by file name. Variants are patches on top of these.
    samples: HashMap<&'a str, &'a Value>,
    /// The stored form of each established CRD, by file name.
    established: HashMap<&'a str, &'a Value>,
    /// The `create` entries, which other entries refer to with `"like": "create"`.
    creates: HashMap<&'a str, &'a Value>,
    /// The CRD files that need an unimplemented feature.
    unsupported: HashSet<&'a str>,
    /// The `<group>/<version>/<resource>` names that established CRDs serve.
    served: HashSet<String>,
    n_established: usize,
    n_matching: usize,
    differences: Vec<String>,
}

/// Returns the name of an entry's input file.
fn file_name(entry: &Value) -> &str {
    let name = ["crd", "sample", "variant"].iter().find_map(|key| entry[*key].as_str());
    name.expect("an entry names a file")
}

/// Removes the API approval condition. A CRD in a Kubernetes group gets it after five seconds,
/// which on a busy machine can be before the CRD is established.
fn remove_approval_condition(response: &mut Value) {
    let conditions =
        response.pointer_mut("/stored/status/conditions").and_then(Value::as_array_mut);
    if let Some(conditions) = conditions {
        conditions.retain(|c| c["type"] != "KubernetesAPIApprovalPolicyConformant");
    }
}

/// Returns whether the response reports that conversion webhooks are unimplemented.
fn is_webhook_unsupported(got: &Value) -> bool {
    let message = got["message"].as_str().unwrap_or("");
    got["status"] == 501 && message.contains("conversion webhooks")
}

/// Extracts `<group>/<version>/<resource>` from a custom resource's URL.
fn resource(path: &str) -> Option<String> {
    let path = path.split('?').next()?.strip_prefix("/apis/")?;
    let parts: Vec<&str> = path.split('/').collect();
    let index = if parts.get(2) == Some(&"namespaces") { 4 } else { 2 };
    Some(format!("{}/{}/{}", parts.first()?, parts.get(1)?, parts.get(index)?))
}

impl<'a> Replay<'a> {
    fn new(server: &'a Server, dir: PathBuf, entries: &'a [Value]) -> Self {
        let mut this = Self {
            server,
            token: server.token("kcp-admin"),
            dir,
            samples: HashMap::new(),
            established: HashMap::new(),
            creates: HashMap::new(),
            unsupported: HashSet::new(),
            served: HashSet::new(),
            n_established: 0,
            n_matching: 0,
            differences: Vec::new(),
        };
        for entry in entries {
            let name = file_name(entry);
            match entry["do"].as_str() {
                Some("established") => {
                    this.established.insert(name, &entry["stored"]);
                }
                Some("create") if entry.get("variant").is_none() => {
                    this.creates.insert(name, entry);
                }
                _ => {}
            }
            if entry.get("json").is_some() {
                this.samples.insert(name, &entry["json"]);
            }
        }
        this
    }

    fn read_input(&self, name: &str) -> String {
        std::fs::read_to_string(self.dir.join(name)).unwrap_or_else(|e| panic!("{name}: {e}"))
    }

    fn replay_entry(&mut self, entry: &'a Value) {
        let name = file_name(entry);
        let (method, path) =
            entry["request"].as_str().and_then(|r| r.split_once(' ')).expect("a request");
        let is_crd = entry.get("crd").is_some() && entry["do"] != "table";
        let served = || resource(path).is_some_and(|r| self.served.contains(&r));
        if self.unsupported.contains(name) || !is_crd && !served() {
            return;
        }
        let mut want = self.expected(entry);
        let mut got = self.run(entry, name, method, path);
        for response in [&mut want, &mut got] {
            remove_approval_condition(response);
        }
        if is_crd && is_webhook_unsupported(&got) && self.uses_webhook(entry, name) {
            if entry.get("patch").is_none() {
                self.unsupported.insert(name);
            }
            return;
        }
        let found = normalize::differences(&want, &got);
        self.n_matching += usize::from(found.is_empty());
        let title = format!("{name}: {}", describe(entry));
        self.differences.extend(found.into_iter().map(|d| format!("{title}: {d}")));
    }

    fn uses_webhook(&self, entry: &Value, name: &str) -> bool {
        let text = match entry.get("patch") {
            Some(patch) => patch.to_string(),
            None => self.read_input(name),
        };
        text.contains("Webhook")
    }

    /// Returns the expected result of an entry, resolving `like` references. For example, an apply
    /// stores the same object as a create, apart from its managed fields.
    fn expected(&self, entry: &'a Value) -> Value {
        let name = file_name(entry);
        let mut want = entry.clone();
        match want["like"].as_str() {
            Some("create") => want["stored"] = self.creates[name]["stored"].clone(),
            Some("established") => want["stored"] = normalize::as_written(self.established[name]),
            _ => {}
        }
        if let Some(managers) = entry.get("managedFields") {
            want["stored"]["metadata"]["managedFields"] = managers.clone();
        }
        want
    }

    fn run(&mut self, entry: &Value, name: &str, method: &str, path: &str) -> Value {
        match entry["do"].as_str().expect("an action") {
            "established" => self.await_crd(entry, path),
            "delete" => self.delete(path),
            "table" => {
                let response = self.get(path, TABLE);
                let mut got = normalize::response(&response);
                if response.code == 200 {
                    got["table"] = normalize::table(&response.json());
                }
                got
            }
            "get" => object_result(&self.get(path, JSON)),
            "create" => self.create(entry, name, path),
            "apply" => {
                let response =
                    self.send(method, path, APPLY_PATCH, self.read_input(name).as_bytes());
                if entry.get("crd").is_some() {
                    crd_result(&response)
                } else {
                    object_result(&response)
                }
            }
            "merge" => object_result(&self.send(
                method,
                path,
                MERGE_PATCH,
                entry["body"].to_string().as_bytes(),
            )),
            _ => {
                let response =
                    self.send(method, path, JSON_PATCH, entry["patch"].to_string().as_bytes());
                if entry.get("crd").is_some() {
                    crd_result(&response)
                } else {
                    object_result(&response)
                }
            }
        }
    }

    fn create(&mut self, entry: &Value, name: &str, path: &str) -> Value {
        let (collection, query) = path.split_once('?').expect("creates have a query");
        let response = match entry.get("variant") {
            Some(_) => {
                let body = patch::apply(self.samples[name], &entry["patch"]);
                self.send("POST", path, JSON, body.to_string().as_bytes())
            }
            None => self.send("POST", path, YAML, self.read_input(name).as_bytes()),
        };
        if entry.get("crd").is_some() {
            return crd_result(&response);
        }
        if response.code != 201 || query.contains("dryRun") {
            return object_result(&response);
        }
        // Read the object back to see what was stored.
        let created = response.json();
        let name = created["metadata"]["name"].as_str().expect("a name");
        let mut got = normalize::response(&response);
        got["stored"] = normalize::object(self.get(&format!("{collection}/{name}"), JSON).json());
        got
    }

    fn await_crd(&mut self, entry: &Value, path: &str) -> Value {
        let response = self.server.wait_until(&format!("{path} is settled"), || {
            let response = self.get(path, JSON);
            let crd = response.json();
            let has_condition = |kind: &str, status: &str| {
                let conditions = crd["status"]["conditions"].as_array().into_iter().flatten();
                conditions.into_iter().any(|c| c["type"] == kind && c["status"] == status)
            };
            (has_condition("Established", "True") || has_condition("NamesAccepted", "False"))
                .then_some(response)
        });
        for url in entry["serves"].as_array().expect("a list of served URLs") {
            let url = url.as_str().expect("a URL");
            self.served.extend(resource(url));
            self.server.wait_until(url, || (self.get(url, JSON).code == 200).then_some(()));
        }
        self.n_established += 1;
        let mut got = normalize::response(&response);
        got["stored"] = normalize::crd(response.json(), normalize::Depth::Properties);
        got
    }

    fn delete(&self, path: &str) -> Value {
        let found = self.get(path, JSON);
        if found.code == 200 && found.json()["metadata"]["finalizers"].is_array() {
            let body = json!({"metadata": {"finalizers": null}}).to_string();
            self.send("PATCH", path, MERGE_PATCH, body.as_bytes());
        }
        let response = self.send("DELETE", path, JSON, b"");
        self.server
            .wait_until("the object is gone", || (self.get(path, JSON).code != 200).then_some(()));
        normalize::response(&response)
    }

    fn get(&self, path: &str, accept: &str) -> Response {
        self.request("GET", path, &[("Accept", accept)], b"")
    }

    fn send(&self, method: &str, path: &str, kind: &str, body: &[u8]) -> Response {
        self.request(method, path, &[("Accept", JSON), ("Content-Type", kind)], body)
    }

    fn request(&self, method: &str, path: &str, headers: &[(&str, &str)], body: &[u8]) -> Response {
        let path = format!("/clusters/root:real{path}");
        self.server.request(method, &path, Some(&self.token), headers, body).expect("a response")
    }
}

/// Describes an entry for failure messages.
fn describe(entry: &Value) -> String {
    let text = |key: &str| entry[key].as_str().unwrap_or("");
    format!("{} {} {}", text("do"), text("what"), entry.get("patch").unwrap_or(&Value::Null))
}

fn object_result(response: &Response) -> Value {
    let mut got = normalize::response(response);
    if response.code < 300 {
        got["stored"] = normalize::object(response.json());
    }
    got
}

/// Normalizes the response to a CRD write. The status is dropped, because it depends on the
/// controllers' progress.
fn crd_result(response: &Response) -> Value {
    let mut got = normalize::response(response);
    if response.code < 300 {
        let mut crd = normalize::crd(response.json(), normalize::Depth::Whole);
        crd.as_object_mut().expect("an object").remove("status");
        got["stored"] = crd;
    }
    got
}
