//! Tests the whole HTTP layer on an in-memory store, without sockets.

mod bodies;
mod drain;
mod identity;
mod lists;
mod paths;
mod test_env;
mod watches;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use expect_test::{Expect, expect};
use fp_http::Body;
use fp_net::ClientCert;
use http::Request;
use http_body_util::{BodyExt, Full};
use serde_json::{Value, json};
use test_env::*;
