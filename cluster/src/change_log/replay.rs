//! Records of another cluster: kept on this node's disk, and applied on a standby as one commit.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use meta::{Command, RoleCommand};
use model::{BucketId, ReplicaSetId, TimeRange};
use rowstore::CONTROL_TABLE;
use tskv::records::Record;

use crate::Cluster;
use crate::error::{Error, Result};
use crate::transaction::spill::{SpillFile, SpilledPart};
use crate::transaction::write_set::{Encoded, Placed, changes_of};

/// A commit keeps further records on disk.
const MEMORY_BYTES_MAX: usize = 32 << 20;
/// A spool begins another file at this size. Only the disk limits their number.
const FILE_BYTES: usize = 1 << 30;

/// Keeps bytes in files that have no name, and so end with their last reader.
#[derive(Debug)]
pub struct Spool {
    cluster: Arc<Cluster>,
    file: Option<(Arc<SpillFile>, usize)>,
}

/// Bytes in a spool.
#[derive(Clone, Debug)]
pub struct SpooledBytes(SpilledPart);

/// Collects what a standby applies together.
#[derive(Debug)]
pub struct StandbyCommit {
    placed: Placed,
    memory_bytes: usize,
    spool: Spool,
}

impl Spool {
    /// Makes an empty one.
    pub fn new(cluster: &Arc<Cluster>) -> Self {
        Self { cluster: Arc::clone(cluster), file: None }
    }

    /// Writes bytes. Fails if the disk is full.
    pub async fn push(&mut self, bytes: Bytes) -> Result<SpooledBytes> {
        let (file, written) = match self.file.take().filter(|(_, written)| *written < FILE_BYTES) {
            Some(open) => open,
            None => (self.cluster.spill_file().await?, 0),
        };
        self.file = Some((Arc::clone(&file), written + bytes.len()));
        file.append(&self.cluster, ReplicaSetId::default(), TimeRange::ALL, bytes)
            .await
            .map(SpooledBytes)
    }
}

impl SpooledBytes {
    /// Reads and checks them.
    pub async fn read(&self) -> Result<Bytes> {
        self.0.read().await
    }
}

impl StandbyCommit {
    /// Makes an empty one.
    pub fn new(cluster: &Arc<Cluster>) -> Self {
        Self { placed: Placed::new(), memory_bytes: 0, spool: Spool::new(cluster) }
    }

    /// Adds the next records of a shard.
    pub async fn push(
        &mut self,
        bucket: BucketId,
        shard: usize,
        records: Vec<Record>,
    ) -> Result<()> {
        let catalog = self.spool.cluster.catalog();
        let found = catalog
            .bucket(bucket)
            .and_then(|bucket| Some((bucket, bucket.replica_sets.get(shard)?)));
        let (bucket, set) = found
            .ok_or_else(|| Error::internal(format!("bucket {bucket} has no shard {shard}")))?;
        let commands = &mut changes_of(&mut self.placed, bucket, set).commands;
        for Record { command, .. } in records {
            commands.push(if self.memory_bytes < MEMORY_BYTES_MAX {
                self.memory_bytes += command.len();
                Encoded::Memory(command)
            } else {
                Encoded::Spilled(self.spool.push(command).await?.0)
            });
        }
        Ok(())
    }

    /// Applies the records together with a step of the standby, or nothing.
    pub fn commit(self, step: RoleCommand) -> BoxFuture<'static, Result<()>> {
        Box::pin(async move {
            let (cluster, catalog) = (&self.spool.cluster, self.spool.cluster.catalog());
            let databases: BTreeSet<_> =
                self.placed.values().map(|one| one.bucket.database).collect();
            let mut tables = BTreeSet::from([CONTROL_TABLE]);
            for database in databases {
                tables.extend(catalog.tables(database).map(|table| table.id));
            }
            Box::pin(cluster.attempt(&tables, &self.placed, &[Command::Role(step)], None))
                .await
                .map(drop)
        })
    }
}
