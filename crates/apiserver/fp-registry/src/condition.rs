//! Whether the store and memory are fit to serve, for `/readyz`.
//!
//! Whoever asks reads what is known already. It comes from the outcomes of all writes and from one
//! check a second, so it costs the same however often it is asked for. Trouble counts only once it
//! has lasted: a database that restarts, or a balancer between two servers, must not take every
//! server out of service at once.

use std::time::Duration;

use fp_base::Revision;
use fp_store::{Error, Outcome};
use parking_lot::Mutex;
use tokio::time::Instant;

/// How long a read waits for memory to reach the revision it asks for (`cacher.go` of Kubernetes).
pub const FRESHNESS_WAIT: Duration = Duration::from_secs(3);

/// How long a problem may last before `/readyz` reports it. Reads wait as long for memory.
const TROUBLE_MAX: Duration = FRESHNESS_WAIT;

/// What is known of the store and of memory.
#[derive(Default)]
pub struct Condition {
    pub(crate) reads: Mutex<Option<Trouble>>,
    pub(crate) writes: Mutex<Option<Trouble>>,
    /// A revision that memory had not reached when the store was asked last, and since when.
    ahead: Mutex<Option<(Revision, Instant)>>,
}

pub(crate) struct Trouble {
    why: String,
    since: Instant,
}

impl Condition {
    /// Why the store does not serve, if it has not for a while.
    pub fn store(&self) -> Result<(), String> {
        for trouble in [&self.reads, &self.writes] {
            match &*trouble.lock() {
                Some(trouble) if trouble.since.elapsed() > TROUBLE_MAX => {
                    return Err(trouble.why.clone());
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// How memory, which has reached `revision`, lags behind the store, if it has for a while.
    pub fn memory(&self, revision: Revision) -> Result<(), String> {
        match *self.ahead.lock() {
            Some((asked, since)) if revision < asked && since.elapsed() > TROUBLE_MAX => {
                let secs = since.elapsed().as_secs();
                Err(format!("the store has revision {asked} for {secs} s, memory is at {revision}"))
            }
            _ => Ok(()),
        }
    }

    /// Notes how a write ended.
    pub(crate) fn wrote(&self, outcome: &Result<Outcome, Error>) {
        match outcome {
            Err(error @ (Error::Unavailable { .. } | Error::Unknown(_))) => {
                note(&self.writes, Err(told(error)));
            }
            // Whatever else is refused says nothing about the next write.
            Err(_) => {}
            Ok(_) => note(&self.writes, Ok(())),
        }
    }

    pub(crate) fn sees(&self, head: Revision, memory: Revision) {
        let mut ahead = self.ahead.lock();
        if ahead.is_none_or(|(asked, _)| memory >= asked) {
            *ahead = (memory < head).then(|| (head, Instant::now()));
        }
    }
}

pub(crate) fn note(place: &Mutex<Option<Trouble>>, outcome: Result<(), String>) {
    let mut trouble = place.lock();
    match (outcome, &mut *trouble) {
        (Ok(()), None) => {}
        (Ok(()), Some(_)) => *trouble = None,
        (Err(why), Some(trouble)) => trouble.why = why,
        (Err(why), None) => *trouble = Some(Trouble { why, since: Instant::now() }),
    }
}

pub(crate) fn told(error: &Error) -> String {
    match std::error::Error::source(error) {
        Some(source) => format!("{error}: {source}"),
        None => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unavailable() -> Result<Outcome, Error> {
        Err(Error::Unavailable { what: "the disk is full".into(), source: None })
    }

    #[tokio::test(start_paused = true)]
    async fn trouble_counts_once_it_has_lasted() {
        let condition = Condition::default();
        let committed = || Ok(Outcome::Committed(Vec::new()));
        let later = || tokio::time::advance(TROUBLE_MAX + Duration::from_millis(1));
        condition.wrote(&unavailable());
        assert_eq!(condition.store(), Ok(()));
        condition.wrote(&committed());
        later().await;
        assert_eq!(condition.store(), Ok(()), "it took a write since");
        condition.wrote(&unavailable());
        later().await;
        condition.wrote(&unavailable());
        assert_eq!(condition.store(), Err("store is unavailable: the disk is full".into()));
        condition.wrote(&committed());
        assert_eq!(condition.store(), Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn memory_may_be_behind_for_a_while() {
        let condition = Condition::default();
        let half = || tokio::time::advance(TROUBLE_MAX / 2 + Duration::from_millis(1));
        condition.sees(Revision(5), Revision(4));
        half().await;
        // It moves, and so does the store: that is not being behind.
        condition.sees(Revision(9), Revision(5));
        half().await;
        assert_eq!(condition.memory(Revision(5)), Ok(()));
        condition.sees(Revision(12), Revision(5));
        half().await;
        let behind = "the store has revision 9 for 3 s, memory is at 5";
        assert_eq!(condition.memory(Revision(5)), Err(behind.into()));
        assert_eq!(condition.memory(Revision(9)), Ok(()));
    }
}
