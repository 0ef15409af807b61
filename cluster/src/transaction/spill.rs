//! Rows of a large transaction on the coordinator's disk, split by replica set and encoded as they will be committed.
//!
//! The file has no name and is never synced: it ends with its transaction or with the process.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use meta::Catalog;
use model::series_key::hash_bytes;
use model::{DatabaseId, ErrorKind, Points, ReplicaSetId, TableId, TimeRange};
use tskv::disk::DiskFile;
use tskv::{encode_write, rows_written};

use crate::Cluster;
use crate::error::{Error, Result};
use crate::transaction::write_set::NO_ID;
use crate::write::router::split;
use crate::write::stamps::known_drop;

/// The most that one transaction writes to its file.
const SPILLED_MIB_MAX: usize = 64 << 10;
/// The folder below the data folder, which queries use too.
const FOLDER: &str = "spill";

/// The file of one transaction.
#[derive(Debug)]
pub struct SpillFile {
    file: Arc<dyn DiskFile>,
    end: AtomicU64,
}

/// Written rows of one table that lie in a [`SpillFile`].
#[derive(Debug)]
pub struct SpilledRows {
    pub(crate) table: TableId,
    pub(crate) keyless: bool,
    pub(crate) parts: Vec<SpilledPart>,
    pub(crate) known_drop: Option<u64>,
    rows: usize,
}

/// A write command for one replica set.
#[derive(Clone, Debug)]
pub(crate) struct SpilledPart {
    pub(crate) set: ReplicaSetId,
    pub(crate) times: TimeRange,
    pub(crate) len: usize,
    file: Arc<SpillFile>,
    offset: u64,
    hash: u64,
}

impl SpillFile {
    pub(crate) async fn append(
        self: &Arc<Self>,
        cluster: &Cluster,
        set: ReplicaSetId,
        times: TimeRange,
        command: Bytes,
    ) -> Result<SpilledPart> {
        let (len, hash) = (command.len(), hash_bytes(&command));
        let offset = self.end.fetch_add(len as u64, Ordering::Relaxed);
        if offset > (SPILLED_MIB_MAX as u64) << 20 {
            let message = format!(
                "a transaction holds {} GiB of rows at most: commit more often",
                SPILLED_MIB_MAX >> 10
            );
            return Err(Error::of_kind(ErrorKind::LimitReached, message));
        }
        let (_arriving, target) = (cluster.admit_rows(len)?, Arc::clone(&self.file));
        blocking(move || target.write_at(offset, &command)).await?;
        Ok(SpilledPart { set, times, len, file: Arc::clone(self), offset, hash })
    }
}

impl SpilledRows {
    /// Returns the number of rows.
    pub fn rows(&self) -> usize {
        self.rows
    }

    /// Returns about how much memory it takes.
    pub fn memory_bytes(&self) -> usize {
        size_of::<Self>() + size_of_val(self.parts.as_slice())
    }

    pub(crate) fn is_placed_in(&self, catalog: &Catalog) -> bool {
        self.parts.iter().all(|part| part.is_placed_in(catalog))
    }
}

impl SpilledPart {
    /// Returns whether its replica set still takes all its rows. A bucket may have ended since.
    fn is_placed_in(&self, catalog: &Catalog) -> bool {
        catalog.replica_set(self.set).is_some_and(|(bucket, _)| bucket.times.covers(&self.times))
    }

    pub(crate) async fn read(&self) -> Result<Bytes> {
        let Self { file, offset, len, hash, .. } = self.clone();
        let command = blocking(move || file.file.read_at(offset, len)).await?;
        if hash_bytes(&command) != hash {
            return Err(Error::internal("the spilled rows of a transaction are damaged"));
        }
        Ok(command.into())
    }
}

impl Cluster {
    /// Creates the file for the rows of a transaction.
    ///
    /// # Errors
    /// What the disk says.
    pub async fn spill_file(&self) -> Result<Arc<SpillFile>> {
        Ok(Arc::new(SpillFile { file: self.unnamed_file().await?, end: AtomicU64::new(0) }))
    }

    pub(crate) async fn unnamed_file(&self) -> Result<Arc<dyn DiskFile>> {
        let (disk, folder) = (Arc::clone(&self.disk), self.config.data_dir.join(FOLDER));
        let number = self.spill_files.fetch_add(1, Ordering::Relaxed);
        let path = folder.join(format!("transaction-{}-{number}", self.vnodes.session()));
        let created = blocking(move || {
            disk.make_folders(&folder)?;
            let file = disk.create(&path)?;
            disk.remove(&path).map(|()| file)
        });
        created.await
    }

    /// Writes rows to the file of their transaction, creating the buckets that they need.
    ///
    /// # Errors
    /// `TransactionTooLarge`, `DiskFull`.
    pub async fn spill(
        &self,
        file: &Arc<SpillFile>,
        database: DatabaseId,
        points: Points,
    ) -> Result<SpilledRows> {
        let catalog = self.make_missing(database, &points).await?;
        let (table, keyless, rows) = (points.table, points.keyless, points.rows());
        let (known_drop, mut parts) = (known_drop(&points), Vec::new());
        for part in split(&catalog, database, points)? {
            let (set, times) = (part.replica_set.id, part.points.time_range());
            let command = encode_write(NO_ID, 0, &[part.points]);
            parts.push(file.append(self, set, times, command).await?);
        }
        Ok(SpilledRows { table, keyless, parts, known_drop, rows })
    }

    /// Splits the parts again whose buckets have ended.
    pub(crate) async fn spill_again(
        &self,
        database: DatabaseId,
        rows: &SpilledRows,
    ) -> Result<SpilledRows> {
        let mut parts = Vec::new();
        for part in &rows.parts {
            if part.is_placed_in(&self.meta.catalog()) {
                parts.push(part.clone());
                continue;
            }
            for points in rows_written(&part.read().await?).map_err(Error::internal)? {
                parts.extend(self.spill(&part.file, database, points).await?.parts);
            }
        }
        Ok(SpilledRows { parts, ..*rows })
    }
}

pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> std::io::Result<T> + Send + 'static,
) -> Result<T> {
    let done = tokio::task::spawn_blocking(work).await.map_err(Error::internal)?;
    done.map_err(|error| Error::internal(format!("spill rows: {error}")))
}
