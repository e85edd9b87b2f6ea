//! Tests Helm 3 and 4 with a chart that contains CRDs, custom resources, RBAC and hooks.
//!
//! See `transcript.rs` for the format of the transcripts.

use expect_test::expect_file;
use it::{Server, tool};

use super::transcript;

#[test]
fn helm_3_matches_transcript() {
    let helm = tool("helm3").display().to_string();
    transcript::check(
        &Server::start(),
        &[("HELM", &helm), ("CHART", &chart())],
        expect_file!["../../../oracle/transcript/helm-3.txt"],
    );
}

#[test]
fn helm_4_matches_transcript() {
    let helm = tool("helm4").display().to_string();
    transcript::check(
        &Server::start(),
        &[("HELM", &helm), ("CHART", &chart())],
        expect_file!["../../../oracle/transcript/helm-4.txt"],
    );
}

fn chart() -> String {
    format!("{}/tests/it/helm/chart", env!("CARGO_MANIFEST_DIR"))
}
