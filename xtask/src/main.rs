//! Checks the structure of the repository, and builds releases.
//!
//! `cargo xtask tidy` fails on forbidden dependencies, import cycles, missing module docs and an
//! outdated table of crates. It also lists long files and functions, without failing.
//! `cargo xtask crates` regenerates the table of crates in `ARCHITECTURE.md`.
//! `cargo xtask dist` builds the release in `dist/`. `cargo xtask package` creates the same files
//! from an existing binary.

mod cycles;
mod dist;
mod imports;
mod layers;
mod sources;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};

const ARCHITECTURE: &str = "ARCHITECTURE.md";

fn main() -> Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["tidy"] => tidy(&root()?),
        ["crates"] => update_crate_table(&root()?),
        ["dist"] => dist::build(&root()?),
        ["package", binary, directory] => {
            dist::package(&root()?, binary.as_ref(), directory.as_ref())
        }
        _ => bail!("usage: cargo xtask tidy | crates | dist | package BINARY DIRECTORY"),
    }
}

fn tidy(root: &Path) -> Result<()> {
    let (packages, sources) = (layers::packages(root)?, sources::read_all(root)?);
    let mut errors = layers::check(&packages);
    errors.extend(sources::check(&sources));
    errors.extend(cycles::check(&sources)?);
    let document = fs::read_to_string(root.join(ARCHITECTURE))?;
    if layers::with_table(&document, &packages)? != document {
        errors.push(format!("{ARCHITECTURE} is out of date; run `cargo xtask crates`"));
    }
    for finding in sources::too_long(&sources) {
        println!("long: {finding}");
    }
    ensure!(errors.is_empty(), "{}", errors.join("\n"));
    println!("tidy: {} source files, no import cycles, no errors", sources.len());
    Ok(())
}

fn update_crate_table(root: &Path) -> Result<()> {
    let path = root.join(ARCHITECTURE);
    let document = layers::with_table(&fs::read_to_string(&path)?, &layers::packages(root)?)?;
    Ok(fs::write(path, document)?)
}

fn root() -> Result<PathBuf> {
    // Clones share a target directory, so the path at compile time may belong to another clone.
    let xtask =
        std::env::var_os("CARGO_MANIFEST_DIR").context("xtask must be run through cargo")?;
    Ok(Path::new(&xtask).parent().context("find the workspace root")?.to_owned())
}
