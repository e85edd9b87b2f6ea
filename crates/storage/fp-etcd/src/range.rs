//! The `Range` call: selects, filters and sorts rows.

use std::cmp::Ordering;

use fp_base::Revision;
use fp_store::{Error, Row};

use crate::bounds::Bounds;
use crate::compact_key::{key_value, version};
use crate::proto::{RangeRequest, RangeResponse, SortOrder, SortTarget};
use crate::status::{GrpcStatus, SORT_OPTION};
use crate::view::TxnView;

/// Validates a request without accessing the store.
pub fn check(request: &RangeRequest) -> Result<(), GrpcStatus> {
    Bounds::new(&request.key, &request.range_end)?;
    let known = SortOrder::try_from(request.sort_order).is_ok()
        && SortTarget::try_from(request.sort_target).is_ok();
    if known { Ok(()) } else { Err(SORT_OPTION) }
}

/// Runs a range request. The caller fills in the response header.
pub async fn range(view: &mut TxnView<'_>, request: &RangeRequest) -> Result<RangeResponse, Error> {
    let bounds = Bounds::new(&request.key, &request.range_end).expect("the request was validated");
    let mut past;
    let view = match request.revision {
        ..=0 => view,
        at if Revision(at) > view.at => {
            return Err(Error::Future { requested: Revision(at), newest: view.at });
        }
        at => {
            past = view.at_revision(Revision(at));
            if bounds.is_empty() {
                past.check_not_compacted().await?;
            }
            &mut past
        }
    };
    if request.count_only {
        let count = view.count(&bounds).await?.cast_signed();
        return Ok(RangeResponse { count, ..RangeResponse::default() });
    }
    let plain = is_plain(request);
    let limit = usize::try_from(request.limit).unwrap_or(0);
    // Fetch one extra row to find out whether there are more.
    let fetch_limit = if plain && limit > 0 { limit.saturating_add(1) } else { 0 };
    let found = view.find(&bounds, fetch_limit).await?;
    let (mut rows, count) = (found.rows, found.n_keys.cast_signed());
    if !plain {
        rows.retain(|row| matches_filters(request, row));
        sort(request, &mut rows);
    }
    let more = limit > 0 && rows.len() > limit;
    if more {
        rows.truncate(limit);
    }
    let mut kvs: Vec<_> = rows.into_iter().map(key_value).collect();
    if request.keys_only {
        kvs.iter_mut().for_each(|kv| kv.value.clear());
    }
    Ok(RangeResponse { header: None, kvs, more, count })
}

/// Returns whether the request has no filters and uses ascending key order.
fn is_plain(request: &RangeRequest) -> bool {
    let filters = [
        request.min_mod_revision,
        request.max_mod_revision,
        request.min_create_revision,
        request.max_create_revision,
    ];
    filters == [0; 4]
        && request.sort_target == SortTarget::Key as i32
        && request.sort_order != SortOrder::Descend as i32
}

fn matches_filters(request: &RangeRequest, row: &Row) -> bool {
    let within =
        |value: i64, min: i64, max: i64| (min == 0 || value >= min) && (max == 0 || value <= max);
    within(row.revision.0, request.min_mod_revision, request.max_mod_revision)
        && within(row.created.0, request.min_create_revision, request.max_create_revision)
}

/// Sorts the rows. As in etcd, the order defaults to ascending.
fn sort(request: &RangeRequest, rows: &mut [Row]) {
    let by = |a: &Row, b: &Row| -> Ordering {
        match request.sort_target() {
            SortTarget::Key => a.key.cmp(&b.key),
            SortTarget::Version => version(a).cmp(&version(b)),
            SortTarget::Create => a.created.cmp(&b.created),
            SortTarget::Mod => a.revision.cmp(&b.revision),
            SortTarget::Value => a.value.cmp(&b.value),
        }
    };
    if request.sort_order() == SortOrder::Descend {
        rows.sort_by(|a, b| by(b, a));
    } else {
        rows.sort_by(by);
    }
}
