//! The `api-provider` scenario: one workspace exports an API, and another one binds it.

use fp_base::ClusterPath;
use fp_object::yaml;

use super::runner::{Runner, describe};
use crate::binding::{self, API_BINDINGS, API_EXPORTS};
use crate::client::Resource;

const SCHEMAS: Resource = Resource("apis.kcp.io", "v1alpha1", "apiresourceschemas");
const COWBOYS: Resource = Resource("wildwest.dev", "v1alpha1", "cowboys");

const SCHEMA: &str = "
apiVersion: apis.kcp.io/v1alpha1
kind: APIResourceSchema
metadata: {name: today.cowboys.wildwest.dev}
spec:
  group: wildwest.dev
  scope: Namespaced
  names: {plural: cowboys, singular: cowboy, shortNames: [cb], kind: Cowboy, listKind: CowboyList}
  versions:
  - name: v1alpha1
    served: true
    storage: true
    subresources: {status: {}}
    schema:
      type: object
      description: An example resource from kubectl kcp quickstart.
      properties:
        spec:
          type: object
          properties:
            intent: {type: string, description: What the cowboy plans to do.}
        status:
          type: object
          properties:
            result: {type: string, description: What the cowboy has achieved.}
";

const EXPORT: &str = "
apiVersion: apis.kcp.io/v1alpha2
kind: APIExport
metadata: {name: cowboys}
spec:
  resources:
  - {group: wildwest.dev, name: cowboys, schema: today.cowboys.wildwest.dev, storage: {crd: {}}}
";

/// The sample object, indented to fit into the summary.
const SAMPLE: &str = "
    apiVersion: wildwest.dev/v1alpha1
    kind: Cowboy
    metadata:
      name: john-wayne
      namespace: default
    spec:
      intent: good
";

/// Runs the scenario and returns the path of the consumer workspace.
pub fn run(runner: &mut Runner<'_>, with_samples: bool) -> anyhow::Result<ClusterPath> {
    let prefix = runner.prefix;
    let org = runner.start("api-provider", if with_samples { 7 } else { 6 })?;
    let provider = runner.workspace_step("service provider", &org, "provider")?;
    runner.step("Applying APIResourceSchema", |r| apply(r, &provider, SCHEMAS, SCHEMA))?;
    runner.step("Applying APIExport", |r| apply(r, &provider, API_EXPORTS, EXPORT))?;
    let consumer = runner.workspace_step("consumer", &org, "consumer")?;
    runner.step("Creating APIBinding in consumer workspace", |r| bind(r, &provider, &consumer))?;
    let create_sample = if with_samples {
        let title = format!("Applying sample Cowboy resource in \"{prefix}-consumer\"");
        runner.step(&title, |r| apply(r, &consumer, COWBOYS, SAMPLE))?;
        String::new()
    } else {
        // A shell only recognizes the closing EOF if it is not indented.
        format!("\n    kubectl apply -f - <<EOF{SAMPLE}EOF")
    };
    let summary = format!(
        "
        +-- {prefix}-provider (universal) - service provider
        |   +-- APIResourceSchema: today.cowboys.wildwest.dev
        |   +-- APIExport: cowboys
        +-- {prefix}-consumer (universal) - API consumer
            +-- APIBinding: cowboys -> {provider}:cowboys

  Try it out:
    kubectl ws :{consumer}{create_sample}
    kubectl get cowboys"
    );
    runner.finish(&summary, "--cleanup")?;
    Ok(consumer)
}

fn apply(
    runner: &mut Runner<'_>,
    workspace: &ClusterPath,
    resource: Resource,
    manifest: &str,
) -> anyhow::Result<()> {
    let (object, _) = yaml::decode_value(manifest.as_bytes())?;
    let created = runner.create(workspace, resource, &object)?;
    let outcome = if created { "created" } else { "already exists" };
    Ok(writeln!(runner.out, "  {} {outcome}", describe(&object))?)
}

fn bind(
    runner: &mut Runner<'_>,
    provider: &ClusterPath,
    consumer: &ClusterPath,
) -> anyhow::Result<()> {
    let object = binding::object("cowboys", provider, "cowboys", &[]);
    let created = runner.create(consumer, API_BINDINGS, &object)?;
    let fetch = || runner.client.get(consumer, API_BINDINGS, "cowboys");
    runner.deadline.poll(fetch, binding::Binding::is_bound)?.check_bound(runner.deadline)?;
    let outcome = if created { "created and bound" } else { "already exists" };
    Ok(writeln!(runner.out, "  {} {outcome}", describe(&object))?)
}
