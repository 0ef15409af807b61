//! Errors of the cluster and its catalog, as PostgreSQL reports them.

use model::{ErrorKind, Reason, sqlstate};
use values::error::Error;

/// A change that must begin anew, as nothing of it is in: `serialization_failure`.
pub const LOCK_LOST: &str = "40001";

/// Returns the error of a statement that the cluster or its catalog refused.
pub fn storage_error(error: impl Into<cluster::Error>) -> Error {
    let error = error.into();
    let sqlstate = match &error {
        cluster::Error::Meta(meta::Error::Unknown(_)) => "40003",
        cluster::Error::Partial { .. } | cluster::Error::CommitUnknown(_) => "40003",
        cluster::Error::Altered { .. }
        | cluster::Error::ChunksDropped { .. }
        | cluster::Error::SnapshotOutdated { .. }
        | cluster::Error::SnapshotLost
        | cluster::Error::SnapshotEvicted
        | cluster::Error::Replaced { .. } => "40001",
        cluster::Error::ReaderLost(_) => "55000",
        cluster::Error::Overloaded { .. } => "53200",
        cluster::Error::Locked { .. } => "55P03",
        cluster::Error::LockLost
        | cluster::Error::ConditionFailed
        | cluster::Error::BucketDropped { .. } => LOCK_LOST,
        cluster::Error::TooLarge { .. } | cluster::Error::TransactionTooLarge { .. } => "54000",
        cluster::Error::Downsampled { .. } => "22008",
        cluster::Error::JobUndone => sqlstate::QUERY_CANCELED,
        other => of_reason(other.kind(), other.reason()),
    };
    Error::new(sqlstate, error.to_string()).because(error.reason())
}

fn of_reason(kind: ErrorKind, reason: Reason) -> &'static str {
    match (kind, reason) {
        (ErrorKind::NotFound, Reason::Tenant) => "3D000",
        (ErrorKind::NotFound, Reason::Database) => "3F000",
        (ErrorKind::NotFound, Reason::Table) => "42P01",
        (ErrorKind::NotFound, Reason::Column) => "42703",
        (ErrorKind::AlreadyExists, Reason::Tenant) => "42P04",
        (ErrorKind::AlreadyExists, Reason::Database) => "42P06",
        (ErrorKind::AlreadyExists, Reason::Table) => "42P07",
        (ErrorKind::AlreadyExists, Reason::Column) => "42701",
        (_, Reason::TooFewNodes) => "53000",
        (_, Reason::ReadOnlyCluster) => "25006",
        (_, Reason::DiskFull) => "53100",
        (_, Reason::StoreUnavailable) => sqlstate::IO_ERROR,
        (_, Reason::StoreDenied) => sqlstate::INSUFFICIENT_PRIVILEGE,
        (_, Reason::StoreDamaged) => sqlstate::DATA_CORRUPTED,
        (kind, _) => of_kind(kind),
    }
}

fn of_kind(kind: ErrorKind) -> &'static str {
    match kind {
        ErrorKind::NotFound => "42704",
        ErrorKind::AlreadyExists => "42710",
        ErrorKind::InvalidInput => "22023",
        ErrorKind::Denied => "42501",
        ErrorKind::Conflict => "55006",
        ErrorKind::LimitReached => "53400",
        ErrorKind::Unavailable => "57P03",
        ErrorKind::Corrupt => "XX001",
        ErrorKind::Internal => "XX000",
    }
}
