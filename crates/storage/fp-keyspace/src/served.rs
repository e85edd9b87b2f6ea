//! Converts stored objects into the JSON bodies that clients get.

use bytes::Bytes;
use fp_base::well_known::CLUSTER;
use fp_base::{ClusterName, Revision};
use fp_object::json::{self, MetaSummary};

use crate::Error;

/// An object's body as served to clients, with frequently used metadata extracted.
#[derive(Debug)]
pub struct ServedBody {
    /// Compact JSON.
    pub json: Vec<u8>,
    /// Sorted by key.
    pub labels: Box<[(Box<str>, Box<str>)]>,
    pub deleting: bool,
}

impl ServedBody {
    pub(crate) fn new(json: Vec<u8>, scanned: MetaSummary) -> Self {
        // `shrink_to_fit` may keep the larger block, so copy.
        let json = if json.capacity() > json.len() { json.as_slice().to_vec() } else { json };
        Self { json, labels: scanned.labels, deleting: scanned.deleting }
    }

    /// Builds the body of a stored custom resource without fully parsing it.
    pub(crate) fn scan(
        json: &[u8],
        cluster: &ClusterName,
        revision: Revision,
    ) -> Result<Self, Error> {
        let result = json::validate_with_server_fields(
            json,
            &revision.to_string(),
            (CLUSTER, cluster.as_str()),
        );
        let (json, scanned) = result.map_err(Error::Json)?;
        Ok(Self::new(json, scanned))
    }
}

/// A body without its revision and cluster. The revision is only known after the commit, and the
/// cluster comes from the key.
#[derive(Debug)]
pub struct DraftBody {
    /// The object as valid, compact JSON.
    json: Bytes,
    labels: Box<[(Box<str>, Box<str>)]>,
    deleting: bool,
}

impl DraftBody {
    pub(crate) fn new(json: impl Into<Bytes>, scanned: MetaSummary) -> Self {
        Self { json: json.into(), labels: scanned.labels, deleting: scanned.deleting }
    }

    /// Builds the served body by splicing in the revision and the cluster, replacing any existing
    /// values.
    pub fn to_served(&self, cluster: &ClusterName, revision: Revision) -> ServedBody {
        let json = with_revision(&self.json, cluster, revision);
        ServedBody {
            json: json.expect("the JSON was written from a parsed object"),
            labels: self.labels.clone(),
            deleting: self.deleting,
        }
    }
}

/// Returns a copy of a served body with a different revision.
pub fn with_revision(
    json: &[u8],
    cluster: &ClusterName,
    revision: Revision,
) -> Result<Vec<u8>, Error> {
    json::with_server_fields(json, &revision.to_string(), (CLUSTER, cluster.as_str()))
        .map_err(Error::Json)
}
