//! Metrics that are computed at scrape time, and the periodic log of the most expensive workspaces.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use fp_base::{ClusterScope, Gr, Segment};
use fp_informer::TableId;
use fp_kcp::api::Phase;
use fp_kcp::indexes::Indexes;
use fp_kcp::names::group;
use fp_registry::StoreBackend;
use fp_verbs::Surface;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{Counter, Gauge, GaugeVec, Opts, Registry, Result};
use tracing::info;

const REPORT_INTERVAL: Duration = Duration::from_secs(60);
const REPORTED_MAX: usize = 10;
/// These resources and the built-in ones get their own object counts. The rest are reported as
/// `other`.
const KCP_RESOURCES: [&str; 6] = [
    "apibindings.apis.kcp.io",
    "apiexports.apis.kcp.io",
    "apiresourceschemas.apis.kcp.io",
    "logicalclusters.core.kcp.io",
    "workspaces.tenancy.kcp.io",
    "workspacetypes.tenancy.kcp.io",
];

/// Adds the state of the shard and of the process to `/metrics`.
pub fn register(shard: &'static str, backend: Arc<StoreBackend>, indexes: Indexes) -> Result<()> {
    let started =
        prometheus::register_gauge!("process_start_time_seconds", "When the server started.")?;
    started.set(UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64());
    prometheus::register(Box::new(State { shard, backend, indexes }))
}

pub async fn log_expensive_workspaces(surface: Arc<Surface>) {
    loop {
        tokio::time::sleep(REPORT_INTERVAL).await;
        let top = surface.usage.take_top(REPORTED_MAX);
        // Skip the report if only system clusters were active, for example to renew the leader's
        // Lease.
        if top.iter().all(|(scope, _)| scope.one().is_some_and(|cluster| cluster.is_system())) {
            continue;
        }
        for (rank, (scope, cost)) in (1..).zip(top) {
            let cluster = scope.one().map_or("*", |cluster| cluster.as_str());
            let workspace =
                scope.one().and_then(|cluster| surface.directory.workspace_path(cluster));
            let (busy_ms, requests) = (cost.busy.as_millis() as u64, cost.n_requests);
            info!(
                rank,
                workspace,
                cluster,
                busy_ms,
                requests,
                "most expensive workspaces in the last minute"
            );
        }
    }
}

struct State {
    shard: &'static str,
    backend: Arc<StoreBackend>,
    indexes: Indexes,
}

/// The values of one scrape.
#[derive(Default)]
struct Scrape(Registry);

impl Collector for State {
    fn desc(&self) -> Vec<&Desc> {
        Vec::new()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let scrape = Scrape::default();
        self.store(&scrape)
            .and(self.workspaces(&scrape))
            .and(process(&scrape))
            .expect("valid metrics");
        scrape.0.gather()
    }
}

impl State {
    fn store(&self, scrape: &Scrape) -> Result<()> {
        let (informer, condition) = (self.backend.informer(), self.backend.health());
        let is_up =
            condition.check_store().and(condition.check_informer(informer.revision())).is_ok();
        scrape.gauge(
            "ferroplane_store_up",
            "Whether the store accepts writes and the informer is in sync with it.",
            is_up.into(),
        )?;
        scrape.gauge(
            "ferroplane_unreadable_objects",
            "Stored objects that cannot be read.",
            self.backend.n_unreadable() as f64,
        )?;
        scrape.counter(
            "ferroplane_observer_panics_total",
            "Changes that caused an index to panic and were retried.",
            informer.n_panics() as f64,
        )?;
        let mut objects = BTreeMap::<_, u64>::new();
        for table in informer.tables() {
            let name = table.id().gr.to_string();
            let has_own_label =
                table.id().segment == Segment::Builtin || KCP_RESOURCES.contains(&&*name);
            let resource = if has_own_label { name } else { "other".into() };
            *objects.entry(resource).or_default() += table.count(&ClusterScope::All, None);
        }
        scrape.labeled_gauge(
            Opts::new("apiserver_storage_objects", "Stored objects."),
            "resource",
            objects,
        )
    }

    fn workspace_phases(&self) -> Vec<Phase> {
        let Some(identity) = self.indexes.paths.tenancy_identity() else { return Vec::new() };
        let table = TableId { gr: Gr::new(group::TENANCY, "workspaces"), segment: identity };
        let n_all = self.backend.informer().table(&table).count(&ClusterScope::All, None);
        let mut phases = self.indexes.paths.workspace_phases();
        // The path index only contains workspaces that have been assigned a cluster.
        phases.resize(n_all as usize, Phase::Scheduling);
        phases
    }

    fn workspaces(&self, scrape: &Scrape) -> Result<()> {
        let cluster_phases = self.indexes.clusters.all().into_iter().map(|(_, info)| info.phase);
        for (name, help, phases) in [
            ("kcp_workspace_count", "Workspaces by phase.", self.workspace_phases()),
            ("kcp_logicalcluster_count", "Logical clusters by phase.", cluster_phases.collect()),
        ] {
            let count = |phase: Phase| {
                (phase.as_str(), phases.iter().filter(|p| **p == phase).count() as u64)
            };
            scrape.labeled_gauge(
                Opts::new(name, help).const_label("shard", self.shard),
                "phase",
                Phase::ALL.map(count),
            )?;
        }
        Ok(())
    }
}

/// Reads `/proc` directly: the library's collector would add a large dependency for four numbers.
fn process(scrape: &Scrape) -> Result<()> {
    let cpu = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    scrape.counter(
        "process_cpu_seconds_total",
        "User and system time.",
        cpu.tv_sec as f64 + cpu.tv_nsec as f64 / 1e9,
    )?;
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let bytes = |field| {
        let kib = status.lines().find_map(|line| line.strip_prefix(field)?.strip_suffix("kB"));
        kib.and_then(|kib| kib.trim().parse().ok()).unwrap_or(f64::NAN) * 1024.0
    };
    scrape.gauge("process_resident_memory_bytes", "Resident memory.", bytes("VmRSS:"))?;
    scrape.gauge("process_virtual_memory_bytes", "Virtual memory.", bytes("VmSize:"))?;
    let n_open = std::fs::read_dir("/proc/self/fd").map_or(f64::NAN, |fds| fds.count() as f64);
    scrape.gauge("process_open_fds", "Open file descriptors.", n_open)
}

impl Scrape {
    fn gauge(&self, name: &str, help: &str, value: f64) -> Result<()> {
        let gauge = Gauge::new(name, help)?;
        gauge.set(value);
        self.0.register(Box::new(gauge))
    }

    fn counter(&self, name: &str, help: &str, value: f64) -> Result<()> {
        let counter = Counter::new(name, help)?;
        counter.inc_by(value);
        self.0.register(Box::new(counter))
    }

    fn labeled_gauge(
        &self,
        opts: Opts,
        label: &str,
        values: impl IntoIterator<Item = (impl AsRef<str>, u64)>,
    ) -> Result<()> {
        let gauges = GaugeVec::new(opts, &[label])?;
        for (key, value) in values {
            gauges.with_label_values(&[key.as_ref()]).set(value as f64);
        }
        self.0.register(Box::new(gauges))
    }
}
