//! OpenAPI documents for the discovery and version endpoints (apiserver
//! `endpoints/discovery/{root,group,legacy}.go`, `server/routes/version.go`).

use fp_object::{Object, Value};
use serde_json::json;

use super::add_components;
use super::names::META_V1;
use super::paths::{WITH_PROTOBUF, camel_case_group, lower_first, response, unauthorized};

const JSON: [&str; 1] = ["application/json"];
const VERSION: &str = "io.k8s.apimachinery.pkg.version.Info";

/// A non-resource endpoint that has its own OpenAPI document.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Listing {
    /// `/api/`
    CoreVersions,
    /// `/apis/`
    Groups,
    /// `/apis/<group>/`
    Group(String),
    /// `/version/`
    Version,
}

impl Listing {
    /// Returns the document's path relative to `/openapi/v3/`. The endpoint itself is at
    /// `/<path>/`.
    pub fn path(&self) -> String {
        match self {
            Self::CoreVersions => "api".to_owned(),
            Self::Groups => "apis".to_owned(),
            Self::Group(group) => format!("apis/{group}"),
            Self::Version => "version".to_owned(),
        }
    }

    /// Builds the document. `component` looks up built-in schemas by name.
    pub fn document(&self, component: &dyn Fn(&str) -> Option<Value>) -> Value {
        let meta_response =
            |kind: &str| response("200", &WITH_PROTOBUF, &format!("{META_V1}.{kind}"));
        let (id, tag, ok_response) = match self {
            Self::CoreVersions => {
                ("CoreAPIVersions".into(), "core".into(), meta_response("APIVersions"))
            }
            Self::Groups => ("APIVersions".into(), "apis".into(), meta_response("APIGroupList")),
            Self::Group(group) => {
                let words = camel_case_group(group);
                (format!("{words}APIGroup"), lower_first(&words), meta_response("APIGroup"))
            }
            Self::Version => {
                ("CodeVersion".into(), "version".into(), response("200", &JSON, VERSION))
            }
        };
        let mut paths = Object::new();
        let responses = json!({"200": ok_response, "401": unauthorized()});
        let get = json!({
            "operationId": format!("get{id}"), "responses": responses, "tags": [tag as String],
        });
        paths.insert(format!("/{}/", self.path()), json!({"get": get}));
        let mut schemas = Object::new();
        add_components(&paths, &mut schemas, component);
        json!({
            "openapi": "3.0.0", "info": super::builtin_info(), "paths": paths,
            "components": {"schemas": schemas},
        })
    }
}
