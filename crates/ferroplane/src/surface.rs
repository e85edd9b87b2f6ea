//! Assembles the shard's surface, which includes everything below the HTTP layer.

use std::sync::Arc;
use std::time::Duration;

use fp_admission::Chain;
use fp_admission::certificates::Certificates;
use fp_admission::namespace::{NamespaceState, ReadNamespace};
use fp_admission::rbac_escalation::{RbacEscalation, RoleRules};
use fp_auth::login;
use fp_auth::rbac::Rbac;
use fp_base::{ClusterName, Gr};
use fp_informer::Informer;
use fp_kcp::admission::{self, PluginContext};
use fp_kcp::indexes::Indexes;
use fp_net::Dialer;
use fp_net::dial::{Network, PostRequest};
use fp_object::status::Status;
use fp_registry::store::StoreBackend;
use fp_verbs::Surface;
use fp_verbs::limits::pool::Pool;
use fp_verbs::webhook_client::{WebhookClient, WebhookResponse};
use tracing::warn;

use crate::auth::Auth;
use crate::object_reader::ObjectReader;

/// The timeout for one webhook call. The request as a whole times out after a minute.
const WEBHOOK_TIMEOUT: Duration = Duration::from_secs(30);

/// Builds the surface of a shard.
pub fn wire(
    backend: Arc<StoreBackend>,
    informer: Arc<Informer>,
    indexes: &Indexes,
    auth: &Auth,
    authenticators: Arc<login::Chain>,
    outbound_networks: Vec<Network>,
    auditor: Option<Arc<fp_audit::Auditor>>,
) -> Arc<Surface> {
    let authorizer = auth.authorizer(indexes);
    let pool = Arc::<Pool>::default();
    let context = PluginContext {
        clusters: indexes.clusters.clone(),
        objects: indexes.objects.clone(),
        paths: indexes.paths.clone(),
        types: indexes.type_lookup(),
        exports: indexes.exports.clone(),
        consumers: indexes.consumers.clone(),
        rbac: indexes.rbac.clone(),
        resolver: indexes.resolver.clone(),
        namespace: read_namespace(ObjectReader(informer)),
        authorizer: authorizer.clone(),
        pool: pool.clone(),
    };
    let mut plugins = admission::plugins(&context);
    plugins.push(Arc::new(Certificates(authorizer.clone())));
    let role_rules = role_rules(indexes.rbac.clone());
    plugins.push(Arc::new(RbacEscalation { authorizer: authorizer.clone(), role_rules }));
    Arc::new(Surface {
        directory: indexes.paths.clone(),
        resolver: indexes.resolver.clone(),
        authorizer,
        admission: Chain(plugins),
        backend,
        webhook_client: outbound(outbound_networks),
        conversion_cache: Arc::default(),
        write_locks: Arc::default(),
        pool,
        gate: None,
        home: None,
        authenticators,
        token_issuer: auth.token_issuer.clone(),
        auditor,
        usage: Arc::default(),
    })
}

/// Adds home workspaces to a shard's surface, if they are enabled.
pub fn with_homes(shard: Arc<Surface>, is_enabled: bool, indexes: &Indexes) -> Arc<Surface> {
    let home = is_enabled.then(|| fp_virtual::home::getter(shard.clone(), indexes));
    Arc::new(Surface { home, ..Surface::clone(&shard) })
}

/// Returns the function that calls users' webhooks. `allowed` lists the internal networks that it
/// may connect to.
fn outbound(allowed: Vec<Network>) -> WebhookClient {
    let dialer = Arc::new(Dialer::new(allowed));
    Arc::new(move |webhook, body| {
        let dialer = dialer.clone();
        Box::pin(async move {
            let timeout = WEBHOOK_TIMEOUT;
            let post =
                PostRequest { url: &webhook.url, ca_bundle: &webhook.ca_bundle, body, timeout };
            let response = dialer.post(post).await.map_err(|error| {
                warn!(%error, "webhook call failed");
                error.for_user()
            })?;
            Ok(WebhookResponse { code: response.code, body: response.body })
        })
    })
}

/// Returns a function that reads namespaces from the informer. A write reaches the informer before
/// it is acknowledged, so this process always sees its own writes.
fn read_namespace(reader: ObjectReader) -> ReadNamespace {
    let gr = Gr::new("", "namespaces");
    Arc::new(move |cluster: ClusterName, name: String| {
        let found = reader.entry(&cluster, &gr, "", &name);
        Box::pin(async move {
            Ok::<_, Status>(match found {
                None => NamespaceState::Missing,
                Some(entry) if entry.deleting => NamespaceState::Terminating,
                Some(_) => NamespaceState::Active,
            })
        })
    })
}

/// Returns a function that looks up the rules of a binding's role. As in kcp, it searches the
/// cluster's own roles and then the ClusterRoles in `system:admin`.
fn role_rules(rbac: Arc<Rbac>) -> RoleRules {
    let admin = ClusterName::system("admin");
    Arc::new(move |role| {
        let found = match role.kind {
            "ClusterRole" => rbac.cluster_role(&[role.cluster, &admin], role.name),
            _ => rbac.role(role.cluster, role.namespace, role.name),
        };
        found.map(|rules| rules.to_vec())
    })
}
