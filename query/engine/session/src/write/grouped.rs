//! A small INSERT whose rows depend on their keys, as a member of a commit group. It must be a transaction by itself.
//!
//! Whatever goes wrong before the commit, the statement runs alone instead. So its errors never
//! depend on other members, whose rows may not get committed.

use std::sync::Arc;

use cluster::{Consistency, RowChanges, RowLockMode, UncommittedChange};
use execution::storage_error::storage_error;
use futures::future::BoxFuture;
use meta::RateGroup;
use runtime::database::commit_groups::{self, Append, KeyRule, Outcome};
use runtime::database::row_changes::points_of;
use values::error::Result;
use writer::locks::OPTIONAL_KEYS_MAX;

use crate::state::Session;
use crate::state::transaction::held::writes;
use crate::write::change::Computed;
use crate::write::commit::with_hint;
use crate::write::conflict::Proposal;
use crate::write::points::{Target, size};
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
        if count > APPENDED_ROWS_MAX || !is_testable || !may_join(session, target) {
            return Ok(false);
        }
        let is_locked = bound.write.on_conflict().is_some()
            || (target.table.hypertable().is_some() && count <= OPTIONAL_KEYS_MAX);
        let locks = is_locked.then(|| proposal.lock_keys(points)).transpose()?;
        let locks =
            locks.map(|keys| session.actor.rows.request_for(&keys, RowLockMode::NoKeyUpdate));
        runtime.cluster().settle_buckets(database, points).await.map_err(storage_error)?;
        let commit = |changes, references| {
            commit_groups::append(
                runtime,
                &target.table,
                Append { changes, keys, locks, references },
            )
        };
        store(session, target, writes(database, points.clone()), commit).await
    })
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
        // A subquery would not see the rows of earlier members.
        if !is_small || !may_join(session, target) || bound.has_subquery {
            return Ok(None);
        }
        proposal.lock(session, true).await?;
        let (runtime, database) = (session.database(), target.database.id);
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

/// Admits the changes of a statement, and hands them to its group. Returns whether they are stored.
async fn store<F: Future<Output = Result<Outcome>>>(
    session: &Session,
    target: &Target,
    changes: Vec<UncommittedChange>,
    commit: impl FnOnce(Vec<UncommittedChange>, RowChanges) -> F,
) -> Result<bool> {
    let sizes: Vec<_> = changes.iter().filter_map(points_of).map(size).collect();
    for (_, bytes) in &sizes {
        session.admission().rows(target.database.id, *bytes).await?;
    }
    session.check_still_allowed()?;
    session.actor.mailbox.check_room()?;
    session.refuse_cancel()?;
    let references = session.row_changes().and_then(|rows| rows.to_commit().pop());
    let references = references.map(|(_, references)| references).unwrap_or_default();
    if commit(changes, references).await.map_err(with_hint)? == Outcome::NotStored {
        session.allow_cancel();
        let bytes = sizes.iter().map(|(_, bytes)| bytes).sum();
        session.admission().give_back(RateGroup::CoordDataIn, bytes);
        return Ok(false);
    }
    sizes.into_iter().for_each(|size| target.intake.count(target.database.id, size));
    Ok(true)
}

fn may_join(session: &Session, target: &Target) -> bool {
    let is_elsewhere = |rows: Arc<ordinary_tables::changes::Changes>| {
        rows.to_commit().iter().any(|(database, _)| *database != target.database.id)
    };
    let has_own_timeout = session.settings.lock().lock_timeout().is_some();
    !has_own_timeout
        && !session.routines.calls.are_planned()
        && target.intake.consistency == Consistency::Quorum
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
