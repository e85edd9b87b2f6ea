//! Encodes list responses. Small lists are buffered, and large lists are encoded in chunks as they
//! are sent.
//!
//! A large list only holds one or two chunks in memory, no matter how slowly the client reads.

use std::sync::Arc;

use bytes::Bytes;
use fp_builtin::tables::meta;
use fp_object::status::Status;
use fp_object::{Object, Value, json, proto};
use fp_schema::ResourceInfo;
use fp_schema::table::{Include, Now, Options, Printer};
use fp_verbs::limits::memory::MemoryReservation;
use fp_verbs::read::list::{Items, List, ListMeta};
use fp_verbs::view::ObjectView;
use http::Response;

use crate::body::Body;
use crate::negotiate::{Format, NegotiatedMedia, Representation};
use crate::{encode, response};

/// Lists with more JSON than this are streamed.
const BUFFERED_BYTES_MAX: usize = 1 << 20;
/// The threshold for protobuf. It is higher because protobuf starts with the total length, so a
/// streamed list has to be encoded twice.
const BUFFERED_PROTOBUF_BYTES_MAX: usize = 8 << 20;
/// The target amount of JSON per chunk. Objects are never split.
const CHUNK_BYTES: usize = 64 << 10;

/// Builds a list response. `reservation` accounts for its memory until it has been sent.
pub async fn respond(
    list: List,
    negotiated: NegotiatedMedia,
    include: Include,
    reservation: &MemoryReservation,
) -> Result<Response<Body>, Status> {
    let List { info, version, meta, mut items, has_typed_items } = list;
    let format = negotiated.format;
    let encoder = Encoder { info, version, meta, negotiated, include, has_typed_items };
    let max =
        if format == Format::Protobuf { BUFFERED_PROTOBUF_BYTES_MAX } else { BUFFERED_BYTES_MAX };
    if let Some(bytes) = items.remaining_bytes_up_to(max) {
        reservation.reserve(bytes).await?;
        let body = encoder.encode_all(items, bytes).await?;
        return Ok(response::from_bytes(200, format.content_type(), body));
    }
    items.downgrade();
    reservation.release();
    // One chunk is being encoded while another is being sent.
    reservation.reserve(2 * CHUNK_BYTES).await?;
    let (head, tail) = encoder.head_and_tail(encoder.items_length(items.clone()).await?)?;
    let reservation = reservation.clone();
    let mut chunks = ListStream {
        encoder,
        items,
        tail: Some(tail),
        empty: true,
        reservation,
        is_response_started: false,
    };
    // Encode the first piece now, so that an error can still be returned as a Status.
    let first = chunks.next(head).await?;
    chunks.is_response_started = true;
    let rest = futures_util::stream::try_unfold(chunks, |mut chunks| async move {
        // Encoding never waits for I/O, so let other tasks run between chunks.
        tokio::task::yield_now().await;
        let chunk = chunks.next(Vec::with_capacity(CHUNK_BYTES)).await?;
        Ok((!chunk.is_empty()).then_some((chunk, chunks)))
    });
    let first = futures_util::stream::once(std::future::ready(Ok(first)));
    let body = Body::stream(futures_util::StreamExt::chain(first, rest));
    Ok(response::from_body(200, format.content_type(), body))
}

/// A list that is being sent.
struct ListStream {
    encoder: Encoder,
    items: Items,
    /// `None` once the tail has been written.
    tail: Option<Tail>,
    /// No object has been written yet.
    empty: bool,
    reservation: MemoryReservation,
    /// The 200 status has been sent, so the request can no longer be rejected.
    is_response_started: bool,
}

impl ListStream {
    /// Appends the next objects to `out`, followed by the tail at the end of the list. After that,
    /// appends nothing.
    async fn next(&mut self, mut out: Vec<u8>) -> Result<Bytes, Status> {
        while self.tail.is_some() && out.len() < CHUNK_BYTES / 2 {
            match self.items.next(CHUNK_BYTES).await? {
                Some((views, bytes)) => {
                    // A large object needs a larger reservation.
                    if bytes > CHUNK_BYTES {
                        self.reservation.release();
                        match self.is_response_started {
                            true => self.reservation.reserve_with_retry(2 * bytes).await,
                            false => self.reservation.reserve(2 * bytes).await?,
                        }
                    }
                    self.encoder.encode_items(&views, &mut self.empty, &mut out)?;
                }
                None => {
                    if let Some(tail) = self.tail.take() {
                        out.extend(tail.into_bytes(self.empty));
                    }
                }
            }
        }
        Ok(out.into())
    }
}

/// The bytes that follow the list items.
struct Tail {
    bytes: Vec<u8>,
    /// Written before `bytes` if the list has no items.
    empty_marker: &'static [u8],
}

impl Tail {
    fn into_bytes(self, empty: bool) -> Vec<u8> {
        if empty { [self.empty_marker, &self.bytes].concat() } else { self.bytes }
    }
}

struct Encoder {
    info: Arc<ResourceInfo>,
    version: Arc<str>,
    meta: ListMeta,
    has_typed_items: bool,
    negotiated: NegotiatedMedia,
    include: Include,
}

impl Encoder {
    async fn encode_all(&self, mut items: Items, bytes: usize) -> Result<Vec<u8>, Status> {
        let mut objects = Vec::new();
        let mut empty = true;
        let (mut out, tail) = match self.negotiated.format {
            // Encode the items first, because the envelope starts with their length.
            Format::Protobuf => {
                while let Some((views, _)) = items.next(bytes + 1).await? {
                    self.encode_items(&views, &mut empty, &mut objects)?;
                }
                self.head_and_tail(objects.len())?
            }
            Format::Json | Format::Yaml => self.head_and_tail(0)?,
        };
        out.reserve(bytes.max(objects.len()) + tail.bytes.len());
        out.append(&mut objects);
        while let Some((views, _)) = items.next(bytes + 1).await? {
            self.encode_items(&views, &mut empty, &mut out)?;
        }
        out.extend(tail.into_bytes(empty));
        Ok(out)
    }

    /// Returns the encoded length of all items for protobuf, and 0 for formats that do not need it.
    async fn items_length(&self, mut items: Items) -> Result<usize, Status> {
        if self.negotiated.format != Format::Protobuf {
            return Ok(0);
        }
        let (mut length, mut chunk) = (0, Vec::new());
        while let Some((views, _)) = items.next(CHUNK_BYTES).await? {
            chunk.clear();
            self.encode_items(&views, &mut true, &mut chunk)?;
            length += chunk.len();
            tokio::task::yield_now().await;
        }
        Ok(length)
    }

    /// Returns the bytes before and after the items, whose encoded size is `length`.
    fn head_and_tail(&self, length: usize) -> Result<(Vec<u8>, Tail), Status> {
        let metadata = encode::meta_object(&self.meta);
        let (kind, api_version) = match self.negotiated.representation {
            Representation::Full => (&*self.info.list_kind, self.info.api_version(&self.version)),
            Representation::Partial => {
                ("PartialObjectMetadataList", self.negotiated.meta_version().to_owned())
            }
            Representation::Table => {
                let printer = Printer::new(self.version());
                let table = printer.table([], metadata, self.options(), Now::now_utc());
                return Ok(match self.negotiated.format {
                    Format::Yaml => split_at_items(fp_object::yaml::to_string(&table), "rows: []"),
                    Format::Json | Format::Protobuf => {
                        split_at_items(json::to_string(&table), "\"rows\":[]")
                    }
                });
            }
        };
        Ok(match self.negotiated.format {
            Format::Json => {
                let (kind, api_version) = (json::to_string(&kind), json::to_string(&api_version));
                let metadata = json::to_string(&metadata);
                let head = format!(
                    "{{\"kind\":{kind},\"apiVersion\":{api_version},\"metadata\":{metadata},\"items\":["
                );
                (head.into(), Tail { bytes: b"]}\n".into(), empty_marker: b"" })
            }
            Format::Yaml => {
                let list = serde_json::json!({"kind": kind, "apiVersion": api_version,
                    "metadata": metadata, "items": []});
                split_at_items(fp_object::yaml::to_string(&list), "items: []")
            }
            Format::Protobuf => {
                let mut list = Vec::new();
                let metadata =
                    proto::encode(&meta::LIST_META, &metadata).map_err(Status::internal)?;
                proto::wire::put_bytes(&mut list, 1, &metadata);
                let (mut head, tail) = proto::envelope(&api_version, kind, list.len() + length);
                head.append(&mut list);
                (head, Tail { bytes: tail.into(), empty_marker: b"" })
            }
        })
    }

    fn version(&self) -> &fp_schema::VersionInfo {
        self.info.version(&self.version).unwrap_or_else(|| self.info.storage_version())
    }

    fn options(&self) -> Options {
        let api_version = self.negotiated.meta_version();
        Options { include: self.include, columns: true, api_version }
    }

    /// Appends items to `out`. `empty` is true until the first item of the list has been written.
    fn encode_items(
        &self,
        views: &[ObjectView],
        empty: &mut bool,
        out: &mut Vec<u8>,
    ) -> Result<(), Status> {
        let rows = (self.negotiated.representation == Representation::Table)
            .then(|| (Printer::new(self.version()), Now::now_utc()));
        for view in views {
            let row = rows.as_ref().map(|(printer, now)| {
                printer.row(&encode::view_object(view), self.options(), *now)
            });
            match (self.negotiated.format, row) {
                (Format::Json | Format::Protobuf, Some(row)) => {
                    put_separator(empty, out);
                    out.extend(json::to_vec(&row));
                }
                (Format::Json, None) => {
                    put_separator(empty, out);
                    self.put_json(view, out);
                }
                (Format::Yaml, row) => {
                    put_yaml(row.unwrap_or_else(|| self.value(view)), out);
                }
                (Format::Protobuf, None) => {
                    let raw = match self.negotiated.representation {
                        Representation::Partial => encode::partial_message(view)?,
                        Representation::Full | Representation::Table => encode::raw_message(view)?,
                    };
                    proto::wire::put_bytes(out, 2, &raw);
                }
            }
            *empty = false;
        }
        Ok(())
    }

    fn put_json(&self, view: &ObjectView, out: &mut Vec<u8>) {
        if self.negotiated.representation == Representation::Partial {
            return out.extend(encode::partial_json(view, self.negotiated.meta_version()));
        }
        let object = encode::view_json(view);
        if self.has_typed_items {
            return out.extend_from_slice(&object);
        }
        if let Some(chunks) = json::without_type_meta(&object) {
            return chunks.into_iter().for_each(|chunk| out.extend_from_slice(chunk));
        }
        out.extend(json::to_vec(&self.value(view)));
    }

    fn value(&self, view: &ObjectView) -> Value {
        if self.negotiated.representation == Representation::Partial {
            return Value::Object(encode::partial_object(view, self.negotiated.meta_version()));
        }
        let mut object: Object = (*encode::view_object(view)).clone();
        if !self.has_typed_items {
            object.remove("apiVersion");
            object.remove("kind");
        }
        Value::Object(object)
    }
}

fn put_separator(empty: &bool, out: &mut Vec<u8>) {
    if !empty {
        out.push(b',');
    }
}

/// Splits an empty JSON or YAML list at the point where its items belong. `member` is the text of
/// the empty array field.
fn split_at_items(list: String, member: &str) -> (Vec<u8>, Tail) {
    let offset = list.rfind(member).map_or(list.len(), |at| at + member.len());
    let (head, tail) = list.split_at(offset);
    let yaml = member.strip_suffix(" []");
    if yaml.is_some() {
        let head = head.strip_suffix(" []").unwrap_or(head);
        return (head.into(), Tail { bytes: tail.into(), empty_marker: b" []" });
    }
    let head = head.strip_suffix(']').unwrap_or(head);
    (head.into(), Tail { bytes: format!("]{tail}").into(), empty_marker: b"" })
}

/// Appends an item to a YAML list, starting on a new line.
fn put_yaml(item: Value, out: &mut Vec<u8>) {
    let text = fp_object::yaml::to_string(&Value::Array(vec![item]));
    let text = text.trim_end_matches('\n');
    out.push(b'\n');
    // Deeply nested values are written in flow style.
    match text.strip_prefix('[').and_then(|text| text.strip_suffix(']')) {
        Some(item) => {
            out.extend(b"- ");
            out.extend(item.as_bytes());
        }
        None => out.extend(text.as_bytes()),
    }
}
