//! Tests opening databases that are empty, were created by current or old kine versions, or have an
//! unknown layout.

use expect_test::expect;
use fp_base::Revision;
use fp_store::Store;
use fp_store_sql::{Dsn, PostgresStore, TlsFiles};
use test_servers::postgres::{self, Cluster};

use crate::{dsn, events_up_to, format_events, format_rows, open, put, raw_client, tuning, watch};

/// The statements of kine's schema (`pkg/drivers/pgsql/pgsql.go`).
const SCHEMA: [&str; 7] = [
    "CREATE TABLE IF NOT EXISTS kine (id BIGSERIAL PRIMARY KEY, name text COLLATE \"C\", \
     created INTEGER, deleted INTEGER, create_revision BIGINT, prev_revision BIGINT, \
     lease INTEGER, value bytea, old_value bytea)",
    "CREATE INDEX IF NOT EXISTS kine_name_index ON kine (name)",
    "CREATE INDEX IF NOT EXISTS kine_name_id_index ON kine (name,id)",
    "CREATE INDEX IF NOT EXISTS kine_id_deleted_index ON kine (id,deleted)",
    "CREATE INDEX IF NOT EXISTS kine_prev_revision_index ON kine (prev_revision)",
    "CREATE UNIQUE INDEX IF NOT EXISTS kine_name_prev_revision_uindex ON kine (name, prev_revision)",
    "CREATE INDEX IF NOT EXISTS kine_list_query_index on kine(name, id DESC, deleted)",
];

/// The same rows as in the SQLite tests: compacted to 3,000,000,000, with two compact rows (an old
/// bug), a gap row, and deletes in kine's current and old formats.
const ROWS: &str = "
INSERT INTO kine VALUES
    (1, 'compact_rev_key', 1, 0, 0, 3000000000, 0, '', NULL),
    (2, '/registry/health', 1, 0, 0, 0, 0, '{\"health\":\"true\"}', NULL),
    (3, 'compact_rev_key', 1, 0, 0, 17, 0, '', NULL),
    (2999999999, '/old', 0, 0, 2147483649, 2999999990, 0, 'kept', 'compacted away'),
    (3000000001, '/a', 1, 0, 0, 0, 0, 'a1', NULL),
    (3000000002, '/a', 0, 0, 3000000001, 3000000001, 0, 'a2', 'a1'),
    (3000000003, 'gap-3000000003', 0, 1, 0, 0, 0, NULL, NULL),
    (3000000004, '/b', 1, 0, 0, 0, 0, 'b1', NULL),
    (3000000005, '/b', 0, 1, 0, 3000000004, 0, NULL, 'b1'),
    (3000000006, '/b', 1, 0, 0, 3000000005, 0, 'b2', NULL),
    (3000000007, '/c', 1, 0, 0, 0, 3600, 'c1', NULL),
    (3000000008, '/d', 1, 0, 0, 0, 0, 'd1', NULL),
    (3000000009, '/d', 0, 1, 3000000008, 3000000008, 0, 'd1', 'd1')";

/// Creates the database and runs `sql` in it.
async fn create_database(url: &str, sql: &[&str]) {
    let (base, name) = url.rsplit_once('/').expect("a database");
    raw_client(&format!("{base}/postgres"))
        .await
        .batch_execute(&format!("CREATE DATABASE {name}"))
        .await
        .expect("create the database");
    let client = raw_client(url).await;
    for sql in sql {
        client.batch_execute(sql).await.expect(sql);
    }
}

async fn open_error(url: &str, tls: TlsFiles) -> String {
    let dsn = Dsn::parse(url, tls, None).expect("a URL");
    match PostgresStore::open(dsn, tuning(0)).await {
        Ok(_) => "opened successfully".into(),
        Err(e) => e.to_string().split_once("/t").map_or(e.to_string(), |(_, rest)| {
            rest.trim_start_matches(|c: char| c.is_ascii_digit()).to_owned()
        }),
    }
}

/// Several stores start concurrently on a database that does not exist yet.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_starts_all_succeed() {
    for _ in 0..3 {
        let url = postgres::fresh_database();
        let opens = (0..4).map(|_| {
            let url = url.clone();
            tokio::spawn(async move { open(&url).await })
        });
        let mut stores = Vec::new();
        for open in opens.collect::<Vec<_>>() {
            stores.push(open.await.expect("open the store"));
        }
        let written = put(&stores[0], "/a", "1").await;
        let rows =
            raw_client(&url).await.query_one("SELECT count(*), max(id) FROM kine", &[]).await;
        let rows = rows.expect("count");
        assert_eq!((rows.get::<_, i64>(0), rows.get::<_, i64>(1)), (2, written.0));
    }
}

/// kine creates its schema concurrently, one statement at a time.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tolerates_concurrent_kine_start() {
    for _ in 0..5 {
        let url = postgres::fresh_database();
        create_database(&url, &[]).await;
        let kine = raw_client(&url).await;
        let kine = tokio::spawn(async move {
            for sql in SCHEMA {
                // kine itself exits with a fatal error if it loses this race.
                if kine.batch_execute(sql).await.is_err() {
                    return;
                }
            }
        });
        let store = open(&url).await;
        kine.await.expect("join the kine task");
        put(&store, "/a", "1").await;
    }
}

#[tokio::test]
async fn reads_kine_database() {
    let url = postgres::fresh_database();
    create_database(&url, &[&SCHEMA[..], &[ROWS]].concat()).await;
    let store = open(&url).await;
    let head = store.head().await.expect("head");
    assert_eq!(head, Revision(3_000_000_009));
    assert_eq!(store.compacted().await.expect("compacted"), Revision(3_000_000_000));
    assert_eq!(store.count("", Revision::ZERO).await.expect("count"), 5);
    expect![[r#"
        /a "a2" 3000000001..3000000002 lease 0
        /b "b2" 3000000006..3000000006 lease 0
        /c "c1" 3000000007..3000000007 lease 3600
        /old "kept" 2147483649..2999999999 lease 0
        /registry/health "{\"health\":\"true\"}" 2..2 lease 0
    "#]]
    .assert_eq(&format_rows(&store).await);
    let mut watcher = watch(&store, Revision(3_000_000_001)).await;
    expect![[r#"
        + /a "a1" at 1
        ~ /a "a2" at 2
        + /b "b1" at 4
        - /b "b1" at 5
        + /b "b2" at 6
        + /c "c1" at 7
        + /d "d1" at 8
        - /d "d1" at 9
    "#]]
    .assert_eq(&format_events(&events_up_to(&mut watcher, head).await, Revision(3_000_000_000)));
    for internal in ["compact_rev_key", "gap-3000000003"] {
        assert_eq!(store.get(internal, Revision::ZERO).await.expect("get"), None, "{internal}");
    }
    // Opening the store moved the sequence past the existing rows.
    assert_eq!(put(&store, "/new", "1").await, head.next());
    let compact = "SELECT id, prev_revision FROM kine WHERE name = 'compact_rev_key'";
    let rows = raw_client(&url).await.query(compact, &[]).await.expect("read");
    let rows: Vec<(i64, i64)> = rows.iter().map(|row| (row.get(0), row.get(1))).collect();
    assert_eq!(rows, [(1, 3_000_000_000)]);
}

/// Old kine tables have 32-bit ids and sort names by locale.
#[tokio::test]
async fn migrates_old_table() {
    let old = "CREATE TABLE kine (id SERIAL PRIMARY KEY, name VARCHAR(630), created INTEGER, \
         deleted INTEGER, create_revision INTEGER, prev_revision INTEGER, lease INTEGER, \
         value bytea, old_value bytea)";
    let rows = "INSERT INTO kine (name, created, deleted, create_revision, prev_revision, lease, \
         value) SELECT name, 1, 0, 0, 0, 0, '' FROM unnest(ARRAY['/b', '/B', '/a', '/-']) AS name";
    let url = postgres::fresh_database();
    create_database(&url, &[old, rows]).await;
    let store = open(&url).await;
    expect![[r#"
        /- "" 4..4 lease 0
        /B "" 2..2 lease 0
        /a "" 3..3 lease 0
        /b "" 1..1 lease 0
    "#]]
    .assert_eq(&format_rows(&store).await);
    let advance = "SELECT setval('kine_id_seq', 3000000000)";
    raw_client(&url).await.batch_execute(advance).await.expect(advance);
    assert_eq!(put(&store, "/a", "2").await, Revision(3_000_000_001));
}

#[tokio::test]
async fn rejects_unknown_tables() {
    let cases = [
        (
            "CREATE TABLE kine (id BIGSERIAL PRIMARY KEY, name text, colour text)",
            " has a kine table with an unknown layout (its columns are id bigint, name text, \
             colour text): use the kine version that created it",
        ),
        (
            &format!("{}; ALTER SEQUENCE kine_id_seq INCREMENT 2 CACHE 32", SCHEMA[0]),
            " has a kine table with an unknown layout (its sequence has INCREMENT 2, CACHE 32, \
             CYCLE false): use the kine version that created it",
        ),
    ];
    for (sql, expected) in cases {
        let url = postgres::fresh_database();
        create_database(&url, &[sql]).await;
        assert_eq!(open_error(&url, TlsFiles::default()).await, expected);
    }
}

/// Each `sslmode` accepts and rejects the same certificates as in libpq.
#[tokio::test]
async fn tls_modes_match_libpq() {
    let certificate = |name: &str| {
        let key = rcgen::KeyPair::generate().expect("a key");
        let params = rcgen::CertificateParams::new([name.to_owned()]).expect("a name");
        (params.self_signed(&key).expect("a certificate").pem(), key.serialize_pem())
    };
    let cluster = Cluster::start(&[]);
    let (here, key) = certificate("127.0.0.1");
    let (elsewhere, other_key) = certificate("db.example");
    cluster.write_private_file("here.crt", &here);
    cluster.write_private_file("elsewhere.crt", &elsewhere);
    for (certificate, key, matches_host) in [("here", &key, true), ("elsewhere", &other_key, false)]
    {
        cluster.write_private_file("server.key", key);
        cluster.shut_down();
        let dir = cluster.dir().display().to_string();
        let mut conf =
            std::fs::read_to_string(cluster.dir().join("data/postgresql.auto.conf")).expect("read");
        conf += &format!(
            "ssl = on\nssl_cert_file = '{dir}/{certificate}.crt'\nssl_key_file = '{dir}/server.key'\n"
        );
        cluster.write_private_file("data/postgresql.auto.conf", &conf);
        cluster.up();
        let url = cluster.fresh_database();
        let root = |name: &str| format!("sslrootcert={dir}/{name}.crt");
        let other = if matches_host { "elsewhere" } else { "here" };
        let cases = [
            ("sslmode=require".to_owned(), true),
            ("sslmode=require&channel_binding=require".to_owned(), true),
            (format!("sslmode=verify-ca&{}", root(certificate)), true),
            (format!("sslmode=verify-full&{}", root(certificate)), matches_host),
            (format!("sslmode=verify-ca&{}", root(other)), false),
            (format!("sslmode=require&{}", root(other)), false),
        ];
        for (query, opens) in cases {
            let url = format!("{url}?{query}");
            let opened = PostgresStore::open(dsn(&url), tuning(0)).await.map(drop);
            assert_eq!(opened.is_ok(), opens, "{query}: {opened:?}");
        }
    }
}
