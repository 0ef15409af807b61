//! Chooses how an INSERT, UPDATE or DELETE is kept apart from other writers.

mod locked_change;

use std::sync::Arc;

use datafusion::common::ScalarValue;
use futures::future::BoxFuture;
use sql::statement::Statement;
use values::error::{Error, Result};
use writer::{Batch, ChangedRows};

use crate::state::Session;
use crate::state::row_locks::{NotWaiting, StatementRows};
use crate::write::bind::{BoundStatement, bind_checked};
use crate::write::destination::Destination;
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
        let mut destination = Destination::of(session, statement)?;
        let may_replace_rows = session.is_in_block() && !matches!(statement, Statement::Delete(_));
        let table = may_replace_rows.then_some(&destination.table);
        let _now = table.and_then(|table| StatementNow::of_table(session, table));
        let _rows = StatementRows::begin(session);
        let mut attempt = 1;
        loop {
            if destination.needs_transaction {
                // It repeats itself after a conflict, but cannot follow its table to another kind.
                match ordinary::change_at(session, &destination, statement, params, batch).await {
                    Err(error) if has_changed_kind(session, statement, &error) => {}
                    changed => return changed,
                }
            } else {
                let table = &destination.table;
                let changed = match statement {
                    Statement::Insert(_) => {
                        insert::insert(session, table, statement, params, batch).await
                    }
                    _ => locked_change::attempt(session, table, statement, params, attempt).await,
                };
                match changed {
                    Err(error) if session.may_retry(&error, attempt) => attempt += 1,
                    changed => return changed,
                }
            }
            destination = Destination::of(session, statement)?;
        }
    })
}

/// Returns whether a statement has failed because its table came to need no transaction while it waited.
fn has_changed_kind(session: &Session, statement: &Statement, error: &Error) -> bool {
    error.names_unknown()
        && Destination::of(session, statement).is_ok_and(|now| !now.needs_transaction)
}

/// Binds an INSERT, UPDATE or DELETE as [`run`] would, and checks its privileges.
pub fn bind_statement<'a>(
    session: &'a Arc<Session>,
    statement: &'a Statement,
    params: &'a [ScalarValue],
) -> BoxFuture<'a, Result<Arc<BoundStatement>>> {
    Box::pin(async move {
        let Destination { table, triggers, .. } = Destination::of(session, statement)?;
        bind_checked(session, &table, triggers, statement, params).await
    })
}
