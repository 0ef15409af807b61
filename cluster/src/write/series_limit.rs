//! The limit on a tenant's series: looked at by whoever leads, before rows are proposed, so that replicas
//! never disagree about it.
//!
//! Counted are the series of the tenant's vnodes on this node: those of the bucket that is written to, and of
//! each other database those of its fullest bucket, so that series which go on need no more room in the next
//! bucket. What others propose at the same moment counts too.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use model::{BucketId, DatabaseId, TenantId, VnodeId};
use parking_lot::Mutex;

use crate::Cluster;
use crate::error::{Error, Result};
use crate::replicas::vnodes::HostedVnode;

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

impl Cluster {
    /// Refuses a command with new series that the tenant may not have.
    ///
    /// # Errors
    /// `SeriesLimit`; vnodes of the tenant that do not open.
    pub(crate) async fn reserve_series(
        &self,
        hosted: &Arc<HostedVnode>,
        command: &Bytes,
    ) -> Result<Option<Reserved>> {
        let catalog = self.meta.catalog();
        let vnode = hosted.replica.vnode.id();
        let Some((bucket, _)) = catalog.replica_set_of(vnode) else { return Ok(None) };
        let (bucket, database) = (bucket.id, catalog.database_by_id(bucket.database));
        let tenant = database.and_then(|database| catalog.quota_tenant(database.tenant));
        let Some(tenant) = tenant else { return Ok(None) };
        // A standby may have fewer nodes than the primary that admitted these rows.
        let Some(max) = tenant.limits.series.filter(|_| catalog.standby().is_none()) else {
            return Ok(None);
        };
        let (storage, command) = (Arc::clone(&hosted.replica.vnode), command.clone());
        let counted = tokio::task::spawn_blocking(move || storage.new_series(&command));
        let fresh = counted.await.map_err(Error::internal)??;
        if fresh == 0 {
            return Ok(None);
        }
        // Before one counts: of two who write at once none passes unseen.
        let (reserved, proposed) = self.known_series.reserve(tenant.id, fresh);
        let held = self.series_beside(tenant.id, bucket).await?;
        let wanted = (held + proposed) as u64;
        if wanted <= max {
            return Ok(Some(reserved));
        }
        Err(Error::SeriesLimit { tenant: tenant.name.clone(), max, wanted })
    }

    /// Counts the series that a tenant has here beside new ones of a bucket; vnodes that nobody opened since the
    /// start are opened.
    async fn series_beside(&self, tenant: TenantId, written: BucketId) -> Result<usize> {
        let catalog = self.meta.catalog();
        let open: HashMap<VnodeId, usize> = self
            .vnodes
            .open_now()
            .into_iter()
            .map(|(member, hosted)| {
                let vnode = &hosted.replica.vnode;
                (VnodeId(member), vnode.prepared_series() + vnode.series())
            })
            .collect();
        let mut fullest: HashMap<DatabaseId, usize> = HashMap::new();
        let mut of_written = None;
        for bucket in catalog.all_buckets() {
            let database = catalog.database_by_id(bucket.database);
            if database.is_none_or(|database| catalog.quota_id(database.tenant) != tenant) {
                continue;
            }
            let mut count = 0;
            let places = bucket.replica_sets.iter().flat_map(|set| &set.vnodes);
            for place in places.filter(|place| place.node == self.config.node) {
                let closed = self.known_series.closed.lock().get(&place.id).copied();
                count += match open.get(&place.id).copied().or(closed) {
                    Some(count) => count,
                    None => self.vnode_by_id(place.id).await?.replica.vnode.series(),
                };
            }
            if bucket.id == written {
                of_written = Some((bucket.database, count));
            }
            let most = fullest.entry(bucket.database).or_default();
            *most = count.max(*most);
        }
        fullest.extend(of_written);
        Ok(fullest.values().sum())
    }
}
