//! What a node does for its replicas when it is asked, by another node or by itself.
//! Invariant: it answers only once its catalog is as new as that of the node that asks.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use cluster::{Result, SentFailure};
use futures::future::BoxFuture;
use meta::{BaseState, Catalog};
use model::{BaseId, NodeId, ReplicaSetId, VnodeId};
use parking_lot::Mutex;
use replication::transport::{Answer, CallError, Service};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};
use tskv::Vnode;
use tskv::cold::Cut;

use crate::store::stub_name;
use crate::{ColdTier, internal, mover, unavailable, upload};

pub(crate) const SERVICE: &str = "cold";
const CATALOG_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a caller checks that the node it waits for is still up.
const LIVING_POLL: Duration = Duration::from_secs(5);
/// A cut that nobody releases ends after this long, unless its base is still being sent.
const CUT_AGE_MAX: Duration = Duration::from_secs(3_600);

// FORMAT: docs/formats/cold.md, v1
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Flush at a log index or later, and keep a cut. The answer is its report.
    Cut { vnode: VnodeId, index: u64 },
    /// Drop that cut.
    Release(VnodeId),
    /// Replace it by a stub. The answer is false if the base has other rows.
    Adopt { vnode: VnodeId, base: BaseId },
    /// Bring the rows back to the disk.
    Thaw(VnodeId),
    /// Say whether the vnode, or anything else on its node, needs a base.
    Uses { vnode: VnodeId, base: BaseId },
    /// Say whether a directory of a store has objects.
    Finds { store: String, prefix: String },
    /// Move a replica set now.
    Settle(ReplicaSetId),
    /// Return the last errors.
    Errors,
}

/// The cuts of this node's vnodes.
#[derive(Debug, Default)]
pub(crate) struct Cuts(Mutex<BTreeMap<VnodeId, (Arc<Cut>, Instant)>>);

pub(crate) struct ColdService(pub(crate) Weak<ColdTier>);

impl Request {
    fn timeout(&self) -> Duration {
        Duration::from_secs(match self {
            Self::Release(_) | Self::Errors => 5,
            Self::Uses { .. } | Self::Finds { .. } => 60,
            // These wait for a compaction.
            Self::Cut { .. } | Self::Adopt { .. } => 600,
            Self::Thaw(_) | Self::Settle(_) => 24 * 3_600,
        })
    }
}

impl Cuts {
    pub(crate) fn get(&self, vnode: VnodeId) -> Option<Arc<Cut>> {
        self.0.lock().get(&vnode).map(|(cut, _)| Arc::clone(cut))
    }

    pub(crate) fn expire(&self, catalog: &Catalog) {
        self.0.lock().retain(|vnode, (_, since)| {
            let Some((_, set)) = catalog.replica_set_of(*vnode) else { return false };
            if catalog.bases_of(set.id).any(|base| base.state == BaseState::Sending) {
                *since = Instant::now();
            }
            since.elapsed() < CUT_AGE_MAX
        });
    }
}

impl Service for ColdService {
    fn call(self: Arc<Self>, request: Bytes) -> BoxFuture<'static, Answer> {
        Box::pin(async move {
            let tier =
                self.0.upgrade().ok_or_else(|| CallError::Refused("the node stops".to_owned()))?;
            let (version, request): (u64, Request) = serde_json::from_slice(&request)
                .map_err(|error| CallError::Refused(error.to_string()))?;
            let mut catalogs = tier.meta.watch();
            let caught_up =
                async { catalogs.wait_for(|catalog| catalog.version() >= version).await.is_ok() };
            if timeout(CATALOG_TIMEOUT, caught_up).await != Ok(true) {
                return Err(CallError::Refused(format!(
                    "the catalog of node {} is behind",
                    tier.cluster.node()
                )));
            }
            let outcome = answer(&tier, request).await.map_err(|error| SentFailure::of(&error));
            Ok(json!(outcome).to_string().into())
        })
    }
}

impl ColdTier {
    pub(crate) async fn ask<T: DeserializeOwned>(
        &self,
        node: NodeId,
        request: Request,
    ) -> Result<T> {
        let Some(transport) = self.transport.as_ref().filter(|_| node != self.cluster.node())
        else {
            return serde_json::from_value(answer(self, request).await?).map_err(internal);
        };
        let message = json!([self.meta.catalog().version(), request]).to_string();
        let fell_silent = async {
            sleep(LIVING_POLL).await;
            while self.is_living(node) {
                sleep(LIVING_POLL).await;
            }
        };
        let call = transport.call(node, SERVICE, message.into(), request.timeout());
        let reply = tokio::select! {
            reply = call => reply.map_err(unavailable)?,
            () = fell_silent => return Err(unavailable(format!("node {node} is silent"))),
        };
        let outcome: std::result::Result<T, SentFailure> =
            serde_json::from_slice(&reply).map_err(internal)?;
        outcome.map_err(|failure| failure.into_error().at_node(node))
    }
}

fn answer(tier: &ColdTier, request: Request) -> BoxFuture<'_, Result<Value>> {
    Box::pin(async move {
        let cluster = &tier.cluster;
        match request {
            Request::Cut { vnode, index } => {
                cluster.flush_vnode(vnode, index).await?;
                let cut = cluster.with_vnode(vnode, Vnode::cut).await?;
                tier.cuts.0.lock().insert(vnode, (Arc::clone(&cut), Instant::now()));
                return Ok(json!(cut.report));
            }
            Request::Release(vnode) => drop(tier.cuts.0.lock().remove(&vnode)),
            Request::Adopt { vnode, base } => return Ok(adopt(tier, vnode, base).await?.into()),
            Request::Thaw(vnode) => {
                let report = cluster.with_vnode(vnode, Vnode::cut).await?.report;
                if report.base.is_some() {
                    cluster
                        .rewrite_vnode(vnode, report.base_bytes + report.local_bytes, Vnode::thaw)
                        .await?;
                }
            }
            Request::Uses { vnode, base } => {
                let bases = Arc::clone(&tier.bases);
                // The count comes first: a stub on its way into the version is in it until then.
                let uses =
                    move |vnode: &Vnode| Ok(bases.is_open(base) || vnode.base()? == Some(base));
                return Ok(cluster.with_vnode(vnode, uses).await?.into());
            }
            Request::Finds { store, prefix } => {
                return Ok(
                    (!tier.bases.cache.stores.list(&store, &prefix).await?.is_empty()).into()
                );
            }
            Request::Settle(set) => mover::settle(tier, set).await?,
            Request::Errors => return Ok(json!(*tier.errors.lock())),
        }
        Ok(Value::Null)
    })
}

/// The stub comes from the store, which proves that this node reads the one that has the rows.
async fn adopt(tier: &ColdTier, vnode: VnodeId, id: BaseId) -> Result<bool> {
    let catalog = tier.meta.catalog();
    let base = catalog.replica_set_of(vnode).and_then(|(_, set)| catalog.current_base(set.id));
    let found = base.filter(|base| base.id == id).and_then(|base| Some((base, base.contents?)));
    let (base, contents) =
        found.ok_or_else(|| unavailable(format!("cold base {id} was replaced meanwhile")))?;
    let cut = match tier.cuts.get(vnode) {
        Some(cut) => cut,
        None => tier.cluster.with_vnode(vnode, Vnode::cut).await?,
    };
    if !contents.indexes.is_some_and(|(first, last)| cut.report.meets(first, last)) {
        return Ok(false);
    }
    let stub = tier.scratch_file().await?;
    for (number, range) in upload::chunks(contents.stub_bytes) {
        let name = stub_name(&base.prefix, number);
        let bytes =
            tier.bases.cache.stores.get(&base.store, &name, 0..range.end - range.start).await?;
        stub.write(range.start, bytes).await?;
    }
    tier.cluster.with_vnode(vnode, move |vnode| vnode.adopt(&cut, id, &*stub.open()?)).await
}
