//! Builds the auditor and its backends from the `--audit-*` flags.

use std::num::{NonZeroU32, NonZeroUsize};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use fp_audit::file::{self, Log, Retention};
use fp_audit::policy::API_VERSION;
use fp_audit::sink::{self, Batching, Mode};
use fp_audit::webhook::{PostFn, Webhook};
use fp_audit::{Auditor, Policy, Sink, Stage};

use crate::flags::{Args, Error};

#[derive(Clone, Debug)]
pub struct AuditOptions {
    policy_file: PathBuf,
    log: Option<(sink::Config, file::Config)>,
    webhook: Option<(sink::Config, PathBuf)>,
    webhook_backoff: Duration,
}

impl AuditOptions {
    /// Parses the audit flags. As in Kubernetes, auditing requires both a policy and a backend.
    pub fn from_flags(args: &Args<'_>, warnings: &mut Vec<String>) -> Result<Option<Self>, Error> {
        let (log_sink, webhook_sink) = (sink_config(args, "log")?, sink_config(args, "webhook")?);
        let log = log_config(args)?.map(|config| (log_sink, config));
        let webhook =
            args.non_empty("audit-webhook-config-file").map(|file| (webhook_sink, file.into()));
        let deprecated_backoff =
            args.duration("audit-webhook-batch-initial-backoff", Duration::from_secs(10))?;
        let webhook_backoff = args.duration("audit-webhook-initial-backoff", deprecated_backoff)?;
        let missing =
            match (args.non_empty("audit-policy-file"), log.is_some() || webhook.is_some()) {
                (Some(file), true) => {
                    return Ok(Some(Self {
                        policy_file: file.into(),
                        log,
                        webhook,
                        webhook_backoff,
                    }));
                }
                (None, false) => return Ok(None),
                (None, true) => "--audit-policy-file",
                (Some(_), false) => "--audit-log-path or --audit-webhook-config-file",
            };
        warnings.push(format!("no audit events are recorded without {missing}"));
        Ok(None)
    }

    pub fn start(&self) -> Result<Arc<Auditor>> {
        let context = || format!("--audit-policy-file={}", self.policy_file.display());
        let policy = std::fs::read(&self.policy_file).with_context(context)?;
        let policy = Policy::parse(&policy).with_context(context)?;
        let sinks = [self.log()?, self.webhook()?];
        let auditor = Auditor { policy, sinks: sinks.into_iter().flatten().collect() };
        if auditor.is_strict() && auditor.policy.omits(Stage::RequestReceived) {
            tracing::warn!(
                "blocking-strict cannot reject requests for which the policy omits RequestReceived"
            );
        }
        Ok(Arc::new(auditor))
    }

    fn log(&self) -> Result<Option<Sink>> {
        let Some((sink, config)) = &self.log else { return Ok(None) };
        let log = Log::open(config.clone())
            .with_context(|| format!("--audit-log-path={}", config.path.display()))?;
        Ok(Some(Sink::start("log", *sink, Box::new(log))))
    }

    fn webhook(&self) -> Result<Option<Sink>> {
        let Some((sink, file)) = &self.webhook else { return Ok(None) };
        let client = crate::webhook_config::client(file)
            .with_context(|| format!("--audit-webhook-config-file={}", file.display()))?;
        let post: PostFn = Box::new(move |events| {
            let response = client(events);
            Box::pin(async move { Ok(response.await.map_err(std::io::Error::other)?.0) })
        });
        Ok(Some(Sink::start(
            "webhook",
            *sink,
            Box::new(Webhook { post, initial_backoff: self.webhook_backoff }),
        )))
    }
}

fn log_config(args: &Args<'_>) -> Result<Option<file::Config>, Error> {
    let Some(path) = args.non_empty("audit-log-path") else { return Ok(None) };
    Ok(Some(file::Config {
        path: path.into(),
        is_legacy: match args.non_empty("audit-log-format") {
            None | Some("json") => false,
            Some("legacy") => true,
            Some(other) => {
                return Err(Error::value("audit-log-format", other, "must be json or legacy"));
            }
        },
        bytes_max: u64::from(args.parsed::<u32>("audit-log-maxsize")?) << 20,
        retention: Retention {
            n_max: args.parsed("audit-log-maxbackup")?,
            days_max: args.parsed("audit-log-maxage")?,
            compress: args.bool("audit-log-compress", false)?,
        },
    }))
}

/// Parses the flags that both backends have in common.
fn sink_config(args: &Args<'_>, backend: &str) -> Result<sink::Config, Error> {
    let flag = |suffix: &str| format!("audit-{backend}-{suffix}");
    if let Some(other) = args.non_empty(&flag("version")).filter(|version| *version != API_VERSION)
    {
        return Err(Error::value(&flag("version"), other, format!("must be {API_VERSION}")));
    }
    let truncates = args.bool(&flag("truncate-enabled"), false)?;
    Ok(sink::Config {
        mode: match args.or_default(&flag("mode")) {
            "blocking" => Mode::Blocking,
            "blocking-strict" => Mode::BlockingStrict,
            "batch" => Mode::Batch(batching(args, backend)?),
            other => {
                return Err(Error::value(
                    &flag("mode"),
                    other,
                    "must be batch, blocking or blocking-strict",
                ));
            }
        },
        event_bytes_max: if truncates {
            args.parsed(&flag("truncate-max-event-size"))?
        } else {
            usize::MAX
        },
        batch_bytes_max: args.parsed(&flag("truncate-max-batch-size"))?,
    })
}

fn batching(args: &Args<'_>, backend: &str) -> Result<Batching, Error> {
    let flag = |suffix: &str| format!("audit-{backend}-batch-{suffix}");
    let is_webhook = backend == "webhook";
    let mut batching = Batching {
        buffer_size: args.parsed::<NonZeroUsize>(&flag("buffer-size"))?.get(),
        max_size: args.parsed::<NonZeroUsize>(&flag("max-size"))?.get(),
        max_wait: args
            .duration(&flag("max-wait"), Duration::from_secs(if is_webhook { 30 } else { 0 }))?,
        throttle_interval: Duration::ZERO,
        throttle_burst: 0,
    };
    if args.bool(&flag("throttle-enable"), is_webhook)? {
        let qps: f64 = args.parsed(&flag("throttle-qps"))?;
        batching.throttle_interval = Duration::try_from_secs_f64(qps.recip()).map_err(|_| {
            Error::value(&flag("throttle-qps"), qps.to_string(), "must be positive")
        })?;
        batching.throttle_burst = args.parsed::<NonZeroU32>(&flag("throttle-burst"))?.get();
    }
    Ok(batching)
}
