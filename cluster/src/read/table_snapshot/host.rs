//! Snapshots of table sets on the node that pins them: reads, and the leases of other nodes.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use model::ErrorKind;
use parking_lot::Mutex;
use rowstore::wire::{decode_list, encode_list};
use rowstore::{Direction, KeyRange, Page, Segment};
use tokio::time::Instant;
use tskv::{RowSnapshot, SeenCommits};

use crate::Cluster;
use crate::error::{Error, Result};
use crate::read::messages::{ReadReply, TablesRequest};
use crate::replicas::vnodes::HostedVnode;
use crate::replicas::waits::wait_for_resolved;
use crate::rpc::{Answered, Response};

/// A snapshot that nobody reads or renews is dropped after this long.
const LEASE: Duration = Duration::from_secs(60);
/// The most snapshots pinned for other nodes.
const SNAPSHOTS_MAX: usize = 10_000;
/// This many keys are read sooner than another thread starts.
const KEYS_FEW: usize = 16;
/// The same for the entries of a range.
const ENTRIES_FEW: usize = 256;

/// The snapshots that are pinned for other nodes, each with the end of its lease.
#[derive(Debug, Default)]
pub(crate) struct HeldSnapshots(Mutex<HashMap<u64, (Arc<RowSnapshot>, Instant)>>);

impl HeldSnapshots {
    pub(crate) fn expire(&self, now: Instant) {
        self.0.lock().retain(|_, (_, until)| *until > now);
    }

    pub(crate) fn clear(&self) {
        self.0.lock().clear();
    }

    fn hold(&self, number: u64, snapshot: RowSnapshot) -> Result<()> {
        let mut held = self.0.lock();
        if held.len() >= SNAPSHOTS_MAX {
            let message = format!("{SNAPSHOTS_MAX} snapshots of other nodes are open");
            return Err(Error::of_kind(ErrorKind::LimitReached, message));
        }
        held.insert(number, (Arc::new(snapshot), Instant::now() + LEASE));
        Ok(())
    }

    pub(crate) fn renew(&self, number: u64) -> Result<Arc<RowSnapshot>> {
        let mut held = self.0.lock();
        let (snapshot, until) = held.get_mut(&number).ok_or_else(|| {
            Error::of_kind(
                ErrorKind::Unavailable,
                "the node that held the snapshot has lost it: try again",
            )
        })?;
        *until = Instant::now() + LEASE;
        Ok(Arc::clone(snapshot))
    }
}

impl Cluster {
    /// Keeps pinned tables for another node.
    pub(crate) fn hold_tables(
        &self,
        pinned: RowSnapshot,
        commits: SeenCommits,
    ) -> Answered<ReadReply> {
        let snapshot = self.held.number();
        self.held.snapshots.hold(snapshot, pinned)?;
        let (has_segments, has_estimates) = (true, true);
        let opened = ReadReply::Tables { snapshot, commits, has_segments, has_estimates };
        Ok((Response::Reply(opened), Bytes::new()))
    }

    pub(crate) async fn answer_tables(
        &self,
        request: TablesRequest,
        payload: &Bytes,
    ) -> Answered<ReadReply> {
        let held = &self.held.snapshots;
        let list = decode_list(payload).map_err(Error::internal)?.into_iter();
        let list = list.collect::<Option<Vec<_>>>().ok_or_else(|| Error::internal("no key"))?;
        let (is_last, list) = match (request, list.as_slice()) {
            (TablesRequest::Open { vnode }, []) => {
                let (pinned, commits) = pin(&*self.vnode_by_id(vnode).await?).await?;
                return self.hold_tables(pinned, commits);
            }
            (TablesRequest::Get { snapshot }, keys) => {
                let values = get(&held.renew(snapshot)?, keys).await?;
                (values.len() == keys.len(), encode_list(values.iter().map(Option::as_ref)))
            }
            (TablesRequest::Scan { snapshot, entries_max, is_backward }, [start, end]) => {
                let range = KeyRange { start: start.clone(), end: end.clone() };
                let direction = if is_backward { Direction::Backward } else { Direction::Forward };
                let page = scan(&held.renew(snapshot)?, (&range, direction), entries_max).await?;
                let list = page.entries.iter().flat_map(|(key, value)| [Some(key), Some(value)]);
                (page.is_last, encode_list(list))
            }
            (TablesRequest::Segments { snapshot }, [start, end]) => {
                let space = KeyRange { start: start.clone(), end: end.clone() };
                let segments = held.renew(snapshot)?.segments(&space);
                let items: Vec<Bytes> = segments.iter().flat_map(Segment::to_items).collect();
                (true, encode_list(items.iter().map(Some)))
            }
            (TablesRequest::Estimate { snapshot }, bounds) if bounds.len() % 2 == 0 => {
                let range = |two: &[Bytes]| KeyRange { start: two[0].clone(), end: two[1].clone() };
                let ranges = Vec::from_iter(bounds.chunks(2).map(range));
                (true, encode_list([Some(&held.renew(snapshot)?.estimate(&ranges).to_item())]))
            }
            (TablesRequest::Close { snapshot }, []) => {
                held.0.lock().remove(&snapshot);
                (true, Bytes::new())
            }
            (request, _) => {
                return Err(Error::internal(format!("a wrong payload for {request:?}")));
            }
        };
        Ok((Response::Reply(ReadReply::List { is_last }), list))
    }
}

/// Pins the map of a vnode that leads, once it has all that may have been acknowledged.
pub(super) async fn pin(hosted: &HostedVnode) -> Result<(RowSnapshot, SeenCommits)> {
    hosted.group.read_barrier().await?;
    wait_for_resolved(hosted, &hosted.replica.vnode.rows_in_doubt()).await?;
    Ok(hosted.replica.vnode.row_snapshot())
}

/// Returns the values of the first keys, at least of one.
pub(super) async fn get(snapshot: &Arc<RowSnapshot>, keys: &[Bytes]) -> Result<Vec<Option<Bytes>>> {
    if keys.len() <= KEYS_FEW {
        return Ok(snapshot.get(keys)?);
    }
    let (snapshot, keys) = (Arc::clone(snapshot), keys.to_vec());
    Ok(tokio::task::spawn_blocking(move || snapshot.get(&keys))
        .await
        .map_err(Error::internal)??)
}

pub(super) async fn scan(
    snapshot: &Arc<RowSnapshot>,
    (range, direction): (&KeyRange, Direction),
    entries_max: usize,
) -> Result<Page> {
    if let Some(page) = snapshot.scan_within((range, direction), entries_max, ENTRIES_FEW)? {
        return Ok(page);
    }
    let (snapshot, range) = (Arc::clone(snapshot), range.clone());
    let page = move || snapshot.scan_within((&range, direction), entries_max, usize::MAX);
    Ok(tokio::task::spawn_blocking(page).await.map_err(Error::internal)??.unwrap_or_default())
}
