//! Detects Python's `h2`, tracks its open streams, and filters out streams opened after the cutoff.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use bytes::BytesMut;

use crate::frame::{self, DATA, FramePart, HEADERS, Header, RST_STREAM, SETTINGS, Splitter};
use crate::limits;

/// The setting ids in the first SETTINGS frame from httpx and from plain `h2`. Other libraries send
/// fewer settings or sort them. We cannot use the User-Agent header because applications override
/// it.
const PYTHON_SETTINGS: [&[u8]; 2] = [&[1, 2, 4, 5, 3, 6], &[1, 2, 4, 5, 8, 3, 6]];
const SETTING_BYTES: usize = 6;

/// Determines when to start refusing new streams.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum CutoffMode {
    #[default]
    Never,
    /// Refuse a new stream only if no other stream is open, so that it never has to wait for a
    /// watch.
    WhenIdle,
    Now,
    /// Like `Now`, but also close the connection without waiting for a new stream.
    Closing,
}

#[derive(Default)]
enum Client {
    #[default]
    Unknown,
    /// The first SETTINGS frame is being read. Holds the payload received so far.
    ReadingSettings(Vec<u8>),
    Python,
    /// Any client whose first SETTINGS frame is empty. A false positive only delays the GOAWAY
    /// slightly.
    Node,
    Other,
}

#[derive(Default)]
pub(crate) struct Streams {
    pub mode: CutoffMode,
    client: Client,
    incoming: Splitter,
    outgoing: Splitter,
    /// The last stream that hyper has seen.
    last_stream_id: u32,
    /// Streams whose response has not been written completely.
    open: BTreeSet<u32>,
    has_refused: bool,
    /// The frame that is being read belongs to a refused stream.
    is_dropping: bool,
    /// Refused streams whose body is incomplete, and how much of their window they have used.
    uploading: BTreeMap<u32, u32>,
    /// The number of bytes of the connection window that refused streams have used.
    dropped_bytes: u32,
}

impl Streams {
    pub fn new() -> Self {
        Self { incoming: Splitter::for_client(), ..Self::default() }
    }

    pub fn needs_cutoff(&self) -> bool {
        matches!(self.client, Client::Python)
    }

    pub fn is_other_client(&self) -> bool {
        matches!(self.client, Client::Node | Client::Other)
    }

    pub fn is_node(&self) -> bool {
        matches!(self.client, Client::Node)
    }

    /// Whether the GOAWAY is due. httpx does not read idle connections and would fail on a closed
    /// one, so we wait for its next request.
    pub fn is_finished(&self) -> bool {
        let is_due = self.has_refused || self.mode == CutoffMode::Closing;
        is_due && self.open.is_empty() && self.outgoing.is_between_frames()
    }

    pub fn is_uploading(&self) -> bool {
        !self.uploading.is_empty()
    }

    /// Reads bytes from the client, and appends those that hyper may see to `admitted`.
    pub fn filter_incoming(&mut self, mut bytes: &[u8], admitted: &mut BytesMut) -> io::Result<()> {
        while !self.is_other_client()
            && let Some(piece) = self.incoming.next(&mut bytes)
        {
            self.detect_client(&piece);
            match piece {
                FramePart::Header(header) => {
                    self.is_dropping = !self.admit(header);
                    if !self.is_dropping {
                        admitted.extend_from_slice(&header.to_bytes());
                    }
                }
                FramePart::Payload(_) if self.is_dropping => {}
                FramePart::Payload(payload) => admitted.extend_from_slice(payload),
            }
        }
        admitted.extend_from_slice(bytes);
        match self.open.len() + self.uploading.len() > limits::TRACKED_STREAMS_MAX {
            true => Err(io::Error::other("too many streams")),
            false => Ok(()),
        }
    }

    /// Tracks the frames that hyper has written.
    pub fn on_write(&mut self, mut bytes: &[u8]) {
        while let Some(piece) = self.outgoing.next(&mut bytes) {
            if let FramePart::Header(header) = piece
                && header.ends_stream()
            {
                self.open.remove(&header.stream);
            }
        }
    }

    /// Returns WINDOW_UPDATE frames that let refused streams send the rest of their bodies.
    ///
    /// Always returns at least one frame. httpx tasks take turns reading, one read each, and a task
    /// whose turn comes after the GOAWAY fails even if its response has arrived.
    pub fn window_updates(&mut self) -> Vec<u8> {
        self.dropped_bytes = self.dropped_bytes.max(1);
        let windows = self.uploading.iter_mut().chain([(&0, &mut self.dropped_bytes)]);
        let update = |(stream, used): (&u32, &mut u32)| {
            frame::encode(frame::WINDOW_UPDATE, 0, *stream, &std::mem::take(used).to_be_bytes())
        };
        windows.filter(|(_, used)| **used > 0).flat_map(update).collect()
    }

    pub fn goaway(&self) -> Vec<u8> {
        const NO_ERROR: [u8; 4] = [0; 4];
        frame::encode(frame::GOAWAY, 0, 0, &[self.last_stream_id.to_be_bytes(), NO_ERROR].concat())
    }

    fn detect_client(&mut self, piece: &FramePart<'_>) {
        match (&mut self.client, piece) {
            (Client::Unknown, FramePart::Header(header)) => {
                let has_python_len =
                    PYTHON_SETTINGS.iter().any(|ids| header.len == ids.len() * SETTING_BYTES);
                self.client = match header.kind == SETTINGS && has_python_len {
                    true => Client::ReadingSettings(Vec::new()),
                    false if header.len == 0 => Client::Node,
                    false => Client::Other,
                };
            }
            (Client::ReadingSettings(settings), FramePart::Payload(payload)) => {
                settings.extend_from_slice(payload);
                if self.incoming.is_between_frames() {
                    let ids: Vec<u8> = settings.chunks_exact(SETTING_BYTES).map(|s| s[1]).collect();
                    let is_python = PYTHON_SETTINGS.contains(&ids.as_slice());
                    self.client = if is_python { Client::Python } else { Client::Other };
                }
            }
            _ => {}
        }
    }

    /// Decides whether hyper sees a frame.
    fn admit(&mut self, header: Header) -> bool {
        if header.stream <= self.last_stream_id {
            if header.kind == RST_STREAM {
                self.open.remove(&header.stream);
            }
            return true;
        }
        if header.kind == HEADERS && self.should_refuse() {
            self.has_refused = true;
            self.uploading.insert(header.stream, 0);
        } else if header.kind == HEADERS {
            self.last_stream_id = header.stream;
            self.open.insert(header.stream);
        } else if header.kind == DATA {
            let stream_used = self.uploading.get_mut(&header.stream);
            for used in stream_used.into_iter().chain([&mut self.dropped_bytes]) {
                *used = used.saturating_add(header.len as u32);
            }
        }
        if header.ends_stream() {
            self.uploading.remove(&header.stream);
        }
        !self.has_refused
    }

    fn should_refuse(&self) -> bool {
        let is_cut = match self.mode {
            CutoffMode::Never => false,
            CutoffMode::WhenIdle => self.open.is_empty(),
            CutoffMode::Now | CutoffMode::Closing => true,
        };
        // httpx does not retry after a GOAWAY that names stream 0, so the first one is served.
        is_cut && self.last_stream_id > 0
    }
}
