//! The statements of a compaction step.

use fp_base::Revision;

use super::error::CommitError;
use super::finish::classify_commit_error;
use crate::compact::{SAVE_MARK, STEP_ROWS};
use crate::expiry::wall_ms;
use crate::postgres::session::Session;
use crate::postgres::sql::Sql;

/// Compacts one step towards `target` and returns the new compact revision. Like kine, it uses the
/// compact row to detect concurrent compactions.
pub(super) async fn compact_step(
    session: &Session,
    target: i64,
    unsaved_mark: Option<Revision>,
) -> Result<i64, CommitError> {
    let client = &session.client;
    if let Some(mark) = unsaved_mark {
        client.execute(SAVE_MARK, &[&mark.0, &wall_ms()]).await?;
    }
    client.batch_execute("BEGIN ISOLATION LEVEL READ COMMITTED").await?;
    client.query(session.sql(Sql::Lock), &[]).await?;
    let from: i64 = client.query_one(session.sql(Sql::Compacted), &[]).await?.get(0);
    if from >= target {
        client.batch_execute("ROLLBACK").await?;
        return Ok(from);
    }
    let page =
        client.query_one(session.sql(Sql::CompactStep), &[&from, &target, &STEP_ROWS]).await?;
    let (n_rows, last): (i64, Option<i64>) = (page.get(0), page.get(1));
    let reached = last.filter(|_| n_rows == STEP_ROWS).unwrap_or(target);
    let moved = client.execute(session.sql(Sql::SetCompacted), &[&from, &reached]).await?;
    if moved == 0 {
        // Another server compacted in the meantime. The next step starts from its revision.
        client.batch_execute("ROLLBACK").await?;
        return Ok(from);
    }
    client.execute(session.sql(Sql::DeleteSpans), &[&reached]).await?;
    if reached == target {
        client.execute(session.sql(Sql::DeleteLeased), &[]).await?;
    }
    client.batch_execute("COMMIT").await.map_err(|e| classify_commit_error(&e))?;
    Ok(reached)
}
