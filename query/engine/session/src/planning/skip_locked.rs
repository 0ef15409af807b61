//! SKIP LOCKED: the rows of such a query are chosen and locked before its statement runs.
//!
//! 1. The query runs for the ids of its first rows. Each is locked unless another transaction holds it, until LIMIT and
//!    OFFSET have enough.
//! 2. It runs again over the locked rows, because their last holders may have committed since. If too few still match,
//!    step 1 goes on with further rows.
//! 3. The statement reads these rows in the place of the table, and its commit depends on them alone.
//!
//! As in PostgreSQL, a row that step 2 rejects stays locked.
//! FOR UPDATE with LIMIT or NOWAIT takes the same steps, but waits or fails in step 1.

use std::borrow::Cow;
use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use analyzer::Dialect;
use cluster::LockMode;
use datafusion::arrow::array::{AsArray, RecordBatch};
use datafusion::arrow::datatypes::Int64Type;
use datafusion::common::ScalarValue;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::sql::sqlparser::ast;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use model::TableSchema;
use model::sqlstate;
use ordinary_tables::key::row_key;
use ordinary_tables::read::{Locker, Selection};
use ordinary_tables::row::{RowId, stored_rows};
use runtime::access::{Need, Object};
use sql::ast::{STORED, cast_to, of_query, select_values};
use sql::locking::skip::{LockedTable, Replacement, SkippingQuery, resolve_first};
use sql::statement::Statement;
use values::error::{Error, Result};

use crate::planning;
use crate::state::Session;
use crate::state::notice::Notice;

/// The most rows that one query locks.
const LOCKED_ROWS_MAX: usize = 10_000;
/// The most rows that step 1 looks at.
const READ_ROWS_MAX: usize = 100_000;
/// Step 1 reads so many rows more than it needs, for those that others hold.
const SPARE_ROWS: usize = 32;

/// A row of the query: the id of a row of each locked table.
type Candidate = Vec<RowId>;

/// Runs a query that has SKIP LOCKED, in itself or in a subquery.
pub(super) fn query<'a>(
    session: &'a Arc<Session>,
    query: &'a ast::Query,
    params: &'a [ScalarValue],
) -> BoxFuture<'a, Result<SendableRecordBatchStream>> {
    Box::pin(async move {
        if session.is_in_block() {
            session.start_row_changes();
            return claim_and_run(session, query, params).await;
        }
        let _locks = StatementLocks(session, session.actor.owner.rows_count());
        claim_and_run(session, query, params).await
    })
}

/// Locks the rows that a query with FOR UPDATE, and LIMIT or NOWAIT, returns. Returns the query over
/// these rows alone, or `None` if its scans must choose the rows to lock.
pub(super) async fn claim_waiting(
    session: &Arc<Session>,
    statement: &Statement,
    params: &[ScalarValue],
    locker: &Locker,
) -> Result<Option<Statement>> {
    let Some(query) = SkippingQuery::waiting(statement) else { return Ok(None) };
    let Ok(claimer) = Claimer::new(session, &query, params) else { return Ok(None) };
    session.start_row_changes();
    let claimer = Claimer { locker: Some(locker), ..claimer };
    let tables = match Box::pin(claimer.claim()).await {
        Err(error) if needs_own_tables(&error) => return Ok(None),
        claimed => claimed?,
    };
    Ok(query.over(&tables, &|call| {
        let name = sql::ast::parts(&call.name).unwrap_or_default();
        !(name.last().is_some_and(|name| catalog::views::returns_set(name))
            || session.routines_named(&name).iter().any(|(_, routine)| routine.returns_set))
    }))
}

/// Returns whether a query may have failed only because its tables were replaced: by a missing
/// feature, a name or a limit.
pub(super) fn needs_own_tables(error: &Error) -> bool {
    ["0A", "42", "54"].iter().any(|class| error.sqlstate.starts_with(class))
}

/// Outside of a transaction: releases the rows that were locked after the first so many, when it is dropped.
struct StatementLocks<'a>(&'a Session, usize);

impl Drop for StatementLocks<'_> {
    fn drop(&mut self) {
        self.0.actor.owner.unlock_rows_after(self.1);
    }
}

async fn claim_and_run(
    session: &Arc<Session>,
    query: &ast::Query,
    params: &[ScalarValue],
) -> Result<SendableRecordBatchStream> {
    let mut statement = Box::new(query.clone());
    // Each reader of the WITH query of an UPDATE has a copy of it, and all must get the same rows.
    let mut done: Vec<(SkippingQuery, Vec<Replacement>)> = Vec::new();
    while let Some(skipping) = SkippingQuery::first(&statement) {
        if skipping.keeps_ties() {
            return Err(Error::syntax("SKIP LOCKED and WITH TIES options cannot be used together"));
        }
        let replacements = match done.iter().find(|(known, _)| *known == skipping) {
            Some((_, replacements)) => replacements.clone(),
            None => {
                let is_optional =
                    session.dialect() == Dialect::Cnosdb && skipping.is_within(&statement);
                claim(session, &skipping, params, is_optional).await?
            }
        };
        resolve_first(&mut statement, &replacements);
        done.push((skipping, replacements));
    }
    planning::query(session, &of_query(statement), params).await
}

/// Locks the rows of a query. If that `is_optional` and impossible, it only warns: 0.2.0 ran such subqueries.
async fn claim(
    session: &Arc<Session>,
    query: &SkippingQuery,
    params: &[ScalarValue],
    is_optional: bool,
) -> Result<Vec<Replacement>> {
    // A name that is unknown here may be one of the query around it. If not, the statement itself fails.
    let obstacles = ["0A000", sqlstate::UNDEFINED_COLUMN, sqlstate::UNDEFINED_TABLE];
    let claimed = async { Claimer::new(session, query, params)?.claim().await }.await;
    match claimed {
        Err(error) if is_optional && obstacles.contains(&error.sqlstate) => {
            let message = "SKIP LOCKED skips no rows in this subquery: it must read plain rows of ordinary tables, \
                           and no columns of the query around it";
            session.notice(Notice::warning("01000", message));
            Ok(Vec::new())
        }
        other => other,
    }
}

/// Chooses and locks the rows of one query.
struct Claimer<'a> {
    session: &'a Arc<Session>,
    query: Cow<'a, SkippingQuery>,
    params: &'a [ScalarValue],
    tables: Vec<(LockedTable, Arc<TableSchema>)>,
    /// Present if it waits for the rows that others hold, instead of skipping them.
    locker: Option<&'a Locker>,
}

impl<'a> Claimer<'a> {
    fn new(
        session: &'a Arc<Session>,
        query: &'a SkippingQuery,
        params: &'a [ScalarValue],
    ) -> Result<Self> {
        session.refuse_aggregates(&query.select()?.projection, "SKIP LOCKED").map_err(|_| {
            Error::new("0A000", "SKIP LOCKED is not allowed with aggregate or window functions")
        })?;
        let (mut tables, mut query) = (Vec::new(), Cow::Borrowed(query));
        for locked in query.tables()? {
            // No other session sees a temporary table.
            if session.is_temporary(&locked.name) && session.view_named(&locked.name).is_none() {
                continue;
            }
            let table = session.relation_named(&locked.name);
            let table = match table {
                Some(partition) if partition.is_partition() => {
                    let catalog = session.catalog();
                    query.to_mut().narrow(
                        &locked.alias,
                        &crate::partitions::rows_of(&catalog, &partition)?,
                    )?;
                    let parent = crate::partitions::parent_of(&catalog, &partition)?;
                    session.check(Need::Hold(
                        Object::table(parent.database, parent.id),
                        meta::Privileges::UPDATE,
                    ))?;
                    Some(Arc::clone(parent))
                }
                other => other,
            };
            let is_known = table.as_ref().is_some_and(|table| table.is_series());
            let Some(table) = table.filter(|table| table.ordinary().is_some()) else {
                if !is_known && session.view_named(&locked.name).is_none() {
                    session.user_table(&locked.name)?;
                }
                let what = format!(
                    "SKIP LOCKED of \"{}\", which is no ordinary table,",
                    locked.name.join(".")
                );
                let hint = "only rows of ordinary tables are locked: name one after OF, or leave it out and retry after 40001";
                return Err(Error::unsupported(what).hint(hint));
            };
            tables.push((locked, table));
        }
        Ok(Self { session, query, params, tables, locker: None })
    }

    /// Returns the tables that the query reads from now on.
    async fn claim(&self) -> Result<Vec<Replacement>> {
        if self.tables.is_empty() {
            return Ok(Vec::new());
        }
        let wanted = self.rows_wanted().await?;
        let (mut tried, mut claimed) = (HashSet::new(), Vec::new());
        let (mut limit, mut locked_count) = (0, 0);
        let mut spare = if self.locker.is_some() { 0 } else { SPARE_ROWS };
        while claimed.len() < wanted {
            if limit == READ_ROWS_MAX {
                return Err(too_many(format!("read more than {READ_ROWS_MAX} rows")));
            }
            limit = (wanted.min(LOCKED_ROWS_MAX) + spare).min(READ_ROWS_MAX);
            let candidates = self.rows(&self.names(&[], |_| Selection::All), limit).await?;
            let (is_whole, mut is_used_up) = (candidates.len() < limit, true);
            // A join may give the same rows of the locked tables several times.
            let mut locked = HashSet::new();
            for candidate in candidates {
                if claimed.len() >= wanted {
                    is_used_up = false;
                    break;
                }
                if tried.insert(candidate.clone()) && self.try_lock(&candidate).await? {
                    locked_count += 1;
                    locked.insert(candidate.clone());
                }
                if locked_count > LOCKED_ROWS_MAX {
                    return Err(too_many(format!("lock more than {LOCKED_ROWS_MAX} rows")));
                }
                claimed.extend(locked.contains(&candidate).then_some(candidate));
            }
            if !locked.is_empty() {
                let names = self.names(&claimed, Selection::Candidates);
                claimed = self.rows(&names, wanted.min(READ_ROWS_MAX)).await?;
            }
            if is_whole && is_used_up {
                break;
            }
            // Rows that step 2 rejects need no more room; a list that was used up does.
            if is_used_up {
                spare = spare.max(1) * 4;
            }
        }
        Ok(self.names(&claimed, Selection::Claimed))
    }

    /// Returns the sum of LIMIT and OFFSET.
    async fn rows_wanted(&self) -> Result<usize> {
        let counts = self.query.limit_and_offset();
        let literal = |count: &ast::Expr| match count {
            ast::Expr::Value(value) if value.value == ast::Value::Null => Some(None),
            other => other.to_string().parse::<i64>().ok().map(Some),
        };
        let mut numbers = Vec::from_iter(counts.iter().map_while(literal));
        if numbers.len() < counts.len() {
            let counts = counts.map(|count| cast_to(count, ast::DataType::BigInt(None)));
            let rows = self.collect(&select_values(&counts)).await?;
            let columns = rows.iter().flat_map(RecordBatch::columns);
            numbers =
                columns.flat_map(|column| column.as_primitive::<Int64Type>().iter()).collect();
        }
        // The statement itself refuses a negative count.
        let count =
            |at: usize| numbers.get(at).copied().flatten().map(|n| usize::try_from(n).unwrap_or(0));
        Ok(count(0).unwrap_or(usize::MAX).saturating_add(count(1).unwrap_or(0)))
    }

    /// Names, for each locked table, its rows among some candidates.
    fn names(&self, rows: &[Candidate], select: fn(Arc<[RowId]>) -> Selection) -> Vec<Replacement> {
        let name = |(at, (locked, table)): (usize, &(LockedTable, Arc<TableSchema>))| {
            let ids: BTreeSet<RowId> = rows.iter().map(|row| row[at]).collect();
            (locked.alias.clone(), select(ids.into_iter().collect()).name(table.id))
        };
        self.tables.iter().enumerate().map(name).collect()
    }

    /// Returns the first rows that the query gives out of these tables, as they are now.
    async fn rows(&self, tables: &[Replacement], limit: usize) -> Result<Vec<Candidate>> {
        let batches = self.collect(&self.query.rows(tables, STORED, limit)).await.map_err(
            |error| match error.sqlstate == sqlstate::UNDEFINED_COLUMN && error.hint.is_none() {
                true => error
                    .hint("a subquery with SKIP LOCKED cannot read columns of the query around it"),
                false => error,
            },
        )?;
        let mut rows = Vec::new();
        for batch in batches {
            let columns = batch.columns()[batch.num_columns() - tables.len()..].iter();
            let columns = columns.map(stored_rows).collect::<Result<Vec<_>>>()?;
            let row =
                |row: usize| columns.iter().map(|column| column[row].id).collect::<Candidate>();
            rows.extend((0..batch.num_rows()).map(row));
        }
        Ok(rows)
    }

    async fn collect(&self, query: &Statement) -> Result<Vec<RecordBatch>> {
        Ok(planning::query(self.session, query, self.params).await?.try_collect().await?)
    }

    async fn try_lock(&self, candidate: &[RowId]) -> Result<bool> {
        for ((locked, table), id) in self.tables.iter().zip(candidate) {
            let rows = table
                .ordinary()
                .ok_or_else(|| Error::internal("only ordinary tables are locked"))?
                .rows;
            if let Some(locker) = self.locker {
                locker.0(table, vec![row_key(table.id, rows, *id)]).await?;
                continue;
            }
            let mode = if locked.is_exclusive { LockMode::Exclusive } else { LockMode::Shared };
            let (session, owner) = (self.session, &self.session.actor.owner);
            let count = owner.rows_count();
            if !owner.try_lock_row(&row_key(table.id, rows, *id), mode).await? {
                return Ok(false);
            }
            if !planning::checked::may_hold_rows(&session.catalog(), session.identity(), table) {
                owner.unlock_rows_after(count);
            }
        }
        Ok(true)
    }
}

fn too_many(what: String) -> Error {
    Error::new("54000", format!("SKIP LOCKED would {what}"))
        .hint("take fewer rows at once, with LIMIT")
}
