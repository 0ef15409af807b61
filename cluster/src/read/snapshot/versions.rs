//! Reads a replica set as it is in a snapshot, at a replica that can prove its version.
//!
//! A version is complete if its replica has caught up since the snapshot was taken, and has applied no entry of another
//! leader after that version. A leader whose lead has lasted always can prove that, and so can any replica of a set that
//! was not written.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meta::{Bucket, ReplicaSet, VnodePlace};
use model::{NodeId, TableId};
use parking_lot::Mutex;
use rowstore::CONTROL_TABLE;
use tskv::{Ending, InDoubt, RowSnapshot, SeenCommits, VnodeScan};

use crate::Cluster;
use crate::error::{Error, Result};
use crate::read::messages::{ReadReply, ReadRequest, VersionRequest, WireScan};
use crate::read::remote_scan::RemoteScan;
use crate::read::snapshot::Snapshot;
use crate::read::table_snapshot::TableSnapshot;
use crate::read::{ReadFrom, Scan, SetScan, wire};
use crate::replicas::leader::Search;
use crate::replicas::versions::Version;
use crate::replicas::vnodes::HostedVnode;
use crate::replicas::waits::{APPLY_TIMEOUT, LOCK_TIMEOUT, read_index, wait_for_resolved};
use crate::rpc::{Answered, LockId, Response, not_answered};

/// How long a replica that follows may take to answer.
const FOLLOWER_TIMEOUT: Duration = Duration::from_secs(5);
/// Commits in doubt of up to this size are decoded sooner than another thread begins.
const COMMITTED_BYTES_FEW: usize = 16 << 10;

/// What a replica has pinned for a reader.
enum Pinned {
    Scan(Box<VnodeScan>),
    Tables(RowSnapshot, SeenCommits),
    There(NodeId, ReadReply, Bytes),
}

/// A reader's request to one replica set. Without a scan, it is for the ordinary tables.
#[derive(Clone, Copy)]
struct Asked<'a> {
    bucket: &'a Bucket,
    set: &'a ReplicaSet,
    snapshot: &'a Snapshot,
    scan: Option<SetScan<'a>>,
}

/// The reader's side.
impl Cluster {
    /// Opens a scan of a replica set in a snapshot.
    ///
    /// # Errors
    /// `SnapshotLost` if no replica has its version.
    pub(crate) async fn scan_in_snapshot(
        &self,
        (bucket, set): (&Bucket, &ReplicaSet),
        snapshot: &Snapshot,
        scan: SetScan<'_>,
        from: ReadFrom,
    ) -> Result<Scan> {
        let asked = Asked { bucket, set, snapshot, scan: Some(scan) };
        match (self.pin_version(asked, from).await?, &self.peers) {
            (Pinned::Scan(scan), _) => Ok(Scan::Here(scan)),
            (Pinned::There(node, ReadReply::Scan(info), rows), Some(peers)) => {
                Ok(Scan::There(Box::new(RemoteScan::new(peers.clone(), node, *info, &rows))))
            }
            _ => Err(Error::internal("a scan was asked for")),
        }
    }

    /// Does the same for the ordinary tables of a table set.
    pub(crate) async fn tables_in_snapshot(
        &self,
        (bucket, set): (&Bucket, &ReplicaSet),
        snapshot: &Snapshot,
    ) -> Result<(TableSnapshot, SeenCommits)> {
        let asked = Asked { bucket, set, snapshot, scan: None };
        match (self.pin_version(asked, ReadFrom::Leader).await?, &self.peers) {
            (Pinned::Tables(rows, commits), _) => Ok((TableSnapshot::here(rows), commits)),
            (Pinned::There(node, ReadReply::Tables { snapshot, commits, .. }, _), Some(peers)) => {
                Ok((TableSnapshot::there(peers, node, snapshot), commits))
            }
            _ => Err(Error::internal("ordinary tables were asked for")),
        }
    }

    async fn pin_version(&self, asked: Asked<'_>, from: ReadFrom) -> Result<Pinned> {
        let is_own = |place: &&VnodePlace| place.node == self.node() && place.state.stays();
        if let Some(own) = asked.set.vnodes.iter().find(is_own).filter(|_| from != ReadFrom::Leader)
            && let Ok(pinned) = Box::pin(self.pin_at_member(asked, *own)).await
        {
            return Ok(pinned);
        }
        match self.pin_at_leader(asked).await {
            Err(Error::SnapshotLost) if self.peers.is_some() => {
                Box::pin(self.pin_at_any_member(asked)).await
            }
            pinned => pinned,
        }
    }

    async fn pin_at_leader(&self, asked: Asked<'_>) -> Result<Pinned> {
        let (snapshot, pinned_here) = (asked.snapshot.id, &Mutex::new(None));
        let version = move |vnode| VersionRequest { vnode, snapshot, may_follow: false };
        let here = |hosted: Arc<HostedVnode>| async move {
            let wanted = version(hosted.replica.vnode.id());
            let pinned = self.pin_version_here(wanted, Some(hosted), asked.scan).await?;
            *pinned_here.lock() = Some(pinned);
            Ok((Response::Done, Bytes::new()))
        };
        let (scan, payload) = self.for_other_nodes(asked)?;
        let request =
            |vnode| ReadRequest::OpenVersion { version: version(vnode), scan: scan.clone() };
        let mut search = Search::new(self, asked.bucket, asked.set).within_snapshots();
        let (node, response, bytes) = self.ask_by(&mut search, request, &payload, here).await?;
        let pinned = pinned_here.lock().take();
        pinned.map_or_else(|| pinned_there(node, response, bytes), Ok)
    }

    /// Also asks the replicas that have left the set since: one of them may have led.
    async fn pin_at_any_member(&self, asked: Asked<'_>) -> Result<Pinned> {
        let mut places = asked.set.vnodes.clone();
        if let Some((_, earlier)) = asked.snapshot.catalog.replica_set(asked.set.id) {
            let has_left = |old: &&VnodePlace| asked.set.vnodes.iter().all(|it| it.id != old.id);
            places.extend(earlier.vnodes.iter().filter(has_left));
        }
        places.retain(|place| !self.vnodes.is_suspected(place.node));
        for place in places {
            match self.pin_at_member(asked, place).await {
                Ok(pinned) => return Ok(pinned),
                Err(error) => tracing::debug!(%error, vnode = %place.id, "it has no version"),
            }
        }
        Err(Error::SnapshotLost)
    }

    async fn pin_at_member(&self, asked: Asked<'_>, place: VnodePlace) -> Result<Pinned> {
        let version =
            VersionRequest { vnode: place.id, snapshot: asked.snapshot.id, may_follow: true };
        let Some(peers) = self.peers.as_ref().filter(|_| place.node != self.node()) else {
            return self.pin_version_here(version, None, asked.scan).await;
        };
        let (scan, payload) = self.for_other_nodes(asked)?;
        let request = ReadRequest::OpenVersion { version, scan };
        let answer = peers.ask(place.node, &request, &payload, FOLLOWER_TIMEOUT).await;
        let (response, bytes) = answer.map_err(|error| not_answered(&error))?;
        pinned_there(place.node, response, bytes)
    }

    fn for_other_nodes(&self, asked: Asked<'_>) -> Result<(Option<WireScan>, Vec<u8>)> {
        match asked.scan.filter(|_| self.peers.is_some()) {
            Some(scan) => wire(scan).map(|(scan, payload)| (Some(scan), payload)),
            None => Ok((None, Vec::new())),
        }
    }
}

fn pinned_there(node: NodeId, response: Response<ReadReply>, bytes: Bytes) -> Result<Pinned> {
    match response {
        Response::Reply(reply) => Ok(Pinned::There(node, reply, bytes)),
        Response::Busy => Err(Error::SnapshotLost),
        other => Err(other.into_error()),
    }
}

/// The replica's side.
impl Cluster {
    /// Pins a version for another node.
    pub(crate) async fn open_version_for_others(
        &self,
        version: VersionRequest,
        scan: Option<SetScan<'_>>,
    ) -> Answered<ReadReply> {
        match self.pin_version_here(version, None, scan).await {
            Ok(Pinned::Scan(scan)) => self.hold_scan(*scan),
            Ok(Pinned::Tables(rows, commits)) => self.hold_tables(rows, commits),
            Ok(Pinned::There(..)) => Err(Error::internal("a replica pins only its own rows")),
            Err(Error::SnapshotLost) => Ok((Response::Busy, Bytes::new())),
            Err(error) => Err(error),
        }
    }

    async fn pin_version_here(
        &self,
        wanted: VersionRequest,
        hosted: Option<Arc<HostedVnode>>,
        scan: Option<SetScan<'_>>,
    ) -> Result<Pinned> {
        let version = self.proved_version(wanted, hosted).await?;
        let table = scan.map_or(CONTROL_TABLE, |scan| scan.request.table);
        let mut committed = Vec::new();
        if version.rows.in_doubt(table).next().is_some() {
            committed = Box::pin(self.committed_in(&version, wanted, table)).await?;
        }
        let (rows, bytes) =
            (version.rows, committed.iter().filter_map(InDoubt::bytes).sum::<usize>());
        let is_quick = bytes <= COMMITTED_BYTES_FEW
            && scan.is_none_or(|scan| scan.opens_quickly(rows.series()));
        let scan = scan.map(|scan| (scan.request.clone(), scan.held.to_vec()));
        let pin = move || {
            Ok::<_, tskv::Error>(match scan {
                Some((request, held)) => {
                    Pinned::Scan(Box::new(rows.scan_after(request, &committed, &held)?))
                }
                None => {
                    let (rows, commits) = rows.rows_after(&committed)?;
                    Pinned::Tables(rows, commits)
                }
            })
        };
        if is_quick {
            return Ok(pin()?);
        }
        Ok(tokio::task::spawn_blocking(pin).await.map_err(Error::internal)??)
    }

    async fn proved_version(
        &self,
        VersionRequest { vnode, snapshot, may_follow }: VersionRequest,
        hosted: Option<Arc<HostedVnode>>,
    ) -> Result<Version> {
        if let Some(version) = self.versions.proved(snapshot, vnode)? {
            return Ok(version);
        }
        let hosted = match hosted {
            Some(hosted) => hosted,
            None => Box::pin(self.vnode_by_id(vnode)).await?,
        };
        let mut applied_max = u64::MAX;
        if may_follow && !hosted.group.leads() {
            let (bucket, set) = self.set_here(vnode)?;
            applied_max = Box::pin(self.read_index(&bucket, &set, Some(snapshot))).await?;
            hosted.group.wait_for_applied(applied_max, APPLY_TIMEOUT).await?;
        } else {
            hosted.group.read_barrier().await?;
        }
        let replica = &hosted.replica;
        self.versions.prove(snapshot, (&replica.stamps, &replica.vnode), applied_max).await;
        self.versions.proved(snapshot, vnode)?.ok_or(Error::SnapshotLost)
    }

    /// Returns the log index of a leader's version in a snapshot, or else one that has all that was acknowledged.
    pub(crate) async fn index_in(
        &self,
        hosted: &HostedVnode,
        snapshot: Option<LockId>,
    ) -> Result<u64> {
        let (index, replica) = (read_index(hosted).await?, &hosted.replica);
        let Some(snapshot) = snapshot else { return Ok(index) };
        self.versions.prove(snapshot, (&replica.stamps, &replica.vnode), u64::MAX).await;
        let version = self.versions.proved(snapshot, replica.vnode.id()).ok().flatten();
        Ok(version.map_or(index, |version| version.rows.applied()))
    }

    /// Waits until the transactions on a table that a version has in doubt are decided. Returns those of the snapshot.
    async fn committed_in(
        &self,
        version: &Version,
        wanted: VersionRequest,
        table: TableId,
    ) -> Result<Vec<InDoubt>> {
        let (mut committed, all) =
            (Vec::new(), Vec::from_iter(version.rows.in_doubt(table).cloned()));
        for one in all {
            let ending = tokio::time::timeout(LOCK_TIMEOUT, one.ending()).await;
            let is_included = match ending {
                Ok(Ending::Aborted) => Some(false),
                Ok(Ending::Committed(commit)) => version.release.includes(commit),
                Ok(Ending::Untold) => None,
                Err(_) => return Err(Error::Busy),
            };
            match is_included {
                Some(false) => {}
                Some(true) if one.bytes().is_some() => committed.push(one),
                _ => {
                    // Another snapshot would meet it again.
                    if let Some(hosted) = self.vnodes.open_one(wanted.vnode).await {
                        wait_for_resolved(&hosted, &[one.transaction]).await?;
                    }
                    return Err(Error::SnapshotLost);
                }
            }
        }
        Ok(committed)
    }
}
