//! Hands the points of an INSERT or a COPY to its transaction, or to the cluster.
//!
//! | the rows | are stored by |
//! |---|---|
//! | of a transaction | its COMMIT |
//! | of a session with `consistency` `one` or `any` | independent commands |
//! | of one replica set, in one batch | one command |
//! | all others | a commit of their own |
//!
//! Invariant: except in the second case, an error other than 40003 means that no row is stored.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use cluster::{ChangeScope, Consistency, RowChanges, Transaction, UncommittedChange};
use execution::storage_error::storage_error;
use model::sqlstate::STATEMENT_COMPLETION_UNKNOWN;
use model::{Points, TableSchema};
use runtime::database::QueryRuntime;
use runtime::database::commit_groups::{self, Append, KeyRule, Outcome};
use runtime::database::row_changes::points_bytes;
use values::error::{Error, Result};

use super::{Target, check_size_horizon, consistency_of, size};
use crate::state::transaction::held::{Holder, check_unaltered, spilled, writes};
use crate::write::commit::with_hint;

/// Larger commits go through the disk, because their encoded rows take as much memory again.
const UNSPILLED_COMMIT_BYTES_MAX: usize = 64 << 20;

/// Stores points: every row is durable and visible when this returns. In a transaction they are
/// held instead.
pub async fn store(
    runtime: &Arc<QueryRuntime>,
    target: &Target,
    mut points: Vec<Points>,
) -> Result<()> {
    if let Some(holder) = &target.intake.holder {
        return Box::pin(hold(runtime, target, holder, points)).await;
    }
    if matches!(target.intake.consistency, Consistency::One | Consistency::Any) {
        return Box::pin(write_independently(runtime, target, points)).await;
    }
    points.retain(|batch| batch.rows() > 0);
    if points.is_empty() {
        return Ok(());
    }
    let sizes = admit_rows(runtime, target, &points).await?;
    if is_one_command(runtime, target, &points).await? {
        let running = target.intake.running.upgrade();
        running.iter().try_for_each(|running| running.check())?;
        let has_sent = running.as_ref().map(|running| &running.has_sent_rows);
        let had_sent = has_sent.is_some_and(|flag| flag.swap(true, Ordering::AcqRel));
        let (rows, consistency) = ((points, made_for(target)), target.intake.consistency);
        let left = runtime.cluster().write_whole(target.database.id, rows, consistency);
        points = left.await.map_err(storage_error)?;
        has_sent.inspect(|flag| flag.store(had_sent || points.is_empty(), Ordering::Release));
    }
    if !points.is_empty() {
        Box::pin(commit(runtime, target, points)).await.map_err(with_hint)?;
    }
    sizes.into_iter().for_each(|size| target.intake.count(target.database.id, size));
    Ok(())
}

/// Checks rows against the tenant's limits and `MAX_SIZE`. Returns the size of each batch.
async fn admit_rows(
    runtime: &QueryRuntime,
    target: &Target,
    points: &[Points],
) -> Result<Vec<(u64, u64)>> {
    let sizes: Vec<_> = points.iter().map(size).collect();
    if let Some(admission) = &target.intake.admission {
        for (_, bytes) in &sizes {
            admission.rows(target.database.id, *bytes).await?;
        }
    }
    if !target.table.is_copy() && !points.is_empty() {
        check_size_horizon(runtime, &target.database, points)?;
    }
    Ok(sizes)
}

async fn hold(
    runtime: &QueryRuntime,
    target: &Target,
    holder: &Holder,
    points: Vec<Points>,
) -> Result<()> {
    let consistency = consistency_of(&target.table, target.intake.consistency)?;
    let sizes = admit_rows(runtime, target, &points).await?;
    let (catalog, changes) = (runtime.catalog(), writes(target.database.id, points));
    check_unaltered(&catalog, &target.table)?;
    holder.add_inserted(runtime.cluster(), changes, &catalog, consistency).await?;
    if let Some(usage) = &target.intake.usage {
        sizes
            .into_iter()
            .try_for_each(|size| holder.note_usage(usage, target.database.id, size))?;
    }
    holder.spill(runtime.cluster()).await
}

/// Writes batch after batch, because a commit needs the majorities that the session has given up.
async fn write_independently(
    runtime: &QueryRuntime,
    target: &Target,
    points: Vec<Points>,
) -> Result<()> {
    for (stored_count, batch) in points.into_iter().enumerate() {
        consistency_of(&target.table, target.intake.consistency)?;
        let (batch_size, batch) = (size(&batch), vec![batch]);
        let written = async {
            admit_rows(runtime, target, &batch).await?;
            write(runtime, target, batch).await
        };
        written.await.map_err(|error| after_stored_batches(error, stored_count))?;
        target.intake.count(target.database.id, batch_size);
    }
    Ok(())
}

fn after_stored_batches(error: Error, stored_count: usize) -> Error {
    if stored_count == 0 {
        return error;
    }
    let message = format!("the first {stored_count} batches of rows are kept: {}", error.message);
    Error::new(STATEMENT_COMPLETION_UNKNOWN, message)
        .hint("repeating the statement replaces them, if it gives the same times and tags")
}

async fn write(runtime: &QueryRuntime, target: &Target, points: Vec<Points>) -> Result<()> {
    let rows = (points, made_for(target));
    let written = runtime.cluster().write_for(target.database.id, rows, target.intake.consistency);
    written.await.map_err(storage_error)
}

fn made_for(target: &Target) -> Arc<[Arc<TableSchema>]> {
    Arc::from([Arc::clone(&target.table)])
}

/// Returns whether rows are known to be one command for one replica set. It creates the buckets
/// that it needs to tell.
async fn is_one_command(
    runtime: &QueryRuntime,
    target: &Target,
    points: &[Points],
) -> Result<bool> {
    let [batch] = points else { return Ok(false) };
    if batch.rows() == 1 {
        return Ok(true);
    }
    // A commit can find out its outcome after an election, and these rows cannot be sent twice.
    if target.table.keyless && batch.series.len() > 1 {
        return Ok(false);
    }
    let (cluster, database, times) = (runtime.cluster(), target.database.id, batch.time_range());
    let shards_of_only_bucket = || {
        let catalog = runtime.catalog();
        let bucket = catalog.bucket_of(database, times.min)?;
        let last_time = bucket.ending.unwrap_or(i64::MAX).min(bucket.times.max);
        (times.max <= last_time).then_some(bucket.replica_sets.len())
    };
    let mut shards_count = shards_of_only_bucket();
    if shards_count.is_none() {
        Box::pin(cluster.settle_buckets(database, points)).await.map_err(storage_error)?;
        shards_count = shards_of_only_bucket();
    }
    // Many rows are split only by their commit, which is one log entry too if they share a shard.
    Ok(shards_count.is_some_and(|count| {
        count == 1
            || batch.series.len() == 1
            || (cluster::is_small(batch) && cluster.only_replica_set(database, batch).is_some())
    }))
}

/// Commits rows as a transaction of their own.
///
/// Nothing can stop a commit that the cluster has begun. So it does not wait for other writers
/// there, but takes their change locks first, where a cancel and the timeouts reach it.
async fn commit(runtime: &Arc<QueryRuntime>, target: &Target, points: Vec<Points>) -> Result<()> {
    let (cluster, intake) = (runtime.cluster(), &target.intake);
    let may_join = intake.consistency == Consistency::Quorum
        && matches!(points.as_slice(), [batch] if cluster::is_small(batch));
    let is_large = points.iter().map(points_bytes).sum::<usize>() > UNSPILLED_COMMIT_BYTES_MAX;
    let mut changes = writes(target.database.id, points);
    if is_large {
        let file = cluster.spill_file().await.map_err(storage_error)?;
        changes = spilled(cluster, &file, changes).await?;
    }
    let running = intake.running.upgrade();
    let refuse_cancel = || running.as_ref().map_or(Ok(()), |running| running.begin_to_apply());
    refuse_cancel()?;
    if may_join {
        let (keys, locks, ordinary) = (KeyRule::Any, None, RowChanges::default());
        let rows = Append { changes: changes.clone(), keys, locks, ordinary };
        if commit_groups::append(runtime, &target.table, rows).await? == Outcome::Committed {
            return Ok(());
        }
    }
    let impatient = Transaction { is_impatient: true, ..transaction_of(target, changes.clone()) };
    match cluster.commit(impatient).await {
        Err(cluster::Error::Busy) => {}
        committed => return committed.map_err(storage_error),
    }
    if let Some(running) = &running {
        running.token.set_applies(false);
    }
    let scope = ChangeScope::Tables([target.table.id].into());
    let timeout = intake.lock_timeout.unwrap_or(Duration::MAX);
    let lock = cluster.lock_for_commit(&[], &changes, scope, timeout).await;
    let lock = Some(lock.map_err(storage_error)?);
    // It may have waited for DDL, and under a lock no leader checks its catalog.
    runtime.meta().refresh().await;
    refuse_cancel()?;
    let locked = Transaction { lock, ..transaction_of(target, changes) };
    cluster.commit(locked).await.map_err(storage_error)
}

fn transaction_of(target: &Target, changes: Vec<UncommittedChange>) -> Transaction {
    let (made_for, consistency) = (vec![Arc::clone(&target.table)], target.intake.consistency);
    Transaction { changes, made_for, consistency, ..Transaction::default() }
}
