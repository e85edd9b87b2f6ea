//! Replaces the addresses in a page with ones that a test may use, and changes them back in the
//! output. Every server then listens on a free port of 127.0.0.1.

use std::path::Path;
use std::sync::LazyLock;

use regex::{Captures, Regex};
use test_servers::{free_port, postgres};

const PORTS: [u16; 7] = [2379, 2380, 6443, 6444, 8000, 9443, 9444];
const HOME: &str = "/home/you";
const HOST: &str = "ferroplane.example.com";
const DATABASE: &str = "postgres://user:password@db.example.com/kcp";

/// Matches a command that starts a server, and its flags.
static START: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?m)\b((?:ferroplane|kcp) start)($| +[-\\&2](?:\\\n|.)*)")
        .expect("a valid pattern")
});
static PORT: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"([:=])(\d{4,5})\b").expect("a valid pattern"));

pub struct StandIns {
    /// Each port in the page, and its stand-in.
    ports: [(String, String); PORTS.len()],
    /// Each text in the page, and its stand-in.
    texts: Vec<(&'static str, String)>,
}

impl StandIns {
    pub fn new(page: &str, home: &Path) -> Self {
        let mut texts = vec![(HOME, home.display().to_string())];
        if page.contains(DATABASE) {
            texts.push((DATABASE, postgres::fresh_database()));
        }
        if page.contains(HOST) {
            texts.push((HOST, "localhost".to_owned()));
        }
        Self { ports: PORTS.map(|port| (port.to_string(), free_port().to_string())), texts }
    }

    pub fn apply(&self, commands: &str) -> String {
        let commands = START.replace_all(commands, |start: &Captures<'_>| {
            let defaults = [("--bind-address", "127.0.0.1"), ("--secure-port", "6443")];
            let missing = defaults.iter().filter(|(flag, _)| !start[2].contains(flag));
            let added: Vec<_> = missing.map(|(flag, value)| format!(" {flag}={value}")).collect();
            format!("{}{}{}", &start[1], added.concat(), &start[2])
        });
        // `go tool` would first compile pprof, because the home directory has no build cache.
        let commands = commands.replace("0.0.0.0", "127.0.0.1").replace("go tool pprof", "pprof");
        let commands = replace_ports(&commands, self.ports.iter().map(|(old, new)| (old, new)));
        self.texts.iter().fold(commands, |commands, (old, new)| commands.replace(old, new))
    }

    pub fn revert(&self, output: &str) -> String {
        let output = self
            .texts
            .iter()
            .fold(output.to_owned(), |output, (old, new)| output.replace(new, old));
        replace_ports(&output, self.ports.iter().map(|(old, new)| (new, old)))
    }
}

fn replace_ports<'a>(
    text: &str,
    pairs: impl Iterator<Item = (&'a String, &'a String)> + Clone,
) -> String {
    let replace = |found: &Captures<'_>| {
        let pair = pairs.clone().find(|(from, _)| **from == found[2]);
        format!("{}{}", &found[1], pair.map_or(&found[2], |(_, to)| to.as_str()))
    };
    PORT.replace_all(text, replace).into_owned()
}

#[test]
fn servers_only_listen_on_loopback() {
    let stand_ins = StandIns::new("", Path::new("/nowhere"));
    for command in [
        "ferroplane start\n",
        "kcp start 2> log &\n",
        "ferroplane start -v=2 \\\n  --bind-address=0.0.0.0 --secure-port=6443\n",
    ] {
        let applied = stand_ins.apply(command);
        assert_eq!(applied.matches("--bind-address=127.0.0.1").count(), 1, "{applied}");
        assert!(!applied.contains("=6443"), "{applied}");
        assert!(stand_ins.revert(&applied).contains("--secure-port=6443"), "{applied}");
    }
    assert_eq!(stand_ins.apply("ferroplane start options\n"), "ferroplane start options\n");
}
