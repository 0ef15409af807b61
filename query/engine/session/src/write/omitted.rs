//! Rows of a series table that omit fields with defaults.
//!
//! Only a new row gets a default, so these writes must know which of their keys are stored. They run as an INSERT
//! of the columns that they name.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::arrow::array::Array;
use datafusion::arrow::record_batch::RecordBatch;
use futures::future::BoxFuture;
use model::Points;
use ordinary_tables::key::series_keys;
use sql::fragment::Fragment;
use sql::statement::Statement;
use values::error::Result;
use writer::ConflictAction;
use writer::series::SeriesStore;

use crate::state::Session;
use crate::write::bind::outline::without_source;
use crate::write::bind::{Binder, Triggers};
use crate::write::conflict::Proposal;
use crate::write::points::{self, Target};
use crate::write::returned::rows_of;
use crate::write::series::{InTransaction, find_committed, stored_key};

/// A transaction with so many checks gets no more for defaults, because each takes memory.
const CHECKS_MAX: usize = 10_000;

/// Returns whether the rows of a target are stored together with the read of their keys.
pub(super) fn reads_keys(session: &Session, target: &Target) -> bool {
    target.has_field_defaults() && !is_in_large_transaction(session, target)
}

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
        if is_in_large_transaction(session, target) {
            for part in points {
                let parts = split_by_keys(session, target, &part).await?;
                points::store(session.database(), target, parts).await?;
            }
            return Ok(());
        }
        let statement = &insert_of(target)?;
        let binder = Binder::new(session, &[]);
        let bound = &binder.bind(&target.table, Triggers::Skip, statement).await?;
        let action = ConflictAction::None;
        let (params, batch, numbers) = Default::default();
        let proposal =
            Proposal { bound, statement, params, batch, target, action, points, numbers };
        proposal.store(session).await?;
        // Its statement may go on with further rows.
        session.allow_cancel();
        Ok(())
    })
}

/// Returns the rows with free keys as they are, and the others without the omitted fields.
async fn split_by_keys(
    session: &Arc<Session>,
    target: &Target,
    points: &Points,
) -> Result<Vec<Points>> {
    let (table, key) = (&target.table, stored_key(&target.table));
    let rows = rows_of(table, std::slice::from_ref(points))?;
    // The earlier rows of a load got their defaults too, and may be too many to read.
    let has_no_other_changes = target.intake.holder.as_ref().is_some_and(|holder| holder.is_first)
        && !session.settings.lock().is_serializable();
    let present = match has_no_other_changes {
        true => find_committed(session, table, &rows).await?,
        false => InTransaction(session).find(table, &key, &rows).await?,
    };
    let keys_of = |rows: &RecordBatch| series_keys(rows.project(&key)?.columns(), true);
    let (keys, taken) = (keys_of(&rows)?, keys_of(&present)?);
    let taken: HashSet<&[u8]> = taken.iter().flatten().collect();
    let (stored, new): (Vec<u32>, Vec<u32>) =
        (0..keys.len() as u32).partition(|row| taken.contains(keys.value(*row as usize)));
    let mut stored = points.select(&stored);
    stored.fields.retain(|field| target.columns.iter().any(|named| named.id == field.id));
    Ok([points.select(&new), stored].into_iter().filter(|part| part.rows() > 0).collect())
}

/// Returns an INSERT of the named columns, without its rows.
fn insert_of(target: &Target) -> Result<Statement> {
    let table = Fragment::dotted([&target.database.name, &target.table.name]);
    let names = target.columns.iter().map(|column| Fragment::name(&column.name));
    let parts = [&table, &Fragment::join(", ", names)];
    without_source(&Fragment::fill("INSERT INTO {0} ({1}) VALUES (NULL)", &parts).statement()?)
}

/// Returns whether the rows must be free to spill, which those that COMMIT checks are not.
fn is_in_large_transaction(session: &Session, target: &Target) -> bool {
    target.intake.holder.as_ref().is_some_and(|holder| {
        holder.held.is_large() || session.transaction.lock().checks.all.len() >= CHECKS_MAX
    })
}
