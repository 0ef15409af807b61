//! What can go wrong between a query and its data.

use model::{BucketId, ErrorKind};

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
    /// A column got a constraint while rows were on their way that may not meet it. They are not stored.
    #[error("column \"{column}\" of table \"{table}\" was altered meanwhile: send the rows again")]
    Altered {
        /// The table.
        table: String,
        /// The column.
        column: String,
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
    },
    /// The rows are later than their bucket may hold any more: they belong to another. Nothing was stored.
    #[error("bucket {bucket} takes no rows so late any more")]
    Ended {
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
            Self::Altered { .. } => ErrorKind::Conflict,
            Self::Meta(error) => error.kind(),
            Self::Storage(error) => error.kind(),
            Self::Replication(error) => error.kind(),
            Self::Overloaded { .. } | Self::Locked { .. } => ErrorKind::Unavailable,
            Self::TooLarge { .. }
            | Self::TransactionTooLarge { .. }
            | Self::SeriesLimit { .. }
            | Self::DiskFull { .. } => ErrorKind::LimitReached,
            Self::Partial { kind, .. } | Self::Remote { kind, .. } => *kind,
            Self::LockLost
            | Self::Busy
            | Self::CommitUnknown(_)
            | Self::Ended { .. }
            | Self::Unanswered(_) => ErrorKind::Unavailable,
            Self::Downsampled { .. } => ErrorKind::InvalidInput,
            Self::ReaderLost(_) | Self::ReadOnly | Self::ConditionFailed => ErrorKind::Conflict,
            Self::Internal(_) => ErrorKind::Internal,
        }
    }

    pub(crate) fn internal(error: impl ToString) -> Self {
        Self::Internal(error.to_string())
    }
}
