//! What can go wrong with a backup or a restore.

use model::ErrorKind;

/// An error of a backup, a restore or their store.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The store failed or refused.
    #[error(transparent)]
    Store(#[from] blob_store::Error),
    /// The store has no space left.
    #[error("{0}")]
    StoreFull(String),
    /// A node or the catalog failed or refused.
    #[error(transparent)]
    Cluster(#[from] cluster::Error),
    /// An object is missing, or is not what was written.
    #[error("backup \"{name}\" is damaged: {reason}")]
    Damaged {
        /// The backup.
        name: String,
        /// What is wrong with which object.
        reason: String,
    },
    /// An object of the log is missing, or is not what was written.
    #[error("{0}")]
    LogDamaged(String),
    /// The log does not have what is asked for.
    #[error("{0}")]
    OutsideLog(String),
    /// A later version wrote the backup.
    #[error("backup \"{0}\" has format {1}; this program reads formats 1 and 2")]
    Newer(String, u32),
    /// The keys of the store are not those of a backup, or only one of them has keys.
    #[error("{0}")]
    WrongKey(String),
    /// The store has no such backup.
    #[error("{0}")]
    NotFound(String),
    /// Somebody else holds the lease of the store.
    #[error("{0}")]
    Busy(String),
    /// Some nodes run the previous release, and would lose a part of what is restored.
    #[error("restoring a database with its alerts and rules needs all nodes upgraded")]
    NotUpgraded,
}

/// Shorthand of a result of this crate.
pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    /// Returns what a caller can do about it.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Store(error) => error.kind(),
            Self::StoreFull(_) => ErrorKind::LimitReached,
            Self::Cluster(error) => error.kind(),
            Self::LogDamaged(_) | Self::Damaged { .. } => ErrorKind::Corrupt,
            Self::OutsideLog(_) | Self::NotFound(_) => ErrorKind::NotFound,
            Self::Busy(_) | Self::Newer(..) | Self::WrongKey(_) | Self::NotUpgraded => {
                ErrorKind::Conflict
            }
        }
    }

    pub(crate) fn damaged(name: &str, reason: impl ToString) -> Self {
        Self::Damaged { name: name.to_owned(), reason: reason.to_string() }
    }

    pub(crate) fn of_cluster(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self::Cluster(cluster::Error::of_kind(kind, message))
    }

    pub(crate) fn internal(error: impl ToString) -> Self {
        Self::Cluster(cluster::Error::Internal(error.to_string()))
    }
}

impl From<meta::Error> for Error {
    fn from(error: meta::Error) -> Self {
        Self::Cluster(error.into())
    }
}

impl From<tskv::Error> for Error {
    fn from(error: tskv::Error) -> Self {
        Self::Cluster(error.into())
    }
}
