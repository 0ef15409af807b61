//! The numbers of sequences. A node takes them from the store in blocks, by commits of their own: a rollback gives
//! none back, and a restart leaves a gap.
// FORMAT: docs/formats/ordinary.md, v1

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use cluster::{Cluster, Condition, RowChanges, Transaction};
use execution::storage_error::storage_error;
use model::ordinary::Sequence;
use model::{TableId, TableSchema};
use parking_lot::Mutex;
use values::error::{Error, Result};

use crate::key::sequence_key;

/// Numbers that a node takes at once, at least.
const BLOCK_NUMBERS: usize = 32;
/// With more sequences in use, the blocks of idle ones are given up.
const BLOCKS_MAX: usize = 10_000;
/// How often a node tries to take a block while others take theirs.
const ATTEMPTS_MAX: usize = 100;

/// The blocks of numbers that this node has taken.
#[derive(Debug, Default)]
pub struct Sequences {
    blocks: Mutex<HashMap<TableId, Arc<tokio::sync::Mutex<Block>>>>,
    /// The temporary sequences of a session, which has a value of this type for them.
    temporary: Mutex<HashMap<TableId, State>>,
}

#[derive(Debug, Default)]
struct Block {
    /// The definition that it was taken under.
    version: u32,
    name: String,
    defined: Option<Sequence>,
    next: i64,
    left: usize,
    /// The numbers that this node has handed out.
    given: State,
    /// Its last number.
    end: i64,
}

/// The last number, and whether it has been handed out.
type State = (i64, bool);

impl Sequences {
    /// Hands out the next numbers.
    ///
    /// # Errors
    /// 2200H at the end of a sequence.
    pub async fn take(
        &self,
        cluster: &Arc<Cluster>,
        sequence: &TableSchema,
        count: usize,
    ) -> Result<Vec<i64>> {
        if sequence.id.is_temporary() {
            return self.take_temporary(sequence, count);
        }
        let increment = definition(sequence)?.increment;
        let mut block = self.block(sequence.id).lock_owned().await;
        // RENAME takes two versions, and leaves the numbers as they are.
        if block.version + 2 == sequence.version && block.name != sequence.name {
            (block.version, block.name) = (sequence.version, sequence.name.clone());
        }
        // A rewrite hands it to the copy of its table, and leaves them too.
        let new = definition(sequence)?;
        let is_handed_over = |old: &Sequence| {
            old.owner.zip(new.owner).is_some_and(|(from, to)| from.0 != to.0)
                && *new == Sequence { owner: new.owner, ..old.clone() }
        };
        if block.version + 1 == sequence.version
            && block.defined.as_ref().is_some_and(is_handed_over)
            // The same statement may have restarted it on another node.
            && load(cluster, sequence).await?.0 == (block.end, true)
        {
            (block.version, block.defined) = (sequence.version, Some(new.clone()));
        }
        let mut numbers = Vec::with_capacity(count);
        while numbers.len() < count {
            if block.left == 0 || block.version != sequence.version {
                *block =
                    take_block(cluster, sequence, BLOCK_NUMBERS.max(count - numbers.len())).await?;
            }
            numbers.push(block.next);
            (block.given, block.next, block.left) =
                ((block.next, true), block.next.wrapping_add(increment), block.left - 1);
        }
        Ok(numbers)
    }

    /// Takes back numbers that nobody has seen, unless later ones were handed out since.
    pub async fn take_back(&self, sequence: &TableSchema, numbers: &[i64]) {
        let (Some(defined), Some(first), Some(last)) =
            (sequence.sequence(), numbers.first(), numbers.last())
        else {
            return;
        };
        if !numbers.is_sorted_by(|one, next| one.checked_add(defined.increment) == Some(*next)) {
            return;
        }
        if sequence.id.is_temporary() {
            let mut all = self.temporary.lock();
            if let Some(state) = all.get_mut(&sequence.id).filter(|it| **it == (*last, true)) {
                *state = (*first, false);
            }
            return;
        }
        let mut block = self.block(sequence.id).lock_owned().await;
        if block.version == sequence.version && block.given == (*last, true) {
            (block.given, block.next) = ((*first, false), *first);
            block.left += numbers.len();
        }
    }

    /// Drops this node's block, because another node has set the number.
    pub fn discard_block(&self, sequence: TableId) {
        self.blocks.lock().remove(&sequence);
    }

    /// Sets the number. The caller makes the other nodes discard their blocks.
    ///
    /// # Errors
    /// 22003 outside of the sequence's bounds.
    pub async fn set(
        &self,
        cluster: &Arc<Cluster>,
        sequence: &TableSchema,
        value: i64,
        is_called: bool,
    ) -> Result<()> {
        let Sequence { min, max, .. } = *definition(sequence)?;
        if !(min..=max).contains(&value) {
            let name = &sequence.name;
            let message = format!(
                "setval: value {value} is out of bounds for sequence \"{name}\" ({min}..{max})"
            );
            return Err(Error::new("22003", message));
        }
        if sequence.id.is_temporary() {
            self.temporary.lock().insert(sequence.id, (value, is_called));
            return Ok(());
        }
        let mut block = self.block(sequence.id).lock_owned().await;
        *block = Block::default();
        store(cluster, sequence, Vec::new(), (value, is_called)).await.map_err(storage_error)
    }

    /// Returns the last number, and whether it has been handed out. No number after it has been.
    pub async fn state(&self, cluster: &Arc<Cluster>, sequence: &TableSchema) -> Result<State> {
        if sequence.id.is_temporary() {
            let first = (definition(sequence)?.start, false);
            return Ok(self.temporary.lock().get(&sequence.id).copied().unwrap_or(first));
        }
        self.block(sequence.id).lock_owned().await.state(cluster, sequence).await
    }

    /// Returns the same, and gives up this node's block, so that the next number changes the store.
    pub(crate) async fn give_up(&self, cluster: &Cluster, sequence: &TableSchema) -> Result<State> {
        let mut block = self.block(sequence.id).lock_owned().await;
        std::mem::take(&mut *block).state(cluster, sequence).await
    }

    /// Forgets all temporary sequences but some.
    pub fn retain_temporary(&self, keeps: impl Fn(TableId) -> bool) {
        self.temporary.lock().retain(|id, _| keeps(*id));
    }

    fn take_temporary(&self, sequence: &TableSchema, count: usize) -> Result<Vec<i64>> {
        let (defined, mut all) = (definition(sequence)?, self.temporary.lock());
        let state = all.entry(sequence.id).or_insert((defined.start, false));
        let next = |_| {
            let (next, ..) =
                block_after(defined, *state, 1).ok_or_else(|| used_up(&sequence.name, defined))?;
            *state = (next, true);
            Ok(next)
        };
        (0..count).map(next).collect()
    }

    fn block(&self, sequence: TableId) -> Arc<tokio::sync::Mutex<Block>> {
        let mut blocks = self.blocks.lock();
        if blocks.len() >= BLOCKS_MAX {
            blocks.retain(|_, block| Arc::strong_count(block) > 1);
        }
        Arc::clone(blocks.entry(sequence).or_default())
    }
}

impl Block {
    async fn state(&self, cluster: &Cluster, sequence: &TableSchema) -> Result<State> {
        let (state, _) = load(cluster, sequence).await?;
        Ok(if self.left > 0 && state == (self.end, true) { self.given } else { state })
    }
}

fn definition(sequence: &TableSchema) -> Result<&Sequence> {
    sequence
        .sequence()
        .ok_or_else(|| Error::new("42809", format!("\"{}\" is not a sequence", sequence.name)))
}

fn used_up(name: &str, defined: &Sequence) -> Error {
    let (which, bound) =
        if defined.increment > 0 { ("maximum", defined.max) } else { ("minimum", defined.min) };
    Error::new("2200H", format!("nextval: reached {which} value of sequence \"{name}\" ({bound})"))
}

async fn take_block(
    cluster: &Arc<Cluster>,
    sequence: &TableSchema,
    wanted: usize,
) -> Result<Block> {
    let defined = definition(sequence)?;
    for _ in 0..ATTEMPTS_MAX {
        let (state, unchanged) = load(cluster, sequence).await?;
        let Some((next, left, end)) = block_after(defined, state, wanted) else {
            return Err(used_up(&sequence.name, defined));
        };
        match store(cluster, sequence, vec![unchanged], (end, true)).await {
            Ok(()) => {
                return Ok(Block {
                    version: sequence.version,
                    name: sequence.name.clone(),
                    defined: Some(defined.clone()),
                    next,
                    left,
                    given: (next, false),
                    end,
                });
            }
            // A block that may have been taken is only a gap.
            Err(
                cluster::Error::ConditionFailed
                | cluster::Error::LockLost
                | cluster::Error::CommitUnknown(_),
            ) => {}
            Err(error) => return Err(storage_error(error)),
        }
    }
    Err(Error::new("40001", format!("sequence \"{}\" is too busy", sequence.name))
        .hint("run the transaction again"))
}

/// Returns the first number of the next block, how many it has, and its last. `None` at the end of the sequence.
fn block_after(
    sequence: &Sequence,
    (last, is_called): State,
    wanted: usize,
) -> Option<(i64, usize, i64)> {
    let step = i128::from(sequence.increment);
    let (near, far) =
        if step > 0 { (sequence.min, sequence.max) } else { (sequence.max, sequence.min) };
    let next = i64::try_from(i128::from(last) + if is_called { step } else { 0 }).ok();
    let next = next
        .filter(|next| (sequence.min..=sequence.max).contains(next))
        .or(sequence.cycles.then_some(near))?;
    let count = ((i128::from(far) - i128::from(next)) / step + 1).min(wanted as i128);
    Some((
        next,
        usize::try_from(count).ok()?,
        i64::try_from(i128::from(next) + (count - 1) * step).ok()?,
    ))
}

/// Returns the stored state, and the condition that it stays so.
async fn load(cluster: &Cluster, sequence: &TableSchema) -> Result<(State, Condition)> {
    let keys = [sequence_key(sequence.id)];
    let snapshot = cluster.table_snapshot(sequence.database, None).await.map_err(storage_error)?;
    let value = snapshot.get(&keys).await.map_err(storage_error)?.pop().flatten();
    let condition = Condition::key(&keys[0], value.as_deref());
    let Some(value) = value else {
        return Ok(((definition(sequence)?.start, false), condition));
    };
    match value.split_first_chunk() {
        Some((number, [is_called])) => {
            Ok(((i64::from_be_bytes(*number), *is_called == 1), condition))
        }
        // It has moved to another database.
        None if value.is_empty() => Err(crate::access::outdated(sequence)),
        _ => Err(Error::new(
            "XX001",
            format!("the number of sequence \"{}\" cannot be read", sequence.name),
        )),
    }
}

async fn store(
    cluster: &Arc<Cluster>,
    sequence: &TableSchema,
    conditions: Vec<Condition>,
    (number, is_called): State,
) -> cluster::Result<()> {
    let value = Bytes::from([&number.to_be_bytes()[..], &[u8::from(is_called)]].concat());
    let changes = RowChanges { conditions, writes: vec![(sequence_key(sequence.id), Some(value))] };
    cluster
        .commit(Transaction { rows: vec![(sequence.database, changes)], ..Transaction::default() })
        .await
}

#[cfg(test)]
mod tests {
    use model::ordinary::ColumnType;

    use super::*;

    #[test]
    fn a_block_stays_within_the_bounds_of_its_sequence() {
        let (column_type, owner) = (ColumnType::I64, None);
        let up = Sequence {
            column_type,
            start: 1,
            increment: 3,
            min: 1,
            max: i64::MAX,
            cycles: false,
            owner,
        };
        assert_eq!(block_after(&up, (1, false), 32), Some((1, 32, 94)));
        assert_eq!(
            block_after(&up, (i64::MAX - 7, true), 32),
            Some((i64::MAX - 4, 2, i64::MAX - 1))
        );
        assert_eq!(block_after(&up, (i64::MAX - 1, true), 32), None);
        let down = Sequence { increment: -2, min: -5, max: -1, cycles: true, ..up };
        assert_eq!(block_after(&down, (-5, true), 32), Some((-1, 3, -5)));
    }
}
