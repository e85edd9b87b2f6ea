//! Serves `/statusz`, which shows the version and uptime, either as text or as a
//! `config.k8s.io/v1beta1` `Statusz` (apiserver's `server/statusz`).

use std::time::Instant;

use fp_object::status::{Reason, Status};
use fp_object::{Value, json};
use http::Response;

use crate::body::Body;
use crate::negotiate::{JSON, StatuszFormat};
use crate::response;

const NAME: &str = "ferroplane";

pub struct Statusz {
    started: String,
    since: Instant,
    binary_version: String,
    emulation_version: String,
}

impl Statusz {
    /// `version` is the body of `/version`.
    pub fn new(version: &Value, started: String) -> Self {
        let text = |key: &str| version[key].as_str().unwrap_or("").to_owned();
        let emulation_version = format!("{}.{}", text("emulationMajor"), text("emulationMinor"));
        Self {
            started,
            since: Instant::now(),
            binary_version: text("gitVersion"),
            emulation_version,
        }
    }

    /// Builds the response. `paths` lists all paths that the server serves.
    pub fn respond(
        &self,
        format: StatuszFormat,
        paths: &[String],
    ) -> Result<Response<Body>, Status> {
        let up_secs = self.since.elapsed().as_secs();
        let paths = first_segments(paths);
        match format {
            StatuszFormat::Text => Ok(response::text(200, self.format_text(up_secs, &paths))),
            StatuszFormat::Structured => {
                Ok(response::from_bytes(200, JSON, json::to_vec(&self.structured(up_secs, &paths))))
            }
            StatuszFormat::Unsupported => Err(Status::new(
                406,
                Reason::NotAcceptable,
                "only text/plain, or JSON as Statusz of config.k8s.io/v1beta1, is served here",
            )),
        }
    }

    fn format_text(&self, up_secs: u64, paths: &[&str]) -> String {
        let (hours, minutes, secs) = (up_secs / 3600, up_secs / 60 % 60, up_secs % 60);
        format!(
            "\n{NAME} statusz\nThis page is for humans. Its format may change.\n\nStarted: \
             {}\nUp: {hours} hr {minutes:02} min {secs:02} sec\nBinary version: {}\nEmulation \
             version: {}\nPaths: {}\n",
            self.started,
            self.binary_version,
            self.emulation_version,
            paths.join(" "),
        )
    }

    fn structured(&self, up_secs: u64, paths: &[&str]) -> Value {
        serde_json::json!({
            "kind": "Statusz",
            "apiVersion": "config.k8s.io/v1beta1",
            "metadata": {"name": NAME},
            "startTime": self.started,
            "uptimeSeconds": up_secs,
            // The field is required, but this server is not written in Go.
            "goVersion": "",
            "binaryVersion": self.binary_version,
            "emulationVersion": self.emulation_version,
            "paths": paths,
        })
    }
}

/// Returns the distinct first segments of the paths that are useful for debugging.
fn first_segments(paths: &[String]) -> Vec<&str> {
    let first = |path: &'_ String| path[1..].find('/').map_or(path.len(), |end| end + 1);
    let mut all: Vec<&str> = paths.iter().map(|path| &path[..first(path)]).collect();
    all.retain(|p| {
        p.len() > 1 && !["/api", "/apis", "/openapi", "/openid", "/.well-known"].contains(p)
    });
    all.sort_unstable();
    all.dedup();
    all
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn renders_text_and_json() {
        let version = serde_json::json!({
            "gitVersion": "v1.36.0+x", "emulationMajor": "1", "emulationMinor": "36",
        });
        let statusz = Statusz::new(&version, "2026-01-02T03:04:05Z".into());
        let paths = ["/", "/api/v1", "/livez", "/livez/ping", "/metrics/slis", "/version"];
        let paths = paths.map(str::to_owned);
        let paths = first_segments(&paths);
        expect![[r#"

            ferroplane statusz
            This page is for humans. Its format may change.

            Started: 2026-01-02T03:04:05Z
            Up: 1 hr 01 min 05 sec
            Binary version: v1.36.0+x
            Emulation version: 1.36
            Paths: /livez /metrics /version
        "#]]
        .assert_eq(&statusz.format_text(3665, &paths));
        expect![[
            r#"{"apiVersion":"config.k8s.io/v1beta1","binaryVersion":"v1.36.0+x","emulationVersion":"1.36","goVersion":"","kind":"Statusz","metadata":{"name":"ferroplane"},"paths":["/livez","/metrics","/version"],"startTime":"2026-01-02T03:04:05Z","uptimeSeconds":5}"#
        ]]
        .assert_eq(&statusz.structured(5, &paths).to_string());
    }
}
