//! Loads and merges kubeconfig files, and writes each edited entry back to the file it came from.
//!
//! The rules follow client-go's `tools/clientcmd` (`loader.go`, `config.go`):
//!
//! - The first file that sets a value or defines an entry wins.
//! - An edit preserves unknown fields and unrelated entries.
//! - A reader never sees a partially written file.
//!
//! The `connect` module interprets the entries.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use fp_object::yaml;
use serde_json::{Map, Value, json};

/// How many times to try to lock a file while another process holds the lock.
const LOCK_TRIES_MAX: u32 = 200;
const LOCK_RETRY_DELAY: Duration = Duration::from_millis(10);

/// All fields of an entry, including unknown ones.
pub type Fields = Map<String, Value>;

/// A top-level list in a kubeconfig.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Section {
    Clusters,
    Contexts,
    Users,
}

impl Section {
    fn list_key(self) -> &'static str {
        match self {
            Section::Clusters => "clusters",
            Section::Contexts => "contexts",
            Section::Users => "users",
        }
    }

    fn item_key(self) -> &'static str {
        match self {
            Section::Clusters => "cluster",
            Section::Contexts => "context",
            Section::Users => "user",
        }
    }
}

/// An entry and the file that it came from.
#[derive(Clone, Debug)]
pub struct ConfigEntry {
    pub fields: Fields,
    pub origin: PathBuf,
}

impl ConfigEntry {
    /// Returns a field as a string, which is empty if the field is missing. Numbers and booleans
    /// are converted to strings, as in client-go's YAML reader.
    pub fn text(&self, field: &str) -> String {
        scalar_text(self.fields.get(field))
    }

    pub fn is_enabled(&self, field: &str) -> bool {
        self.fields.get(field).and_then(Value::as_bool).unwrap_or(false)
    }

    /// Returns a copy with one field replaced.
    pub fn with(&self, field: &str, value: &str) -> Self {
        let mut copy = self.clone();
        copy.fields.insert(field.to_owned(), Value::from(value));
        copy
    }

    /// Returns a field as a path, resolved relative to the entry's file.
    pub fn path(&self, field: &str) -> Option<PathBuf> {
        let text = self.text(field);
        (!text.is_empty()).then(|| self.dir().join(text))
    }

    /// Returns a nested mapping as an entry from the same file.
    pub fn section(&self, field: &str) -> Option<Self> {
        let value = self.fields.get(field).filter(|value| !value.is_null())?;
        let fields = value.as_object().cloned().unwrap_or_default();
        Some(Self { fields, origin: self.origin.clone() })
    }

    /// Returns the directory that relative paths start from.
    pub fn dir(&self) -> &Path {
        self.origin.parent().unwrap_or(Path::new(""))
    }
}

/// Converts a string, number or boolean to a string. Returns an empty string for other values.
pub fn scalar_text(value: Option<&Value>) -> String {
    match value {
        Some(Value::String(text)) => text.clone(),
        Some(Value::Number(number)) => number.to_string(),
        Some(Value::Bool(on)) => on.to_string(),
        _ => String::new(),
    }
}

/// An error reading or writing a kubeconfig.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("stat {}: no such file or directory", .0.display())]
    Missing(PathBuf),
    #[error("error loading config file \"{}\": {source}", .path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("error loading config file \"{}\": {reason}", .path.display())]
    Invalid { path: PathBuf, reason: String },
    #[error("cannot write config file \"{}\": {source}", .path.display())]
    Write { path: PathBuf, source: io::Error },
    #[error("config file \"{}\" is locked by another process; remove \"{}\" if that process is no \
         longer running", .path.display(), .lock.display())]
    Locked { path: PathBuf, lock: PathBuf },
}

/// A set of changes that are committed together.
#[derive(Debug, Default)]
pub struct Edit {
    /// Entries to add or replace. A new entry is written to the file in its `origin`.
    pub entries: Vec<(Section, String, ConfigEntry)>,
    pub current_context: Option<String>,
}

/// The loaded kubeconfig files, in order of precedence.
#[derive(Debug)]
pub struct Kubeconfig {
    sources: Vec<(PathBuf, Option<Value>)>,
}

impl Kubeconfig {
    /// Loads the file given by `--kubeconfig`, falling back to the files in `KUBECONFIG` and then
    /// to `<home>/.kube/config`. A missing file is only an error for `--kubeconfig`.
    pub fn load(
        explicit: Option<&str>,
        env_value: Option<&OsStr>,
        home: Option<&Path>,
    ) -> Result<Self, Error> {
        let mut paths: Vec<PathBuf> = match (explicit, env_value.filter(|v| !v.is_empty())) {
            (Some(path), _) => vec![path.into()],
            (None, Some(list)) => {
                std::env::split_paths(list).filter(|p| !p.as_os_str().is_empty()).collect()
            }
            (None, None) => home.map(|h| h.join(".kube/config")).into_iter().collect(),
        };
        let mut seen = Vec::new();
        paths.retain(|p| {
            !seen.contains(p) && {
                seen.push(p.clone());
                true
            }
        });
        let mut sources = Vec::with_capacity(paths.len());
        for path in paths {
            let document = read(&path)?;
            if document.is_none() && explicit.is_some() {
                return Err(Error::Missing(path));
            }
            sources.push((path, document));
        }
        Ok(Self { sources })
    }

    /// Returns the name of the current context, or an empty string if none is set.
    pub fn current_context(&self) -> String {
        self.documents()
            .map(|(_, d)| scalar_text(d.get("current-context")))
            .find(|c| !c.is_empty())
            .unwrap_or_default()
    }

    /// Returns the named entry from the first file that defines it.
    pub fn entry(&self, section: Section, name: &str) -> Option<ConfigEntry> {
        self.documents().find_map(|(path, document)| {
            let item =
                items(document, section).find(|item| scalar_text(item.get("name")) == name)?;
            let fields = item
                .get(section.item_key())
                .and_then(Value::as_object)
                .cloned()
                .unwrap_or_default();
            Some(ConfigEntry { fields, origin: path.to_owned() })
        })
    }

    pub fn names(&self, section: Section) -> Vec<String> {
        let all = self.documents().flat_map(|(_, document)| items(document, section));
        all.map(|item| scalar_text(item.get("name"))).collect()
    }

    /// Writes an edit. Each file is locked, reloaded and replaced atomically. The file with the
    /// current context is written last, so that it never refers to a missing entry.
    pub fn commit(&self, edit: &Edit) -> Result<(), Error> {
        let default = self.default_file();
        let mut files: BTreeMap<PathBuf, Vec<(Section, &str, &ConfigEntry)>> = BTreeMap::new();
        for (section, name, entry) in &edit.entries {
            let file = match self.entry(*section, name) {
                Some(existing) => existing.origin,
                None => entry.origin.clone(),
            };
            files.entry(file).or_default().push((*section, name, entry));
        }
        let current = edit.current_context.as_deref().filter(|c| *c != self.current_context());
        let default_entries = files.remove(&default).unwrap_or_default();
        for (file, entries) in &files {
            rewrite(file, entries, None)?;
        }
        if current.is_some() || !default_entries.is_empty() {
            rewrite(&default, &default_entries, current)?;
        }
        Ok(())
    }

    fn documents(&self) -> impl Iterator<Item = (&Path, &Value)> {
        self.sources
            .iter()
            .filter_map(|(path, document)| Some((path.as_path(), document.as_ref()?)))
    }

    /// Returns the file to write the current context to: the first existing file, or the first path
    /// if none exists.
    fn default_file(&self) -> PathBuf {
        let existing = self.sources.iter().find(|(_, d)| d.is_some()).or(self.sources.first());
        existing.map(|(path, _)| path.clone()).unwrap_or_default()
    }
}

fn items(document: &Value, section: Section) -> impl Iterator<Item = &Value> {
    document.get(section.list_key()).and_then(Value::as_array).into_iter().flatten()
}

/// Reads a file. Returns `None` if it does not exist, and an empty mapping if it is empty.
fn read(path: &Path) -> Result<Option<Value>, Error> {
    let text = match fs::read(path) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(Error::Read { path: path.to_owned(), source }),
    };
    let invalid = |reason: String| Error::Invalid { path: path.to_owned(), reason };
    if text.trim_ascii().is_empty() {
        return Ok(Some(json!({})));
    }
    let (document, duplicate_keys) =
        yaml::decode_value(&text).map_err(|e| invalid(e.to_string()))?;
    if let Some(duplicate) = duplicate_keys.into_iter().next() {
        return Err(invalid(duplicate));
    }
    match document {
        Value::Null => Ok(Some(json!({}))),
        Value::Object(_) => {
            for section in [Section::Clusters, Section::Contexts, Section::Users] {
                let list = document.get(section.list_key()).unwrap_or(&Value::Null);
                if !(list.is_null()
                    || list.as_array().is_some_and(|l| l.iter().all(Value::is_object)))
                {
                    return Err(invalid(format!(
                        "{} is not a list of mappings",
                        section.list_key()
                    )));
                }
            }
            Ok(Some(document))
        }
        _ => Err(invalid("not a mapping".to_owned())),
    }
}

/// Applies changes to one file under its lock.
fn rewrite(
    path: &Path,
    entries: &[(Section, &str, &ConfigEntry)],
    current: Option<&str>,
) -> Result<(), Error> {
    // Preserve a symlink by replacing its target.
    let target = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let fail = |source: io::Error| Error::Write { path: path.to_owned(), source };
    if let Some(dir) = target.parent().filter(|d| !d.as_os_str().is_empty()) {
        fs::create_dir_all(dir).map_err(fail)?;
    }
    let _lock = Lock::acquire(path)?;
    let mut document = match read(&target)? {
        Some(Value::Object(document)) => document,
        _ => Map::new(),
    };
    document.entry("apiVersion").or_insert_with(|| "v1".into());
    document.entry("kind").or_insert_with(|| "Config".into());
    for (section, name, entry) in entries {
        put(&mut document, *section, name, entry, path);
    }
    if let Some(current) = current {
        document.insert("current-context".to_owned(), current.into());
    }
    let text = yaml::to_string(&Value::Object(document));
    replace(&target, text.as_bytes()).map_err(fail)
}

/// Adds or replaces an entry, leaving the item's other keys as they are.
fn put(document: &mut Fields, section: Section, name: &str, entry: &ConfigEntry, file: &Path) {
    let mut fields = entry.fields.clone();
    if entry.dir() != file.parent().unwrap_or(Path::new("")) {
        // The path was relative to the file that the entry was copied from.
        if let Some(ca) = entry.path("certificate-authority") {
            let absolute = std::path::absolute(&ca).unwrap_or(ca);
            fields.insert("certificate-authority".to_owned(), absolute.to_string_lossy().into());
        }
    }
    let list = document.entry(section.list_key()).or_insert_with(|| json!([]));
    if !list.is_array() {
        *list = json!([]);
    }
    let list = list.as_array_mut().expect("set to a list above");
    match list.iter_mut().find(|item| scalar_text(item.get("name")) == name) {
        Some(item) => item[section.item_key()] = Value::Object(fields),
        None => list.push(json!({ "name": name, section.item_key(): fields })),
    }
}

/// Atomically replaces a file with a new one that only its owner can read.
fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".{}.tmp", std::process::id()));
    let temporary = PathBuf::from(name);
    let written = (|| {
        let mut file = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(&temporary)?;
        file.set_permissions(fs::Permissions::from_mode(0o600))?;
        file.write_all(content)?;
        file.sync_all()?;
        fs::rename(&temporary, path)
    })();
    if written.is_err() {
        let _ = fs::remove_file(&temporary);
    }
    written
}

/// A kubeconfig lock that is compatible with client-go: `<file>.lock` exists for the duration of a
/// write.
struct Lock(PathBuf);

impl Lock {
    fn acquire(path: &Path) -> Result<Self, Error> {
        let mut name = path.as_os_str().to_owned();
        name.push(".lock");
        let lock = PathBuf::from(name);
        for _ in 0..LOCK_TRIES_MAX {
            match File::create_new(&lock) {
                Ok(_) => return Ok(Self(lock)),
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                    thread::sleep(LOCK_RETRY_DELAY)
                }
                Err(source) => return Err(Error::Write { path: path.to_owned(), source }),
            }
        }
        Err(Error::Locked { path: path.to_owned(), lock })
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        // If this fails, the next writer's error message tells the user which file to remove.
        let _ = fs::remove_file(&self.0);
    }
}

#[cfg(test)]
mod tests;
