//! Clients that read and write.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::sleep;

use super::traffic::{N_KEYS, PREFIX, Traffic};
use crate::dice::Dice;
use crate::model::{Answer, Compare, Request, Txn, Write};

struct Client {
    traffic: Arc<Traffic>,
    dice: Dice,
    /// The revision at which the key was last seen; zero is absent.
    seen: HashMap<String, i64>,
    /// Revisions heard of.
    heard: i64,
    n_writes: u64,
}

pub(super) async fn client(traffic: Arc<Traffic>, n: u64) {
    let dice = traffic.dice.split(1_000 + n);
    let mut client = Client { traffic, dice, seen: HashMap::new(), heard: 0, n_writes: 0 };
    while !client.traffic.is_calm() {
        client.step().await;
        sleep(Duration::from_micros(client.dice.below(2_500))).await;
    }
}

/// Forgets history up to a random revision that the witness has been told.
pub(super) async fn compactor(traffic: Arc<Traffic>, every: Duration) {
    let mut dice = traffic.dice.split(2_000);
    while !traffic.is_calm() {
        sleep(every).await;
        let witnessed = traffic.witnessed.load(Ordering::Relaxed);
        let at = witnessed - dice.below(40) as i64;
        if at > 0 {
            let server = dice.below(traffic.servers.len() as u64) as usize;
            traffic.servers.call(server, &Request::Compact { at }).await;
            if dice.one_in(4) {
                traffic.servers.call(server, &Request::Compacted).await;
            }
        }
    }
}

fn put(key: &str, value: String, ttl_secs: u32) -> Write {
    Write { key: key.to_owned(), put: Some((value, ttl_secs)) }
}

fn delete(key: &str) -> Write {
    Write { key: key.to_owned(), put: None }
}

impl Client {
    async fn step(&mut self) {
        let server = self.dice.below(self.traffic.servers.len() as u64) as usize;
        let request = match self.dice.below(100) {
            0..70 => Request::Txn(self.txn()),
            _ => self.read(),
        };
        match self.traffic.servers.call(server, &request).await {
            Some(answer) => self.learn(&request, &answer),
            // It is away: so will be what is tried next.
            None => sleep(Duration::from_millis(5)).await,
        }
        if matches!(request, Request::Txn(_)) {
            self.n_writes += 1;
            let each = self.traffic.profile.compact_each;
            if each > 0 && self.n_writes.is_multiple_of(each) {
                let at = self.traffic.witnessed.load(Ordering::Relaxed);
                self.traffic.servers.call(server, &Request::Compact { at }).await;
            }
        }
    }

    fn key(&mut self) -> String {
        format!("{PREFIX}{}", self.dice.below(N_KEYS))
    }

    fn ttl_secs(&mut self) -> u32 {
        let profile = &self.traffic.profile;
        let leased = profile.leased_one_in > 0 && self.dice.one_in(profile.leased_one_in);
        if leased { profile.lease_secs } else { 0 }
    }

    /// The key as it was last seen.
    fn as_seen(&self, key: &str) -> Compare {
        match self.seen.get(key) {
            Some(0) | None => Compare::Absent(key.to_owned()),
            Some(revision) => Compare::At(key.to_owned(), *revision),
        }
    }

    fn txn(&mut self) -> Txn {
        let key = self.key();
        let (value, ttl_secs) = (self.traffic.value(), self.ttl_secs());
        let seen = self.as_seen(&key);
        match self.dice.below(100) {
            0..45 => Txn { compares: vec![seen], writes: vec![put(&key, value, ttl_secs)] },
            45..57 => Txn { compares: vec![], writes: vec![put(&key, value, ttl_secs)] },
            57..70 => Txn { compares: vec![seen], writes: vec![delete(&key)] },
            70..75 => Txn { compares: vec![], writes: vec![delete(&key)] },
            // A delete of what was there, if it still is.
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
                let since = (self.heard - self.dice.below(3) as i64).max(0);
                let unchanged = Compare::Unchanged { from, end, since };
                Txn { compares: vec![unchanged], writes: vec![put(&key, value, 0)] }
            }
            _ => self.large(&key, value),
        }
    }

    fn other_key(&mut self, than: &str) -> String {
        loop {
            let key = self.key();
            if key != than {
                return key;
            }
        }
    }

    /// A transaction of several keys; a delete in it only of what it compares, so that every write
    /// takes a revision.
    fn large(&mut self, key: &str, value: String) -> Txn {
        let mut txn = Txn { compares: vec![], writes: vec![put(key, value, 0)] };
        let first = self.dice.below(N_KEYS);
        for n in 0..self.dice.between(1, 4) {
            let other = format!("{PREFIX}{}", (first + n) % N_KEYS);
            if other == key {
                continue;
            }
            match self.seen.get(&other) {
                Some(revision) if *revision > 0 && self.dice.one_in(3) => {
                    txn.compares.push(Compare::At(other.clone(), *revision));
                    txn.writes.push(delete(&other));
                }
                _ => txn.writes.push(put(&other, self.traffic.value(), 0)),
            }
        }
        txn
    }

    fn read(&mut self) -> Request {
        let key = self.key();
        // Now and then a revision of the past.
        let at = if self.dice.one_in(5) { self.heard - self.dice.below(60) as i64 } else { 0 };
        let at = at.max(0);
        match self.dice.below(100) {
            0..40 => Request::Get { key, at },
            40..75 => {
                let start_after = self.dice.one_in(3).then_some(key);
                let limit = if self.dice.one_in(2) { self.dice.below(6) as usize } else { 0 };
                Request::List { prefix: PREFIX.to_owned(), start_after, limit, at }
            }
            75..88 => Request::Count { prefix: PREFIX.to_owned(), at },
            _ => Request::Head,
        }
    }

    fn learn(&mut self, request: &Request, answer: &Answer) {
        match (request, answer) {
            (Request::Txn(txn), Answer::Committed(revisions))
                if revisions.len() == txn.writes.len() =>
            {
                for (write, revision) in txn.writes.iter().zip(revisions) {
                    let now = if write.put.is_some() { *revision } else { 0 };
                    self.seen.insert(write.key.clone(), now);
                    self.heard = self.heard.max(*revision);
                }
            }
            (Request::Txn(txn), Answer::Failed(rows)) => {
                for (compare, row) in txn.compares.iter().zip(rows) {
                    if let Some(key) = compare.key() {
                        let now = row.as_ref().map_or(0, |row| row.revision);
                        self.seen.insert(key.to_owned(), now);
                    }
                }
            }
            (Request::Get { key, at: 0 }, Answer::Row(row)) => {
                self.seen.insert(key.clone(), row.as_ref().map_or(0, |row| row.revision));
            }
            (Request::List { at: 0, .. }, Answer::Page { rows, revision, .. }) => {
                self.heard = self.heard.max(*revision);
                for row in rows {
                    self.seen.insert(row.key.clone(), row.revision);
                }
            }
            (Request::Head, Answer::Revision(revision)) => self.heard = self.heard.max(*revision),
            _ => {}
        }
    }
}
