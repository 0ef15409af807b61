//! INSERTs that must see the stored rows of their keys: for ON CONFLICT, or for the fields that
//! they leave as they are.
//!
//! Those rows are read under the change locks of their replica sets, so that no other writer comes
//! between the reading and the writing. In a transaction COMMIT checks them instead. The keys of
//! ON CONFLICT are locked before.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use cluster::RowLockMode;
use datafusion::arrow::compute::interleave;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use execution::storage_error::storage_error;
use futures::future::BoxFuture;
use model::Points;
use ordinary_tables::key::series_keys;
use runtime::database::commit_groups::KeyRule;
use runtime::database::row_changes::points_of;
use sql::statement::Statement;
use values::error::{Error, Result};
use writer::series::{SeriesStore, is_key};
use writer::{BatchRun, ChangedRows, ConflictAction, Context, RowNumbers, insert_rows};

use crate::state::Session;
use crate::state::transaction::checks::{Expected, Inserted, Matched, Reading, ReadingLeaders};
use crate::state::transaction::digest::Digest;
use crate::state::transaction::held::{check_unaltered, shrunk, writes};
use crate::write::bind::BoundStatement;
use crate::write::bind::outline::without_source;
use crate::write::change::Computed;
use crate::write::grouped;
use crate::write::ordinary::{Writing, atomically};
use crate::write::points::{Target, size, times_of};
use crate::write::returned::{rows_in, rows_of};
use crate::write::series::{Buffer, stored_key};

/// An INSERT whose rows are made.
pub(super) struct Proposal<'a> {
    pub(super) bound: &'a BoundStatement,
    /// COMMIT binds it again if it has to repeat the statement.
    pub(super) statement: &'a Statement,
    pub(super) params: &'a [ScalarValue],
    /// Has the parameters of each row instead, if the statement runs for many.
    pub(super) batch: Option<BatchRun<'a>>,
    pub(super) target: &'a Target,
    pub(super) action: ConflictAction,
    pub(super) points: Vec<Points>,
    /// What the rows have taken from sequences, if the points have them in their order.
    pub(super) numbers: Option<&'a RowNumbers>,
}

/// The outcome of an INSERT that has looked for its keys.
pub(super) struct Resolved {
    pub(super) computed: Computed,
    /// The stored rows that it has seen.
    pub(super) met: Vec<RecordBatch>,
}

/// Returns what the ON CONFLICT of a table of series has to do, beyond what storage does by itself.
pub(super) fn action_of(
    session: &Session,
    bound: &BoundStatement,
    target: &Target,
) -> Result<ConflictAction> {
    let fields = target.columns.iter().filter(|column| !is_key(column)).map(|column| column.id);
    let updates = bound.write.on_conflict().is_some_and(|conflict| conflict.update.is_some());
    Ok(match ConflictAction::of(&bound.write, fields)? {
        // It must not replace a row that has changed since its snapshot.
        ConflictAction::None if updates && !target.table.keyless && is_isolated(session) => {
            ConflictAction::Update
        }
        action => action,
    })
}

/// Returns whether a statement runs above READ COMMITTED.
fn is_isolated(session: &Session) -> bool {
    let has_snapshot = session.transaction.lock().snapshot.is_some();
    has_snapshot || session.settings.lock().is_serializable()
}

impl<'a> Proposal<'a> {
    /// Returns whether it writes a series table, and its rows need nothing but free keys.
    fn is_ready(&self) -> bool {
        let table = &self.target.table;
        matches!(self.action, ConflictAction::None | ConflictAction::Skip)
            && self.bound.write.returning.is_none()
            && table.is_plain_series()
            && table.checks().is_empty()
            && !self.bound.write.target.has_rules()
    }

    /// Stores its rows, with those of other sessions if it can.
    pub(super) async fn store(self, session: &'a Arc<Session>) -> Result<ChangedRows> {
        if self.target.intake.holder.is_some() {
            return self.insert(session).await;
        }
        if self.is_ready() && grouped::append(session, &self, KeyRule::Free).await? {
            return Ok(ChangedRows::counted(self.rows_count() as u64));
        }
        if !self.bound.write.target.has_rules()
            && self.action != ConflictAction::Move
            && let Some(rows) = grouped::resolve(session, &self).await?
        {
            return Ok(rows);
        }
        self.insert(session).await
    }

    pub(super) fn rows_count(&self) -> usize {
        self.points.iter().map(Points::rows).sum()
    }

    /// Waits for the transactions that write the same keys.
    pub(super) async fn lock(&self, session: &Session, is_alone: bool) -> Result<()> {
        if self.bound.write.on_conflict().is_none() || self.target.table.keyless {
            return Ok(());
        }
        session
            .lock_written(self.lock_keys(&self.points)?, RowLockMode::NoKeyUpdate, is_alone)
            .await
    }

    pub(super) fn lock_keys(&self, points: &[Points]) -> Result<Vec<Bytes>> {
        if points.is_empty() {
            return Ok(Vec::new());
        }
        let table = self.bound.write.target.table()?;
        table.lock_keys_of_rows(&rows_in(Arc::clone(&table.columns), table.schema, points)?)
    }

    /// Stores its rows, once those with their keys are read.
    pub(super) fn insert(self, session: &'a Arc<Session>) -> BoxFuture<'a, Result<ChangedRows>> {
        Box::pin(async move {
            let Self { statement, params, target, action, .. } = self;
            let (cluster, database) = (session.database().cluster(), target.database.id);
            if action == ConflictAction::Move {
                return atomically(session, database, || Box::pin(self.insert_moving(session)))
                    .await;
            }
            let locks_count = session.actor.rows.count();
            self.lock(session, target.intake.holder.is_none()).await?;
            cluster.settle_buckets(database, &self.points).await.map_err(storage_error)?;
            let compute = async {
                let resolved = self.resolve(session, None).await?;
                let sizes = resolved.computed.changes.iter().filter_map(points_of).map(size);
                target.intake.account(database, sizes.collect()).await?;
                Ok::<_, Error>(resolved)
            };
            if target.intake.holder.is_none() {
                let _leaders = ReadingLeaders::begin(session);
                let times = times_of(&self.points);
                let lock = session.lock((database, &target.table), times).await?;
                let Computed { changes, rows, .. } = compute.await?.computed;
                session.commit_statement(changes, lock).await?;
                return Ok(rows);
            }
            let reading = Reading::begin(session);
            let Resolved { computed: Computed { changes, rows, .. }, met } = compute.await?;
            let has_skipped = rows.count < self.rows_count() as u64;
            if action == ConflictAction::Skip
                && has_skipped
                && session.actor.rows.count() > locks_count
            {
                let inserted: Vec<_> = changes.iter().filter_map(points_of).cloned().collect();
                session.actor.rows.narrow_after(locks_count, &self.lock_keys(&inserted)?).await?;
            }
            let statement = without_source(statement)?;
            let is_strict = is_isolated(session);
            let conflict = self.bound.write.on_conflict();
            let batch = self.batch.filter(|_| conflict.is_some_and(|it| it.has_parameters));
            let batch = batch.map(|run| run.batch.head(run.batch.rows_count()));
            let (proposed, are_new) = match action {
                // Skipped rows stay skipped, whatever becomes of those that they met.
                ConflictAction::Skip if !is_strict => {
                    (changes.iter().filter_map(points_of).cloned().collect(), true)
                }
                _ => (self.points.into_iter().map(shrunk).collect(), met.is_empty()),
            };
            let compares_met = is_strict && action == ConflictAction::Update;
            let met = compares_met.then(|| Digest::of_rows(&met)).transpose()?;
            let inserted = Inserted { proposed, batch, action, count: rows.count, are_new, met };
            let expected = Expected::Inserted(inserted);
            let check = reading.finish((&statement, params), expected, changes, is_strict)?;
            check_unaltered(&session.database().catalog(), &target.table)?;
            rows.returned.iter().try_for_each(|rows| check.note_rows(rows))?;
            Ok(rows)
        })
    }

    /// Rows that move need a transaction, because the times to lock are known only afterwards.
    async fn insert_moving(&self, session: &Arc<Session>) -> Result<ChangedRows> {
        let (table, writing) = (&self.target.table, Writing::of(session));
        let (write, rows) = (&self.bound.write, rows_of(table, &self.points)?);
        insert_rows(&writing.context()?, write, write.on_conflict(), &rows, self.params).await
    }

    /// Computes what it stores and returns. It reads the rows of its keys unless they are `present`.
    pub(super) fn resolve(
        &'a self,
        session: &'a Arc<Session>,
        present: Option<&'a [Points]>,
    ) -> BoxFuture<'a, Result<Resolved>> {
        Box::pin(async move {
            let (Self { params, target, .. }, table) = (self, &self.target.table);
            let schema = Arc::clone(&self.bound.write.target.table()?.columns);
            let present =
                present.map(|points| rows_in(Arc::clone(&schema), table, points)).transpose()?;
            let (store, writing) = (Buffer::new(session, target, present), Writing::of(session));
            let ctx = Context { batch: self.batch, ..writing.context_over(&store) };
            let write = &self.bound.write;
            let resolved = |computed| Resolved { computed, met: store.found_rows() };
            let rows = rows_in(schema, table, &self.points)?;
            if let Some(numbers) = self.numbers {
                ctx.row_numbers.copy_from(numbers);
            }
            if self.action != ConflictAction::None {
                let rows = insert_rows(&ctx, write, write.on_conflict(), &rows, params).await?;
                return Ok(resolved(store.finish(rows)));
            }
            let present = store.find(table, &stored_key(table), &rows).await?;
            if present.num_rows() == 0 && self.is_ready() {
                let changes = writes(target.database.id, self.points.clone());
                let rows = ChangedRows::counted(rows.num_rows() as u64);
                return Ok(resolved(Computed { changes, rows, matched: Matched::Named }));
            }
            let rows = merged(target, &rows, &present)?;
            Ok(resolved(store.finish(insert_rows(&ctx, write, None, &rows, params).await?)))
        })
    }
}

/// Returns rows as they are once they are stored: fields that are not named keep their values.
fn merged(target: &Target, proposed: &RecordBatch, present: &RecordBatch) -> Result<RecordBatch> {
    let keys_of =
        |rows: &RecordBatch| series_keys(rows.project(&stored_key(&target.table))?.columns(), true);
    let (keys, taken) = (keys_of(proposed)?, keys_of(present)?);
    let owners: HashMap<_, usize> = taken.iter().zip(0..).collect();
    let source = |(row, key)| owners.get(&key).map_or((1, row), |owner| (0, *owner));
    let sources: Vec<_> = keys.iter().enumerate().map(source).collect();
    let columns = target.table.columns.iter().enumerate().map(|(at, column)| {
        match target.keeps_stored(column) {
            true => Ok(interleave(&[present.column(at), proposed.column(at)], &sources)?),
            false => Ok(Arc::clone(proposed.column(at))),
        }
    });
    Ok(RecordBatch::try_new(proposed.schema(), columns.collect::<Result<_>>()?)?)
}
