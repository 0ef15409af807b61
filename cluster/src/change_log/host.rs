//! What a node does for the records of its vnodes: it turns recording on, reports and serves them.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use meta::{Catalog, SetBounds};
use model::{NodeId, ReplicaSetId, VnodeId};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tskv::records::{Bounds, Extent, LogGauge, LogSwitch, encode_list};
use tskv::{Vnode, encode_log_switch};

use crate::Cluster;
use crate::error::{Error, Result};
use crate::replicas::vnodes::HostedVnode;
use crate::replicas::waits::{APPLY_TIMEOUT, wait_for_resolved};
use crate::rpc::service::Handler;
use crate::rpc::{Answered, Request, Response, not_answered};

// FORMAT: docs/formats/rpc.md, v1
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum LogRequest {
    /// The last record of each replica set of which the node keeps any.
    Survey,
    /// The bounds of a vnode that leads, for a cut that ends with `commit`, under this log epoch.
    Probe { vnode: VnodeId, epoch: u64, commit: u64 },
    /// The next records of any replica. `Busy`: none yet. An empty payload: they were released.
    Read { vnode: VnodeId, after: u64 },
}

/// These requests share one name in the service `rows`.
// FORMAT: docs/formats/rpc.md, v1
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum LogEnvelope {
    Log(LogRequest),
}

/// The replies that only these requests have.
// FORMAT: docs/formats/rpc.md, v1
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum LogReply {
    LastRecords(Vec<(ReplicaSetId, u64)>),
    Probed(Probe),
}

impl Request for LogEnvelope {
    type Reply = LogReply;
}

/// The answer to a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Probe {
    pub(super) bounds: SetBounds,
    /// The index that was applied, unless a transaction is in doubt there.
    pub(super) settled_at: Option<u64>,
}

/// The gauges of the open vnodes, and of those that have gone to sleep with records.
#[derive(Clone, Debug, Default)]
pub(crate) struct RecordGauges(Arc<Mutex<BTreeMap<VnodeId, WatchedVnode>>>);

#[derive(Debug)]
struct WatchedVnode {
    set: ReplicaSetId,
    gauge: LogGauge,
    open: Weak<Vnode>,
}

/// A vnode that keeps records.
pub(super) struct KeptRecords {
    pub(super) vnode: VnodeId,
    pub(super) set: ReplicaSetId,
    pub(super) extent: Extent,
}

impl RecordGauges {
    pub(crate) fn watch(&self, set: ReplicaSetId, vnode: &Arc<Vnode>) {
        let watched = WatchedVnode { set, gauge: vnode.log_gauge(), open: Arc::downgrade(vnode) };
        self.0.lock().insert(vnode.id(), watched);
    }

    pub(crate) fn forget(&self, vnode: VnodeId) {
        self.0.lock().remove(&vnode);
    }

    pub(super) fn kept(&self) -> Vec<KeptRecords> {
        let mut kept = Vec::new();
        self.0.lock().retain(|vnode, WatchedVnode { set, gauge, open }| {
            // In this order, because only the gauge of a closed vnode is final.
            let is_open = open.strong_count() > 0;
            let extent = gauge.extent();
            let has_records = extent.releasable_at.is_some();
            kept.extend(has_records.then_some(KeptRecords { vnode: *vnode, set: *set, extent }));
            is_open || has_records
        });
        kept
    }
}

/// Makes a set that this node leads record as the catalog says. It precedes every write.
pub(crate) async fn follow_catalog(cluster: &Cluster, hosted: &HostedVnode) -> Result<()> {
    let Some((set, switch)) = due_switch(&cluster.catalog(), &hosted.replica.vnode) else {
        return Ok(());
    };
    let command = encode_log_switch(cluster.vnodes.next_write(set), cluster.clock.now_ns(), switch);
    let proposed =
        Box::pin(tokio::time::timeout(APPLY_TIMEOUT, hosted.group.propose(command))).await;
    proposed.ok().transpose()?;
    if hosted.replica.vnode.log_switch().epoch < switch.epoch {
        return Err(
            replication::Error::NotReady(format!("replica set {set} does not record yet")).into()
        );
    }
    Ok(())
}

fn due_switch(catalog: &Catalog, vnode: &Vnode) -> Option<(ReplicaSetId, LogSwitch)> {
    let epoch = Some(catalog.log_epoch()).filter(|epoch| *epoch > 0)?;
    let own = Some(vnode.log_switch()).filter(|own| own.epoch < epoch)?;
    let (bucket, set) = catalog.replica_set_of(vnode.id())?;
    let is_on = catalog.is_recorded(bucket.database);
    let is_read_only = is_on && catalog.is_read_only();
    // Also from on to on: that defeats the `off` of a leader with an older catalog.
    (is_on || own.is_on).then_some((set.id, LogSwitch { epoch, is_on, is_read_only }))
}

/// Asks a node, which may be this one.
pub(super) async fn ask(
    cluster: &Cluster,
    node: NodeId,
    request: LogRequest,
    patience: Duration,
) -> Answered<LogReply> {
    match cluster.peers.as_ref().filter(|_| node != cluster.node()) {
        None => answer(cluster, request).await,
        Some(peers) => {
            let asked = peers.ask(node, &LogEnvelope::Log(request), &[], patience).await;
            asked.map_err(|error| not_answered(&error))
        }
    }
}

impl Handler for LogEnvelope {
    async fn answer(self, cluster: &Arc<Cluster>, _payload: Bytes) -> Answered<LogReply> {
        let Self::Log(request) = self;
        answer(cluster, request).await
    }
}

fn answer(cluster: &Cluster, request: LogRequest) -> BoxFuture<'_, Answered<LogReply>> {
    Box::pin(async move {
        match request {
            LogRequest::Survey => {
                let kept = cluster.records.kept().into_iter().map(|one| (one.set, one.extent.last));
                Ok((Response::Reply(LogReply::LastRecords(kept.collect())), Bytes::new()))
            }
            LogRequest::Probe { vnode, epoch, commit } => {
                cluster.before_opening(vnode).await;
                probe(cluster, &*cluster.vnode_by_id(vnode).await?, epoch, commit).await
            }
            LogRequest::Read { vnode, after } => {
                let read = move |vnode: &Vnode| {
                    Ok(vnode.records_after(after)?.map(|records| encode_list(&records)))
                };
                Ok(match cluster.with_vnode(vnode, read).await? {
                    Some(list) => (Response::Done, list.into()),
                    None => (Response::Busy, Bytes::new()),
                })
            }
        }
    })
}

pub(super) async fn probe(
    cluster: &Cluster,
    hosted: &HostedVnode,
    epoch: u64,
    commit: u64,
) -> Answered<LogReply> {
    if cluster.catalog().log_epoch() < epoch {
        return Err(replication::Error::NotReady("the node's catalog is behind".to_owned()).into());
    }
    follow_catalog(cluster, hosted).await?;
    hosted.group.read_barrier().await?;
    // Every transaction up to `commit` is prepared or resolved here by now.
    let vnode = Arc::clone(&hosted.replica.vnode);
    wait_for_resolved(hosted, &vnode.all_in_doubt()).await?;
    let applied = vnode.progress().map_or(0, |progress| progress.applied);
    let settled_at = vnode.all_in_doubt().is_empty().then_some(applied);
    let bounds = tokio::task::spawn_blocking(move || vnode.record_bounds(commit)).await;
    let Bounds { upto, last, total_bytes } = bounds.map_err(Error::internal)??;
    let bounds = SetBounds { upto, last, total_bytes };
    Ok((Response::Reply(LogReply::Probed(Probe { bounds, settled_at })), Bytes::new()))
}
