//! Clients that issue random reads, writes and compactions.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::sleep;

use super::traffic::{N_KEYS, PREFIX, Traffic};
use crate::model::{Compare, Request, Response, Txn, WriteOp};
use crate::rng::Rng;

struct Client {
    traffic: Arc<Traffic>,
    rng: Rng,
    /// The last known revision of each key. Zero means that the key is absent.
    seen: HashMap<String, i64>,
    /// The highest revision that this client has seen.
    newest_seen: i64,
    n_writes: u64,
}

pub(super) async fn client(traffic: Arc<Traffic>, n: u64) {
    let rng = traffic.rng.split(1_000 + n);
    let mut client = Client { traffic, rng, seen: HashMap::new(), newest_seen: 0, n_writes: 0 };
    while !client.traffic.clients_should_stop() {
        client.step().await;
        sleep(Duration::from_micros(client.rng.below(2_500))).await;
    }
}

/// Periodically compacts to a random revision that the witness has already received.
pub(super) async fn compactor(traffic: Arc<Traffic>, interval: Duration) {
    let mut rng = traffic.rng.split(2_000);
    while !traffic.clients_should_stop() {
        sleep(interval).await;
        let witnessed = traffic.witnessed.load(Ordering::Relaxed);
        let revision = witnessed - rng.below(40) as i64;
        if revision > 0 {
            let server = rng.below(traffic.servers.len() as u64) as usize;
            traffic.servers.call(server, &Request::Compact { at: revision }).await;
            if rng.one_in(4) {
                traffic.servers.call(server, &Request::Compacted).await;
            }
        }
    }
}

fn put(key: &str, value: String, ttl_secs: u32) -> WriteOp {
    WriteOp { key: key.to_owned(), put: Some((value, ttl_secs)) }
}

fn delete(key: &str) -> WriteOp {
    WriteOp { key: key.to_owned(), put: None }
}

impl Client {
    async fn step(&mut self) {
        let server = self.rng.below(self.traffic.servers.len() as u64) as usize;
        let request = match self.rng.below(100) {
            0..70 => Request::Txn(self.txn()),
            _ => self.read(),
        };
        match self.traffic.servers.call(server, &request).await {
            Some(response) => self.observe(&request, &response),
            // The server is down, so wait before the next attempt.
            None => sleep(Duration::from_millis(5)).await,
        }
        if matches!(request, Request::Txn(_)) {
            self.n_writes += 1;
            let each = self.traffic.profile.compact_after_writes;
            if each > 0 && self.n_writes.is_multiple_of(each) {
                let revision = self.traffic.witnessed.load(Ordering::Relaxed);
                self.traffic.servers.call(server, &Request::Compact { at: revision }).await;
            }
        }
    }

    fn key(&mut self) -> String {
        format!("{PREFIX}{}", self.rng.below(N_KEYS))
    }

    fn ttl_secs(&mut self) -> u32 {
        let profile = &self.traffic.profile;
        let leased = profile.leased_one_in > 0 && self.rng.one_in(profile.leased_one_in);
        if leased { profile.lease_secs } else { 0 }
    }

    /// Builds a compare that holds if the key has not changed since this client last saw it.
    fn unchanged_since_seen(&self, key: &str) -> Compare {
        match self.seen.get(key) {
            Some(0) | None => Compare::Absent(key.to_owned()),
            Some(revision) => Compare::At(key.to_owned(), *revision),
        }
    }

    fn txn(&mut self) -> Txn {
        let key = self.key();
        let (value, ttl_secs) = (self.traffic.unique_value(), self.ttl_secs());
        let seen = self.unchanged_since_seen(&key);
        match self.rng.below(100) {
            0..45 => Txn { compares: vec![seen], writes: vec![put(&key, value, ttl_secs)] },
            45..57 => Txn { compares: vec![], writes: vec![put(&key, value, ttl_secs)] },
            57..70 => Txn { compares: vec![seen], writes: vec![delete(&key)] },
            70..75 => Txn { compares: vec![], writes: vec![delete(&key)] },
            // A conditional delete that requires the key to exist.
            75..79 => {
                let revision = self.seen.get(&key).copied().unwrap_or(1).max(1);
                Txn {
                    compares: vec![Compare::At(key.clone(), revision)],
                    writes: vec![delete(&key)],
                }
            }
            79..85 => {
                let other = self.other_key(&key);
                Txn { compares: vec![seen], writes: vec![put(&other, value, ttl_secs)] }
            }
            85..89 => {
                let (from, end) = (PREFIX.to_owned(), format!("{PREFIX}5"));
                let since = (self.newest_seen - self.rng.below(3) as i64).max(0);
                let unchanged = Compare::Unchanged { from, end, since };
                Txn { compares: vec![unchanged], writes: vec![put(&key, value, 0)] }
            }
            _ => self.multi_key_txn(&key, value),
        }
    }

    fn other_key(&mut self, excluded: &str) -> String {
        loop {
            let key = self.key();
            if key != excluded {
                return key;
            }
        }
    }

    /// Builds a transaction over several keys. Each delete is guarded by a compare, so that every
    /// write consumes a revision.
    fn multi_key_txn(&mut self, key: &str, value: String) -> Txn {
        let mut txn = Txn { compares: vec![], writes: vec![put(key, value, 0)] };
        let first = self.rng.below(N_KEYS);
        for n in 0..self.rng.between(1, 4) {
            let other = format!("{PREFIX}{}", (first + n) % N_KEYS);
            if other == key {
                continue;
            }
            match self.seen.get(&other) {
                Some(revision) if *revision > 0 && self.rng.one_in(3) => {
                    txn.compares.push(Compare::At(other.clone(), *revision));
                    txn.writes.push(delete(&other));
                }
                _ => txn.writes.push(put(&other, self.traffic.unique_value(), 0)),
            }
        }
        txn
    }

    fn read(&mut self) -> Request {
        let key = self.key();
        // Occasionally read at a past revision.
        let revision =
            if self.rng.one_in(5) { self.newest_seen - self.rng.below(60) as i64 } else { 0 };
        let revision = revision.max(0);
        match self.rng.below(100) {
            0..40 => Request::Get { key, at: revision },
            40..75 => {
                let start_after = self.rng.one_in(3).then_some(key);
                let limit = if self.rng.one_in(2) { self.rng.below(6) as usize } else { 0 };
                Request::List { prefix: PREFIX.to_owned(), start_after, limit, at: revision }
            }
            75..88 => Request::Count { prefix: PREFIX.to_owned(), at: revision },
            _ => Request::Head,
        }
    }

    fn observe(&mut self, request: &Request, response: &Response) {
        match (request, response) {
            (Request::Txn(txn), Response::Committed(revisions))
                if revisions.len() == txn.writes.len() =>
            {
                for (write, revision) in txn.writes.iter().zip(revisions) {
                    let now = if write.put.is_some() { *revision } else { 0 };
                    self.seen.insert(write.key.clone(), now);
                    self.newest_seen = self.newest_seen.max(*revision);
                }
            }
            (Request::Txn(txn), Response::Failed(rows)) => {
                for (compare, row) in txn.compares.iter().zip(rows) {
                    if let Some(key) = compare.key() {
                        let now = row.as_ref().map_or(0, |row| row.revision);
                        self.seen.insert(key.to_owned(), now);
                    }
                }
            }
            (Request::Get { key, at: 0 }, Response::Row(row)) => {
                self.seen.insert(key.clone(), row.as_ref().map_or(0, |row| row.revision));
            }
            (Request::List { at: 0, .. }, Response::Page { rows, revision, .. }) => {
                self.newest_seen = self.newest_seen.max(*revision);
                for row in rows {
                    self.seen.insert(row.key.clone(), row.revision);
                }
            }
            (Request::Head, Response::Revision(revision)) => {
                self.newest_seen = self.newest_seen.max(*revision)
            }
            _ => {}
        }
    }
}
