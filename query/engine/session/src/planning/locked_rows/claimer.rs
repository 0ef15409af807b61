//! Chooses and locks the rows of one query.
//!
//! 1. The query runs for the names of its first rows. They are locked in its order, until LIMIT and
//!    OFFSET have enough. SKIP LOCKED leaves out those that another transaction holds.
//! 2. It runs again over the locked rows, because their last holders may have committed since. If too
//!    few still match, step 1 goes on with further rows.
//! 3. The statement reads these rows in the place of the table, and its commit depends on them alone.
//!
//! As in PostgreSQL, a row that step 2 rejects stays locked.

use std::borrow::Cow;
use std::collections::HashSet;
use std::sync::Arc;

use datafusion::arrow::array::{AsArray, RecordBatch};
use datafusion::arrow::datatypes::Int64Type;
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast;
use futures::TryStreamExt;
use model::sqlstate;
use runtime::access::{Need, Object};
use sql::ast::{cast_to, select_values};
use sql::locking::claims::{LockingQuery, Restriction};
use sql::statement::Statement;
use values::error::{Error, Result};

use super::locked_table::{ClaimedTable, RowName, Step, too_many};
use crate::planning;
use crate::state::Session;

/// The most rows that one query locks.
const LOCKED_ROWS_MAX: usize = 10_000;
/// The most rows that step 1 looks at.
const READ_ROWS_MAX: usize = 100_000;
/// Step 1 reads so many rows more than it needs, for those that others hold.
const SPARE_ROWS: usize = 32;

/// A row of the query: a row of each locked table.
type Candidate = Vec<RowName>;

pub(super) struct Claimer<'a> {
    session: &'a Arc<Session>,
    query: Cow<'a, LockingQuery>,
    params: Vec<ScalarValue>,
    tables: Vec<ClaimedTable<'a>>,
}

impl<'a> Claimer<'a> {
    pub(super) fn new(
        session: &'a Arc<Session>,
        query: &'a LockingQuery,
        params: Vec<ScalarValue>,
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
            let Some(table) = table.filter(|table| table.ordinary().is_some() || table.is_series())
            else {
                if session.view_named(&locked.name).is_none() {
                    session.user_table(&locked.name)?;
                }
                let what =
                    format!("SKIP LOCKED of \"{}\", which is no table,", locked.name.join("."));
                return Err(Error::unsupported(what).hint("name a table after OF"));
            };
            tables.push(ClaimedTable::new(session, locked, table));
        }
        Ok(Self { session, query, params, tables })
    }

    /// Returns what keeps the query to its locked rows, and adds the parameters of that.
    pub(super) async fn claim(&self, params: &mut Vec<ScalarValue>) -> Result<Restriction> {
        if self.tables.is_empty() {
            return Ok(Restriction::default());
        }
        let (wanted, skips) = (self.rows_wanted().await?, self.query.skips());
        let (mut tried, mut claimed) = (HashSet::new(), Vec::new());
        let (mut limit, mut locked_count) = (0, 0);
        let mut spare = if skips { SPARE_ROWS } else { 0 };
        while claimed.len() < wanted {
            if limit == READ_ROWS_MAX {
                return Err(too_many(format!("read more than {READ_ROWS_MAX} rows")));
            }
            limit = (wanted.min(LOCKED_ROWS_MAX + 1) + spare).min(READ_ROWS_MAX);
            let candidates = self.rows(Step::Find, &[], limit).await?;
            let (is_whole, mut is_used_up) = (candidates.len() < limit, true);
            // A join may give the same rows of the locked tables several times.
            let (mut locked, known_count) = (HashSet::new(), claimed.len());
            for candidate in candidates {
                if claimed.len() >= wanted {
                    is_used_up = false;
                    break;
                }
                if tried.insert(candidate.clone())
                    && (!skips || self.lock(std::slice::from_ref(&candidate)).await?)
                {
                    locked_count += 1;
                    locked.insert(candidate.clone());
                }
                if locked_count > LOCKED_ROWS_MAX {
                    return Err(too_many(format!("lock more than {LOCKED_ROWS_MAX} rows")));
                }
                claimed.extend(locked.contains(&candidate).then_some(candidate));
            }
            if !locked.is_empty() {
                if !skips {
                    self.lock(&claimed[known_count..]).await?;
                }
                claimed = self.rows(Step::Recheck, &claimed, wanted.min(READ_ROWS_MAX)).await?;
            }
            if is_whole && is_used_up {
                break;
            }
            // Rows that step 2 rejects need no more room; a list that was used up does.
            if is_used_up {
                spare = spare.max(1) * 4;
            }
        }
        for (position, table) in self.tables.iter().enumerate() {
            Box::pin(table.verify(&names_at(&claimed, position))).await?;
        }
        self.restriction(Step::Read, &claimed, params)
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
            let rows = self.collect(&select_values(&counts), &self.params).await?;
            let columns = rows.iter().flat_map(RecordBatch::columns);
            numbers =
                columns.flat_map(|column| column.as_primitive::<Int64Type>().iter()).collect();
        }
        // The statement itself refuses a negative count.
        let count =
            |at: usize| numbers.get(at).copied().flatten().map(|n| usize::try_from(n).unwrap_or(0));
        Ok(count(0).unwrap_or(usize::MAX).saturating_add(count(1).unwrap_or(0)))
    }

    fn restriction(
        &self,
        step: Step,
        rows: &[Candidate],
        params: &mut Vec<ScalarValue>,
    ) -> Result<Restriction> {
        let mut restriction = Restriction::default();
        for (position, table) in self.tables.iter().enumerate() {
            table.restrict(step, &names_at(rows, position), &mut restriction, params)?;
        }
        Ok(restriction)
    }

    /// Returns the first rows that the query gives now.
    async fn rows(&self, step: Step, among: &[Candidate], limit: usize) -> Result<Vec<Candidate>> {
        let mut params = self.params.clone();
        let columns: Vec<_> = self.tables.iter().flat_map(ClaimedTable::naming_columns).collect();
        let query = self.query.rows(&self.restriction(step, among, &mut params)?, &columns, limit);
        let batches = self.collect(&query, &params).await.map_err(|error| {
            match error.sqlstate == sqlstate::UNDEFINED_COLUMN && error.hint.is_none() {
                true => error
                    .hint("a subquery with SKIP LOCKED cannot read columns of the query around it"),
                false => error,
            }
        })?;
        let mut rows = Vec::new();
        for batch in batches {
            let mut rest = &batch.columns()[batch.num_columns() - columns.len()..];
            let mut candidates = vec![Candidate::new(); batch.num_rows()];
            for table in &self.tables {
                let (own, others) = rest.split_at(table.naming_columns().len());
                candidates.iter_mut().zip(table.names(own)?).for_each(|(row, name)| row.push(name));
                rest = others;
            }
            rows.extend(candidates);
        }
        Ok(rows)
    }

    async fn collect(&self, query: &Statement, params: &[ScalarValue]) -> Result<Vec<RecordBatch>> {
        Ok(planning::query(self.session, query, params).await?.try_collect().await?)
    }

    /// Returns false if SKIP LOCKED has met a locked row.
    async fn lock(&self, rows: &[Candidate]) -> Result<bool> {
        for (position, table) in self.tables.iter().enumerate() {
            if !table.lock(&names_at(rows, position)).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Returns the distinct rows that one table has among some candidates, in their order.
fn names_at(rows: &[Candidate], position: usize) -> Vec<&RowName> {
    let mut seen = HashSet::new();
    rows.iter().map(|row| &row[position]).filter(|name| seen.insert(*name)).collect()
}
