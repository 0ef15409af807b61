//! A small INSERT that must know whether its keys are taken, as a member of a commit group.
//!
//! Whatever goes wrong before the commit, the statement runs alone instead. So its errors never
//! depend on other members, whose rows may not get committed.

use std::collections::HashSet;
use std::sync::Arc;

use cluster::Consistency;
use execution::storage_error::storage_error;
use futures::future::BoxFuture;
use model::Points;
use runtime::database::commit_groups::{self, Outcome};
use runtime::database::row_changes::points_of;
use values::error::Result;

use crate::state::Session;
use crate::state::transaction::held::writes;
use crate::write::change::{Computed, keys};
use crate::write::commit::with_hint;
use crate::write::conflict::Proposal;
use crate::write::points::{Target, size};
use crate::write::returned::ChangedRows;

/// The most rows of a member.
pub(super) const ROWS_MAX: usize = 64;
/// The most bytes of a member's rows.
const BYTES_MAX: u64 = 64 << 10;

/// Stores and commits the rows of a statement that is a transaction by itself. Returns `None`, and
/// has stored nothing, if the statement must run alone. Rows that are *ready* need only free keys.
pub(super) fn insert<'a>(
    session: &'a Arc<Session>,
    proposal: &'a Proposal<'a>,
    is_ready: bool,
) -> BoxFuture<'a, Result<Option<ChangedRows>>> {
    Box::pin(async move {
        let Proposal { bound, target, points, .. } = proposal;
        let [proposed] = points.as_slice() else { return Ok(None) };
        // A subquery would not see the rows of earlier members.
        if !may_join(session, target, proposed) || bound.has_subquery {
            return Ok(None);
        }
        proposal.lock(session, true).await?;
        let (runtime, database) = (session.database(), target.database.id);
        runtime.cluster().settle_buckets(database, points).await.map_err(storage_error)?;
        let joined = commit_groups::join(runtime, &target.table, proposed, session.lock_timeout());
        let Some((present, turn)) = joined.await? else { return Ok(None) };
        let needs_free_keys =
            bound.write.on_conflict().is_none() && target.table.hypertable().is_some();
        let are_free =
            present.is_empty() && keys(proposed).collect::<HashSet<_>>().len() == proposed.rows();
        if needs_free_keys && !are_free {
            return Ok(None);
        }
        let (changes, rows) = if is_ready && are_free {
            (writes(database, points.clone()), ChangedRows::counted(proposed.rows() as u64))
        } else {
            match proposal.resolve(session, Some(&present)).await {
                Ok(Computed { changes, rows, .. }) if has_no_checks(session) => (changes, rows),
                _ => return Ok(None),
            }
        };
        let sizes: Vec<_> = changes.iter().filter_map(points_of).map(size).collect();
        for (_, bytes) in &sizes {
            session.admission().rows(database, *bytes).await?;
        }
        session.check_still_allowed()?;
        session.actor.mailbox.check_room()?;
        session.refuse_cancel()?;
        let references = session.row_changes().and_then(|rows| rows.to_commit().pop());
        let references = references.map(|(_, references)| references).unwrap_or_default();
        if turn.commit(changes, references).await.map_err(with_hint)? == Outcome::NotStored {
            session.allow_cancel();
            return Ok(None);
        }
        sizes.into_iter().for_each(|size| target.intake.count(target.database.id, size));
        Ok(Some(rows))
    })
}

fn may_join(session: &Session, target: &Target, proposed: &Points) -> bool {
    let is_elsewhere = |rows: Arc<ordinary_tables::changes::Changes>| {
        rows.to_commit().iter().any(|(database, _)| *database != target.database.id)
    };
    let has_own_timeout = session.settings.lock().lock_timeout().is_some();
    !has_own_timeout
        && !session.routines.calls.are_planned()
        && proposed.rows() <= ROWS_MAX
        && size(proposed).1 <= BYTES_MAX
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
