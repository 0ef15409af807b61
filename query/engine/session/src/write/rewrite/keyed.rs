//! The side of a rewrite whose new table is a series table with a key, as after ADD PRIMARY KEY.
//!
//! Such a table merges rows with equal keys without an error. So the rows of each range are counted in the copy.

use std::sync::Arc;

use datafusion::arrow::array::AsArray;
use datafusion::arrow::datatypes::Int64Type;
use datafusion::arrow::record_batch::RecordBatch;
use futures::TryStreamExt;
use model::time::Span;
use model::{TableSchema, TimeRange};
use sql::fragment::Fragment;
use values::error::{Error, Result};

use super::{Rewrite, rows_within};
use crate::planning;
use crate::state::Session;
use crate::write::change::converted;
use crate::write::points::{self, Target, WriteContext};
use catalog::deferred::catalog_conflict;

/// Adds rows with all columns of a copy to the open transaction.
pub(super) async fn store(session: &Session, copy: &TableSchema, rows: &RecordBatch) -> Result<()> {
    let dropped = || catalog_conflict("the database was dropped");
    let database = session.catalog().database_by_id(copy.database).cloned().ok_or_else(dropped)?;
    let target = Target::new(database, Arc::new(copy.clone()), &[], WriteContext::of(session))?;
    // No clock: a row that has expired since it was read is no error.
    let points = target.points(&converted(&target, rows.columns())?, i64::MIN)?;
    points::store(session.database(), &target, points).await
}

impl Rewrite<'_> {
    /// Refuses a copy that has merged some of the rows that were `read` within some times.
    pub async fn check_keys(
        &self,
        session: &Arc<Session>,
        copy: &TableSchema,
        ranges: &[TimeRange],
        read: usize,
    ) -> Result<()> {
        if copy.hypertable().is_some() {
            return Ok(());
        }
        let mut stored = 0;
        for times in ranges {
            stored += count(session, copy, *times, &Fragment::sql("")).await?.unwrap_or(0);
        }
        if stored == read as i64 {
            return Ok(());
        }
        let key = copy.tags().map(|tag| tag.name.as_str()).chain([copy.time_name()]);
        let grouped = Fragment::names(key).clause("GROUP BY {0} HAVING count(*) > 1");
        for times in ranges {
            if count(session, self.old, *times, &grouped).await?.is_some() {
                let name =
                    copy.key_name.clone().unwrap_or_else(|| format!("{}_pkey", self.new.name));
                let message =
                    format!("could not create unique index \"{name}\": a key is duplicated");
                return Err(Error::new("23505", message).hint(format!("{grouped} finds it")));
            }
        }
        match session.catalog().database_by_id(copy.database).map(|database| database.options.ttl) {
            // Rows have expired since they were read.
            Some(Span::Ns(_)) => Ok(()),
            _ => Err(catalog_conflict(format!("the rows of \"{}\" have changed", self.new.name))),
        }
    }
}

/// Returns the number of rows within some times; with `groups`, that of the first group.
async fn count(
    session: &Arc<Session>,
    table: &TableSchema,
    times: TimeRange,
    groups: &Fragment,
) -> Result<Option<i64>> {
    let (from, params) = rows_within(session, table, times)?;
    let query = Fragment::fill("SELECT count(*) FROM {0} {1}", &[&from, groups]).statement()?;
    let mut batches = planning::query(session, &query, &params).await?;
    while let Some(batch) = batches.try_next().await? {
        if let Some(count) = batch.column(0).as_primitive::<Int64Type>().values().first() {
            return Ok(Some(*count));
        }
    }
    Ok(None)
}
