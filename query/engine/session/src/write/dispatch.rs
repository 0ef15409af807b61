//! Chooses how an INSERT, UPDATE or DELETE is kept apart from other writers.

mod locked_change;

use std::sync::Arc;

use datafusion::common::ScalarValue;
use futures::future::BoxFuture;
use sql::statement::Statement;
use values::error::Result;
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
        let (_rows, mut attempt) = (StatementRows::begin(session), 1);
        loop {
            let Destination { table, needs_transaction, .. } = &destination;
            let changed = match statement {
                _ if *needs_transaction => {
                    ordinary::change(session, statement, params, batch).await
                }
                Statement::Insert(rows) => {
                    insert::insert(session, table, (statement, rows), params, batch).await
                }
                _ => locked_change::attempt(session, statement, params, attempt).await,
            };
            let Err(error) = &changed else { return changed };
            let is_repeated = match needs_transaction {
                // It has become another kind of table while the statement waited.
                true => {
                    error.names_unknown()
                        && Destination::of(session, statement)
                            .is_ok_and(|now| !now.needs_transaction)
                }
                false => session.may_retry(error, attempt),
            };
            if !is_repeated {
                return changed;
            }
            attempt += usize::from(!needs_transaction);
            destination = Destination::of(session, statement)?;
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
        let Destination { table, triggers, .. } = Destination::of(session, statement)?;
        bind_checked(session, &table, triggers, statement, params).await
    })
}
