//! Encodes and decodes stored values. Built-ins are stored as Kubernetes protobuf, CRDs as
//! `apiextensions.k8s.io/v1beta1` JSON, and custom resources as JSON formatted like Go's.

use std::borrow::Cow;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use fp_base::well_known::CLUSTER;
use fp_base::{Gr, Revision, Segment};
use fp_builtin::core_v1::event;
use fp_builtin::crd;
use fp_object::json::{self, MetaSummary};
use fp_object::meta::Meta;
use fp_object::{Object, proto};
use fp_schema::ResourceInfo;

use crate::{DraftBody, Error, KeyParts, Layout, ServedBody, stored_gr};

/// The prefix of an encrypted value.
const ENCRYPTED_PREFIX: &[u8] = b"k8s:enc:";

static CRDS: LazyLock<Gr> =
    LazyLock::new(|| Gr::new("apiextensions.k8s.io", "customresourcedefinitions"));
/// Core events. Events in `events.k8s.io` are stored under the same keys.
static EVENTS: LazyLock<Gr> = LazyLock::new(|| Gr::new("", "events"));

/// An object ready to be stored.
pub struct EncodedObject {
    /// The bytes to store.
    pub value: Bytes,
    /// The body that readers will get once the write has a revision.
    pub draft: DraftBody,
}

impl Layout {
    /// Encodes an object, which must be in the resource's storage version. Omits `resourceVersion`,
    /// `selfLink` and the cluster, which readers derive from the key and the row.
    pub fn encode(&self, info: &ResourceInfo, object: &Object) -> Result<EncodedObject, Error> {
        let object = strip_server_fields(object);
        let Some(builtin) = self.stored_as(info) else {
            let mut text = json::to_go_vec(&*object);
            let value_len = text.len();
            text.push(b'\n');
            let value = Bytes::from(text);
            let draft = DraftBody::new(value.slice(..value_len), MetaSummary::from_object(&object));
            return Ok(EncodedObject { value, draft });
        };
        let value = encode_builtin(builtin, &object)?;
        let draft = match decode_builtin(builtin, &value, &[])? {
            DecodedBuiltin::Protobuf(json, scanned) => DraftBody::new(json, scanned),
            DecodedBuiltin::Json(object) => {
                DraftBody::new(json::to_go_vec(&object), MetaSummary::from_object(&object))
            }
        };
        Ok(EncodedObject { value: value.into(), draft })
    }

    /// Decodes the value stored under the key `parts` at `revision` into the body that clients get.
    pub fn decode(
        &self,
        parts: &KeyParts<'_>,
        value: &[u8],
        revision: Revision,
    ) -> Result<ServedBody, Error> {
        if value.starts_with(ENCRYPTED_PREFIX) {
            return Err(Error::Encrypted);
        }
        if parts.segment == Segment::Builtin {
            let builtin = self.builtin(parts.group, parts.resource);
            let (revision, cluster) = (revision.to_string(), parts.cluster.as_str());
            let server_fields = proto::meta::server_fields(&revision, (CLUSTER, cluster));
            return Ok(
                match decode_builtin(builtin.ok_or(Error::Format)?, value, &server_fields)? {
                    DecodedBuiltin::Protobuf(json, scanned) => ServedBody::new(json, scanned),
                    DecodedBuiltin::Json(mut object) => {
                        object.set_meta("resourceVersion", revision);
                        object.set_annotation(CLUSTER, cluster);
                        ServedBody::new(json::to_go_vec(&object), MetaSummary::from_object(&object))
                    }
                },
            );
        }
        ServedBody::scan(value, &parts.cluster, revision)
    }

    /// Returns the built-in resource that objects of `info` are stored as, if any.
    fn stored_as(&self, info: &ResourceInfo) -> Option<&Arc<ResourceInfo>> {
        let gr = stored_gr(info);
        self.builtin(&gr.group, &gr.resource).filter(|_| info.segment == Segment::Builtin)
    }
}

fn encode_builtin(info: &ResourceInfo, object: &Object) -> Result<Vec<u8>, Error> {
    let api_version = info.api_version(&info.storage_version().name);
    let mut object = Cow::Borrowed(object);
    if info.gr == *EVENTS && object.api_version() != api_version {
        event::to_core(object.to_mut());
    }
    if object.api_version() != api_version {
        return Err(Error::Version(object.api_version().to_owned()));
    }
    if info.gr == *CRDS {
        return crd::encode_stored(&object).map_err(Error::Crd);
    }
    let message = info.proto.ok_or(Error::Format)?;
    let raw = proto::encode(message, &object).map_err(Error::Protobuf)?;
    Ok(proto::wrap(&fp_builtin::stored_gv(info).to_string(), &info.kind, &raw))
}

/// A decoded built-in object, by storage format.
enum DecodedBuiltin {
    /// Stored as protobuf and converted to JSON text.
    Protobuf(Vec<u8>, MetaSummary),
    Json(Object),
}

/// Decodes a stored built-in. Like Kubernetes, this accepts both protobuf and JSON. `extra_fields`
/// is only merged into protobuf values.
fn decode_builtin(
    info: &ResourceInfo,
    value: &[u8],
    extra_fields: &[u8],
) -> Result<DecodedBuiltin, Error> {
    let version = info.api_version(&info.storage_version().name);
    let is_known = |v: &str| v == version || v == fp_builtin::stored_gv(info).to_string();
    if value.starts_with(proto::PREFIX) {
        let unknown = proto::unwrap(value).map_err(Error::Protobuf)?;
        if !is_known(unknown.api_version) {
            return Err(Error::Version(unknown.api_version.to_owned()));
        }
        let message = info.proto.ok_or(Error::Format)?;
        let json = proto::decode_text(message, &version, unknown.kind, unknown.raw, extra_fields);
        let scanned = proto::meta::scan(unknown.raw).map_err(Error::Protobuf)?;
        Ok(DecodedBuiltin::Protobuf(json.map_err(Error::Protobuf)?, scanned))
    } else if value.first() == Some(&b'{') {
        let mut object = json::decode_stored(value).map_err(Error::Json)?;
        match object.api_version() {
            same if same == version => {}
            _ if info.gr == *CRDS => object = crd::from_storage(&object).map_err(Error::Crd)?,
            known if is_known(known) => {
                object.insert("apiVersion".into(), version.into());
            }
            other => return Err(Error::Version(other.to_owned())),
        }
        Ok(DecodedBuiltin::Json(object))
    } else {
        Err(Error::Format)
    }
}

/// Removes the fields that are not stored. Usually none are present, and the object is not copied.
fn strip_server_fields(object: &Object) -> Cow<'_, Object> {
    const ANNOTATIONS: &[&str] = &["metadata", "annotations"];
    const PATHS: [&[&str]; 3] = [
        &["metadata", "resourceVersion"],
        &["metadata", "selfLink"],
        &["metadata", "annotations", CLUSTER],
    ];
    let mut object = Cow::Borrowed(object);
    for path in PATHS {
        if object.at(path).is_some() {
            object.to_mut().remove_at(path);
        }
    }
    let is_empty = object.at(ANNOTATIONS).and_then(|a| a.as_object()).is_some_and(Object::is_empty);
    if is_empty && matches!(object, Cow::Owned(_)) {
        object.to_mut().remove_at(ANNOTATIONS);
    }
    object
}

#[cfg(test)]
mod tests;
