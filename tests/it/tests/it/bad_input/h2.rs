//! Tests HTTP/2 floods. The server must close the connection with GOAWAY ENHANCE_YOUR_CALM and keep
//! serving other clients.

use it::raw::RawConnection;

use super::*;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const GOAWAY: u8 = 7;
const CONTINUATION: u8 = 9;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
const ENHANCE_YOUR_CALM: u32 = 11;

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Encodes a header as an HPACK literal, without indexing or Huffman coding. Only supports lengths
/// below 127.
fn header(name: &str, value: &str) -> Vec<u8> {
    let text = |t: &str| [&[t.len() as u8], t.as_bytes()].concat();
    [vec![0], text(name), text(value)].concat()
}

fn request(method: &str, path: &str) -> Vec<u8> {
    [(":method", method), (":scheme", "https"), (":authority", "localhost"), (":path", path)]
        .iter()
        .flat_map(|(name, value)| header(name, value))
        .collect()
}

fn connect(fixture: &Fixture) -> RawConnection {
    let mut raw = fixture.server.connect("h2");
    raw.write(
        &[b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".as_slice(), &frame(SETTINGS, 0, 0, b"")].concat(),
    );
    raw
}

/// Reads frames until a GOAWAY arrives, and returns its error code.
fn read_goaway(raw: &mut RawConnection) -> Option<u32> {
    loop {
        let head = raw.read_exact(9)?;
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
        let payload = raw.read_exact(length)?;
        if head[3] == GOAWAY {
            let code = payload[4..8].try_into().expect("four bytes");
            return Some(u32::from_be_bytes(code));
        }
    }
}

/// Writes `frames(n)` for each `n` below `count`, or until the server stops reading.
fn flood(raw: &mut RawConnection, count: u32, frames: impl Fn(u32) -> Vec<u8>) {
    const BATCH_SIZE: u32 = 64;
    for batch in 0..count / BATCH_SIZE {
        let bytes: Vec<u8> = (0..BATCH_SIZE).flat_map(|n| frames(batch * BATCH_SIZE + n)).collect();
        if !raw.try_write(&bytes) {
            return;
        }
    }
}

fn assert_flood_is_stopped(
    fixture: &Fixture,
    what: &str,
    prelude: &[u8],
    count: u32,
    frames: impl Fn(u32) -> Vec<u8>,
) {
    let (code, cost) = fixture.server.measure(|| {
        let mut raw = connect(fixture);
        raw.write(prelude);
        flood(&mut raw, count, frames);
        read_goaway(&mut raw)
    });
    assert_eq!(code, Some(ENHANCE_YOUR_CALM), "{what}");
    cost.assert_within_slack(what, 500, PEAK_MIB);
    fixture.server.assert_alive(what);
}

#[test]
fn stops_rapid_reset_attack() {
    let fixture = Fixture::start();
    let request = request("GET", CONFIG_MAPS);
    let cancel = 8u32.to_be_bytes();
    assert_flood_is_stopped(&fixture, "requests that are reset immediately", b"", 20_000, |n| {
        let stream = 2 * n + 1;
        [
            frame(HEADERS, END_HEADERS | END_STREAM, stream, &request),
            frame(RST_STREAM, 0, stream, &cancel),
        ]
        .concat()
    });
    let pathless = [header(":method", "GET"), header(":scheme", "https")].concat();
    // Each request causes a stream error, which forces the server to send the reset.
    assert_flood_is_stopped(&fixture, "requests that the server has to reset", b"", 20_000, |n| {
        let stream = 2 * n + 1;
        frame(HEADERS, END_HEADERS | END_STREAM, stream, &pathless)
    });
}

#[test]
fn stops_continuation_flood() {
    let fixture = Fixture::start();
    let prelude = frame(HEADERS, 0, 1, &request("GET", "/readyz"));
    let prelude = prelude.as_slice();
    assert_flood_is_stopped(&fixture, "continuations", prelude, 500_000, |_| {
        frame(CONTINUATION, 0, 1, &header("x-a", "b"))
    });
    assert_flood_is_stopped(&fixture, "empty continuations", prelude, 500_000, |_| {
        frame(CONTINUATION, 0, 1, b"")
    });
}

#[test]
fn stops_empty_data_flood() {
    let fixture = Fixture::start();
    let prelude = frame(HEADERS, END_HEADERS, 1, &request("POST", CONFIG_MAPS));
    assert_flood_is_stopped(&fixture, "empty data", &prelude, 2_000_000, |_| {
        frame(DATA, 0, 1, b"")
    });
    // Spread the frames over many open streams.
    let prelude: Vec<u8> = (0..100)
        .flat_map(|n| frame(HEADERS, END_HEADERS, 2 * n + 1, &request("POST", CONFIG_MAPS)))
        .collect();
    assert_flood_is_stopped(&fixture, "empty data on many streams", &prelude, 2_000_000, |n| {
        frame(DATA, 0, 2 * (n % 100) + 1, b"")
    });
}

#[test]
fn stops_ping_flood() {
    let fixture = Fixture::start();
    let mut raw = connect(&fixture);
    // The server doesn't reply to PING acknowledgements, so the client doesn't need to read.
    let pings = frame(6, 1, 0, &[0; 8]).repeat(10_000);
    assert!((0..500).any(|_| !raw.try_write(&pings)), "five million pings were accepted");
}

#[test]
fn stalled_streams_use_little_memory() {
    let fixture = Fixture::start();
    let open = |n: u32| frame(HEADERS, END_HEADERS, 2 * n + 1, &request("POST", "/readyz"));
    let streams: Vec<u8> = (0..250).flat_map(open).collect();
    let hold = |_| {
        let mut raw = connect(&fixture);
        raw.write(&streams);
        fixture.server.assert_alive("a connection");
        raw
    };
    let (_held, cost) = fixture.server.measure(|| (0..80).map(hold).collect::<Vec<_>>());
    cost.assert_peak("20,000 streams", 150);
}
