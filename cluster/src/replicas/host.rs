//! Finds the replica that another node addresses, and answers requests about it.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt};
use meta::{Bucket, ReplicaSet};
use model::{ErrorKind, VnodeId};
use replication::{HoldsGroup, Members};

use crate::Cluster;
use crate::error::{Error, Result};
use crate::replicas::messages::{ReplicaReply, ReplicaRequest};
use crate::replicas::vnodes::HostedVnode;
use crate::replicas::waits::{LOCK_TIMEOUT, read_index};
use crate::rpc::service::Handler;
use crate::rpc::{Answered, Response};

impl Handler for ReplicaRequest {
    async fn answer(self, cluster: &Arc<Cluster>, _payload: Bytes) -> Answered<ReplicaReply> {
        let response = match self {
            Self::Lead { vnode } => {
                read_index(&*cluster.vnode_by_id(vnode).await?).await?;
                Response::Done
            }
            Self::Leader { vnode } => {
                let leader = cluster.vnode_by_id(vnode).await?.group.status().leader;
                Response::NotLeader { leader: leader.map(|(_, node)| node) }
            }
            Self::HandOver { vnode, to } => {
                let hosted = cluster.vnode_by_id(vnode).await?;
                cluster.hand_over_here(&hosted, to, LOCK_TIMEOUT).await?;
                Response::Done
            }
            Self::Sleep { vnode, term, index } => {
                cluster.sleep_apart(vnode, (term, index)).await?;
                Response::Done
            }
            Self::Groups => Response::Reply(ReplicaReply::Groups(cluster.groups_here().await)),
            Self::Checksum { vnode, index } => match cluster.checksum_here(vnode, index).await {
                Ok(checksum) => Response::Reply(ReplicaReply::Checksum(checksum)),
                // The caller wants to know about this replica, and would otherwise ask another.
                Err(error) if error.kind() == ErrorKind::Corrupt => Response::refusal(&error),
                Err(error) => return Err(error),
            },
        };
        Ok((response, Bytes::new()))
    }
}

impl Cluster {
    /// Returns this node's vnode by its id.
    pub(crate) async fn vnode_by_id(&self, vnode: VnodeId) -> Result<Arc<HostedVnode>> {
        let (bucket, set) = self.set_here(vnode)?;
        self.vnode(&bucket, &set).await
    }

    /// Returns the replica set of a vnode of this node.
    pub(crate) fn set_here(&self, vnode: VnodeId) -> Result<(Arc<Bucket>, ReplicaSet)> {
        let mut catalog = self.meta.catalog();
        if catalog.replica_set_of(vnode).is_none() {
            catalog = self.versions.retaining(&catalog, vnode).unwrap_or(catalog);
        }
        let Some((bucket, set)) = catalog.replica_set_of(vnode) else {
            let message = format!("vnode {vnode} is not known here");
            return Err(replication::Error::NotReady(message).into());
        };
        let here = |place: &&meta::VnodePlace| place.id == vnode && place.node == self.config.node;
        if !set.vnodes.iter().any(|place| here(&place)) {
            let message = format!("vnode {vnode} is not on this node");
            return Err(replication::Error::NotReady(message).into());
        }
        Ok((Arc::clone(bucket), set.clone()))
    }
}

/// The vnodes of a node as members of their groups.
pub(crate) struct VnodeMembers(pub(crate) Weak<Cluster>);

impl Members for VnodeMembers {
    fn member(&self, member: u64) -> BoxFuture<'_, replication::Result<Arc<dyn HoldsGroup>>> {
        async move {
            let stopping = || replication::Error::NotReady("the node is stopping".to_owned());
            let cluster = self.0.upgrade().ok_or_else(stopping)?;
            let called = async {
                let (bucket, set) = cluster.set_here(VnodeId(member))?;
                cluster.called_vnode(&bucket, &set).await
            };
            match called.await {
                Ok(hosted) => Ok(hosted as Arc<dyn HoldsGroup>),
                Err(Error::Replication(error)) => Err(error),
                Err(error) => Err(replication::Error::NotReady(error.to_string())),
            }
        }
        .boxed()
    }

    fn admit(&self) -> replication::Result<()> {
        let admitted = self.0.upgrade().map_or(Ok(()), |cluster| cluster.wal.admit());
        admitted.map_err(|error| replication::Error::NotReady(error.to_string()))
    }

    fn may_lead(&self) -> bool {
        self.0.upgrade().is_some_and(|cluster| !cluster.signals.is_stopping())
    }
}
