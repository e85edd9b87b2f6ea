//! Tests that run shell scripts as credential plugins, and send their credentials to a TLS server.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::sync::Arc;
use std::thread;

use expect_test::{Expect, expect};
use fp_base::ClusterPath;
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig, ServerConnection, StreamOwned};

use super::*;
use crate::client::{Client, Resource};
use crate::commands::EntryPoint;
use crate::connect::{self, Connection};
use crate::flags;
use crate::kubeconfig::Kubeconfig;
use crate::streams::Streams;

/// Each script can call `reply STATUS`, and can read the number of this run from `$RUN`.
const PRELUDE: &str = r#"
echo >> "$DIR/runs"; RUN=$(grep -c '' "$DIR/runs")
reply() {
  printf '{"apiVersion":"client.authentication.k8s.io/v1","kind":"ExecCredential","status":%s}' "$1"
}
"#;
const NUMBERED_TOKEN: &str = r#"reply "{\"token\":\"token-$RUN\"}""#;

/// A kubeconfig whose user runs a script.
struct Fixture {
    dir: tempfile::TempDir,
    config: Value,
}

impl Fixture {
    fn new(script: &str) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        // Running a script directly can fail with ETXTBSY while other tests fork.
        let exec = json!({
            "apiVersion": V1, "interactiveMode": "Never", "command": "sh",
            "args": ["-c", format!("{PRELUDE}{script}"), "sh", "two words", 7],
            "env": [{"name": "DIR", "value": dir.path()}],
        });
        let cluster = json!({"server": "https://127.0.0.1:1/clusters/root", "insecure-skip-tls-verify": true});
        let config = json!({
            "current-context": "x",
            "contexts": [{"name": "x", "context": {"cluster": "c", "user": "u"}}],
            "clusters": [{"name": "c", "cluster": cluster}],
            "users": [{"name": "u", "user": {"exec": exec}}],
        });
        Self { dir, config }
    }

    fn set_user(mut self, field: &str, value: impl Into<Value>) -> Self {
        self.config["users"][0]["user"][field] = value.into();
        self
    }

    fn set_exec(mut self, field: &str, value: impl Into<Value>) -> Self {
        self.config["users"][0]["user"]["exec"][field] = value.into();
        self
    }

    fn set_cluster(mut self, field: &str, value: impl Into<Value>) -> Self {
        self.config["clusters"][0]["cluster"][field] = value.into();
        self
    }

    fn write(&self) -> String {
        let file = self.dir.path().join("config");
        fs::write(&file, self.config.to_string()).expect("a file");
        file.display().to_string()
    }

    fn resolve(&self, args: &[&str]) -> Result<Connection, connect::Error> {
        let config = Kubeconfig::load(Some(&self.write()), None, None).expect("a kubeconfig");
        let words: Vec<String> = args.iter().map(|&arg| arg.to_owned()).collect();
        connect::resolve(
            &config,
            &flags::parse(EntryPoint::Workspace, &words).expect("flags").flags,
        )
    }

    /// Compares the plugin's token, or the error.
    fn check(&self, expected: Expect) {
        let run = || anyhow::Ok(self.resolve(&[])?.plugin.expect("a plugin").run()?.token);
        let output = run().map_or_else(|error| error.to_string(), Option::unwrap_or_default);
        expected.assert_eq(&output.replace(self.dir.path().to_str().expect("UTF-8"), "DIR"));
    }

    /// Sends one request for each status code, and returns the credentials that the server saw.
    fn send(self, codes: &'static [u16], trusted: Option<&rcgen::Certificate>) -> Vec<String> {
        let (url, server) = serve(codes, trusted);
        let fixture = self.set_cluster("server", url);
        let client = Client::new(&fixture.resolve(&[]).expect("a connection")).expect("a client");
        for code in codes {
            let result = get(&client);
            assert_eq!(result.is_ok(), *code == 200, "{result:?}");
        }
        server.join().expect("the server's result")
    }

    fn has_run(&self) -> bool {
        self.dir.path().join("runs").exists()
    }
}

fn get(client: &Client) -> Result<Value, crate::client::Error> {
    client.get(&ClusterPath::parse("root").expect("a path"), Resource("g", "v", "r"), "")
}

fn self_signed() -> rcgen::CertifiedKey<rcgen::KeyPair> {
    rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate")
}

/// Answers one request with each status code. If `trusted` is set, clients must present it. The
/// thread returns the `Authorization` header of each request.
fn serve(
    codes: &'static [u16],
    trusted: Option<&rcgen::Certificate>,
) -> (String, thread::JoinHandle<Vec<String>>) {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let verifier = trusted.map_or_else(WebPkiClientVerifier::no_client_auth, |certificate| {
        let mut roots = RootCertStore::empty();
        roots.add(certificate.der().clone()).expect("a root");
        let builder = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone());
        builder.build().expect("a verifier")
    });
    let own = self_signed();
    let key = own.signing_key.serialize_der().try_into().expect("a key");
    let builder = ServerConfig::builder_with_provider(provider);
    let builder = builder.with_safe_default_protocol_versions().expect("versions");
    let builder = builder.with_client_cert_verifier(verifier);
    let config = Arc::new(builder.with_single_cert(vec![own.cert.into()], key).expect("a config"));
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("https://{}/clusters/root", listener.local_addr().expect("an address"));
    let answer = move |code: &u16| {
        let tls = ServerConnection::new(config.clone()).expect("a session");
        let mut stream = StreamOwned::new(tls, listener.accept().expect("a connection").0);
        let lines = BufReader::new(&mut stream).lines().map(|line| line.expect("a line"));
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        write!(stream, "HTTP/1.1 {code} X\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{{}}")
            .expect("a response");
        head.iter().filter_map(|line| line.strip_prefix("authorization: ")).collect()
    };
    (url, thread::spawn(move || codes.iter().map(answer).collect()))
}

#[test]
fn reuses_a_token_until_the_server_rejects_it() {
    let seen = Fixture::new(NUMBERED_TOKEN).send(&[200, 403, 401, 200], None);
    assert_eq!(seen, ["Bearer token-1", "Bearer token-1", "Bearer token-1", "Bearer token-2"]);
}

#[test]
fn replaces_an_expired_token() {
    let script = r#"[ $RUN = 1 ] && year=2001 || year=2999
        reply "{\"token\":\"token-$RUN\",\"expirationTimestamp\":\"$year-01-01T00:00:00+02:00\"}""#;
    let seen = Fixture::new(script).send(&[200, 200, 200], None);
    assert_eq!(seen, ["Bearer token-1", "Bearer token-2", "Bearer token-2"]);
}

#[test]
fn presents_a_client_certificate() {
    let own = self_signed();
    let key = own.signing_key.serialize_pem();
    let status = json!({"clientCertificateData": own.cert.pem(), "clientKeyData": key});
    assert_eq!(Fixture::new(&format!("reply '{status}'")).send(&[200], Some(&own.cert)), [""]);
}

#[test]
fn other_credentials_take_precedence() {
    let has_plugin = |fixture: Fixture, args: &[&str]| {
        fixture.resolve(args).expect("a connection").plugin.is_some()
    };
    let new = || Fixture::new("");
    assert!(has_plugin(new().set_user("as", "bob"), &[]));
    assert!(!has_plugin(new(), &["--token=t"]));
    assert!(!has_plugin(new().set_user("token", "t"), &[]));
    assert!(!has_plugin(new().set_user("username", "u"), &[]));
    let certificate = new().set_user("client-certificate-data", "YQ==");
    assert!(!has_plugin(certificate.set_user("client-key-data", "YQ=="), &[]));
    assert!(!has_plugin(new(), &["--server=http://unencrypted"]));
}

#[test]
fn commands_log_in_only_for_requests_and_keep_the_plugin() {
    let (url, server) = serve(&[200], None);
    let fixture = Fixture::new(NUMBERED_TOKEN).set_cluster("server", url);
    let file = fixture.write();
    let run = |args: &[&str]| {
        let args = args.iter().map(|&arg| arg.to_owned());
        let args: Vec<String> = args.chain([format!("--kubeconfig={file}")]).collect();
        let mut streams = Streams { out: &mut Vec::new(), err: &mut Vec::new() };
        crate::execute("kubectl-ws", &args, &mut streams).expect("success");
    };
    run(&["."]);
    run(&["create-context", "new"]);
    assert!(!fixture.has_run());
    run(&["tree"]);
    assert_eq!(server.join().expect("the server's result"), ["Bearer token-1"]);
    let (rewritten, _) =
        fp_object::yaml::decode_value(&fs::read(&file).expect("a file")).expect("YAML");
    assert_eq!(rewritten["current-context"], "new");
    assert_eq!(rewritten["users"], fixture.config["users"]);
}

#[test]
fn passes_arguments_and_exec_info() {
    Fixture::new(r#"reply "{\"token\":\"$1|$2|$(cat)\"}""#).check(expect!["two words|7|"]);
    let echo = r#"reply "{\"token\":\"$(echo "$KUBERNETES_EXEC_INFO" | tr -d '"')\"}""#;
    Fixture::new(echo).check(expect![
        "{apiVersion:client.authentication.k8s.io/v1,kind:ExecCredential,spec:{interactive:false}}"
    ]);
    let extension = json!({"name": "client.authentication.k8s.io/exec", "extension": {"a": 1}});
    Fixture::new(echo)
        .set_exec("provideClusterInfo", true)
        .set_cluster("insecure-skip-tls-verify", false)
        .set_cluster("certificate-authority-data", "Q0E=")
        .set_cluster("tls-server-name", "name")
        .set_cluster("extensions", json!([{"name": "other"}, extension]))
        .check(expect!["{apiVersion:client.authentication.k8s.io/v1,kind:ExecCredential,spec:{cluster:{certificate-authority-data:Q0E=,config:{a:1},server:https://127.0.0.1:1/clusters/root,tls-server-name:name},interactive:false}}"]);
}

#[test]
fn v1beta1_needs_no_interactive_mode() {
    Fixture::new(&format!(
        "printf 'apiVersion: {V1BETA1}\nkind: ExecCredential\nstatus: {{token: t}}'"
    ))
    .set_exec("apiVersion", V1BETA1)
    .set_exec("interactiveMode", Value::Null)
    .check(expect!["t"]);
}

#[test]
fn interactive_mode_depends_on_the_terminal() {
    let resolve = |mode: InteractiveMode| [false, true].map(|terminal| mode.resolve(terminal).ok());
    assert_eq!(resolve(InteractiveMode::Never), [Some(false), Some(false)]);
    assert_eq!(resolve(InteractiveMode::IfAvailable), [Some(false), Some(true)]);
    assert_eq!(resolve(InteractiveMode::Always), [None, Some(true)]);
}

#[test]
fn finds_the_command() {
    let fixture = Fixture::new(NUMBERED_TOKEN).set_exec("command", "./login");
    fixture.check(expect!["exec: executable DIR/./login not found"]);
    std::os::unix::fs::symlink("/bin/sh", fixture.dir.path().join("login")).expect("a link");
    fixture.check(expect!["token-1"]);
    fixture.set_exec("command", "login-tool").set_exec("installHint", "Install\x1b it.\n").check(
        expect![[r#"
            exec: executable login-tool not found

            Install it."#]],
    );
}

#[test]
fn rejects_invalid_settings() {
    let check =
        |field, value: Value, expected| Fixture::new("").set_exec(field, value).check(expected);
    check(
        "command",
        json!(""),
        expect![
            "invalid configuration: command must be specified for u to use exec authentication plugin"
        ],
    );
    check(
        "apiVersion",
        json!("v2"),
        expect![[r#"invalid configuration: exec plugin: invalid apiVersion "v2""#]],
    );
    check(
        "env",
        json!([{"value": "v"}]),
        expect![
            "invalid configuration: env variable name must be specified for u to use exec authentication plugin"
        ],
    );
    check(
        "interactiveMode",
        json!(null),
        expect![
            "invalid configuration: interactiveMode must be specified for u to use exec authentication plugin"
        ],
    );
    check(
        "interactiveMode",
        json!("Often"),
        expect![[r#"invalid configuration: invalid interactiveMode for u: "Often""#]],
    );
}

#[test]
fn errors_do_not_quote_the_output() {
    let check = |script, expected| Fixture::new(script).check(expected);
    check("echo SECRET; exit 3", expect!["exec: executable sh failed with exit code 3"]);
    check("echo SECRET", expect!["exec plugin didn't return an ExecCredential"]);
    check("yes SECRET", expect!["exec plugin printed more than 1 MiB"]);
    check("reply null", expect!["exec plugin didn't return a status field"]);
    check(r#"reply '"SECRET"'"#, expect!["exec plugin didn't return a token or cert/key pair"]);
    check(
        r#"reply '{"clientKeyData":"SECRET"}'"#,
        expect!["exec plugin returned only certificate or key, not both"],
    );
    check(
        r#"reply '{"token":"t","expirationTimestamp":"SECRET"}'"#,
        expect!["exec plugin returned an invalid expirationTimestamp"],
    );
    Fixture::new(NUMBERED_TOKEN).set_exec("apiVersion", V1BETA1).check(expect!["exec plugin is configured to use API version client.authentication.k8s.io/v1beta1, plugin returned version client.authentication.k8s.io/v1"]);

    let request_error = |status: &str| {
        let fixture = Fixture::new(&format!("reply '{status}'"));
        let client = Client::new(&fixture.resolve(&[]).expect("a connection")).expect("a client");
        get(&client).expect_err("invalid credentials").to_string()
    };
    expect![[
        r#"Get "https://127.0.0.1:1/clusters/root/apis/g/v/r": http: failed to parse header value"#
    ]]
    .assert_eq(&request_error(r#"{"token":"SECRET\n"}"#));
    expect!["unable to load client certificate: the key is not valid PEM"].assert_eq(
        &request_error(
            r#"{"clientCertificateData":"x","clientKeyData":"-----BEGIN PRIVATE KEY----- SECRET"}"#,
        ),
    );
}
