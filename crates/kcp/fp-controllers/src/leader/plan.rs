//! Pure functions that decide when to acquire, renew or give up the Lease.
//!
//! Follows client-go's `tools/leaderelection`. The timestamps in the Lease are informational, so
//! another host's clock never affects a decision. Expiry depends only on the duration set by the
//! holder, and on when this process first saw the current version according to its own monotonic
//! clock.

use std::time::Duration;

use fp_object::meta::Meta;
use fp_object::{Object, Value};
use serde_json::json;

/// Election settings, named as in client-go.
#[derive(Clone, Debug)]
pub struct Config {
    /// The candidate's identity, unique to each process.
    pub identity: String,
    pub namespace: String,
    pub name: String,
    /// Must be a whole number of seconds, which is all that a Lease can store.
    pub lease_duration: Duration,
    /// A leader steps down if it has not renewed the Lease for this long.
    pub renew_deadline: Duration,
    pub retry_period: Duration,
}

impl Config {
    /// Returns the name of the epoch Lease, which is only written when leadership changes.
    pub fn epoch_name(&self) -> String {
        format!("{}-epoch", self.name)
    }
}

/// The next action of a server that is not the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CandidateAction {
    /// Try to acquire the Lease. Optimistic concurrency ensures that only one candidate succeeds.
    Acquire,
    /// Check again when the Lease changes or this time has elapsed.
    Wait(Duration),
}

/// Decides what a candidate does next. `lease` is the latest observed version, and `seen_ago` is
/// the time since it was first observed.
pub fn candidate_action(
    config: &Config,
    lease: Option<&Object>,
    seen_ago: Duration,
) -> CandidateAction {
    let Some(lease) = lease else { return CandidateAction::Acquire };
    let holder = holder(lease);
    if holder.is_empty() || holder == config.identity {
        return CandidateAction::Acquire;
    }
    match duration(lease).saturating_sub(seen_ago) {
        Duration::ZERO => CandidateAction::Acquire,
        remaining => CandidateAction::Wait(remaining),
    }
}

/// The next action of the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaderAction {
    Renew,
    /// Check again when the Lease changes or this time has elapsed.
    Wait(Duration),
    Lost(LossReason),
}

/// The reason leadership was lost.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LossReason {
    #[error("{0} is now the leader")]
    Taken(String),
    #[error("the lease was deleted")]
    Deleted,
    #[error("the epoch lease was modified or deleted")]
    Epoch,
    #[error("the lease was not renewed within the deadline")]
    Late,
}

/// Decides what the leader does next.
///
/// `lease` is the latest observed version, which may predate the leader's last write.
/// `is_epoch_current` is true if the epoch is unchanged since the leader wrote it. `renewed_ago` is
/// measured from the start of the last successful renewal, and `tried_ago` from the last attempt.
pub fn leader_action(
    config: &Config,
    lease: Option<&Object>,
    is_epoch_current: bool,
    renewed_ago: Duration,
    tried_ago: Duration,
) -> LeaderAction {
    match lease.map(holder) {
        None => return LeaderAction::Lost(LossReason::Deleted),
        Some(other) if other != config.identity => {
            return LeaderAction::Lost(LossReason::Taken(other.into()));
        }
        // This leader's writes are now rejected, regardless of who changed the epoch.
        Some(_) if !is_epoch_current => return LeaderAction::Lost(LossReason::Epoch),
        Some(_) => {}
    }
    if renewed_ago >= config.renew_deadline {
        return LeaderAction::Lost(LossReason::Late);
    }
    match config.retry_period.saturating_sub(tried_ago) {
        Duration::ZERO => LeaderAction::Renew,
        remaining => LeaderAction::Wait(remaining.min(config.renew_deadline - renewed_ago)),
    }
}

/// Returns the Lease as acquired by this server at `now`. Other fields of `old` are preserved.
pub fn acquired(config: &Config, old: Option<&Object>, now: &str) -> Object {
    let mut lease = old.cloned().unwrap_or_else(|| new_lease(config, &config.name));
    let transitions = match old {
        None => 0,
        Some(old) if holder(old) == config.identity => transitions(old),
        Some(old) => transitions(old).saturating_add(1),
    };
    let since = match old {
        Some(old) if holder(old) == config.identity => old.text(&["spec", "acquireTime"]),
        _ => None,
    };
    let since = since.unwrap_or(now).to_owned();
    let spec = lease.map_mut(&["spec"]);
    spec.insert("holderIdentity".into(), Value::from(&*config.identity));
    spec.insert("leaseDurationSeconds".into(), config.lease_duration.as_secs().into());
    spec.insert("acquireTime".into(), since.into());
    spec.insert("renewTime".into(), now.into());
    spec.insert("leaseTransitions".into(), transitions.into());
    lease
}

/// Returns the Lease renewed at `now`.
pub fn renewed(lease: &Object, now: &str) -> Object {
    let mut lease = lease.clone();
    lease.map_mut(&["spec"]).insert("renewTime".into(), now.into());
    lease
}

/// Returns the Lease without a holder, like client-go's `ReleaseOnCancel`.
pub fn released(lease: &Object, now: &str) -> Object {
    let mut lease = lease.clone();
    let spec = lease.map_mut(&["spec"]);
    spec.insert("holderIdentity".into(), "".into());
    spec.insert("leaseDurationSeconds".into(), 1.into());
    spec.insert("acquireTime".into(), now.into());
    spec.insert("renewTime".into(), now.into());
    lease
}

/// Returns the epoch Lease for the holder of `lease`. It includes the transition count, so it
/// differs from all earlier epochs after a change of leader or a release.
pub fn epoch(config: &Config, old: Option<&Object>, lease: &Object) -> Object {
    let mut epoch = old.cloned().unwrap_or_else(|| new_lease(config, &config.epoch_name()));
    let spec = epoch.map_mut(&["spec"]);
    for field in ["holderIdentity", "acquireTime", "leaseTransitions"] {
        let value = lease.at(&["spec", field]).cloned().unwrap_or_default();
        spec.insert(field.into(), value);
    }
    epoch
}

fn new_lease(config: &Config, name: &str) -> Object {
    let lease = json!({
        "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
        "metadata": {"name": name, "namespace": config.namespace},
    });
    lease.as_object().cloned().unwrap_or_default()
}

pub fn holder(lease: &Object) -> &str {
    lease.text(&["spec", "holderIdentity"]).unwrap_or("")
}

fn duration(lease: &Object) -> Duration {
    let seconds = lease.at(&["spec", "leaseDurationSeconds"]).and_then(Value::as_u64);
    Duration::from_secs(seconds.unwrap_or(0))
}

fn transitions(lease: &Object) -> i64 {
    lease.at(&["spec", "leaseTransitions"]).and_then(Value::as_i64).unwrap_or(0)
}

#[cfg(test)]
mod tests;
