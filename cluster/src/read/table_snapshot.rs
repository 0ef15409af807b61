//! Reads of ordinary tables: a snapshot of a table set, pinned at its leader.
//!
//! A snapshot on another node has a lease, which its reader renews. `host` is that node's side.

pub(crate) mod host;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use meta::{Bucket, ReplicaSet};
use model::{DatabaseId, NodeId};
use parking_lot::Mutex;
use rowstore::wire::{decode_list, encode_list};
use rowstore::{Direction, Estimate, KeyRange, Page, Segment};
use tokio::sync::oneshot;
use tskv::{RowSnapshot, SeenCommits};

use crate::Cluster;
use crate::error::{Error, Result};
use crate::read::messages::{ReadReply, ReadRequest, TablesRequest};
use crate::read::read_view::ReadView;
use crate::replicas::vnodes::HostedVnode;
use crate::rpc::{Peers, Response, not_answered};

/// How often a lease is renewed.
const RENEWAL: Duration = Duration::from_secs(15);
/// How long another node may take for one read.
const TIMEOUT: Duration = Duration::from_secs(30);
/// One request to another node names keys of about this size.
const KEYS_BYTES: usize = 1 << 20;

/// The ordinary tables of a database at one moment. It stays pinned while a clone lives.
#[derive(Clone, Debug)]
pub struct TableSnapshot(Arc<Source>);

#[derive(Debug)]
enum Source {
    Here(Arc<RowSnapshot>),
    There {
        remote: Remote,
        /// Dropping it ends the task that keeps the lease.
        _lease: oneshot::Sender<()>,
    },
}

#[derive(Clone, Debug)]
struct Remote {
    peers: Peers,
    node: NodeId,
    snapshot: u64,
}

impl Cluster {
    /// Pins the ordinary tables of a database, with all that was acknowledged. Prepared transactions that may have committed
    /// are waited for. Within one attempt of a view, each call returns the same snapshot.
    ///
    /// # Errors
    /// A table set without a leader; a prepared transaction whose outcome cannot be found out.
    pub fn table_snapshot<'a>(
        &'a self,
        database: DatabaseId,
        view: Option<&'a ReadView>,
    ) -> BoxFuture<'a, Result<TableSnapshot>> {
        Box::pin(async move {
            if let Some(shared) = view.and_then(|view| view.table_snapshot(database)) {
                return Ok(shared);
            }
            view.map_or(Ok(()), |view| view.shared().check_not_evicted())?;
            if self.meta.catalog().table_bucket(database).is_none() {
                // Another node may have just created it.
                self.meta.refresh().await;
            }
            let Some(view) = view else {
                return Ok(self.newest_tables(database).await?.0);
            };
            let (tables, seen) = self.tables_in_view(database, view).await?;
            let tables = view.note_table_snapshot(database, tables, seen);
            view.shared().check_not_evicted().map(|()| tables)
        })
    }

    /// Also returns the commits that they have, unless the database has no table set.
    async fn tables_in_view(
        &self,
        database: DatabaseId,
        view: &ReadView,
    ) -> Result<(TableSnapshot, Option<SeenCommits>)> {
        let set = self.table_set(database).map(|(_, set)| set.id);
        let Some(snapshot) = view.snapshot_for(self, database, set.as_slice()).await? else {
            return self.newest_tables(database).await;
        };
        let is_older = snapshot.catalog.table_bucket(database).is_some();
        let Some((bucket, set)) = self.table_set(database).filter(|_| is_older) else {
            return Ok((TableSnapshot::here(RowSnapshot::default()), None));
        };
        match self.tables_in_snapshot((&bucket, &set), &snapshot).await {
            Err(Error::SnapshotLost) if view.spoil() => {
                Box::pin(self.newest_tables(database)).await
            }
            pinned => pinned.map(|(tables, seen)| (tables, Some(seen))),
        }
    }

    async fn newest_tables(
        &self,
        database: DatabaseId,
    ) -> Result<(TableSnapshot, Option<SeenCommits>)> {
        let Some((bucket, set)) = self.table_set(database) else {
            return Ok((TableSnapshot::here(RowSnapshot::default()), None));
        };
        self.pin_tables(&bucket, &set).await.map(|(tables, seen)| (tables, Some(seen)))
    }

    async fn pin_tables(
        &self,
        bucket: &Bucket,
        set: &ReplicaSet,
    ) -> Result<(TableSnapshot, SeenCommits)> {
        let pinned_here = &Mutex::new(None);
        let here = |hosted: Arc<HostedVnode>| async move {
            let pinned = host::pin(&hosted).await?;
            *pinned_here.lock() = Some(pinned);
            Ok((Response::Done, Bytes::new()))
        };
        let request = |vnode| ReadRequest::Tables(TablesRequest::Open { vnode });
        let (node, response, _) = self.ask_leader((bucket, set), request, &[], here).await?;
        match (pinned_here.lock().take(), response, &self.peers) {
            (Some((snapshot, commits)), ..) => Ok((TableSnapshot::here(snapshot), commits)),
            (None, Response::Reply(ReadReply::Tables { snapshot, commits, .. }), Some(peers)) => {
                Ok((TableSnapshot::there(peers, node, snapshot), commits))
            }
            (None, other, _) => Err(other.into_error()),
        }
    }
}

impl TableSnapshot {
    pub(crate) fn here(snapshot: RowSnapshot) -> Self {
        Self(Arc::new(Source::Here(Arc::new(snapshot))))
    }

    /// Takes over a snapshot that another node has pinned under a number.
    pub(crate) fn there(peers: &Peers, node: NodeId, snapshot: u64) -> Self {
        let remote = Remote { peers: peers.clone(), node, snapshot };
        let (lease, dropped) = oneshot::channel();
        tokio::spawn(remote.clone().keep(dropped));
        Self(Arc::new(Source::There { remote, _lease: lease }))
    }

    /// Divides all keys of one space into segments.
    ///
    /// # Errors
    /// A node that is gone.
    pub fn segments<'a>(&'a self, space: &'a KeyRange) -> BoxFuture<'a, Result<Vec<Segment>>> {
        Box::pin(async move {
            match &*self.0 {
                Source::Here(snapshot) => Ok(snapshot.segments(space)),
                Source::There { remote, .. } => remote.segments(space).await,
            }
        })
    }

    /// Estimates the entries of ranges without reading any. `None` if they are too many to send to the leader.
    ///
    /// # Errors
    /// A node that is gone.
    pub fn estimate<'a>(
        &'a self,
        ranges: &'a [KeyRange],
    ) -> BoxFuture<'a, Result<Option<Estimate>>> {
        Box::pin(async move {
            match &*self.0 {
                Source::Here(snapshot) => Ok(Some(snapshot.estimate(ranges))),
                Source::There { remote, .. } => remote.estimate(ranges).await,
            }
        })
    }

    /// Returns the value of each key. Keys in order are read fastest.
    ///
    /// # Errors
    /// A damaged file; a node that is gone.
    pub fn get<'a>(&'a self, keys: &'a [Bytes]) -> BoxFuture<'a, Result<Vec<Option<Bytes>>>> {
        Box::pin(async move {
            let mut values = Vec::with_capacity(keys.len());
            while values.len() < keys.len() {
                let mut bytes = 0;
                let fits = |key: &&Bytes| {
                    let had_room = bytes < KEYS_BYTES;
                    bytes += key.len() + 1;
                    had_room
                };
                let rest = &keys[values.len()..];
                let asked = &rest[..rest.iter().take_while(fits).count()];
                values.extend(match &*self.0 {
                    Source::Here(snapshot) => host::get(snapshot, asked).await?,
                    Source::There { remote, .. } => remote.get(asked).await?,
                });
            }
            Ok(values)
        })
    }

    /// Returns the first entries of a range: at most `entries_max`, and about 4 MiB. [`KeyRange::after`] gives the rest.
    ///
    /// # Errors
    /// A damaged file; a node that is gone.
    pub fn scan<'a>(
        &'a self,
        range: &'a KeyRange,
        entries_max: usize,
    ) -> BoxFuture<'a, Result<Page>> {
        self.scan_in((range, Direction::Forward), entries_max)
    }

    /// Like [`Self::scan`], from either end.
    ///
    /// # Errors
    /// A damaged file; a node that is gone.
    pub fn scan_in<'a>(
        &'a self,
        range: (&'a KeyRange, Direction),
        entries_max: usize,
    ) -> BoxFuture<'a, Result<Page>> {
        Box::pin(async move {
            match &*self.0 {
                Source::Here(snapshot) => host::scan(snapshot, range, entries_max).await,
                Source::There { remote, .. } => remote.scan(range, entries_max).await,
            }
        })
    }
}

impl Remote {
    async fn segments(&self, space: &KeyRange) -> Result<Vec<Segment>> {
        let request = TablesRequest::Segments { snapshot: self.snapshot };
        let bounds = encode_list([Some(&space.start), Some(&space.end)]);
        let (_, items) = self.ask(request, &bounds).await?;
        Segment::from_items(&items).ok_or_else(|| Error::internal("malformed segments"))
    }

    async fn estimate(&self, ranges: &[KeyRange]) -> Result<Option<Estimate>> {
        let bounds = encode_list(ranges.iter().flat_map(|one| [Some(&one.start), Some(&one.end)]));
        if bounds.len() > KEYS_BYTES {
            return Ok(None);
        }
        let (_, items) =
            self.ask(TablesRequest::Estimate { snapshot: self.snapshot }, &bounds).await?;
        let estimate = items.first().and_then(|item| Estimate::from_item(item.as_ref()?));
        estimate.map(Some).ok_or_else(|| Error::internal("a malformed estimate"))
    }

    async fn get(&self, keys: &[Bytes]) -> Result<Vec<Option<Bytes>>> {
        let request = TablesRequest::Get { snapshot: self.snapshot };
        let (_, values) = self.ask(request, &encode_list(keys.iter().map(Some))).await?;
        if values.is_empty() || values.len() > keys.len() {
            return Err(Error::internal(format!(
                "{} values for {} keys",
                values.len(),
                keys.len()
            )));
        }
        Ok(values)
    }

    async fn scan(
        &self,
        (range, direction): (&KeyRange, Direction),
        entries_max: usize,
    ) -> Result<Page> {
        let is_backward = direction == Direction::Backward;
        let request = TablesRequest::Scan { snapshot: self.snapshot, entries_max, is_backward };
        let bounds = encode_list([Some(&range.start), Some(&range.end)]);
        let (is_last, list) = self.ask(request, &bounds).await?;
        let entries = list.chunks(2).map(|entry| match entry {
            [Some(key), Some(value)] => Some((key.clone(), value.clone())),
            _ => None,
        });
        let entries = entries.collect::<Option<Vec<_>>>().filter(|all| is_last || !all.is_empty());
        Ok(Page { entries: entries.ok_or_else(|| Error::internal("a malformed page"))?, is_last })
    }

    async fn ask(
        &self,
        request: TablesRequest,
        payload: &[u8],
    ) -> Result<(bool, Vec<Option<Bytes>>)> {
        let asked =
            self.peers.ask(self.node, &ReadRequest::Tables(request), payload, TIMEOUT).await;
        match asked.map_err(|error| not_answered(&error))? {
            (Response::Reply(ReadReply::List { is_last }), list) => {
                Ok((is_last, decode_list(&list).map_err(Error::internal)?))
            }
            (other, _) => Err(other.into_error()),
        }
    }

    /// Renews the lease until the snapshot is dropped, then ends it. A lost snapshot shows when it is read.
    async fn keep(self, mut dropped: oneshot::Receiver<()>) {
        while tokio::time::timeout(RENEWAL, &mut dropped).await.is_err() {
            if let Err(error) = self.ask(TablesRequest::Get { snapshot: self.snapshot }, &[]).await
            {
                tracing::debug!(%error, "the lease of a snapshot was not renewed");
            }
        }
        if let Err(error) = self.ask(TablesRequest::Close { snapshot: self.snapshot }, &[]).await {
            tracing::debug!(%error, "a snapshot ends with its lease");
        }
    }
}
