//! The seam below the catalog's store: ordered maps of bytes with atomic writes.
//!
//! RocksDB does its own IO on its own threads, so a simulation replaces it here.

use std::fmt::Debug;
use std::io;

use bytes::Bytes;
use futures::future::BoxFuture;

/// One of the store's maps, which RocksDB calls column families.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Family {
    /// The entries of the Raft log, by index.
    Log,
    /// The vote, the snapshot and the other state of Raft.
    State,
    /// The rows of the catalog.
    Rows,
}

impl Family {
    /// All of them, in the order in which they are created.
    pub const ALL: [Self; 3] = [Self::Log, Self::State, Self::Rows];
}

/// One change of a map.
#[derive(Clone, Copy, Debug)]
pub enum Edit<'a> {
    /// Sets a key to a value.
    Put(Family, &'a [u8], &'a [u8]),
    /// Removes a key.
    Delete(Family, &'a [u8]),
    /// Removes the keys from the first one to before the second.
    DeleteRange(Family, &'a [u8], &'a [u8]),
}

/// When a write becomes durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// Before it returns, with all earlier writes.
    Synced,
    /// With the next synced write at the latest.
    Buffered,
}

/// The maps of a store. After a power cut they hold all writes up to some point, each one whole.
pub trait StoreEngine: Debug + Send + Sync + 'static {
    /// Returns the value of a key.
    fn get(&self, family: Family, key: &[u8]) -> io::Result<Option<Bytes>>;
    /// Returns the value of the highest key.
    fn last(&self, family: Family) -> io::Result<Option<Bytes>>;
    /// Passes the keys from `start` on and their values to `visit`, until it returns false.
    fn scan(
        &self,
        family: Family,
        start: &[u8],
        visit: &mut dyn FnMut(&[u8], Bytes) -> bool,
    ) -> io::Result<()>;
    /// Makes some changes in one step.
    fn write(&self, edits: &[Edit<'_>], durability: Durability) -> io::Result<()>;
    /// Waits for the turn of a synced write. A simulated disk spends its time here, because its clock
    /// stands still while a thread blocks.
    fn wait_for_disk(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
    /// Makes all writes durable, in the form that is best protected against damage.
    fn flush(&self) -> io::Result<()>;
    /// Returns the free bytes of its disk, if that reports them.
    fn disk_free(&self) -> Option<u64>;
    /// Returns the bytes of memory that it takes.
    fn memory_bytes(&self) -> u64;
}
