//! Applies the column lists and row filters of a slot's publications.
//!
//! The log lacks the old fields of a row. So if a filter tests fields, a changed row is deleted at
//! the subscriber in any case, and is inserted if it passes.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::sql::sqlparser::ast::Expr;
use feeds::published_parts::{check_key, tested_columns};
use meta::{Operation, Publication, PublishedPart};
use model::TableSchema;
use session::Session;
use sql::written::{read_expression, with_column_names};
use values::error::{Error, Result};

use super::keys::with_storable_keys;
use crate::change::{RowOperation, Rows, Table};
use crate::row_filter;

/// What each publication of a table asks for.
pub(super) struct TableParts(Vec<(BTreeSet<Operation>, PublishedPart)>);

/// What is sent of some rows.
pub(super) struct SentRows {
    /// Empty for all.
    pub(super) columns: Vec<String>,
    /// Each run with the index of its first row.
    pub(super) runs: Vec<(usize, Rows)>,
}

/// Tests rows as a publication does: in UTC.
pub(super) async fn passing(
    session: &Arc<Session>,
    table: &str,
    rows: &RecordBatch,
    filter: &Expr,
) -> Result<Vec<bool>> {
    // A user may have overloaded one of its functions since.
    tested_columns(session, filter)?;
    session.set("timezone", Some("UTC"))?;
    row_filter::passing(session, table, rows, filter).await
}

impl TableParts {
    pub(super) fn of<'a>(
        publications: impl Iterator<Item = &'a Publication>,
        table: &TableSchema,
        role: meta::TableRole,
    ) -> Self {
        let part = |one: &Publication| {
            (one.operations.clone(), one.part(table).cloned().unwrap_or_default())
        };
        Self(publications.filter(|one| one.sends(table, role)).map(part).collect())
    }

    pub(super) async fn choose(
        &self,
        session: &Arc<Session>,
        table: &Table,
        rows: &Rows,
    ) -> Result<SentRows> {
        let (columns, parts) = (self.columns(table)?, self.parts_for(rows.operation));
        if parts.is_empty() || rows.len() == 0 {
            return Ok(SentRows { columns, runs: Vec::new() });
        }
        if !columns.is_empty() && rows.is_new.contains(&false) {
            check_key(&table.schema, &columns)?;
        }
        let tested: Vec<_> = parts.iter().flat_map(|part| part.tested.values()).collect();
        let tests_fields =
            !table.shape.is_keyless && tested.iter().any(|name| !table.shape.key.contains(name));
        // The update of a row that has expired since lacks fields too. A subscriber without the row skips both.
        let is_missing = |name: &&String| {
            table.shape.column(name).is_some() && rows.batch.column_by_name(name).is_none()
        };
        let lacks_fields = tested.iter().any(is_missing)
            || (tests_fields && rows.operation.deletes() && table.schema.is_series());
        if lacks_fields || parts.iter().any(|part| part.filter.is_none()) {
            return Ok(SentRows { columns, runs: vec![(0, rows.clone())] });
        }
        let (batch, mut passes) =
            (with_storable_keys(&table.shape, &rows.batch)?, vec![false; rows.len()]);
        for part in parts {
            let filter = read_expression(&with_column_names(
                part.filter.as_deref().unwrap_or_default(),
                &part.tested,
            ))?;
            let more = passing(session, &table.shape.name, &batch, &filter).await?;
            passes.iter_mut().zip(more).for_each(|(passes, more)| *passes |= more);
        }
        let operations =
            passes.iter().zip(&rows.is_new).map(|(passes, is_new)| match rows.operation {
                RowOperation::Update if *passes && tests_fields => Some(RowOperation::MoveIn),
                operation if *passes => Some(operation),
                operation => (tests_fields && !is_new && !operation.deletes())
                    .then_some(RowOperation::MoveOut),
            });
        let (mut runs, mut start) = (Vec::new(), 0);
        for run in operations.collect::<Vec<_>>().chunk_by(|a, b| a == b) {
            runs.extend(
                run[0].map(|operation| (start, Rows { operation, ..rows.slice(start, run.len()) })),
            );
            start += run.len();
        }
        Ok(SentRows { columns, runs })
    }

    /// Returns the column list on which all publications must agree; an empty one for all columns.
    pub(super) fn columns(&self, table: &Table) -> Result<Vec<String>> {
        let names = || table.shape.columns.iter().map(|column| &column.name);
        let mut lists = self.0.iter().map(|(_, part)| {
            let is_whole = names().all(|name| part.columns.contains(name));
            part.columns.iter().filter(|_| !is_whole).collect::<BTreeSet<_>>()
        });
        let first = lists.next().unwrap_or_default();
        if lists.any(|other| other != first) {
            let what = format!(
                "using different column lists for table \"{}\" in different publications",
                table.shape.name
            );
            return Err(Error::unsupported(what));
        }
        Ok(first.into_iter().cloned().collect())
    }

    fn parts_for(&self, operation: RowOperation) -> Vec<&PublishedPart> {
        let publishes = |published: &BTreeSet<Operation>| match operation {
            RowOperation::Copy => true,
            RowOperation::Insert => published.contains(&Operation::Insert),
            RowOperation::Delete | RowOperation::DeleteEqual => {
                published.contains(&Operation::Delete)
            }
            RowOperation::Upsert => {
                published.contains(&Operation::Insert) || published.contains(&Operation::Update)
            }
            RowOperation::Update | RowOperation::MoveOut | RowOperation::MoveIn => {
                published.contains(&Operation::Update)
            }
        };
        self.0.iter().filter(|(published, _)| publishes(published)).map(|(_, part)| part).collect()
    }
}
