//! Blocks of bases on the local disk, a file each. The least recently used one goes first.
//!
//! Nothing is synced: a start empties the directory, and all bytes that are read are checked. If the
//! disk takes no blocks, the last few stay in memory, so that a scan does not fetch one for each page.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt, Shared};
use model::BaseId;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tskv::cold::{BLOCK_BYTES, BaseMap, CHUNK_BYTES};
use tskv::disk::{Disk, DiskFile};

use crate::blocking;
use crate::store::{StoreError, Stores, get_blocks};

const DIRECTORY: &str = "cold-cache";
/// Nothing is fetched ahead while so many blocks are under way.
const FETCHES_MAX: usize = 32;
/// Blocks that are fetched ahead share a request, up to a multiple of this.
pub(crate) const REQUEST_BLOCKS: u64 = 4;
const _: () = assert!(CHUNK_BYTES.is_multiple_of(REQUEST_BLOCKS * BLOCK_BYTES));
/// The most blocks in memory that the disk has not taken.
const UNWRITTEN_MAX: usize = 48;
/// The files of so many blocks stay open, because a scan reads many pages of each.
const OPEN_MAX: usize = 16;

/// A base, and the number of a block in it.
type Key = (BaseId, u64);
pub(crate) type Fetch = Shared<BoxFuture<'static, Result<Bytes, StoreError>>>;

/// What a node has read of cold stores since its start.
#[derive(Clone, Copy, Debug, Default)]
pub struct CacheTotals {
    /// Requests for blocks.
    pub requests: u64,
    /// The bytes that they returned.
    pub fetched_bytes: u64,
    /// Reads that the cache has answered.
    pub hits: u64,
    /// The size of the cache now.
    pub cached_bytes: u64,
}

/// A file that is removed when this is dropped, or at the next start.
#[derive(Debug)]
pub struct ScratchFile {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) path: PathBuf,
}

#[derive(Debug)]
pub(crate) struct BlockCache {
    pub(crate) stores: Arc<dyn Stores>,
    pub(crate) runtime: Handle,
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    /// Numbers files and uses.
    counter: AtomicU64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    blocks: BTreeMap<Key, Block>,
    by_use: BTreeMap<u64, Key>,
    fetches: HashMap<Key, Fetch>,
    unwritten: VecDeque<(Key, Bytes)>,
    open: VecDeque<(Key, Arc<dyn DiskFile>)>,
    bytes_max: u64,
    totals: CacheTotals,
}

/// Dropping it blocks on the disk, so that is done outside of the lock.
#[derive(Debug)]
struct Block {
    file: Arc<ScratchFile>,
    bytes: u64,
    last_use: u64,
}

impl ScratchFile {
    /// Writes bytes at an offset.
    pub async fn write(self: &Arc<Self>, offset: u64, bytes: Bytes) -> cluster::Result<()> {
        let this = Arc::clone(self);
        blocking(move || this.open()?.write_at(offset, &bytes).map_err(io_error(&this.path))).await
    }

    pub(crate) fn read(&self, range: Range<u64>) -> tskv::Result<Vec<u8>> {
        self.open()?
            .read_at(range.start, (range.end - range.start) as usize)
            .map_err(io_error(&self.path))
    }

    pub(crate) fn open(&self) -> tskv::Result<Arc<dyn DiskFile>> {
        self.disk.open(&self.path).map_err(io_error(&self.path))
    }
}

impl Drop for ScratchFile {
    fn drop(&mut self) {
        if let Err(error) = self.disk.remove(&self.path) {
            tracing::debug!(%error, path = %self.path.display(), "a scratch file is left behind");
        }
    }
}

impl BlockCache {
    pub(crate) fn open(
        stores: Arc<dyn Stores>,
        disk: Arc<dyn Disk>,
        data_dir: &Path,
    ) -> tskv::Result<Self> {
        let directory = data_dir.join(DIRECTORY);
        disk.remove_folder(&directory).map_err(io_error(&directory))?;
        let (counter, state) = Default::default();
        Ok(Self { stores, runtime: Handle::current(), disk, directory, counter, state })
    }

    pub(crate) fn totals(&self) -> CacheTotals {
        self.state.lock().totals
    }

    pub(crate) async fn scratch_file(self: &Arc<Self>) -> cluster::Result<Arc<ScratchFile>> {
        let this = Arc::clone(self);
        blocking(move || this.create_file()).await
    }

    /// Returns a range of a block if it is cached. Blocks on the disk.
    pub(crate) fn get(&self, key: Key, range: Range<u64>) -> Option<Vec<u8>> {
        let mut guard = self.state.lock();
        let state = &mut *guard;
        let Some(block) = state.blocks.get_mut(&key) else {
            let (_, bytes) = state.unwritten.iter().find(|(other, _)| *other == key)?;
            state.totals.hits += 1;
            return Some(bytes[range.start as usize..range.end as usize].to_vec());
        };
        state.by_use.remove(&block.last_use);
        block.last_use = self.next_number();
        state.by_use.insert(block.last_use, key);
        state.totals.hits += 1;
        let file = Arc::clone(&block.file);
        let open =
            state.open.iter().find(|(other, _)| *other == key).map(|(_, open)| Arc::clone(open));
        drop(guard);
        let open = open.or_else(|| self.keep_open(key, &file))?;
        open.read_at(range.start, (range.end - range.start) as usize).ok()
    }

    fn keep_open(&self, key: Key, file: &Arc<ScratchFile>) -> Option<Arc<dyn DiskFile>> {
        let (open, mut state) = (file.open().ok()?, self.state.lock());
        if state.blocks.get(&key).is_some_and(|block| Arc::ptr_eq(&block.file, file)) {
            state.open.truncate(OPEN_MAX - 1);
            state.open.push_front((key, Arc::clone(&open)));
        }
        Some(open)
    }

    /// Fetches a block, or joins the request that does.
    pub(crate) fn fetch(self: &Arc<Self>, map: &Arc<BaseMap>, block: u64) -> Fetch {
        let (mut state, key) = (self.state.lock(), (map.id, block));
        if !state.fetches.contains_key(&key) {
            self.request(&mut state, map, block..block + 1);
        }
        state.fetches[&key].clone()
    }

    /// Starts to fetch blocks that will probably be read, unless the node is busy enough.
    pub(crate) fn prefetch(self: &Arc<Self>, map: &Arc<BaseMap>, blocks: Range<u64>) {
        let mut state = self.state.lock();
        let missing: Vec<u64> = blocks.filter(|block| state.lacks((map.id, *block))).collect();
        for span in
            missing.chunk_by(|one, next| one + 1 == *next && !next.is_multiple_of(REQUEST_BLOCKS))
        {
            if state.fetches.len() + span.len() > FETCHES_MAX {
                break;
            }
            self.request(&mut state, map, span[0]..span[0] + span.len() as u64);
        }
    }

    fn request(self: &Arc<Self>, state: &mut State, map: &Arc<BaseMap>, blocks: Range<u64>) {
        let task = self.runtime.spawn(Arc::clone(self).download(Arc::clone(map), blocks.clone()));
        let store = map.store.clone();
        let all = task
            .map(move |ended| {
                ended.unwrap_or_else(|error| Err(StoreError::unavailable(&store, error)))
            })
            .shared();
        state.totals.requests += 1;
        for (at, block) in blocks.enumerate() {
            let fetch = all.clone().map(move |all| all.and_then(|mut all| all.swap_remove(at)));
            state.fetches.insert((map.id, block), fetch.boxed().shared());
        }
    }

    async fn download(
        self: Arc<Self>,
        map: Arc<BaseMap>,
        blocks: Range<u64>,
    ) -> Result<Vec<Result<Bytes, StoreError>>, StoreError> {
        let fetched = get_blocks(&*self.stores, &map, blocks.clone()).await;
        let (cache, base, numbered) =
            (Arc::clone(&self), map.id, blocks.clone().zip(fetched.clone().unwrap_or_default()));
        let put = move || {
            for (block, bytes) in numbered {
                if let Ok(bytes) = bytes {
                    cache.put((base, block), &bytes);
                }
            }
        };
        if let Err(error) = tokio::task::spawn_blocking(put).await {
            tracing::debug!(%error, "a cold block is not cached");
        }
        self.state.lock().fetches.retain(|key, _| key.0 != base || !blocks.contains(&key.1));
        fetched
    }

    /// Sets the size, and removes the blocks of unwanted bases. Blocks on the disk.
    pub(crate) fn limit(&self, bytes_max: u64, is_wanted: impl Fn(BaseId) -> bool) {
        let mut state = self.state.lock();
        state.bytes_max = bytes_max;
        let (mut removed, mut from) = (state.evict(), (BaseId(0), 0));
        while let Some(key) = state.blocks.range(from..).next().map(|(key, _)| *key) {
            if is_wanted(key.0) {
                from = (key.0, u64::MAX);
            } else {
                removed.extend(state.remove(key));
            }
        }
        drop(state);
    }

    fn put(&self, key: Key, bytes: &[u8]) {
        // A smaller cache would evict blocks that were fetched ahead before they are read.
        let has_room = self.state.lock().bytes_max >= UNWRITTEN_MAX as u64 * BLOCK_BYTES;
        let file = has_room.then(|| self.create_file().ok()).flatten();
        let file =
            file.filter(|file| file.open().is_ok_and(|open| open.write_at(0, bytes).is_ok()));
        let (mut state, len) = (self.state.lock(), bytes.len() as u64);
        let _replaced = state.remove(key);
        state.totals.fetched_bytes += len;
        if let Some(file) = file {
            let last_use = self.next_number();
            state.blocks.insert(key, Block { file, bytes: len, last_use });
            state.by_use.insert(last_use, key);
            state.totals.cached_bytes += len;
        } else {
            state.unwritten.truncate(UNWRITTEN_MAX - 1);
            state.unwritten.push_front((key, Bytes::copy_from_slice(bytes)));
        }
        let _evicted = state.evict();
        drop(state);
    }

    fn create_file(&self) -> tskv::Result<Arc<ScratchFile>> {
        let path = self.directory.join(format!("{:x}.part", self.next_number()));
        self.disk
            .make_folders(&self.directory)
            .and_then(|()| self.disk.create(&path))
            .map_err(io_error(&path))?;
        Ok(Arc::new(ScratchFile { disk: Arc::clone(&self.disk), path }))
    }

    fn next_number(&self) -> u64 {
        self.counter.fetch_add(1, Ordering::Relaxed)
    }
}

impl State {
    fn lacks(&self, key: Key) -> bool {
        !self.blocks.contains_key(&key)
            && !self.fetches.contains_key(&key)
            && self.unwritten.iter().all(|(other, _)| *other != key)
    }

    fn remove(&mut self, key: Key) -> Option<Block> {
        let block = self.blocks.remove(&key)?;
        self.open.retain(|(other, _)| *other != key);
        self.by_use.remove(&block.last_use);
        self.totals.cached_bytes -= block.bytes;
        Some(block)
    }

    fn evict(&mut self) -> Vec<Block> {
        let mut evicted = Vec::new();
        while self.totals.cached_bytes > self.bytes_max
            && let Some((_, key)) = self.by_use.pop_first()
        {
            evicted.extend(self.remove(key));
        }
        evicted
    }
}

fn io_error(path: &Path) -> impl FnOnce(io::Error) -> tskv::Error {
    move |source| tskv::Error::Io { context: format!("use {}", path.display()), source }
}
