//! Runs exec credential plugins, such as kubelogin.
//!
//! The protocol and most error messages follow client-go (`plugin/pkg/client/auth/exec/exec.go`).
//! Errors never quote a plugin's output or a parser's message about it, because both may contain
//! credentials.

use std::env;
use std::io::{self, IsTerminal as _, Read as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::credential::{ClientPem, Credential};
use crate::kubeconfig::{ConfigEntry, scalar_text};

const V1: &str = "client.authentication.k8s.io/v1";
const V1BETA1: &str = "client.authentication.k8s.io/v1beta1";
/// The maximum size of a plugin's output. A token or a certificate chain is far smaller.
const OUTPUT_BYTES_MAX: u64 = 1 << 20;

/// The `exec` section of a kubeconfig user.
#[derive(Clone, Debug)]
pub struct Plugin {
    api_version: String,
    command: PathBuf,
    args: Vec<String>,
    env: Vec<(String, String)>,
    install_hint: String,
    interactive_mode: InteractiveMode,
    /// The description of the cluster, if the plugin asks for it.
    cluster: Option<Value>,
}

/// A failure to get credentials from a plugin.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("exec plugin cannot support interactive mode: standard input is not a terminal")]
    NoTerminal,
    #[error("exec: executable {} not found{}", .command.display(), format_hint(.hint))]
    NotFound { command: PathBuf, hint: String },
    #[error("exec: run {}: {source}", .command.display())]
    Run { command: PathBuf, source: io::Error },
    #[error("exec: executable {} failed with exit code {code}", .command.display())]
    Failed { command: PathBuf, code: i32 },
    #[error(
        "exec plugin is configured to use API version {configured}, plugin returned version {returned}"
    )]
    Version { configured: String, returned: String },
    #[error("exec plugin {0}")]
    Output(&'static str),
}

impl Plugin {
    /// Reads the `exec` section of the user `name`. If it is invalid, returns all its problems.
    pub fn from_config(name: &str, exec: &ConfigEntry) -> Result<Self, Vec<String>> {
        let list = |field| exec.fields.get(field).and_then(Value::as_array).into_iter().flatten();
        let missing = |field| {
            format!("{field} must be specified for {name} to use exec authentication plugin")
        };
        let mut problems = Vec::new();
        let command = match exec.text("command") {
            path if path.contains('/') => exec.dir().join(path),
            program => program.into(),
        };
        if command.as_os_str().is_empty() {
            problems.push(missing("command"));
        }
        let api_version = exec.text("apiVersion");
        match api_version.as_str() {
            V1 | V1BETA1 => {}
            "" => problems.push(missing("apiVersion")),
            other => problems.push(format!("exec plugin: invalid apiVersion {other:?}")),
        }
        let env: Vec<_> = list("env")
            .map(|v| (scalar_text(v.get("name")), scalar_text(v.get("value"))))
            .collect();
        if env.iter().any(|(name, _)| name.is_empty()) {
            problems.push(missing("env variable name"));
        }
        let interactive_mode = match exec.text("interactiveMode").as_str() {
            "Never" => Ok(InteractiveMode::Never),
            "IfAvailable" => Ok(InteractiveMode::IfAvailable),
            "Always" => Ok(InteractiveMode::Always),
            "" if api_version == V1BETA1 => Ok(InteractiveMode::IfAvailable),
            "" => Err(missing("interactiveMode")),
            other => Err(format!("invalid interactiveMode for {name}: {other:?}")),
        };
        match interactive_mode {
            Ok(interactive_mode) if problems.is_empty() => Ok(Self {
                api_version,
                command,
                args: list("args").map(|arg| scalar_text(Some(arg))).collect(),
                env,
                install_hint: exec.text("installHint"),
                interactive_mode,
                cluster: exec.is_enabled("provideClusterInfo").then(|| json!({})),
            }),
            mode => Err(problems.into_iter().chain(mode.err()).collect()),
        }
    }

    /// Passes the description of the cluster to the plugin if `provideClusterInfo` is set.
    pub fn with_cluster(self, cluster: Value) -> Self {
        Self { cluster: self.cluster.and(Some(cluster)), ..self }
    }

    /// Runs the plugin without a timeout, because it may wait for a person to log in.
    pub fn run(&self) -> Result<Credential, Error> {
        // While `kubectl ws -i` has the terminal in raw mode, a prompt could not be answered.
        let is_raw = crossterm::terminal::is_raw_mode_enabled().unwrap_or(false);
        let interactive = self.interactive_mode.resolve(io::stdin().is_terminal() && !is_raw)?;
        let output = self.execute(interactive)?;
        parse_credential(&output, &self.api_version)
    }

    fn execute(&self, interactive: bool) -> Result<Vec<u8>, Error> {
        let command = || self.command.clone();
        let not_found = || Error::NotFound { command: command(), hint: self.install_hint.clone() };
        let cannot_run = |source| Error::Run { command: command(), source };
        let mut child = Command::new(find_executable(&self.command).ok_or_else(not_found)?)
            .args(&self.args)
            .envs(self.env.iter().cloned())
            .env("KUBERNETES_EXEC_INFO", self.exec_info(interactive).to_string())
            .stdin(if interactive { Stdio::inherit() } else { Stdio::null() })
            .stdout(Stdio::piped())
            .spawn()
            .map_err(cannot_run)?;
        let mut output = Vec::new();
        let stdout = child.stdout.take().expect("stdout is piped");
        let read = stdout.take(OUTPUT_BYTES_MAX + 1).read_to_end(&mut output);
        let too_long = output.len() as u64 > OUTPUT_BYTES_MAX;
        if too_long {
            // This only fails if the plugin has already exited.
            let _ = child.kill();
        }
        let status = read.and(child.wait()).map_err(cannot_run)?;
        if too_long {
            Err(Error::Output("printed more than 1 MiB"))
        } else if status.success() {
            Ok(output)
        } else {
            // Go reports -1 if a signal ended the process.
            Err(Error::Failed { command: command(), code: status.code().unwrap_or(-1) })
        }
    }

    fn exec_info(&self, interactive: bool) -> Value {
        let mut spec = json!({ "interactive": interactive });
        if let Some(cluster) = &self.cluster {
            spec["cluster"] = cluster.clone();
        }
        json!({ "apiVersion": self.api_version, "kind": "ExecCredential", "spec": spec })
    }
}

#[derive(Clone, Copy, Debug)]
enum InteractiveMode {
    Never,
    IfAvailable,
    Always,
}

impl InteractiveMode {
    /// Returns whether the plugin may read from stdin.
    fn resolve(self, has_terminal: bool) -> Result<bool, Error> {
        match self {
            Self::Never => Ok(false),
            Self::Always if !has_terminal => Err(Error::NoTerminal),
            Self::IfAvailable | Self::Always => Ok(has_terminal),
        }
    }
}

/// Searches our own `PATH`, as Go does. `Command` would search a `PATH` from the plugin's `env`,
/// and would also accept relative directories.
fn find_executable(command: &Path) -> Option<PathBuf> {
    if command.components().count() > 1 {
        return command.exists().then(|| command.to_owned());
    }
    let is_executable = |file: &PathBuf| {
        file.metadata().is_ok_and(|m| m.is_file() && m.permissions().mode() & 0o111 != 0)
    };
    let path = env::var_os("PATH")?;
    let dirs = env::split_paths(&path).filter(|dir| dir.is_absolute());
    dirs.map(|dir| dir.join(command)).find(is_executable)
}

/// Removes control characters, so that a kubeconfig cannot send escape codes to the terminal.
fn format_hint(hint: &str) -> String {
    let hint = hint.replace(|c: char| c.is_control() && !matches!(c, '\n' | '\t'), "");
    if hint.is_empty() { hint } else { format!("\n\n{}", hint.trim_end()) }
}

fn parse_credential(output: &[u8], api_version: &str) -> Result<Credential, Error> {
    // client-go's decoder also accepts YAML.
    let document = serde_json::from_slice::<Value>(output)
        .ok()
        .or_else(|| Some(fp_object::yaml::decode_value(output).ok()?.0))
        .filter(|document| document["kind"] == "ExecCredential")
        .ok_or(Error::Output("didn't return an ExecCredential"))?;
    if document["apiVersion"] != api_version {
        let returned = scalar_text(document.get("apiVersion"));
        return Err(Error::Version { configured: api_version.to_owned(), returned });
    }
    let status = &document["status"];
    if status.is_null() {
        return Err(Error::Output("didn't return a status field"));
    }
    let text = |field: &str| status[field].as_str().filter(|t| !t.is_empty()).map(str::to_owned);
    let token = text("token");
    let certificate = match (text("clientCertificateData"), text("clientKeyData")) {
        (Some(chain), Some(key)) => Some(ClientPem { chain: chain.into(), key: key.into() }),
        (None, None) if token.is_some() => None,
        (None, None) => return Err(Error::Output("didn't return a token or cert/key pair")),
        _ => return Err(Error::Output("returned only certificate or key, not both")),
    };
    let expires_at = match &status["expirationTimestamp"] {
        Value::Null => None,
        value => {
            let time = value.as_str().and_then(fp_go::time::parse);
            Some(time.ok_or(Error::Output("returned an invalid expirationTimestamp"))?.into())
        }
    };
    Ok(Credential { token, certificate, expires_at })
}

#[cfg(test)]
mod tests;
