//! Function declarations and the Kubernetes function libraries.

mod arguments;
pub mod authorizer;
mod costs;
mod format;
mod json_patch;
mod list_ext;
mod lists;
mod net;
mod quantity;
mod regex;
mod semver;
mod sets;
mod strings;
mod url;

use std::collections::HashMap;
use std::sync::LazyLock;

pub use self::format::Format;
pub use self::net::{Cidr, Ip};
pub use self::semver::Version;
pub(crate) use self::strings::{Clause, Piece, walk_format};
pub use self::url::LibraryUrl;
use crate::function::{Function, Overload};
use crate::standard;

/// All functions by name.
#[derive(Debug)]
pub struct Library {
    functions: HashMap<&'static str, Vec<Overload>>,
}

impl Library {
    pub(crate) fn new(all: impl IntoIterator<Item = Function>) -> Self {
        let mut functions: HashMap<_, Vec<Overload>> = HashMap::new();
        for function in all {
            let overloads = functions.entry(function.name).or_default();
            for overload in function.overloads {
                // Two libraries may declare the same overload.
                if overloads.iter().all(|o| o.id != overload.id) {
                    overloads.push(overload);
                }
            }
        }
        Self { functions }
    }

    /// Returns the functions that are available to Kubernetes rules and policies.
    pub fn kubernetes() -> &'static Self {
        static ALL: LazyLock<Library> =
            LazyLock::new(|| Library::new(standard::functions().into_iter().chain(kubernetes())));
        &ALL
    }

    /// Returns the Kubernetes functions plus the functions for building JSON patches.
    pub fn json_patch() -> &'static Self {
        static ALL: LazyLock<Library> = LazyLock::new(|| {
            let all = standard::functions().into_iter().chain(kubernetes());
            Library::new(all.chain(json_patch::functions()))
        });
        &ALL
    }

    /// Returns the overloads of a function, in the order in which they are tried.
    pub fn overloads(&self, name: &str) -> Option<&[Overload]> {
        self.functions.get(name).map(Vec::as_slice)
    }
}

/// Collects the `functions()` of all Kubernetes library modules. [`Library`] merges the overloads
/// of functions with the same name. Macros, including `sortBy`, are implemented in the parser.
pub fn kubernetes() -> Vec<Function> {
    let libraries = [
        url::functions,
        regex::functions,
        lists::functions,
        authorizer::functions,
        quantity::functions,
        strings::functions,
        sets::functions,
        net::functions,
        format::functions,
        semver::functions,
        list_ext::functions,
    ];
    libraries.into_iter().flat_map(|functions| functions()).collect()
}
