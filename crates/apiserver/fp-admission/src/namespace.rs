//! Kubernetes' NamespaceLifecycle plugin. It rejects creates in missing or terminating namespaces
//! and protects the immortal namespaces from deletion.
//!
//! Follows `apiserver/pkg/admission/plugin/namespace/lifecycle`, except that kcp allows deleting
//! the immortal namespaces when their workspace is being deleted.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use async_trait::async_trait;
use fp_base::ClusterName;
use fp_object::Object;
use fp_object::status::{Cause, Status, StatusSubject};

use crate::{Attributes, Operation, Plugin};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NamespaceState {
    Missing,
    Active,
    Terminating,
}

/// Reads the state of a namespace. It must observe all earlier writes by this process.
pub type ReadNamespace = Arc<
    dyn Fn(
            ClusterName,
            String,
        ) -> Pin<Box<dyn Future<Output = Result<NamespaceState, Status>> + Send>>
        + Send
        + Sync,
>;

/// Namespaces that may not be deleted.
pub const IMMORTAL: [&str; 3] = ["default", "kube-public", "kube-system"];

pub struct NamespaceLifecycle {
    pub read: ReadNamespace,
    /// Returns whether a cluster is being deleted, in which case its immortal namespaces may be
    /// deleted too.
    pub is_cluster_deleting: Box<dyn Fn(&ClusterName) -> bool + Send + Sync>,
}

#[async_trait]
impl Plugin for NamespaceLifecycle {
    fn name(&self) -> &'static str {
        "WorkspaceNamespaceLifecycle"
    }

    async fn mutate(
        &self,
        attributes: &Attributes<'_>,
        _object: &mut Object,
    ) -> Result<(), Status> {
        let namespace = attributes.namespace;
        // Skip access reviews, because an error would reveal whether the namespace exists.
        let review = attributes.is("authorization.k8s.io", "localsubjectaccessreviews");
        if namespace.is_empty()
            || attributes.is("", "namespaces")
            || review
            || attributes.operation != Operation::Create
        {
            return Ok(());
        }
        match (self.read)(attributes.cluster.clone(), namespace.to_owned()).await? {
            NamespaceState::Active => Ok(()),
            NamespaceState::Missing => Err(Status::not_found(StatusSubject {
                group: "",
                resource: "namespaces",
                name: namespace,
            })),
            NamespaceState::Terminating => Err(terminating_error(attributes)),
        }
    }

    async fn validate(
        &self,
        attributes: &Attributes<'_>,
        _object: Option<&Object>,
    ) -> Result<(), Status> {
        let deletes_namespace =
            attributes.operation == Operation::Delete && attributes.is("", "namespaces");
        if deletes_namespace
            && IMMORTAL.contains(&attributes.name)
            && !(self.is_cluster_deleting)(attributes.cluster)
        {
            let subject =
                StatusSubject { group: "", resource: "namespaces", name: attributes.name };
            return Err(Status::forbidden(subject, "this namespace may not be deleted"));
        }
        Ok(())
    }
}

fn terminating_error(attributes: &Attributes<'_>) -> Status {
    let (gr, namespace) = (&attributes.info.gr, attributes.namespace);
    let subject = StatusSubject { group: &gr.group, resource: &gr.resource, name: attributes.name };
    let reason = format!(
        "unable to create new content in namespace {namespace} because it is being terminated"
    );
    let mut status = Status::forbidden(subject, reason);
    if let Some(details) = &mut status.details {
        details.causes.push(Cause {
            reason: "NamespaceTerminating".into(),
            message: format!("namespace {namespace} is being terminated"),
            field: "metadata.namespace".into(),
        });
    }
    status
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::testing::{attributes, info, run};

    fn plugin(is_cluster_deleting: bool) -> NamespaceLifecycle {
        let read: ReadNamespace = Arc::new(|_, namespace| {
            let state = match namespace.as_str() {
                "default" => NamespaceState::Active,
                "gone" => NamespaceState::Terminating,
                _ => NamespaceState::Missing,
            };
            Box::pin(async move { Ok(state) })
        });
        NamespaceLifecycle { read, is_cluster_deleting: Box::new(move |_| is_cluster_deleting) }
    }

    fn show(result: Result<(), Status>) -> String {
        match result {
            Ok(()) => "ok".into(),
            Err(status) => format!("{} {}", status.code, status.message),
        }
    }

    #[test]
    fn create_requires_active_namespace() {
        let create = |namespace| {
            let (info, plugin) = (info("", "configmaps", true), plugin(false));
            let attributes = attributes(&info, Operation::Create, namespace, "a");
            show(run(plugin.mutate(&attributes, &mut Object::new())))
        };
        expect![[r#"
            ok
            404 namespaces "none" not found
            403 configmaps "a" is forbidden: unable to create new content in namespace gone because it is being terminated"#]]
        .assert_eq(&["default", "none", "gone"].map(create).join("\n"));
    }

    #[test]
    fn protects_immortal_namespaces_until_cluster_is_deleted() {
        let delete = |(name, is_cluster_deleting)| {
            let info = info("", "namespaces", false);
            let attributes = attributes(&info, Operation::Delete, "", name);
            show(run(plugin(is_cluster_deleting).validate(&attributes, None)))
        };
        expect![[r#"
            403 namespaces "default" is forbidden: this namespace may not be deleted
            ok
            ok"#]]
        .assert_eq(
            &[("default", false), ("default", true), ("mine", false)].map(delete).join("\n"),
        );
    }
}
