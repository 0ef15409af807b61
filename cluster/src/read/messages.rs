//! The requests of the read path to other nodes, and their replies.
// FORMAT: docs/formats/rpc.md, v1

use std::time::Duration;

use model::{TableId, TimeRange, VnodeId};
use serde::{Deserialize, Serialize};
use tskv::{ExactCounts, ScanColumn, ScanCounts, SeenCommits, SeriesFilter, ValueTest};

use crate::rpc::{LockId, Request};

/// A scan nobody reads is let go of after so long.
pub(crate) const SCAN_LEASE: Duration = Duration::from_secs(120);

/// A request about reads.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum ReadRequest {
    /// The index that holds all that was acknowledged before, by a vnode that leads; or that of its version in a snapshot.
    ReadIndex {
        vnode: VnodeId,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        snapshot: Option<LockId>,
    },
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
    /// Pin a scan of a vnode's version in a snapshot, or else its ordinary tables; answer `Busy` if it has none.
    OpenVersion { version: VersionRequest, scan: Option<WireScan> },
    /// Let go of it.
    CloseScan { scan: u64 },
    /// The times of a pinned scan's table that have changed since a position, or ever.
    ChangedTimes { scan: u64, since: Option<tskv::Position> },
    /// Read ordinary tables.
    Tables(TablesRequest),
    /// Count the memory that a transaction on a node of 0.5.0 pins; answer `Busy` if it must end.
    ReportPins { snapshot: LockId, pins: RemotePins },
}

/// Names the version of a vnode in a snapshot.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct VersionRequest {
    pub(crate) vnode: VnodeId,
    pub(crate) snapshot: LockId,
    /// Whether a vnode that does not lead answers too.
    pub(crate) may_follow: bool,
}

/// The scans and the snapshots of table sets that a node keeps for one transaction.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct RemotePins {
    pub(crate) scans: Vec<u64>,
    pub(crate) tables: Vec<u64>,
}

/// The replies that only these requests have.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum ReadReply {
    /// The payload has the rows, if they are few.
    Scan(Box<ScanInfo>),
    Times(Vec<TimeRange>),
    /// A pinned snapshot of a table set.
    Tables {
        snapshot: u64,
        commits: SeenCommits,
        /// Always true. Without it, a node of 0.5.0 sends no [`TablesRequest::Segments`].
        #[serde(default)]
        has_segments: bool,
        /// The same for [`TablesRequest::Estimate`].
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        has_estimates: bool,
    },
    /// The payload is a list of values, or of keys and values.
    List {
        is_last: bool,
    },
}

impl Request for ReadRequest {
    type Reply = ReadReply;

    fn has_small_reply(&self) -> bool {
        matches!(
            self,
            Self::ReadIndex { .. }
                | Self::OpenVersion { scan: None, .. }
                | Self::CloseScan { .. }
                | Self::Tables(TablesRequest::Open { .. } | TablesRequest::Close { .. })
        )
    }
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
    /// How many entries the ranges have whose starts and ends are the payload.
    Estimate { snapshot: u64 },
    /// Drop it.
    Close { snapshot: u64 },
}

/// A scan that a node pins for another, or one part of it: what is streamed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PinnedScan {
    pub(crate) scan: u64,
    pub(crate) part: usize,
    pub(crate) parts: usize,
    /// Whether `seek` asks for the last row of each series. A node of 0.5.0 requires the field.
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

/// A scan request on its way; the payload is the held changes, then the schema.
#[derive(Clone, Debug, Serialize, Deserialize)]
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
    pub(crate) states: StateReport,
    /// Always true. Without it, a node of 0.5.0 sends no `OpenScanAt`.
    #[serde(default)]
    pub(crate) keeps_snapshot: bool,
    /// Always true. Without it, a node of 0.5.0 expects all tags sorted as strings, and only
    /// stored types from a stage.
    #[serde(default)]
    pub(crate) has_typed_scans: bool,
    pub(crate) position: Box<tskv::Position>,
    /// Times that include all its rows.
    pub(crate) times: TimeRange,
}

/// What a node tells of a pinned scan before it is known which states are wanted.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct StateReport {
    pub(crate) rows: usize,
    /// Steps, each with the rows that stored states stand for.
    pub(super) steps: Vec<(i64, usize)>,
    /// Whether the node knows [`tskv::StateRequest::breaks_ties`], which one of 0.5.0 would ignore.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) can_break_ties: bool,
}
