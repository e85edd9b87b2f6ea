//! End-to-end tests for the verbs, with requests and responses written as text.

mod applies;
mod conversions;
mod errors;
mod local;
mod reads;
mod server;
mod watches;
mod writes;

use expect_test::Expect;
use server::Server;

/// Sends lines of `METHOD target [type] [body]` in order and checks the responses.
async fn check(script: &str, want: Expect) {
    let server = Server::start().await;
    check_on(&server, script, want).await;
}

async fn check_on(server: &Server, script: &str, want: Expect) {
    let mut responses = Vec::new();
    for line in script.lines().map(str::trim).filter(|l| !l.is_empty()) {
        let (head, body) = match line.find(['{', '[']) {
            Some(at) => line.split_at(at),
            None => (line, ""),
        };
        responses.push(server.request(head, body).await);
    }
    want.assert_eq(&responses.join("\n"));
}
