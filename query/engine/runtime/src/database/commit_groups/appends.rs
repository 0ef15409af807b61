//! The groups of statements whose rows are made already. They read nothing, and take no change lock.
//!
//! Invariant: the rows of a group are all stored or none, so one that has failed can be repeated member by member.

use std::sync::Arc;

use cluster::queues::{self, GroupWriter, Place, Queues};
use cluster::{RowChanges, RowOutcome, RowRequest, Transaction, UncommittedChange};
use model::{ReplicaSetId, TableId, TableSchema};
use tokio::sync::oneshot;
use tokio::time::timeout;
use values::error::Result;

use super::{Contribution, Outcome, interrupted, outcome_of, tell, transaction_of};
use crate::database::QueryRuntime;
use crate::database::row_changes::points_of;
use crate::database::row_locks::KEEPER_TIMEOUT;

pub(super) type AppendQueues = Queues<QueueId, Member>;

/// The rows of one statement.
#[derive(Debug)]
pub struct Append {
    /// Empty for an ordinary table.
    pub changes: Vec<UncommittedChange>,
    pub keys: KeyRule,
    /// The row locks of their keys. They are not waited for: the statement is not stored instead.
    pub locks: Option<RowRequest>,
    /// The rows of an ordinary table, which must be few. For series, the conditions and marks of their foreign keys.
    pub ordinary: RowChanges,
}

/// Whether new rows may have the keys of stored ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum KeyRule {
    /// They may: they replace those rows, or their table has no key.
    Any,
    /// They are not stored if one of them has. The leaders of their series test that.
    Free,
    /// The same in an ordinary table, where each key is a condition that apply tests.
    Conditions,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct QueueId {
    table: TableId,
    table_version: u64,
    keys: KeyRule,
    /// Without one, a group of series takes two phases. No member that needs only one waits for those. An ordinary
    /// table names none, because all its rows are in one.
    replica_set: Option<ReplicaSetId>,
}

#[derive(Debug)]
pub(super) struct Member {
    contribution: Contribution,
    locks: Option<RowRequest>,
}

#[derive(Clone)]
struct Committer {
    runtime: Arc<QueryRuntime>,
    table: Arc<TableSchema>,
    keys: KeyRule,
}

/// Commits the rows of a statement, together with those of others if they are few.
///
/// # Errors
/// 40003 if the outcome is unknown, and the errors of a cluster that takes no rows.
pub async fn append(
    runtime: &Arc<QueryRuntime>,
    table: &Arc<TableSchema>,
    Append { changes, keys, locks, ordinary }: Append,
) -> Result<Outcome> {
    let small = match changes.as_slice() {
        [only] => points_of(only).filter(|points| cluster::is_small(points)),
        _ => None,
    };
    let id = (small.is_some() || keys == KeyRule::Conditions).then(|| QueueId {
        table: table.id,
        table_version: table.version.into(),
        keys,
        replica_set: small
            .and_then(|points| runtime.cluster().only_replica_set(table.database, points)),
    });
    let committer = Committer { runtime: Arc::clone(runtime), table: Arc::clone(table), keys };
    let (outcome, told) = oneshot::channel();
    let member = Member { contribution: Contribution { changes, ordinary, outcome }, locks };
    let (_lead, member) = match id {
        None => (None, member),
        Some(id) => match queues::join(&committer, id, member) {
            Place::Alone(lead, member) => (lead, member),
            Place::Queued => {
                return queues::outcome(&committer, id, told).await.map_err(|_| interrupted())?;
            }
        },
    };
    committer.write(vec![member]).await;
    told.await.map_err(|_| interrupted())?
}

impl GroupWriter for Committer {
    type Key = QueueId;
    type Member = Member;

    fn queues(&self) -> &AppendQueues {
        &self.runtime.commit_queues.appends
    }

    async fn write(&self, mut members: Vec<Member>) {
        members.retain(|member| !member.contribution.outcome.is_closed());
        let (mut contributions, locks): (Vec<_>, Vec<_>) =
            members.into_iter().map(|member| (member.contribution, member.locks)).unzip();
        // The first member's session stands for all. It waits for no row, and so joins no deadlock.
        let locks = locks.into_iter().flatten().reduce(|mut all, next| {
            all.keys_count += next.keys_count;
            all.spans.extend(next.spans);
            all
        });
        let outcome = Box::pin(self.commit(&mut contributions, locks)).await;
        tell(contributions, &outcome);
    }
}

impl Committer {
    async fn commit(
        &self,
        contributions: &mut [Contribution],
        locks: Option<RowRequest>,
    ) -> Result<Outcome> {
        let writes_count: usize = contributions.iter().map(|one| one.ordinary.writes.len()).sum();
        let mut all = transaction_of(&self.table, contributions)?;
        if self.keys == KeyRule::Conditions {
            // Apply tests all conditions before any write, so it would take two new rows with one key.
            if all.rows.iter().any(|(_, merged)| merged.writes.len() < writes_count) {
                return Ok(Outcome::NotStored);
            }
            // The condition on the fence checks the definition, whatever catalog the leader has.
            all.made_for.clear();
        }
        let cluster = self.runtime.cluster();
        let lock = locks.map(|request| (cluster.row_locks().begin(), request));
        if let Some((lock, request)) = &lock {
            // Without a keeper it goes on, because the COMMIT of every holder checks its rows too.
            let answer = timeout(KEEPER_TIMEOUT, lock.request(request, None)).await;
            if matches!(answer, Ok(Ok(RowOutcome::Waiting | RowOutcome::Deadlock))) {
                return Ok(Outcome::NotStored);
            }
        }
        let new_rows = Vec::from_iter((self.keys == KeyRule::Free).then_some(self.table.id));
        outcome_of(cluster.commit(Transaction { new_rows, is_impatient: true, ..all }).await)
    }
}
