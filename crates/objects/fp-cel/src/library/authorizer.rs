//! The authorizer library, `authorizer.group(..).resource(..).check(..)` (`library/authz.go`). The
//! `authorizer` variable is an [`Authorizer`], which wraps a callback that makes the decisions.

use std::fmt;
use std::sync::Arc;

use fp_object::names::{validate_dns_label_name, validate_subdomain_name};

use super::arguments::{LibraryType, opaque, text};
use super::costs::nominal;
use crate::cost::{LIST_CREATE, Range, STRING_TRAVERSAL, STRUCT_CREATE};
use crate::error::EvalError;
use crate::function::{Call, Function, Overload};
use crate::types::Type;
use crate::value::Val;

/// The attributes of an authorization check.
#[derive(Clone, Debug, PartialEq)]
pub struct Attributes {
    /// The namespace and name of the service account to check, or `None` for the requesting user.
    pub service_account: Option<(Box<str>, Box<str>)>,
    pub verb: Box<str>,
    pub target: CheckTarget,
}

#[derive(Clone, Debug, PartialEq)]
pub enum CheckTarget {
    Path(Box<str>),
    Resource(Resource),
}

/// The resource to check. Unset fields are empty.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Resource {
    pub group: Box<str>,
    pub resource: Box<str>,
    pub subresource: Box<str>,
    pub namespace: Box<str>,
    pub name: Box<str>,
    /// The raw selector. An invalid one adds no requirements, but is still passed to the
    /// authorizer.
    pub field_selector: Box<str>,
    pub label_selector: Box<str>,
}

/// The result of an authorization check.
#[derive(Clone, Debug, PartialEq)]
pub struct Decision {
    pub allowed: bool,
    pub reason: Box<str>,
    pub error: Option<Box<str>>,
}

/// A callback that authorizes the requesting user or a service account.
pub type AuthorizeFn = Arc<dyn Fn(&Attributes) -> Decision + Send + Sync>;

/// Performs authorization checks for one user.
#[derive(Clone)]
pub struct Authorizer {
    decide: AuthorizeFn,
    service_account: Option<(Box<str>, Box<str>)>,
}

impl Authorizer {
    /// Creates an authorizer for the requesting user.
    pub fn new(decide: AuthorizeFn) -> Self {
        Self { decide, service_account: None }
    }

    /// Builds a resource check, such as the value of `authorizer.requestResource`.
    pub fn resource(&self, resource: Resource) -> ResourceCheck {
        ResourceCheck { authorizer: self.clone(), resource }
    }

    fn decide<'a>(&self, verb: &str, target: CheckTarget) -> Val<'a> {
        let service_account = self.service_account.clone();
        let attributes = Attributes { service_account, verb: verb.into(), target };
        Val::opaque((self.decide)(&attributes))
    }
}

impl fmt::Debug for Authorizer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authorizer").field("service_account", &self.service_account).finish()
    }
}

impl PartialEq for Authorizer {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.decide, &other.decide) && self.service_account == other.service_account
    }
}

#[derive(Debug, PartialEq)]
pub struct PathCheck {
    authorizer: Authorizer,
    path: Box<str>,
}

#[derive(Debug, PartialEq)]
pub struct GroupCheck {
    authorizer: Authorizer,
    group: Box<str>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct ResourceCheck {
    authorizer: Authorizer,
    resource: Resource,
}

impl LibraryType for Authorizer {
    const NAME: &'static str = "kubernetes.authorization.Authorizer";
    const COMPARABLE: bool = false;
}

impl LibraryType for PathCheck {
    const NAME: &'static str = "kubernetes.authorization.PathCheck";
    const COMPARABLE: bool = false;
}

impl LibraryType for GroupCheck {
    const NAME: &'static str = "kubernetes.authorization.GroupCheck";
    const COMPARABLE: bool = false;
}

impl LibraryType for ResourceCheck {
    const NAME: &'static str = "kubernetes.authorization.ResourceCheck";
    const COMPARABLE: bool = false;
}

impl LibraryType for Decision {
    const NAME: &'static str = "kubernetes.authorization.Decision";
    const COMPARABLE: bool = false;
}

const AUTHORIZER: Type = Type::Opaque(Authorizer::NAME);
const PATH: Type = Type::Opaque(PathCheck::NAME);
const GROUP: Type = Type::Opaque(GroupCheck::NAME);
const RESOURCE: Type = Type::Opaque(ResourceCheck::NAME);
const DECISION: Type = Type::Opaque(Decision::NAME);

/// The cost of a check. It allows at most two checks per expression.
const CHECK_COST: u64 = 350_000;
/// A selector requirement has at least two characters.
const REQUIREMENTS_PER_CHAR: f64 = 0.5;

pub fn functions() -> Vec<Function> {
    let step = |name, id, receiver, result, call: Call| {
        Function::new(
            name,
            vec![nominal(Overload::member(id, &[receiver, Type::String], result, call))],
        )
    };
    let setter = |name, id, call: Call| step(name, id, RESOURCE, RESOURCE, call);
    let getter = |name, id, result, call: Call| {
        Function::new(name, vec![nominal(Overload::member(id, &[DECISION], result, call))])
    };
    let params = [AUTHORIZER, Type::String, Type::String];
    let service_account =
        Overload::member("authorizer_serviceaccount", &params, AUTHORIZER, |_, args| {
            for_service_account(opaque(args, 0)?, text(args, 1)?, text(args, 2)?)
        });
    vec![
        Function::new("serviceAccount", vec![nominal(service_account)]),
        step("path", "authorizer_path", AUTHORIZER, PATH, |_, args| {
            let (authorizer, path): (&Authorizer, _) = (opaque(args, 0)?, text(args, 1)?);
            if path.trim().is_empty() {
                return Err(EvalError::new("path must not be empty"));
            }
            Ok(Val::opaque(PathCheck { authorizer: authorizer.clone(), path: path.into() }))
        }),
        step("group", "authorizer_group", AUTHORIZER, GROUP, |_, args| {
            let authorizer = opaque::<Authorizer>(args, 0)?.clone();
            Ok(Val::opaque(GroupCheck { authorizer, group: text(args, 1)?.into() }))
        }),
        step("resource", "groupcheck_resource", GROUP, RESOURCE, |_, args| {
            let (check, resource): (&GroupCheck, _) = (opaque(args, 0)?, text(args, 1)?);
            if resource.trim().is_empty() {
                return Err(EvalError::new("resource must not be empty"));
            }
            let (group, resource) = (check.group.clone(), resource.into());
            let resource = Resource { group, resource, ..Resource::default() };
            Ok(Val::opaque(check.authorizer.resource(resource)))
        }),
        setter("subresource", "resourcecheck_subresource", |_, args| {
            with_field(args, |resource, text| resource.subresource = text)
        }),
        setter("namespace", "resourcecheck_namespace", |_, args| {
            with_field(args, |resource, text| resource.namespace = text)
        }),
        setter("name", "resourcecheck_name", |_, args| {
            with_field(args, |resource, text| resource.name = text)
        }),
        selector("fieldSelector", "authorizer_fieldselector", |_, args| {
            with_field(args, |resource, text| resource.field_selector = text)
        }),
        selector("labelSelector", "authorizer_labelselector", |_, args| {
            with_field(args, |resource, text| resource.label_selector = text)
        }),
        Function::new("check", check_overloads()),
        getter("errored", "decision_errored", Type::Bool, |_, args| {
            Ok(Val::Bool(opaque::<Decision>(args, 0)?.error.is_some()))
        }),
        getter("error", "decision_error", Type::String, |_, args| {
            let error = opaque::<Decision>(args, 0)?.error.clone();
            Ok(Val::string(error.unwrap_or_default().into_string()))
        }),
        getter("allowed", "decision_allowed", Type::Bool, |_, args| {
            Ok(Val::Bool(opaque::<Decision>(args, 0)?.allowed))
        }),
        getter("reason", "decision_reason", Type::String, |_, args| {
            Ok(Val::string(opaque::<Decision>(args, 0)?.reason.to_string()))
        }),
    ]
}

fn for_service_account<'a>(
    authorizer: &Authorizer,
    namespace: &str,
    name: &str,
) -> Result<Val<'a>, EvalError> {
    if !validate_subdomain_name(name, false).is_empty() {
        return Err(EvalError::new("Invalid service account name"));
    }
    if !validate_dns_label_name(namespace, false).is_empty() {
        return Err(EvalError::new("Invalid service account namespace"));
    }
    let service_account = Some((namespace.into(), name.into()));
    Ok(Val::opaque(Authorizer { decide: authorizer.decide.clone(), service_account }))
}

/// Returns a copy of the resource check with one field set.
fn with_field<'a>(
    args: &[Val<'a>],
    set: fn(&mut Resource, Box<str>),
) -> Result<Val<'a>, EvalError> {
    let mut check = opaque::<ResourceCheck>(args, 0)?.clone();
    set(&mut check.resource, text(args, 1)?.into());
    Ok(Val::opaque(check))
}

fn selector(name: &'static str, id: &'static str, call: Call) -> Function {
    let overload = Overload::member(id, &[RESOURCE, Type::String], RESOURCE, call)
        .estimate(|nodes| Some(selector_cost(nodes.get(1)?.size()).into()))
        .cost(|args, _| Some(selector_cost(Range::fixed(args.get(1)?.actual_size())).max));
    Function::new(name, vec![overload])
}

/// Returns the cost of parsing a selector, assuming the maximum number of requirements, each with a
/// list of values.
fn selector_cost(length: Range) -> Range {
    let n_requirements = length.scale(REQUIREMENTS_PER_CHAR);
    let requirements = n_requirements.scale((LIST_CREATE + STRUCT_CREATE) as f64);
    Range::fixed(LIST_CREATE).plus(length.scale(STRING_TRAVERSAL)).plus(requirements)
}

fn check_overloads() -> Vec<Overload> {
    let path = Overload::member("pathcheck_check", &[PATH, Type::String], DECISION, |_, args| {
        let check: &PathCheck = opaque(args, 0)?;
        Ok(check.authorizer.decide(text(args, 1)?, CheckTarget::Path(check.path.clone())))
    });
    let params = [RESOURCE, Type::String];
    let resource = Overload::member("resourcecheck_check", &params, DECISION, |_, args| {
        let check: &ResourceCheck = opaque(args, 0)?;
        Ok(check.authorizer.decide(text(args, 1)?, CheckTarget::Resource(check.resource.clone())))
    });
    [path, resource]
        .map(|overload| {
            overload
                .estimate(|_| Some(Range::fixed(CHECK_COST).into()))
                .cost(|_, _| Some(CHECK_COST))
        })
        .into()
}
