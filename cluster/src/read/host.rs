//! The replica's side of a read: pins scans, keeps those of other nodes on leases, and streams their rows.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use arrow::ipc::reader::StreamReader;
use bytes::Bytes;
use futures::stream::{self, StreamExt};
use meta::{Bucket, ReplicaSet};
use model::wire::Reader;
use model::{ErrorKind, TimeRange, VnodeId};
use parking_lot::Mutex;
use replication::transport::{Answers, CallError};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tskv::{ScanRequest, VnodeScan};

use crate::Cluster;
use crate::error::{Error, Result, SentFailure};
use crate::read::messages::{
    PinnedScan, ReadReply, ReadRequest, SCAN_LEASE, ScanInfo, StateReport, WireScan,
};
use crate::read::moments::scan_snapshot;
use crate::read::pinned_memory::MemoryRuns;
use crate::read::{Scan, SetScan, UNCONFIRMED, wire_batch};
use crate::replicas::vnodes::HostedVnode;
use crate::replicas::waits::{APPLY_TIMEOUT, wait_for_resolved};
use crate::rpc::service::Handler;
use crate::rpc::{Answered, LockId, Response, decode};

/// The most scans pinned for others.
const SCANS_MAX: usize = 10_000;
/// Batches a reader may lag behind.
const BATCHES_AHEAD: usize = 4;

/// The scans that are pinned for other nodes.
#[derive(Debug, Default)]
pub(crate) struct HeldScans(Mutex<HashMap<u64, HeldScan>>);

#[derive(Debug)]
struct HeldScan {
    scan: VnodeScan,
    until: Instant,
}

impl HeldScans {
    pub(crate) fn expire(&self, now: Instant) {
        self.0.lock().retain(|_, scan| scan.until > now);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    pub(crate) fn clear(&self) {
        self.0.lock().clear();
    }

    fn hold(&self, number: u64, scan: VnodeScan) -> Result<()> {
        let mut scans = self.0.lock();
        if scans.len() >= SCANS_MAX {
            return Err(Error::of_kind(
                ErrorKind::LimitReached,
                format!("{SCANS_MAX} scans of other nodes are open"),
            ));
        }
        scans.insert(number, HeldScan { scan, until: Instant::now() + SCAN_LEASE });
        Ok(())
    }

    fn renew(&self, scan: u64) -> Result<VnodeScan> {
        let mut scans = self.0.lock();
        let held = scans.get_mut(&scan).ok_or_else(|| {
            Error::of_kind(ErrorKind::Unavailable, "the scan is not open any more")
        })?;
        held.until = Instant::now() + SCAN_LEASE;
        Ok(held.scan.clone())
    }
}

impl Handler for ReadRequest {
    async fn answer(self, cluster: &Arc<Cluster>, payload: Bytes) -> Answered<ReadReply> {
        let response = match self {
            Self::Tables(request) => return cluster.answer_tables(request, &payload).await,
            Self::OpenScan { vnode, scan, stale_ms } => {
                return cluster.open_scan_for_others(vnode, stale_ms, scan, &payload).await;
            }
            Self::OpenScanAt { earlier, scan } => {
                return cluster.open_scan_at(earlier, scan, &payload).await;
            }
            Self::OpenVersion { version, scan } => {
                let asked = scan.map(|scan| request_of(scan, &payload)).transpose()?;
                let scan = asked.as_ref().map(|(request, held)| SetScan { request, held });
                return cluster.open_version_for_others(version, scan).await;
            }
            Self::ReadIndex { vnode, snapshot } => {
                let index = cluster.index_in(&*cluster.vnode_by_id(vnode).await?, snapshot).await?;
                cluster.proposed(0, index)
            }
            Self::ChangedTimes { scan, since } => {
                let times = cluster.held.scans.renew(scan)?.changed_since(since);
                Response::Reply(ReadReply::Times(times))
            }
            Self::ReportPins { snapshot, pins } => {
                let (held, mut runs) = (&cluster.held, MemoryRuns::new());
                for scan in pins.scans {
                    runs.extend(held.scans.renew(scan)?.snapshot().memory_runs());
                }
                for tables in pins.tables {
                    runs.extend(held.snapshots.renew(tables)?.memory_runs());
                }
                if held.memory.admit(cluster, snapshot, runs) {
                    Response::Done
                } else {
                    Response::Busy
                }
            }
            Self::CloseScan { scan } => {
                cluster.held.scans.0.lock().remove(&scan);
                Response::Done
            }
        };
        Ok((response, Bytes::new()))
    }
}

/// Answers a request for the stream of a pinned scan.
pub(crate) fn stream_rows(
    cluster: &Cluster,
    request: &Bytes,
) -> std::result::Result<Answers, CallError> {
    let (pinned, _) = decode::<PinnedScan>(request)?;
    cluster.stream_scan(&pinned).map_err(|error| CallError::Refused(error.to_string()))
}

impl Cluster {
    /// Pins what a scan of a vnode here sees, which leads. Where there are few series, on this thread.
    pub(crate) async fn open_scan_here(
        &self,
        hosted: &HostedVnode,
        request: SetScan<'_>,
    ) -> Result<VnodeScan> {
        hosted.group.read_barrier().await?;
        let vnode = &hosted.replica.vnode;
        wait_for_commits(hosted, request).await?;
        if request.opens_quickly(vnode.series()) {
            return Ok(vnode.scan_with(request.request.clone(), request.held)?);
        }
        Self::pin(hosted, request).await
    }

    /// Pins what a scan of this node's vnode of a replica set sees, leader or not, once it lacks nothing
    /// that was acknowledged longer ago than `stale`.
    pub(crate) async fn open_scan_follower(
        &self,
        (bucket, set): (&Bucket, &ReplicaSet),
        stale: Duration,
        request: SetScan<'_>,
    ) -> Result<VnodeScan> {
        if stale == UNCONFIRMED {
            return Self::pin(&*self.called_vnode(bucket, set).await?, request).await;
        }
        let hosted = self.vnode(bucket, set).await?;
        let known = *hosted.replica.fresh.lock();
        let index = match known.filter(|(at, _)| at.elapsed() <= stale) {
            Some((_, index)) => index,
            None => {
                // Before it is asked: what is acknowledged meanwhile may be missing.
                let at = Instant::now();
                let index = self.read_index(bucket, set, None).await?;
                *hosted.replica.fresh.lock() = Some((at, index));
                index
            }
        };
        hosted.group.wait_for_applied(index, APPLY_TIMEOUT).await?;
        if stale.is_zero() {
            wait_for_commits(&hosted, request).await?;
        }
        Self::pin(&hosted, request).await
    }

    async fn open_scan_for_others(
        &self,
        vnode: VnodeId,
        stale_ms: Option<u64>,
        scan: WireScan,
        payload: &Bytes,
    ) -> Answered<ReadReply> {
        let (asked, held) = request_of(scan, payload)?;
        let request = SetScan { request: &asked, held: &held };
        let scan = if let Some(ms) = stale_ms {
            let (bucket, set) = self.set_here(vnode)?;
            self.open_scan_follower((&bucket, &set), Duration::from_millis(ms), request).await?
        } else {
            self.open_scan_here(&*self.vnode_by_id(vnode).await?, request).await?
        };
        self.hold_scan(scan)
    }

    async fn open_scan_at(
        &self,
        earlier: u64,
        scan: WireScan,
        payload: &Bytes,
    ) -> Answered<ReadReply> {
        let (request, held) = request_of(scan, payload)?;
        let (earlier, scan) =
            (self.held.scans.renew(earlier)?, SetScan { request: &request, held: &held });
        match scan_snapshot(earlier.snapshot(), scan).await? {
            Some(scan) => self.hold_scan(scan),
            None => Ok((Response::Busy, Bytes::new())),
        }
    }

    /// Returns the index that holds all that a replica set has acknowledged, or all that it has in a snapshot.
    pub(super) async fn read_index(
        &self,
        bucket: &Bucket,
        set: &ReplicaSet,
        snapshot: Option<LockId>,
    ) -> Result<u64> {
        let here = |hosted: Arc<HostedVnode>| async move {
            Ok((self.proposed(0, self.index_in(&hosted, snapshot).await?), Bytes::new()))
        };
        let request = |vnode| ReadRequest::ReadIndex { vnode, snapshot };
        match self.ask_leader((bucket, set), request, &[], here).await?.1 {
            Response::Proposed { index, .. } => Ok(index),
            other => Err(other.into_error()),
        }
    }

    async fn pin(hosted: &HostedVnode, request: SetScan<'_>) -> Result<VnodeScan> {
        let vnode = Arc::clone(&hosted.replica.vnode);
        let (request, held) = (request.request.clone(), request.held.to_vec());
        let scan = tokio::task::spawn_blocking(move || vnode.scan_with(request, &held));
        Ok(scan.await.map_err(Error::internal)??)
    }

    pub(super) fn hold_scan(&self, scan: VnodeScan) -> Answered<ReadReply> {
        let number = self.held.number();
        let info = ScanInfo {
            scan: number,
            counts: scan.counts(),
            rows_about: scan.rows_about(),
            ordered: scan.is_ordered(),
            exact: scan.exact(),
            commits: scan.seen_commits(),
            states: StateReport::of(&scan, &scan.request().columns),
            keeps_snapshot: true,
            has_typed_scans: true,
            position: Box::new(scan.position()),
            times: scan.times_held().unwrap_or(TimeRange::EMPTY),
        };
        let rows = wire_batch::encode_few(&scan).unwrap_or_default();
        self.held.scans.hold(number, scan)?;
        Ok((Response::Reply(ReadReply::Scan(Box::new(info))), rows))
    }

    /// Returns a scan that is pinned here for another node. It does not end with its lease.
    ///
    /// # Errors
    /// One that nobody read for long.
    pub fn pinned_scan(&self, pinned: &PinnedScan) -> Result<Scan> {
        Ok(Scan::Here(Box::new(self.held_scan(pinned)?)))
    }

    fn held_scan(&self, pinned: &PinnedScan) -> Result<VnodeScan> {
        let scan = self.held.scans.renew(pinned.scan)?;
        let scan = scan.split(pinned.parts).into_iter().nth(pinned.part);
        let mut scan = scan.ok_or_else(|| Error::internal("a part of a scan that has fewer"))?;
        if let Some(times) = pinned.times {
            scan.narrow(times);
        }
        if let Some(wanted) = pinned.top_times {
            scan.only_top_times(wanted);
        }
        if let Some(seek) = &pinned.seek {
            scan.seek(Arc::new(seek.clone()));
        }
        Ok(match &pinned.states {
            Some(states) => scan.only_states(states),
            None if pinned.last_rows => scan.only_last_rows(),
            None => scan,
        })
    }

    fn stream_scan(&self, pinned: &PinnedScan) -> Result<Answers> {
        let mut scan = self.held_scan(pinned)?;
        let (sender, mut answers) = mpsc::channel(BATCHES_AHEAD);
        tokio::task::spawn_blocking(move || {
            let mut encoder = wire_batch::Encoder::default();
            loop {
                let message = match scan.next_batch() {
                    Ok(Some(batch)) => encoder.batch(&batch),
                    Ok(None) => Ok(encoder.end(&scan.counts())),
                    Err(error) => Ok(encoder.failure(&SentFailure::of(&error.into()))),
                };
                let ended = encoder.has_ended();
                let message = message.map_err(|error| CallError::Refused(error.to_string()));
                if sender.blocking_send(message).is_err() || ended {
                    return;
                }
            }
        });
        Ok(stream::poll_fn(move |context| answers.poll_recv(context)).boxed())
    }
}

/// Waits for the transactions that may have committed before a scan arrived.
async fn wait_for_commits(hosted: &HostedVnode, scan: SetScan<'_>) -> Result<()> {
    wait_for_resolved(hosted, &hosted.replica.vnode.in_doubt(scan.request.table)).await
}

/// Returns a request and its held changes.
fn request_of(scan: WireScan, payload: &Bytes) -> Result<(ScanRequest, Vec<Bytes>)> {
    let WireScan { table, columns, times, filter, values, lookups, order, held } = scan;
    let mut reader = Reader::new(payload);
    let held = (0..held).map(|_| Ok(payload.slice_ref(reader.bytes().map_err(Error::internal)?)));
    let held = held.collect::<Result<_>>()?;
    let schema = StreamReader::try_new(&payload[reader.position()..], None);
    let schema = schema.map_err(Error::internal)?.schema();
    Ok((ScanRequest { table, columns, schema, times, filter, values, lookups, order }, held))
}
