//! The callers of the matrix. [`layout`](super::layout) lists their permissions.

use serde_json::{Value, json};

use super::layout::Ws::{Child, Own, Parent, Provider, Sibling};
use super::layout::{Idp, Ws};

pub const SCOPES: &str = "authentication.kcp.io/scopes";
pub const CLUSTER_NAME: &str = "authentication.kcp.io/cluster-name";
pub const WARRANT: &str = "authorization.kcp.io/warrant";

pub struct Identity {
    pub label: &'static str,
    pub login: Login,
    pub impersonates: Option<User>,
}

pub enum Login {
    Anonymous,
    InvalidToken,
    /// A user in `admin.kubeconfig`.
    Admin(&'static str),
    /// A line in the token file.
    Token(User),
    Certificate(User),
    /// The headers of the trusted proxy.
    Proxy(User),
    /// The same headers, with a certificate of the proxy CA whose name is not allowed.
    UnlistedProxy(User),
    /// A token that claims to be this user.
    Oidc(Idp, User),
    /// A service account's token from a TokenRequest.
    Bound(Ws, &'static str),
    /// A service account's token from a Secret.
    Legacy(Ws, &'static str),
    Revoked(Revocation),
}

#[derive(Clone, Copy, Debug)]
pub enum Revocation {
    DeletedAccount,
    RecreatedAccount,
    DeletedSecret,
}

#[derive(Clone, Default)]
pub struct User {
    pub name: String,
    pub groups: Vec<String>,
    /// The user is valid in the workspaces that are in all of these lists. An empty list is sent as
    /// a malformed scope.
    pub scopes: Vec<Vec<Ws>>,
    /// The workspace of a service account.
    pub home: Option<Ws>,
    pub warrants: Vec<User>,
}

impl User {
    pub fn new(name: &str) -> Self {
        Self { name: name.into(), ..Self::default() }
    }

    pub fn service_account(home: Ws, name: &str) -> Self {
        let user = Self::new(&format!("system:serviceaccount:default:{name}"));
        Self { home: Some(home), ..user }.group("system:serviceaccounts").scope(&[home])
    }

    pub fn group(mut self, group: &str) -> Self {
        self.groups.push(group.into());
        self
    }

    pub fn scope(mut self, scope: &[Ws]) -> Self {
        self.scopes.push(scope.into());
        self
    }

    pub fn warrant(mut self, warrant: Self) -> Self {
        self.warrants.push(warrant);
        self
    }

    pub fn is_in(&self, group: &str) -> bool {
        self.groups.iter().any(|own| own == group)
    }

    pub fn is_valid_in(&self, ws: Ws) -> bool {
        self.scopes.iter().all(|scope| scope.contains(&ws))
    }

    /// Returns kcp's extras as keys and values. A key can repeat.
    pub fn extras(&self) -> Vec<(&'static str, String)> {
        let scope = |scope: &Vec<Ws>| {
            let clusters: Vec<_> = scope.iter().map(|ws| format!("cluster:{ws}")).collect();
            (SCOPES, if scope.is_empty() { "cluster".into() } else { clusters.join(",") })
        };
        let home = self.home.map(|home| (CLUSTER_NAME, home.to_string()));
        let warrants = self.warrants.iter().map(|user| (WARRANT, user.to_warrant()));
        self.scopes.iter().map(scope).chain(home).chain(warrants).collect()
    }

    pub fn extra_values(&self, key: &str) -> Vec<String> {
        self.extras().into_iter().filter(|extra| extra.0 == key).map(|extra| extra.1).collect()
    }

    pub fn to_warrant(&self) -> String {
        let keys = self.extras().into_iter().map(|(key, _)| key);
        let extra: Value = keys.map(|key| (key, self.extra_values(key))).collect();
        json!({"user": self.name, "groups": self.groups, "extra": extra}).to_string()
    }
}

pub fn all() -> Vec<Identity> {
    let logins = [people(), service_accounts(), oidc_users(), proxied_users()];
    let plain = logins.into_iter().flatten();
    let plain = plain.map(|(label, login)| Identity { label, login, impersonates: None });
    let impersonations = [
        ("alice as bob", Login::Token(alice()), User::new("bob")),
        ("alice as pat", Login::Token(alice()), User::new("pat")),
        ("alice as an operator", Login::Token(alice()), operator()),
        ("robot as an operator", Login::Bound(Own, "robot"), operator()),
        ("wendy as an operator", Login::Oidc(Idp::Alice, User::new("wendy")), operator()),
        ("kcp-admin as an operator", Login::Admin("kcp-admin"), operator()),
        ("shard-admin as an operator", Login::Admin("shard-admin"), operator()),
    ];
    let impersonated = impersonations.map(|(label, login, user)| Identity {
        label,
        login,
        impersonates: Some(user),
    });
    plain.chain(impersonated).collect()
}

pub fn alice() -> User {
    User::new("alice").group("staff")
}

fn operator() -> User {
    User::new("oscar").group("operators")
}

fn people() -> Vec<(&'static str, Login)> {
    let token = |name| Login::Token(User::new(name));
    vec![
        ("anonymous", Login::Anonymous),
        ("invalid token", Login::InvalidToken),
        ("kcp-admin", Login::Admin("kcp-admin")),
        ("shard-admin", Login::Admin("shard-admin")),
        ("own administrator", Login::Token(alice())),
        ("parent's administrator", token("olga")),
        ("sibling's administrator", token("bob")),
        ("provider", token("pat")),
        ("read-only provider", token("otto")),
        ("initializer", token("ina")),
        ("terminator", token("terry")),
        ("writer", token("walter")),
        ("reader without access", token("nora")),
        ("namespace administrator", token("tina")),
        ("operator", Login::Token(operator().group("staff"))),
        ("auditor", Login::Token(User::new("audrey").group("auditors").group("staff"))),
        ("developer's certificate", Login::Certificate(User::new("dave").group("developers"))),
        ("operator's certificate", Login::Certificate(operator())),
    ]
}

fn service_accounts() -> Vec<(&'static str, Login)> {
    vec![
        ("bound account", Login::Bound(Own, "robot")),
        ("legacy account", Login::Legacy(Own, "robot")),
        ("namesake in the child", Login::Bound(Child, "robot")),
        ("namesake in the sibling", Login::Legacy(Sibling, "robot")),
        ("invited bound account", Login::Bound(Own, "guest")),
        ("invited legacy account", Login::Legacy(Own, "guest")),
        ("namesake of the invited account", Login::Bound(Sibling, "guest")),
        ("provider's account", Login::Bound(Provider, "controller")),
        ("namesake of the provider's account", Login::Bound(Own, "controller")),
        ("deleted account", Login::Revoked(Revocation::DeletedAccount)),
        ("recreated account", Login::Revoked(Revocation::RecreatedAccount)),
        ("deleted Secret", Login::Revoked(Revocation::DeletedSecret)),
    ]
}

fn oidc_users() -> Vec<(&'static str, Login)> {
    let own = |user| Login::Oidc(Idp::Alice, user);
    let privileged = User::new("eve").group("system:masters").group("system:kcp:admin");
    let with_extras = User { home: Some(Provider), ..User::new("pat") };
    vec![
        ("OIDC operator", Login::Oidc(Idp::Operator, operator().group("staff"))),
        ("OIDC auditor", Login::Oidc(Idp::Operator, User::new("audrey").group("auditors"))),
        ("own issuer's user", own(User::new("wendy"))),
        ("own issuer claims bob", own(User::new("bob"))),
        ("own issuer claims an operator", own(operator().group("staff"))),
        ("own issuer claims system groups", own(privileged)),
        ("own issuer claims an account", own(User::service_account(Own, "robot"))),
        ("own issuer claims extras", own(with_extras.scope(&[Provider]).warrant(operator()))),
        ("sibling's issuer claims alice", Login::Oidc(Idp::Bob, alice())),
    ]
}

fn proxied_users() -> Vec<(&'static str, Login)> {
    let (proxy, eve) = (Login::Proxy, || User::new("eve"));
    let admin = User::new("adam").group("system:kcp:admin");
    let intersected = operator().scope(&[Own, Sibling]).scope(&[Sibling, Provider]);
    let nested = User::new("bob").warrant(User::new("pat").scope(&[Provider]));
    let hooks = eve()
        .group("system:kcp:initializer:<Parent>:starting")
        .group("system:kcp:terminator:<Parent>:ending");
    vec![
        ("proxied operator", proxy(operator().group("staff"))),
        ("proxied administrator", proxy(admin.clone())),
        ("scoped administrator", proxy(admin.clone().scope(&[Own, Parent]))),
        ("intersected scopes", proxy(intersected)),
        ("malformed scope", proxy(operator().scope(&[]))),
        ("warrant", proxy(eve().warrant(operator()))),
        ("scoped warrant", proxy(alice().warrant(admin.scope(&[Sibling])))),
        ("nested warrants", proxy(eve().scope(&[Own]).warrant(nested))),
        ("lifecycle groups", proxy(hooks)),
        ("unlisted proxy", Login::UnlistedProxy(operator())),
    ]
}
