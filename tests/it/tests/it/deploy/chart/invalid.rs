//! Checks that invalid values make `helm template` fail with a message that names them.

use super::{HELMS, helm};

/// Each line has a set of values, the overrides that break it, and the words that one line of the
/// error must contain.
const CASES: &str = "
default | kcp.replicas=3 | kcp.replicas=3 postgres.url kcp.etcd.serverAddress
default | kcp.strategy.type=RollingUpdate | kcp.strategy.type postgres.url
default | kcp.podDisruptionBudget.enabled=true | minAvailable=1 kcp.replicas=1
default | postgres.passwordSecretName=a | postgres.passwordSecretName postgres.url
default | postgres.url=mysql://db | postgres.url postgres://
default | postgres.url=postgres://user:hunter2@db/kcp | postgres.url postgres.passwordSecretName
default | postgres.url=postgres://db/kcp?password=hunter2 | postgres.url postgres.passwordSecretName
default | kcp.etcd.serverAddress=postgres://user:hunter2@db | kcp.etcd.serverAddress postgres.url
default | kcp.etcd.serverAddress=https://etcd | kcp.etcd.serverAddress kcp.etcd.tlsSecretName
default | kcp.extraFlags={--etcd-servers=postgres://user:hunter2@db} | kcp.extraFlags --etcd-servers
default | kcp.extraFlags={--anonymous-auth=false} | kcp.extraFlags kcp.readinessProbe
default | certificates.certManager.issuerRef.name=a | certManager.issuerRef certManager.enabled
default | certificates.publiclyTrusted=true | certificates.publiclyTrusted certManager.issuerRef
default | ingress.enabled=true | ingress.enabled externalHostname
default | externalPort=443 | externalPort externalHostname
default | service.nodePort=30443 | service.nodePort service.type
default | service.loadBalancerIP=192.0.2.1 | service.loadBalancerIP service.type
default | oidc.enabled=true | oidc.enabled oidc.issuerUrl oidc.clientId
default | kcp.tokenAuth.enabled=true | kcp.tokenAuth.enabled kcp.tokenAuth.config
default | audit.webhook.secretName=a | audit.webhook.secretName audit.enabled
postgres | kcp.etcd.serverAddress=http://etcd | postgres.url kcp.etcd.serverAddress
postgres | kcp.leaderElection.enabled=false | kcp.leaderElection.enabled kcp.replicas
postgres | persistence.existingClaim=a | persistence.existingClaim postgres.url
postgres | kcp.podDisruptionBudget.minAvailable=70% | minAvailable=70% kcp.replicas=3
postgres | audit.enabled=true,audit.log.dir=/data/audit | audit.log.dir kcp.extraVolumeMounts
etcd | kcp.etcd.clientCertificate.issuer=a | kcp.etcd.tlsSecretName clientCertificate.issuer
etcd | kcp.strategy.type=Recreate | kcp.strategy.rollingUpdate kcp.strategy.type
existing-secrets | certificates.certManager.enabled=true | existingSecret certManager.enabled
existing-secrets | certificates.dnsNames={a} | certificates.dnsNames certificates.existingSecret
existing-secrets | persistence.storageClassName=a | existingClaim persistence.storageClassName
authentication | credentials.existingSecret=a | kcp.tokenAuth.enabled credentials.existingSecret
oidc | authentication.configMapRef.name=a | oidc.enabled authentication.configMapRef.name
audit | audit.log.maxAge=1 | audit.log.maxAge audit.log.dir
cert-manager | ingress.enabled=true | ingress.enabled gateway.enabled
shared-gateway | gateway.className=a | gateway.className gateway.parentRefs
node-port | ingress.enabled=true | ingress.enabled externalHostname
node-port | service.nodePort= | service.type=NodePort service.nodePort externalPort
from-kcp | etcd.enabled=true | etcd supported postgres.url
from-kcp | kcp.logicalClusterAdminFlag=true | kcp.logicalClusterAdminFlag supported
from-kcp | kcpFrontProxy.ingress.enabled=true | kcpFrontProxy.ingress supported
from-kcp | kcp.volumeSize=1Gi | kcp.volumeSize persistence.size
from-kcp | kcp.batteries={admin} | kcp.batteries admin
from-kcp | kcp.image=ghcr.io/kcp-dev/kcp | kcp.image
default | kcp.image=example.com/a:1 | kcp.image kcp.tag
postgres | persistence.databaseFile=a.db | persistence.databaseFile postgres.url
default | postgres.url=postgres://db/a?sslmode=disable,postgres.caSecretName=a | caSecretName sslmode
default | postgres.url=postgres://db/a?sslpassword=hunter2 | postgres.url postgres.passwordSecretName
default | kcp.replica=3 | kcp replica allowed
default | externalHostname=https://example.com | externalHostname pattern
";

#[test]
fn errors_name_the_values() {
    // Both versions of Helm run the same templates, so they take turns.
    for (case, binary) in CASES.trim().lines().zip(HELMS.iter().cycle()) {
        let columns: Vec<&str> = case.split(" | ").collect();
        let [set, overrides, words] = columns[..] else { panic!("malformed case: {case}") };
        let output = helm(binary, &["template"], set, &[overrides]).output().expect("run helm");
        let error = String::from_utf8_lossy(&output.stderr);
        let is_named = error.lines().any(|line| words.split(' ').all(|word| line.contains(word)));
        assert!(!output.status.success() && is_named, "{case}: {error}");
        assert!(!error.contains("hunter2"), "the error reveals the password: {error}");
    }
}
