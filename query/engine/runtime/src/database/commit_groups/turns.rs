//! The groups of statements that read the rows of their keys before they write them.
//!
//! The statements that wait for one bucket of a table share its change locks, and the read of their keys. Each computes
//! its changes in its own session when it has its *turn*. Statements with different keys have their turns at once.
//!
//! Invariant: a statement sees the writes of all earlier members to its keys.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use cluster::queues::{self, GroupWriter, Place, Queues};
use cluster::{ChangeScope, RowChange, RowChanges, Transaction, UncommittedChange};
use execution::storage_error::storage_error;
use model::{Points, TableId, TableSchema, TimeRange};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};
use values::error::Result;

use super::keyed_rows::{KeyedRows, RowKey, keys};
use super::{Contribution, Outcome, interrupted, outcome_of, tell, transaction_of};
use crate::database::QueryRuntime;
use crate::database::threads::caught;

/// How long all turns of a group may take. Members that are not done by then run alone.
const TURNS_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) type TurnQueues = Queues<QueueId, Member>;

/// The right of a statement to add its changes to a group. Dropping it leaves the group.
#[derive(Debug)]
pub struct Turn(oneshot::Sender<Contribution>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct QueueId {
    table: TableId,
    table_version: u64,
    bucket_start: i64,
}

#[derive(Debug)]
pub(super) struct Member {
    keys: HashSet<RowKey>,
    turn: oneshot::Sender<Result<(Vec<Points>, Turn)>>,
}

/// Serves the queue of one bucket.
#[derive(Clone)]
struct Committer {
    runtime: Arc<QueryRuntime>,
    table: Arc<TableSchema>,
    times: TimeRange,
    lock_timeout: Duration,
}

/// Waits for a turn. Returns it with the rows that have the keys of `proposed`; `None` if the
/// statement must run alone.
///
/// # Errors
/// The change locks cannot be had.
pub async fn join(
    runtime: &Arc<QueryRuntime>,
    table: &Arc<TableSchema>,
    proposed: &Points,
    lock_timeout: Duration,
) -> Result<Option<(Vec<Points>, Turn)>> {
    let times = proposed.time_range();
    let bucket = runtime.catalog().buckets(table.database, times).pop();
    let Some(bucket) = bucket.filter(|bucket| bucket.times.covers(&times)) else { return Ok(None) };
    let (table_version, times) = (table.version.into(), bucket.times);
    let id = QueueId { table: table.id, table_version, bucket_start: times.min };
    let (runtime, table) = (Arc::clone(runtime), Arc::clone(table));
    let (turn, granted) = oneshot::channel();
    let member = Member { keys: keys(proposed).collect(), turn };
    match queues::join(&Committer { runtime, table, times, lock_timeout }, id, member) {
        Place::Alone(Some(lead), member) => lead.spawn(vec![member]),
        Place::Alone(None, _) => return Ok(None),
        Place::Queued => {}
    }
    granted.await.ok().transpose()
}

impl Turn {
    /// Adds writes of the statement's keys, and what their foreign keys expect of ordinary tables
    /// and mark there. Waits for the commit.
    ///
    /// # Errors
    /// 40003 if the outcome is unknown.
    pub async fn commit(
        self,
        changes: Vec<UncommittedChange>,
        references: RowChanges,
    ) -> Result<Outcome> {
        let (outcome, told) = oneshot::channel();
        if self.0.send(Contribution { changes, ordinary: references, outcome }).is_err() {
            return Ok(Outcome::NotStored);
        }
        told.await.map_err(|_| interrupted())?
    }
}

impl GroupWriter for Committer {
    type Key = QueueId;
    type Member = Member;

    fn queues(&self) -> &TurnQueues {
        &self.runtime.commit_queues.turns
    }

    async fn write(&self, members: Vec<Member>) {
        if let Err(error) = caught(Box::pin(self.commit_group(members))).await {
            tracing::debug!(%error, "the statements of a commit group run alone");
        }
    }
}

impl Committer {
    async fn commit_group(&self, members: Vec<Member>) -> Result<()> {
        let (cluster, table) = (self.runtime.cluster(), &self.table);
        let (read, scope) = ([(table.database, self.times)], ChangeScope::of_table(table.id));
        let locked = cluster.lock_for_commit(&read, &[], scope, self.lock_timeout).await;
        let lock = match locked.map_err(storage_error) {
            Ok(lock) => lock,
            Err(error) => {
                members.into_iter().for_each(|member| drop(member.turn.send(Err(error.clone()))));
                return Ok(());
            }
        };
        self.runtime.meta().refresh().await;
        let catalog = self.runtime.catalog();
        if catalog.table_by_id(table.id).is_none_or(|now| now.version != table.version) {
            return Ok(());
        }
        let wanted: Vec<_> = members.iter().map(|member| &member.keys).collect();
        let rows = KeyedRows::read(cluster, table, wanted).await?;
        let mut contributions = take_turns(members, rows).await;
        let all = transaction_of(table, &mut contributions)?;
        let committed = cluster.commit(Transaction { lock: Some(lock), ..all }).await;
        tell(contributions, &outcome_of(committed));
        Ok(())
    }
}

/// Gives each member its turn, after those that came earlier with one of its keys.
async fn take_turns(mut members: Vec<Member>, mut rows: KeyedRows) -> Vec<Contribution> {
    let (mut contributions, deadline) = (Vec::new(), Instant::now() + TURNS_TIMEOUT);
    while !members.is_empty() && Instant::now() < deadline {
        let (mut taken, mut replies) = (HashSet::new(), Vec::new());
        for member in std::mem::take(&mut members) {
            if !member.keys.is_disjoint(&taken) {
                members.push(member);
                continue;
            }
            let (turn, reply) = oneshot::channel();
            if member.turn.send(Ok((rows.of(&member.keys), Turn(turn)))).is_ok() {
                replies.push(reply);
                taken.extend(member.keys);
            }
        }
        for reply in replies {
            let Some(contribution) = receive(reply, deadline).await else { continue };
            for held in &contribution.changes {
                if let (RowChange::Write(points), false) = (&held.change, members.is_empty()) {
                    rows.write(points);
                }
            }
            contributions.push(contribution);
        }
    }
    contributions
}

async fn receive(
    mut reply: oneshot::Receiver<Contribution>,
    deadline: Instant,
) -> Option<Contribution> {
    if let Ok(received) = timeout_at(deadline, &mut reply).await {
        return received.ok();
    }
    // A member that has sent its changes must get an outcome.
    reply.close();
    reply.try_recv().ok()
}
