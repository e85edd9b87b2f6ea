//! Lists what the release contains, as a CycloneDX document and as license texts.

use std::collections::{BTreeSet, HashSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::archive::sha256;
use super::command::{cargo, output};
use super::release::{Release, VERSION};

/// A crate from crates.io that the binary is built from.
pub struct Crate {
    name: String,
    version: String,
    license: String,
    checksum: String,
    dir: PathBuf,
}

pub fn crates(root: &Path) -> Result<Vec<Crate>> {
    // Unlike `cargo metadata`, the tree only reflects the features that the binary enables.
    let args = ["tree", "--locked", "--package=ferroplane", "--edges=normal", "--prefix=none"];
    let tree = output(cargo(root).args(args))?;
    let used: HashSet<Vec<&str>> = tree.lines().map(|l| l.split(' ').take(2).collect()).collect();
    let args = ["metadata", "--locked", "--format-version=1", "--filter-platform=host-tuple"];
    let metadata: Value = serde_json::from_str(&output(cargo(root).args(args))?)?;
    let lock = fs::read_to_string(root.join("Cargo.lock"))?;
    let mut crates = Vec::new();
    for package in metadata["packages"].as_array().into_iter().flatten() {
        let [name, version, license, manifest] = ["name", "version", "license", "manifest_path"]
            .map(|field| package[field].as_str().unwrap_or_default());
        if package["source"].is_null() || !used.contains(&vec![name, &format!("v{version}")]) {
            continue;
        }
        let entry = lock.split_once(&format!("name = \"{name}\"\nversion = \"{version}\"\n"));
        let checksum =
            entry.and_then(|(_, rest)| rest.split_once("checksum = \"")?.1.split('"').next());
        crates.push(Crate {
            name: name.into(),
            version: version.into(),
            // Older crates write `MIT/Apache-2.0`.
            license: license.replace(" / ", "/").replace('/', " OR "),
            checksum: checksum.with_context(|| format!("find the checksum of {name}"))?.into(),
            dir: Path::new(manifest).with_file_name(""),
        });
    }
    crates.sort_by_key(|c| (c.name.clone(), c.version.clone()));
    Ok(crates)
}

pub fn document(
    release: &Release,
    binary: &Path,
    crates: &[Crate],
    libraries: &[String],
) -> Result<Vec<u8>> {
    let hashes = |hash: &str| json!([{"alg": "SHA-256", "content": hash}]);
    let mut components: Vec<Value> = Vec::new();
    for Crate { name, version, license, checksum, .. } in crates {
        let purl = format!("pkg:cargo/{name}@{}", version.replace('+', "%2B"));
        components.push(json!({
            "type": "library", "bom-ref": purl, "purl": purl, "name": name, "version": version,
            "licenses": [{"expression": license}], "hashes": hashes(checksum),
        }));
    }
    for path in libraries {
        let mut component = json!({
            "type": "library", "bom-ref": path, "name": path, "hashes": hashes(&sha256(&fs::read(path)?)),
            "description": "A system library in the container image",
        });
        if let Some(purl) = debian_package(path) {
            component["purl"] = purl.into();
        }
        components.push(component);
    }
    let references: Vec<&Value> = components.iter().map(|c| &c["bom-ref"]).collect();
    let program = json!({
        "type": "application", "bom-ref": "ferroplane", "name": "ferroplane", "version": VERSION,
        "licenses": [{"expression": "Apache-2.0"}], "hashes": hashes(&sha256(&fs::read(binary)?)),
    });
    Ok(serde_json::to_vec_pretty(&json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"timestamp": release.date, "component": program},
        "components": components,
        "dependencies": [{"ref": "ferroplane", "dependsOn": references}],
    }))?)
}

/// Returns the package URL of the Debian package that contains a file, for vulnerability scanners.
fn debian_package(path: &str) -> Option<String> {
    let owner = output(Command::new("dpkg-query").args(["--search", &format!("*{path}")])).ok()?;
    let package = owner.lines().rfind(|line| !line.starts_with("diversion"))?.split(": ").next()?;
    let format = "--showformat=pkg:deb/debian/${Package}@${Version}";
    let purl = output(Command::new("dpkg-query").args(["--show", format, package])).ok()?;
    Some(purl.replace('+', "%2B"))
}

/// Concatenates the license files of the crates. Identical texts appear once.
pub fn licenses(crates: &[Crate]) -> Result<Vec<u8>> {
    let (mut text, mut seen) = (String::new(), HashSet::new());
    for Crate { name, version, license, dir, .. } in crates {
        text.push_str(&format!("==== {name} {version} ({license})\n\n"));
        let paths: BTreeSet<PathBuf> =
            fs::read_dir(dir)?.map(|e| Ok(e?.path())).collect::<Result<_>>()?;
        for path in paths.iter().filter(|path| is_license(path)) {
            let content = String::from_utf8_lossy(&fs::read(path)?).into_owned();
            if seen.insert(content.clone()) {
                text.push_str(&format!("{content}\n"));
            }
        }
    }
    Ok(text.into())
}

fn is_license(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy().to_uppercase();
    path.is_file() && ["LICENSE", "COPYING", "NOTICE"].iter().any(|start| name.starts_with(start))
}
