//! The SQL statements, which each session prepares once.
//!
//! Invariant: each read is a single statement and therefore sees one snapshot. The writer uses READ
//! COMMITTED, so each of its statements sees everything committed before that statement.

use tokio_postgres::{Client, Statement};

/// Identifies a statement. The variants must be in the same order as [`TEXTS`].
#[derive(Clone, Copy)]
pub(crate) enum Sql {
    Lock,
    Log,
    Newest,
    Unchanged,
    Allocate,
    Insert,
    InsertSpans,
    InsertExpiry,
    DeleteExpiry,
    Holders,
    Head,
    Compacted,
    Get,
    List,
    Count,
    Page,
    NamesOf,
    AdoptTtls,
    RowTtls,
    CompactStep,
    SetCompacted,
    DeleteSpans,
    RecordScanned,
    LeaseRows,
    LeaseKeys,
    Grant,
    Revoke,
    InsertLeased,
    Lease,
    LeaseIds,
    LeasesOfRows,
    DeleteLeased,
}

/// The id of the lease that a row is attached to. A row without a TTL has none.
macro_rules! lease_of_row {
    () => {
        "CASE WHEN kine.lease > 0 THEN \
         (SELECT held.lease FROM fp_leased AS held WHERE held.id = kine.id) END"
    };
}
/// The database's clock, in milliseconds since the Unix epoch.
macro_rules! now_ms {
    () => {
        "(extract(epoch FROM clock_timestamp()) * 1000)::bigint"
    };
}
/// The remaining time of a lease, capped at its TTL in case the clock was set back.
macro_rules! left_ms {
    () => {
        concat!("least(greatest(expires_ms - ", now_ms!(), ", 0), ttl_secs * 1000)")
    };
}

const TEXTS: [&str; 32] = [
    // Serializes Ferroplane's writers. The number is arbitrary, but all servers must use the same
    // one.
    "SELECT pg_advisory_xact_lock(5063266103265853)",
    // The log after a revision, with the compact revision from the same snapshot.
    concat!(
        "SELECT id, name, created, deleted, create_revision, lease, value, old_value, \
         prev_revision, ",
        lease_of_row!(),
        ", (SELECT coalesce(max(prev_revision), 0) FROM kine WHERE name = 'compact_rev_key') \
         FROM kine WHERE id > $1 ORDER BY id LIMIT $2"
    ),
    concat!(
        "SELECT names.name, newest.* FROM unnest($1::text[]) AS names(name) CROSS JOIN LATERAL \
         (SELECT id, deleted, created, create_revision, lease, value, ",
        lease_of_row!(),
        " FROM kine WHERE kine.name = names.name ORDER BY id DESC LIMIT 1) AS newest"
    ),
    // For each range, scans the rows written after `since`.
    "SELECT NOT EXISTS (SELECT FROM kine WHERE id > since AND name >= first AND name < after) \
     AND since >= (SELECT coalesce(max(prev_revision), 0) FROM kine WHERE name = 'compact_rev_key') \
     FROM unnest($1::text[], $2::text[], $3::bigint[]) \
     WITH ORDINALITY AS ranges(first, after, since, place) ORDER BY place",
    "SELECT nextval($1::oid::regclass) FROM generate_series(1, $2::bigint)",
    "INSERT INTO kine (id, name, created, deleted, create_revision, prev_revision, lease, value, \
     old_value) SELECT * FROM unnest($1::bigint[], $2::text[], $3::integer[], $4::integer[], \
     $5::bigint[], $6::bigint[], $7::integer[], $8::bytea[], $9::bytea[])",
    "INSERT INTO fp_span (first, last) SELECT * FROM unnest($1::bigint[], $2::bigint[])",
    concat!(
        "INSERT INTO fp_expiry (id, expires_ms) SELECT id, fp.now_ms + ttl_secs * 1000 \
         FROM unnest($1::bigint[], $2::bigint[]) AS leased(id, ttl_secs), (SELECT ",
        now_ms!(),
        " AS now_ms) AS fp"
    ),
    "DELETE FROM fp_expiry WHERE id = ANY($1)",
    // All open transactions that have allocated an id.
    "SELECT virtualtransaction, pid FROM pg_locks WHERE locktype = 'relation' AND relation = $1 \
     AND database = (SELECT oid FROM pg_database WHERE datname = current_database()) \
     AND mode = 'RowExclusiveLock' AND granted AND pid IS DISTINCT FROM pg_backend_pid()",
    "SELECT greatest((SELECT max(id) FROM kine), \
     (SELECT max(prev_revision) FROM kine WHERE name = 'compact_rev_key'), 0)",
    "SELECT coalesce(max(prev_revision), 0) FROM kine WHERE name = 'compact_rev_key'",
    concat!(
        "SELECT c.compacted, newest.* FROM \
         (SELECT coalesce(max(prev_revision), 0) AS compacted FROM kine \
          WHERE name = 'compact_rev_key') \
         AS c LEFT JOIN (SELECT id, deleted, created, create_revision, lease, value, ",
        lease_of_row!(),
        " FROM kine WHERE name = $1 AND id <= $2 ORDER BY id DESC LIMIT 1) AS newest ON true"
    ),
    concat!(
        "SELECT c.compacted, rows.* FROM \
     (SELECT coalesce(max(prev_revision), 0) AS compacted FROM kine WHERE name = 'compact_rev_key') \
     AS c LEFT JOIN (SELECT kine.id, kine.deleted, kine.created, kine.create_revision, kine.lease, \
     kine.value, ",
        lease_of_row!(),
        " AS held, kine.name FROM (SELECT id FROM (SELECT DISTINCT ON (name) name, id, deleted \
     FROM kine WHERE name >= $1 AND name < $2 AND name > $3 AND id <= $4 \
     AND name <> 'compact_rev_key' ORDER BY name, id DESC) AS newest \
     WHERE deleted = 0 ORDER BY name LIMIT $5) AS live JOIN kine USING (id)) AS rows ON true \
     ORDER BY rows.name"
    ),
    "SELECT (SELECT coalesce(max(prev_revision), 0) FROM kine WHERE name = 'compact_rev_key'), \
     count(*) FROM (SELECT DISTINCT ON (name) deleted FROM kine \
     WHERE name >= $1 AND name < $2 AND id <= $3 AND name <> 'compact_rev_key' \
     ORDER BY name, id DESC) AS newest WHERE deleted = 0",
    // A page of the log, limited by rows and bytes but extended to the end of its last transaction.
    concat!(
        "WITH page AS (SELECT id, sum(coalesce(octet_length(value), 0) \
     + coalesce(octet_length(old_value), 0)) OVER (ORDER BY id) AS n_bytes FROM \
     (SELECT id, value, old_value FROM kine WHERE id > $1 AND id <= $2 ORDER BY id LIMIT $3) AS r), \
     cut AS (SELECT coalesce(max(id) FILTER (WHERE n_bytes <= $4), min(id)) AS id FROM page), \
     until AS (SELECT greatest(cut.id, (SELECT last FROM fp_span WHERE first <= cut.id \
     ORDER BY first DESC LIMIT 1)) AS id FROM cut) \
     SELECT id, name, created, deleted, create_revision, lease, value, old_value, prev_revision, \
     held, c.compacted FROM \
     (SELECT coalesce(max(prev_revision), 0) AS compacted FROM kine WHERE name = 'compact_rev_key') \
     AS c LEFT JOIN (SELECT kine.*, ",
        lease_of_row!(),
        " AS held FROM kine, until WHERE kine.id > $1 AND kine.id <= until.id) \
     AS rows ON true ORDER BY id"
    ),
    "SELECT id, name FROM kine WHERE id = ANY($1) AND deleted = 0",
    concat!(
        "INSERT INTO fp_expiry (id, expires_ms) SELECT id, fp.now_ms + lease::bigint * 1000 \
         FROM kine, (SELECT ",
        now_ms!(),
        " AS now_ms) AS fp WHERE id > $1 AND id <= $2 AND lease > 0 AND deleted = 0 \
         AND id NOT IN (SELECT id FROM fp_leased) ON CONFLICT DO NOTHING"
    ),
    // The remaining time of each row with a TTL, capped at the TTL in case the clock was set back.
    concat!(
        "SELECT id, least(greatest(expires_ms - ",
        now_ms!(),
        ", 0), lease::bigint * 1000) FROM fp_expiry JOIN kine USING (id) \
         WHERE id > $1 AND id <= $2"
    ),
    // Applies kine's compaction (`CompactSQL` in its PostgreSQL driver) to one page of the log. The
    // row with the highest id is kept, because kine uses it as the newest revision.
    "WITH page AS (SELECT id, prev_revision, deleted FROM kine WHERE id >= $1 AND id <= $2 \
     AND name <> 'compact_rev_key' ORDER BY id LIMIT $3), \
     gone AS (DELETE FROM kine WHERE id IN (SELECT prev_revision FROM page \
     WHERE prev_revision <> 0 UNION SELECT id FROM page WHERE deleted <> 0 \
     AND id <> (SELECT max(id) FROM kine))) \
     SELECT count(*), max(id) FROM page",
    "UPDATE kine SET prev_revision = $2 WHERE name = 'compact_rev_key' AND prev_revision = $1",
    "DELETE FROM fp_span WHERE last <= $1",
    "INSERT INTO fp_meta (name, value) VALUES ('leases_seen', $1) \
     ON CONFLICT (name) DO UPDATE SET value = greatest(fp_meta.value, excluded.value)",
    "SELECT id, ttl_secs, expires_ms FROM fp_lease WHERE id = ANY($1)",
    // The live keys attached to the given leases, with the same columns as `Newest`.
    "SELECT name, id, deleted, created, create_revision, kine.lease, value, held.lease \
     FROM fp_leased AS held JOIN kine USING (id) WHERE held.lease = ANY($1) AND deleted = 0 \
     AND NOT EXISTS (SELECT FROM kine AS later WHERE later.name = kine.name AND later.id > kine.id)",
    concat!(
        "INSERT INTO fp_lease (id, ttl_secs, expires_ms) SELECT id, ttl_secs, fp.now_ms + ttl_secs * 1000 \
         FROM unnest($1::bigint[], $2::bigint[]) AS granted(id, ttl_secs), (SELECT ",
        now_ms!(),
        " AS now_ms) AS fp ON CONFLICT (id) DO UPDATE \
         SET ttl_secs = excluded.ttl_secs, expires_ms = excluded.expires_ms RETURNING id, ttl_secs, expires_ms"
    ),
    "DELETE FROM fp_lease WHERE id = ANY($1)",
    "INSERT INTO fp_leased (id, lease) SELECT * FROM unnest($1::bigint[], $2::bigint[])",
    concat!("SELECT ttl_secs, ", left_ms!(), " FROM fp_lease WHERE id = $1"),
    concat!("SELECT id FROM fp_lease WHERE expires_ms > ", now_ms!(), " ORDER BY id"),
    // The leases used by rows in an id range, or all leases if the range starts at zero.
    concat!(
        "SELECT id, ",
        left_ms!(),
        ", expires_ms FROM fp_lease WHERE $1 = 0::bigint OR id IN \
         (SELECT held.lease FROM fp_leased AS held WHERE held.id > $1 AND held.id <= $2)"
    ),
    "DELETE FROM fp_leased WHERE id NOT IN (SELECT id FROM kine)",
];

pub(crate) fn text(which: Sql) -> &'static str {
    TEXTS[which as usize]
}

pub(crate) struct Statements(Vec<Statement>);

impl Statements {
    pub(crate) async fn prepare(client: &Client) -> Result<Self, tokio_postgres::Error> {
        let all = TEXTS.iter().map(|text| client.prepare(text));
        Ok(Self(futures_util::future::try_join_all(all).await?))
    }

    pub(crate) fn get(&self, which: Sql) -> &Statement {
        &self.0[which as usize]
    }
}
