// A write load generator that uses node:http2. See tests/rolls/src/writers.rs.

import { readFileSync } from "node:fs";
import { connect } from "node:http2";
import { setTimeout as sleep } from "node:timers/promises";

const env = process.env;
const url = new URL(env.URL);
let session;
let stopped = false;
process.stdin.on("end", () => (stopped = true)).resume();

// Resolves to an error message, or "" on success. Reconnects if needed, because Node closes the
// session when it receives a GOAWAY.
function post() {
  if (!session || session.closed || session.destroyed) {
    session = connect(url.origin, { ca: readFileSync(env.CA) }).on("error", () => {});
  }
  return new Promise((resolve) => {
    let status;
    session
      .request({
        ":method": "POST",
        ":path": url.pathname,
        authorization: `Bearer ${env.TOKEN}`,
        "content-type": "application/json",
      })
      .on("response", (headers) => (status = headers[":status"]))
      .on("error", (error) => resolve(error.message))
      .on("close", () => resolve(status === 201 ? "" : `status ${status}`))
      .resume()
      .end(env.BODY);
  });
}

async function lane() {
  while (!stopped) {
    const at = Date.now() * 1000;
    const error = await post().catch(String);
    console.log(JSON.stringify({ at, us: Date.now() * 1000 - at, error }));
    await sleep(Number(env.PAUSE_MS));
  }
}

await Promise.all(Array.from({ length: Number(env.LANES) }, lane));
session.close();
