//! Builds the files of a release.
//!
//! Invariant: the files depend only on the commit, the Rust and C toolchains and the system's
//! libraries. They contain no build path, and no time other than the commit's.

mod archive;
mod command;
mod image;
mod krew;
mod release;
mod sbom;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use self::archive::{Archive, sha256};
use self::command::{cargo, output};
use self::release::{Release, VERSION};

/// The names under which kubectl finds the plugins, after `kubectl-` or `kubectl_complete-`.
const PLUGINS: [&str; 4] = ["ws", "kcp", "create-workspace", "create_workspace"];
const COMPLETIONS: [(&str, &str); 3] = [
    ("bash", "share/bash-completion/completions/ferroplane"),
    ("zsh", "share/zsh/site-functions/_ferroplane"),
    ("fish", "share/fish/vendor_completions.d/ferroplane.fish"),
];
const DOCUMENTS: [&str; 8] = [
    "README.md",
    "ARCHITECTURE.md",
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "SECURITY.md",
    "LICENSE",
    "docs",
    "deploy",
];

/// Compiles the optimized binary, and packages it in `dist/`.
pub fn build(root: &Path) -> Result<()> {
    let release = Release::of(root);
    let target =
        std::env::var_os("CARGO_TARGET_DIR").map_or(root.join("target"), |dir| root.join(dir));
    let cargo_home = std::env::var_os("CARGO_HOME").map(PathBuf::from);
    let cargo_home = cargo_home.or_else(|| Some(std::env::home_dir()?.join(".cargo")));
    let cargo_home = cargo_home.context("find Cargo's home directory")?;
    // Panic messages and C assertions contain the paths of their source files.
    let remap = |flag: &str| {
        [(&cargo_home, "/cargo"), (&target, "/target")]
            .map(|(from, to)| format!("{flag}={}={to}", from.display()))
    };
    let mut command = cargo(root);
    command
        .args(["build", "--locked", "--profile=dist", "--package=ferroplane"])
        .env("CARGO_ENCODED_RUSTFLAGS", remap("--remap-path-prefix").join("\x1f"))
        .env("CFLAGS", remap("-ffile-prefix-map").map(|flag| format!("\"{flag}\"")).join(" "))
        .env("CC_SHELL_ESCAPED_FLAGS", "1")
        .env("SOURCE_DATE_EPOCH", release.unix_secs.to_string());
    if let Some(commit) = &release.commit {
        command
            .env("FERROPLANE_COMMIT", commit)
            .env("FERROPLANE_COMMIT_DATE", &release.date)
            .env("FERROPLANE_TREE_STATE", if release.is_dirty { "dirty" } else { "clean" });
    }
    ensure!(command.status()?.success(), "the build failed");
    package(root, &target.join("dist/ferroplane"), &root.join("dist"))
}

/// Writes the files of a release to `out`. An interrupted run leaves no partial file there.
pub fn package(root: &Path, binary: &Path, out: &Path) -> Result<()> {
    let is_replaceable = fs::read_dir(out).is_ok_and(|mut files| files.next().is_none());
    let is_replaceable = is_replaceable || !out.exists() || out.join("SHA256SUMS").exists();
    ensure!(is_replaceable, "{} exists, and does not contain a release", out.display());
    let partial = out.with_extension("partial");
    let scratch = partial.join("scratch");
    remove_if_exists(&partial)?;
    fs::create_dir_all(&scratch)?;

    let release = Release::of(root);
    let stem = release.file_stem();
    let (binary, symbols) = strip(binary, &scratch)?;
    let crates = sbom::crates(root)?;
    let libraries = image::libraries(&binary)?;
    let program = program_archive(root, &release, &binary, &crates)?;
    let mut files = krew::manifests(&release, &sha256(&program));
    files.extend([
        (format!("{stem}.tar.gz"), program),
        (format!("{stem}.symbols.gz"), archive::gzip(&fs::read(symbols)?)?),
        (format!("{stem}.oci.tar"), image::layout(&release, &binary, &libraries)?),
        (format!("{stem}.cdx.json"), sbom::document(&release, &binary, &crates, &libraries)?),
        (format!("ferroplane-{VERSION}.tgz"), chart(root, &release)?),
        ("install.sh".into(), fs::read(root.join("deploy/install.sh"))?),
    ]);
    files.sort();
    let sums = files.iter().map(|(name, data)| format!("{}  {name}\n", sha256(data)));
    files.push(("SHA256SUMS".into(), sums.collect::<String>().into()));
    for (name, data) in &files {
        fs::write(partial.join(name), data)?;
        println!("{:>9.1} kB  {}", data.len() as f64 / 1e3, out.join(name).display());
    }
    fs::remove_dir_all(&scratch)?;
    remove_if_exists(out)?;
    Ok(fs::rename(partial, out)?)
}

/// Splits a binary into a stripped copy and its symbols, which backtraces and profiles use if they
/// are next to it.
fn strip(binary: &Path, dir: &Path) -> Result<(PathBuf, PathBuf)> {
    let (stripped, symbols) = (dir.join("ferroplane"), dir.join("ferroplane.symbols"));
    output(Command::new("objcopy").arg("--only-keep-debug").args([binary, &symbols]))?;
    let link = format!("--add-gnu-debuglink={}", symbols.display());
    output(Command::new("objcopy").args(["--strip-all", &link]).args([binary, &stripped]))?;
    Ok((stripped, symbols))
}

/// Builds the archive that users unpack into a prefix such as `/usr/local`.
fn program_archive(
    root: &Path,
    release: &Release,
    binary: &Path,
    crates: &[sbom::Crate],
) -> Result<Vec<u8>> {
    let mut archive = Archive::new(&release.file_stem(), release.unix_secs);
    archive.program("bin/ferroplane", fs::read(binary)?);
    for name in PLUGINS {
        archive.symlink(&format!("bin/kubectl-{name}"), "ferroplane");
        archive.symlink(&format!("bin/kubectl_complete-{name}"), "ferroplane");
    }
    for (shell, path) in COMPLETIONS {
        archive.file(path, output(Command::new(binary).args(["completion", shell]))?.into());
    }
    let pages = binary.with_file_name("man");
    fs::create_dir(&pages)?;
    output(Command::new(binary).arg("man").arg(&pages))?;
    archive.copy("share/man/man1", &pages)?;
    for name in source_files(root, &DOCUMENTS)? {
        archive.copy(&format!("share/doc/ferroplane/{name}"), &root.join(&name))?;
    }
    archive.file("share/doc/ferroplane/THIRD-PARTY-LICENSES", sbom::licenses(crates)?);
    archive::gzip(&archive.finish()?)
}

/// Packages the chart. `helm package` would record the current time.
fn chart(root: &Path, release: &Release) -> Result<Vec<u8>> {
    let dir = root.join("deploy/chart");
    let metadata = fs::read_to_string(dir.join("Chart.yaml"))?.replace('"', "");
    for field in ["version", "appVersion"] {
        let expected = format!("{field}: {VERSION}");
        ensure!(metadata.lines().any(|line| line == expected), "Chart.yaml must have {expected}");
    }
    let mut archive = Archive::new("ferroplane", release.unix_secs);
    for name in source_files(
        &dir,
        &["Chart.yaml", "README.md", "values.yaml", "values.schema.json", "templates"],
    )? {
        archive.copy(&name, &dir.join(&name))?;
    }
    archive::gzip(&archive.finish()?)
}

/// Lists the files that Git tracks below `paths`, so that no stray key or backup is released.
/// Without a checkout, it returns `paths`.
fn source_files(dir: &Path, paths: &[&str]) -> Result<Vec<String>> {
    let git = |args: &[&str]| output(Command::new("git").current_dir(dir).args(args));
    if git(&["rev-parse", "HEAD"]).is_err() {
        return Ok(paths.iter().map(|path| (*path).to_owned()).collect());
    }
    let listing = git(&[&["ls-files", "-z", "--"], paths].concat())?;
    Ok(listing.split_terminator('\0').map(Into::into).collect())
}

fn remove_if_exists(dir: &Path) -> Result<()> {
    Ok(if dir.exists() { fs::remove_dir_all(dir) } else { Ok(()) }?)
}
