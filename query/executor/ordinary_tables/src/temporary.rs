//! The ordered map of a session's temporary tables. It is written at once, not at COMMIT.
//!
//! Entries are packed into blocks, which snapshots share and a write copies. So a savepoint takes no
//! time, and each block reserves its memory for as long as any snapshot has it.

use std::sync::Arc;

use bytes::Bytes;
use cluster::{Direction, KeyRange, Page};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation};
use imbl::OrdMap;
use model::TableId;
use model::ordinary::SpaceId;
use parking_lot::Mutex;
use values::error::{Error, Result};

/// The most bytes of all entries of a session.
pub const BYTES_MAX: usize = 1 << 30;
/// A block of this size takes no further key.
const BLOCK_BYTES: usize = 8 << 10;
/// A page ends with the entry that takes it to this size.
const PAGE_BYTES: usize = 4 << 20;

/// The rows and index entries of temporary tables.
#[derive(Debug, Default)]
pub struct TemporaryRows(Mutex<State>);

#[derive(Clone, Debug, Default)]
struct State {
    /// By the eight bytes of table and space that their keys begin with.
    spaces: OrdMap<u64, Space>,
    size_bytes: usize,
    memory: Option<Arc<MemoryReservation>>,
}

#[derive(Clone, Debug, Default)]
struct Space {
    /// Each under a key that is at most its first, and above those of the blocks before.
    blocks: OrdMap<Bytes, Arc<Block>>,
    count: usize,
    size_bytes: usize,
}

/// Keys without their space, and values, in order.
#[derive(Debug)]
struct Block {
    bytes: Vec<u8>,
    /// Where the key and the value of each entry begin.
    starts: Vec<[u32; 2]>,
    memory: MemoryReservation,
}

impl TemporaryRows {
    /// Lets new entries take memory of a pool.
    pub fn open(&self, pool: &Arc<dyn MemoryPool>) {
        self.0.lock().memory.get_or_insert_with(|| {
            Arc::new(MemoryConsumer::new("temporary tables").register(pool))
        });
    }

    /// Returns a copy that later writes do not change.
    pub fn snapshot(&self) -> Arc<Self> {
        Arc::new(Self(Mutex::new(self.0.lock().clone())))
    }

    /// Goes back to a snapshot.
    pub fn restore(&self, snapshot: &Self) {
        let state = snapshot.0.lock().clone();
        *self.0.lock() = state;
    }

    /// Removes all spaces but some.
    pub fn retain(&self, keeps: impl Fn(TableId, SpaceId) -> bool) {
        let state = &mut *self.0.lock();
        let gone = state
            .spaces
            .keys()
            .filter(|id| !keeps(TableId((**id >> 32) as u32), SpaceId(**id as u32)));
        for id in gone.copied().collect::<Vec<_>>() {
            state.size_bytes -= state.spaces.remove(&id).map_or(0, |space| space.size_bytes);
        }
    }

    /// Returns the number of entries in the space of a key.
    pub(crate) fn count(&self, key: &[u8]) -> usize {
        self.0.lock().spaces.get(&split(key).0).map_or(0, |space| space.count)
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<Bytes> {
        let ((id, key), state) = (split(key), self.0.lock());
        let (_, block) = state.spaces.get(&id)?.blocks.get_prev(key)?;
        Some(Bytes::copy_from_slice(block.entry(block.find(key).ok()?).1))
    }

    /// Writes a value, or deletes a key. After an error the caller restores a snapshot.
    pub(crate) fn write(&self, key: &[u8], value: Option<&[u8]>) -> Result<()> {
        let ((id, key), state) = (split(key), &mut *self.0.lock());
        let memory =
            state.memory.as_ref().ok_or_else(|| Error::internal("temporary tables have memory"))?;
        let space = state.spaces.entry(id).or_default();
        let others = state.size_bytes - space.size_bytes;
        space.write(key, value, memory)?;
        state.size_bytes = others + space.size_bytes;
        if state.size_bytes > BYTES_MAX {
            return Err(Error::new(
                "53200",
                format!("temporary tables of a session take {BYTES_MAX} bytes at most"),
            ));
        }
        Ok(())
    }

    /// Returns the first entries of a range within one space.
    pub(crate) fn scan(&self, range: &KeyRange, direction: Direction, entries_max: usize) -> Page {
        let (id, start) = split(&range.start);
        let end = range.end.strip_prefix(&id.to_be_bytes());
        let blocks =
            self.0.lock().spaces.get(&id).map(|space| space.blocks.clone()).unwrap_or_default();
        let place = |block: &Block, key: &[u8]| block.find(key).unwrap_or_else(|at| at);
        let first = blocks.get_prev(start).map(|(key, _)| key.clone()).unwrap_or_default();
        let within = match end {
            Some(end) => blocks.range::<_, Bytes>(first..=Bytes::copy_from_slice(end.max(start))),
            None => blocks.range::<_, Bytes>(first..),
        };
        let entries = within.flat_map(|(_, block)| {
            (place(block, start)..end.map_or(block.starts.len(), |end| place(block, end)))
                .map(move |at| block.entry(at))
        });
        match direction {
            Direction::Forward => page(id, entries, entries_max),
            Direction::Backward => page(id, entries.rev(), entries_max),
        }
    }
}

fn split(key: &[u8]) -> (u64, &[u8]) {
    key.split_first_chunk().map_or((0, key), |(id, rest)| (u64::from_be_bytes(*id), rest))
}

fn page<'a>(
    space: u64,
    mut entries: impl Iterator<Item = (&'a [u8], &'a [u8])>,
    entries_max: usize,
) -> Page {
    let (mut bytes, mut lengths) = (Vec::new(), Vec::new());
    while lengths.len() < entries_max.max(1)
        && bytes.len() < PAGE_BYTES
        && let Some((key, value)) = entries.next()
    {
        [&space.to_be_bytes()[..], key, value]
            .iter()
            .for_each(|part| bytes.extend_from_slice(part));
        lengths.push((size_of_val(&space) + key.len(), value.len()));
    }
    let (mut bytes, is_last) = (Bytes::from(bytes), entries.next().is_none());
    Page {
        entries: lengths
            .into_iter()
            .map(|(key, value)| (bytes.split_to(key), bytes.split_to(value)))
            .collect(),
        is_last,
    }
}

impl Space {
    fn write(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        memory: &MemoryReservation,
    ) -> Result<()> {
        let first = self.blocks.get_prev(key).map(|(first, _)| first.clone()).unwrap_or_default();
        let shared = self.blocks.entry(first.clone()).or_insert_with(|| {
            Arc::new(Block { bytes: Vec::new(), starts: Vec::new(), memory: memory.new_empty() })
        });
        if Arc::get_mut(shared).is_none() {
            *shared = Arc::new(shared.copied_from(0)?);
        }
        let block = Arc::get_mut(shared).expect("a shared block was copied above");
        let (count, size_bytes) =
            (self.count - block.starts.len(), self.size_bytes - block.bytes.len());
        let at = block.write(key, value);
        let length = block.starts.len();
        (self.count, self.size_bytes) = (count + length, size_bytes + block.bytes.len());
        if length == 0 {
            self.blocks.remove(&first);
        } else if length > 1 && block.bytes.len() > BLOCK_BYTES {
            // New rows come in order, and leave full blocks behind.
            let rest = block.split_off(if at + 1 == length { at } else { length / 2 })?;
            self.blocks.insert(Bytes::copy_from_slice(rest.entry(0).0), Arc::new(rest));
        } else {
            block.reserve()?;
        }
        Ok(())
    }
}

impl Block {
    fn start(&self, at: usize) -> usize {
        self.starts.get(at).map_or(self.bytes.len(), |[key, _]| *key as usize)
    }

    fn entry(&self, at: usize) -> (&[u8], &[u8]) {
        let [key, value] = self.starts[at].map(|start| start as usize);
        (&self.bytes[key..value], &self.bytes[value..self.start(at + 1)])
    }

    fn find(&self, wanted: &[u8]) -> std::result::Result<usize, usize> {
        self.starts
            .binary_search_by(|[key, value]| self.bytes[*key as usize..*value as usize].cmp(wanted))
    }

    /// Returns the position of the key.
    fn write(&mut self, key: &[u8], value: Option<&[u8]>) -> usize {
        let (at, next) = self.find(key).map_or_else(|at| (at, at), |at| (at, at + 1));
        let (start, end) = (self.start(at), self.start(next));
        let entry = value.map(|value| [key, value].concat()).unwrap_or_default();
        if entry.len() != end - start {
            for later in self.starts[next..].as_flattened_mut() {
                *later = *later + entry.len() as u32 - (end - start) as u32;
            }
        }
        self.bytes.splice(start..end, entry);
        self.starts.splice(at..next, value.map(|_| [start as u32, (start + key.len()) as u32]));
        at
    }

    fn copied_from(&self, at: usize) -> Result<Self> {
        let start = self.start(at);
        let starts =
            self.starts[at..].iter().map(|pair| pair.map(|own| own - start as u32)).collect();
        let copy =
            Self { bytes: self.bytes[start..].to_vec(), starts, memory: self.memory.new_empty() };
        copy.reserve().map(|()| copy)
    }

    fn split_off(&mut self, at: usize) -> Result<Self> {
        let rest = self.copied_from(at)?;
        (self.bytes, self.starts) =
            (self.bytes[..self.start(at)].to_vec(), self.starts[..at].to_vec());
        self.reserve().map(|()| rest)
    }

    fn reserve(&self) -> Result<()> {
        let size_bytes = self.bytes.capacity() + self.starts.capacity() * size_of::<[u32; 2]>();
        self.memory.try_resize(size_bytes).map_err(|_| {
            Error::new("53200", "out of memory for temporary tables")
                .hint("create the table without TEMP")
        })
    }
}
