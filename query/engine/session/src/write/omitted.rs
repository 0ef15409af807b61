//! Rows of a series table that omit fields with defaults.
//!
//! Only a new row gets a default, so these writes must know which of their keys are stored. They run as an INSERT
//! of the columns that they name.

use std::sync::Arc;

use datafusion::sql::sqlparser::ast;
use futures::future::BoxFuture;
use model::Points;
use runtime::database::row_changes::points_of;
use sql::fragment::Fragment;
use sql::statement::Statement;
use values::error::{Error, Result};
use writer::ConflictAction;

use crate::state::Session;
use crate::state::transaction::checks::Reading;
use crate::write::bind::{Binder, Triggers};
use crate::write::conflict::Proposal;
use crate::write::points::{self, Target};

/// A transaction with so many checks gets no more for defaults, because each takes memory.
const CHECKS_MAX: usize = 10_000;

/// Does [`points::store`], but a stored row keeps its values of the omitted fields.
pub(super) fn store<'a>(
    session: &'a Arc<Session>,
    target: &'a Target,
    points: Vec<Points>,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        if points.is_empty() || !target.has_field_defaults() {
            return points::store(session.database(), target, points).await;
        }
        let insert = &insert_of(target)?;
        let (statement, binder) =
            (Statement::Insert(insert.clone().into()), Binder::new(session, &[]));
        let bound = &binder.bind(&target.table, Triggers::Skip, &statement).await?;
        let action = ConflictAction::None;
        let proposal =
            Proposal { bound, insert, params: &[], target, action, points, numbers: None };
        if is_in_large_transaction(session, target) {
            let reading = Reading::begin(session);
            let changes = proposal.resolve(session, None).await?.changes;
            drop(reading);
            let points = changes.iter().filter_map(points_of).cloned().collect();
            return points::store(session.database(), target, points).await;
        }
        proposal.store(session).await?;
        // Its statement may go on with further rows.
        session.allow_cancel();
        Ok(())
    })
}

/// Returns an INSERT of the named columns, without its rows.
fn insert_of(target: &Target) -> Result<ast::Insert> {
    let table = Fragment::dotted([&target.database.name, &target.table.name]);
    let names = target.columns.iter().map(|column| Fragment::name(&column.name));
    let parts = [&table, &Fragment::join(", ", names)];
    match Fragment::fill("INSERT INTO {0} ({1}) VALUES (NULL)", &parts).statement()? {
        Statement::Insert(insert) => {
            Ok(ast::Insert { source: None, ..ast::Insert::clone(&insert) })
        }
        _ => Err(Error::internal("an INSERT is read as one")),
    }
}

/// Returns whether the rows must be free to spill, which those that COMMIT checks are not.
fn is_in_large_transaction(session: &Session, target: &Target) -> bool {
    target.intake.holder.as_ref().is_some_and(|holder| {
        holder.held.is_large() || session.transaction.lock().checks.all.len() >= CHECKS_MAX
    })
}
