//! Queries with locking clauses: their rows are chosen and locked before their statement runs.
//!
//! `claimer` has the steps. Where they cannot be taken, as through a view, the scans of ordinary
//! tables lock what they read (`checked`), and series are locked as a whole.

mod claimer;
mod locked_table;

use std::sync::Arc;

use datafusion::common::ScalarValue;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::sql::sqlparser::ast;
use futures::future::BoxFuture;
use model::{TableLockMode, TableSchema, TimeRange};
use runtime::database::row_locks::LockedRows;
use sql::ast::{of_query, select_all};
use sql::locking::claims::{Clauses, LockingQuery, Restriction, resolve_first, skips_locked};
use sql::locking::{LockingClause, locked_relations, tree};
use sql::statement::Statement;
use values::error::{Error, Result};
use writer::locks::series_span;

use self::claimer::Claimer;
use crate::planning::checked::may_hold_rows;
use crate::planning::{self, unclaimed_query};
use crate::state::Session;
use crate::state::row_locks::StatementRows;
use crate::state::table_locks::LockPurpose;
use crate::state::transaction::checks::ReadingLeaders;
use crate::state::transaction::compound::tables_read;

/// Runs a query that has a locking clause, in itself or in a subquery.
pub(super) fn query<'a>(
    session: &'a Arc<Session>,
    statement: &'a Statement,
    params: &'a [ScalarValue],
) -> BoxFuture<'a, Result<SendableRecordBatchStream>> {
    Box::pin(async move {
        let marked = planning::restrictions::with_marks_of_locks(session, statement);
        let statement = marked.as_ref().unwrap_or(statement);
        let query = tree(statement).ok_or_else(|| Error::internal("a query was expected"))?;
        let _rows = StatementRows::begin(session);
        if session.is_in_block() {
            session.start_row_changes();
        }
        // A statement that COMMIT may run again can hold a change lock.
        if session.fixed_now_ns().is_none() {
            let purpose = LockPurpose::Explicit { mode: TableLockMode::RowShare, is_nowait: false };
            let _tables =
                session.lock_tables(purpose, &|| locked_tables(session, statement)).await?;
            let _leaders = ReadingLeaders::begin(session);
            session.take_snapshot().await?;
            if session.is_in_block() {
                session.start_claiming();
            }
            match Box::pin(claim_and_run(session, query, Clauses::All, params)).await {
                Err(error) if needs_own_tables(&error) => {}
                rows => return rows,
            }
            if !skips_locked(query) {
                Box::pin(lock_whole_series(session, statement, params)).await?;
            }
        }
        match skips_locked(query) {
            true => Box::pin(claim_and_run(session, query, Clauses::SkipLocked, params)).await,
            false => unclaimed_query(session, statement, params).await,
        }
    })
}

/// Returns whether a query may have failed only because its tables were replaced: by a missing
/// feature, a name or a limit.
fn needs_own_tables(error: &Error) -> bool {
    ["0A", "42", "54"].iter().any(|class| error.sqlstate.starts_with(class))
}

/// Returns the tables whose rows a query locks, also through views, as far as the user may.
fn locked_tables(session: &Session, statement: &Statement) -> Result<Vec<Arc<TableSchema>>> {
    let mut tables = Vec::new();
    for all in locked_relations(statement).iter().filter_map(|name| select_all(name)) {
        tables.extend(tree(&all).map_or(Ok(Vec::new()), |all| tables_read(session, all))?);
    }
    tables.retain(|table| may_hold_rows(&session.catalog(), session.identity(), table));
    Ok(tables)
}

async fn lock_whole_series(
    session: &Session,
    statement: &Statement,
    params: &[ScalarValue],
) -> Result<()> {
    // A query that is wrong waits for nobody, and keeps its snapshot.
    planning::physical_plan(session, statement, params.to_vec()).await?;
    session.leave_snapshot();
    let Some(clause) = LockingClause::of_query(statement) else { return Ok(()) };
    for table in locked_tables(session, statement)? {
        if table.is_series() {
            let rows = LockedRows::Range(series_span(&table, TimeRange::ALL));
            session.lock_rows(rows, session.clause_locking(clause)).await?;
        }
    }
    Ok(())
}

async fn claim_and_run(
    session: &Arc<Session>,
    query: &ast::Query,
    clauses: Clauses,
    params: &[ScalarValue],
) -> Result<SendableRecordBatchStream> {
    let (mut statement, mut params) = (Box::new(query.clone()), params.to_vec());
    // Each reader of the WITH query of an UPDATE has a copy of it, and all must get the same rows.
    let mut done: Vec<(LockingQuery, Restriction)> = Vec::new();
    while let Some(locking) = LockingQuery::first(&statement, clauses) {
        if locking.skips() && locking.keeps_ties() {
            return Err(Error::syntax("SKIP LOCKED and WITH TIES options cannot be used together"));
        }
        let restriction = match done.iter().find(|(known, _)| *known == locking) {
            Some((_, restriction)) => restriction.clone(),
            None => claim(session, &locking, &mut params).await?,
        };
        resolve_first(&mut statement, clauses, &restriction);
        done.push((locking, restriction));
    }
    match clauses {
        Clauses::All => unclaimed_query(session, &of_query(statement), &params).await,
        _ => planning::query(session, &of_query(statement), &params).await,
    }
}

/// Locks the rows of a query, and adds the parameters that name them.
async fn claim(
    session: &Arc<Session>,
    query: &LockingQuery,
    params: &mut Vec<ScalarValue>,
) -> Result<Restriction> {
    let is_scalar = |call: &ast::Function| {
        let name = sql::ast::parts(&call.name).unwrap_or_default();
        !(name.last().is_some_and(|name| catalog::views::returns_set(name))
            || session.routines_named(&name).iter().any(|(_, routine)| routine.returns_set))
    };
    let is_volatile = |call: &ast::Function| {
        use model::routine::Volatility::Volatile;
        const BUILT_IN: [&str; 4] = ["random", "uuid", "gen_random_uuid", "nextval"];
        let name = sql::ast::parts(&call.name).unwrap_or_default();
        name.last().is_some_and(|name| BUILT_IN.contains(&name.as_str()))
            || session.routines_named(&name).iter().any(|(_, own)| own.volatility == Volatile)
    };
    let needs_scans =
        query.needs_more_rows(&is_scalar) || query.may_choose_other_rows(&is_volatile);
    let claimer = match Claimer::new(session, query, params.clone()) {
        claimer if query.skips() => claimer?,
        Ok(claimer) if !needs_scans => claimer,
        _ => return Err(Error::unsupported("locking the rows of this query before it runs")),
    };
    Box::pin(claimer.claim(params)).await
}
