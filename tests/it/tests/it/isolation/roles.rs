//! Tests how a workspace's own RBAC interacts with the roles and bindings that the server provides.

use serde_json::{Value, json};

use super::{CONFIG_MAPS, Fixture, JSON, ROLE_BINDINGS};

const ROLES: &str = "apis/rbac.authorization.k8s.io/v1/clusterroles";

/// Otherwise a user could bind an empty role with the same name and then delete it, gaining the
/// real role.
#[test]
fn built_in_roles_cannot_be_shadowed() {
    let fixture = Fixture::start();
    let empty = json!({"metadata": {"name": "cluster-admin"}, "rules": []});
    let url = format!("root:alice/{ROLES}");
    let rejected = fixture.send("alice", "POST", &url, JSON, &empty);
    assert_eq!(rejected.code, 403, "{}", rejected.text());
    assert!(
        rejected.error_summary().contains("cannot be replaced"),
        "{}",
        rejected.error_summary()
    );
    // If an older version stored such a role, it must not lock out administrators.
    assert_eq!(fixture.send("shard-admin", "POST", &url, JSON, &empty).code, 201);
    let maps = format!("root:alice/{CONFIG_MAPS}");
    assert_eq!(fixture.send("kcp-admin", "GET", &maps, JSON, &Value::Null).code, 200);
}

#[test]
fn a_revoked_administrator_stays_revoked() {
    let fixture = Fixture::start();
    let url = format!("root:alice:child/{ROLE_BINDINGS}/workspace-admin");
    assert_eq!(fixture.stored(&url)["subjects"][0]["name"], "alice");
    assert_eq!(fixture.send("kcp-admin", "DELETE", &url, JSON, &Value::Null).code, 200);
    // Once a newer workspace is ready, the controller has also seen the delete.
    fixture.create_workspace("alice", "root:alice", "later");
    assert!(fixture.stored(&url).is_null());
    let maps = format!("root:alice:child/{CONFIG_MAPS}");
    assert_eq!(fixture.send("alice", "GET", &maps, JSON, &Value::Null).code, 403);
}
