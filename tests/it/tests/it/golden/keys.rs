//! Compares the storage keys in the database of a stopped server.

use std::path::Path;

use rusqlite::{Connection, OpenFlags};

use super::normalize::Normalizer;
use super::{diff_lines, read_golden_file};

/// The random cluster names in the recording, and their placeholders.
const RECORDED_CLUSTERS: [(&str, &str); 2] =
    [("338rzxtns0c9c77z", "<root:acme>"), ("2uqs24hp209i7ju0", "<root:acme:team-a>")];

pub fn differences(file: &Path, normalizer: &Normalizer) -> Vec<String> {
    let golden_normalizer = Normalizer::new(
        RECORDED_CLUSTERS.map(|(cluster, placeholder)| (cluster.to_owned(), placeholder)),
    );
    let expected =
        read_golden_file("keys.txt").lines().map(|key| golden_normalizer.text(key)).collect();
    let actual = read_live_keys(file).iter().map(|key| normalizer.text(key)).collect();
    diff_lines("keys", actual, expected)
}

/// Returns all keys that have not been deleted.
fn read_live_keys(file: &Path) -> Vec<String> {
    let store = Connection::open_with_flags(file, OpenFlags::SQLITE_OPEN_READ_ONLY)
        .expect("open the store's file");
    // SQLite takes the other columns from the row with the highest id.
    let query = "SELECT name, deleted, MAX(id) FROM kine WHERE name GLOB '/registry/*' \
                 GROUP BY name";
    let mut query = store.prepare(query).expect("a valid query");
    let row = |row: &rusqlite::Row<'_>| Ok((row.get::<_, String>(0)?, row.get::<_, i64>(1)?));
    let rows = query.query_map([], row).expect("run the query");
    let rows = rows.map(|row| row.expect("a row of the store"));
    rows.filter(|(_, deleted)| *deleted == 0).map(|(name, _)| name).collect()
}
