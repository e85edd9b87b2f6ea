//! Checks on the house itself: `cargo xtask tidy`.
//!
//! Fails when a crate uses one that its floor forbids, when a module has no `//!`, when a crate
//! lies in a folder that is not its floor, or when anything but the history tests has the bugs that
//! those switch on. Lists long files and functions as places to look
//! at, and fails nothing for them.

mod cycles;
mod floors;
mod imports;
mod sources;

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

fn main() -> Result<()> {
    match std::env::args().nth(1).as_deref() {
        Some("tidy") => tidy(),
        _ => bail!("usage: cargo xtask tidy"),
    }
}

fn tidy() -> Result<()> {
    let root = root()?;
    let metadata = floors::metadata(&root)?;
    let mut faults = floors::check(&metadata, &root)?;
    let sources = sources::sources(&root)?;
    faults.extend(sources::check(&sources));
    faults.extend(cycles::check(&sources)?);
    for place in sources::long(&sources) {
        println!("look at {place}");
    }
    if faults.is_empty() {
        println!("tidy: {} source files, no fault", sources.len());
        return Ok(());
    }
    for fault in &faults {
        eprintln!("{fault}");
    }
    bail!("{} faults", faults.len())
}

fn root() -> Result<PathBuf> {
    // As cargo says it now: clones share a build folder, and this program may be another's.
    let here = std::env::var_os("CARGO_MANIFEST_DIR").context("run me with cargo")?;
    let here = Path::new(&here);
    Ok(here.parent().context("xtask lies in the workspace")?.to_owned())
}
