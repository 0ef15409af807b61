//! What a backup or a restore asks of the nodes. The store and its format are in the crate `backup`.
//!
//! `pins` holds the files of one vnode, `moment` those of many at one instant, `staging` the files of a restore until
//! the catalog names them. The node that runs the statement moves all bytes, so no other needs the store or its keys.

pub(crate) mod moment;
pub(crate) mod pins;
pub(crate) mod staging;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use model::{NodeId, TableId, VnodeId};
use serde::{Deserialize, Serialize};

use crate::Cluster;
use crate::error::{Error, Result};
use crate::rpc::service::Handler;
use crate::rpc::{Answered, LockId, Request, Response, not_answered};

/// How long a node may take to answer a request that writes no more than a piece.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Pinned and staged files are given up after this long without a word from the node that uses them.
const LEASE: Duration = Duration::from_secs(60);
const RENEWAL: Duration = Duration::from_secs(10);

/// What a node is asked.
// FORMAT: docs/formats/rpc.md, v1
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum BackupRequest {
    /// The index that a vnode has applied, once a quorum agrees that it leads.
    Index { vnode: VnodeId },
    /// Flush a vnode that has applied `index`, and pin its files. Answered before they are written.
    Pin { vnode: VnodeId, index: u64, pin: LockId },
    /// Wait for these files. The payload of the answer is their manifest.
    Describe { pin: LockId },
    /// The payload of the answer is a piece of one of them.
    Read { pin: LockId, file: u64, offset: u64, len: u32 },
    /// Keep them.
    RenewPin { pin: LockId },
    /// Drop them.
    Unpin { pin: LockId },
    /// Write the payload to a file of a vnode that the catalog does not have yet.
    Stage { restore: u64, vnode: VnodeId, file: u64, offset: u64 },
    /// Make these files a founder of its group. The payload is their manifest.
    Finish {
        restore: u64,
        vnode: VnodeId,
        founders: Vec<(VnodeId, NodeId)>,
        ids: Option<Vec<(TableId, TableId)>>,
    },
    /// Keep what is staged.
    RenewStaged { restore: u64 },
    /// Ask the catalog what became of the restore, and take over or remove what is staged.
    EndStaged { restore: u64 },
}

/// These requests share one name in the service `rows`.
// FORMAT: docs/formats/rpc.md, v1
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum BackupEnvelope {
    Backup(BackupRequest),
}

/// The replies that only these requests have.
// FORMAT: docs/formats/rpc.md, v1
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum BackupReply {
    /// The payload is the manifest of pinned files.
    Pinned { index: u64, has_prepared: bool },
}

impl Request for BackupEnvelope {
    type Reply = BackupReply;
}

impl Handler for BackupEnvelope {
    async fn answer(self, cluster: &Arc<Cluster>, payload: Bytes) -> Answered<BackupReply> {
        let Self::Backup(request) = self;
        cluster.answer_backup(request, payload).await
    }
}

impl Cluster {
    /// Asks a node, which may be this one. Returns no failure as a response.
    fn ask_for_backup(
        self: &Arc<Self>,
        node: NodeId,
        (request, payload): (BackupRequest, Bytes),
        patience: Duration,
    ) -> BoxFuture<'_, Answered<BackupReply>> {
        Box::pin(async move {
            if node == self.config.node {
                return self.answer_backup(request, payload).await;
            }
            let peers = self.peers.as_ref().ok_or_else(|| Error::internal("no other nodes"))?;
            let request = BackupEnvelope::Backup(request);
            let asked = peers.ask(node, &request, &payload, patience).await;
            match asked.map_err(|error| not_answered(&error))? {
                (failed @ (Response::Failed { .. } | Response::Unknown { .. }), _) => {
                    Err(failed.into_error())
                }
                answer => Ok(answer),
            }
        })
    }

    /// Tells a node something that it finds out by itself when a lease ends.
    async fn tell_for_backup(self: Arc<Self>, node: NodeId, request: BackupRequest) {
        if let Err(error) = self.ask_for_backup(node, (request, Bytes::new()), RENEWAL).await {
            tracing::debug!(%node, %error, "a node does not hear of a backup or restore");
        }
    }

    fn answer_backup(
        self: &Arc<Self>,
        request: BackupRequest,
        payload: Bytes,
    ) -> BoxFuture<'_, Answered<BackupReply>> {
        Box::pin(async move {
            match request {
                BackupRequest::Index { vnode } => {
                    self.before_opening(vnode).await;
                    return self.index_here(&*self.vnode_by_id(vnode).await?).await;
                }
                BackupRequest::Pin { vnode, index, pin } => {
                    self.pin_here(vnode, index, pin).await?
                }
                BackupRequest::Describe { pin } => {
                    let files = self.held.pins.files(pin).await?;
                    let (index, has_prepared) = (files.applied, files.has_prepared);
                    let reply = BackupReply::Pinned { index, has_prepared };
                    return Ok((Response::Reply(reply), files.manifest.clone()));
                }
                BackupRequest::Read { pin, file, offset, len } => {
                    let files = self.held.pins.files(pin).await?;
                    let piece = blocking(move || files.read(file, offset, len)).await?;
                    return Ok((Response::Done, piece));
                }
                BackupRequest::RenewPin { pin } => drop(self.held.pins.renew(pin)?),
                BackupRequest::Unpin { pin } => self.held.pins.remove(pin),
                BackupRequest::Stage { restore, vnode, file, offset } => {
                    let _room = self.admit_rows(payload.len())?;
                    let image = self.staged_image(restore, vnode)?;
                    blocking(move || image.write(file, offset, &payload)).await?;
                }
                BackupRequest::Finish { restore, vnode, founders, ids } => {
                    let image = self.staged_image(restore, vnode)?;
                    let founders = founders.into_iter().map(|(id, node)| (id.0, node)).collect();
                    let ids = ids.map(tskv::TableIds::from_iter);
                    let state = move |index| replication::begun_together(&founders, index);
                    blocking(move || image.finish(&payload, ids.as_ref(), state)).await?;
                }
                BackupRequest::RenewStaged { restore } => self.staged.renew(restore),
                BackupRequest::EndStaged { restore } => self.end_staged(restore).await?,
            }
            Ok((Response::Done, Bytes::new()))
        })
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> tskv::Result<T> + Send + 'static,
) -> Result<T> {
    Ok(tokio::task::spawn_blocking(work).await.map_err(Error::internal)??)
}

fn unavailable(message: impl Into<String>) -> Error {
    Error::of_kind(model::ErrorKind::Unavailable, message)
}
