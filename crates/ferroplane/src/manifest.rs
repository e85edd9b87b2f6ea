//! `ferroplane storage-manifest`: describes what this binary writes to a store.
//!
//! The manifest is derived from the built-in resources and the bootstrap plan. No file or store is
//! read.

use std::collections::BTreeMap;
use std::io::Write;

use anyhow::{Context, Result};
use clap::{Arg, ArgMatches, Command};
use fp_base::Gr;
use fp_kcp::api::{ApiExportSpec, parse_field};
use fp_kcp::bootstrap::{self, WriteKind};
use fp_kcp::names::group;
use fp_object::meta::Meta;
use fp_object::{Object, Value};
use fp_roll::manifest::{FORMAT, Manifest, Program, StorageFormat, VERSION, hash};

use crate::flags::{self, Args};
use crate::options::Options;
use crate::version;

const JSON: &str = "json";
const PROTOBUF: &str = "protobuf";
const CRDS: &str = "customresourcedefinitions.apiextensions.k8s.io";
const SCHEMAS: &str = "apiresourceschemas.apis.kcp.io";
const EXPORTS: &str = "apiexports.apis.kcp.io";
/// Resources whose bootstrap objects depend on flags (the shard's URLs) or on the date.
const VARIABLE_RESOURCES: [&str; 2] = ["shards.core.kcp.io", "configmaps"];

pub fn command() -> Command {
    Command::new("storage-manifest")
        .about("Prints how this version stores objects, for comparison with other versions")
        .arg(
            Arg::new("output")
                .short('o')
                .long("output")
                .value_parser(["text", "json"])
                .default_value("text")
                .help("The output format"),
        )
}

pub fn run(args: &ArgMatches) -> Result<()> {
    let manifest = manifest()?;
    let text = match args.get_one::<String>("output").map(String::as_str) {
        Some("json") => format!("{}\n", serde_json::to_string_pretty(&manifest)?),
        _ => format_text(&manifest),
    };
    std::io::stdout().lock().write_all(text.as_bytes()).context("print the manifest")
}

/// Formats the manifest in columns, with one line per entry.
fn format_text(manifest: &Manifest) -> String {
    let mut out = format!("{}\ntable     {}\n", manifest.program, manifest.table);
    let mut line = |category: &str, name: &str, value: &str| {
        out.push_str(&format!("{category:<9} {name} {value}\n"));
    };
    for (name, codec) in &manifest.resources {
        line("resource", name, &codec.to_string());
    }
    manifest.schemas.iter().for_each(|(name, hash)| line("schema", name, hash));
    manifest.objects.iter().for_each(|(name, hash)| line("object", name, hash));
    out
}

/// Builds the manifest for a server with default flags.
pub fn manifest() -> Result<Manifest> {
    let mut manifest = Manifest {
        format: FORMAT.into(),
        version: VERSION,
        program: Program { kind: "ferroplane".into(), version: version::GIT_VERSION.into() },
        table: fp_store_sql::TABLE_VERSION,
        resources: builtins(),
        schemas: BTreeMap::new(),
        objects: BTreeMap::new(),
    };
    let (mut schemas, mut exports) = (BTreeMap::new(), Vec::new());
    let levels = bootstrap::plan(&default_bootstrap_config()?, &|_, _, _, _| None);
    let writes = levels.into_iter().flat_map(|level| level.writes);
    for write in writes.filter(|write| write.kind == WriteKind::Create) {
        let (gr, object) = (write.gvr.gr().to_string(), write.object);
        match gr.as_str() {
            CRDS => {
                let (name, codec) =
                    custom_resource_codec(&object).context("invalid embedded CRD")?;
                manifest.resources.insert(name, codec);
                manifest.schemas.insert(object.name().to_owned(), hash(&object));
            }
            SCHEMAS => {
                manifest.schemas.insert(object.name().to_owned(), hash(&object));
                schemas.insert(object.name().to_owned(), object);
            }
            variable_resource if VARIABLE_RESOURCES.contains(&variable_resource) => {}
            _ => {
                let namespace = object.namespace();
                let slash = if namespace.is_empty() { "" } else { "/" };
                let path = format!("{}/{gr}/{namespace}{slash}{}", write.cluster, object.name());
                manifest.objects.insert(path, hash(&object));
                if gr == EXPORTS {
                    exports.push(object);
                }
            }
        }
    }
    for export in exports {
        let spec: ApiExportSpec = parse_field(&export, "spec");
        for resource in spec.resources {
            let schema = schemas
                .get(&resource.schema)
                .context("an embedded export refers to a missing schema")?;
            let (name, codec) = custom_resource_codec(schema).context("invalid embedded schema")?;
            manifest.resources.insert(name, codec);
        }
    }
    Ok(manifest)
}

/// Returns the codec of each built-in resource that is stored.
fn builtins() -> BTreeMap<String, StorageFormat> {
    let stored = fp_builtin::resources()
        .iter()
        .filter(|info| info.verbs.contains(&"get") && fp_builtin::stored_as(info).is_none());
    let row = |info: &std::sync::Arc<fp_schema::ResourceInfo>| {
        let codec = if &*info.gr.group == group::APIEXTENSIONS { JSON } else { PROTOBUF };
        let version = fp_builtin::stored_gv(info).version.to_string();
        (info.gr.to_string(), StorageFormat { version, codec: codec.into() })
    };
    stored.map(row).collect()
}

/// Returns the name and codec of the resource that a CRD or APIResourceSchema defines.
fn custom_resource_codec(definition: &Object) -> Option<(String, StorageFormat)> {
    let plural = definition.text(&["spec", "names", "plural"])?;
    let gr = Gr::new(definition.text(&["spec", "group"])?, plural);
    let versions = definition.at(&["spec", "versions"])?.as_array()?;
    let storage = versions.iter().find(|version| version["storage"] == true)?;
    let version = storage.get("name").and_then(Value::as_str)?.to_owned();
    Some((gr.to_string(), StorageFormat { version, codec: JSON.into() }))
}

/// Returns the bootstrap config for default flags. The URLs are empty, because no hashed object
/// contains them.
fn default_bootstrap_config() -> Result<bootstrap::Config> {
    let matches = flags::command().try_get_matches_from(["start"])?;
    let (options, _) = Options::from_flags(&Args(&matches))?;
    Ok(bootstrap::Config {
        shard_name: "root".into(),
        base_url: String::new(),
        external_url: String::new(),
        virtual_workspace_url: String::new(),
        batteries: options.batteries.into_iter().collect(),
        home_creator_groups: options.home_creator_groups,
        now: String::new(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use fp_roll::manifest::{differences, for_kcp_version, parse};

    #[test]
    fn manifest_is_deterministic_and_round_trips() {
        let printed = serde_json::to_vec_pretty(&manifest().unwrap()).unwrap();
        let read = parse(&printed).unwrap();
        assert_eq!(read, manifest().unwrap());
        assert_eq!(differences(&read, &manifest().unwrap()), []);
    }

    /// Pins the storage format of each resource, and the number of schemas and objects. If this
    /// output changes, the new version cannot share a store with older ones.
    #[test]
    fn storage_formats_are_pinned() {
        let Manifest { table, resources, schemas, objects, .. } = manifest().unwrap();
        let mut lines: String = resources.iter().map(|(name, c)| format!("{name} {c}\n")).collect();
        lines.push_str(&format!(
            "table {table}, {} schemas, {} objects\n",
            schemas.len(),
            objects.len()
        ));
        expect_test::expect![[r#"
            apibindings.apis.kcp.io v1alpha2 in json
            apiconversions.apis.kcp.io v1alpha1 in json
            apiexportendpointslices.apis.kcp.io v1alpha1 in json
            apiexports.apis.kcp.io v1alpha2 in json
            apiresourceschemas.apis.kcp.io v1alpha1 in json
            certificatesigningrequests.certificates.k8s.io v1 in protobuf
            clustercachedresourceendpointslices.cache.kcp.io v1alpha1 in json
            clustercachedresources.cache.kcp.io v1alpha1 in json
            clusterrolebindings.rbac.authorization.k8s.io v1 in protobuf
            clusterroles.rbac.authorization.k8s.io v1 in protobuf
            configmaps v1 in protobuf
            customresourcedefinitions.apiextensions.k8s.io v1beta1 in json
            events v1 in protobuf
            leases.coordination.k8s.io v1 in protobuf
            logicalclusterdumps.migration.kcp.io v1alpha1 in json
            logicalclustermigrations.migration.kcp.io v1alpha1 in json
            logicalclusters.core.kcp.io v1alpha1 in json
            mutatingadmissionpolicies.admissionregistration.k8s.io v1beta1 in protobuf
            mutatingadmissionpolicybindings.admissionregistration.k8s.io v1beta1 in protobuf
            mutatingwebhookconfigurations.admissionregistration.k8s.io v1 in protobuf
            namespaces v1 in protobuf
            partitions.topology.kcp.io v1alpha1 in json
            partitionsets.topology.kcp.io v1alpha1 in json
            resourcequotas v1 in protobuf
            rolebindings.rbac.authorization.k8s.io v1 in protobuf
            roles.rbac.authorization.k8s.io v1 in protobuf
            secrets v1 in protobuf
            serviceaccounts v1 in protobuf
            shards.core.kcp.io v1alpha1 in json
            validatingadmissionpolicies.admissionregistration.k8s.io v1 in protobuf
            validatingadmissionpolicybindings.admissionregistration.k8s.io v1 in protobuf
            validatingwebhookconfigurations.admissionregistration.k8s.io v1 in protobuf
            workspaceauthenticationconfigurations.tenancy.kcp.io v1alpha1 in json
            workspaces.tenancy.kcp.io v1alpha1 in json
            workspacetypes.tenancy.kcp.io v1alpha1 in json
            table 1, 20 schemas, 184 objects
        "#]]
        .assert_eq(&lines);
        assert!(objects.keys().all(|path| !path.contains("shards.core.kcp.io/root")));
    }

    /// Compares the manifest with the Go kcp build that our assets come from, and with the
    /// preceding release.
    #[test]
    fn differences_from_go_kcp() {
        let check = |version: &str, expect: expect_test::Expect| {
            let go_manifest = for_kcp_version(&format!("kcp version {version}")).unwrap();
            let found = differences(&go_manifest, &manifest().unwrap());
            let text: String = found.iter().map(|d| format!("{}\n", d.subject)).collect();
            expect.assert_eq(&text);
        };
        check("v1.36.0+kcp-v0.32.0-162-gdac74f5955f1d4", expect_test::expect![[""]]);
        check(
            "v1.36.0+kcp-v0.32.3",
            expect_test::expect![[r#"
                resource cachedresourceendpointslices.cache.kcp.io
                resource cachedresources.cache.kcp.io
                resource clustercachedresourceendpointslices.cache.kcp.io
                resource clustercachedresources.cache.kcp.io
                schema apiexportendpointslices.apis.kcp.io
                schema apiresourceschemas.apis.kcp.io
                schema cachedresourceendpointslices.cache.kcp.io
                schema cachedresources.cache.kcp.io
                schema clustercachedresourceendpointslices.cache.kcp.io
                schema clustercachedresources.cache.kcp.io
                schema v250920-de0c8484d.cachedresources.cache.kcp.io
                schema v250920-de0c8484d.clustercachedresources.cache.kcp.io
                schema v260407-65ee8229a.cachedresourceendpointslices.cache.kcp.io
                schema v260428-f702a24c5.workspacetypes.tenancy.kcp.io
                schema v260519-96f2749.workspacetypes.tenancy.kcp.io
                schema v260604-70219e163.logicalclusterdumps.migration.kcp.io
                schema v260604-70219e163.logicalclustermigrations.migration.kcp.io
                schema v260702-7381341f5.logicalclusterdumps.migration.kcp.io
                schema v260702-7381341f5.logicalclustermigrations.migration.kcp.io
                schema v260804-b35f3bb61.clustercachedresourceendpointslices.cache.kcp.io
                object root/apiexports.apis.kcp.io/cache.kcp.io
                object root/apiexports.apis.kcp.io/migration.kcp.io
                object root/apiexports.apis.kcp.io/tenancy.kcp.io
                object system:admin/clusterroles.rbac.authorization.k8s.io/system:kcp:external-logical-cluster-admin
            "#]],
        );
    }
}
