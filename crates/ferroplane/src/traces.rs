//! Exports spans with OTLP over gRPC, configured by a Kubernetes `TracingConfiguration`.

use std::collections::HashMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use opentelemetry::propagation::TextMapPropagator;
use opentelemetry::trace::TracerProvider;
use opentelemetry_otlp::{SpanExporter, WithExportConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{Sampler, SdkTracer, SdkTracerProvider};
use serde::Deserialize;
use tokio::runtime::{Builder, Runtime};
use tracing_opentelemetry::OpenTelemetrySpanExt;

const SERVICE: &str = "ferroplane";
const MILLION: u32 = 1_000_000;
const FLUSH_MAX: Duration = Duration::from_secs(2);

/// Exports spans until it is dropped. If its queue is full, it discards spans rather than delaying
/// requests.
pub struct Exporter {
    provider: SdkTracerProvider,
    /// Drives the connection to the collector, even after the server's threads have stopped.
    _runtime: Runtime,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
struct Configuration {
    api_version: String,
    kind: String,
    endpoint: Option<String>,
    sampling_rate_per_million: u32,
}

impl Exporter {
    pub fn start(file: &Path) -> Result<Self> {
        Self::from_file(file).with_context(|| format!("--tracing-config-file={}", file.display()))
    }

    fn from_file(file: &Path) -> Result<Self> {
        let config: Configuration = crate::config_file::read(file)?;
        ensure!(
            config.kind == "TracingConfiguration"
                && config.api_version.starts_with("apiserver.config.k8s.io/"),
            "expected kind TracingConfiguration of apiserver.config.k8s.io/v1"
        );
        ensure!(
            config.sampling_rate_per_million <= MILLION,
            "samplingRatePerMillion must not exceed {MILLION}"
        );
        let endpoint =
            config.endpoint.as_deref().unwrap_or("localhost:4317").trim_start_matches("dns:///");
        ensure!(
            !endpoint.contains('/'),
            "the endpoint must be the host:port of an OTLP/gRPC receiver"
        );
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("traces")
            .enable_all()
            .build()?;
        let exporter =
            SpanExporter::builder().with_tonic().with_endpoint(format!("http://{endpoint}"));
        let exporter = runtime.block_on(async { exporter.build() })?;
        let ratio = f64::from(config.sampling_rate_per_million) / f64::from(MILLION);
        let provider = SdkTracerProvider::builder()
            .with_batch_exporter(exporter)
            .with_sampler(Sampler::ParentBased(Box::new(Sampler::TraceIdRatioBased(ratio))))
            .with_resource(Resource::builder().with_service_name(SERVICE).build())
            .build();
        Ok(Self { provider, _runtime: runtime })
    }

    pub fn tracer(&self) -> SdkTracer {
        self.provider.tracer(SERVICE)
    }
}

impl Drop for Exporter {
    fn drop(&mut self) {
        if let Err(error) = self.provider.shutdown_with_timeout(FLUSH_MAX) {
            tracing::warn!(%error, "could not export the last spans");
        }
    }
}

/// Makes `span` a child of the one in a `traceparent` header. An invalid header is ignored.
pub fn join(span: &tracing::Span, traceparent: &str) {
    let headers = HashMap::from([("traceparent".to_owned(), traceparent.to_owned())]);
    let _ = span.set_parent(TraceContextPropagator::new().extract(&headers));
}
