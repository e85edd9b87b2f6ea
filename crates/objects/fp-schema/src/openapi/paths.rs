//! Builds the OpenAPI paths and operations of a resource.

use fp_base::Gv;
use fp_object::{Object, Value};
use serde_json::json;

use super::docs;
use super::names::{META_V1, component_name, path_of, reference};
use crate::resource::SchemaSource;
use crate::{ResourceInfo, VersionInfo};

const STATUS: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.Status";
const SCALE: &str = "io.k8s.api.autoscaling.v1.Scale";

const LIST_OPTIONS: [(&str, &str); 11] = [
    ("allowWatchBookmarks", "boolean"),
    ("continue", "string"),
    ("fieldSelector", "string"),
    ("labelSelector", "string"),
    ("limit", "integer"),
    ("resourceVersion", "string"),
    ("resourceVersionMatch", "string"),
    ("sendInitialEvents", "boolean"),
    ("shardSelector", "string"),
    ("timeoutSeconds", "integer"),
    ("watch", "boolean"),
];
const WRITE_OPTIONS: [(&str, &str); 3] =
    [("dryRun", "string"), ("fieldManager", "string"), ("fieldValidation", "string")];
const DELETE_OPTIONS: [(&str, &str); 5] = [
    ("dryRun", "string"),
    ("gracePeriodSeconds", "integer"),
    ("ignoreStoreReadErrorWithClusterBreakingPotential", "boolean"),
    ("orphanDependents", "boolean"),
    ("propagationPolicy", "string"),
];
/// Core resources for which a delete returns the object instead of a Status.
const RETURNS_DELETED: [&str; 2] = ["resourcequotas", "serviceaccounts"];
const JSON_AND_YAML: [&str; 2] = ["application/json", "application/yaml"];
pub(super) const WITH_PROTOBUF: [&str; 3] =
    ["application/json", "application/vnd.kubernetes.protobuf", "application/yaml"];
const WATCH_MEDIA_TYPES: [&str; 5] = [
    "application/json",
    "application/json;stream=watch",
    "application/vnd.kubernetes.protobuf",
    "application/vnd.kubernetes.protobuf;stream=watch",
    "application/yaml",
];
const PATCH_MEDIA_TYPES: [&str; 3] =
    ["application/apply-patch+yaml", "application/json-patch+json", "application/merge-patch+json"];

/// Adds the paths of one version of a resource.
pub fn insert(gv: &Gv, info: &ResourceInfo, version: &VersionInfo, into: &mut Object) {
    let builtin = matches!(version.openapi, SchemaSource::Builtin(_));
    let (kind, list) = match version.openapi {
        SchemaSource::Builtin(name) => (name.to_owned(), format!("{name}List")),
        _ => (
            component_name(&gv.group, &version.name, &info.kind),
            component_name(&gv.group, &version.name, &info.list_kind),
        ),
    };
    let builder = PathBuilder { gv, info, builtin, kind, list };
    let root = format!("/{}", path_of(gv));
    let resource = &info.gr.resource;
    let collection = if info.namespaced() {
        format!("{root}/namespaces/{{namespace}}/{resource}")
    } else {
        format!("{root}/{resource}")
    };
    if info.namespaced() && builder.has_verb("list") {
        let all = format!("{root}/{resource}");
        add_path(&all, vec![("get", builder.list("ForAllNamespaces"))], into);
    }
    builder.add_collection(&collection, into);
    builder.add_item(&collection, into);
    builder.add_subresources(&collection, version, into);
    if builtin && builder.has_verb("watch") {
        builder.add_watches(&root, &collection, into);
    }
}

/// Adds the discovery path of a built-in group-version.
pub fn insert_root(gv: &Gv, into: &mut Object) {
    let path = path_of(gv);
    let name = format!("{META_V1}.APIResourceList");
    let get = json!({
        "operationId": format!("get{}APIResources", camel_case_gv(gv)),
        "responses": {"200": response("200", &WITH_PROTOBUF, &name), "401": unauthorized()},
        "tags": [tag(gv)],
    });
    into.insert(format!("/{path}/"), json!({"get": get}));
}

struct PathBuilder<'a> {
    gv: &'a Gv,
    info: &'a ResourceInfo,
    builtin: bool,
    kind: String,
    list: String,
}

/// An operation. Its parameters are kept separately so that shared ones can be moved up to the
/// path.
struct Operation {
    body: Value,
    params: Vec<Value>,
}

/// The properties that vary between operations.
struct OperationSpec<'a> {
    verb: &'a str,
    action: &'a str,
    /// The part of the operation ID after the verb and group-version.
    name: String,
    options: &'a [(&'a str, &'a str)],
    request: Option<(Value, bool)>,
    status_codes: &'a [&'a str],
    response_schema: &'a str,
    media: &'a [&'a str],
}

impl PathBuilder<'_> {
    fn has_verb(&self, verb: &str) -> bool {
        self.info.verbs.contains(&verb)
    }

    /// Returns whether a delete responds with the object (`ReturnDeletedObject`).
    fn returns_deleted(&self) -> bool {
        self.builtin
            && self.gv.group.is_empty()
            && RETURNS_DELETED.contains(&&*self.info.gr.resource)
    }

    /// Returns the kind as it appears in operation IDs, such as `NamespacedLamp`.
    fn scoped_kind(&self) -> String {
        let namespaced = if self.info.namespaced() { "Namespaced" } else { "" };
        format!("{namespaced}{}", self.info.kind)
    }

    fn media(&self) -> &'static [&'static str] {
        if self.builtin { &WITH_PROTOBUF } else { &JSON_AND_YAML }
    }

    fn request_body(&self, component: &str, required: bool) -> Option<(Value, bool)> {
        let media: &[&str] = if self.builtin { &["*/*"] } else { &JSON_AND_YAML };
        Some((content(media, component), required))
    }

    fn operation(&self, spec: OperationSpec<'_>) -> Operation {
        let gvk = json!({"group": self.gv.group.to_string(), "kind": &*self.info.kind, "version": self.gv.version.to_string()});
        let mut responses = Object::new();
        for code in spec.status_codes {
            responses.insert((*code).to_owned(), response(code, spec.media, spec.response_schema));
        }
        responses.insert("401".into(), unauthorized());
        let mut body = json!({
            "operationId": format!("{}{}{}", spec.verb, camel_case_gv(self.gv), spec.name),
            "responses": responses,
            "tags": [tag(self.gv)],
            "x-kubernetes-action": spec.action,
            "x-kubernetes-group-version-kind": gvk,
        });
        if let Some((mut request, required)) = spec.request {
            if required {
                request["required"] = true.into();
            }
            body["requestBody"] = request;
        }
        let params = spec.options.iter().map(|(name, kind)| query_parameter(name, kind)).collect();
        Operation { body, params }
    }

    fn list(&self, suffix: &str) -> Operation {
        let namespaced =
            if suffix.is_empty() { self.scoped_kind() } else { self.info.kind.to_string() };
        self.operation(OperationSpec {
            verb: "list",
            action: "list",
            name: format!("{namespaced}{suffix}"),
            options: &LIST_OPTIONS,
            request: None,
            status_codes: &["200"],
            response_schema: &self.list,
            media: if self.builtin { &WATCH_MEDIA_TYPES } else { &JSON_AND_YAML },
        })
    }

    fn add_collection(&self, path: &str, into: &mut Object) {
        let mut operations = Vec::new();
        if self.has_verb("list") {
            operations.push(("get", self.list("")));
        }
        if self.has_verb("create") {
            operations.push(("post", self.create(self.scoped_kind(), &self.kind)));
        }
        if self.has_verb("deletecollection") {
            // For custom resources, this operation has no body and, due to a Kubernetes quirk,
            // lists the watch options.
            let mut options: Vec<_> = LIST_OPTIONS.to_vec();
            if self.builtin {
                options.retain(|(name, _)| !matches!(*name, "allowWatchBookmarks" | "watch"));
                options.extend(DELETE_OPTIONS);
            }
            let request = if self.builtin {
                self.request_body(&format!("{META_V1}.DeleteOptions"), false)
            } else {
                None
            };
            operations.push((
                "delete",
                self.operation(OperationSpec {
                    verb: "delete",
                    action: "deletecollection",
                    name: format!("Collection{}", self.scoped_kind()),
                    options: &options,
                    request,
                    status_codes: &["200"],
                    response_schema: STATUS,
                    media: self.media(),
                }),
            ));
        }
        add_path(path, operations, into);
    }

    fn create(&self, name: String, component: &str) -> Operation {
        self.operation(OperationSpec {
            verb: "create",
            action: "post",
            name,
            options: &WRITE_OPTIONS,
            request: self.request_body(component, true),
            status_codes: &["200", "201", "202"],
            response_schema: component,
            media: self.media(),
        })
    }

    fn add_item(&self, collection: &str, into: &mut Object) {
        let mut operations = self.object_operations(
            "",
            &self.kind,
            ["get", "update", "patch"].map(|v| self.has_verb(v)),
        );
        if self.has_verb("delete") {
            operations.push((
                "delete",
                self.operation(OperationSpec {
                    verb: "delete",
                    action: "delete",
                    name: self.scoped_kind(),
                    options: &DELETE_OPTIONS,
                    request: self.request_body(&format!("{META_V1}.DeleteOptions"), false),
                    status_codes: &["200", "202"],
                    response_schema: if self.returns_deleted() { &self.kind } else { STATUS },
                    media: self.media(),
                }),
            ));
        }
        add_path(&format!("{collection}/{{name}}"), operations, into);
    }

    /// Returns the GET, PUT and PATCH operations for an object or subresource. `allowed` enables
    /// them in that order.
    fn object_operations(
        &self,
        suffix: &str,
        component: &str,
        allowed: [bool; 3],
    ) -> Vec<(&'static str, Operation)> {
        let name = || format!("{}{suffix}", self.scoped_kind());
        let mut out = Vec::new();
        if allowed[0] {
            out.push((
                "get",
                self.operation(OperationSpec {
                    verb: "read",
                    action: "get",
                    name: name(),
                    options: if self.builtin { &[] } else { &[("resourceVersion", "string")] },
                    request: None,
                    status_codes: &["200"],
                    response_schema: component,
                    media: self.media(),
                }),
            ));
        }
        if allowed[1] {
            out.push((
                "put",
                self.operation(OperationSpec {
                    verb: "replace",
                    action: "put",
                    name: name(),
                    options: &WRITE_OPTIONS,
                    request: self.request_body(component, true),
                    status_codes: &["200", "201"],
                    response_schema: component,
                    media: self.media(),
                }),
            ));
        }
        if allowed[2] {
            let mut media = PATCH_MEDIA_TYPES.to_vec();
            let mut options = WRITE_OPTIONS.to_vec();
            options.push(("force", "boolean"));
            if self.builtin {
                media.push("application/strategic-merge-patch+json");
            }
            out.push((
                "patch",
                self.operation(OperationSpec {
                    verb: "patch",
                    action: "patch",
                    name: name(),
                    options: &options,
                    request: Some((content(&media, &format!("{META_V1}.Patch")), true)),
                    status_codes: if self.builtin { &["200", "201"] } else { &["200"] },
                    response_schema: component,
                    media: self.media(),
                }),
            ));
        }
        out
    }

    fn add_subresources(&self, collection: &str, version: &VersionInfo, into: &mut Object) {
        let item = format!("{collection}/{{name}}");
        if version.status {
            add_path(
                &format!("{item}/status"),
                self.object_operations("Status", &self.kind, [true; 3]),
                into,
            );
        }
        if version.scale.is_some() {
            add_path(
                &format!("{item}/scale"),
                self.object_operations("Scale", SCALE, [true; 3]),
                into,
            );
        }
        for sub in self.info.strategy.map_or(&[][..], |s| s.subresources) {
            let operations = match *sub {
                "token" => {
                    let name = format!("{}Token", self.scoped_kind());
                    let mut create = self.create(name, "io.k8s.api.authentication.v1.TokenRequest");
                    create.body["x-kubernetes-group-version-kind"] = json!({"group": "authentication.k8s.io", "kind": "TokenRequest", "version": "v1"});
                    vec![("post", create)]
                }
                "finalize" => self.object_operations("Finalize", &self.kind, [false, true, false]),
                "approval" => self.object_operations("Approval", &self.kind, [true; 3]),
                _ => continue,
            };
            add_path(&format!("{item}/{sub}"), operations, into);
        }
    }

    /// Adds the deprecated `/watch/` paths, which only built-ins have.
    fn add_watches(&self, root: &str, collection: &str, into: &mut Object) {
        let event = format!("{META_V1}.WatchEvent");
        let watch = |action: &str, name: String| {
            self.operation(OperationSpec {
                verb: "watch",
                action,
                name,
                options: &LIST_OPTIONS,
                request: None,
                status_codes: &["200"],
                response_schema: &event,
                media: &WATCH_MEDIA_TYPES,
            })
        };
        let watch_path = |path: &str| path.replacen(root, &format!("{root}/watch"), 1);
        if self.info.namespaced() {
            let name = format!("{}ListForAllNamespaces", self.info.kind);
            let path = format!("{root}/watch/{}", self.info.gr.resource);
            add_path(&path, vec![("get", watch("watchlist", name))], into);
        }
        let list = vec![("get", watch("watchlist", format!("{}List", self.scoped_kind())))];
        add_path(&watch_path(collection), list, into);
        let item = vec![("get", watch("watch", self.scoped_kind()))];
        add_path(&watch_path(&format!("{collection}/{{name}}")), item, into);
    }
}

/// Adds a path, listing the parameters shared by all its operations only once.
fn add_path(path: &str, mut operations: Vec<(&'static str, Operation)>, into: &mut Object) {
    if operations.is_empty() {
        return;
    }
    let mut common = vec![query_parameter("pretty", "string")];
    for name in ["name", "namespace"] {
        if path.contains(&format!("{{{name}}}")) {
            common.push(json!({
                "in": "path", "name": name, "required": true, "schema": {"type": "string", "uniqueItems": true},
            }));
        }
    }
    let shared: Vec<Value> = operations[0]
        .1
        .params
        .iter()
        .filter(|p| operations.iter().all(|(_, o)| o.params.contains(p)))
        .cloned()
        .collect();
    let mut item = Object::new();
    for (verb, operation) in &mut operations {
        let mut own: Vec<Value> =
            operation.params.drain(..).filter(|p| !shared.contains(p)).collect();
        let mut body = operation.body.take();
        if !own.is_empty() {
            sort(&mut own);
            body["parameters"] = own.into();
        }
        item.insert((*verb).to_owned(), body);
    }
    common.extend(shared);
    sort(&mut common);
    item.insert("parameters".into(), common.into());
    into.insert(path.to_owned(), Value::Object(item));
}

fn sort(params: &mut [Value]) {
    params.sort_by(|a, b| a["name"].as_str().cmp(&b["name"].as_str()));
}

fn query_parameter(name: &str, kind: &str) -> Value {
    let mut query =
        json!({"in": "query", "name": name, "schema": {"type": kind, "uniqueItems": true}});
    docs::describe(&mut query, docs::option(name));
    query
}

/// Builds a response with a body. OpenAPI requires every response to have a description.
pub(super) fn response(code: &str, media: &[&str], component: &str) -> Value {
    let mut response = content(media, component);
    docs::describe(
        &mut response,
        match code {
            "201" => "Created",
            "202" => "Accepted",
            _ => "OK",
        },
    );
    response
}

pub(super) fn unauthorized() -> Value {
    json!({"description": "Unauthorized"})
}

fn content(media: &[&str], component: &str) -> Value {
    let schema = json!({"schema": reference(component)});
    let map: Object = media.iter().map(|m| ((*m).to_owned(), schema.clone())).collect();
    json!({"content": map})
}

/// Converts a group to camel case, dropping `.k8s.io`: `RbacAuthorization`.
pub(super) fn camel_case_group(group: &str) -> String {
    let group = if group.is_empty() { "core" } else { group };
    let group = group.strip_suffix(".k8s.io").unwrap_or(group);
    group.split(|c: char| !c.is_ascii_alphanumeric()).map(upper_first).collect()
}

fn camel_case_gv(gv: &Gv) -> String {
    format!("{}{}", camel_case_group(&gv.group), upper_first(&gv.version))
}

fn tag(gv: &Gv) -> String {
    format!("{}_{}", lower_first(&camel_case_group(&gv.group)), gv.version)
}

pub(super) fn lower_first(word: &str) -> String {
    let mut chars = word.chars();
    let first = chars.next().map(|c| c.to_ascii_lowercase());
    first.map(String::from).unwrap_or_default() + chars.as_str()
}

fn upper_first(word: &str) -> String {
    let mut chars = word.chars();
    let first = chars.next().map(|c| c.to_ascii_uppercase());
    first.map(String::from).unwrap_or_default() + chars.as_str()
}
