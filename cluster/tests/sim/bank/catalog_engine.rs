//! The engine of the catalog's store on a simulated disk: maps in memory, and a log of their edits.
//!
//! It makes RocksDB's promise and no more: a power cut keeps the synced writes, and some prefix of
//! the later ones. Like RocksDB it allocates its log ahead, so a full disk does not stop it at once.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use meta::{Durability, Edit, Family, StoreEngine};
use model::wire::{Reader, Write};
use parking_lot::Mutex;
use tskv::disk::{Disk, DiskFile, SimDisk, parent, read_file};

const LOG: &str = "catalog/log";
/// At least so many bytes are allocated behind the last write, while the disk has them.
const AHEAD_BYTES: u64 = 1 << 20;
const PUT: u8 = 0;
const DELETE: u8 = 1;
const DELETE_RANGE: u8 = 2;

/// How long an fsync of a node's logs takes.
#[derive(Clone, Debug, Default)]
pub(crate) struct FsyncTime(pub(crate) Arc<Mutex<Duration>>);

impl FsyncTime {
    /// Looks at the time again and again, so that a stalled disk can recover.
    pub(crate) async fn pass(&self) {
        let begun = tokio::time::Instant::now();
        while begun.elapsed() < *self.0.lock() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

#[derive(Debug)]
pub(crate) struct CatalogEngine {
    pub(crate) fsync: FsyncTime,
    disk: SimDisk,
    log: Arc<dyn DiskFile>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    maps: [BTreeMap<Vec<u8>, Bytes>; 3],
    log_bytes: u64,
}

impl CatalogEngine {
    /// Replays the log up to its first torn record, and cuts off the rest.
    pub(crate) fn open(disk: &SimDisk) -> io::Result<Self> {
        let path = Path::new(LOG);
        let log = disk.open(path).or_else(|_| disk.create(path))?;
        let (bytes, mut state) = (read_file(disk, path)?, State::default());
        let mut reader = Reader::new(&bytes);
        while let (Ok(sum), Ok(record)) = (reader.u64(), reader.bytes())
            && sum == checksum(record)
        {
            state.apply(record);
            state.log_bytes = reader.position() as u64;
        }
        log.set_len(state.log_bytes)?;
        log.sync()?;
        disk.sync_folder(parent(path))?;
        Ok(Self { fsync: FsyncTime::default(), disk: disk.clone(), log, state: Mutex::new(state) })
    }
}

impl State {
    fn apply(&mut self, record: &[u8]) {
        let mut reader = Reader::new(record);
        while reader.remaining() > 0 {
            let (kind, family) = (reader.u8().unwrap(), reader.u8().unwrap());
            let (key, operand) = (reader.bytes().unwrap(), reader.bytes().unwrap());
            let map = &mut self.maps[usize::from(family)];
            match kind {
                PUT => drop(map.insert(key.to_vec(), Bytes::copy_from_slice(operand))),
                DELETE => drop(map.remove(key)),
                _ => map.retain(|one, _| !(key..operand).contains(&one.as_slice())),
            }
        }
    }
}

fn checksum(record: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    record.hash(&mut hasher);
    hasher.finish()
}

impl StoreEngine for CatalogEngine {
    fn get(&self, family: Family, key: &[u8]) -> io::Result<Option<Bytes>> {
        Ok(self.state.lock().maps[family as usize].get(key).cloned())
    }

    fn last(&self, family: Family) -> io::Result<Option<Bytes>> {
        Ok(self.state.lock().maps[family as usize].values().next_back().cloned())
    }

    fn scan(
        &self,
        family: Family,
        start: &[u8],
        visit: &mut dyn FnMut(&[u8], Bytes) -> bool,
    ) -> io::Result<()> {
        let state = self.state.lock();
        for (key, value) in state.maps[family as usize].range(start.to_vec()..) {
            if !visit(key, value.clone()) {
                break;
            }
        }
        Ok(())
    }

    fn write(&self, edits: &[Edit<'_>], durability: Durability) -> io::Result<()> {
        let (mut record, mut framed) = (Vec::<u8>::new(), Vec::<u8>::new());
        for edit in edits {
            let (kind, family, key, operand) = match *edit {
                Edit::Put(family, key, value) => (PUT, family, key, value),
                Edit::Delete(family, key) => (DELETE, family, key, &[][..]),
                Edit::DeleteRange(family, start, end) => (DELETE_RANGE, family, start, end),
            };
            record.extend([kind, family as u8]);
            record.put_bytes(key);
            record.put_bytes(operand);
        }
        framed.put_u64(checksum(&record));
        framed.put_bytes(&record);

        let mut state = self.state.lock();
        let end = state.log_bytes + framed.len() as u64;
        // The write itself fails once the allocated part is used up.
        drop(self.log.allocate((end + AHEAD_BYTES).next_multiple_of(AHEAD_BYTES / 4)));
        self.log.write_at(state.log_bytes, &framed)?;
        if durability == Durability::Synced {
            self.log.sync()?;
        }
        state.log_bytes = end;
        state.apply(&record);
        Ok(())
    }

    fn wait_for_disk(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.fsync.pass())
    }

    fn flush(&self) -> io::Result<()> {
        self.log.sync()
    }

    fn disk_free(&self) -> Option<u64> {
        self.disk.space(Path::new(LOG)).map(|(free, _)| free)
    }

    fn memory_bytes(&self) -> u64 {
        0
    }
}
