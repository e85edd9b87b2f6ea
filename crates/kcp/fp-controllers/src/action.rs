//! Plans: the writes that a reconcile decides on. Pure `plan` functions build them and [`run`]
//! executes them.

use std::time::Duration;

use fp_object::meta::Meta;
use fp_object::status::Status;
use fp_object::{Object, Value};
use fp_runtime::Next;
use futures_util::{StreamExt, stream};

use crate::context::{self, CollectionRef, ControllerContext};

/// Concurrent writes all pass the size limits before any of them is counted.
const CONCURRENT_WRITES_MAX: usize = 32;

/// A single write.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Creates the object. Succeeds if it already exists.
    Create { target: CollectionRef, object: Object },
    /// Updates the changed parts of the object. A conflict fails the reconcile, which is then
    /// retried.
    Update { target: CollectionRef, object: Object, part: UpdatePart },
    /// Deletes the object if it still has this UID. Succeeds if it does not exist.
    Delete { target: CollectionRef, name: String, uid: String },
}

/// The part of an object that an update writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpdatePart {
    Main,
    Status,
    Both,
}

/// The writes of one reconcile. Stages run in order. The writes within a stage run concurrently, so
/// that they can share a store commit.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    pub stages: Vec<Vec<Action>>,
    /// The delay after which to reconcile again, even if nothing changes.
    pub after: Option<Duration>,
}

impl Plan {
    /// Returns an empty plan.
    pub fn none() -> Self {
        Self::default()
    }

    pub fn one(action: Action) -> Self {
        Self { stages: vec![vec![action]], after: None }
    }

    /// Appends a stage, unless it is empty.
    pub fn then(mut self, actions: Vec<Action>) -> Self {
        if !actions.is_empty() {
            self.stages.push(actions);
        }
        self
    }

    pub fn after(mut self, delay: Duration) -> Self {
        self.after = Some(self.after.map_or(delay, |d| d.min(delay)));
        self
    }
}

/// Returns the update that turns `old` into `new`, or `None` if they are equal. The status is
/// compared separately because it is written through its own subresource.
pub fn update(target: CollectionRef, old: &Object, new: Object) -> Option<Action> {
    let without_status = |o: &Object| {
        let mut rest = o.clone();
        rest.remove("status");
        rest
    };
    let status = old.get("status") != new.get("status");
    let main = without_status(old) != without_status(&new);
    let part = match (main, status) {
        (false, false) => return None,
        (true, false) => UpdatePart::Main,
        (false, true) => UpdatePart::Status,
        (true, true) => UpdatePart::Both,
    };
    Some(Action::Update { target, object: new, part })
}

/// Executes a plan, stopping after the first stage that fails.
pub async fn run(context: &ControllerContext, plan: Plan) -> Result<Next, Status> {
    for stage in plan.stages {
        let writes = stream::iter(stage).map(|action| execute(context, action));
        let outcomes: Vec<_> = writes.buffered(CONCURRENT_WRITES_MAX).collect().await;
        outcomes.into_iter().collect::<Result<(), _>>()?;
    }
    Ok(plan.after.map_or(Next::Done, Next::After))
}

async fn execute(context: &ControllerContext, action: Action) -> Result<(), Status> {
    match action {
        Action::Create { target, object } => match context.create(&target, object).await {
            Err(error) if error.code == 409 => Ok(()),
            outcome => outcome.map(drop),
        },
        Action::Update { target, object, part: UpdatePart::Main } => {
            context.update(&target, object).await.map(drop)
        }
        Action::Update { target, object, part: UpdatePart::Status } => {
            context.update_status(&target, object).await.map(drop)
        }
        Action::Update { target, object, part: UpdatePart::Both } => {
            context.update_whole(&target, object).await.map(drop)
        }
        Action::Delete { target, name, uid } => match context.delete(&target, &name, &uid).await {
            Err(error) if error.code == 404 => Ok(()),
            outcome => outcome.map(drop),
        },
    }
}

/// Formats a plan for tests, with one line per write.
pub fn describe(plan: &Plan) -> String {
    let mut out = String::new();
    for stage in &plan.stages {
        for action in stage {
            let (verb, target, object_name) = match action {
                Action::Create { target: at, object } => {
                    ("create".to_owned(), at, object.name().to_owned())
                }
                Action::Update { target: at, object, part } => {
                    (format!("update {part:?}").to_lowercase(), at, object.name().to_owned())
                }
                Action::Delete { target: at, name, .. } => ("delete".to_owned(), at, name.clone()),
            };
            let namespace = if target.namespace.is_empty() {
                String::new()
            } else {
                format!("{}/", target.namespace)
            };
            out.push_str(&format!(
                "{verb} {} {}|{namespace}{object_name}\n",
                target.gvr.resource, target.cluster
            ));
        }
    }
    if let Some(after) = plan.after {
        out.push_str(&format!("after {after:?}\n"));
    }
    out
}

pub(crate) fn create(target: context::CollectionRef, object: Value) -> Action {
    let Value::Object(object) = object else { unreachable!("callers pass JSON objects") };
    Action::Create { target, object }
}
