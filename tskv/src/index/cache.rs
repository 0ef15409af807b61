//! The ids of keys met lately, of all vnodes of a node. It is a cache only: what it does not know is
//! looked up.
//!
//! A key is known by 128 bits of XXH3 under a salt that nobody outside can know, so that no two keys that
//! are met are taken for one another.
//!
//! Senders write their series in turn. A cache that forgot the least recently used key would then know none as soon as
//! one did not fit, so this one forgets keys at random.

use std::collections::HashMap;

use foldhash::fast::RandomState;
use parking_lot::Mutex;
use twox_hash::XxHash3_128;

/// The fewest parts with a lock of their own. There are less than twice as many.
const SHARDS_MIN: usize = 16;
/// Bytes of memory where nobody says otherwise.
const BYTES: usize = 100 << 20;
const SHARD_SLOTS_MIN: usize = 1 << 11;

/// Bytes of a slot of a map: mark, id, and the byte of control that hashbrown keeps for it.
const SLOT_BYTES: usize = size_of::<(Mark, u32)>() + 1;

/// What a key is known by. A `u128` would need padding beside the id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Mark([u8; 16]);

/// Tells the keys of one index from those of others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Salt(u64);

/// The ids of keys met lately.
#[derive(Debug)]
pub struct SeriesCache {
    shards: Vec<Mutex<Shard>>,
    shard_keys_max: usize,
}

/// What the cache holds, and how often it knew what it was asked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SeriesCacheTotals {
    /// Keys.
    pub keys: usize,
    /// Bytes of memory they take, about.
    pub bytes: usize,
    /// Questions that were answered.
    pub hits: u64,
    /// Questions that were not.
    pub misses: u64,
}

#[derive(Debug, Default)]
struct Shard {
    ids: HashMap<Mark, u32, RandomState>,
    hits: u64,
    misses: u64,
}

impl Default for SeriesCache {
    fn default() -> Self {
        Self::new(BYTES)
    }
}

impl Salt {
    pub(super) fn mark(self, key: &[u8]) -> Mark {
        Mark(XxHash3_128::oneshot_with_seed(self.0, key).to_le_bytes())
    }
}

impl SeriesCache {
    /// Makes a cache that takes about so many bytes of memory at most.
    pub fn new(bytes: usize) -> Self {
        // A map has a power of two of slots, and fills seven eighths. So the number of maps makes up the size.
        let slots = (bytes / SLOT_BYTES).max(SHARDS_MIN * SHARD_SLOTS_MIN);
        let shard_slots = 1 << (slots / SHARDS_MIN).ilog2();
        Self {
            shards: (0..slots / shard_slots).map(|_| Mutex::default()).collect(),
            shard_keys_max: shard_slots / 8 * 7,
        }
    }

    /// Returns a salt that no other index has.
    pub(super) fn salt(&self) -> Salt {
        Salt(rand::random())
    }

    fn get(&self, mark: Mark) -> Option<u32> {
        self.shard(mark).lock().get(mark)
    }

    /// Returns the ids of keys. Without a lock between two lookups, the processor waits for their memory together.
    pub(super) fn get_all(&self, marks: &[Mark]) -> Vec<Option<u32>> {
        if marks.len() < 4 * self.shards.len() {
            return marks.iter().map(|mark| self.get(*mark)).collect();
        }
        let mut places = vec![Vec::new(); self.shards.len()];
        marks.iter().enumerate().for_each(|(at, mark)| places[self.shard_number(*mark)].push(at));
        let mut ids = vec![None; marks.len()];
        for (shard, places) in self.shards.iter().zip(places) {
            let mut shard = shard.lock();
            for at in places {
                ids[at] = shard.get(marks[at]);
            }
        }
        ids
    }

    /// Returns the id of a recent key. It counts no miss, because its caller then asks [`Self::get_all`].
    pub(super) fn try_get(&self, mark: Mark) -> Option<u32> {
        let mut shard = self.shard(mark).lock();
        let known = shard.ids.get(&mark).copied();
        shard.hits += u64::from(known.is_some());
        known
    }

    /// Returns what the cache holds and has done.
    pub fn totals(&self) -> SeriesCacheTotals {
        let mut totals = SeriesCacheTotals::default();
        for shard in &self.shards {
            let shard = shard.lock();
            totals.keys += shard.ids.len();
            totals.bytes += shard.ids.capacity() / 7 * 8 * SLOT_BYTES;
            totals.hits += shard.hits;
            totals.misses += shard.misses;
        }
        totals
    }

    pub(super) fn put(&self, mark: Mark, id: u32) {
        self.shard(mark).lock().put(mark, id, self.shard_keys_max);
    }

    #[cfg(test)]
    pub(super) fn forget(&self) {
        self.shards.iter().for_each(|shard| *shard.lock() = Shard::default());
    }

    fn shard(&self, mark: Mark) -> &Mutex<Shard> {
        &self.shards[self.shard_number(mark)]
    }

    fn shard_number(&self, Mark([first, second, ..]): Mark) -> usize {
        (usize::from(u16::from_le_bytes([first, second])) * self.shards.len()) >> u16::BITS
    }
}

impl Shard {
    fn get(&mut self, mark: Mark) -> Option<u32> {
        let known = self.ids.get(&mark).copied();
        *(if known.is_some() { &mut self.hits } else { &mut self.misses }) += 1;
        known
    }

    fn put(&mut self, mark: Mark, id: u32, keys_max: usize) {
        if self.ids.len() >= keys_max {
            // Each new map has another seed, and so another order.
            self.ids = std::mem::take(&mut self.ids).into_iter().skip(keys_max / 4).collect();
        }
        self.ids.insert(mark, id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SMALL: usize = 1 << 20;

    /// Writes new series in turn, and returns the share that is known in the last round.
    fn known_in_the_end(cache: &SeriesCache, series: u32) -> f64 {
        let (salt, mut known) = (cache.salt(), 0);
        for _ in 0..10 {
            known = 0;
            for id in 0..series {
                let mark = salt.mark(&id.to_le_bytes());
                let found = cache.get(mark).inspect(|found| assert_eq!(*found, id));
                found.map_or_else(|| cache.put(mark, id), |_| known += 1);
            }
        }
        assert!(cache.totals().bytes <= SMALL, "{:?}", cache.totals());
        f64::from(known) / f64::from(series)
    }

    #[test]
    fn thirty_bytes_for_each_series_keep_all_of_them() {
        let cache = SeriesCache::new(SMALL);
        assert_eq!(known_in_the_end(&cache, 35_000), 1.0);
        assert_eq!((cache.totals().hits, cache.totals().misses), (9 * 35_000, 35_000));
        assert_eq!(cache.get(cache.salt().mark(&0_u32.to_le_bytes())), None);
    }

    #[test]
    fn a_cache_that_is_too_small_knows_a_part_and_makes_room_for_later_series() {
        let cache = SeriesCache::new(SMALL);
        assert!(known_in_the_end(&cache, 50_000) > 0.3);
        assert!(known_in_the_end(&cache, 20_000) > 0.9);
    }
}
