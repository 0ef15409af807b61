//! Group commit for small statements that are transactions by themselves. Those that wait for one table share a commit.
//!
//! - `appends`: statements whose rows are made already
//! - `turns`: statements that compute their rows from the stored ones with their keys
//! - `keyed_rows`: those stored rows
//!
//! Invariant: a statement hears of its outcome only after the commit, even if it writes nothing.

mod appends;
mod keyed_rows;
mod turns;

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster::{RowChanges, Transaction, UncommittedChange};
use execution::storage_error::storage_error;
use model::{TableSchema, sqlstate};
use tokio::sync::oneshot;
use values::error::{Error, Result};

pub use self::appends::{Append, KeyRule, append};
pub use self::turns::{Turn, join};
use crate::database::row_changes::merged;

/// The statements that wait.
#[derive(Debug, Default)]
pub(super) struct Queues {
    appends: appends::AppendQueues,
    turns: turns::TurnQueues,
}

/// What became of a statement's changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// They are durable.
    Committed,
    /// They had no effect, perhaps because of another member.
    NotStored,
}

/// A member's share of a commit.
#[derive(Debug)]
struct Contribution {
    changes: Vec<UncommittedChange>,
    /// Its conditions and writes of ordinary tables: new rows, or the marks of foreign keys.
    ordinary: RowChanges,
    outcome: oneshot::Sender<Result<Outcome>>,
}

/// Takes the changes out of the contributions to one table.
fn transaction_of(
    table: &Arc<TableSchema>,
    contributions: &mut [Contribution],
) -> Result<Transaction> {
    let ordinary = Some(merged_ordinary(contributions)).filter(|all| !all.is_empty());
    let changes = contributions.iter_mut().flat_map(|one| std::mem::take(&mut one.changes));
    Ok(Transaction {
        changes: merged(changes.collect())?,
        rows: ordinary.map(|all| (table.database, all)).into_iter().collect(),
        made_for: vec![Arc::clone(table)],
        ..Transaction::default()
    })
}

/// Returns what the commit of a group means for each member.
fn outcome_of(committed: cluster::Result<()>) -> Result<Outcome> {
    match committed {
        Ok(()) => Ok(Outcome::Committed),
        Err(error) if error.concerns_all() => Err(storage_error(error)),
        Err(_) => Ok(Outcome::NotStored),
    }
}

fn tell(contributions: Vec<Contribution>, outcome: &Result<Outcome>) {
    contributions.into_iter().for_each(|one| drop(one.outcome.send(outcome.clone())));
}

fn interrupted() -> Error {
    Error::new(sqlstate::STATEMENT_COMPLETION_UNKNOWN, "a commit was interrupted")
}

/// Returns all conditions and writes in the order of their keys. Of two writes of one key, the last stays.
fn merged_ordinary(contributions: &mut [Contribution]) -> RowChanges {
    let (mut conditions, mut writes) = (Vec::new(), BTreeMap::new());
    for Contribution { ordinary, .. } in contributions {
        conditions.append(&mut ordinary.conditions);
        writes.extend(ordinary.writes.drain(..));
    }
    conditions.sort_by(|one, other| one.range.cmp(&other.range));
    conditions.dedup();
    RowChanges { conditions, writes: writes.into_iter().collect() }
}
