//! Chooses how an INSERT, UPDATE or DELETE is kept apart from other writers.

mod locked_change;

use std::sync::Arc;

use datafusion::common::ScalarValue;
use futures::future::BoxFuture;
use model::TableSchema;
use sql::ast::{parts, target_name};
use sql::statement::Statement;
use values::error::{Error, Result};
use writer::{Batch, ChangedRows};

use crate::state::Session;
use crate::state::row_locks::{NotWaiting, StatementRows};
use crate::write::bind::{BoundStatement, bind_checked};
use crate::write::statement_now::StatementNow;
use crate::write::{insert, ordinary};

/// Runs an INSERT, UPDATE or DELETE of any kind of table.
pub fn run<'a>(
    session: &'a Arc<Session>,
    statement: &'a Statement,
    params: &'a [ScalarValue],
) -> BoxFuture<'a, Result<ChangedRows>> {
    run_for(session, statement, params, None)
}

/// Does [`run`], for all rows of a batch if there is one. `params` are then those of its first row.
pub fn run_for<'a>(
    session: &'a Arc<Session>,
    statement: &'a Statement,
    params: &'a [ScalarValue],
    batch: Option<&'a Batch>,
) -> BoxFuture<'a, Result<ChangedRows>> {
    Box::pin(async move {
        let _impatient = batch.filter(|it| it.are_statements()).map(|_| NotWaiting::begin(session));
        session.take_snapshot().await?;
        let may_replace_rows = session.is_in_block() && !matches!(statement, Statement::Delete(_));
        let table = may_replace_rows.then(|| table_of(session, statement).ok()).flatten();
        let _now = table.and_then(|table| StatementNow::of_table(session, &table));
        let (_rows, mut attempt) = (StatementRows::begin(session), 1);
        // Each attempt finds the table as it is now.
        loop {
            if ordinary::target(session, statement).is_some() {
                match ordinary::change(session, statement, params, batch).await {
                    // It has become another kind of table while the statement waited.
                    Err(error)
                        if error.names_unknown()
                            && ordinary::target(session, statement).is_none() => {}
                    done => return done,
                }
            }
            let changed = match statement {
                Statement::Insert(rows) => {
                    insert::insert(session, statement, rows, params, batch).await
                }
                _ => locked_change::attempt(session, statement, params, attempt).await,
            };
            match changed {
                Err(error) if session.may_retry(&error, attempt) => attempt += 1,
                done => return done,
            }
        }
    })
}

/// Binds an INSERT, UPDATE or DELETE as [`run`] would, and checks its privileges.
pub fn bind_statement<'a>(
    session: &'a Arc<Session>,
    statement: &'a Statement,
    params: &'a [ScalarValue],
) -> BoxFuture<'a, Result<Arc<BoundStatement>>> {
    Box::pin(async move {
        let table = table_of(session, statement)?;
        let triggers = ordinary::triggers_of(&session.catalog(), &table, statement);
        let bound = bind_checked(session, &table, triggers, statement, params).await?;
        if let (Statement::Insert(rows), true) = (statement, table.is_plain_series()) {
            // It refuses a list of columns without the time.
            insert::target(session, rows)?;
        }
        Ok(bound)
    })
}

/// Returns the table that an INSERT, UPDATE or DELETE names.
pub fn table_of(session: &Session, statement: &Statement) -> Result<Arc<TableSchema>> {
    match ordinary::target(session, statement) {
        Some(table) => Ok(table),
        None => Ok(session.user_table(&name_of(statement)?)?.1),
    }
}

pub(super) fn name_of(statement: &Statement) -> Result<Vec<String>> {
    parts(
        target_name(statement)
            .ok_or_else(|| Error::unsupported("a change of anything but a table"))?,
    )
}
