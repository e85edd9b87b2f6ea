//! `url(..)` (`library/urls.go`).

use std::collections::BTreeMap;
use std::sync::Arc;

use fp_go::url::{Url, parse_request_uri, parse_url};

use super::arguments::{LibraryType, lossy, of, text};
use super::charge::{nominal, walk_same_size};
use crate::error::EvalError;
use crate::function::{Call, Function, Overload};
use crate::types::Type;
use crate::value::{Key, Map, Val};

/// A URL; equal by its text.
#[derive(Debug)]
pub struct LibraryUrl(Url);

impl PartialEq for LibraryUrl {
    fn eq(&self, other: &Self) -> bool {
        self.0.to_string() == other.0.to_string()
    }
}

impl LibraryType for LibraryUrl {
    const NAME: &'static str = "kubernetes.URL";
}

impl std::fmt::Display for LibraryUrl {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

const URL: Type = Type::Opaque(LibraryUrl::NAME);

pub fn functions() -> Vec<Function> {
    let getter = |name, id, call: Call| {
        Function::new(name, vec![nominal(Overload::member(id, &[URL], Type::String, call))])
    };
    let query = Type::map(Type::String, Type::list(Type::String));
    vec![
        Function::new(
            "url",
            vec![walk_same_size(Overload::global(
                "string_to_url",
                &[Type::String],
                URL,
                |_, args| {
                    let text = text(args, 0)?;
                    let url = parse_request_uri(text).and_then(|_| parse_url(text));
                    url.map(|url| Val::opaque(LibraryUrl(url))).map_err(|why| {
                        let what = "URL parse error during conversion from string";
                        EvalError::new(format!("{what}: {why}"))
                    })
                },
            ))],
        ),
        // Its cost is that of any call: Kubernetes has no rule for it.
        Function::new(
            "isURL",
            vec![Overload::global("is_url_string", &[Type::String], Type::Bool, |_, args| {
                Ok(Val::Bool(parse_request_uri(text(args, 0)?).is_ok()))
            })],
        ),
        getter("getScheme", "url_get_scheme", |_, args| {
            Ok(Val::string(of::<LibraryUrl>(args, 0)?.0.scheme.clone()))
        }),
        getter("getHost", "url_get_host", |_, args| Ok(lossy(&of::<LibraryUrl>(args, 0)?.0.host))),
        getter("getHostname", "url_get_hostname", |_, args| {
            Ok(lossy(of::<LibraryUrl>(args, 0)?.0.host_and_port().0))
        }),
        getter("getPort", "url_get_port", |_, args| {
            Ok(lossy(of::<LibraryUrl>(args, 0)?.0.host_and_port().1))
        }),
        getter("getEscapedPath", "url_get_escaped_path", |_, args| {
            Ok(Val::string(of::<LibraryUrl>(args, 0)?.0.escaped_path()))
        }),
        Function::new(
            "getQuery",
            vec![nominal(Overload::member("url_get_query", &[URL], query, |_, args| {
                Ok(query_map(&of::<LibraryUrl>(args, 0)?.0))
            }))],
        ),
    ]
}

/// Parameters by name, each with its values in order.
fn query_map<'a>(url: &Url) -> Val<'a> {
    let mut values: BTreeMap<Vec<u8>, Vec<Val<'a>>> = BTreeMap::new();
    for (key, value) in url.query() {
        values.entry(key).or_default().push(lossy(&value));
    }
    let entries = values.into_iter().filter_map(|(name, values)| {
        let name = lossy(&name);
        Some((Key::new(&name)?, (name, Val::list(values))))
    });
    Val::Map(Map::Made(Arc::new(entries.collect())))
}
