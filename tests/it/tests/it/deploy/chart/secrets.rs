//! Tests the generated Secrets and the installation notes. One of our servers stands in for the
//! cluster.

use it::{Files, Server};
use serde_json::Value;

use super::pod::Pod;
use super::{HELMS, Release, helm, run, schemaless_crd, text};

fn apply_secrets(cluster: &Server, release: &Release) {
    let files = Files::default();
    let secrets = release.objects.iter().filter(|object| object["kind"] == "Secret");
    let file = files.write("secrets.json", &secrets.map(|s| s.to_string()).collect::<String>());
    cluster.kubectl_ok(&["apply", "--server-side", "--validate=false", "-f", &file]);
}

/// Starts a server that accepts all objects of the default values, but does nothing with them.
fn start_cluster() -> Server {
    let cluster = Server::start();
    for (group, kind) in [("apps", "Deployment"), ("", "Service"), ("", "PersistentVolumeClaim")] {
        let path = "/clusters/root/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
        let created = cluster.admin("POST", path, &schemaless_crd(group, kind));
        assert_eq!(created.code, 201, "{}", created.text());
    }
    cluster.kubectl_ok(&["wait", "--for=condition=Established", "crd", "--all"]);
    cluster
}

#[test]
fn upgrades_keep_the_generated_secrets() {
    let cluster = start_cluster();
    for binary in HELMS {
        let name = format!("ferroplane-{binary}");
        let upgrade = |flags: &[&str]| {
            let verb = ["upgrade", "--install", &name, "--output=json"];
            let mut command = helm(binary, &verb, "default", &[]);
            let output = run(command.args(flags).env("KUBECONFIG", cluster.kubeconfig()));
            let status: Value = serde_json::from_str(&output).expect("JSON");
            Release::parse(text(&status["manifest"]))
        };
        let installed = upgrade(&[]);
        assert_eq!(upgrade(&[]).objects, installed.objects);

        // A new name needs a new certificate and new pods, but the old kubeconfig still works.
        // This is a dry run, because Helm 3's patch for a Deployment does not work on a CRD.
        let renamed = upgrade(&["--set=externalHostname=new.example.com", "--dry-run=server"]);
        assert_ne!(renamed.pod_template()["metadata"], installed.pod_template()["metadata"]);
        assert_eq!(renamed.credential("sa.key"), installed.credential("sa.key"));
        let old = installed.credential("admin.kubeconfig").replace("127.0.0.1", "new.example.com");
        Pod::start(&renamed).kubectl(&old, &["get", "namespaces"]);
    }
}

#[test]
fn existing_secrets_render_the_same_objects_every_time() {
    let [first, second] = [(); 2].map(|()| Release::render("existing-secrets", &[]).objects);
    assert_eq!(first, second);
}

#[test]
fn the_notes_lead_to_a_working_kubeconfig() {
    let cluster = Server::start();
    let generated = Release::render("default", &[]);
    for overrides in [&[][..], &["certificates.certManager.enabled=true"]] {
        let mut release = Release::render("default", overrides);
        if !overrides.is_empty() {
            // Do cert-manager's work.
            let mut secret = generated.named("Secret", "ferroplane-tls").clone();
            secret["metadata"]["name"] = release.first("Certificate")["spec"]["secretName"].clone();
            release.objects.push(secret);
        }
        apply_secrets(&cluster, &release);
        let verb = ["install", "ferroplane", "--dry-run=client"];
        let output = run(&mut helm("helm4", &verb, "default", overrides));
        let (_, notes) = output.split_once("\nNOTES:\n").expect("notes");

        let (pod, dir) = (Pod::start(&release), tempfile::tempdir().expect("create a directory"));
        // The test has no rollouts, and reaches the pod without port forwarding.
        let server = format!(" --server=https://127.0.0.1:{}/clusters/root", pod.port);
        let script: Vec<String> = (notes.lines().filter_map(|line| line.strip_prefix("  ")))
            .filter(|line| !line.contains(" rollout ") && !line.contains(" port-forward "))
            .map(|line| {
                line.replace(" get workspacetypes", &format!("{server} get workspacetypes"))
            })
            .collect();
        let (output, code) = cluster.shell(&script.join(" && "), dir.path(), &[]);
        assert!(code == 0 && output.contains("universal"), "{script:?}: {output}");
    }
}
