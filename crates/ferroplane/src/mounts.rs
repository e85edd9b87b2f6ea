//! Mounts virtual workspaces and external backends under `/services/`.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use fp_http::{ExternalBackend, Mount, Mounts};
use fp_informer::Informer;
use fp_kcp::indexes::Indexes;
use fp_net::{CertAndKey, Upstream};
use fp_verbs::Surface;
use fp_virtual::lifecycle::{self, Lifecycle};
use fp_virtual::{api_export, schemas};
use http::HeaderName;
use serde::Deserialize;
use tracing::warn;

use crate::config_file;
use crate::options::Options;

/// An entry of kcp-front-proxy's mapping file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Mapping {
    path: String,
    backend: String,
    backend_server_ca: Option<PathBuf>,
    proxy_client_cert: Option<PathBuf>,
    proxy_client_key: Option<PathBuf>,
    user_header: Option<String>,
    group_header: Option<String>,
    extra_header_prefix: Option<String>,
}

pub fn table(
    options: &Options,
    shard: &Arc<Surface>,
    informer: &Informer,
    indexes: &Indexes,
) -> Result<Mounts> {
    let mut mounts = Mounts::new(shard.clone());
    let lifecycle = |kind| {
        Mount::Virtual(lifecycle::workspace(kind, shard.clone(), informer, indexes.type_lookup()))
    };
    if options.run_virtual_workspaces {
        let exports = api_export::workspace(shard.clone(), informer, indexes);
        let schemas = schemas::workspace(shard.clone(), informer);
        mounts = mounts
            .with("/services/apiexport", Mount::Virtual(exports))
            .with("/services/apiresourceschema", Mount::PerCluster(schemas))
            .with("/services/initializingworkspaces", lifecycle(Lifecycle::Initializing))
            .with("/services/terminatingworkspaces", lifecycle(Lifecycle::Terminating));
    }
    let Some(file) = &options.mapping_file else { return Ok(mounts) };
    with_external(mounts, file)
        .with_context(|| format!("--miniproxy-mapping-file={}", file.display()))
}

fn with_external(mut mounts: Mounts, file: &Path) -> Result<Mounts> {
    for mapping in config_file::read::<Vec<Mapping>>(file)? {
        let path = &mapping.path;
        // A front proxy's mapping file routes these paths to the shard, which is this server.
        if matches!(path.trim_end_matches('/'), "" | "/clusters" | "/services") {
            warn!(path, "ignoring a mapping for a path that this server serves itself");
            continue;
        }
        ensure!(
            path.starts_with("/services/"),
            "{path}: only paths below /services/ can be mapped"
        );
        let backend = mapping.backend().with_context(|| path.clone())?;
        mounts = mounts.with(path, Mount::External(Box::new(backend)));
    }
    Ok(mounts)
}

impl Mapping {
    fn backend(&self) -> Result<ExternalBackend> {
        let read = |file: &Option<PathBuf>| {
            file.as_deref()
                .filter(|file| !file.as_os_str().is_empty())
                .map(config_file::read_referenced)
                .transpose()
        };
        let header = |name: &Option<String>, default| {
            HeaderName::try_from(name.as_deref().filter(|name| !name.is_empty()).unwrap_or(default))
        };
        let identity = match (read(&self.proxy_client_cert)?, read(&self.proxy_client_key)?) {
            (Some(chain), Some(key)) => Some(CertAndKey { chain, key }),
            (None, None) => None,
            _ => bail!("proxy_client_cert and proxy_client_key must be set together"),
        };
        let ca_bundle = read(&self.backend_server_ca)?.unwrap_or_default();
        Ok(ExternalBackend {
            upstream: Upstream::new(&self.backend, &ca_bundle, identity.as_ref())?,
            user_header: header(&self.user_header, "X-Remote-User")?,
            group_header: header(&self.group_header, "X-Remote-Group")?,
            extra_header_prefix: header(&self.extra_header_prefix, "X-Remote-Extra-")?,
        })
    }
}
