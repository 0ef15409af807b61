//! Answers the requests of other nodes' maintenance.

use std::sync::Arc;

use bytes::Bytes;

use crate::Cluster;
use crate::maintenance::end_bucket::last_time;
use crate::maintenance::messages::{MaintenanceReply, MaintenanceRequest};
use crate::rpc::service::Handler;
use crate::rpc::{Answered, Response};

impl Handler for MaintenanceRequest {
    async fn answer(self, cluster: &Arc<Cluster>, _payload: Bytes) -> Answered<MaintenanceReply> {
        let response = match self {
            Self::LastTime { vnode } => {
                let last = last_time(&*cluster.vnode_by_id(vnode).await?).await?;
                Response::Reply(MaintenanceReply::LastTime(last))
            }
            Self::Compact { vnode } => {
                cluster.compact_whole(&*cluster.vnode_by_id(vnode).await?).await?;
                Response::Done
            }
            Self::Files => Response::Reply(MaintenanceReply::Files(cluster.files_here().await)),
        };
        Ok((response, Bytes::new()))
    }
}
