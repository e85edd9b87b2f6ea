//! Checks that decoding and re-encoding values stored by Kubernetes reproduces the same bytes.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use fp_builtin::tables;
use fp_object::proto;

fn message(kind: &str) -> &'static proto::Message {
    match kind {
        "ConfigMap" => &tables::core::CONFIG_MAP,
        "Namespace" => &tables::core::NAMESPACE,
        "Secret" => &tables::core::SECRET,
        "ServiceAccount" => &tables::core::SERVICE_ACCOUNT,
        "ClusterRoleBinding" => &tables::rbac::CLUSTER_ROLE_BINDING,
        other => panic!("no message for {other}"),
    }
}

#[test]
fn stored_values_round_trip() {
    let lines = include_str!("data/stored.txt").lines().filter(|line| !line.starts_with('#'));
    let mut n_values = 0;
    for line in lines {
        let stored = STANDARD.decode(line).expect("the data is base64");
        let unknown = proto::unwrap(&stored).expect("the data is an envelope");
        let message = message(unknown.kind);
        let object = proto::decode(message, unknown.raw).expect("the data is a valid message");
        let raw = proto::encode(message, &object).expect("a decoded object can be encoded");
        let reencoded = proto::wrap(unknown.api_version, unknown.kind, &raw);
        assert_eq!(reencoded, stored, "{}", serde_json::to_string(&object).unwrap());
        let mut unknown_members = Vec::new();
        let conformed = proto::conform(message, &object, &mut unknown_members).unwrap();
        assert_eq!((conformed, unknown_members), (object, vec![]));
        n_values += 1;
    }
    assert_eq!(n_values, 7);
}

#[test]
fn truncated_or_corrupted_bytes_never_panic() {
    let lines = include_str!("data/stored.txt").lines().filter(|line| !line.starts_with('#'));
    for line in lines {
        let stored = STANDARD.decode(line).unwrap();
        let intact = proto::unwrap(&stored).unwrap();
        let message = message(intact.kind);
        for end in 0..stored.len() {
            if let Ok(truncated) = proto::unwrap(&stored[..end]) {
                let _ = proto::decode(message, truncated.raw);
            }
        }
        for offset in 0..intact.raw.len() {
            for flip in [0x01, 0x08, 0x80, 0xff] {
                let mut bytes = intact.raw.to_vec();
                bytes[offset] ^= flip;
                if let Ok(object) = proto::decode(message, &bytes) {
                    proto::encode(message, &object).expect("a decoded object can be encoded");
                }
            }
        }
    }
}
