//! Splits an HTTP/2 byte stream into frame headers and payloads (RFC 9113, section 4.1).

pub(crate) const HEADER_BYTES: usize = 9;
pub(crate) const PREFACE_BYTES: usize = 24;

pub(crate) const DATA: u8 = 0;
pub(crate) const HEADERS: u8 = 1;
pub(crate) const RST_STREAM: u8 = 3;
pub(crate) const SETTINGS: u8 = 4;
pub(crate) const GOAWAY: u8 = 7;
pub(crate) const WINDOW_UPDATE: u8 = 8;
pub(crate) const CONTINUATION: u8 = 9;

pub(crate) const END_STREAM: u8 = 1;
pub(crate) const END_HEADERS: u8 = 4;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Header {
    pub len: usize,
    pub kind: u8,
    pub flags: u8,
    pub stream: u32,
}

impl Header {
    fn parse([high, middle, low, kind, flags, stream @ ..]: [u8; HEADER_BYTES]) -> Self {
        let len = u32::from_be_bytes([0, high, middle, low]) as usize;
        Self { len, kind, flags, stream: u32::from_be_bytes(stream) & (u32::MAX >> 1) }
    }

    pub fn to_bytes(self) -> [u8; HEADER_BYTES] {
        let [_, high, middle, low] = (self.len as u32).to_be_bytes();
        let [a, b, c, d] = self.stream.to_be_bytes();
        [high, middle, low, self.kind, self.flags, a, b, c, d]
    }

    /// Whether the sender has finished its side of the stream.
    pub fn ends_stream(self) -> bool {
        match self.kind {
            DATA | HEADERS => self.flags & END_STREAM != 0,
            kind => kind == RST_STREAM,
        }
    }
}

/// Encodes a whole frame.
pub(crate) fn encode(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    [&Header { len: payload.len(), kind, flags, stream }.to_bytes(), payload].concat()
}

pub(crate) enum FramePart<'a> {
    Header(Header),
    /// Part of the payload after the last header, or of the client's preface.
    Payload(&'a [u8]),
}

/// An incremental frame parser for one direction of a connection.
#[derive(Default)]
pub(crate) struct Splitter {
    header: [u8; HEADER_BYTES],
    n_header: usize,
    payload_left: usize,
}

impl Splitter {
    /// Creates a splitter for data from the client, which starts with the preface.
    pub fn for_client() -> Self {
        Self { payload_left: PREFACE_BYTES, ..Self::default() }
    }

    /// Consumes the next part from `bytes`. An incomplete header is buffered until the next call.
    pub fn next<'a>(&mut self, bytes: &mut &'a [u8]) -> Option<FramePart<'a>> {
        if bytes.is_empty() {
            return None;
        }
        if self.payload_left > 0 {
            let payload = bytes.split_off(..self.payload_left.min(bytes.len()))?;
            self.payload_left -= payload.len();
            return Some(FramePart::Payload(payload));
        }
        let taken = bytes.split_off(..(HEADER_BYTES - self.n_header).min(bytes.len()))?;
        self.header[self.n_header..][..taken.len()].copy_from_slice(taken);
        self.n_header += taken.len();
        if self.n_header < HEADER_BYTES {
            return None;
        }
        let header = Header::parse(self.header);
        (self.n_header, self.payload_left) = (0, header.len);
        Some(FramePart::Header(header))
    }

    pub fn is_between_frames(&self) -> bool {
        self.n_header == 0 && self.payload_left == 0
    }
}
