//! Tests the files of a release. `make test` packages the debug build for this, and `make
//! dist-test` sets `DIST` to a real release.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use it::{TIMEOUT, release_dir, tool};
use serde_json::Value;
use tempfile::TempDir;

/// Runs a shell script in `dir`, with the release in `$DIST`. Returns its output and success.
fn shell(dir: &Path, script: &str) -> (String, bool) {
    let mut command = Command::new("bash");
    command.args(["-ec", &format!("exec 2>&1; {script}")]).current_dir(dir);
    command.env("DIST", release_dir()).env("TOOLS", tool("kubectl").with_file_name(""));
    let output = command.env("HOME", dir).env_remove("KUBECONFIG").output().expect("run bash");
    (String::from_utf8_lossy(&output.stdout).into_owned(), output.status.success())
}

#[track_caller]
fn shell_ok(dir: &Path, script: &str) -> String {
    let (output, succeeded) = shell(dir, script);
    assert!(succeeded, "{script}\n{output}");
    output
}

#[test]
fn archive_installs_programs_completions_and_manuals() {
    let dir = TempDir::new().expect("create a directory");
    let run =
        |script: &str| shell_ok(dir.path(), &format!("PATH=$PWD/p/bin:$TOOLS:$PATH; {script}"));
    run("(cd $DIST && sha256sum --check SHA256SUMS) && sh $DIST/install.sh p");
    assert!(run("ferroplane version").starts_with("Ferroplane "));
    assert!(!run("readelf --sections p/bin/ferroplane").contains(".symtab"));
    run("grep -q 'etcd.-servers' p/share/man/man1/ferroplane-start.1");
    run("grep -q 'as.-group' p/share/man/man1/kubectl-kcp.1");
    run("test -f p/share/doc/ferroplane/docs/guide/README.md");
    let complete = "source p/share/bash-completion/completions/ferroplane; \
        COMP_WORDS=(ferroplane start --bind-a) COMP_CWORD=2; \
        _ferroplane ferroplane --bind-a start; echo $COMPREPLY";
    assert_eq!(run(complete), "--bind-address\n");
    // Completion must also work without a kubeconfig.
    assert!(run("kubectl __complete kcp wh 2>/dev/null").starts_with("why\t"));
    assert!(run("kubectl __complete ws tr 2>/dev/null").starts_with("tree\t"));
    assert!(run("kubectl __complete create-workspace --en 2>/dev/null").starts_with("--enter\t"));
    run("helm3 lint $DIST/ferroplane-*.tgz --set externalHostname=kcp.example.com");
    run("grep -q \"$(sha256sum <$(ls $DIST/*.tar.gz) | cut -d' ' -f1)\" $DIST/krew-ws.yaml");
    run("grep -q pkg:cargo/rustls@ $DIST/*.cdx.json");
}

#[test]
fn truncated_archive_installs_nothing() {
    let dir = TempDir::new().expect("create a directory");
    shell_ok(
        dir.path(),
        "cp $DIST/{install.sh,SHA256SUMS,*.tar.gz} . && truncate -s -100 *.tar.gz",
    );
    let (output, succeeded) = shell(dir.path(), "sh install.sh p");
    assert!(!succeeded && output.contains("is truncated or damaged"), "{output}");
    assert!(!dir.path().join("p").exists());
}

#[test]
fn image_serves_unprivileged_with_a_read_only_root() {
    let Some(image) = Image::unpack() else { return };
    let files = shell_ok(image.0.path(), "cd root && find . -type f");
    assert!(files.lines().all(|f| f.contains(".so") || f == "./usr/bin/ferroplane"), "{files}");

    let started = Instant::now();
    let container = image.run(image.config("/User"), READ_ONLY_WITH_VOLUME);
    let log = image.wait_for_log("\"ready\"");
    let elapsed = started.elapsed();
    println!("the image was ready after {elapsed:?}");
    // Only a real release has to be fast.
    assert!(std::env::var_os("DIST").is_none() || elapsed < Duration::from_secs(1));
    assert!(!log.contains("running as root") && !log.contains("not on a volume"), "{log}");
    let kubectl = format!(
        "nsenter --net --target {} $TOOLS/kubectl --kubeconfig volume/ferroplane/admin.kubeconfig",
        container.0.id()
    );
    shell_ok(image.0.path(), &format!("{kubectl} create configmap hello"));
}

#[test]
fn image_explains_a_missing_volume_and_the_wrong_user() {
    let Some(image) = Image::unpack() else { return };
    let container = image.run(image.config("/User"), "mount -o remount,bind,ro root");
    image.wait_for_log("mount a writable volume there");
    drop(container);
    let _container = image.run("0:0".into(), "true");
    let log = image.wait_for_log("\"ready\"");
    assert!(log.contains("running as root") && log.contains("is not on a volume"), "{log}");
}

const READ_ONLY_WITH_VOLUME: &str =
    "mount -o remount,bind,ro root && mount --bind volume root/data";

/// The unpacked image: its layout, its files in `root`, and an empty `volume`.
struct Image(TempDir);

struct Container(Child);

impl Drop for Container {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Image {
    /// Returns `None` if this user cannot create namespaces.
    fn unpack() -> Option<Self> {
        let image = Self(TempDir::new().expect("create a directory"));
        if !shell(image.0.path(), "unshare --mount --net true").1 {
            it::report_skipped("the permission to run the image in its own namespaces");
            return None;
        }
        shell_ok(image.0.path(), "tar -xf $DIST/*.oci.tar");
        let layer = image.blob(&image.manifest()["layers"][0]);
        let script =
            format!("mkdir root; tar -xf {} -C root; cp -a root/data volume", layer.display());
        shell_ok(image.0.path(), &script);
        Some(image)
    }

    fn blob(&self, descriptor: &Value) -> PathBuf {
        let digest = descriptor["digest"].as_str().expect("a digest");
        self.0.path().join("blobs").join(digest.replace(':', "/"))
    }

    fn manifest(&self) -> Value {
        read_json(&self.blob(&read_json(&self.0.path().join("index.json"))["manifests"][0]))
    }

    /// Returns a setting as shell words.
    fn config(&self, pointer: &str) -> String {
        let config = read_json(&self.blob(&self.manifest()["config"]));
        let value = config["config"].pointer(pointer).expect("a setting");
        let words = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
        words.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(" ")
    }

    /// Starts the default command as a container runtime would, in its own mount and network
    /// namespaces. Only the loopback interface exists there.
    fn run(&self, user: String, mounts: &str) -> Container {
        let [env, entrypoint, args] = ["/Env", "/Entrypoint", "/Cmd"].map(|p| self.config(p));
        let script = format!(
            "ip link set lo up && mount --bind root root && {mounts} && \
             exec env -i {env} $(command -v chroot) --userspec={user} root {entrypoint} {args}"
        );
        let log = fs::File::create(self.0.path().join("log")).expect("create the log");
        let mut command = Command::new("unshare");
        command.args(["--mount", "--net", "sh", "-c", &script]).current_dir(self.0.path());
        Container(command.stdout(Stdio::null()).stderr(log).spawn().expect("run unshare"))
    }

    fn wait_for_log(&self, text: &str) -> String {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let log = fs::read_to_string(self.0.path().join("log")).expect("read the log");
            if log.contains(text) {
                return log;
            }
            assert!(Instant::now() < deadline, "the log lacks {text:?}:\n{log}");
            std::thread::sleep(Duration::from_millis(5));
        }
    }
}

fn read_json(path: &Path) -> Value {
    serde_json::from_slice(&fs::read(path).expect("read a file of the image")).expect("JSON")
}
