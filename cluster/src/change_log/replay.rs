//! Records of another cluster, applied on a standby as one commit.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use meta::{Command, RoleCommand, SetBounds};
use model::{BucketId, ReplicaSetId, TimeRange};
use rowstore::CONTROL_TABLE;
use tskv::records::Record;

use super::rounds::probe_all;
use super::{ChangeLog, sets_of};
use crate::Cluster;
use crate::error::{Error, Result};
use crate::transaction::commit::Decision;
use crate::transaction::spill::{SpillFile, SpilledPart};
use crate::transaction::write_set::{Encoded, Placed, changes_of};

/// A commit keeps further records on disk.
const MEMORY_BYTES_MAX: usize = 32 << 20;
/// What cannot wait on disk may take the room of the memcaches, or this if it is more.
const RESIDENT_BYTES_MIN: usize = 128 << 20;
/// A commit begins another file at this size. Only the disk limits their number.
const FILE_BYTES: usize = 1 << 30;

/// Collects what a standby applies together.
#[derive(Debug)]
pub struct StandbyCommit {
    cluster: Arc<Cluster>,
    placed: Placed,
    memory_bytes: usize,
    /// The list of records, and the rows of ordinary tables, which their replicas prepare in memory.
    resident_bytes: usize,
    file: Option<(Arc<SpillFile>, usize)>,
}

impl ChangeLog {
    /// Returns how far the records go in all sets that record, or `only` in some of them.
    pub fn record_bounds<'a>(
        &'a self,
        only: Option<&'a BTreeSet<ReplicaSetId>>,
    ) -> BoxFuture<'a, Result<BTreeMap<ReplicaSetId, SetBounds>>> {
        Box::pin(async move {
            let catalog = self.cluster.catalog();
            let mut sets = sets_of(&catalog, |id| catalog.is_recorded(id));
            sets.retain(|set| only.is_none_or(|only| only.contains(set)));
            let probes = probe_all(&self.cluster, &sets, u64::MAX).await?;
            Ok(probes.into_iter().map(|(set, probe)| (set, probe.bounds)).collect())
        })
    }
}

impl StandbyCommit {
    /// Makes an empty one.
    pub fn new(cluster: &Arc<Cluster>) -> Self {
        let cluster = Arc::clone(cluster);
        Self { cluster, placed: Placed::new(), memory_bytes: 0, resident_bytes: 0, file: None }
    }

    /// Returns whether it needs too much memory to be committed.
    pub fn is_too_large(&self) -> bool {
        self.resident_bytes > self.cluster.config.memcache_bytes_max.max(RESIDENT_BYTES_MIN)
    }

    /// Adds the next records of a shard, and returns its replica set here.
    pub async fn push(
        &mut self,
        bucket: BucketId,
        shard: usize,
        records: &[Record],
    ) -> Result<ReplicaSetId> {
        let catalog = self.cluster.catalog();
        let found = catalog
            .bucket(bucket)
            .and_then(|bucket| Some((bucket, bucket.replica_sets.get(shard)?)));
        let (bucket, set) = found
            .ok_or_else(|| Error::internal(format!("bucket {bucket} has no shard {shard}")))?;
        for command in records.iter().map(|record| record.command.clone()) {
            self.resident_bytes += tskv::row_bytes(&command).max(size_of::<Encoded>());
            let encoded = if self.memory_bytes < MEMORY_BYTES_MAX {
                self.memory_bytes += command.len();
                Encoded::Memory(command)
            } else {
                Encoded::Spilled(self.spill(set.id, command).await?)
            };
            changes_of(&mut self.placed, bucket, set).commands.push(encoded);
        }
        Ok(set.id)
    }

    async fn spill(&mut self, set: ReplicaSetId, command: Bytes) -> Result<SpilledPart> {
        let (file, written) = match self.file.take().filter(|(_, written)| *written < FILE_BYTES) {
            Some(open) => open,
            None => (self.cluster.spill_file().await?, 0),
        };
        self.file = Some((Arc::clone(&file), written + command.len()));
        file.append(&self.cluster, set, TimeRange::ALL, command).await
    }

    /// Applies the records together with a step of the standby, or nothing.
    pub fn commit(self, step: RoleCommand) -> BoxFuture<'static, Result<()>> {
        Box::pin(async move {
            let (cluster, catalog) = (&self.cluster, self.cluster.catalog());
            let databases: BTreeSet<_> =
                self.placed.values().map(|one| one.bucket.database).collect();
            let mut tables = BTreeSet::from([CONTROL_TABLE]);
            for database in databases {
                tables.extend(catalog.tables(database).map(|table| table.id));
            }
            let ddl = [Command::Role(step)];
            let decision = Decision { ddl: &ddl, lock_term: None };
            Box::pin(cluster.attempt(&tables, &self.placed, decision, None)).await.map(drop)
        })
    }
}
