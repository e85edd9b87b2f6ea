//! Writes the manifests for krew, kubectl's plugin manager. It needs one per plugin.

use super::release::{REPOSITORY, Release, VERSION};

const PLUGINS: [(&str, &str); 3] = [
    ("ws", "Navigate Ferroplane and kcp workspaces"),
    ("create-workspace", "Create Ferroplane and kcp workspaces"),
    ("kcp", "Bind APIs and explain problems in workspaces"),
];

/// Returns the name and contents of each manifest.
pub fn manifests(release: &Release, archive_hash: &str) -> Vec<(String, Vec<u8>)> {
    let (stem, arch) = (release.file_stem(), release.arch);
    let manifest = |(name, summary): (&str, &str)| {
        let text = format!(
            "apiVersion: krew.googlecontainertools.github.com/v1alpha2
kind: Plugin
metadata:
  name: {name}
spec:
  version: v{VERSION}
  homepage: {REPOSITORY}
  shortDescription: {summary}
  description: {summary}. Run `kubectl {name} --help` for usage.
  platforms:
    - selector:
        matchLabels: {{os: linux, arch: {arch}}}
      uri: {REPOSITORY}/releases/download/v{VERSION}/{stem}.tar.gz
      sha256: {archive_hash}
      files:
        - {{from: {stem}/bin/ferroplane, to: .}}
        - {{from: {stem}/share/doc/ferroplane/LICENSE, to: .}}
      bin: ferroplane
"
        );
        (format!("krew-{name}.yaml"), text.into_bytes())
    };
    PLUGINS.map(manifest).into()
}
