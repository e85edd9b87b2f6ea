//! The value codec: built-ins as Kubernetes protobuf, CRDs as JSON of
//! `apiextensions.k8s.io/v1beta1`, custom resources as JSON the way Go prints it.

use std::borrow::Cow;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use fp_base::well_known::CLUSTER;
use fp_base::{Gr, Revision, Segment};
use fp_builtin::core_v1::event;
use fp_builtin::crd;
use fp_object::json::{self, Scanned};
use fp_object::meta::Meta;
use fp_object::{Object, proto};
use fp_schema::ResourceInfo;

use crate::{Draft, Error, Layout, Parts, Served, stored_gr};

/// What an encrypted value begins with.
const ENCRYPTED: &[u8] = b"k8s:enc:";

static CRDS: LazyLock<Gr> =
    LazyLock::new(|| Gr::new("apiextensions.k8s.io", "customresourcedefinitions"));
/// Under their key stand the events of `events.k8s.io` too.
static EVENTS: LazyLock<Gr> = LazyLock::new(|| Gr::new("", "events"));

/// An object ready to be stored.
pub struct Encoded {
    /// The bytes to store.
    pub value: Bytes,
    /// What a reader of these bytes will get, once they have a revision.
    pub draft: Draft,
}

impl Layout {
    /// Encodes an object, which is in the resource's storage version. What a reader learns from
    /// the key or the row is left out: `resourceVersion`, `selfLink` and the cluster.
    pub fn encode(&self, info: &ResourceInfo, object: &Object) -> Result<Encoded, Error> {
        let object = stripped(object);
        let Some(builtin) = self.stored_as(info) else {
            let mut text = json::to_go_vec(&*object);
            let value_len = text.len();
            text.push(b'\n');
            let value = Bytes::from(text);
            let draft = Draft::new(value.slice(..value_len), Scanned::of(&object));
            return Ok(Encoded { value, draft });
        };
        let value = encode_builtin(builtin, &object)?;
        let draft = match decode_builtin(builtin, &value, &[])? {
            Decoded::Protobuf(json, scanned) => Draft::new(json, scanned),
            Decoded::Json(object) => Draft::new(json::to_go_vec(&object), Scanned::of(&object)),
        };
        Ok(Encoded { value: value.into(), draft })
    }

    /// The served form of a value, which is stored at a revision under the key `parts`.
    pub fn decode(
        &self,
        parts: &Parts<'_>,
        value: &[u8],
        revision: Revision,
    ) -> Result<Served, Error> {
        if value.starts_with(ENCRYPTED) {
            return Err(Error::Encrypted);
        }
        if parts.segment == Segment::Builtin {
            let builtin = self.builtin(parts.group, parts.resource);
            let (revision, cluster) = (revision.to_string(), parts.cluster.as_str());
            let own = proto::meta::server_fields(&revision, (CLUSTER, cluster));
            return Ok(match decode_builtin(builtin.ok_or(Error::Format)?, value, &own)? {
                Decoded::Protobuf(json, scanned) => Served::new(json, scanned),
                Decoded::Json(mut object) => {
                    object.set_meta("resourceVersion", revision);
                    object.set_annotation(CLUSTER, cluster);
                    Served::new(json::to_go_vec(&object), Scanned::of(&object))
                }
            });
        }
        Served::scan(value, &parts.cluster, revision)
    }

    /// The built-in resource whose form the objects of `info` are stored in.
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

/// A built-in object as it was stored.
enum Decoded {
    /// Its JSON.
    Protobuf(Vec<u8>, Scanned),
    Json(Object),
}

/// Reads protobuf, to which it adds `more`, or the JSON that Kubernetes reads as well.
fn decode_builtin(info: &ResourceInfo, value: &[u8], more: &[u8]) -> Result<Decoded, Error> {
    let version = info.api_version(&info.storage_version().name);
    let is_known = |v: &str| v == version || v == fp_builtin::stored_gv(info).to_string();
    if value.starts_with(proto::PREFIX) {
        let unknown = proto::unwrap(value).map_err(Error::Protobuf)?;
        if !is_known(unknown.api_version) {
            return Err(Error::Version(unknown.api_version.to_owned()));
        }
        let message = info.proto.ok_or(Error::Format)?;
        let json = proto::decode_text(message, &version, unknown.kind, unknown.raw, more);
        let scanned = proto::meta::scan(unknown.raw).map_err(Error::Protobuf)?;
        Ok(Decoded::Protobuf(json.map_err(Error::Protobuf)?, scanned))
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
        Ok(Decoded::Json(object))
    } else {
        Err(Error::Format)
    }
}

/// The object without what is not stored. Mostly nothing is to be removed, then nothing is copied.
fn stripped(object: &Object) -> Cow<'_, Object> {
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
