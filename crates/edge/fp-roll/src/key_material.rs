//! Copies the shared key material into a slot's root directory before its server starts.
//!
//! Clients pin the serving certificate's CA, service account tokens are signed with `sa.key`, and
//! the shard admin's token is checked against a stored hash. If any of these differed between
//! slots, clients would fail after a flip.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::files;
use crate::layout::{Layout, SlotDir};

/// Files that must be identical in all slots.
const SHARED: [&str; 3] = ["apiserver.key", "sa.key", ".admin-token-store"];
const CERTIFICATE: &str = "apiserver.crt";
/// Files that a slot inherits from its predecessor and may rewrite at startup. Go kcp regenerates
/// some account tokens, and the certificate is renewed when the addresses change.
const INHERITED: [&str; 4] =
    [CERTIFICATE, "apiserver-ca.key", "admin.kubeconfig", ".account-token-store"];

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    File(#[from] files::Error),
    #[error(transparent)]
    Mismatch(#[from] Mismatch),
}

/// An inconsistency between the live slot's key material and the shared copy.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Mismatch {
    #[error(
        "{file} differs between {live} and {shared}, so clients would be rejected after the \
         flip; copy the correct file to both",
        live = live.display(),
        shared = shared.display()
    )]
    Differs { file: &'static str, live: PathBuf, shared: PathBuf },
    #[error("{file} is missing from the live slot's directory {live}", live = live.display())]
    Missing { file: &'static str, live: PathBuf },
}

/// The content of files by name.
pub type Files = BTreeMap<&'static str, Vec<u8>>;

/// Compares the live slot's files with the shared copies. A missing shared copy is fine, because it
/// is later taken from the live slot.
pub fn check(live: (&Path, &Files), shared: (&Path, &Files)) -> Result<(), Mismatch> {
    for file in SHARED {
        let Some(content) = live.1.get(file) else {
            return Err(Mismatch::Missing { file, live: live.0.to_owned() });
        };
        if shared.1.get(file).is_some_and(|other| other != content) {
            let (live, shared) = (live.0.to_owned(), shared.0.to_owned());
            return Err(Mismatch::Differs { file, live, shared });
        }
    }
    Ok(())
}

/// Checks that the live slot's key material matches the shared directory. Changes nothing.
pub fn check_live(layout: &Layout, live: &SlotDir) -> Result<(), Error> {
    let (root, shared) = (live.root(), layout.shared());
    Ok(check((&root, &read(&root)?), (&shared, &read(&shared)?))?)
}

/// Copies the key material into a slot's root directory. It comes from the live slot, or from the
/// shared directory if there is no live slot. The server generates any missing files.
pub fn copy_into(layout: &Layout, live: Option<&SlotDir>, slot: &SlotDir) -> Result<(), Error> {
    let shared = layout.shared();
    files::create_private_dir(&shared)?;
    if let Some(live) = live {
        check_live(layout, live)?;
        write(&shared, &read(&live.root())?)?;
    }
    let root = slot.root();
    files::create_private_dir(&root)?;
    let material = read(&shared)?;
    for file in SHARED.iter().chain(&INHERITED).filter(|file| !material.contains_key(*file)) {
        files::remove(&root.join(file))?;
    }
    Ok(write(&root, &material)?)
}

/// Saves a slot's key material to the shared directory.
pub fn save(layout: &Layout, slot: &SlotDir) -> Result<(), Error> {
    files::create_private_dir(&layout.shared())?;
    Ok(write(&layout.shared(), &read(&slot.root())?)?)
}

/// Returns the CA certificates for verifying a slot's serving certificate.
pub fn ca_certs(slot: &SlotDir) -> Result<Vec<u8>, files::Error> {
    Ok(files::read(&slot.root().join(CERTIFICATE))?.unwrap_or_default())
}

/// Points every cluster of a kubeconfig at `url`. A Go kcp writes its own port there.
pub fn with_server(kubeconfig: &str, url: &str) -> String {
    let line = |line: &str| match line.split_once("server: https://") {
        Some((indent, rest)) => {
            let path = rest.find('/').map_or("", |at| &rest[at..]);
            format!("{indent}server: {url}{path}\n")
        }
        None => format!("{line}\n"),
    };
    kubeconfig.lines().map(line).collect()
}

fn read(dir: &Path) -> Result<Files, files::Error> {
    let mut contents = Files::new();
    for file in SHARED.into_iter().chain(INHERITED) {
        if let Some(content) = files::read(&dir.join(file))? {
            contents.insert(file, content);
        }
    }
    Ok(contents)
}

fn write(dir: &Path, material: &Files) -> Result<(), files::Error> {
    for (file, content) in material {
        let path = dir.join(file);
        if files::read(&path)?.as_ref() != Some(content) {
            let mode = if *file == CERTIFICATE { 0o644 } else { 0o600 };
            files::write(&path, content, mode)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;

    fn set(files: &[(&'static str, &str)]) -> Files {
        files.iter().map(|(name, text)| (*name, text.as_bytes().to_vec())).collect()
    }

    const ALL_FILES: [(&str, &str); 5] = [
        ("apiserver.crt", "c"),
        ("apiserver.key", "k"),
        ("sa.key", "s"),
        (".admin-token-store", "t"),
        ("admin.kubeconfig", "from a"),
    ];

    #[test]
    fn only_inherited_files_may_differ() {
        let complete = set(&ALL_FILES);
        let mut other = complete.clone();
        let mut out = String::new();
        let mut add = |live: &Files, shared: &Files| {
            let checked = check((Path::new("/a"), live), (Path::new("/shared"), shared));
            out += &checked.map_or_else(|e| format!("{e}\n"), |()| "equal\n".into());
        };
        add(&complete, &complete);
        add(&complete, &set(&[]));
        other.insert("admin.kubeconfig", b"from b".to_vec());
        add(&complete, &other);
        other.insert("sa.key", b"x".to_vec());
        add(&complete, &other);
        add(&set(&ALL_FILES[2..]), &complete);
        expect![[r#"
            equal
            equal
            equal
            sa.key differs between /a and /shared, so clients would be rejected after the flip; copy the correct file to both
            apiserver.key is missing from the live slot's directory /a
        "#]]
        .assert_eq(&out);
    }

    #[test]
    fn every_slot_root_gets_the_shared_key_material_before_start() {
        let dir = tempfile::tempdir().expect("a directory");
        let layout = Layout::new(dir.path());
        let name = |name: &str| layout.slot(&name.parse().expect("a name"));
        let (a, b, c) = (name("a"), name("b"), name("c"));
        std::fs::create_dir_all(b.root()).expect("create a directory");
        // Stale files from an earlier deployment.
        write(&b.root(), &set(&[("sa.key", "stale"), (".account-token-store", "stale")]))
            .expect("write");
        copy_into(&layout, None, &a).expect("nothing is shared yet");
        write(&a.root(), &set(&ALL_FILES)).expect("the server writes it");
        copy_into(&layout, Some(&a), &b).expect("copy");
        assert_eq!(read(&b.root()).expect("read"), set(&ALL_FILES));
        assert_eq!(read(&layout.shared()).expect("read"), set(&ALL_FILES));
        // The next slot inherits the newest kubeconfig.
        write(&b.root(), &set(&[("admin.kubeconfig", "from b")])).expect("write");
        copy_into(&layout, Some(&b), &c).expect("copy");
        assert_eq!(read(&c.root()).expect("read")["admin.kubeconfig"], b"from b");
        // A mismatched key in the live slot makes the next copy fail.
        write(&c.root(), &set(&[("apiserver.key", "other")])).expect("write");
        assert!(matches!(copy_into(&layout, Some(&c), &a), Err(Error::Mismatch(_))));
    }
}
