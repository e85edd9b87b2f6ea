//! Warns about container settings that only cause trouble once the container is replaced.

use std::path::Path;

use rustix::fs::{AtFlags, CWD, StatxFlags, statx};

/// The image sets this variable to the user that it normally runs as.
const IMAGE_USER_ENV: &str = "FERROPLANE_IMAGE_USER";

/// Returns the warnings for a server whose keys, and maybe its store, are in `root_dir`.
pub fn warnings(root_dir: &Path, has_store: bool) -> Vec<String> {
    let Ok(image_user) = std::env::var(IMAGE_USER_ENV) else { return Vec::new() };
    let mut warnings = Vec::new();
    if rustix::process::geteuid().is_root() {
        warnings.push(format!(
            "running as root, which the server does not need; the image's user {image_user} will \
             not be able to read the files in {}",
            root_dir.display()
        ));
    }
    if has_store && mount_id(root_dir).is_some_and(|id| Some(id) == mount_id(Path::new("/"))) {
        warnings.push(format!(
            "{} is not on a volume, so all data is lost when the container is removed; mount a \
             volume at /data",
            root_dir.display()
        ));
    }
    warnings
}

fn mount_id(path: &Path) -> Option<u64> {
    let found = statx(CWD, path, AtFlags::empty(), StatxFlags::MNT_ID).ok()?;
    (found.stx_mask & StatxFlags::MNT_ID.bits() != 0).then_some(found.stx_mnt_id)
}
