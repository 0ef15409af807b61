//! The kinds of error. Front ends map kinds, not errors, to SQLSTATEs and status codes.

/// What a caller can do about an error; every crate's `Error` answers `kind()` with one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub enum ErrorKind {
    /// The named object is not there, or not for this caller.
    NotFound,
    /// The named object is there already.
    AlreadyExists,
    /// The request can never succeed as it stands.
    InvalidInput,
    /// The caller may not do this.
    Denied,
    /// The request contradicts the present state.
    Conflict,
    /// A named limit was reached.
    LimitReached,
    /// It may succeed later, unchanged.
    Unavailable,
    /// Stored bytes are not what was written.
    Corrupt,
    /// A fault of ours.
    Internal,
}

/// Why something failed, where callers decide by more than the kind. They never decide by a message.
// FORMAT: docs/formats/rpc.md, v3
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Reason {
    /// What is missing, or is there already, is a tenant.
    Tenant,
    /// It is a database.
    Database,
    /// It is a table.
    Table,
    /// It is a column.
    Column,
    /// There are fewer nodes than replicas.
    TooFewNodes,
    /// The node was removed from the cluster.
    NodeRemoved,
    /// The cluster is a standby, or was demoted.
    ReadOnlyCluster,
    /// A disk has no room.
    DiskFull,
    /// The tenant may not have so many series.
    TooManySeries,
    /// The tenant may not have so many tables or buckets.
    TooManyObjects,
    /// A cold store cannot be reached.
    StoreUnavailable,
    /// A cold store refuses the credentials.
    StoreDenied,
    /// An object of a cold store is missing, or is not what was written.
    StoreDamaged,
    /// A user has cancelled the statement.
    Canceled,
    /// The statement has reached its timeout.
    TimedOut,
    /// The statement used an old definition of a table.
    OutdatedDefinition,
    /// A row was changed while the statement ran.
    StaleRow,
    /// None of these, or one that a later version has added.
    #[default]
    #[serde(other)]
    Other,
}

impl Reason {
    /// Returns the reason that is about a kind of object, as messages name it.
    pub fn of_object(kind: &str) -> Self {
        match kind {
            "tenant" => Self::Tenant,
            "database" => Self::Database,
            "table" => Self::Table,
            "column" => Self::Column,
            _ => Self::Other,
        }
    }

    /// Reads the reason from the message of a node up to 0.3.0, which sends none. These words never change.
    pub fn of_older_node(kind: ErrorKind, message: &str) -> Self {
        let first_word = message.split(' ').next().unwrap_or_default();
        let store =
            message.split_once("cold store \"").and_then(|(_, rest)| rest.split_once("\" "));
        let failure_of_store = store.and_then(|(_, rest)| Some(rest.split_once(':')?.0));
        match (kind, first_word, failure_of_store) {
            (_, _, Some("is unavailable")) => Self::StoreUnavailable,
            (_, _, Some("denies access")) => Self::StoreDenied,
            (_, _, Some("is damaged")) => Self::StoreDamaged,
            (ErrorKind::NotFound | ErrorKind::AlreadyExists, object, _) => Self::of_object(object),
            (ErrorKind::LimitReached, "REPLICA", _) => Self::TooFewNodes,
            (ErrorKind::LimitReached, "disk", _) => Self::DiskFull,
            (ErrorKind::LimitReached, ..) if message.starts_with("the disk of") => Self::DiskFull,
            (ErrorKind::LimitReached, ..) if message.contains("(max_series)") => {
                Self::TooManySeries
            }
            (ErrorKind::Conflict, "cluster", _) => Self::ReadOnlyCluster,
            (ErrorKind::Conflict, "node", _)
                if message.contains("was removed from the cluster") =>
            {
                Self::NodeRemoved
            }
            _ => Self::Other,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_messages_of_released_nodes_tell_their_reasons() {
        use ErrorKind::{AlreadyExists, Conflict, LimitReached, NotFound, Unavailable};
        for (kind, message, reason) in [
            (NotFound, "table \"t\" does not exist", Reason::Table),
            (AlreadyExists, "role \"table\" already exists", Reason::Other),
            (LimitReached, "the disk of /data is full (3 MiB free)", Reason::DiskFull),
            (
                LimitReached,
                "tenant \"a\" may have 1 series on a node (max_series), not 2",
                Reason::TooManySeries,
            ),
            (Conflict, "cluster is read-only (standby)", Reason::ReadOnlyCluster),
            (
                Conflict,
                "node 2 was removed from the cluster; with an empty data directory",
                Reason::NodeRemoved,
            ),
            (Unavailable, "cold store \"s\" denies access: 403 (node 2)", Reason::StoreDenied),
        ] {
            assert_eq!(Reason::of_older_node(kind, message), reason, "{message}");
        }
    }
}
