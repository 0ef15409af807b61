//! The numbers of sequences. A node takes them from the store in blocks, by commits of their own: a
//! rollback gives none back, and a restart leaves a gap.
//!
//! Invariant: a call that begins after another has ended gets later numbers, on whichever node. For
//! that, a node with peers serves a call from its block only if the block was the newest at some
//! time after the call began. The commit that takes the block shows that, and so does a read that
//! finds the block's end still stored. Calls that wait together share one such read or commit.
// FORMAT: docs/formats/ordinary.md, v1

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cluster::{Cluster, Condition, RowChanges, Transaction};
use execution::storage_error::storage_error;
use model::ordinary::Sequence;
use model::{TableId, TableSchema};
use parking_lot::Mutex;
use tokio::time::Instant;
use values::error::{Error, Result};

use crate::key::sequence_key;

/// Numbers that a node without peers takes at once, at least. Others grow their blocks to this.
const BLOCK_NUMBERS: usize = 32;
/// A node with peers takes so many blocks in a row without spare numbers, because those become a
/// gap when another node takes a block.
const EXACT_BLOCKS: usize = 8;
/// With more sequences in use, the blocks of idle ones are given up.
const BLOCKS_MAX: usize = 10_000;
/// How often a node tries to take a block while others take theirs.
const ATTEMPTS_MAX: usize = 100;
/// After so many failed attempts, a node asks the others to pause. Otherwise one that is nearer to
/// the leader could win every time.
const ATTEMPTS_BEFORE_PAUSE: usize = 2;
/// The longest pause that a node makes for another.
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// Asks the other nodes to call [`Sequences::pause`] with this duration.
pub type RequestPause<'a> = dyn Fn(Duration) + Send + Sync + 'a;

/// The blocks of numbers that this node has taken.
#[derive(Debug, Default)]
pub struct Sequences {
    blocks: Mutex<HashMap<TableId, Arc<Allocator>>>,
    /// The temporary sequences of a session, which has a value of this type for them.
    temporary: Mutex<HashMap<TableId, State>>,
}

/// This node's block of one sequence, and the calls that wait for it.
#[derive(Debug, Default)]
struct Allocator {
    block: tokio::sync::Mutex<Block>,
    demand: Mutex<Demand>,
    /// Until then, this node lets others take their blocks first.
    paused_until: Mutex<Option<Instant>>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Demand {
    /// How many calls have begun.
    calls_count: u64,
    /// How many numbers the unfinished calls still need.
    numbers_count: usize,
}

/// A call of [`Sequences::take`]. It is part of the [`Demand`] until it is dropped.
struct Call<'a> {
    allocator: &'a Allocator,
    /// How many calls began before it.
    position: u64,
    missing_count: usize,
    has_peers: bool,
    request_pause: &'a RequestPause<'a>,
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
    /// It was the newest block of all nodes after so many calls had begun.
    confirmed_calls_count: u64,
    /// How many blocks this node took right before it, with none of another node in between.
    streak: usize,
}

/// The last number, and whether it has been handed out.
type State = (i64, bool);

impl Sequences {
    /// Hands out the next numbers. In a cluster each call costs a round trip, whatever its `count`.
    ///
    /// # Errors
    /// 2200H at the end of a sequence.
    pub async fn take(
        &self,
        cluster: &Arc<Cluster>,
        sequence: &TableSchema,
        count: usize,
        request_pause: &RequestPause<'_>,
    ) -> Result<Vec<i64>> {
        if sequence.id.is_temporary() {
            return self.take_temporary(sequence, count);
        }
        let increment = definition(sequence)?.increment;
        let allocator = self.allocator(sequence.id);
        let mut call = Call::begin(&allocator, count, cluster.has_peers(), request_pause);
        let mut block = allocator.block.lock().await;
        block.follow_definition(cluster, sequence).await?;
        let mut numbers = Vec::with_capacity(count);
        while call.missing_count > 0 {
            let is_confirmed = !call.has_peers || call.position < block.confirmed_calls_count;
            if block.left == 0 || block.version != sequence.version || !is_confirmed {
                Box::pin(block.confirm_or_replace(cluster, sequence, &call)).await?;
            }
            let served_count = block.left.min(call.missing_count);
            for _ in 0..served_count {
                let number = block.next;
                numbers.push(number);
                (block.given, block.next) = ((number, true), number.wrapping_add(increment));
            }
            block.left -= served_count;
            call.reduce_demand(served_count);
        }
        Ok(numbers)
    }

    /// Takes no new block for a while, because another node keeps losing the race for one.
    pub fn pause(&self, sequence: TableId, duration: Duration) {
        let until = Instant::now() + duration.min(PAUSE_MAX);
        let allocator = self.allocator(sequence);
        let mut paused_until = allocator.paused_until.lock();
        *paused_until = (*paused_until).max(Some(until));
    }

    /// Takes back numbers that nobody has seen, unless this node has handed out later ones since.
    /// If another node has, the next call finds the block outdated and drops them with it.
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
        let allocator = self.allocator(sequence.id);
        let mut block = allocator.block.lock().await;
        if block.version == sequence.version && block.given == (*last, true) {
            (block.given, block.next) = ((*first, false), *first);
            block.left += numbers.len();
        }
    }

    /// Drops this node's block, because another node has set the number. The next read would show
    /// that too, except if the stored number is the block's end again. Nodes of 0.5.0 do not read.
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
        let allocator = self.allocator(sequence.id);
        let mut block = allocator.block.lock().await;
        *block = Block::default();
        store(cluster, sequence, Vec::new(), (value, is_called)).await.map_err(storage_error)
    }

    /// Returns the last number, and whether it has been handed out. No number after it has been.
    pub async fn state(&self, cluster: &Arc<Cluster>, sequence: &TableSchema) -> Result<State> {
        if sequence.id.is_temporary() {
            let first = (definition(sequence)?.start, false);
            return Ok(self.temporary.lock().get(&sequence.id).copied().unwrap_or(first));
        }
        let allocator = self.allocator(sequence.id);
        let block = allocator.block.lock().await;
        block.state(cluster, sequence).await
    }

    /// Returns the same, and gives up this node's block, so that the next number changes the store.
    pub(crate) async fn give_up(&self, cluster: &Cluster, sequence: &TableSchema) -> Result<State> {
        let allocator = self.allocator(sequence.id);
        let mut block = allocator.block.lock().await;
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

    fn allocator(&self, sequence: TableId) -> Arc<Allocator> {
        let mut blocks = self.blocks.lock();
        if blocks.len() >= BLOCKS_MAX {
            blocks.retain(|_, allocator| Arc::strong_count(allocator) > 1);
        }
        Arc::clone(blocks.entry(sequence).or_default())
    }
}

impl<'a> Call<'a> {
    fn begin(
        allocator: &'a Allocator,
        count: usize,
        has_peers: bool,
        request_pause: &'a RequestPause<'a>,
    ) -> Self {
        let mut demand = allocator.demand.lock();
        let position = demand.calls_count;
        demand.calls_count += 1;
        demand.numbers_count += count;
        Self { allocator, position, missing_count: count, has_peers, request_pause }
    }

    fn reduce_demand(&mut self, count: usize) {
        self.missing_count -= count;
        self.allocator.demand.lock().numbers_count -= count;
    }

    fn demand(&self) -> Demand {
        *self.allocator.demand.lock()
    }

    /// Returns how many numbers a new block gets.
    fn block_size(&self, demand: Demand, streak: usize) -> usize {
        if self.has_peers {
            demand.numbers_count.max(streak.saturating_sub(EXACT_BLOCKS).min(BLOCK_NUMBERS))
        } else {
            self.missing_count.max(BLOCK_NUMBERS)
        }
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        self.reduce_demand(self.missing_count);
    }
}

impl Block {
    /// Keeps the block through the changes of a definition that leave the numbers as they are.
    async fn follow_definition(&mut self, cluster: &Cluster, sequence: &TableSchema) -> Result<()> {
        // RENAME takes two versions.
        if self.version + 2 == sequence.version && self.name != sequence.name {
            (self.version, self.name) = (sequence.version, sequence.name.clone());
        }
        // A rewrite hands the sequence to the copy of its table.
        let new = definition(sequence)?;
        let is_handed_over = |old: &Sequence| {
            old.owner.zip(new.owner).is_some_and(|(from, to)| from.0 != to.0)
                && *new == Sequence { owner: new.owner, ..old.clone() }
        };
        if self.version + 1 == sequence.version
            && self.defined.as_ref().is_some_and(is_handed_over)
            // The same statement may have restarted it on another node.
            && load(cluster, sequence).await?.0 == (self.end, true)
        {
            (self.version, self.defined) = (sequence.version, Some(new.clone()));
        }
        Ok(())
    }

    /// Makes this a block with numbers for a call, and for the others that have begun by now.
    async fn confirm_or_replace(
        &mut self,
        cluster: &Arc<Cluster>,
        sequence: &TableSchema,
        call: &Call<'_>,
    ) -> Result<()> {
        let defined = definition(sequence)?;
        let paused_until = call.allocator.paused_until.lock().take_if(|_| self.left == 0);
        if let Some(until) = paused_until {
            tokio::time::sleep_until(until).await;
        }
        for attempt in 1..=ATTEMPTS_MAX {
            // Count the calls before the read: it says nothing about those that begin during it.
            let (started, calls_count) = (Instant::now(), call.demand().calls_count);
            let (state, unchanged) = load(cluster, sequence).await?;
            let is_newest = self.version == sequence.version && state == (self.end, true);
            if is_newest && self.left > 0 {
                self.confirmed_calls_count = calls_count;
                return Ok(());
            }
            let streak = if is_newest { self.streak.saturating_add(1) } else { 0 };
            let demand = call.demand();
            let (next, left, end) = block_after(defined, state, call.block_size(demand, streak))
                .ok_or_else(|| used_up(&sequence.name, defined))?;
            match store(cluster, sequence, vec![unchanged], (end, true)).await {
                Ok(()) => {
                    *self = Self {
                        version: sequence.version,
                        name: sequence.name.clone(),
                        defined: Some(defined.clone()),
                        next,
                        left,
                        given: (next, false),
                        end,
                        confirmed_calls_count: demand.calls_count,
                        streak,
                    };
                    return Ok(());
                }
                // A block that may have been taken is only a gap.
                Err(
                    cluster::Error::ConditionFailed
                    | cluster::Error::LockLost
                    | cluster::Error::CommitUnknown(_),
                ) => {}
                Err(error) => return Err(storage_error(error)),
            }
            if attempt >= ATTEMPTS_BEFORE_PAUSE && call.has_peers {
                // Two attempts, because a commit that is already under way may spoil the first.
                (call.request_pause)(started.elapsed() * 2);
            }
        }
        Err(Error::new("40001", format!("sequence \"{}\" is too busy", sequence.name))
            .hint("run the transaction again"))
    }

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
