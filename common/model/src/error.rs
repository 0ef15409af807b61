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
}
