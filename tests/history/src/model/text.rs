//! The text format of a history, with one line per entry. The recorder writes each line
//! immediately, so the entries of a killed process are not lost.
//!
//! ```text
//! 100 call 1 txn put /a v1, del /b if absent /a, at /b 7, unchanged /k/ /k0 5
//! 250 back 1 committed 8 9                     (the response to call 1)
//! 300 call 2 list /k/ after /k/3 limit 2 at 7  (`final` replaces `call` in final reads)
//! 310 back 2 page 9 more /a=v1@8+8
//! 400 watch 1 - from 2                         (`-` is the empty prefix)
//! 410 told 1 9 +/a=v1@8+8 -/b=v0@9+3<v0@7      (a batch: progress, then events)
//! 420 end 1 left                               (the client closed watch 1)
//! 500 away                                     (an outage starts)
//! 900 ready                                    (the outage ends)
//! 900 renewed                                  (all leases were renewed)
//! ```
//!
//! A row is `key=value@revision+created`, followed by `%ttl` if it has a TTL. An event is `+`
//! (create), `~` (update) or `-` (delete), then a row, then `<value@revision` for the previous
//! version. `!` stands for a missing previous value.

use std::collections::HashMap;
use std::fmt::Write as _;

use anyhow::{Context, Result, bail};

use super::{
    Batch, Call, ChangeKind, Compare, Event, History, Request, Response, Row, Stream, StreamEnd,
};
use super::{Txn, WriteOp};

/// Builds a history line by line.
#[derive(Default)]
pub struct Parser {
    history: History,
    calls: HashMap<u64, usize>,
    streams: HashMap<u64, usize>,
    outage_start: Option<i64>,
}

/// Parses a complete history.
pub fn parse(text: &str) -> Result<History> {
    let mut parser = Parser::default();
    for (at, line) in text.lines().enumerate() {
        parser.parse_line(line).with_context(|| format!("line {}: {line}", at + 1))?;
    }
    Ok(parser.finish())
}

impl Parser {
    /// Parses one line. Blank lines and lines that start with `#` are ignored.
    pub fn parse_line(&mut self, line: &str) -> Result<()> {
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            return Ok(());
        }
        let (time, rest) = line.split_once(' ').context("expected a time and a verb")?;
        let us: i64 = time.parse().context("invalid time")?;
        let (verb, rest) = rest.split_once(' ').unwrap_or((rest, ""));
        match verb {
            "away" => {
                self.outage_start.get_or_insert(us);
                return Ok(());
            }
            "ready" => {
                let since =
                    self.outage_start.take().context("`ready` without a preceding `away`")?;
                self.history.outages.push((since, us));
                return Ok(());
            }
            "renewed" => {
                self.history.renewals.push(us);
                return Ok(());
            }
            _ => {}
        }
        let (id, rest) = rest.split_once(' ').unwrap_or((rest, ""));
        self.parse_entry(us, verb, id.parse().context("invalid id")?, rest)
    }

    /// Parses a line that belongs to call or stream `id`.
    fn parse_entry(&mut self, us: i64, verb: &str, id: u64, rest: &str) -> Result<()> {
        match verb {
            "call" | "final" => {
                self.calls.insert(id, self.history.calls.len());
                self.history.calls.push(Call {
                    id,
                    invoked_us: us,
                    returned_us: None,
                    request: parse_request(rest)?,
                    response: Response::Unknown,
                    is_final: verb == "final",
                });
            }
            "back" => {
                let call = self.calls.get(&id).context("no such call")?;
                let call = &mut self.history.calls[*call];
                (call.returned_us, call.response) = (Some(us), parse_response(rest)?);
            }
            "watch" => {
                let (prefix, from) =
                    rest.split_once(" from ").context("expected `watch PREFIX from REV`")?;
                self.streams.insert(id, self.history.streams.len());
                self.history.streams.push(Stream {
                    id,
                    prefix: parse_prefix(prefix),
                    from: from.parse()?,
                    opened_us: us,
                    batches: Vec::new(),
                    end: None,
                });
            }
            "told" => {
                let mut words = rest.split_whitespace();
                let progress = words.next().context("missing progress")?.parse()?;
                let events = words.map(parse_event).collect::<Result<_>>()?;
                self.stream(id)?.batches.push(Batch { delivered_us: us, events, progress });
            }
            "end" => {
                let end = match rest {
                    "compacted" => StreamEnd::Compacted,
                    "unavailable" => StreamEnd::Unavailable,
                    "left" => StreamEnd::Closed,
                    "silent" => StreamEnd::Stalled,
                    _ => bail!("unknown end reason {rest:?}"),
                };
                self.stream(id)?.end = Some((us, end));
            }
            _ => bail!("unknown verb {verb:?}"),
        }
        Ok(())
    }

    fn stream(&mut self, id: u64) -> Result<&mut Stream> {
        let index = self.streams.get(&id).context("no such watch")?;
        Ok(&mut self.history.streams[*index])
    }

    pub fn finish(mut self) -> History {
        if let Some(since) = self.outage_start {
            self.history.outages.push((since, i64::MAX));
        }
        self.history
    }
}

/// Returns the word that follows `name`, if any.
fn option<'t>(words: &[&'t str], name: &str) -> Option<&'t str> {
    let index = words.iter().position(|word| *word == name)?;
    words.get(index + 1).copied()
}

fn parse_request(text: &str) -> Result<Request> {
    let (verb, rest) = text.split_once(' ').unwrap_or((text, ""));
    let words: Vec<&str> = rest.split_whitespace().collect();
    let first = || words.first().copied().context("missing argument");
    let number = |name| option(&words, name).map_or(Ok(0), str::parse::<i64>);
    Ok(match verb {
        "txn" => Request::Txn(parse_txn(rest)?),
        "get" => Request::Get { key: first()?.to_owned(), at: number("at")? },
        "list" => Request::List {
            prefix: parse_prefix(first()?),
            start_after: option(&words, "after").map(str::to_owned),
            limit: usize::try_from(number("limit")?)?,
            at: number("at")?,
        },
        "count" => Request::Count { prefix: parse_prefix(first()?), at: number("at")? },
        "head" => Request::Head,
        "compact" => Request::Compact { at: first()?.parse()? },
        "compacted" => Request::Compacted,
        _ => bail!("unknown request {verb:?}"),
    })
}

fn parse_txn(text: &str) -> Result<Txn> {
    let (writes, compares) = text.split_once("if ").unwrap_or((text, ""));
    let parts = |text: &str| -> Vec<Vec<String>> {
        let parts = text.split(',').map(|part| part.split_whitespace().map(str::to_owned));
        parts.map(Iterator::collect::<Vec<_>>).filter(|words| !words.is_empty()).collect()
    };
    let strs = |words: &Vec<String>| words.iter().map(String::as_str).collect::<Vec<_>>().join(" ");
    let mut txn = Txn::default();
    for words in parts(writes) {
        let write = match &words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            ["put", key, value] => WriteOp { key: (*key).into(), put: Some(((*value).into(), 0)) },
            ["put", key, value, "ttl", ttl] => {
                WriteOp { key: (*key).into(), put: Some(((*value).into(), ttl.parse()?)) }
            }
            ["del", key] => WriteOp { key: (*key).into(), put: None },
            _ => bail!("invalid write {:?}", strs(&words)),
        };
        txn.writes.push(write);
    }
    for words in parts(compares) {
        let compare = match &words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            ["absent", key] => Compare::Absent((*key).into()),
            ["at", key, revision] => Compare::At((*key).into(), revision.parse()?),
            ["unchanged", from, end, since] => Compare::Unchanged {
                from: (*from).into(),
                end: (*end).into(),
                since: since.parse()?,
            },
            _ => bail!("invalid compare {:?}", strs(&words)),
        };
        txn.compares.push(compare);
    }
    Ok(txn)
}

fn parse_response(text: &str) -> Result<Response> {
    let words: Vec<&str> = text.split_whitespace().collect();
    let (verb, rest) = words.split_first().context("missing response")?;
    Ok(match *verb {
        "committed" => {
            Response::Committed(rest.iter().map(|r| r.parse()).collect::<Result<_, _>>()?)
        }
        "failed" => {
            let rows =
                rest.iter().map(|r| if *r == "-" { Ok(None) } else { parse_row(r).map(Some) });
            Response::Failed(rows.collect::<Result<_>>()?)
        }
        "row" => Response::Row(Some(parse_row(rest.first().context("missing row")?)?)),
        "none" => Response::Row(None),
        "page" => {
            let (revision, rest) = rest.split_first().context("missing revision")?;
            let more = rest.first() == Some(&"more");
            let rows = rest.iter().skip(usize::from(more)).map(|r| parse_row(r));
            let rows = rows.collect::<Result<_>>()?;
            Response::Page { rows, revision: revision.parse()?, more }
        }
        "count" => Response::Count(rest.first().context("missing count")?.parse()?),
        "at" => Response::Revision(rest.first().context("missing revision")?.parse()?),
        "compacted" => Response::Compacted,
        "future" => Response::Future,
        "unknown" => Response::Unknown,
        "unavailable" => Response::Unavailable,
        _ => bail!("unknown response {text:?}"),
    })
}

fn parse_row(text: &str) -> Result<Row> {
    let (key, rest) = text.split_once('=').context("key=value")?;
    let (value, rest) = rest.split_once('@').context("value@revision")?;
    let (revision, rest) = rest.split_once('+').context("revision+created")?;
    let (created, ttl) = rest.split_once('%').unwrap_or((rest, "0"));
    Ok(Row {
        key: key.to_owned(),
        value: value.to_owned(),
        revision: revision.parse()?,
        created: created.parse()?,
        ttl_secs: ttl.parse()?,
    })
}

fn parse_event(text: &str) -> Result<Event> {
    let kind = match text.chars().next() {
        Some('+') => ChangeKind::Created,
        Some('~') => ChangeKind::Updated,
        Some('-') => ChangeKind::Deleted,
        _ => bail!("invalid event {text:?}"),
    };
    let (now, before) = text[1..].split_once('<').unwrap_or((&text[1..], "!@0"));
    let (previous, previous_revision) = before.split_once('@').context("value@revision")?;
    let previous = (previous != "!").then(|| previous.to_owned());
    let previous_revision = previous_revision.parse()?;
    Ok(Event { kind, row: parse_row(now)?, previous, previous_revision })
}

/// Parses a prefix. `-` stands for the empty prefix.
fn parse_prefix(prefix: &str) -> String {
    if prefix == "-" { String::new() } else { prefix.to_owned() }
}

pub(super) fn format_prefix(prefix: &str) -> &str {
    if prefix.is_empty() { "-" } else { prefix }
}

pub fn format_request(request: &Request) -> String {
    let at = |at: i64| if at == 0 { String::new() } else { format!(" at {at}") };
    match request {
        Request::Txn(txn) => format_txn(txn),
        Request::Get { key, at: rev } => format!("get {key}{}", at(*rev)),
        Request::List { prefix, start_after, limit, at: rev } => {
            let after = start_after.as_ref().map_or(String::new(), |key| format!(" after {key}"));
            let limit = if *limit == 0 { String::new() } else { format!(" limit {limit}") };
            format!("list {}{after}{limit}{}", format_prefix(prefix), at(*rev))
        }
        Request::Count { prefix, at: rev } => {
            format!("count {}{}", format_prefix(prefix), at(*rev))
        }
        Request::Head => "head".to_owned(),
        Request::Compact { at } => format!("compact {at}"),
        Request::Compacted => "compacted".to_owned(),
    }
}

fn format_txn(txn: &Txn) -> String {
    let write = |write: &WriteOp| match &write.put {
        Some((value, 0)) => format!("put {} {value}", write.key),
        Some((value, ttl)) => format!("put {} {value} ttl {ttl}", write.key),
        None => format!("del {}", write.key),
    };
    let compare = |compare: &Compare| match compare {
        Compare::Absent(key) => format!("absent {key}"),
        Compare::At(key, revision) => format!("at {key} {revision}"),
        Compare::Unchanged { from, end, since } => format!("unchanged {from} {end} {since}"),
    };
    let writes = txn.writes.iter().map(write).collect::<Vec<_>>().join(", ");
    let compares = txn.compares.iter().map(compare).collect::<Vec<_>>().join(", ");
    let condition = if compares.is_empty() { String::new() } else { format!(" if {compares}") };
    format!("txn {writes}{condition}")
}

pub fn format_response(response: &Response) -> String {
    match response {
        Response::Committed(revisions) => words("committed", revisions.iter().map(i64::to_string)),
        Response::Failed(rows) => {
            let row = |row: &Option<Row>| row.as_ref().map_or("-".to_owned(), format_row);
            words("failed", rows.iter().map(row))
        }
        Response::Row(None) => "none".to_owned(),
        Response::Row(Some(row)) => format!("row {}", format_row(row)),
        Response::Page { rows, revision, more } => {
            let head = format!("page {revision}{}", if *more { " more" } else { "" });
            words(&head, rows.iter().map(format_row))
        }
        Response::Count(n) => format!("count {n}"),
        Response::Revision(revision) => format!("at {revision}"),
        Response::Compacted => "compacted".to_owned(),
        Response::Future => "future".to_owned(),
        Response::Unknown => "unknown".to_owned(),
        Response::Unavailable => "unavailable".to_owned(),
    }
}

fn words(first: &str, rest: impl Iterator<Item = String>) -> String {
    let mut text = first.to_owned();
    for word in rest {
        text.push(' ');
        text.push_str(&word);
    }
    text
}

fn format_row(row: &Row) -> String {
    let Row { key, value, revision, created, ttl_secs } = row;
    let ttl = if *ttl_secs == 0 { String::new() } else { format!("%{ttl_secs}") };
    format!("{key}={value}@{revision}+{created}{ttl}")
}

pub fn format_event(event: &Event) -> String {
    let sign = match event.kind {
        ChangeKind::Created => '+',
        ChangeKind::Updated => '~',
        ChangeKind::Deleted => '-',
    };
    let mut text = format!("{sign}{}", format_row(&event.row));
    if event.previous.is_some() || event.previous_revision != 0 {
        let previous = event.previous.as_deref().unwrap_or("!");
        // Writing to a string cannot fail.
        let _ = write!(text, "<{previous}@{}", event.previous_revision);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trips() {
        let requests = [
            "txn put /a v1, del /b, put /c v2 ttl 3 if absent /a, at /b 7, unchanged /k/ /k0 5",
            "txn del /a",
            "get /a at 3",
            "list - after /k/3 limit 2 at 7",
            "count /k/",
            "head",
            "compact 9",
            "compacted",
        ];
        for text in requests {
            assert_eq!(format_request(&parse_request(text).expect(text)), text);
        }
        let responses = [
            "committed 7 8",
            "committed",
            "failed - /a=v1@8+8%2",
            "none",
            "row /a=v@1+1",
            "page 9 more /a=v1@8+8",
            "page 9",
            "count 3",
            "at 7",
            "compacted",
            "unknown",
        ];
        for text in responses {
            assert_eq!(format_response(&parse_response(text).expect(text)), text);
        }
        for text in ["+/a=v1@8+8", "~/a=v2@9+8%1<v1@8", "-/a=v2@10+8<v2@9", "~/a=v2@9+8<!@8"] {
            assert_eq!(format_event(&parse_event(text).expect(text)), text);
        }
    }

    #[test]
    fn parses_calls_streams_and_outages() {
        let text = "0 call 1 head\n5 watch 1 - from 2\n7 back 1 at 3\n8 told 1 4 +/a=v@4+4\n\
                    9 away\n12 ready\n13 end 1 unavailable\n14 final 2 list -\n";
        let history = parse(text).expect("a history");
        assert_eq!(history.outages, [(9, 12)]);
        assert_eq!(history.calls[0].response, Response::Revision(3));
        assert!(history.calls[1].is_final && history.calls[1].returned_us.is_none());
        assert_eq!(history.streams[0].batches[0].events.len(), 1);
        assert!(parse("x call").is_err() && parse("1 told 9 1").is_err());
    }
}
