//! Plans the contents of a legacy token Secret.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use fp_informer::ObjectKey;
use fp_object::meta::Meta;
use fp_object::{Object, Value};
use fp_token::service_account::{Account, SECRET_KEY, SECRET_TYPE, UID_ANNOTATION};

use crate::action::{self, Action, Plan};
use crate::context::{CollectionRef, gvr};

pub struct TokenSecretSnapshot<'a> {
    pub key: &'a ObjectKey,
    pub secret: &'a Object,
    /// The ServiceAccount with the name in the Secret's annotation.
    pub account: Option<Account>,
    pub ca_pem: &'a str,
    /// Creates a token. Returns `None` if the server has no signing key.
    pub sign: &'a dyn Fn(&Account) -> Option<String>,
}

pub fn plan(s: &TokenSecretSnapshot<'_>) -> Plan {
    if s.secret.text(&["type"]) != Some(SECRET_TYPE) || s.secret.is_deleting() {
        return Plan::none();
    }
    let target = collection(s.key, "secrets");
    let recorded_uid = s.secret.annotation(UID_ANNOTATION).unwrap_or_default();
    let Some(account) =
        s.account.as_ref().filter(|account| ["", &account.uid].contains(&recorded_uid))
    else {
        let (name, uid) = (s.key.name.to_string(), s.secret.uid().to_owned());
        return Plan::one(Action::Delete { target, name, uid });
    };
    // Admission rejects any change to the data of an immutable Secret.
    if s.secret.get("immutable") == Some(&Value::Bool(true)) {
        return Plan::none();
    }
    let is_missing = |key| s.secret.text(&["data", key]).is_none_or(str::is_empty);
    let token = is_missing(SECRET_KEY).then(|| (s.sign)(account)).flatten();
    let values = [
        ("ca.crt", Some(s.ca_pem)),
        ("namespace", is_missing("namespace").then_some(&*s.key.namespace)),
        (SECRET_KEY, token.as_deref()),
    ];
    let mut new = s.secret.clone();
    for (key, value) in values {
        new.map_mut(&["data"])
            .extend(value.map(|value| (key.into(), STANDARD.encode(value).into())));
    }
    new.set_annotation(UID_ANNOTATION, &account.uid);
    Plan::none().then(action::update(target, s.secret, new).into_iter().collect())
}

pub fn remove_reference(key: &ObjectKey, account: &Object, secret: &str) -> Plan {
    let mut new = account.clone();
    if let Some(Value::Array(secrets)) = new.get_mut("secrets") {
        secrets.retain(|reference| reference["name"] != secret);
    }
    Plan::none().then(
        action::update(collection(key, "serviceaccounts"), account, new).into_iter().collect(),
    )
}

fn collection(key: &ObjectKey, resource: &str) -> CollectionRef {
    CollectionRef {
        cluster: key.cluster.clone(),
        gvr: gvr::core(resource),
        namespace: key.namespace.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use fp_base::ClusterName;
    use serde_json::json;

    use super::*;

    fn plan_for(secret: &Object, account_uid: Option<&str>) -> Plan {
        let key =
            &ObjectKey { cluster: ClusterName::root(), namespace: "ns".into(), name: "s".into() };
        let account = account_uid.map(|uid| Account { key: key.clone(), uid: uid.into() });
        plan(&TokenSecretSnapshot {
            key,
            secret,
            account,
            ca_pem: "ca",
            sign: &|_| Some("jwt".into()),
        })
    }

    #[test]
    fn fills_a_secret_once_and_deletes_it_with_its_account() {
        let empty =
            json!({"type": SECRET_TYPE, "metadata": {"name": "s"}}).as_object().unwrap().clone();
        let Action::Update { object: filled, .. } = &plan_for(&empty, Some("1")).stages[0][0]
        else {
            panic!("expected an update");
        };
        assert_eq!(filled["data"], json!({"ca.crt": "Y2E=", "namespace": "bnM=", "token": "and0"}));
        let check = |secret, account_uid, want: &str| {
            assert_eq!(action::describe(&plan_for(secret, account_uid)), want)
        };
        check(filled, Some("1"), "");
        check(filled, Some("2"), "delete secrets root|ns/s\n");
        check(&empty, None, "delete secrets root|ns/s\n");
        let opaque = Object::from_iter([("type".into(), "Opaque".into())]);
        check(&opaque, None, "");
    }
}
