//! The table set of a database: the one replica set that holds its ordinary tables. It is created at first use.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use meta::{Bucket, Command, ReplicaSet};
use model::DatabaseId;
use rowstore::RowChanges;

use crate::Cluster;
use crate::error::{Error, Result};
use crate::replicas::change_queue::ChangeScope;
use crate::transaction::change_locks::ChangeLock;
use crate::transaction::commit::PART_BYTES;
use crate::transaction::write_set::{Encoded, Placed, changes_of};

/// The most changes to the ordinary tables of one database, before compression.
const CHANGED_MIB_MAX: usize = 1_024;

/// The encoded changes to each database, in parts.
pub(crate) type EncodedRows = Vec<(DatabaseId, Vec<Bytes>)>;

impl Cluster {
    /// Returns a number for the ids of new rows, which no other start of any node has, and no restored row.
    pub fn row_session(&self) -> u64 {
        self.meta.catalog().row_session(self.vnodes.session())
    }

    /// Holds back other writers of a database's ordinary tables, so that conditions read under the lock still hold at its
    /// commit. Commits that write only to the control table, as sequences do, go on.
    ///
    /// # Errors
    /// `Locked` if the table set is not free within `timeout`.
    pub fn lock_tables(
        &self,
        database: DatabaseId,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<ChangeLock>> {
        Box::pin(async move {
            let cluster = self.this.upgrade().ok_or_else(|| Error::internal("the node stopped"))?;
            let ((bucket, set), mut locked) = (self.make_table_set(database).await?, Placed::new());
            changes_of(&mut locked, &bucket, &set);
            cluster.lock_sets(&[], &locked, ChangeScope::All, Some(timeout)).await
        })
    }

    /// Adds encoded changes to those of their table sets.
    pub(crate) async fn place_rows(&self, rows: &EncodedRows, placed: &mut Placed) -> Result<()> {
        for (database, parts) in rows {
            let (bucket, set) = Box::pin(self.make_table_set(*database)).await?;
            changes_of(placed, &bucket, &set)
                .commands
                .extend(parts.iter().cloned().map(Encoded::Memory));
        }
        Ok(())
    }

    /// Returns whether this node leads the table set of a database, or knows a healthy node that did when it last asked.
    pub async fn knows_table_leader(&self, database: DatabaseId) -> bool {
        let Some((_, set)) = self.table_set(database) else { return false };
        let other = self.vnodes.leader_hint(set.id).filter(|node| *node != self.node());
        if other.is_some_and(|node| !self.vnodes.is_suspected(node)) {
            return true;
        }
        let Some(own) = set.vnodes.iter().find(|place| place.node == self.node()) else {
            return false;
        };
        self.vnodes.open_one(own.id).await.is_some_and(|hosted| hosted.group.leads())
    }

    /// Returns the table set of a database, if this node knows of one.
    pub(crate) fn table_set(&self, database: DatabaseId) -> Option<(Arc<Bucket>, ReplicaSet)> {
        let bucket = Arc::clone(self.meta.catalog().table_bucket(database)?);
        let set = bucket.replica_sets.first()?.clone();
        Some((bucket, set))
    }

    async fn make_table_set(&self, database: DatabaseId) -> Result<(Arc<Bucket>, ReplicaSet)> {
        loop {
            if let Some(found) = self.table_set(database) {
                return Ok(found);
            }
            self.meta.submit(&Command::CreateTableSet { database, nodes: Vec::new() }).await?;
        }
    }
}

/// Splits and encodes the changes of a transaction, leaving out databases that have none.
pub(crate) async fn encode_rows(rows: Vec<(DatabaseId, RowChanges)>) -> Result<EncodedRows> {
    let mut encoded = EncodedRows::new();
    for (database, changes) in rows.into_iter().filter(|(_, changes)| !changes.is_empty()) {
        if changes.bytes() > CHANGED_MIB_MAX << 20 {
            return Err(Error::TransactionTooLarge { action: "commit", max_mib: CHANGED_MIB_MAX });
        }
        if let Some(table) = changes.unfenced_table() {
            // Replicas that have compacted differently could disagree about such a condition.
            return Err(Error::internal(format!("conditions on table {table} lack its fence")));
        }
        let mut parts = Vec::new();
        for part in changes.split(PART_BYTES) {
            if !parts.is_empty() {
                tokio::task::yield_now().await;
            }
            parts.push(tskv::encode_rows(&part));
        }
        encoded.push((database, parts));
    }
    Ok(encoded)
}
