//! Lets all scans of a statement read a replica set at the same moment.
//!
//! The snapshot of the first scan is kept. Later scans, of any table, are opened from it, on
//! the node that has it. A table with a prepared transaction at that moment gets a moment of its own.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use model::{ReplicaSetId, TableId, TimeRange};
use parking_lot::Mutex;
use tskv::{Snapshot, VnodeScan};

use crate::error::{Error, Result};
use crate::read::messages::{ReadReply, ReadRequest};
use crate::read::remote_scan::RemoteScan;
use crate::read::{Scan, SetScan, wire, without_series};
use crate::rpc::{Response, not_answered};

/// How long another node may take to open a scan from a snapshot.
const OPEN_TIMEOUT: Duration = Duration::from_secs(15);

/// The moments at which a statement reads its replica sets.
#[derive(Debug, Default)]
pub(crate) struct Moments(Mutex<HashMap<ReplicaSetId, Moment>>);

#[derive(Debug, Default)]
struct Moment {
    /// The source of each table, in the order they were first read.
    first: Vec<(TableId, Source)>,
    /// Held while a table is first read.
    opening: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Clone, Debug)]
enum Source {
    Here(Arc<Snapshot>),
    /// A scan whose node keeps its snapshot.
    There(Box<RemoteScan>),
}

impl Moments {
    /// Returns whether a table was read in a replica set.
    pub(crate) fn has(&self, set: ReplicaSetId, table: TableId) -> bool {
        self.first_of(set, |read| read == table).is_some()
    }

    fn first_of(&self, set: ReplicaSetId, is_wanted: impl Fn(TableId) -> bool) -> Option<Source> {
        let sets = self.0.lock();
        let (_, source) = sets.get(&set)?.first.iter().find(|(table, _)| is_wanted(*table))?;
        Some(source.clone())
    }

    pub(crate) fn clear(&self) {
        self.0.lock().clear();
    }

    /// Renews the leases of the snapshots on other nodes, by opening a scan that reads nothing.
    pub(crate) async fn renew(&self) {
        let sources: Vec<_> =
            self.0.lock().values().flat_map(|moment| moment.first.clone()).collect();
        let renewed = sources.into_iter().map(|(table, source)| async move {
            let request = &without_series(table, TimeRange::ALL);
            if let Source::There(scan) = source
                && let Err(error) = ask_for_same_moment(&scan, SetScan { request, held: &[] }).await
            {
                tracing::debug!(%error, "a snapshot on another node was not renewed");
            }
        });
        join_all(renewed.collect::<Vec<_>>()).await;
    }

    /// Opens a scan at the moment of its replica set. `open_now` is awaited if there is none yet.
    pub(crate) async fn open(
        &self,
        set: ReplicaSetId,
        request: SetScan<'_>,
        open_now: impl Future<Output = Result<Scan>>,
    ) -> Result<Scan> {
        let table = request.request.table;
        let opening = Arc::clone(&self.0.lock().entry(set).or_default().opening);
        let turn = opening.lock().await;
        let of_table = self.first_of(set, |read| read == table);
        let turn = of_table.is_none().then_some(turn);
        let at_moment = match of_table.or_else(|| self.first_of(set, |_| true)) {
            Some(earlier) => Box::pin(earlier.scan(request)).await?,
            None => None,
        };
        let scan = match at_moment {
            Some(scan) => scan,
            None => open_now.await?,
        };
        if turn.is_some() {
            let source = match &scan {
                Scan::Here(scan) => Source::Here(scan.snapshot()),
                Scan::There(scan) => Source::There(scan.clone()),
                Scan::Widened(_) | Scan::Sifted(_) | Scan::Decoded(_) => {
                    unreachable!("a scan is wrapped after it is opened")
                }
            };
            self.0.lock().entry(set).or_default().first.push((table, source));
        }
        Ok(scan)
    }
}

impl Source {
    async fn scan(self, request: SetScan<'_>) -> Result<Option<Scan>> {
        Ok(match self {
            Self::Here(snapshot) => {
                scan_snapshot(snapshot, request).await?.map(Box::new).map(Scan::Here)
            }
            Self::There(scan) => {
                ask_for_same_moment(&scan, request).await?.map(Box::new).map(Scan::There)
            }
        })
    }
}

/// Opens a scan of a snapshot of this node; `None` if its table needs a new moment.
pub(crate) async fn scan_snapshot(
    snapshot: Arc<Snapshot>,
    request: SetScan<'_>,
) -> Result<Option<VnodeScan>> {
    let asked = request.request.clone();
    if request.opens_quickly(snapshot.series()) {
        return Ok(snapshot.scan(asked, request.held).transpose()?);
    }
    let held = request.held.to_vec();
    let opened = tokio::task::spawn_blocking(move || snapshot.scan(asked, &held));
    Ok(opened.await.map_err(Error::internal)?.transpose()?)
}

async fn ask_for_same_moment(
    earlier: &RemoteScan,
    request: SetScan<'_>,
) -> Result<Option<RemoteScan>> {
    let (scan, schema) = wire(request)?;
    let (peers, node) = (earlier.peers(), earlier.node());
    let open = ReadRequest::OpenScanAt { earlier: earlier.pinned().scan, scan };
    let answer = peers.ask(node, &open, &schema, OPEN_TIMEOUT).await;
    let (response, rows) = answer.map_err(|error| not_answered(&error))?;
    match response {
        Response::Reply(ReadReply::Scan(info)) => {
            Ok(Some(RemoteScan::new(peers.clone(), node, *info, &rows)))
        }
        Response::Busy => Ok(None),
        other => Err(other.into_error()),
    }
}
