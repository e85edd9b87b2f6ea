//! Replays shell sessions of typical users and compares the output.
//!
//! A transcript in `tests/oracle/transcript` is a list of commands (`$ ...`), each followed by its
//! output and exit code. Random values are replaced with placeholders. Lines that start with `##`
//! are comments that note differences from Go kcp. Set `UPDATE_EXPECT=1` to update the expected
//! output.

use std::path::Path;

use expect_test::{ExpectFile, expect_file};
use it::Server;
use regex::Regex;

const COMMAND_PREFIX: &str = "$ ";
const COMMENT_PREFIX: &str = "##";

/// Patterns for values that vary between runs, and their replacements.
const REPLACEMENTS: [(&str, &str); 13] = [
    (r"127\.0\.0\.1:\d+", "HOST:PORT"),
    (r"\d{4}-\d\d-\d\dT[\d:.]+Z", "TIME"),
    (r"\d{4}-\d\d-\d\d [\d:.]+ [+-]\d{4}", "TIME"),
    (r"[A-Z][a-z]{2} [A-Z][a-z]{2} +\d+ [\d:]{8} \d{4}", "TIME"),
    (r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", "UID"),
    (r"(kcp\.io/cluster: )[0-9a-z]{16}", "${1}CLUSTER"),
    (r#"(resourceVersion: ")\d+"#, "${1}RV"),
    (r"(Resource Version: +)\d+", "${1}RV"),
    (r"\S*/(LIVE|MERGED)-\d+", "$1"),
    (r"\S*/kubectl-edit-\d+", "kubectl-edit"),
    (r"^[EW]\d{4} [\d:.]+ +\d+ ", "E "),
    // The AGE column of a table.
    (r"(^|  )(\d+m)?\d+s(  |$)", "${1}AGE$3"),
    // Column widths depend on the contents.
    (r"(\S)  +", "$1  "),
];

/// Matches klog info lines, which are dropped because they depend on timing. For example, client-go
/// only sometimes logs the end of a cancelled watch.
const INFO_LOG_LINE: &str = r"^I\d{4} [\d:.]+ +\d+ ";

#[test]
fn newcomer() {
    check(&Server::start(), &[], expect_file!["../../../oracle/transcript/newcomer.txt"]);
}

#[test]
fn api_author() {
    check(&Server::start(), &[], expect_file!["../../../oracle/transcript/author.txt"]);
}

#[test]
fn field_managers() {
    check(&Server::start(), &[], expect_file!["../../../oracle/transcript/apply.txt"]);
}

#[test]
fn everyday_kubectl() {
    check(&Server::start(), &[], expect_file!["../../../oracle/transcript/garden.txt"]);
}

#[test]
fn second_user() {
    let dir = tempfile::tempdir().expect("create a directory");
    let tokens = dir.path().join("tokens.csv");
    std::fs::write(&tokens, "user-1-token,user-1,u1,\"team-1\"\n").expect("write the tokens");
    let server = Server::start_with(&[&format!("--token-auth-file={}", tokens.display())]);
    let script = dir.path().join("as-user");
    // The script runs kubectl with only a token: `as-user <token> <workspace> <kubectl arguments>`.
    let text = format!(
        "token=$1; workspace=$2; shift 2\n\
         exec kubectl --kubeconfig=/dev/null --server={}/clusters/root:$workspace --token=$token \
         --certificate-authority={} \"$@\"\n",
        server.url,
        server.root.join("apiserver.crt").display(),
    );
    std::fs::write(&script, text).expect("write a script");
    let run = |token: &str| format!("sh {} {token}", script.display());
    check(
        &server,
        &[("USER_1", &run("user-1-token")), ("WRONG", &run("wrong"))],
        expect_file!["../../../oracle/transcript/second-user.txt"],
    );
}

/// Runs the commands in a transcript and compares their output and exit codes.
pub fn check(server: &Server, variables: &[(&str, &str)], transcript: ExpectFile) {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../oracle/transcript");
    let replacements: Vec<(Regex, &str)> = REPLACEMENTS
        .iter()
        .map(|(pattern, replacement)| {
            (Regex::new(pattern).expect("a constant pattern"), *replacement)
        })
        .collect();
    let info_log_line = Regex::new(INFO_LOG_LINE).expect("a constant pattern");
    let mut got = String::new();
    for line in transcript.data().lines() {
        if line.starts_with(COMMENT_PREFIX) {
            got.push_str(&format!("{line}\n"));
        }
        let Some(command) = line.strip_prefix(COMMAND_PREFIX) else { continue };
        let (output, code) = server.shell(command, &dir, variables);
        got.push_str(&format!("{line}\n"));
        for line in output.lines().filter(|line| !info_log_line.is_match(line)) {
            let normalized =
                replacements.iter().fold(line.to_owned(), |line, (pattern, replacement)| {
                    pattern.replace_all(&line, *replacement).into_owned()
                });
            got.push_str(normalized.trim_end());
            got.push('\n');
        }
        got.push_str(&format!("[exit {code}]\n"));
    }
    transcript.assert_eq(&got);
}
