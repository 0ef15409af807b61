//! One table of a locking query: how its rows are named, locked, and read again.
//!
//! A row of an ordinary table is named by its id, and a table that has only some rows takes the place
//! of the whole. A row of series is named by its time and tags, which become conditions.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use cluster::RowLockMode;
use datafusion::arrow::array::ArrayRef;
use datafusion::common::ScalarValue;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::sql::sqlparser::ast::{Expr, SelectItem, TableWithJoins, Value};
use futures::TryStreamExt;
use model::{TableSchema, sqlstate};
use ordinary_tables::key::row_key;
use ordinary_tables::read::Selection;
use ordinary_tables::row::{RowId, stored_rows};
use runtime::database::row_locks::{LockedRows, RowLockOptions};
use sql::ast::{STORED, number, quoted, select_from, table_as};
use sql::fragment::Fragment;
use sql::locking::claims::{LockedTable, Restriction};
use sql::statement::Statement;
use values::error::{Error, Result};
use writer::locks::naming_columns;
use writer::{TableDefinition, stale};

use crate::planning::checked::{may_hold_rows, noted};
use crate::planning::unchecked_query;
use crate::state::Session;
use crate::state::transaction::digest::Digest;
use crate::state::transaction::snapshot::ReadingNewest;

/// The most series that a condition lists.
const SERIES_MAX: usize = 200;

/// A table with the clause that locks its rows.
pub(super) struct ClaimedTable<'a> {
    session: &'a Arc<Session>,
    alias: String,
    table: Arc<TableSchema>,
    options: RowLockOptions,
}

/// A row with the key of its lock.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct RowName {
    key: Vec<u8>,
    /// Present in an ordinary table.
    id: Option<RowId>,
    /// The time and the tags of a row of series.
    values: Vec<ScalarValue>,
}

/// The steps of `claimer`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Find,
    Recheck,
    Read,
}

pub(super) fn too_many(what: String) -> Error {
    Error::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, format!("SKIP LOCKED would {what}"))
        .hint("take fewer rows at once, with LIMIT")
}

impl<'a> ClaimedTable<'a> {
    pub(super) fn new(
        session: &'a Arc<Session>,
        locked: LockedTable,
        table: Arc<TableSchema>,
    ) -> Self {
        Self { session, alias: locked.alias, table, options: session.clause_locking(locked.clause) }
    }

    /// Returns what a query selects for [`Self::names`].
    pub(super) fn naming_columns(&self) -> Vec<Expr> {
        let names = if self.table.is_series() { naming_columns(&self.table) } else { vec![STORED] };
        names.into_iter().map(|name| self.column(name)).collect()
    }

    pub(super) fn names(&self, columns: &[ArrayRef]) -> Result<Vec<RowName>> {
        if let Some(own) = self.table.ordinary() {
            let name = |id| RowName {
                key: row_key(self.table.id, own.rows, id).into(),
                id: Some(id),
                values: Vec::new(),
            };
            return Ok(stored_rows(&columns[0])?.iter().map(|row| name(row.id)).collect());
        }
        let name = |(row, key): (usize, Bytes)| {
            let values = columns.iter().map(|column| Ok(ScalarValue::try_from_array(column, row)?));
            Ok(RowName { key: key.into(), id: None, values: values.collect::<Result<_>>()? })
        };
        let keys = TableDefinition::of(&self.table)?.table().lock_keys(columns)?;
        keys.into_iter().enumerate().map(name).collect()
    }

    /// Returns false if SKIP LOCKED has met a locked row.
    pub(super) async fn lock(&self, rows: &[&RowName]) -> Result<bool> {
        let Self { session, options, .. } = *self;
        let keys: Vec<_> = rows.iter().map(|row| Bytes::copy_from_slice(&row.key)).collect();
        if may_hold_rows(&session.catalog(), session.identity(), &self.table) {
            return session.lock_rows(LockedRows::Keys(&keys), options).await;
        }
        // It waits for the writers of each row, but no writer waits for it.
        let (count, mut are_free) = (session.actor.rows.count(), true);
        for key in keys.chunks(1) {
            are_free &= session.lock_rows(LockedRows::Keys(key), options).await?;
            session.actor.rows.unlock_after(count);
        }
        Ok(are_free)
    }

    /// Adds what keeps a step to some rows.
    pub(super) fn restrict(
        &self,
        step: Step,
        rows: &[&RowName],
        restriction: &mut Restriction,
        params: &mut Vec<ScalarValue>,
    ) -> Result<()> {
        if !self.table.is_series() {
            let selection = match step {
                Step::Find => Selection::All,
                Step::Recheck => Selection::Candidates(ids(rows)),
                Step::Read if self.options.mode == RowLockMode::KeyShare => {
                    Selection::Referenced(ids(rows))
                }
                Step::Read => Selection::Claimed(ids(rows)),
            };
            restriction.tables.push((self.alias.clone(), selection.name(self.table.id)));
        } else if step != Step::Find {
            restriction.conditions.push(self.condition(rows, params)?);
        }
        Ok(())
    }

    /// Checks that locked rows are the newest ones. Appends take no locks, so COMMIT checks series again.
    ///
    /// # Errors
    /// 40001, with the reason `StaleRow`, if the query reads a snapshot and a row has changed since.
    pub(super) async fn verify(&self, rows: &[&RowName]) -> Result<()> {
        let session = self.session;
        let has_snapshot = session.fixed_view().is_some();
        let is_noted = self.table.is_series() && session.is_in_block();
        if !(has_snapshot || is_noted) || rows.is_empty() || session.fixed_now_ns().is_some() {
            return Ok(());
        }
        let (_open, mut params) = (session.open_table(self.table.id), Vec::new());
        let query = self.protected_values(rows, &mut params)?;
        let newest = {
            let _newest = ReadingNewest::begin(session);
            match is_noted {
                true => digest(noted(session, (&query, &params), false).await?).await?,
                false => digest(unchecked_query(session, &query, &params).await?).await?,
            }
        };
        if has_snapshot
            && !digest(unchecked_query(session, &query, &params).await?).await?.equals(&newest)
        {
            return Err(stale());
        }
        Ok(())
    }

    /// Returns the query of those values of some rows that the mode keeps others from changing.
    fn protected_values(
        &self,
        rows: &[&RowName],
        params: &mut Vec<ScalarValue>,
    ) -> Result<Statement> {
        let (definition, catalog) = (TableDefinition::of(&self.table)?, self.session.catalog());
        let table = definition.table();
        let columns = table.definition.columns.iter().enumerate();
        let columns = columns
            .filter(|(at, _)| self.options.mode != RowLockMode::KeyShare || table.is_in_key(*at));
        let items = columns.map(|(_, column)| self.column(&column.name)).chain([number(1)]);
        let (name, condition) = if self.table.is_series() {
            let database = catalog.database_by_id(self.table.database).ok_or_else(stale)?;
            (
                vec![quoted(&database.name), quoted(&self.table.name)].into(),
                Some(self.condition(rows, params)?),
            )
        } else {
            (Selection::Referenced(ids(rows)).name(self.table.id), None)
        };
        let from =
            TableWithJoins { relation: table_as(name, quoted(&self.alias)), joins: Vec::new() };
        Ok(select_from(from, condition, items.map(SelectItem::UnnamedExpr).collect()))
    }

    /// Returns the condition that just these rows of series meet.
    fn condition(&self, rows: &[&RowName], params: &mut Vec<ScalarValue>) -> Result<Expr> {
        let by_time = |one: &&&RowName, other: &&&RowName| one.key.cmp(&other.key);
        let Some((first, last)) = rows.iter().min_by(by_time).zip(rows.iter().max_by(by_time))
        else {
            return Ok(Expr::value(Value::Boolean(false)));
        };
        let mut parameter = |value: &ScalarValue| {
            params.push(value.clone());
            Fragment::parameter(params.len())
        };
        let names = naming_columns(&self.table).into_iter();
        let columns: Vec<_> =
            names.map(|name| Fragment::dotted([self.alias.as_str(), name])).collect();
        let mut series: HashMap<&[ScalarValue], Vec<Fragment>> = HashMap::new();
        for row in rows {
            series.entry(&row.values[1..]).or_default().push(parameter(&row.values[0]));
        }
        if series.len() > SERIES_MAX {
            return Err(too_many(format!("lock rows of more than {SERIES_MAX} series")));
        }
        let mut alternatives = Vec::new();
        for (tags, times) in series {
            let tags = columns[1..].iter().zip(tags).map(|(column, value)| match value.is_null() {
                true => column.clause("{0} IS NULL"),
                false => Fragment::fill("{0} = {1}", &[column, &parameter(value)]),
            });
            let times =
                Fragment::fill("{0} IN ({1})", &[&columns[0], &Fragment::join(", ", times)]);
            alternatives.push(Fragment::join(" AND ", tags.chain([times])));
        }
        let (first, last) = (parameter(&first.values[0]), parameter(&last.values[0]));
        let parts = [&columns[0], &first, &last, &Fragment::join(" OR ", alternatives)];
        let query =
            Fragment::fill("SELECT 1 WHERE {0} >= {1} AND {0} <= {2} AND ({3})", &parts).query()?;
        let condition = query.body.as_select().and_then(|select| select.selection.clone());
        condition.ok_or_else(|| Error::internal("the query has a condition"))
    }

    fn column(&self, name: &str) -> Expr {
        Expr::CompoundIdentifier(vec![quoted(&self.alias), quoted(name)])
    }
}

fn ids(rows: &[&RowName]) -> Arc<[RowId]> {
    rows.iter().filter_map(|row| row.id).collect::<BTreeSet<_>>().into_iter().collect()
}

async fn digest(mut rows: SendableRecordBatchStream) -> Result<Digest> {
    let mut digest = Digest::default();
    while let Some(batch) = rows.try_next().await? {
        digest.add(&batch)?;
    }
    Ok(digest)
}
