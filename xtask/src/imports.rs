//! Finds out which files of a crate use each other.
//!
//! A file uses another if it names an item that the other defines. Re-exports are followed to the
//! definition. Declaring a module or re-exporting an item is not a use, and test code is skipped.

use std::collections::{BTreeMap, BTreeSet};

use proc_macro2::{Spacing, TokenStream, TokenTree};
use syn::visit::{self, Visit};
use syn::{Attribute, ItemMod, ItemUse, Meta, UseTree, Visibility};

/// Stops the resolution of imports that refer to themselves, such as `use serde_json::{self}`.
const ALIASES_MAX: usize = 8;

/// The segments of a path. The path of the crate root is empty.
pub type ItemPath = Vec<String>;

/// The names that one file declares, imports and uses.
#[derive(Default)]
pub struct Imports {
    /// Child modules that have their own file.
    pub children: Vec<String>,
    /// The path behind each name that a `use` declaration brings into scope.
    aliases: BTreeMap<String, ItemPath>,
    used: BTreeSet<ItemPath>,
    /// The number of inline modules around the current item.
    depth: usize,
}

impl Imports {
    pub fn parse(source: &str) -> syn::Result<Self> {
        let mut imports = Self::default();
        imports.visit_file(&syn::parse_file(source)?);
        Ok(imports)
    }

    /// Makes a path inside an inline module relative to the file.
    fn relative_to_file(&self, mut path: ItemPath) -> ItemPath {
        let supers = path.iter().take_while(|segment| *segment == "super").count();
        path.split_off(supers.min(self.depth))
    }

    fn add_use(&mut self, tree: &UseTree, mut path: ItemPath, is_reexport: bool) {
        let (name, alias) = match tree {
            UseTree::Path(prefix) => {
                path.push(prefix.ident.to_string());
                return self.add_use(&prefix.tree, path, is_reexport);
            }
            UseTree::Group(group) => {
                return group.items.iter().for_each(|t| self.add_use(t, path.clone(), is_reexport));
            }
            UseTree::Name(name) => (name.ident.to_string(), None),
            UseTree::Rename(name) => (name.ident.to_string(), Some(name.rename.to_string())),
            UseTree::Glob(_) => ("*".to_owned(), None),
        };
        if name != "self" {
            path.push(name);
        }
        let path = self.relative_to_file(path);
        if !is_reexport {
            self.used.insert(path.clone());
        }
        if let Some(alias) = alias.or_else(|| path.last().cloned()) {
            self.aliases.entry(alias).or_insert(path);
        }
    }

    fn add_path(&mut self, path: ItemPath) {
        // A single lowercase word is usually a variable, even if a module has the same name.
        if path.len() > 1 || path.first().is_some_and(|name| name.starts_with(char::is_uppercase)) {
            self.used.insert(self.relative_to_file(path));
        }
    }
}

impl Visit<'_> for Imports {
    fn visit_item_mod(&mut self, module: &ItemMod) {
        if is_test_only(&module.attrs) {
            return;
        }
        if module.content.is_none() {
            self.children.push(module.ident.to_string());
        }
        self.depth += 1;
        visit::visit_item_mod(self, module);
        self.depth -= 1;
    }

    fn visit_item_use(&mut self, item: &ItemUse) {
        if !is_test_only(&item.attrs) {
            self.add_use(&item.tree, Vec::new(), !matches!(item.vis, Visibility::Inherited));
        }
    }

    // The path in `pub(in crate::x)` is not a use.
    fn visit_visibility(&mut self, _: &Visibility) {}

    fn visit_path(&mut self, path: &syn::Path) {
        self.add_path(path.segments.iter().map(|segment| segment.ident.to_string()).collect());
        visit::visit_path(self, path);
    }

    /// Finds the paths in the arguments of a macro, which `syn` does not parse.
    fn visit_token_stream(&mut self, tokens: &TokenStream) {
        let (mut path, mut continues) = (Vec::new(), false);
        for token in tokens.clone() {
            match token {
                TokenTree::Ident(name) => {
                    if !std::mem::take(&mut continues) {
                        self.add_path(std::mem::take(&mut path));
                    }
                    path.push(name.to_string());
                }
                TokenTree::Punct(punct) => {
                    continues =
                        punct.as_char() == ':' && (continues || punct.spacing() == Spacing::Joint);
                }
                TokenTree::Group(group) => self.visit_token_stream(&group.stream()),
                TokenTree::Literal(_) => {}
            }
        }
        self.add_path(path);
    }
}

fn is_test_only(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|attribute| {
        matches!(&attribute.meta, Meta::List(list)
            if list.path.is_ident("cfg") && list.tokens.to_string() == "test")
    })
}

/// The files of one crate, by module path.
#[derive(Default)]
pub struct ModuleTree(pub BTreeMap<ItemPath, Imports>);

impl ModuleTree {
    /// Returns the other modules that `module` uses, each with the names of the items.
    pub fn used_by(&self, module: &ItemPath) -> BTreeMap<ItemPath, BTreeSet<String>> {
        let mut used: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for path in &self.0[module].used {
            if let Some((other, item)) = self.resolve(module.clone(), path, 0)
                && other != *module
            {
                used.entry(other).or_default().insert(item);
            }
        }
        used
    }

    /// Returns the module and name of the item that `path` means in `module`.
    fn resolve(
        &self,
        mut module: ItemPath,
        path: &[String],
        aliases: usize,
    ) -> Option<(ItemPath, String)> {
        let (name, rest) = path.split_first()?;
        let imports = self.0.get(&module)?;
        match name.as_str() {
            "crate" => module.clear(),
            "self" => {}
            "super" => drop(module.pop()),
            _ if !rest.is_empty() && imports.children.contains(name) => module.push(name.clone()),
            _ => {
                return match imports.aliases.get(name).filter(|_| name != "*") {
                    Some(_) if aliases == ALIASES_MAX => None,
                    Some(alias) => self.resolve(module, &[alias, rest].concat(), aliases + 1),
                    None if imports.children.contains(name) => None,
                    None => Some((module, name.clone())),
                };
            }
        }
        self.resolve(module, rest, aliases)
    }
}
