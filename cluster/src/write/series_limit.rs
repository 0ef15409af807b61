//! The limit on a tenant's series: looked at by whoever leads, before rows are proposed, so that replicas
//! never disagree about it.
//!
//! Counted are the series of the tenant's vnodes on this node: those of the bucket that is written to, and of
//! each other database those of its fullest bucket, so that series which go on need no more room in the next
//! bucket. What others propose at the same moment counts too.
//!
//! A writer asks beforehand if its rows need a table, a column or a bucket. That refuses only rows
//! which a leader would refuse too.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use meta::{Catalog, Database, Tenant};
use model::{BucketId, DatabaseId, NodeId, Points, Reason, TenantId, VnodeId};
use parking_lot::Mutex;

use crate::Cluster;
use crate::error::{Error, Result};
use crate::replicas::vnodes::HostedVnode;
use crate::rpc::Response;
use crate::write::messages::{WriteReply, WriteRequest};
use crate::write::router::{Part, new_bucket_start, split};

/// What is known of the series of this node's vnodes.
#[derive(Debug, Default)]
pub(crate) struct KnownSeries {
    /// Of vnodes that are closed.
    closed: Mutex<HashMap<VnodeId, usize>>,
    /// Of rows that are being proposed, by tenant.
    proposed: Arc<Mutex<HashMap<TenantId, usize>>>,
}

/// New series that are being proposed; they count until this is dropped.
#[derive(Debug)]
pub(crate) struct Reserved {
    proposed: Arc<Mutex<HashMap<TenantId, usize>>>,
    tenant: TenantId,
    count: usize,
}

impl KnownSeries {
    /// Notes the series of a vnode that is about to be closed.
    pub(crate) fn note(&self, vnode: VnodeId, count: usize) {
        self.closed.lock().insert(vnode, count);
    }

    fn reserve(&self, tenant: TenantId, count: usize) -> (Reserved, usize) {
        let mut proposed = self.proposed.lock();
        let all = proposed.entry(tenant).or_default();
        *all += count;
        (Reserved { proposed: Arc::clone(&self.proposed), tenant, count }, *all)
    }
}

impl Drop for Reserved {
    fn drop(&mut self) {
        let mut proposed = self.proposed.lock();
        let left = proposed.get(&self.tenant).copied().unwrap_or(0).saturating_sub(self.count);
        if left == 0 {
            proposed.remove(&self.tenant);
        } else {
            proposed.insert(self.tenant, left);
        }
    }
}

/// Refuses rows whose series the tenant may not have. It creates and writes nothing.
pub(crate) async fn check_ahead(
    cluster: &Cluster,
    database: DatabaseId,
    rows: &[Points],
) -> Result<()> {
    let catalog = cluster.catalog();
    let tenant = catalog.limited_tenant(database).filter(|tenant| tenant.limits.series.is_some());
    let Some((tenant, found)) = tenant.zip(catalog.database_by_id(database)) else { return Ok(()) };
    let (mut sets, mut new_buckets) = (BTreeMap::new(), BTreeMap::<i64, HashSet<&[u8]>>::new());
    for points in rows {
        let mut placed = Vec::new();
        for (row, time) in points.times.iter().enumerate() {
            if catalog.bucket_of(database, *time).is_some() {
                placed.push(row as u32);
                continue;
            }
            let key: &[u8] = &points.series[points.row_series[row] as usize];
            new_buckets.entry(new_bucket_start(found, *time)).or_default().insert(key);
        }
        if !placed.is_empty() {
            for part in split(&catalog, database, points.select(&placed))? {
                sets.entry((part.bucket.id, part.replica_set.id))
                    .or_insert_with(Vec::new)
                    .push(part);
            }
        }
    }
    if let Some(count) = new_buckets.values().map(HashSet::len).max() {
        check_new_bucket(cluster, &catalog, tenant, found, count).await?;
    }
    let mut pending = BTreeMap::<BucketId, Vec<(NodeId, usize)>>::new();
    for ((bucket, _), parts) in sets {
        check_set(cluster, parts, pending.entry(bucket).or_default()).await?;
    }
    Ok(())
}

/// Refuses so many series in a new bucket. If not every node gets all of them, only the share that
/// some node must get counts.
async fn check_new_bucket(
    cluster: &Cluster,
    catalog: &Catalog,
    tenant: &Tenant,
    database: &Database,
    count: usize,
) -> Result<()> {
    let nodes = catalog.nodes().filter(|node| node.roles.data).count().max(1);
    let (shards, replicas) =
        (database.options.shards as usize, catalog.replicas_of(database) as usize);
    let wanted = if replicas >= nodes {
        count + cluster.series_beside(tenant.id, database.id, None).await?
    } else {
        count * replicas / nodes.min(shards * replicas).max(1)
    };
    match tenant.limits.series {
        Some(max) if wanted as u64 > max => {
            Err(Error::SeriesLimit { tenant: tenant.name.clone(), max, wanted: wanted as u64 })
        }
        _ => Ok(()),
    }
}

/// Asks the leader of one replica set, and adds the new series of its rows to `pending`.
async fn check_set(
    cluster: &Cluster,
    parts: Vec<Part>,
    pending: &mut Vec<(NodeId, usize)>,
) -> Result<()> {
    let Some(first) = parts.first() else { return Ok(()) };
    let (bucket, set) = (Arc::clone(&first.bucket), first.replica_set.clone());
    let keys = |part: Part| Points { keyless: false, fields: Vec::new(), ..part.points };
    let rows: Vec<Points> = parts.into_iter().map(keys).collect();
    let command = tskv::encode_write(tskv::WriteId { session: 0, sequence: 0 }, 0, &rows);
    let (payload, before) = (&command, &*pending);
    let here = |hosted: Arc<HostedVnode>| async move {
        Ok((cluster.check_series(&hosted, payload, before).await?, Bytes::new()))
    };
    let request = |vnode| WriteRequest::CheckSeries { vnode, pending: before.clone() };
    let error = match Box::pin(cluster.ask_leader((&bucket, &set), request, payload, here)).await {
        Ok((_, Response::Reply(WriteReply::NewSeries(count)), _)) => {
            pending.extend(set.vnodes.iter().map(|place| (place.node, count)));
            return Ok(());
        }
        Ok((_, other, _)) => other.into_error(),
        Err(error) => error,
    };
    // Any other failure is left to the write itself.
    if error.reason() == Reason::TooManySeries { Err(error) } else { Ok(()) }
}

impl Cluster {
    /// Answers [`WriteRequest::CheckSeries`].
    pub(super) async fn check_series(
        &self,
        hosted: &Arc<HostedVnode>,
        command: &Bytes,
        pending: &[(NodeId, usize)],
    ) -> Result<Response<WriteReply>> {
        let own = pending.iter().filter(|(node, _)| *node == self.config.node);
        let pending_count: usize = own.map(|(_, count)| count).sum();
        let reserved = self.reserve_beside(hosted, command, pending_count).await?;
        Ok(Response::Reply(WriteReply::NewSeries(reserved.map_or(0, |reserved| reserved.count))))
    }

    /// Refuses a command with new series that the tenant may not have.
    ///
    /// # Errors
    /// `SeriesLimit`; vnodes of the tenant that do not open.
    pub(crate) async fn reserve_series(
        &self,
        hosted: &Arc<HostedVnode>,
        command: &Bytes,
    ) -> Result<Option<Reserved>> {
        self.reserve_beside(hosted, command, 0).await
    }

    async fn reserve_beside(
        &self,
        hosted: &Arc<HostedVnode>,
        command: &Bytes,
        pending_count: usize,
    ) -> Result<Option<Reserved>> {
        let catalog = self.meta.catalog();
        let vnode = hosted.replica.vnode.id();
        let Some((bucket, _)) = catalog.replica_set_of(vnode) else { return Ok(None) };
        let Some(tenant) = catalog.limited_tenant(bucket.database) else { return Ok(None) };
        let Some(max) = tenant.limits.series else { return Ok(None) };
        let (storage, command) = (Arc::clone(&hosted.replica.vnode), command.clone());
        let counted = tokio::task::spawn_blocking(move || storage.new_series(&command));
        let fresh = counted.await.map_err(Error::internal)??;
        if fresh == 0 {
            return Ok(None);
        }
        // Before one counts: of two who write at once none passes unseen.
        let (reserved, proposed) = self.known_series.reserve(tenant.id, fresh);
        let held = self.series_beside(tenant.id, bucket.database, Some(bucket.id)).await?;
        let wanted = (held + proposed + pending_count) as u64;
        if wanted <= max {
            return Ok(Some(reserved));
        }
        Err(Error::SeriesLimit { tenant: tenant.name.clone(), max, wanted })
    }

    /// Counts the series that a tenant has here beside new ones of a bucket; vnodes that nobody opened since the
    /// start are opened. `None` stands for a bucket that is still to be created.
    async fn series_beside(
        &self,
        tenant: TenantId,
        database: DatabaseId,
        written: Option<BucketId>,
    ) -> Result<usize> {
        let catalog = self.meta.catalog();
        let databases = catalog.tenant_by_id(tenant).map(|found| catalog.limited_databases(found));
        let mut sum = 0;
        for id in databases.unwrap_or_default() {
            let mut buckets = catalog.database_buckets(id);
            buckets.retain(|bucket| id != database || Some(bucket.id) == written);
            let mut fullest = 0;
            for bucket in buckets {
                let places = bucket.replica_sets.iter().flat_map(|set| &set.vnodes);
                let own = places.filter(|place| place.node == self.config.node);
                let own: Vec<VnodeId> = own.map(|place| place.id).collect();
                let mut count = 0;
                for vnode in own {
                    count += self.series_of(vnode).await?;
                }
                fullest = count.max(fullest);
            }
            sum += fullest;
        }
        Ok(sum)
    }

    async fn series_of(&self, id: VnodeId) -> Result<usize> {
        if let Some(hosted) = self.vnodes.open_one(id).await {
            return Ok(hosted.replica.vnode.prepared_series() + hosted.replica.vnode.series());
        }
        let closed = self.known_series.closed.lock().get(&id).copied();
        match closed {
            Some(count) => Ok(count),
            None => Ok(self.vnode_by_id(id).await?.replica.vnode.series()),
        }
    }
}
