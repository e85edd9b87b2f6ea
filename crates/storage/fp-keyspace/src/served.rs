//! A stored body on its way to readers.

use bytes::Bytes;
use fp_base::well_known::CLUSTER;
use fp_base::{ClusterName, Revision};
use fp_object::json::{self, Scanned};

use crate::Error;

/// A body as it is served, and what is asked of it often.
#[derive(Debug)]
pub struct Served {
    /// Compact JSON.
    pub json: Vec<u8>,
    /// Sorted by key.
    pub labels: Box<[(Box<str>, Box<str>)]>,
    pub deleting: bool,
}

impl Served {
    pub(crate) fn new(json: Vec<u8>, scanned: Scanned) -> Self {
        // `shrink_to_fit` may keep the larger block, so copy.
        let json = if json.capacity() > json.len() { json.as_slice().to_vec() } else { json };
        Self { json, labels: scanned.labels, deleting: scanned.deleting }
    }

    /// A stored custom resource, of which not all is parsed.
    pub(crate) fn scan(
        json: &[u8],
        cluster: &ClusterName,
        revision: Revision,
    ) -> Result<Self, Error> {
        let taken = json::take_in(json, &revision.to_string(), (CLUSTER, cluster.as_str()));
        let (json, scanned) = taken.map_err(Error::Json)?;
        Ok(Self::new(json, scanned))
    }
}

/// A body that lacks its revision, which a write learns last, and its cluster, which is its key's.
#[derive(Debug)]
pub struct Draft {
    /// Compact JSON of an object, which can be read back.
    json: Bytes,
    labels: Box<[(Box<str>, Box<str>)]>,
    deleting: bool,
}

impl Draft {
    pub(crate) fn new(json: impl Into<Bytes>, scanned: Scanned) -> Self {
        Self { json: json.into(), labels: scanned.labels, deleting: scanned.deleting }
    }

    /// The body as it is served: its revision and its cluster are spliced in, and stand for what
    /// it says of them itself.
    pub fn at(&self, cluster: &ClusterName, revision: Revision) -> Served {
        let json = respin(&self.json, cluster, revision);
        Served {
            json: json.expect("the JSON was written from a parsed object"),
            labels: self.labels.clone(),
            deleting: self.deleting,
        }
    }
}

/// A served body at another revision.
pub fn respin(json: &[u8], cluster: &ClusterName, revision: Revision) -> Result<Vec<u8>, Error> {
    json::with_server_fields(json, &revision.to_string(), (CLUSTER, cluster.as_str()))
        .map_err(Error::Json)
}
