//! Tests several servers that share a SQLite file but have separate root directories.

use std::path::Path;

use it::Server;
use serde_json::{Value, json};

const CONFIGMAPS: &str = "/clusters/root/api/v1/namespaces/default/configmaps";

fn start_server(file: &Path, root: &Path) -> Server {
    let store = format!("--etcd-servers=sqlite://{}", file.display());
    Server::start_in(root, &[&store]).expect("start the server")
}

/// Both servers race to create the file and table and to bootstrap root. Each immediately sees the
/// other's writes, and keeps working if the other is killed.
#[test]
fn two_servers_start_concurrently_on_an_empty_file() {
    const N_WRITES: usize = 100;
    let dir = tempfile::tempdir().expect("create a directory");
    let file = dir.path().join("state.db");
    let roots = ["a", "b"].map(|name| dir.path().join(name));
    let [mut one, two] = std::thread::scope(|scope| {
        let starts = roots.each_ref().map(|root| scope.spawn(|| start_server(&file, root)));
        starts.map(|start| start.join().expect("start the server"))
    });
    for n in 0..N_WRITES {
        let (writer, reader) = if n % 2 == 0 { (&one, &two) } else { (&two, &one) };
        let created =
            writer.admin("POST", CONFIGMAPS, &json!({"metadata": {"name": format!("n{n}")}}));
        assert_eq!(created.code, 201, "{}", created.text());
        let read = reader.admin("GET", &format!("{CONFIGMAPS}/n{n}"), &Value::Null);
        assert_eq!(read.code, 200, "{}", read.text());
    }
    one.kill();
    two.create_workspace("after");
    // The killed server can rejoin.
    let restarted = start_server(&file, &roots[0]);
    let list = restarted.admin("GET", CONFIGMAPS, &Value::Null).json();
    assert!(list["items"].as_array().expect("items").len() >= N_WRITES);
    assert_eq!(
        restarted.admin("GET", "/clusters/root:after/api/v1/namespaces", &Value::Null).code,
        200
    );
}
