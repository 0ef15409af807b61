//! Checks the rows of a write against policies, and against the CHECK OPTION of views.
//!
//! As in PostgreSQL, policies see a row after its BEFORE triggers and before its constraints, and
//! views see it after those. A condition that is NULL refuses the row.

use std::collections::HashSet;
use std::slice;

use datafusion::arrow::record_batch::RecordBatch;
use values::error::{Error, Result};

use crate::batch::Parameters;
use crate::bound::{BoundWrite, Projection};
use crate::{Context, Table, take_rows};

/// A condition over the rows of a table, and what a row that fails it gets.
pub struct RowRule {
    pub condition: Projection,
    pub sqlstate: &'static str,
    pub message: String,
}

/// The conditions of one statement.
#[derive(Default)]
pub struct RowRules {
    pub inserted: Vec<RowRule>,
    /// For the new values of a row.
    pub updated: Vec<RowRule>,
    /// For a stored row that is about to be updated, but that no policy has filtered: one that
    /// MERGE has matched, or one whose key a new row has.
    pub overwritten: Vec<RowRule>,
    /// For a row that MERGE deletes.
    pub deleted: Vec<RowRule>,
    /// For all new values.
    pub of_views: Vec<RowRule>,
}

/// Selects one list of [`RowRules`].
type Selector = fn(&RowRules) -> &[RowRule];

/// Checks new rows of a table without a key, which are stored without the writer.
///
/// # Errors
/// 42501 of a policy, 44000 of a view.
pub async fn check_appended(
    ctx: &Context<'_>,
    write: &BoundWrite,
    rows: &RecordBatch,
) -> Result<()> {
    let table = write.target.table()?;
    let rows = table.batch(rows.columns().to_vec(), rows.num_rows())?;
    ctx.check_rules(&table, |rules| &rules.inserted, &rows).await?;
    ctx.check_rules(&table, |rules| &rules.of_views, &rows).await
}

impl Context<'_> {
    /// Reports the first row that fails one of some rules.
    pub(super) async fn check_rules(
        &self,
        table: &Table<'_>,
        select: Selector,
        rows: &RecordBatch,
    ) -> Result<()> {
        let Some(rules) = table.rules.filter(|_| rows.num_rows() > 0) else { return Ok(()) };
        let (mut rows, mut failed) = (rows.clone(), None);
        for rule in select(rules) {
            let holds =
                Box::pin(self.test(&rule.condition, slice::from_ref(&rows), Parameters::NONE))
                    .await?;
            if let Some(row) = holds.iter().position(|value| value != Some(true)) {
                (rows, failed) = (rows.slice(0, row), Some(rule));
                if row == 0 {
                    break;
                }
            }
        }
        failed.map_or(Ok(()), |rule| Err(Error::new(rule.sqlstate, rule.message.clone())))
    }

    /// Treats new rows of series that take the place of stored ones as updates of those.
    pub(super) async fn check_overwritten(
        &self,
        table: &Table<'_>,
        rows: &RecordBatch,
    ) -> Result<()> {
        if table.rules.is_none_or(|rules| rules.overwritten.is_empty()) {
            return Ok(());
        }
        for index in table.unique_indexes() {
            let stored = self.series.find(table.schema, &table.key_columns(index), rows).await?;
            let old = self.keys(table, index, &stored).await?;
            let new = self.keys(table, index, rows).await?;
            let (old_keys, new_keys): (HashSet<_>, HashSet<_>) = (
                (0..stored.num_rows())
                    .filter_map(|row| old.unique(row))
                    .map(|key| &key[..])
                    .collect(),
                (0..rows.num_rows())
                    .filter_map(|row| new.unique(row))
                    .map(|key| &key[..])
                    .collect(),
            );
            let is_met =
                |row: &usize| old.unique(*row).is_some_and(|key| new_keys.contains(&key[..]));
            let met = take_rows(&stored, (0..stored.num_rows()).filter(is_met))?;
            let meets =
                |row: &usize| new.unique(*row).is_some_and(|key| old_keys.contains(&key[..]));
            let meeting = take_rows(rows, (0..rows.num_rows()).filter(meets))?;
            self.check_rules(table, |rules| &rules.overwritten, &met).await?;
            self.check_rules(table, |rules| &rules.updated, &meeting).await?;
        }
        Ok(())
    }
}
