//! Builds the container image as an OCI image layout in a tar archive, without a daemon.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::archive::{Archive, gzip, sha256};
use super::command::output;
use super::release::{REPOSITORY, Release, VERSION};

const NAME: &str = "ghcr.io/ferroplane/ferroplane";
/// The user that distroless images call `nonroot`.
const USER: u64 = 65532;
const PROGRAM: &str = "/usr/bin/ferroplane";
const DATA: &str = "/data";
const MANIFEST_TYPE: &str = "application/vnd.oci.image.manifest.v1+json";

/// Returns the paths of the dynamic loader and the shared libraries that a binary needs.
pub fn libraries(binary: &Path) -> Result<Vec<String>> {
    let listing = output(Command::new("ldd").arg(binary))?;
    ensure!(!listing.contains("not found"), "a library is missing:\n{listing}");
    let mut paths: Vec<String> =
        listing.split_whitespace().filter(|word| word.starts_with('/')).map(Into::into).collect();
    paths.sort();
    Ok(paths)
}

pub fn layout(release: &Release, binary: &Path, libraries: &[String]) -> Result<Vec<u8>> {
    let files = root_file_system(release, binary, libraries)?;
    let mut layout = Archive::new("", release.unix_secs);
    let mut add_blob = |media_type: &str, data: Vec<u8>| {
        let (hash, size) = (sha256(&data), data.len());
        let path = format!("blobs/sha256/{hash}");
        layout.file(&path, data);
        (json!({"mediaType": media_type, "digest": format!("sha256:{hash}"), "size": size}), path)
    };
    let config = config(release, &sha256(&files)).to_string();
    let (config, config_path) = add_blob("application/vnd.oci.image.config.v1+json", config.into());
    let (layer, layer_path) =
        add_blob("application/vnd.oci.image.layer.v1.tar+gzip", gzip(&files)?);
    let manifest = json!({"schemaVersion": 2, "mediaType": MANIFEST_TYPE, "config": config, "layers": [layer]});
    let (mut manifest, _) = add_blob(MANIFEST_TYPE, manifest.to_string().into());

    let reference = format!("{NAME}:{VERSION}");
    manifest["platform"] = json!({"os": "linux", "architecture": release.arch});
    manifest["annotations"] = json!({"org.opencontainers.image.ref.name": VERSION, "io.containerd.image.name": reference});
    let media_type = "application/vnd.oci.image.index.v1+json";
    for (name, document) in [
        ("oci-layout", json!({"imageLayoutVersion": "1.0.0"})),
        (
            "index.json",
            json!({"schemaVersion": 2, "mediaType": media_type, "manifests": [manifest]}),
        ),
        // `docker load` and crane read this file instead of the index.
        (
            "manifest.json",
            json!([{"Config": config_path, "RepoTags": [reference], "Layers": [layer_path]}]),
        ),
    ] {
        layout.file(name, document.to_string().into());
    }
    layout.finish()
}

fn root_file_system(release: &Release, binary: &Path, libraries: &[String]) -> Result<Vec<u8>> {
    let mut files = Archive::new("", release.unix_secs);
    let libraries = libraries.iter().map(|path| (path.as_str(), Path::new(path)));
    for (path, source) in libraries.chain([(PROGRAM, binary)]) {
        files.program(path, fs::read(source)?);
        for (end, _) in path.match_indices('/').skip(1) {
            files.directory(&path[..end], 0);
        }
    }
    files.directory(DATA, USER);
    files.finish()
}

fn config(release: &Release, layer_hash: &str) -> Value {
    json!({
        "created": release.date,
        "os": "linux",
        "architecture": release.arch,
        "config": {
            "User": format!("{USER}:{USER}"),
            "Entrypoint": [PROGRAM],
            "Cmd": ["start", format!("--root-directory={DATA}/ferroplane")],
            // A command without `--root-directory` then also keeps its files in the volume.
            "WorkingDir": DATA,
            "Env": ["PATH=/usr/bin", format!("FERROPLANE_IMAGE_USER={USER}")],
            "Volumes": {DATA: {}},
            "ExposedPorts": {"6443/tcp": {}},
            "Labels": {
                "org.opencontainers.image.title": "Ferroplane",
                "org.opencontainers.image.version": VERSION,
                "org.opencontainers.image.revision": release.commit.as_deref().unwrap_or_default(),
                "org.opencontainers.image.source": REPOSITORY,
                "org.opencontainers.image.licenses": "Apache-2.0",
            },
        },
        "rootfs": {"type": "layers", "diff_ids": [format!("sha256:{layer_hash}")]},
    })
}
