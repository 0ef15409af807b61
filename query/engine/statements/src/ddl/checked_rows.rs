//! Queries of a series table on which a change of its definition relies.
//!
//! Invariant: COMMIT fails if the rows of such a query are others by then.

use std::sync::Arc;

use datafusion::execution::SendableRecordBatchStream;
use futures::TryStreamExt;
use model::TableSchema;
use session::state::hidden_rows::ReadingExpired;
use session::state::transaction::checks::ReadingLeaders;
use session::{Session, planning};
use sql::statement::Statement;
use values::error::Result;

use super::replacement::name_of;

/// Runs such a query.
pub(super) async fn checked_rows(
    session: &Arc<Session>,
    table: &TableSchema,
    query: &Statement,
) -> Result<SendableRecordBatchStream> {
    match session.database().catalog().table_by_id(table.id) {
        Some(_) => Box::pin(planning::checked::noted(session, (query, &[]), true)).await,
        // This transaction has created it, so nobody else can write to it.
        None => planning::query(session, query, &[]).await,
    }
}

/// Counts the rows of such a query.
pub(super) async fn count_checked(
    session: &Arc<Session>,
    table: &TableSchema,
    query: &Statement,
) -> Result<usize> {
    let _leaders = ReadingLeaders::begin(session);
    let rows = checked_rows(session, table, query).await?;
    Ok(rows.try_fold(0, |count, batch| async move { Ok(count + batch.num_rows()) }).await?)
}

/// Returns whether a table has no row, not even one that the TTL hides.
pub(crate) async fn is_empty(session: &Arc<Session>, table: &TableSchema) -> Result<bool> {
    session.leave_snapshot();
    let _hidden = ReadingExpired::begin(session);
    let any = name_of(session, table)?.clause("SELECT 1 FROM {0} LIMIT 1").statement()?;
    Ok(count_checked(session, table, &any).await? == 0)
}
