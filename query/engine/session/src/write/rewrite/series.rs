//! The side of a rewrite whose new table is a plain series table, with a new key or type.
//!
//! Its key merges equal rows without an error. So the rows of each range are counted in the copy.

use std::sync::Arc;

use datafusion::arrow::array::AsArray;
use datafusion::arrow::datatypes::Int64Type;
use datafusion::arrow::record_batch::RecordBatch;
use futures::TryStreamExt;
use model::{TableSchema, TimeRange};
use sql::fragment::Fragment;
use values::error::{Error, Result};

use super::{Rewrite, rows_within};
use crate::planning;
use crate::state::Session;
use crate::write::change::converted;
use crate::write::expired::stamped;
use crate::write::ordinary::check_points;
use crate::write::points::{self, Target, WriteContext};
use catalog::deferred::catalog_conflict;

impl Rewrite<'_> {
    /// Adds rows with all columns of a copy to the open transaction.
    pub(super) async fn store_points(
        &self,
        session: &Arc<Session>,
        copy: &TableSchema,
        rows: &RecordBatch,
    ) -> Result<()> {
        let dropped = || catalog_conflict("the database was dropped");
        let database =
            session.catalog().database_by_id(copy.database).cloned().ok_or_else(dropped)?;
        let target = Target::new(database, Arc::new(copy.clone()), &[], WriteContext::of(session))?;
        // No clock: a row that has expired since it was read is no error.
        let mut points = target.points(&converted(&target, rows.columns())?, i64::MIN)?;
        if !self.using.is_empty() {
            let mut checked = TableSchema { rules: self.new.rules.clone(), ..copy.clone() };
            checked.rules.checks.retain(|check| !check.is_unvalidated);
            // A lossy codec must not add to the deviation of stored values.
            checked.columns.iter_mut().for_each(|column| column.codec = model::Codec::Default);
            points.iter_mut().try_for_each(|points| points::admit(&checked, points))?;
            check_points(session, &checked, &points).await?;
        }
        points::store(session.database(), &target, stamped(session, &target, points)).await
    }

    /// Refuses a copy that has merged some of the rows that were `read` within some times.
    pub async fn check_keys(
        &self,
        session: &Arc<Session>,
        copy: &TableSchema,
        ranges: &[TimeRange],
        read: usize,
    ) -> Result<()> {
        let converts_tag = self.new.tags().any(|tag| self.using.converts(tag.id));
        if copy.hypertable().is_some() || (self.old.keyless == copy.keyless && !converts_tag) {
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
        let name = copy.key_name.clone().unwrap_or_else(|| format!("{}_pkey", self.new.name));
        let message = format!("could not create unique index \"{name}\": a key is duplicated");
        let duplicate = Error::new(model::sqlstate::UNIQUE_VIOLATION, message);
        if converts_tag {
            return Err(duplicate.hint("convert different values of the tag to different ones"));
        }
        for times in ranges {
            if count(session, self.old, *times, &grouped).await?.is_some() {
                return Err(duplicate.hint(format!("{grouped} finds it")));
            }
        }
        match session
            .catalog()
            .database_by_id(copy.database)
            .map(|database| database.expires_rows())
        {
            // Rows have expired since they were read.
            Some(true) => Ok(()),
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
