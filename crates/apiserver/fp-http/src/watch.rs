//! Streams watch events as JSON lines or as length-prefixed protobuf.
//!
//! Each poll sends all available events in a single body frame. This module does not queue events.

use std::sync::{Arc, LazyLock};

use bytes::{BufMut, Bytes, BytesMut};
use fp_builtin::tables::meta;
use fp_object::status::Status;
use fp_object::{Object, json, proto};
use fp_schema::ResourceInfo;
use fp_verbs::context::Recheck;
use fp_verbs::response::{WatchEvents, WatchResponse};
use fp_verbs::view::{ObjectBody, ObjectView, WatchEvent};
use futures_util::future::OptionFuture;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Response};
use prometheus::{IntCounter, register_int_counter};

use crate::body::Body;
use crate::drain::WatchShutdown;
use crate::encode;
use crate::negotiate::{Format, JSON, NegotiatedMedia, Representation};
use crate::response;
use crate::table;

static EVENTS: LazyLock<IntCounter> = LazyLock::new(|| {
    register_int_counter!("apiserver_watch_events_total", "Events sent to watchers.")
        .expect("a valid metric")
});

struct WatchStream {
    events: Box<dyn WatchEvents>,
    encoder: Encoder,
    shutdown: WatchShutdown,
    is_finished: bool,
    recheck: Option<Box<Recheck>>,
}

/// Builds the streaming response for a watch.
pub fn stream(
    watch: WatchResponse,
    negotiated: NegotiatedMedia,
    include: table::Include,
    shutdown: WatchShutdown,
    recheck: Option<Box<Recheck>>,
) -> Response<Body> {
    let encoder = Encoder {
        info: watch.info,
        version: watch.version,
        negotiated,
        include,
        columns_sent: false,
    };
    let state =
        WatchStream { events: watch.events, encoder, shutdown, is_finished: false, recheck };
    let frames = futures_util::stream::unfold(state, |mut state| async move {
        let frame = state.next().await?;
        Some((Ok(frame), state))
    });
    let mut response = response::from_body(200, JSON, Body::stream(frames));
    if negotiated.format == Format::Protobuf {
        let value = HeaderValue::from_static("application/vnd.kubernetes.protobuf;stream=watch");
        response.headers_mut().insert(CONTENT_TYPE, value);
    }
    response
}

impl WatchStream {
    async fn next(&mut self) -> Option<Bytes> {
        if self.is_finished {
            return None;
        }
        let denied = self.recheck.as_ref().map(|recheck| Box::pin(recheck.wait_until_denied()));
        let events = tokio::select! {
            biased;
            events = self.events.next() => events,
            () = self.shutdown.wait() => None,
            Some(()) = OptionFuture::from(denied) => return None,
        };
        if let Some(recheck) = &self.recheck
            && !recheck.is_allowed().await
        {
            return None;
        }
        let events = match events {
            Some(events) => events,
            None => {
                // End with a bookmark, so that the client knows where to resume.
                self.is_finished = true;
                vec![self.events.bookmark()?]
            }
        };
        EVENTS.inc_by(events.len() as u64);
        let mut out = BytesMut::new();
        for event in &events {
            match self.encoder.encode_event(event, &mut out) {
                Ok(()) => {}
                Err(status) => {
                    self.is_finished = true;
                    let _ = self.encoder.encode_event(&WatchEvent::Error(status), &mut out);
                    break;
                }
            }
        }
        Some(out.freeze())
    }
}

struct Encoder {
    info: Arc<ResourceInfo>,
    version: Arc<str>,
    negotiated: NegotiatedMedia,
    include: table::Include,
    /// Only the first table of a watch includes the column definitions.
    columns_sent: bool,
}

impl Encoder {
    fn encode_event(&mut self, event: &WatchEvent, out: &mut BytesMut) -> Result<(), Status> {
        let (kind, object) = match event {
            WatchEvent::Added(view) => ("ADDED", self.object(view)?),
            WatchEvent::Modified(view) => ("MODIFIED", self.object(view)?),
            WatchEvent::Deleted(view) => ("DELETED", self.object(view)?),
            WatchEvent::Bookmark { revision, initial_events_end } => {
                let object = self.bookmark(&revision.to_string(), *initial_events_end)?;
                ("BOOKMARK", object)
            }
            WatchEvent::Error(status) => ("ERROR", self.error(status)?),
        };
        if self.negotiated.format == Format::Protobuf {
            out.put_slice(&proto::watch_event(kind, &object));
            return Ok(());
        }
        out.reserve(object.len() + 40);
        out.put_slice(b"{\"type\":\"");
        out.put_slice(kind.as_bytes());
        out.put_slice(b"\",\"object\":");
        out.put_slice(&object);
        out.put_slice(b"}\n");
        Ok(())
    }

    fn object(&mut self, view: &ObjectView) -> Result<Bytes, Status> {
        if self.negotiated.representation != Representation::Table {
            return encode::object(view, self.negotiated);
        }
        let options = table::Options {
            include: self.include,
            columns: !self.columns_sent,
            api_version: self.negotiated.meta_version(),
        };
        self.columns_sent = true;
        Ok(json::to_vec(&table::for_object(view, options)).into())
    }

    /// Encodes a bookmark, which is an otherwise empty object of the watched kind with a
    /// resourceVersion.
    fn bookmark(&mut self, revision: &str, initial_events_end: bool) -> Result<Bytes, Status> {
        let mut metadata = Object::new();
        metadata.insert("resourceVersion".into(), revision.into());
        if initial_events_end {
            let annotations = serde_json::json!({"k8s.io/initial-events-end": "true"});
            metadata.insert("annotations".into(), annotations);
        }
        let partial = self.negotiated.representation == Representation::Partial;
        let (kind, api_version) = if partial {
            ("PartialObjectMetadata", self.negotiated.meta_version().to_owned())
        } else {
            (&*self.info.kind, self.info.api_version(&self.version))
        };
        let mut object = Object::new();
        object.insert("kind".into(), kind.into());
        object.insert("apiVersion".into(), api_version.as_str().into());
        object.insert("metadata".into(), metadata.into());
        match (self.negotiated.format, self.negotiated.representation) {
            (Format::Protobuf, _) => {
                let message = if partial {
                    &meta::PARTIAL_OBJECT_METADATA
                } else {
                    self.info.proto.ok_or_else(|| {
                        Status::internal("the resource cannot be encoded as protobuf")
                    })?
                };
                let raw = proto::encode(message, &object).map_err(Status::internal)?;
                Ok(proto::wrap(&api_version, kind, &raw).into())
            }
            (_, Representation::Table) => {
                let view = ObjectView {
                    info: self.info.clone(),
                    version: self.version.clone(),
                    body: ObjectBody::Object(Arc::new(object)),
                };
                self.object(&view)
            }
            _ => Ok(json::to_vec(&object).into()),
        }
    }

    fn error(&self, status: &Status) -> Result<Bytes, Status> {
        let value = status.to_json();
        if self.negotiated.format == Format::Protobuf
            && let Some(object) = value.as_object()
        {
            let raw = proto::encode(&meta::STATUS, object).map_err(Status::internal)?;
            return Ok(proto::wrap("v1", "Status", &raw).into());
        }
        let mut json = response::status_json(&value);
        // Drop the trailing newline, because the enclosing event adds its own.
        json.pop();
        Ok(json.into())
    }
}
