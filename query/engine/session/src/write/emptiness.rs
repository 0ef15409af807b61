//! Tells whether a table has rows.

use std::sync::Arc;

use futures::TryStreamExt;
use sql::fragment::Fragment;
use values::error::Result;

use crate::planning;
use crate::state::Session;
use crate::state::transaction::checks::ReadingLeaders;

/// Returns whether a table has a row.
pub async fn has_rows(session: &Arc<Session>, name: &[String]) -> Result<bool> {
    let any = Fragment::dotted(name).clause("SELECT 1 FROM {0} LIMIT 1").statement()?;
    let _leaders = ReadingLeaders::begin(session);
    let rows = planning::query(session, &any, &[]).await?;
    Ok(rows.try_fold(false, |found, rows| async move { Ok(found || rows.num_rows() > 0) }).await?)
}
