//! Group commit for statements that read the rows of their keys before they write them.
//!
//! The statements that wait for one bucket of a table share its change locks, the read of their
//! keys, and one commit. Each computes its changes in its own session when it has its *turn*.
//! Statements with different keys have their turns at once.
//!
//! Invariant: a statement sees the writes of all earlier members to its keys, and hears of its
//! outcome only after the commit, even if it writes nothing.

mod keyed_rows;

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use cluster::{ChangeScope, RowChange, RowChanges, Transaction, UncommittedChange};
use execution::storage_error::storage_error;
use model::{Points, TableId, TableSchema, TimeRange, sqlstate};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};
use values::error::{Error, Result};

use crate::database::QueryRuntime;
use crate::database::commit_groups::keyed_rows::{KeyedRows, RowKey, keys};
use crate::database::row_changes::merged;
use crate::database::threads::caught;

/// The most statements of a group. Others run alone.
const MEMBERS_MAX: usize = 512;
/// How long all turns of a group may take. Members that are not done by then run alone.
const TURNS_TIMEOUT: Duration = Duration::from_secs(1);

/// The statements that wait. A queue exists for as long as a task serves it.
#[derive(Debug, Default)]
pub(super) struct Queues(Mutex<HashMap<QueueId, Vec<Member>>>);

/// The right of a statement to add its changes to a group. Dropping it leaves the group.
#[derive(Debug)]
pub struct Turn(oneshot::Sender<Contribution>);

/// What became of a statement's changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// They are durable.
    Committed,
    /// They had no effect, perhaps because of another member.
    NotStored,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct QueueId {
    table: TableId,
    table_version: u64,
    bucket_start: i64,
    bucket_end: i64,
}

#[derive(Debug)]
struct Member {
    keys: HashSet<RowKey>,
    turn: oneshot::Sender<Result<(Vec<Points>, Turn)>>,
}

#[derive(Debug)]
struct Contribution {
    changes: Vec<UncommittedChange>,
    references: RowChanges,
    outcome: oneshot::Sender<Result<Outcome>>,
}

/// The task that serves a queue, group after group.
struct Committer {
    runtime: Arc<QueryRuntime>,
    table: Arc<TableSchema>,
    id: QueueId,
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
    let id = QueueId {
        table: table.id,
        table_version: table.version.into(),
        bucket_start: bucket.times.min,
        bucket_end: bucket.times.max,
    };
    let (turn, granted) = oneshot::channel();
    let member = Member { keys: keys(proposed).collect(), turn };
    match runtime.commit_queues.0.lock().entry(id) {
        Entry::Occupied(queue) if queue.get().len() >= MEMBERS_MAX => return Ok(None),
        Entry::Occupied(mut queue) => queue.get_mut().push(member),
        Entry::Vacant(free) => {
            free.insert(vec![member]);
            let (runtime, table) = (Arc::clone(runtime), Arc::clone(table));
            // It must outlive a member that is cancelled, and ends when its queue is empty.
            tokio::spawn(Committer { runtime, table, id, lock_timeout }.run());
        }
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
        if self.0.send(Contribution { changes, references, outcome }).is_err() {
            return Ok(Outcome::NotStored);
        }
        told.await.map_err(|_| {
            Error::new(sqlstate::STATEMENT_COMPLETION_UNKNOWN, "a commit was interrupted")
        })?
    }
}

impl Committer {
    async fn run(self) {
        while let Some(members) = self.next_members() {
            if let Err(error) = caught(Box::pin(self.commit_group(members))).await {
                tracing::debug!(%error, "the statements of a commit group run alone");
            }
        }
    }

    /// Empties the queue, or removes it if it is empty.
    fn next_members(&self) -> Option<Vec<Member>> {
        let mut queues = self.runtime.commit_queues.0.lock();
        let members = queues.remove(&self.id).filter(|members| !members.is_empty())?;
        queues.insert(self.id, Vec::new());
        Some(members)
    }

    async fn commit_group(&self, members: Vec<Member>) -> Result<()> {
        let (cluster, table) = (self.runtime.cluster(), &self.table);
        let read =
            [(table.database, TimeRange { min: self.id.bucket_start, max: self.id.bucket_end })];
        let lock = match cluster
            .lock_for_commit(&read, &[], ChangeScope::of_table(table.id), self.lock_timeout)
            .await
            .map_err(storage_error)
        {
            Ok(lock) => lock,
            Err(error) => {
                members.into_iter().for_each(|member| drop(member.turn.send(Err(error.clone()))));
                return Ok(());
            }
        };
        self.runtime.meta().refresh().await;
        if self
            .runtime
            .catalog()
            .table_by_id(table.id)
            .is_none_or(|now| now.version != table.version)
        {
            return Ok(());
        }
        let wanted: Vec<_> = members.iter().map(|member| &member.keys).collect();
        let rows = KeyedRows::read(cluster, table, wanted).await?;
        let mut contributions = take_turns(members, rows).await;
        let references = Some(merged_references(&mut contributions)).filter(|all| !all.is_empty());
        let changes = contributions.iter_mut().flat_map(|one| std::mem::take(&mut one.changes));
        let transaction = Transaction {
            changes: merged(changes.collect())?,
            rows: references.map(|all| (table.database, all)).into_iter().collect(),
            lock: Some(lock),
            made_for: vec![Arc::clone(table)],
            ..Transaction::default()
        };
        let outcome = match cluster.commit(transaction).await {
            Ok(()) => Ok(Outcome::Committed),
            Err(error @ (cluster::Error::CommitUnknown(_) | cluster::Error::Partial { .. })) => {
                Err(storage_error(error))
            }
            Err(_) => Ok(Outcome::NotStored),
        };
        contributions.into_iter().for_each(|one| drop(one.outcome.send(outcome.clone())));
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

/// Returns all conditions and marks. Of two marks of one key, either will do.
fn merged_references(contributions: &mut [Contribution]) -> RowChanges {
    let (mut conditions, mut writes) = (Vec::new(), BTreeMap::new());
    for Contribution { references, .. } in contributions {
        conditions.append(&mut references.conditions);
        writes.extend(references.writes.drain(..));
    }
    conditions.sort_by(|one, other| one.range.cmp(&other.range));
    conditions.dedup();
    RowChanges { conditions, writes: writes.into_iter().collect() }
}
