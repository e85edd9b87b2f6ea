//! `url(..)` (`library/urls.go`).

use std::collections::BTreeMap;
use std::sync::Arc;

use fp_go::url::{Url, parse_request_uri, parse_url};

use super::arguments::{LibraryType, lossy_string, opaque, text};
use super::costs::{nominal, traverse_same_size};
use crate::error::EvalError;
use crate::function::{Call, Function, Overload};
use crate::types::Type;
use crate::value::{Map, MapKey, Val};

/// A URL. URLs are compared by their string form.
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
            vec![traverse_same_size(Overload::global(
                "string_to_url",
                &[Type::String],
                URL,
                |_, args| {
                    let text = text(args, 0)?;
                    let url = parse_request_uri(text).and_then(|_| parse_url(text));
                    url.map(|url| Val::opaque(LibraryUrl(url))).map_err(|reason| {
                        let prefix = "URL parse error during conversion from string";
                        EvalError::new(format!("{prefix}: {reason}"))
                    })
                },
            ))],
        ),
        // `isURL` has the default cost, because Kubernetes defines none for it.
        Function::new(
            "isURL",
            vec![Overload::global("is_url_string", &[Type::String], Type::Bool, |_, args| {
                Ok(Val::Bool(parse_request_uri(text(args, 0)?).is_ok()))
            })],
        ),
        getter("getScheme", "url_get_scheme", |_, args| {
            Ok(Val::string(opaque::<LibraryUrl>(args, 0)?.0.scheme.clone()))
        }),
        getter("getHost", "url_get_host", |_, args| {
            Ok(lossy_string(&opaque::<LibraryUrl>(args, 0)?.0.host))
        }),
        getter("getHostname", "url_get_hostname", |_, args| {
            Ok(lossy_string(opaque::<LibraryUrl>(args, 0)?.0.host_and_port().0))
        }),
        getter("getPort", "url_get_port", |_, args| {
            Ok(lossy_string(opaque::<LibraryUrl>(args, 0)?.0.host_and_port().1))
        }),
        getter("getEscapedPath", "url_get_escaped_path", |_, args| {
            Ok(Val::string(opaque::<LibraryUrl>(args, 0)?.0.escaped_path()))
        }),
        Function::new(
            "getQuery",
            vec![nominal(Overload::member("url_get_query", &[URL], query, |_, args| {
                Ok(query_map(&opaque::<LibraryUrl>(args, 0)?.0))
            }))],
        ),
    ]
}

/// Returns a map from each query parameter to its values, in order.
fn query_map<'a>(url: &Url) -> Val<'a> {
    let mut values: BTreeMap<Vec<u8>, Vec<Val<'a>>> = BTreeMap::new();
    for (key, value) in url.query() {
        values.entry(key).or_default().push(lossy_string(&value));
    }
    let entries = values.into_iter().filter_map(|(name, values)| {
        let name = lossy_string(&name);
        Some((MapKey::new(&name)?, (name, Val::list(values))))
    });
    Val::Map(Map::Owned(Arc::new(entries.collect())))
}
