//! What nodes ask each other about rows: bytes of requests and responses, and the way there.
//!
//! A message is the length of its JSON head, the head, and a payload that is sent as it is.
// FORMAT: docs/formats/rpc.md, v1

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use model::wire::{Reader, Write};
use model::{
    BucketId, DatabaseId, ErrorKind, NodeId, ReplicaSetId, TableId, TimeRange, TransactionId,
    VnodeId,
};
use replication::transport::{Answers, CallError, Transport, copy_in_place};
use serde::{Deserialize, Serialize};
use tskv::{
    ExactCounts, ScanColumn, ScanCounts, SeenCommits, SeriesFilter, ValueTest, VnodeChecksum,
};

use crate::backup::BackupRequest;
use crate::census::{CensusRequest, DirectoryUsage, NodeCensus};
use crate::change_log::host::{LogRequest, Probe};
use crate::error::{Error, Result};
use crate::read::states::StateReport;

/// The service's name.
pub(crate) const ROWS: &str = "rows";

/// What is known of a vnode's files, for people.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VnodeFiles {
    /// The vnode.
    pub vnode: VnodeId,
    /// Its database.
    pub database: DatabaseId,
    /// Its size.
    pub size: tskv::VnodeSize,
    /// Bytes written by flushes since it was opened.
    pub flushed_bytes: u64,
    /// Bytes written by compactions since it was opened.
    pub compacted_bytes: u64,
    /// Compactions since it was opened.
    pub compactions: u64,
    /// What it does now or waits for.
    pub state: String,
}

/// What waits for a replica set at one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandedOff {
    /// The node that keeps it.
    pub node: NodeId,
    /// Which replica set it is for.
    pub replica_set: ReplicaSetId,
    /// Writes.
    pub writes: u64,
    /// Bytes of disk.
    pub bytes: u64,
    /// When the oldest was written, nanoseconds.
    pub oldest_ns: i64,
}

/// What a node is asked.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Propose the payload to the replica set of a vnode, which leads; under a lock, or none; answer once
    /// it is applied, or durable there.
    Propose {
        vnode: VnodeId,
        bucket: BucketId,
        lock: Option<LockId>,
        #[serde(default)]
        only_durable: bool,
        /// The version of the catalog that its rows were checked against.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        checked: Option<u64>,
    },
    /// Answer once a vnode has applied an index.
    Applied { vnode: VnodeId, index: u64 },
    /// The index that holds all that was acknowledged before, by a vnode that leads.
    ReadIndex { vnode: VnodeId },
    /// Hold back the writers of a vnode's replica set.
    Lock {
        vnode: VnodeId,
        lock: LockId,
        /// Missing from older nodes, which do not understand `Busy` either.
        #[serde(default)]
        lease: Option<Duration>,
        /// Whether the lease is renewed while the request waits. It then counts from the last renewal.
        #[serde(default)]
        renews_while_waiting: bool,
    },
    /// Confirm that a lock is still held, and that its vnode has led all the time.
    CheckLock { lock: LockId },
    /// Answer `Proposed` if a vnode that leads has applied a write, and `LockLost` if it has not.
    FindWrite { vnode: VnodeId, id: tskv::WriteId },
    /// Answer `Busy` if this node is still committing the transaction.
    Committing { transaction: TransactionId },
    /// Delay new commits to some tables, and answer once earlier ones are done.
    PauseCommits { pause: LockId, tables: Vec<TableId>, lease: Duration },
    /// End that pause.
    ResumeCommits { pause: LockId },
    /// Keep a lock.
    Renew { lock: LockId },
    /// Let writers on.
    Unlock { lock: LockId },
    /// The time of the last row of a vnode that leads.
    LastTime { vnode: VnodeId },
    /// Say whether a vnode leads, once a quorum agrees; its group is founded where it was not.
    Lead { vnode: VnodeId },
    /// Pin what a scan sees, of a vnode that leads; or of one that follows and lacks nothing older than
    /// so many milliseconds.
    OpenScan {
        vnode: VnodeId,
        scan: WireScan,
        #[serde(default)]
        stale_ms: Option<u64>,
    },
    /// Pin a scan at the moment of an earlier one; answer `Busy` if its table needs a new moment.
    OpenScanAt { earlier: u64, scan: WireScan },
    /// Let go of it.
    CloseScan { scan: u64 },
    /// The times of a pinned scan's table that have changed since a position, or ever.
    ChangedTimes { scan: u64, since: Option<tskv::Position> },
    /// Read ordinary tables.
    Tables(TablesRequest),
    /// Take part in a backup or a restore.
    Backup(BackupRequest),
    /// Serve the change log.
    Log(LogRequest),
    /// Flush and compact a vnode to one run.
    Compact { vnode: VnodeId },
    /// What vnodes are open, and how large are they?
    Files,
    /// Measure tables or the data directory. Nodes before 0.4.0 refuse it.
    Census(CensusRequest),
    /// What waits in the hand-off queue?
    HandedOff,
    /// What do groups look like from here?
    Groups,
    /// The checksum of the rows that a vnode kept for it, at this index.
    Checksum { vnode: VnodeId, index: u64 },
    /// Which node leads the replica set of a vnode, as far as the vnode knows?
    Leader { vnode: VnodeId },
    /// Hand the lead over to another vnode.
    HandOver { vnode: VnodeId, to: VnodeId },
    /// Close a vnode that has applied all of its log, which ends there, until somebody calls it.
    Sleep { vnode: VnodeId, term: u64, index: u64 },
}

/// What a node is asked about a snapshot of a table set. Payloads are lists of `rowstore::wire`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum TablesRequest {
    /// Pin the map of a vnode that leads.
    Open { vnode: VnodeId },
    /// The values of the first keys of the payload. Like `Scan`, it renews the lease.
    Get { snapshot: u64 },
    /// The first, or last, keys and values of the range whose start and end are the payload.
    Scan { snapshot: u64, entries_max: usize, is_backward: bool },
    /// The segments of the space whose start and end are the payload.
    Segments { snapshot: u64 },
    /// Drop it.
    Close { snapshot: u64 },
}

/// A lock: the session of the node that asked for it, and a number there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct LockId {
    pub(crate) session: u64,
    pub(crate) number: u64,
}

/// A scan that a node pins for another, or one part of it: what is streamed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PinnedScan {
    pub(crate) scan: u64,
    pub(crate) part: usize,
    pub(crate) parts: usize,
    /// The only seek that nodes before 0.4.0 know.
    pub(crate) last_rows: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) seek: Option<tskv::Seek>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) states: Option<tskv::StateRequest>,
    /// Rows of other times must be left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) times: Option<TimeRange>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) top_times: Option<tskv::TopTimes>,
}

/// What a node answers.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Response {
    /// The outcome of a command, as the machine encodes it.
    Proposed {
        outcome: u8,
        index: u64,
        /// The newest version of the catalog that a transaction is known to name.
        #[serde(default)]
        catalog_version: u64,
    },
    Done,
    /// Not yet: ask again.
    Busy,
    /// The payload has the rows, if they are few.
    Scan(Box<ScanInfo>),
    Times(Vec<TimeRange>),
    /// A pinned snapshot of a table set.
    Tables {
        snapshot: u64,
        commits: SeenCommits,
        /// Whether the node answers [`TablesRequest::Segments`], which 0.2.0 does not.
        #[serde(default)]
        has_segments: bool,
    },
    /// The payload is a list of values, or of keys and values.
    List {
        is_last: bool,
    },
    /// The payload is the manifest of pinned files.
    Pinned {
        index: u64,
        has_prepared: bool,
    },
    Files(Vec<VnodeFiles>),
    Census(NodeCensus),
    Directory(DirectoryUsage),
    HandedOff(Vec<HandedOff>),
    Groups(Vec<GroupReport>),
    Checksum(VnodeChecksum),
    LastTime(Option<i64>),
    LastRecords(Vec<(ReplicaSetId, u64)>),
    Probed(Probe),
    /// Nothing was done: another member leads, on this node where one is known.
    NotLeader {
        leader: Option<NodeId>,
    },
    /// Nobody knows whether it was done; repeating is harmless.
    Unknown {
        reason: String,
    },
    /// Nothing was done: the lock it named is held no more.
    LockLost,
    /// It was refused, and nothing was done.
    Failed {
        kind: ErrorKind,
        message: String,
        /// Nodes up to 0.3.0 send none.
        #[serde(default)]
        reason: Option<model::Reason>,
    },
}

/// A scan request on its way; the payload is the held changes, then the schema.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct WireScan {
    pub(crate) table: TableId,
    pub(crate) columns: Vec<ScanColumn>,
    pub(crate) times: TimeRange,
    pub(crate) filter: SeriesFilter,
    #[serde(default)]
    pub(crate) values: Vec<ValueTest>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) lookups: Vec<tskv::Lookup>,
    pub(crate) order: Vec<model::ColumnId>,
    /// The number of held changes.
    #[serde(default)]
    pub(crate) held: usize,
}

/// What is known of a pinned scan.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ScanInfo {
    pub(crate) scan: u64,
    pub(crate) counts: ScanCounts,
    pub(crate) rows_about: usize,
    pub(crate) ordered: bool,
    pub(crate) exact: Option<ExactCounts>,
    #[serde(default)]
    pub(crate) commits: SeenCommits,
    /// Missing from nodes that cannot yield states.
    #[serde(default)]
    pub(crate) states: Option<StateReport>,
    /// Whether the node understands `OpenScanAt`.
    #[serde(default)]
    pub(crate) keeps_snapshot: bool,
    /// Whether the node sorts integer tags by value, and gives columns their types in a stage.
    #[serde(default)]
    pub(crate) has_typed_scans: bool,
    /// Missing from nodes that do not understand `ChangedTimes`.
    #[serde(default)]
    pub(crate) position: Option<Box<tskv::Position>>,
    /// Times that include all its rows. Missing from nodes that ignore [`PinnedScan::times`].
    #[serde(default)]
    pub(crate) times: Option<TimeRange>,
}

/// A vnode's group, as the vnode sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupReport {
    /// The vnode that reports.
    pub vnode: VnodeId,
    /// Its node.
    pub node: NodeId,
    /// Its database.
    pub database: DatabaseId,
    /// The term.
    pub term: u64,
    /// The vnode that leads, where one is known.
    pub leader: Option<VnodeId>,
    /// The last index of its log.
    pub last_index: u64,
    /// The last index it has applied.
    pub applied: u64,
    /// Whether it votes.
    pub votes: bool,
}

/// The way to other nodes' rows.
#[derive(Clone, Debug)]
pub(crate) struct Peers(pub(crate) Arc<dyn Transport>);

impl Peers {
    /// Asks a node.
    pub(crate) async fn ask(
        &self,
        node: NodeId,
        request: &Request,
        payload: &[u8],
        patience: Duration,
    ) -> std::result::Result<(Response, Bytes), CallError> {
        let message = encode(request, payload);
        let answer = self.0.call(node, ROWS, message, patience).await?;
        decode(&answer)
    }

    /// Asks a node for the rows of a scan it pins.
    pub(crate) async fn read(
        &self,
        node: NodeId,
        read: &PinnedScan,
    ) -> std::result::Result<Answers, CallError> {
        self.0.stream(node, ROWS, encode(read, &[])).await
    }
}

pub(crate) fn encode<T: Serialize>(head: &T, payload: &[u8]) -> Bytes {
    let head = serde_json::to_vec(head).expect("heads have string keys");
    let mut out = Vec::with_capacity(head.len() + payload.len() + 8);
    out.put_bytes(&head);
    copy_in_place(payload.len(), || out.extend_from_slice(payload));
    out.into()
}

pub(crate) fn decode<T: for<'a> Deserialize<'a>>(
    bytes: &Bytes,
) -> std::result::Result<(T, Bytes), CallError> {
    let mut reader = Reader::new(bytes);
    let head = reader.bytes().map_err(|error| CallError::Refused(error.to_string()))?;
    let head = serde_json::from_slice(head);
    let head = head.map_err(|error| CallError::Refused(format!("request: {error}")))?;
    Ok((head, bytes.slice(reader.position()..)))
}

impl Response {
    /// Makes the answer to a request that has failed without any effect.
    pub(crate) fn refusal(error: &Error) -> Self {
        Self::Failed {
            kind: error.kind(),
            message: error.to_string(),
            reason: Some(error.reason()),
        }
    }

    /// Makes an error of a response that is not what was asked for.
    pub(crate) fn into_error(self) -> Error {
        match self {
            Self::Failed { kind, message, reason } => {
                let reason = reason.unwrap_or_else(|| model::Reason::of_older_node(kind, &message));
                Error::Remote { kind, reason, message }
            }
            Self::NotLeader { leader } => {
                let leader = leader.map(|node| (0, node));
                Error::Replication(replication::Error::NotLeader { leader })
            }
            Self::LockLost => Error::LockLost,
            Self::Unknown { reason } => Error::of_kind(ErrorKind::Unavailable, reason),
            other => Error::internal(format!("another answer was asked for: {other:?}")),
        }
    }
}

/// Makes an error of a call that was not answered.
pub(crate) fn not_answered(error: &CallError) -> Error {
    Error::of_kind(error.kind(), error.to_string())
}

/// Makes a response of what went wrong here.
pub(crate) fn failed(error: &Error) -> Response {
    match error {
        Error::Replication(replication::Error::NotLeader { leader }) => {
            Response::NotLeader { leader: leader.map(|(_, node)| node) }
        }
        Error::LockLost => Response::LockLost,
        Error::Replication(
            error @ (replication::Error::Stopped(_)
            | replication::Error::NotReady(_)
            | replication::Error::Damaged(_)),
        ) => Response::Unknown { reason: error.to_string() },
        other => Response::refusal(other),
    }
}

/// Shorthand for what a request returned.
pub(crate) fn done(response: Response) -> Result<()> {
    match response {
        Response::Done => Ok(()),
        other => Err(other.into_error()),
    }
}
