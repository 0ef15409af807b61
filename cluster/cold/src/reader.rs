//! Reads bases for storage, and counts their readers. Every version, scan and backup that has a stub
//! open holds a reader, so the count tells whether this node still needs a base.

use std::collections::HashMap;
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use bytes::Bytes;
use meta::MetaClient;
use model::BaseId;
use parking_lot::Mutex;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::time::Instant;
use tskv::cold::{BLOCK_BYTES, BaseMap, BaseReader, BaseSource, Check};
use tskv::disk::Disk;

use crate::cache::{BlockCache, REQUEST_BLOCKS};
use crate::store::{StoreError, Stores};

/// Misses with shorter pauses between them count as those of one scan.
const STREAK_PAUSE_MAX: Duration = Duration::from_secs(2);
/// How many blocks are fetched ahead at each miss of a streak. One series costs few requests.
const BLOCKS_AHEAD: [u64; 3] = [0, 2, 16];
/// A long streak fetches further blocks each time it has passed so many, so it need not miss again.
const BLOCKS_PER_REFILL: u64 = REQUEST_BLOCKS;
/// Only reads at the start of such a block do that.
const REFILL_ZONE_BYTES: u64 = BLOCK_BYTES / 8;

/// The bases that a node has open.
#[derive(Debug)]
pub struct OpenBases {
    pub(crate) meta: MetaClient,
    pub(crate) cache: Arc<BlockCache>,
    readers: Mutex<HashMap<BaseId, usize>>,
}

#[derive(Debug)]
struct Reader {
    bases: Arc<OpenBases>,
    map: Arc<BaseMap>,
    /// The number of misses in a row, and when the last one ended.
    streak: Mutex<(usize, Option<Instant>)>,
}

impl OpenBases {
    /// Empties the cache in a data directory. Requests will run on the current runtime.
    ///
    /// # Errors
    /// What the disk says.
    pub fn new(
        stores: Arc<dyn Stores>,
        meta: MetaClient,
        disk: Arc<dyn Disk>,
        data_dir: &Path,
    ) -> tskv::Result<Self> {
        let cache = Arc::new(BlockCache::open(stores, disk, data_dir)?);
        Ok(Self { meta, cache, readers: Mutex::default() })
    }

    pub(crate) fn is_open(&self, base: BaseId) -> bool {
        self.readers.lock().contains_key(&base)
    }
}

impl BaseSource for OpenBases {
    fn open(self: Arc<Self>, map: BaseMap) -> Arc<dyn BaseReader> {
        *self.readers.lock().entry(map.id).or_default() += 1;
        Arc::new(Reader { bases: self, map: Arc::new(map), streak: Mutex::default() })
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        let mut readers = self.bases.readers.lock();
        if let Some(count @ 2..) = readers.remove(&self.map.id) {
            readers.insert(self.map.id, count - 1);
        }
    }
}

impl BaseReader for Reader {
    fn read(&self, range: Range<u64>, check: Check) -> tskv::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        for block in range.start / BLOCK_BYTES..range.end.div_ceil(BLOCK_BYTES) {
            let offset = block * BLOCK_BYTES;
            let part = range.start.saturating_sub(offset)..BLOCK_BYTES.min(range.end - offset);
            let part = self.read_block(block, part, check)?;
            if bytes.is_empty() {
                bytes = part;
            } else {
                bytes.extend(part);
            }
        }
        Ok(bytes)
    }

    /// The reader is counted before this looks at the catalog, and a node looks at the catalog before
    /// it reports the count. So one of the two notices the other.
    fn admit(&self) -> tskv::Result<()> {
        if !self.bases.meta.catalog().admits_base(self.map.id) {
            return Err(tskv::Error::Stopped(format!(
                "cold base {} is being removed",
                self.map.id
            )));
        }
        Ok(self.bases.cache.stores.check(&self.map.store)?)
    }
}

impl Reader {
    fn read_block(
        &self,
        block: u64,
        part: Range<u64>,
        check: Check,
    ) -> Result<Vec<u8>, StoreError> {
        let (cache, key) = (&self.bases.cache, (self.map.id, block));
        let cut = |whole: &[u8]| whole[part.start as usize..part.end as usize].to_vec();
        let begins_block =
            part.start < REFILL_ZONE_BYTES && block.is_multiple_of(BLOCKS_PER_REFILL);
        if begins_block && self.misses() >= BLOCKS_AHEAD.len() {
            self.fetch_ahead(block, BLOCKS_AHEAD.len());
        }
        let cached = match check {
            Check::ByCaller => cache.get(key, part.clone()),
            Check::ByReader => cache
                .get(key, 0..BLOCK_BYTES.min(self.map.bytes - block * BLOCK_BYTES))
                .filter(|whole| crc32fast::hash(whole) == self.map.blocks[block as usize])
                .map(|whole| cut(&whole)),
        };
        cached.map_or_else(|| Ok(cut(&self.fetch(block)?)), Ok)
    }

    fn misses(&self) -> usize {
        let (misses, last) = *self.streak.lock();
        if last.is_some_and(|at| at.elapsed() < STREAK_PAUSE_MAX) { misses } else { 0 }
    }

    fn fetch_ahead(&self, block: u64, misses: usize) {
        let ahead = BLOCKS_AHEAD[misses.min(BLOCKS_AHEAD.len() - 1)];
        let mut end = block + 1 + ahead;
        if ahead > REQUEST_BLOCKS {
            end -= end % REQUEST_BLOCKS;
        }
        self.bases.cache.prefetch(&self.map, block + 1..end.min(self.map.blocks.len() as u64));
    }

    fn fetch(&self, block: u64) -> Result<Bytes, StoreError> {
        let cache = &self.bases.cache;
        let (fetch, misses) = (cache.fetch(&self.map, block), self.misses());
        // At once, because the threads of one scan miss at the same time.
        *self.streak.lock() = (misses + 1, Some(Instant::now()));
        self.fetch_ahead(block, misses);
        let (tx, rx) = mpsc::sync_channel(1);
        cache.runtime.spawn(async move { tx.send(fetch.await).is_ok() });
        // Scans may run on the workers of a runtime, whose other tasks must go on meanwhile.
        let fetched = match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
            Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(|| rx.recv()),
            _ => rx.recv(),
        };
        self.streak.lock().1 = Some(Instant::now());
        fetched.unwrap_or_else(|_| Err(StoreError::unavailable(&self.map.store, "the node stops")))
    }
}
