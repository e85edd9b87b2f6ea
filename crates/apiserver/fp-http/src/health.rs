//! The health endpoints `/healthz`, `/livez` and `/readyz`.
//!
//! These paths are open to everyone, so the reason for a failure is logged but withheld from the
//! response. Source: apiserver's `server/healthz/healthz.go`.

use std::fmt::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use fp_base::url;

/// A health check, which returns the reason if it fails. It runs on every health request and must
/// be cheap.
pub type Check = Arc<dyn Fn() -> Result<(), String> + Send + Sync>;

/// The endpoints that include a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// `/healthz`, `/livez` and `/readyz`.
    Live,
    /// Only `/readyz`.
    Ready,
    /// `/readyz` reports a failure of this check, but still passes.
    Advisory,
    /// Only `/readyz/<name>`.
    ByNameOnly,
}

/// The health checks, in output order. The list is fixed when the server is built.
#[derive(Clone, Default)]
pub struct Health {
    checks: Vec<NamedCheck>,
}

#[derive(Clone)]
struct NamedCheck {
    name: String,
    scope: Scope,
    check: Check,
    /// The results for each endpoint, indexed like [`ROOTS`].
    stats: Arc<[CheckStats; 3]>,
}

const ROOTS: [&str; 3] = ["healthz", "livez", "readyz"];

/// How often a check has passed and failed, and whether it passed the last time.
#[derive(Default)]
struct CheckStats {
    passed: AtomicU64,
    failed: AtomicU64,
    last_passed: AtomicBool,
}

impl NamedCheck {
    fn run(&self, root: &str) -> Result<(), String> {
        let outcome = (self.check)();
        let stats =
            &self.stats[ROOTS.iter().position(|r| *r == root).expect("root is one of ROOTS")];
        let count = if outcome.is_ok() { &stats.passed } else { &stats.failed };
        count.fetch_add(1, Ordering::Relaxed);
        stats.last_passed.store(outcome.is_ok(), Ordering::Relaxed);
        outcome
    }
}

/// The status code and plain text body of a health response.
#[derive(Debug, PartialEq, Eq)]
pub struct Report {
    pub code: u16,
    pub text: String,
}

impl Health {
    /// Creates a list that contains only `ping`, which always passes.
    pub fn new() -> Self {
        Self::default().with("ping", Scope::Live, Arc::new(|| Ok(())))
    }

    pub fn with(mut self, name: &str, scope: Scope, check: Check) -> Self {
        self.checks.push(NamedCheck { name: name.to_owned(), scope, check, stats: Arc::default() });
        self
    }

    /// Whether `path` is one of the health paths or below one.
    pub fn serves(path: &str) -> bool {
        split(path).is_some()
    }

    /// Returns the paths of all endpoints and individual checks.
    pub fn paths(&self) -> Vec<String> {
        let mut out = Vec::new();
        for root in ROOTS {
            out.push(format!("/{root}"));
            out.extend(self.checks_for(root).map(|c| format!("/{root}/{}", c.name)));
        }
        out
    }

    fn checks_for<'a>(&'a self, root: &'a str) -> impl Iterator<Item = &'a NamedCheck> {
        let ready = root == "readyz";
        self.checks.iter().filter(move |c| ready || c.scope == Scope::Live)
    }

    /// Renders `/metrics/slis` from the results of past health requests
    /// (`component-base/metrics/prometheus/slis`).
    pub fn metrics(&self) -> String {
        let mut last = String::from(
            "# HELP kubernetes_healthcheck Whether the check passed the last time.\n\
             # TYPE kubernetes_healthcheck gauge\n",
        );
        let mut totals = String::from(
            "# HELP kubernetes_healthchecks_total How often the check passed and failed.\n\
             # TYPE kubernetes_healthchecks_total counter\n",
        );
        for check in &self.checks {
            for (root, stats) in ROOTS.iter().zip(&*check.stats) {
                let name = &check.name;
                let passed = u8::from(stats.last_passed.load(Ordering::Relaxed));
                let counts = [("error", &stats.failed), ("success", &stats.passed)]
                    .map(|(status, n)| (status, n.load(Ordering::Relaxed)));
                for (status, n) in counts.iter().filter(|(_, n)| *n > 0) {
                    let _ = writeln!(
                        totals,
                        "kubernetes_healthchecks_total{{name={name:?},status={status:?},type={root:?}}} {n}"
                    );
                }
                if counts.iter().any(|(_, n)| *n > 0) {
                    let _ = writeln!(
                        last,
                        "kubernetes_healthcheck{{name={name:?},type={root:?}}} {passed}"
                    );
                }
            }
        }
        last + &totals
    }

    /// Runs the checks for a path that [`Health::serves`] accepts. Returns `None` for an unknown
    /// check.
    pub fn report(&self, path: &str, query: Option<&str>) -> Option<Report> {
        let (root, name) = split(path)?;
        match name {
            "" => Some(self.run_all(root, query.unwrap_or(""))),
            name => {
                self.checks_for(root).find(|c| c.name == name).map(|check| match (check.check)() {
                    Ok(()) => Report { code: 200, text: "ok".into() },
                    // Requesting a single check requires authorization, so we can reveal the reason.
                    Err(reason) => {
                        Report { code: 500, text: format!("internal server error: {reason}\n") }
                    }
                })
            }
        }
    }

    fn run_all(&self, root: &str, query: &str) -> Report {
        let pairs = if query.is_empty() { Vec::new() } else { url::query_pairs(query) };
        let mut excluded: Vec<&str> =
            pairs.iter().filter(|(k, _)| k == "exclude").map(|(_, v)| v.as_str()).collect();
        excluded.sort_unstable();
        excluded.dedup();
        let (mut lines, mut failed) = (String::new(), false);
        for check in self.checks_for(root).filter(|check| check.scope != Scope::ByNameOnly) {
            let name = check.name.as_str();
            if let Some(index) = excluded.iter().position(|e| *e == name) {
                excluded.remove(index);
                let _ = writeln!(lines, "[+]{name} excluded: ok");
                continue;
            }
            match check.run(root) {
                Ok(()) => {
                    let _ = writeln!(lines, "[+]{name} ok");
                }
                Err(_) if check.scope == Scope::Advisory => {
                    let _ = writeln!(lines, "[!]{name} degraded: see /{root}/{name}");
                }
                Err(reason) => {
                    tracing::debug!(check = name, reason, "health check failed");
                    failed = true;
                    let _ = writeln!(lines, "[-]{name} failed: reason withheld");
                }
            }
        }
        if !excluded.is_empty() {
            let list: Vec<String> = excluded.iter().map(|e| format!("{e:?}")).collect();
            let list = list.join(", ");
            let _ = writeln!(
                lines,
                "warn: some health checks cannot be excluded: no matches for {list}"
            );
        }
        if failed {
            return Report { code: 500, text: format!("{lines}{root} check failed\n") };
        }
        if pairs.iter().any(|(k, _)| k == "verbose") {
            return Report { code: 200, text: format!("{lines}{root} check passed\n") };
        }
        Report { code: 200, text: "ok".into() }
    }
}

/// Splits a path such as `/readyz/a/b` into the root `readyz` and the check name `a/b`.
fn split(path: &str) -> Option<(&str, &str)> {
    let path = path.strip_prefix('/')?;
    let (root, name) = path.split_once('/').unwrap_or((path, ""));
    ROOTS.contains(&root).then_some((root, name))
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::*;

    fn check(path: &str, query: &str, want: Expect) {
        let health = Health::new().with("store", Scope::Live, Arc::new(|| Ok(()))).with(
            "poststarthook/a",
            Scope::Ready,
            Arc::new(|| Err("a password".into())),
        );
        let query = (!query.is_empty()).then_some(query);
        let got = health.report(path, query);
        want.assert_eq(&got.map_or("none".into(), |r| format!("{} {}", r.code, r.text)));
    }

    #[test]
    fn outcomes_are_counted() {
        let failing: Check = Arc::new(|| Err("broken".into()));
        let health = Health::new().with("store", Scope::Ready, failing);
        for path in ["/livez", "/readyz", "/readyz", "/readyz/store", "/healthz?exclude=ping"] {
            let (path, query) = path.split_once('?').map_or((path, None), |(p, q)| (p, Some(q)));
            health.report(path, query);
        }
        expect![[r##"
            # HELP kubernetes_healthcheck Whether the check passed the last time.
            # TYPE kubernetes_healthcheck gauge
            kubernetes_healthcheck{name="ping",type="livez"} 1
            kubernetes_healthcheck{name="ping",type="readyz"} 1
            kubernetes_healthcheck{name="store",type="readyz"} 0
            # HELP kubernetes_healthchecks_total How often the check passed and failed.
            # TYPE kubernetes_healthchecks_total counter
            kubernetes_healthchecks_total{name="ping",status="success",type="livez"} 1
            kubernetes_healthchecks_total{name="ping",status="success",type="readyz"} 2
            kubernetes_healthchecks_total{name="store",status="error",type="readyz"} 2
        "##]]
        .assert_eq(&health.metrics());
    }

    #[test]
    fn formats_reports() {
        check("/healthz", "", expect!["200 ok"]);
        check(
            "/livez",
            "verbose",
            expect![[r#"
                200 [+]ping ok
                [+]store ok
                livez check passed
            "#]],
        );
        check(
            "/readyz",
            "",
            expect![[r#"
                500 [+]ping ok
                [+]store ok
                [-]poststarthook/a failed: reason withheld
                readyz check failed
            "#]],
        );
        check("/readyz", "exclude=poststarthook%2Fa", expect!["200 ok"]);
        check(
            "/readyz",
            "verbose=true&exclude=poststarthook/a&exclude=zz",
            expect![[r#"
                200 [+]ping ok
                [+]store ok
                [+]poststarthook/a excluded: ok
                warn: some health checks cannot be excluded: no matches for "zz"
                readyz check passed
            "#]],
        );
        check("/readyz/ping", "", expect!["200 ok"]);
        check(
            "/readyz/poststarthook/a",
            "",
            expect![[r#"
                500 internal server error: a password
            "#]],
        );
        check("/livez/poststarthook/a", "", expect!["none"]);
        check("/version", "", expect!["none"]);
    }
}
