//! A small INSERT whose rows depend on their keys, as a member of a commit group. It must be a transaction by itself.
//!
//! Whatever goes wrong before the commit, the statement runs alone instead. So its errors never
//! depend on other members, whose rows may not get committed.

use std::sync::Arc;

use cluster::{Consistency, RowChanges, RowLockMode, UncommittedChange};
use execution::storage_error::storage_error;
use futures::future::BoxFuture;
use meta::RateGroup;
use model::{DatabaseId, TableSchema};
use runtime::database::commit_groups::{self, Append, KeyRule, Outcome};
use runtime::database::row_changes::points_of;
use values::error::Result;
use writer::AppendedRows;
use writer::locks::OPTIONAL_KEYS_MAX;

use crate::state::Session;
use crate::state::transaction::held::writes;
use crate::write::change::Computed;
use crate::write::commit::with_hint;
use crate::write::conflict::Proposal;
use crate::write::points::{Target, WriteContext, size};
use crate::write::returned::ChangedRows;

/// The most rows of a statement that needs no stored row. Their locks are one request.
pub(super) const APPENDED_ROWS_MAX: usize = 4_096;
/// The most rows of a statement that reads those of its keys, and their bytes.
const RESOLVED_ROWS_MAX: usize = 64;
const RESOLVED_BYTES_MAX: u64 = 64 << 10;

/// Commits rows as they are, without a read. Returns false, and has stored nothing, if that cannot be done: a key may
/// be taken, or locked.
pub(super) fn append<'a>(
    session: &'a Arc<Session>,
    proposal: &'a Proposal<'a>,
    keys: KeyRule,
) -> BoxFuture<'a, Result<bool>> {
    Box::pin(async move {
        let (Proposal { bound, target, points, .. }, runtime) = (proposal, session.database());
        let (database, count) = (target.database.id, proposal.rows_count());
        let is_testable = keys == KeyRule::Any || runtime.cluster().tests_keys();
        let is_fit = count <= APPENDED_ROWS_MAX && is_testable;
        if !is_fit || !may_join(session, database, target.intake.consistency) {
            return Ok(false);
        }
        let is_locked = bound.write.on_conflict().is_some()
            || (target.table.hypertable().is_some() && count <= OPTIONAL_KEYS_MAX);
        let locks = is_locked.then(|| proposal.lock_keys(points)).transpose()?;
        let locks =
            locks.map(|keys| session.actor.rows.request_for(&keys, RowLockMode::NoKeyUpdate));
        runtime.cluster().settle_buckets(database, points).await.map_err(storage_error)?;
        let commit = |changes, ordinary| {
            commit_groups::append(runtime, &target.table, Append { changes, keys, locks, ordinary })
        };
        store(session, target, writes(database, points.clone()), commit).await
    })
}

/// Returns whether new rows of an ordinary table would be all that the statement's transaction has read, locked or
/// written, and may join a group.
pub(super) fn may_append_ordinary(session: &Session, database: DatabaseId) -> bool {
    may_join(session, database, session.consistency())
        && !session.has_changes()
        && session.row_changes().is_none_or(|rows| rows.to_commit().is_empty())
        && session.actor.rows.count() == 0
}

/// Does [`append`] for rows of an ordinary table. The group is also refused if the table's definition has changed.
pub(super) async fn append_ordinary(
    session: &Session,
    table: &Arc<TableSchema>,
    rows: AppendedRows,
) -> Result<bool> {
    // The slow way looks for the leader where a cancel and a timeout reach it.
    if !session.database().cluster().knows_table_leader(table.database).await {
        return Ok(false);
    }
    let AppendedRows { changes: ordinary, contended_keys, rows_count, size_bytes } = rows;
    let locks = (!contended_keys.is_empty())
        .then(|| session.actor.rows.request_for(&contended_keys, RowLockMode::Update));
    let member = Append { changes: Vec::new(), keys: KeyRule::Conditions, locks, ordinary };
    let commit = commit_groups::append(session.database(), table, member);
    let (intake, sizes) = (WriteContext::of(session), [(rows_count as u64, size_bytes as u64)]);
    admit_and_commit(session, &intake, table.database, &sizes, commit).await
}

/// Computes rows from the stored ones with their keys, and commits them. Returns `None`, and has stored nothing, if
/// the statement must run alone.
pub(super) fn resolve<'a>(
    session: &'a Arc<Session>,
    proposal: &'a Proposal<'a>,
) -> BoxFuture<'a, Result<Option<ChangedRows>>> {
    Box::pin(async move {
        let Proposal { bound, target, points, .. } = proposal;
        let [proposed] = points.as_slice() else { return Ok(None) };
        let is_small =
            proposed.rows() <= RESOLVED_ROWS_MAX && size(proposed).1 <= RESOLVED_BYTES_MAX;
        let (runtime, database) = (session.database(), target.database.id);
        // A subquery would not see the rows of earlier members.
        if !is_small
            || bound.has_subquery
            || !may_join(session, database, target.intake.consistency)
        {
            return Ok(None);
        }
        proposal.lock(session, true).await?;
        runtime.cluster().settle_buckets(database, points).await.map_err(storage_error)?;
        let joined = commit_groups::join(runtime, &target.table, proposed, session.lock_timeout());
        let Some((present, turn)) = joined.await? else { return Ok(None) };
        let resolved = proposal.resolve(session, Some(&present)).await;
        let Some(resolved) = resolved.ok().filter(|_| has_no_checks(session)) else {
            return Ok(None);
        };
        let Computed { changes, rows, .. } = resolved.computed;
        let commit = |changes, references| turn.commit(changes, references);
        Ok(store(session, target, changes, commit).await?.then_some(rows))
    })
}

/// Hands changes of series to their group, with what their foreign keys need. Returns whether they are stored.
async fn store<F: Future<Output = Result<Outcome>>>(
    session: &Session,
    target: &Target,
    changes: Vec<UncommittedChange>,
    commit: impl FnOnce(Vec<UncommittedChange>, RowChanges) -> F,
) -> Result<bool> {
    let sizes: Vec<_> = changes.iter().filter_map(points_of).map(size).collect();
    let references = session.row_changes().and_then(|rows| rows.to_commit().pop());
    let references = references.map(|(_, references)| references).unwrap_or_default();
    let commit = commit(changes, references);
    admit_and_commit(session, &target.intake, target.database.id, &sizes, commit).await
}

/// Admits some numbers of rows and bytes by the tenant's limits, and only then starts `commit`. Returns whether the
/// rows are stored. If not, they count for nothing.
async fn admit_and_commit(
    session: &Session,
    intake: &WriteContext,
    database: DatabaseId,
    sizes: &[(u64, u64)],
    commit: impl Future<Output = Result<Outcome>>,
) -> Result<bool> {
    for (_, bytes) in sizes {
        session.admission().rows(database, *bytes).await?;
    }
    session.check_still_allowed()?;
    session.actor.mailbox.check_room()?;
    session.refuse_cancel()?;
    if commit.await.map_err(with_hint)? == Outcome::NotStored {
        session.allow_cancel();
        let bytes = sizes.iter().map(|(_, bytes)| bytes).sum();
        session.admission().give_back(RateGroup::CoordDataIn, bytes);
        return Ok(false);
    }
    sizes.iter().for_each(|size| intake.count(database, *size));
    Ok(true)
}

fn may_join(session: &Session, database: DatabaseId, consistency: Consistency) -> bool {
    let is_elsewhere = |rows: Arc<ordinary_tables::changes::Changes>| {
        rows.to_commit().iter().any(|(other, _)| *other != database)
    };
    let has_own_timeout = session.settings.lock().lock_timeout().is_some();
    !has_own_timeout
        && !session.routines.calls.are_planned()
        && session.actor.mailbox.unsent_count() == 0
        && consistency == Consistency::Quorum
        && has_no_checks(session)
        && !session.row_changes().is_some_and(is_elsewhere)
}

/// Returns whether the statement's transaction leaves nothing to its own COMMIT.
fn has_no_checks(session: &Session) -> bool {
    let transaction = session.transaction.lock();
    transaction.checks.all.is_empty()
        && transaction.postponed.is_empty()
        && transaction.tables_lock.is_none()
}
