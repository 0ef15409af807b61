//! RocksDB as the engine of the catalog's store.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use replication::transport::block_if;
use rocksdb::properties::{BLOCK_CACHE_USAGE, CUR_SIZE_ALL_MEM_TABLES, ESTIMATE_TABLE_READERS_MEM};
use rocksdb::{
    ColumnFamily, ColumnFamilyDescriptor, DB, Direction, FlushOptions, InfoLogger, IteratorMode,
    LogLevel, Options, WriteBatch, WriteOptions,
};
use tokio::time::Instant;

use super::engine::{Durability, Edit, Family, StoreEngine};
use crate::error::{Error, Result};
use crate::rocks_log;

/// After an fsync of this length, writes no longer wait on the threads that send heartbeats.
const SLOW_SYNC: Duration = Duration::from_millis(50);

/// An open database.
#[derive(Debug)]
pub(super) struct Rocks {
    db: DB,
    was_sync_slow: AtomicBool,
}

impl Rocks {
    /// Opens the database in `folder`, or begins one.
    pub(super) fn open(folder: &Path) -> Result<Self> {
        let mut options = Options::default();
        options.create_if_missing(true);
        options.create_missing_column_families(true);
        options.set_max_background_jobs(2);
        options.set_keep_log_file_num(2);
        options.set_max_open_files(64);
        options.set_db_write_buffer_size(16 << 20);
        let mut family = Options::default();
        family.set_write_buffer_size(4 << 20);
        let families =
            Family::ALL.map(|one| ColumnFamilyDescriptor::new(name(one), family.clone()));
        let unavailable = |error: rocksdb::Error| {
            Error::Unavailable(format!("open {}: {error}", folder.display()))
        };
        rocks_log::check(folder)?;
        let db = DB::open_cf_descriptors(&options, folder, families).map_err(unavailable)?;
        // It holds the verifiers of passwords; files in it are as its library makes them.
        if let Err(error) = fs::set_permissions(folder, Permissions::from_mode(0o700)) {
            tracing::warn!(%error, folder = %folder.display(), "others may read the catalog's files");
        }
        Ok(Self { db, was_sync_slow: AtomicBool::new(false) })
    }

    /// Opens the database in `folder` to be read, also where it is in use or cannot be written.
    pub(super) fn open_read_only(folder: &Path) -> Result<Self> {
        let mut options = Options::default();
        // Else its messages would go into a new file there.
        options.set_info_logger(InfoLogger::new_callback_logger(LogLevel::Fatal, |_, _| {}));
        options.set_max_open_files(64);
        let families =
            Family::ALL.map(|one| ColumnFamilyDescriptor::new(name(one), Options::default()));
        let opened = DB::open_cf_descriptors_read_only(&options, folder, families, false);
        let failed = |error| Error::Unavailable(format!("open {}: {error}", folder.display()));
        Ok(Self { db: opened.map_err(failed)?, was_sync_slow: AtomicBool::new(false) })
    }

    fn handle(&self, family: Family) -> &ColumnFamily {
        self.db.cf_handle(name(family)).expect("opened with all column families")
    }
}

impl StoreEngine for Rocks {
    fn get(&self, family: Family, key: &[u8]) -> io::Result<Option<Bytes>> {
        let value = self.db.get_cf(self.handle(family), key).map_err(io::Error::other)?;
        Ok(value.map(Bytes::from))
    }

    fn last(&self, family: Family) -> io::Result<Option<Bytes>> {
        let last = self.db.iterator_cf(self.handle(family), IteratorMode::End).next();
        Ok(last.transpose().map_err(io::Error::other)?.map(|(_, value)| Bytes::from(value)))
    }

    fn scan(
        &self,
        family: Family,
        start: &[u8],
        visit: &mut dyn FnMut(&[u8], Bytes) -> bool,
    ) -> io::Result<()> {
        let from = match start {
            [] => IteratorMode::Start,
            _ => IteratorMode::From(start, Direction::Forward),
        };
        for entry in self.db.iterator_cf(self.handle(family), from) {
            let (key, value) = entry.map_err(io::Error::other)?;
            if !visit(&key, Bytes::from(value)) {
                break;
            }
        }
        Ok(())
    }

    fn write(&self, edits: &[Edit<'_>], durability: Durability) -> io::Result<()> {
        let mut batch = WriteBatch::default();
        for edit in edits {
            match *edit {
                Edit::Put(family, key, value) => batch.put_cf(self.handle(family), key, value),
                Edit::Delete(family, key) => batch.delete_cf(self.handle(family), key),
                Edit::DeleteRange(family, start, end) => {
                    batch.delete_range_cf(self.handle(family), start, end);
                }
            }
        }
        let sync = durability == Durability::Synced;
        let mut options = WriteOptions::default();
        options.set_sync(sync);
        // Even a write without fsync queues behind one that has it.
        let (may_block, begun) = (self.was_sync_slow.load(Ordering::Relaxed), Instant::now());
        let written = block_if(may_block, || self.db.write_opt(batch, &options));
        if sync {
            self.was_sync_slow.store(begun.elapsed() >= SLOW_SYNC, Ordering::Relaxed);
        }
        written.map_err(io::Error::other)
    }

    /// Writes the memory and the log into files, whose blocks have checksums.
    fn flush(&self) -> io::Result<()> {
        let families = Family::ALL.map(|family| self.handle(family));
        self.db.flush_cfs_opt(&families, &FlushOptions::default()).map_err(io::Error::other)
    }

    fn disk_free(&self) -> Option<u64> {
        let disk = rustix::fs::statvfs(self.db.path()).ok()?;
        Some(disk.f_bavail * disk.f_frsize)
    }

    /// Counts blocks, indexes and the writes that are not in a file yet.
    fn memory_bytes(&self) -> u64 {
        let of = |family: Family, what| {
            self.db.property_int_value_cf(self.handle(family), what).ok().flatten().unwrap_or(0)
        };
        // The families share one cache of blocks.
        let each = |one| of(one, CUR_SIZE_ALL_MEM_TABLES) + of(one, ESTIMATE_TABLE_READERS_MEM);
        Family::ALL.into_iter().map(each).sum::<u64>() + of(Family::Rows, BLOCK_CACHE_USAGE)
    }
}

fn name(family: Family) -> &'static str {
    match family {
        Family::Log => "log",
        Family::State => "state",
        Family::Rows => "rows",
    }
}
