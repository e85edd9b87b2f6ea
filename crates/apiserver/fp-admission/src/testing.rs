//! Shared helpers for the plugin tests.

use std::future::Future;
use std::sync::LazyLock;
use std::task::{Context, Poll, Waker};

use fp_auth::User;
use fp_base::{ClusterName, Gr};
use fp_schema::{ResourceInfo, Scope, Subresource};

use crate::{Attributes, Operation};

static USER: LazyLock<User> = LazyLock::new(User::default);
static ROOT: LazyLock<ClusterName> = LazyLock::new(ClusterName::root);

/// Builds a minimal `ResourceInfo` with the given name and scope.
pub fn info(group: &str, resource: &str, namespaced: bool) -> ResourceInfo {
    let scope = if namespaced { Scope::Namespaced } else { Scope::Cluster };
    ResourceInfo::minimal(Gr::new(group, resource), "Kind", scope)
}

pub fn attributes<'a>(
    info: &'a ResourceInfo,
    operation: Operation,
    namespace: &'a str,
    name: &'a str,
) -> Attributes<'a> {
    Attributes {
        user: &USER,
        cluster: &ROOT,
        info,
        version: "v1",
        sub: Subresource::Main,
        operation,
        namespace,
        name,
        dry_run: false,
        old: None,
    }
}

/// Runs a future that must complete on its first poll.
pub fn run<T>(future: impl Future<Output = T>) -> T {
    let mut future = std::pin::pin!(future);
    match future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(value) => value,
        Poll::Pending => panic!("the future should be ready immediately"),
    }
}
