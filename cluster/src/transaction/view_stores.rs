//! The keys in which materialized views store their rows, in the table set of their database.
//!
//! They are a cache, so the change log leaves them out. Each write also replaces the store's
//! *version*, by which the leader finds the stores of dropped views.
//! Invariant: only log entries change a store, and one entry removes all of it. So replicas agree,
//! and a reader with any catalog sees a whole store or none.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use model::{DatabaseId, TableId};
use rowstore::{Condition, KeyRange, RowChanges, VIEW_STORES};

use crate::Cluster;
use crate::change_log::check_writable;
use crate::error::{Error, Result};
use crate::transaction::commit::Decision;
use crate::transaction::write_set::Placed;

/// Attempts of a write that meets prepared transactions.
const ATTEMPTS_MAX: u32 = 8;
/// The space of the versions. No view has this id.
const VERSIONS: TableId = TableId(0);

/// Returns the bytes with which all keys of a view's store begin.
// FORMAT: docs/formats/ordinary.md, v3
pub fn view_store_prefix(view: TableId) -> Vec<u8> {
    [VIEW_STORES.0, view.0].map(u32::to_be_bytes).concat()
}

impl Cluster {
    /// Puts and deletes keys of a view's store together, if one of its keys has the expected value.
    /// Returns whether it had.
    ///
    /// # Errors
    /// A standby; `CommitUnknown`: it may have been written.
    pub fn write_view_store(
        self: &Arc<Self>,
        (database, view): (DatabaseId, TableId),
        expected: (Bytes, Option<Bytes>),
        mut writes: Vec<(Bytes, Option<Bytes>)>,
    ) -> BoxFuture<'static, Result<bool>> {
        let cluster = Arc::clone(self);
        Box::pin(async move {
            let prefix = view_store_prefix(view);
            if !writes.iter().chain([&expected]).all(|(key, _)| key.starts_with(&prefix)) {
                return Err(Error::internal(format!("a key outside the store of view {view}")));
            }
            check_writable(&cluster.meta.catalog())?;
            let version = [cluster.vnodes.session(), cluster.held.number()].map(u64::to_be_bytes);
            let key = [view_store_prefix(VERSIONS), view.0.to_be_bytes().to_vec()].concat();
            writes.insert(0, (key.into(), Some(version.concat().into())));
            let conditions = vec![Condition::key(&expected.0, expected.1.as_deref())];
            commit(&cluster, database, RowChanges { conditions, writes }).await
        })
    }
}

/// Removes the stores of views that have left their database, in the open table sets led here.
pub(crate) async fn remove_unused(cluster: Arc<Cluster>) {
    let catalog = cluster.meta.catalog();
    let mut led = Vec::new();
    for (_, hosted) in cluster.vnodes.open_now() {
        let vnode = &hosted.replica.vnode;
        if let Some((bucket, _)) = catalog.replica_set_of(vnode.id())
            && bucket.times.is_empty()
            && hosted.group.leads()
        {
            let (map, seen) = vnode.row_snapshot();
            // An older catalog may lack a view that was just created.
            led.extend(
                (seen.catalog_version <= catalog.version()).then_some((bucket.database, map)),
            );
        }
    }
    for (database, map) in led {
        let views = catalog.views(database).filter(|view| view.materialized.is_some());
        let used: BTreeSet<[u8; 4]> = views.map(|view| view.id.0.to_be_bytes()).collect();
        if let Err(error) = Box::pin(remove_one(&cluster, database, map, used)).await {
            tracing::debug!(%error, "the store of a dropped view is removed later");
        }
    }
}

async fn remove_one(
    cluster: &Cluster,
    database: DatabaseId,
    map: tskv::RowSnapshot,
    used: BTreeSet<[u8; 4]>,
) -> Result<()> {
    if map.scan(&KeyRange::prefix(&view_store_prefix(VERSIONS)), 1)?.entries.is_empty() {
        return Ok(());
    }
    let found = tokio::task::spawn_blocking(move || removal(&map, &used));
    if let Some(changes) = found.await.map_err(Error::internal)?? {
        commit(cluster, database, changes).await?;
    }
    Ok(())
}

/// Returns the changes that remove one store that is not in use, unless it is written meanwhile.
fn removal(map: &tskv::RowSnapshot, used: &BTreeSet<[u8; 4]>) -> Result<Option<RowChanges>> {
    let mut unused = None;
    map.for_each(&KeyRange::prefix(&view_store_prefix(VERSIONS)), |key, version| {
        if let Some(id) = key.last_chunk::<4>().filter(|id| !used.contains(*id)) {
            unused = Some((TableId(u32::from_be_bytes(*id)), Condition::key(key, Some(version))));
        }
    })?;
    let Some((view, version)) = unused else { return Ok(None) };
    let mut writes = vec![(version.range.start.clone(), None)];
    map.for_each(&KeyRange::prefix(&view_store_prefix(view)), |key, _| {
        writes.push((Bytes::copy_from_slice(key), None));
    })?;
    Ok(Some(RowChanges { conditions: vec![version], writes }))
}

/// Commits with one log entry, which makes no reader wait or start again.
async fn commit(cluster: &Cluster, database: DatabaseId, changes: RowChanges) -> Result<bool> {
    let encode =
        move || changes.split(usize::MAX).iter().map(tskv::encode_rows).collect::<Vec<_>>();
    let parts = tokio::task::spawn_blocking(encode).await.map_err(Error::internal)?;
    let (rows, mut placed) = (vec![(database, parts)], Placed::new());
    cluster.place_rows(&rows, &mut placed).await?;
    for _ in 0..ATTEMPTS_MAX {
        match Box::pin(cluster.attempt(&BTreeSet::new(), &placed, Decision::default(), None)).await
        {
            Ok(_) => return Ok(true),
            Err(Error::ConditionFailed) => return Ok(false),
            Err(Error::Busy | Error::LockLost) => {}
            Err(error) => return Err(error),
        }
    }
    Err(Error::Busy)
}
