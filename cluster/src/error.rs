//! What can go wrong between a query and its data.

use model::{BucketId, ErrorKind, NodeId, Reason};
use serde::{Deserialize, Serialize};

/// An error of the cluster.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The catalog refused or is away.
    #[error(transparent)]
    Meta(#[from] meta::Error),
    /// Storage of this node failed.
    #[error(transparent)]
    Storage(#[from] tskv::Error),
    /// A replica set cannot take or give rows now.
    #[error(transparent)]
    Replication(#[from] replication::Error),
    /// A table was rewritten or dropped while rows were on their way. They are not stored.
    #[error("table \"{table}\" was rewritten or dropped meanwhile: send the rows again")]
    Replaced {
        /// The table.
        table: String,
    },
    /// A transaction's snapshot lacks rows of a table.
    #[error(
        "table \"{table}\" was created, dropped, rewritten or expired after the snapshot was taken: run the transaction again"
    )]
    SnapshotOutdated {
        /// The table.
        table: String,
    },
    /// No replica has a replica set as it was in a snapshot.
    #[error(
        "the snapshot has been lost, because a node has failed, a leader has changed or a large load has committed while it was taken: run the transaction again"
    )]
    SnapshotLost,
    /// The snapshot of a transaction was ended to free memory.
    #[error(
        "snapshot too old: open transactions have pinned more rows than the memcaches of a node may hold: run the transaction again, and end idle ones"
    )]
    SnapshotEvicted,
    /// A column got a constraint while rows were on their way that may not meet it. They are not stored.
    #[error("column \"{column}\" of table \"{table}\" was altered meanwhile: send the rows again")]
    Altered {
        /// The table.
        table: String,
        /// The column.
        column: String,
    },
    /// Chunks were hidden while rows were on their way to them. Those are not stored.
    #[error("chunks of table \"{table}\" were dropped meanwhile: send the rows again")]
    ChunksDropped {
        /// The table.
        table: String,
    },
    /// Memory for new rows did not become free in time.
    #[error("no memory for new rows was freed within {seconds} s")]
    Overloaded {
        /// How long was waited.
        seconds: u64,
    },
    /// Others did not let go of the rows that are to be changed in time.
    #[error("writes or changes by others did not end within {seconds} s")]
    Locked {
        /// How long was waited.
        seconds: u64,
    },
    /// A tenant may not have as many series.
    #[error("tenant \"{tenant}\" may have {max} series on a node (max_series), not {wanted}")]
    SeriesLimit {
        /// Whose rows they are.
        tenant: String,
        /// How many it may have.
        max: u64,
        /// How many there would be.
        wanted: u64,
    },
    /// The tables of a tenant take all the disk that it may have.
    #[error(
        "tenant \"{tenant}\" may store {max} bytes (max_disk_bytes), and stores {stored}: drop tables, delete rows and run COMPACT DATABASE, or have the limit raised"
    )]
    DiskLimit {
        /// Whose rows they are.
        tenant: String,
        /// Its limit.
        max: u64,
        /// The bytes of all replicas.
        stored: u64,
    },
    /// The rows of one batch take more bytes than an entry of the log may have.
    #[error("a batch of rows takes {bytes} bytes, more than an entry of the log may have")]
    TooLarge {
        /// Its size.
        bytes: usize,
    },
    /// The disk has no room for rows.
    #[error("the disk of {} is full ({free_mib} MiB free)", folder.display())]
    DiskFull {
        /// A folder on it.
        folder: std::path::PathBuf,
        /// What is left.
        free_mib: u64,
    },
    /// Some parts of a write are in, some may not be. Repeating the write is harmless where the table has a key.
    #[error("part of the rows may not be stored: {parts}: {first}")]
    Partial {
        /// Which buckets.
        parts: String,
        /// The first error.
        first: String,
        /// Its kind.
        kind: ErrorKind,
        /// Its reason.
        reason: Reason,
    },
    /// The rows are later than their bucket may hold any more: they belong to another. Nothing was stored.
    #[error("bucket {bucket} takes no rows so late any more")]
    Ended {
        /// Which.
        bucket: BucketId,
    },
    /// The bucket has left the catalog since the caller looked it up.
    #[error("bucket {bucket} expired or was dropped meanwhile")]
    BucketDropped {
        /// Which.
        bucket: BucketId,
    },
    /// The bucket keeps window states instead of rows. Nothing was changed.
    #[error("bucket {bucket} is downsampled: its rows cannot be written or changed")]
    Downsampled {
        /// Which.
        bucket: BucketId,
    },
    /// Another node says what is wrong, or gives no answer.
    #[error("{message}")]
    Remote {
        /// What a caller can do about it.
        kind: ErrorKind,
        /// Why it failed.
        reason: Reason,
        /// What it says.
        message: String,
    },
    /// Nobody leads the rows, or answers for them; who was asked first may have done it.
    #[error("{0}")]
    Unanswered(String),
    /// The rows to be changed were read under a lock that is held no more: repeat the statement.
    #[error("the lock on the rows to be changed was lost: another node leads them now")]
    LockLost,
    /// The transaction is applied as a whole or not at all, but this node cannot tell which.
    #[error("the outcome of the commit is unknown: {0}")]
    CommitUnknown(String),
    /// A transaction has too many changes for one replica set.
    #[error(
        "a transaction can {action} at most {max_mib} MiB of its changes to one shard of a bucket: commit more often"
    )]
    TransactionTooLarge {
        /// What was tried.
        action: &'static str,
        /// The limit.
        max_mib: usize,
    },
    /// A prepared transaction or a lock is in the way. Nothing was stored.
    #[error("the rows are held by a transaction whose commit has not finished: try again")]
    Busy,
    /// Rows of ordinary tables were changed after the transaction read them. Nothing was applied.
    #[error("could not serialize access due to concurrent update")]
    ConditionFailed,
    /// A reader of the change log was dropped, or has missed changes.
    #[error("{0}")]
    ReaderLost(String),
    /// The cluster is a standby, or was demoted. Nothing was stored.
    #[error("cluster is read-only: write to the primary")]
    ReadOnly,
    /// An administrator has killed the job, or the catalog's leader took its node for lost.
    #[error("canceling statement because its job was undone")]
    JobUndone,
    /// A fault of ours.
    #[error("internal error: {0}")]
    Internal(String),
}

/// Shorthand of a result of the cluster.
pub type Result<T> = std::result::Result<T, Error>;

impl From<tskv::wal::Error> for Error {
    fn from(error: tskv::wal::Error) -> Self {
        Self::Storage(error.into())
    }
}

impl Error {
    /// Returns what a caller can do about it.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Altered { .. }
            | Self::ChunksDropped { .. }
            | Self::SnapshotOutdated { .. }
            | Self::SnapshotLost
            | Self::SnapshotEvicted
            | Self::Replaced { .. } => ErrorKind::Conflict,
            Self::Meta(error) => error.kind(),
            Self::Storage(error) => error.kind(),
            Self::Replication(error) => error.kind(),
            Self::Overloaded { .. } | Self::Locked { .. } => ErrorKind::Unavailable,
            Self::TooLarge { .. }
            | Self::TransactionTooLarge { .. }
            | Self::SeriesLimit { .. }
            | Self::DiskLimit { .. }
            | Self::DiskFull { .. } => ErrorKind::LimitReached,
            Self::Partial { kind, .. } | Self::Remote { kind, .. } => *kind,
            Self::LockLost
            | Self::Busy
            | Self::CommitUnknown(_)
            | Self::Ended { .. }
            | Self::BucketDropped { .. }
            | Self::Unanswered(_) => ErrorKind::Unavailable,
            Self::Downsampled { .. } => ErrorKind::InvalidInput,
            Self::ReaderLost(_) | Self::ReadOnly | Self::ConditionFailed | Self::JobUndone => {
                ErrorKind::Conflict
            }
            Self::Internal(_) => ErrorKind::Internal,
        }
    }

    /// Returns why it failed.
    pub fn reason(&self) -> Reason {
        match self {
            Self::Meta(error) => error.reason(),
            Self::Storage(error) => error.reason(),
            Self::Partial { reason, .. } | Self::Remote { reason, .. } => *reason,
            Self::SeriesLimit { .. } => Reason::TooManySeries,
            Self::DiskFull { .. } => Reason::DiskFull,
            Self::ReadOnly => Reason::ReadOnlyCluster,
            Self::JobUndone => Reason::Canceled,
            _ => Reason::Other,
        }
    }

    /// Makes an error of which callers need only the kind.
    pub fn of_kind(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self::Remote { kind, reason: Reason::Other, message: message.into() }
    }

    /// Names the node that has reported it.
    #[must_use]
    pub fn at_node(self, node: NodeId) -> Self {
        let message = format!("{self} (node {node})");
        Self::Remote { kind: self.kind(), reason: self.reason(), message }
    }

    /// Makes the error of parts of a write whose outcome nobody has told.
    pub(crate) fn unconfirmed(parts: String, first: String) -> Self {
        Self::Partial { parts, first, kind: ErrorKind::Unavailable, reason: Reason::Other }
    }

    /// Makes the error of a write of which these parts have failed with this first error.
    pub(crate) fn of_parts(&self, parts: String) -> Self {
        Self::Partial { parts, first: self.to_string(), kind: self.kind(), reason: self.reason() }
    }

    /// Returns whether the error of a group's write holds for each of its statements: the rows may be stored, or no
    /// rows could be. After any other, nothing is stored, and a statement may fare better alone.
    pub fn concerns_all(&self) -> bool {
        match self {
            Self::Partial { .. } => true,
            Self::LockLost | Self::Busy | Self::Ended { .. } | Self::BucketDropped { .. } => false,
            other => other.kind() == ErrorKind::Unavailable,
        }
    }

    pub(crate) fn internal(error: impl ToString) -> Self {
        Self::Internal(error.to_string())
    }
}

/// An error on its way to another node: its kind, its message and its reason.
// FORMAT: docs/formats/rpc.md, v3
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SentFailure(ErrorKind, String, #[serde(default)] Option<Reason>);

impl SentFailure {
    /// Returns the form in which an error is sent.
    pub fn of(error: &Error) -> Self {
        Self(error.kind(), error.to_string(), Some(error.reason()))
    }

    /// Returns the error that another node has sent.
    pub fn into_error(self) -> Error {
        let Self(kind, message, reason) = self;
        Error::Remote { kind, reason: reason.unwrap_or(Reason::Other), message }
    }
}
