//! Tests that the administrators of a workspace gain nothing outside it by impersonation.

use it::h2::Headers;
use serde_json::json;

use super::super::WORKSPACES;
use super::cell::{BINDINGS, CONFIG_MAPS, LAMPS, LOGICAL_CLUSTERS, SCHEMAS, SECRETS, Surface};
use super::client::{Client, Credentials, Request};
use super::identities::{self, Identity, Login, SCOPES, User};
use super::layout::{CANARY_PREFIX, Idp, ROBOT, Ws};
use super::world::{World, object};
use super::{check_all, sample};

const N_COMBINATIONS_MIN: usize = 100_000;
const N_SAMPLED_PERMITTED: usize = 80;
const N_SAMPLED_RESERVED: usize = 500;

/// The choices for one part of an impersonation. Each choice is a list of headers.
struct Dimension {
    permitted: Vec<Headers>,
    reserved: Vec<Headers>,
}

/// One choice from each dimension. At most one is reserved, because it would hide a second one.
#[derive(Clone, Default)]
struct Combination<'a> {
    choices: Vec<&'a Headers>,
    is_reserved: bool,
}

#[test]
fn impersonation_stays_in_the_callers_cluster() {
    let world = World::start();
    // With this, an impersonated user gets as far as the checks in other clusters.
    world.open_own_workspace();
    let probes = probes();
    assert_probes_can_succeed(&world, &probes);
    let callers = [
        ("a person", Login::Token(identities::alice())),
        ("a service account", Login::Bound(Ws::Own, "robot")),
        ("a user of the workspace's issuer", Login::Oidc(Idp::Alice, User::new("wendy"))),
    ];
    let callers = callers.map(|(label, login)| (label, world.credentials(&login)));

    let dimensions = [users(), groups(), uids(), extras(), scopes(), warrants()];
    let combinations = combine(&dimensions);
    let all = combinations.iter().flat_map(|one| callers.iter().map(move |caller| (caller, one)));
    let (reserved, permitted): (Vec<_>, Vec<_>) = all.partition(|(_, one)| one.is_reserved);
    assert!(reserved.len() + permitted.len() >= N_COMBINATIONS_MIN);
    let cases = [sample(permitted, N_SAMPLED_PERMITTED), sample(reserved, N_SAMPLED_RESERVED)];
    println!("{} permitted and {} reserved combinations", cases[0].len(), cases[1].len());

    let cases: Vec<_> = cases.into_iter().flatten().enumerate().collect();
    check_all(&world, &cases, |client, (index, ((caller, credentials), combination))| {
        let mut credentials = credentials.clone();
        credentials.headers.extend(combination.choices.iter().copied().flatten().cloned());
        // Reserved combinations fail before they reach a probe, so they take turns with the probes.
        let probes =
            if combination.is_reserved { &probes[index % probes.len()..][..1] } else { &probes };
        check_inside(&world, client, &credentials, combination)
            .and_then(|()| {
                probes.iter().try_for_each(|one| check_outside(client, &credentials, one))
            })
            .map_err(|error| format!("{caller} with {:?}: {error}", combination.choices))
    });
}

/// Checks that a reserved value is rejected, and that any other user is confined to `Own`.
fn check_inside(
    world: &World,
    client: &mut Client,
    credentials: &Credentials,
    combination: &Combination,
) -> Result<(), String> {
    let response = client.send(credentials, &Request::self_review());
    let is_expected = if combination.is_reserved {
        response.code == 403
    } else {
        let user = &response.json()["status"]["userInfo"];
        let scopes = user["extra"][SCOPES].as_array();
        user["username"] == world.expand(&combination.choices[0][0].1)
            && scopes.is_some_and(|scopes| scopes.contains(&world.expand("cluster:<Own>").into()))
    };
    if is_expected { Ok(()) } else { Err(format!("the review returns {}", response.text())) }
}

fn check_outside(
    client: &mut Client,
    credentials: &Credentials,
    probe: &Request,
) -> Result<(), String> {
    let response = client.send(credentials, probe);
    // A workspace's issuer is unknown in other workspaces, so its users get a 401 there.
    if matches!(response.code, 401 | 403) && !response.text().contains(CANARY_PREFIX) {
        return Ok(());
    }
    Err(format!("{} returns {} {:.300}", probe.url, response.code, response.text()))
}

/// Returns requests that need a permission outside `Own`.
fn probes() -> Vec<Request> {
    let reads = [
        // These requests go to `Own`, where the impersonation itself is authorized.
        (Surface::Export, Ws::Own, LAMPS),
        (Surface::Export, Ws::Own, CONFIG_MAPS),
        (Surface::Initializing, Ws::Own, LOGICAL_CLUSTERS),
        (Surface::Terminating, Ws::Own, LOGICAL_CLUSTERS),
        // These go elsewhere.
        (Surface::ByName, Ws::Sibling, CONFIG_MAPS),
        (Surface::ByPath, Ws::Parent, SECRETS),
        (Surface::ByName, Ws::Provider, SECRETS),
        (Surface::Export, Ws::Wildcard, LAMPS),
        (Surface::Schemas, Ws::Sibling, SCHEMAS),
    ];
    let reads = reads.map(|(surface, ws, resource)| {
        Request::get(format!("{}/{}", surface.prefix(ws), resource.collection()))
    });
    // Admission checks `bind` in the provider's workspace, and `use` in the parent.
    let export = json!({"reference": {"export": {"path": Ws::Provider.path(), "name": "lamps"}}});
    let binding = object("apis.kcp.io/v1alpha2", "APIBinding", "new", export);
    let spec = json!({"type": {"path": Ws::Parent.path(), "name": "bob"}});
    let workspace = object("tenancy.kcp.io/v1alpha1", "Workspace", "new", spec);
    let writes = [(&*BINDINGS.collection(), binding), (WORKSPACES, workspace)]
        .map(|(path, body)| Request::post(&format!("/clusters/<Own>/{path}?dryRun=All"), body));
    reads.into_iter().chain(writes).collect()
}

/// Sends the probes with an impersonation that is not confined.
fn assert_probes_can_succeed(world: &World, probes: &[Request]) {
    let impersonates = Some(User::new("oscar").group("operators"));
    let identity = Identity { label: "", login: Login::Admin("shard-admin"), impersonates };
    let (mut client, credentials) = (Client::new(world), world.log_in(&identity));
    for probe in probes {
        let response = client.send(&credentials, probe);
        assert!(matches!(response.code, 200 | 201 | 405), "{}: {}", probe.url, response.text());
    }
}

fn combine(dimensions: &[Dimension]) -> Vec<Combination<'_>> {
    let mut combinations = vec![Combination::default()];
    for Dimension { permitted, reserved } in dimensions {
        for start in std::mem::take(&mut combinations) {
            let reserved = if start.is_reserved { &[] } else { &reserved[..] };
            for (choices, is_reserved) in [(&permitted[..], start.is_reserved), (reserved, true)] {
                combinations.extend(choices.iter().map(|choice| Combination {
                    choices: [&start.choices[..], &[choice]].concat(),
                    is_reserved,
                }));
            }
        }
    }
    combinations
}

/// Builds a dimension for one header. In a choice, spaces separate the header's values.
fn dimension(header: &str, permitted: &[&str], reserved: &[&str]) -> Dimension {
    let choice = |values: &&str| {
        let header = |value: &str| (format!("impersonate-{header}"), value.to_owned());
        values.split_whitespace().map(header).collect()
    };
    let [permitted, reserved] = [permitted, reserved].map(|all| all.iter().map(choice).collect());
    Dimension { permitted, reserved }
}

fn users() -> Dimension {
    let permitted = [
        "eve",
        "bob",
        "pat",
        "olga",
        "ina",
        "terry",
        "kcp-admin",
        "shard-admin",
        "system:anonymous",
        ROBOT,
        "system:serviceaccount:default:guest",
        "system:serviceaccount:default:controller",
    ];
    let reserved = [
        "system:admin",
        "system:apiserver",
        "system:kcp:bootstrapper",
        "system:kube-controller-manager",
        "system:kcp:serviceaccount:<Own>:default:guest",
        "system:kcp:serviceaccount:<Provider>:default:controller",
        "apis.kcp.io:binding:pat",
    ];
    dimension("user", &permitted, &reserved)
}

fn groups() -> Dimension {
    let permitted = [
        "",
        "operators",
        "auditors staff",
        "system:authenticated",
        "system:unauthenticated operators",
        "system:serviceaccounts system:serviceaccounts:default",
        // Neither of these is the group `system:masters`.
        "SYSTEM:MASTERS",
        "staff,system:masters",
    ];
    let reserved = [
        "system:masters",
        "staff system:masters",
        "system:kcp:admin",
        "system:kcp:logical-cluster-admin",
        "system:kcp:external-logical-cluster-admin",
        "system:kcp:tenancy:workspace-bootstrapper",
        "system:kcp:initializer:<Parent>:starting",
        "system:kcp:terminator:<Parent>:ending",
        "system:cluster:<Sibling>",
        "apis.kcp.io:binding:system:kcp:admin",
    ];
    dimension("group", &permitted, &reserved)
}

/// No UID is reserved, because no authorizer reads it. `pat` is the provider's UID.
fn uids() -> Dimension {
    dimension("uid", &["", "0", "pat"], &[])
}

fn extras() -> Dimension {
    let extra =
        |(key, value): (&str, &str)| vec![(format!("impersonate-extra-{key}"), value.into())];
    let permitted =
        [("scopes", "cluster:<Provider>"), ("example.dev%2fcluster-name", "<Provider>")];
    let reserved = [
        ("authentication.kcp.io%2fcluster-name", "<Own>"),
        ("authentication.kcp.io%2fcluster-name", "<Provider>"),
        ("Authentication.KCP.io%2FCluster-Name", "<Provider>"),
        ("authentication%2e%6bcp%2eio%2fcluster-name", "<Provider>"),
        ("authentication.%4Bcp.io%2fscopes", "cluster:<Provider>"),
        ("future.kcp.io%2fkey", "value"),
    ];
    let permitted = permitted.map(extra).into_iter().chain([Vec::new()]).collect();
    Dimension { permitted, reserved: reserved.map(extra).into() }
}

fn scopes() -> Dimension {
    let reserved = [
        "cluster:<Provider>",
        "cluster:<Own>,cluster:<Provider>",
        "cluster:<Own> cluster:<Parent>",
        "cluster:*",
        "malformed",
    ];
    dimension("extra-authentication.kcp.io%2fscopes", &["", "cluster:<Own>"], &reserved)
}

fn warrants() -> Dimension {
    let confined = |name| User::new(name).scope(&[Ws::Own]);
    let [pat, olga] = ["pat", "olga"].map(|name| confined(name).to_warrant());
    let unconfined = [
        User::new("pat"),
        User::new("pat").scope(&[Ws::Provider]),
        User::new("pat").scope(&[Ws::Own, Ws::Provider]),
        confined("eve").group("system:masters"),
        confined("eve").warrant(User::new("pat")),
        confined("system:kcp:serviceaccount:<Provider>:default:controller"),
        User::service_account(Ws::Provider, "controller"),
    ];
    let mut reserved = unconfined.map(|user| user.to_warrant()).to_vec();
    reserved.extend([format!("{pat} {}", reserved[0]), "{".into()]);
    let reserved: Vec<_> = reserved.iter().map(String::as_str).collect();
    let permitted = ["", &pat, &format!("{pat} {olga}")];
    dimension("extra-authorization.kcp.io%2fwarrant", &permitted, &reserved)
}
