//! Errors of the cluster and its catalog, as PostgreSQL reports them.

use model::{ErrorKind, sqlstate};
use values::error::Error;

/// A change that must begin anew, as nothing of it is in: `serialization_failure`.
pub const LOCK_LOST: &str = "40001";

/// Returns the error of a statement that the cluster or its catalog refused.
pub fn storage_error(error: impl Into<cluster::Error>) -> Error {
    let error = error.into();
    let sqlstate = match &error {
        cluster::Error::Meta(meta) => return catalog_error(meta),
        cluster::Error::Partial { .. } | cluster::Error::CommitUnknown(_) => "40003",
        cluster::Error::Altered { .. } => "40001",
        cluster::Error::ReadOnly => "25006",
        cluster::Error::ReaderLost(_) => "55000",
        cluster::Error::Overloaded { .. } => "53200",
        cluster::Error::Locked { .. } => "55P03",
        cluster::Error::LockLost | cluster::Error::ConditionFailed => LOCK_LOST,
        cluster::Error::TooLarge { .. } | cluster::Error::TransactionTooLarge { .. } => "54000",
        cluster::Error::Downsampled { .. } => "22008",
        cluster::Error::DiskFull { .. } => "53100",
        // Another node's disk.
        cluster::Error::Remote { kind: ErrorKind::LimitReached, message }
            if message.starts_with("the disk of") =>
        {
            "53100"
        }
        cluster::Error::Storage(_) if error.kind() == ErrorKind::LimitReached => "53100",
        other => of_cold_store(&other.to_string()).unwrap_or(of_kind(other.kind())),
    };
    let told = Error::new(sqlstate, error.to_string());
    // From another node, or from one of several replica sets, only kind and text arrive.
    let of_series =
        error.kind() == ErrorKind::LimitReached && told.message.contains("(max_series)");
    if of_series { told.of_series() } else { told }
}

/// Returns the code of a cold store's failure. From another node only its text arrives.
fn of_cold_store(message: &str) -> Option<&'static str> {
    let (_, rest) = message.split_once("cold store \"")?.1.split_once("\" ")?;
    match rest.split_once(':')?.0 {
        "is unavailable" => Some(sqlstate::IO_ERROR),
        "denies access" => Some(sqlstate::INSUFFICIENT_PRIVILEGE),
        "is damaged" => Some(sqlstate::DATA_CORRUPTED),
        _ => None,
    }
}

fn catalog_error(error: &meta::Error) -> Error {
    match error {
        meta::Error::Refused { kind, message } => Error::new(refused(*kind, message), message),
        meta::Error::Unavailable(_) => Error::new("57P03", error.to_string()),
        meta::Error::Unknown(_) => Error::new("40003", error.to_string()),
        meta::Error::Corrupt(_) => Error::new("XX001", error.to_string()),
    }
}

/// Returns the code of a refusal of the catalog; its messages begin with the kind of object.
fn refused(kind: ErrorKind, message: &str) -> &'static str {
    let object = message.split(' ').next().unwrap_or_default();
    match (kind, object) {
        (ErrorKind::NotFound, "tenant") => "3D000",
        (ErrorKind::NotFound, "database") => "3F000",
        (ErrorKind::NotFound, "table") => "42P01",
        (ErrorKind::NotFound, "column") => "42703",
        (ErrorKind::NotFound, _) => "42704",
        (ErrorKind::AlreadyExists, "tenant") => "42P04",
        (ErrorKind::AlreadyExists, "database") => "42P06",
        (ErrorKind::AlreadyExists, "table") => "42P07",
        (ErrorKind::AlreadyExists, "column") => "42701",
        (ErrorKind::AlreadyExists, _) => "42710",
        (ErrorKind::LimitReached, "REPLICA") => "53000",
        (ErrorKind::Conflict, "cluster") => "25006",
        (ErrorKind::LimitReached, "disk") => "53100",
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
