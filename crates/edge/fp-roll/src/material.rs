//! Key material: the same in all slots, and in a slot's root before its server starts.
//!
//! Clients pin the serving pair's authority, tokens of service accounts are signed with `sa.key`,
//! and the shard admin's token is known by its hash: with any of them different a client would be
//! refused after a flip.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::files;
use crate::layout::{Layout, SlotFolder};

/// Equal in all slots.
const SHARED: [&str; 3] = ["apiserver.key", "sa.key", ".admin-token-store"];
const CERTIFICATE: &str = "apiserver.crt";
/// Written by a slot at its start, from what the slot before it wrote: the accounts' tokens, of
/// which a Go kcp makes some anew, and the certificate, which is renewed when the addresses change.
const HANDED_ON: [&str; 4] =
    [CERTIFICATE, "apiserver-ca.key", "admin.kubeconfig", ".account-token-store"];

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    File(#[from] files::Error),
    #[error(transparent)]
    Refused(#[from] Refused),
}

/// Why slots cannot share what there is.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    #[error(
        "{file} differs between {live} and {shared}: clients of one would be refused by the other; put the right one in both",
        live = live.display(),
        shared = shared.display()
    )]
    Differs { file: &'static str, live: PathBuf, shared: PathBuf },
    #[error("{file} of the live slot is not in {live}", live = live.display())]
    Missing { file: &'static str, live: PathBuf },
}

/// The content of files by name.
pub type Files = BTreeMap<&'static str, Vec<u8>>;

/// Compares what the live slot has with what is shared. What is shared may lack a file, which then
/// comes from the live slot.
pub fn check(live: (&Path, &Files), shared: (&Path, &Files)) -> Result<(), Refused> {
    for file in SHARED {
        let Some(has) = live.1.get(file) else {
            return Err(Refused::Missing { file, live: live.0.to_owned() });
        };
        if shared.1.get(file).is_some_and(|other| other != has) {
            let (live, shared) = (live.0.to_owned(), shared.0.to_owned());
            return Err(Refused::Differs { file, live, shared });
        }
    }
    Ok(())
}

/// Checks before anything is done that the live slot has what is shared.
pub fn check_live(layout: &Layout, live: &SlotFolder) -> Result<(), Error> {
    let (root, shared) = (live.root(), layout.shared());
    Ok(check((&root, &read(&root)?), (&shared, &read(&shared)?))?)
}

/// Puts the material into a slot's root before its server starts. Without a live slot it is what
/// the shared folder has; what is not there the server makes.
pub fn copy_into(
    layout: &Layout,
    live: Option<&SlotFolder>,
    slot: &SlotFolder,
) -> Result<(), Error> {
    let shared = layout.shared();
    files::make_folder(&shared)?;
    if let Some(live) = live {
        check_live(layout, live)?;
        write(&shared, &read(&live.root())?)?;
    }
    let root = slot.root();
    files::make_folder(&root)?;
    let material = read(&shared)?;
    for file in SHARED.iter().chain(&HANDED_ON).filter(|file| !material.contains_key(*file)) {
        files::remove(&root.join(file))?;
    }
    Ok(write(&root, &material)?)
}

/// Keeps what a slot that serves has made.
pub fn keep(layout: &Layout, slot: &SlotFolder) -> Result<(), Error> {
    files::make_folder(&layout.shared())?;
    Ok(write(&layout.shared(), &read(&slot.root())?)?)
}

/// The certificates that a slot's own certificate is verified by.
pub fn authorities(slot: &SlotFolder) -> Result<Vec<u8>, files::Error> {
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

fn read(folder: &Path) -> Result<Files, files::Error> {
    let mut found = Files::new();
    for file in SHARED.into_iter().chain(HANDED_ON) {
        if let Some(content) = files::read(&folder.join(file))? {
            found.insert(file, content);
        }
    }
    Ok(found)
}

fn write(folder: &Path, material: &Files) -> Result<(), files::Error> {
    for (file, content) in material {
        let path = folder.join(file);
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

    const WHOLE: [(&str, &str); 5] = [
        ("apiserver.crt", "c"),
        ("apiserver.key", "k"),
        ("sa.key", "s"),
        (".admin-token-store", "t"),
        ("admin.kubeconfig", "of a"),
    ];

    #[test]
    fn slots_share_all_but_what_a_start_writes() {
        let whole = set(&WHOLE);
        let mut other = whole.clone();
        let mut out = String::new();
        let mut add = |live: &Files, shared: &Files| {
            let checked = check((Path::new("/a"), live), (Path::new("/shared"), shared));
            out += &checked.map_or_else(|e| format!("{e}\n"), |()| "equal\n".into());
        };
        add(&whole, &whole);
        add(&whole, &set(&[]));
        other.insert("admin.kubeconfig", b"of b".to_vec());
        add(&whole, &other);
        other.insert("sa.key", b"x".to_vec());
        add(&whole, &other);
        add(&set(&WHOLE[2..]), &whole);
        expect![[r#"
            equal
            equal
            equal
            sa.key differs between /a and /shared: clients of one would be refused by the other; put the right one in both
            apiserver.key of the live slot is not in /a
        "#]]
        .assert_eq(&out);
    }

    /// The seed's TestEverySlotRootGetsTheSharedKeyMaterialBeforeStart.
    #[test]
    fn every_slot_root_gets_the_shared_key_material_before_start() {
        let folder = tempfile::tempdir().expect("a folder");
        let layout = Layout::new(folder.path());
        let name = |name: &str| layout.slot(&name.parse().expect("a name"));
        let (a, b, c) = (name("a"), name("b"), name("c"));
        std::fs::create_dir_all(b.root()).expect("make a folder");
        // What another pair has left.
        write(&b.root(), &set(&[("sa.key", "stale"), (".account-token-store", "stale")]))
            .expect("write");
        copy_into(&layout, None, &a).expect("nothing is shared yet");
        write(&a.root(), &set(&WHOLE)).expect("the server writes it");
        copy_into(&layout, Some(&a), &b).expect("copy");
        assert_eq!(read(&b.root()).expect("read"), set(&WHOLE));
        assert_eq!(read(&layout.shared()).expect("read"), set(&WHOLE));
        // The newest kubeconfig is handed on.
        write(&b.root(), &set(&[("admin.kubeconfig", "of b")])).expect("write");
        copy_into(&layout, Some(&b), &c).expect("copy");
        assert_eq!(read(&c.root()).expect("read")["admin.kubeconfig"], b"of b");
        // Other keys in a slot stop the next.
        write(&c.root(), &set(&[("apiserver.key", "other")])).expect("write");
        assert!(matches!(copy_into(&layout, Some(&c), &a), Err(Error::Refused(_))));
    }
}
