//! The answer of a list: whole when it is small, else in pieces that are made while they are sent.
//!
//! A large list takes the memory of a piece or two, however slowly it is read.

use std::sync::Arc;

use bytes::Bytes;
use fp_builtin::tables::meta;
use fp_object::status::Status;
use fp_object::{Object, Value, json, proto};
use fp_schema::ResourceInfo;
use fp_schema::table::{Include, Now, Options, Printer};
use fp_verbs::limits::memory::Share;
use fp_verbs::read::list::{Items, List, ListMeta};
use fp_verbs::view::View;
use http::Response;

use crate::body::Body;
use crate::negotiate::{Accepted, Format, Shape};
use crate::{answer, encode};

/// A list with more JSON than this is sent in pieces.
const WHOLE_BYTES_MAX: usize = 1 << 20;
/// The same for protobuf, which begins with the length of all, so that a list in pieces is encoded
/// twice.
const WHOLE_PROTOBUF_BYTES_MAX: usize = 8 << 20;
/// How much JSON makes a piece. An object is never divided.
const PIECE_BYTES: usize = 64 << 10;

/// Encodes a list. `share` covers its memory until it has been sent.
pub async fn answer(
    list: List,
    accepted: Accepted,
    include: Include,
    share: &Share,
) -> Result<Response<Body>, Status> {
    let List { info, version, meta, mut items } = list;
    let format = accepted.format;
    let encoder = Encoder { info, version, meta, accepted, include };
    let max = if format == Format::Protobuf { WHOLE_PROTOBUF_BYTES_MAX } else { WHOLE_BYTES_MAX };
    if let Some(bytes) = items.bytes_within(max) {
        share.cover(bytes).await?;
        let body = encoder.whole(items, bytes).await?;
        return Ok(answer::whole(200, format.content_type(), body));
    }
    items.let_go();
    share.release();
    // The piece that is made, and the one that is sent.
    share.cover(2 * PIECE_BYTES).await?;
    let (head, tail) = encoder.frame(encoder.length(items.clone()).await?)?;
    let share = share.clone();
    let mut pieces =
        Pieces { encoder, items, tail: Some(tail), empty: true, share, is_begun: false };
    // Encode the first piece now, so that an error can still be returned as a Status.
    let first = pieces.next(head).await?;
    pieces.is_begun = true;
    let rest = futures_util::stream::try_unfold(pieces, |mut pieces| async move {
        // Encoding never waits for anything, so let other tasks run between pieces.
        tokio::task::yield_now().await;
        let piece = pieces.next(Vec::with_capacity(PIECE_BYTES)).await?;
        Ok((!piece.is_empty()).then_some((piece, pieces)))
    });
    let first = futures_util::stream::once(std::future::ready(Ok(first)));
    let body = Body::stream(futures_util::StreamExt::chain(first, rest));
    Ok(answer::head(200, format.content_type(), body))
}

/// A list that is being sent.
struct Pieces {
    encoder: Encoder,
    items: Items,
    /// `None` when it has been sent.
    tail: Option<Tail>,
    /// No object has been written yet.
    empty: bool,
    share: Share,
    /// The response has begun, with status 200, and can no longer be refused.
    is_begun: bool,
}

impl Pieces {
    /// Adds the next objects to `out`, or the end. Nothing is added after it.
    async fn next(&mut self, mut out: Vec<u8>) -> Result<Bytes, Status> {
        while self.tail.is_some() && out.len() < PIECE_BYTES / 2 {
            match self.items.next(PIECE_BYTES).await? {
                Some((views, bytes)) => {
                    // More than before if there is a large object in it.
                    if bytes > PIECE_BYTES {
                        self.share.release();
                        match self.is_begun {
                            true => self.share.cover_later(2 * bytes).await,
                            false => self.share.cover(2 * bytes).await?,
                        }
                    }
                    self.encoder.put(&views, &mut self.empty, &mut out)?;
                }
                None => {
                    if let Some(tail) = self.tail.take() {
                        out.extend(tail.after(self.empty));
                    }
                }
            }
        }
        Ok(out.into())
    }
}

/// What comes after the objects.
struct Tail {
    bytes: Vec<u8>,
    /// What says that there was no object.
    none: &'static [u8],
}

impl Tail {
    fn after(self, empty: bool) -> Vec<u8> {
        if empty { [self.none, &self.bytes].concat() } else { self.bytes }
    }
}

struct Encoder {
    info: Arc<ResourceInfo>,
    version: Arc<str>,
    meta: ListMeta,
    accepted: Accepted,
    include: Include,
}

impl Encoder {
    async fn whole(&self, mut items: Items, bytes: usize) -> Result<Vec<u8>, Status> {
        let mut objects = Vec::new();
        let mut empty = true;
        let (mut out, tail) = match self.accepted.format {
            // The length comes first.
            Format::Protobuf => {
                while let Some((views, _)) = items.next(bytes + 1).await? {
                    self.put(&views, &mut empty, &mut objects)?;
                }
                self.frame(objects.len())?
            }
            Format::Json | Format::Yaml => self.frame(0)?,
        };
        out.reserve(bytes.max(objects.len()) + tail.bytes.len());
        out.append(&mut objects);
        while let Some((views, _)) = items.next(bytes + 1).await? {
            self.put(&views, &mut empty, &mut out)?;
        }
        out.extend(tail.after(empty));
        Ok(out)
    }

    /// The length of all objects, where the list begins with it.
    async fn length(&self, mut items: Items) -> Result<usize, Status> {
        if self.accepted.format != Format::Protobuf {
            return Ok(0);
        }
        let (mut length, mut piece) = (0, Vec::new());
        while let Some((views, _)) = items.next(PIECE_BYTES).await? {
            piece.clear();
            self.put(&views, &mut true, &mut piece)?;
            length += piece.len();
            tokio::task::yield_now().await;
        }
        Ok(length)
    }

    /// What comes before and after the objects, which take `length` bytes.
    fn frame(&self, length: usize) -> Result<(Vec<u8>, Tail), Status> {
        let metadata = encode::meta_object(&self.meta);
        let (kind, api_version) = match self.accepted.shape {
            Shape::Full => (&*self.info.list_kind, self.info.api_version(&self.version)),
            Shape::Partial => {
                ("PartialObjectMetadataList", self.accepted.meta_version().to_owned())
            }
            Shape::Table => {
                let printer = Printer::new(self.version());
                let table = printer.table([], metadata, self.options(), Now::now_utc());
                return Ok(match self.accepted.format {
                    Format::Yaml => around(fp_object::yaml::to_string(&table), "rows: []"),
                    Format::Json | Format::Protobuf => {
                        around(json::to_string(&table), "\"rows\":[]")
                    }
                });
            }
        };
        Ok(match self.accepted.format {
            Format::Json => {
                let (kind, api_version) = (json::to_string(&kind), json::to_string(&api_version));
                let metadata = json::to_string(&metadata);
                let head = format!(
                    "{{\"kind\":{kind},\"apiVersion\":{api_version},\"metadata\":{metadata},\"items\":["
                );
                (head.into(), Tail { bytes: b"]}\n".into(), none: b"" })
            }
            Format::Yaml => {
                let list = serde_json::json!({"kind": kind, "apiVersion": api_version,
                    "metadata": metadata, "items": []});
                around(fp_object::yaml::to_string(&list), "items: []")
            }
            Format::Protobuf => {
                let mut list = Vec::new();
                let metadata =
                    proto::encode(&meta::LIST_META, &metadata).map_err(Status::internal)?;
                proto::wire::put_bytes(&mut list, 1, &metadata);
                let (mut head, tail) = proto::envelope(&api_version, kind, list.len() + length);
                head.append(&mut list);
                (head, Tail { bytes: tail.into(), none: b"" })
            }
        })
    }

    fn version(&self) -> &fp_schema::VersionInfo {
        self.info.version(&self.version).unwrap_or_else(|| self.info.storage_version())
    }

    fn options(&self) -> Options {
        let api_version = self.accepted.meta_version();
        Options { include: self.include, columns: true, api_version }
    }

    /// Adds objects to the list. `empty`: they are its first.
    fn put(&self, views: &[View], empty: &mut bool, out: &mut Vec<u8>) -> Result<(), Status> {
        let rows = (self.accepted.shape == Shape::Table)
            .then(|| (Printer::new(self.version()), Now::now_utc()));
        for view in views {
            let row = rows.as_ref().map(|(printer, now)| {
                printer.row(&encode::view_object(view), self.options(), *now)
            });
            match (self.accepted.format, row) {
                (Format::Json | Format::Protobuf, Some(row)) => {
                    separate(empty, out);
                    out.extend(json::to_vec(&row));
                }
                (Format::Json, None) => {
                    separate(empty, out);
                    self.put_json(view, out);
                }
                (Format::Yaml, row) => {
                    put_yaml(row.unwrap_or_else(|| self.value(view)), out);
                }
                (Format::Protobuf, None) => {
                    let raw = match self.accepted.shape {
                        Shape::Partial => encode::partial_message(view)?,
                        Shape::Full | Shape::Table => encode::raw_message(view)?,
                    };
                    proto::wire::put_bytes(out, 2, &raw);
                }
            }
            *empty = false;
        }
        Ok(())
    }

    fn put_json(&self, view: &View, out: &mut Vec<u8>) {
        if self.accepted.shape == Shape::Partial {
            return out.extend(encode::partial_json(view, self.accepted.meta_version()));
        }
        let object = encode::view_json(view);
        if !self.info.is_builtin() {
            return out.extend_from_slice(&object);
        }
        if let Some(pieces) = json::untyped(&object) {
            return pieces.into_iter().for_each(|piece| out.extend_from_slice(piece));
        }
        out.extend(json::to_vec(&self.value(view)));
    }

    fn value(&self, view: &View) -> Value {
        if self.accepted.shape == Shape::Partial {
            return Value::Object(encode::partial_object(view, self.accepted.meta_version()));
        }
        let mut object: Object = (*encode::view_object(view)).clone();
        if self.info.is_builtin() {
            // Go omits apiVersion and kind from the items of built-in lists.
            object.remove("apiVersion");
            object.remove("kind");
        }
        Value::Object(object)
    }
}

fn separate(empty: &bool, out: &mut Vec<u8>) {
    if !empty {
        out.push(b',');
    }
}

/// Divides a list without objects, JSON or YAML, where they belong. `member` has the empty list.
fn around(list: String, member: &str) -> (Vec<u8>, Tail) {
    let at = list.rfind(member).map_or(list.len(), |at| at + member.len());
    let (head, tail) = list.split_at(at);
    let yaml = member.strip_suffix(" []");
    if yaml.is_some() {
        let head = head.strip_suffix(" []").unwrap_or(head);
        return (head.into(), Tail { bytes: tail.into(), none: b" []" });
    }
    let head = head.strip_suffix(']').unwrap_or(head);
    (head.into(), Tail { bytes: format!("]{tail}").into(), none: b"" })
}

/// Adds an item to a YAML list, on a line of its own.
fn put_yaml(item: Value, out: &mut Vec<u8>) {
    let text = fp_object::yaml::to_string(&Value::Array(vec![item]));
    let text = text.trim_end_matches('\n');
    out.push(b'\n');
    // What nests deeply is written in brackets.
    match text.strip_prefix('[').and_then(|text| text.strip_suffix(']')) {
        Some(item) => {
            out.extend(b"- ");
            out.extend(item.as_bytes());
        }
        None => out.extend(text.as_bytes()),
    }
}
