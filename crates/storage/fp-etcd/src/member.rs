//! The identity of the single etcd member that this endpoint presents, and its stop signal.

use fp_base::Revision;

use crate::proto::ResponseHeader;

/// The cluster has one member and holds no elections, so its ids and term are constant.
pub const CLUSTER_ID: u64 = 0x6665_7272_6f70_6c61;
pub(crate) const MEMBER_ID: u64 = 0x6b69_6e65_2d61_6c74;
pub(crate) const RAFT_TERM: u64 = 1;

/// Becomes `true` when the server shuts down, which closes all streams.
pub(crate) type Stopped = bool;

/// Builds a response header for `revision`.
pub(crate) fn header(revision: Revision) -> ResponseHeader {
    ResponseHeader {
        cluster_id: CLUSTER_ID,
        member_id: MEMBER_ID,
        revision: revision.0,
        raft_term: RAFT_TERM,
    }
}
