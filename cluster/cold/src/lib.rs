//! Cold storage: the rows of old replica sets lie in an object store, once for all replicas.
//!
//! | module    | holds                                                          |
//! |-----------|----------------------------------------------------------------|
//! | `store`   | the objects of named stores                                    |
//! | `sealing` | the objects of an encrypted store                              |
//! | `cache`   | blocks of bases on the local disk                              |
//! | `reader`  | reads bases for storage, ahead of a scan; knows which are open |
//! | `upload`  | a file becomes a base, also in a restore                       |
//! | `streaming` | a merge straight into the store, if the disk is full         |
//! | `replica` | what a node does for its replicas when it is asked             |
//! | `mover`   | brings the replicas of a set to one base, or back to the disks |
//! | `remover` | removes bases that no replica uses or can come to use          |
//! | `epochs`  | notices a clone of the node, which uses the same bases         |
//!
//! Invariant: an object is removed only because a row of the catalog says so, never because nothing
//! names it. Any node may take any step at any time; choosing one node only saves work.
//! Change a stored byte: also touch docs/formats/cold.md and the fixture in tests.

mod cache;
mod epochs;
mod mover;
mod reader;
mod remover;
mod replica;
mod sealing;
mod store;
mod streaming;
mod upload;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster::{Cluster, Error, Result};
use futures::future::{BoxFuture, join_all};
use meta::{ColdCommand, Command, MetaClient, ReplicaSet};
use model::{BaseId, DatabaseId, NodeId, ReplicaSetId};
use parking_lot::Mutex;
use replication::transport::{NodeNetwork, Transport};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

pub use cache::{CacheTotals, ScratchFile};
pub use reader::OpenBases;
use replica::{ColdService, Cuts, Request, SERVICE};
pub use store::{NamedStores, StoreError, Stores};
pub use upload::SentBase;

const TICK: Duration = Duration::from_secs(1);
const ROUND_MAX: Duration = Duration::from_secs(60);
/// Work that has failed is repeated after this many rounds.
const RETRY_ROUNDS: u32 = 5;
/// Without a setting, the cache takes this part of the disk.
const CACHE_SHARE: u64 = 10;
/// A bucket is sent at once if the values that were copied to it are this part of it.
const COPIED_SHARE: u64 = 10;

/// The settings of cold storage.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ColdConfig {
    /// The size of the cache; 0: a tenth of the disk.
    pub cache_bytes: u64,
    /// How long a replica set must be unchanged before it is sent.
    pub quiet_seconds: u32,
    /// How long a base stays after its last use.
    pub keep_seconds: u32,
    /// How long a read waits for the store.
    pub timeout_seconds: u32,
}

/// A node's part in cold storage.
#[derive(Debug)]
pub struct ColdTier {
    config: ColdConfig,
    cluster: Arc<Cluster>,
    meta: MetaClient,
    transport: Option<Arc<dyn Transport>>,
    bases: Arc<OpenBases>,
    cuts: Cuts,
    /// Held while a set is moved, because that takes room on the disk.
    moving: tokio::sync::Mutex<()>,
    errors: Mutex<LastErrors>,
}

/// Why work has failed, until it succeeds.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LastErrors {
    /// Of moving replica sets.
    pub moves: BTreeMap<ReplicaSetId, String>,
    /// Of removing bases.
    pub removals: BTreeMap<BaseId, String>,
}

impl ColdTier {
    /// Starts the background work, which ends with the returned tasks. `bases` must be those of the
    /// cluster's settings.
    pub fn start(
        config: ColdConfig,
        cluster: Arc<Cluster>,
        bases: Arc<OpenBases>,
        network: Option<NodeNetwork>,
    ) -> (Arc<Self>, JoinSet<()>) {
        let tier = Arc::new(Self {
            config,
            cluster,
            meta: bases.meta.clone(),
            transport: network.as_ref().map(|network| Arc::clone(&network.transport)),
            bases,
            cuts: Cuts::default(),
            moving: tokio::sync::Mutex::default(),
            errors: Mutex::default(),
        });
        if let Some(network) = network {
            network.services.offer(SERVICE, Arc::new(ColdService(Arc::downgrade(&tier))));
        }
        let mut tasks = JoinSet::new();
        tasks.spawn(mover::run(Arc::clone(&tier)));
        tasks.spawn(remover::run(Arc::clone(&tier)));
        tasks.spawn(Arc::clone(&tier).keep_limits());
        (tier, tasks)
    }

    /// Moves now what is due in a database, and merges all late changes into its bases.
    ///
    /// # Errors
    /// The first failure of the store or a node.
    pub fn settle(&self, database: DatabaseId) -> BoxFuture<'_, Result<()>> {
        self.settle_buckets(self.meta.catalog().database_buckets(database))
    }

    /// Does the same for buckets that the copy of a table has filled with rows of `bytes` in memory.
    /// If that is little for a bucket, or the store fails, the rows wait for the mover.
    pub async fn settle_copied(&self, mut buckets: Vec<Arc<meta::Bucket>>, bytes: u64) {
        let catalog = self.meta.catalog();
        buckets.retain(|bucket| {
            let bases = bucket.replica_sets.iter().filter_map(|set| catalog.current_base(set.id));
            bases.map(|base| base.stored_bytes()).sum::<u64>() < bytes * COPIED_SHARE
        });
        if let Err(error) = self.settle_buckets(buckets).await {
            tracing::warn!(%error, "the copied rows of a cold bucket stay on the disks for now");
        }
    }

    fn settle_buckets(&self, buckets: Vec<Arc<meta::Bucket>>) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let (catalog, now) = (self.meta.catalog(), self.cluster.old_by_ns());
            for bucket in buckets {
                for set in bucket
                    .replica_sets
                    .iter()
                    .filter(|set| mover::goal(&catalog, set.id, now).is_some())
                {
                    self.ask::<()>(self.steward(Some(set)), Request::Settle(set.id)).await?;
                }
            }
            Ok(())
        })
    }

    /// Checks that this node can write, list and remove objects in a store, and that all data nodes
    /// that are up read the same one. Marks it as a store of this cluster.
    ///
    /// # Errors
    /// The first failure.
    pub fn check_store<'a>(&'a self, store: &'a str) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            upload::mark(self, store).await?;
            upload::probe(self, store, self.data_nodes()).await
        })
    }

    /// Returns whether the settings of this node have a store that can hold bases.
    pub fn has_store(&self, store: &str) -> bool {
        self.bases.cache.stores.check(store).is_ok()
    }

    /// Returns the errors of all nodes that answer.
    pub fn last_errors(&self) -> BoxFuture<'_, LastErrors> {
        Box::pin(async move {
            let asked = self
                .data_nodes()
                .into_iter()
                .map(|node| self.ask::<LastErrors>(node, Request::Errors));
            let mut all = LastErrors::default();
            for LastErrors { moves, removals } in join_all(asked).await.into_iter().flatten() {
                all.moves.extend(moves);
                all.removals.extend(removals);
            }
            all
        })
    }

    /// Returns how many moves and removals of this node have failed at their last attempt.
    pub fn failure_count(&self) -> usize {
        let errors = self.errors.lock();
        errors.moves.len() + errors.removals.len()
    }

    /// Returns what this node has read.
    pub fn cache_totals(&self) -> CacheTotals {
        self.bases.cache.totals()
    }

    /// Returns the node that works on a replica set, or on the bases of dropped ones.
    fn steward(&self, set: Option<&ReplicaSet>) -> NodeId {
        self.steward_among(set, &self.living_nodes())
    }

    fn steward_among(&self, set: Option<&ReplicaSet>, living: &[NodeId]) -> NodeId {
        let nodes = match set {
            Some(set) => set
                .vnodes
                .iter()
                .filter(|place| place.state.counts())
                .map(|place| place.node)
                .collect(),
            None => self.data_nodes(),
        };
        let first_living = nodes.iter().find(|node| living.contains(node));
        first_living.or(nodes.first()).copied().unwrap_or(self.cluster.node())
    }

    fn living_nodes(&self) -> Vec<NodeId> {
        self.meta.catalog().nodes().map(|node| node.id).filter(|id| self.is_living(*id)).collect()
    }

    fn data_nodes(&self) -> Vec<NodeId> {
        let catalog = self.meta.catalog();
        catalog
            .nodes()
            .filter(|node| node.roles.data && self.is_living(node.id))
            .map(|node| node.id)
            .collect()
    }

    fn is_living(&self, node: NodeId) -> bool {
        node == self.cluster.node() || self.cluster.is_living(node)
    }

    fn round(&self) -> Duration {
        seconds(self.config.quiet_seconds.min(self.config.keep_seconds)).clamp(TICK, ROUND_MAX)
    }

    async fn submit(&self, command: ColdCommand) -> Result<()> {
        Ok(self.meta.submit(&Command::Cold(command)).await.map(drop)?)
    }

    async fn keep_limits(self: Arc<Self>) {
        loop {
            let tier = Arc::clone(&self);
            let kept = blocking(move || {
                let (catalog, disk_bytes) =
                    (tier.meta.catalog(), tier.cluster.disk_bytes_unless_filling());
                tier.cuts.expire(&catalog);
                let bytes_max = match tier.config.cache_bytes {
                    0 => disk_bytes / CACHE_SHARE,
                    bytes => bytes.min(disk_bytes),
                };
                tier.bases.cache.limit(bytes_max, |base| catalog.admits_base(base));
                Ok(())
            });
            if let Err(error) = kept.await {
                tracing::error!(%error, "the cold cache was not trimmed");
            }
            tokio::time::sleep(TICK).await;
        }
    }
}

fn seconds(count: u32) -> Duration {
    Duration::from_secs(count.into())
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> tskv::Result<T> + Send + 'static,
) -> Result<T> {
    Ok(tokio::task::spawn_blocking(work).await.map_err(internal)??)
}

fn internal(error: impl ToString) -> Error {
    Error::Internal(error.to_string())
}

fn unavailable(message: impl ToString) -> Error {
    Error::of_kind(model::ErrorKind::Unavailable, message.to_string())
}
