//! PostgreSQL's eight modes of table locks, and which of them conflict.
// FORMAT: docs/formats/rpc.md, v1

use serde::{Deserialize, Serialize};

/// A mode of a table lock. The order is PostgreSQL's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum TableLockMode {
    /// Keeps the table from being dropped or altered.
    AccessShare,
    /// Also keeps out `Exclusive`.
    RowShare,
    /// The mode of writers.
    RowExclusive,
    /// The mode of DDL that runs beside writers, but beside no other DDL.
    ShareUpdateExclusive,
    /// Keeps out writers.
    Share,
    /// Keeps out writers, and has one holder.
    ShareRowExclusive,
    /// Allows only `AccessShare` beside it.
    Exclusive,
    /// Conflicts with all modes.
    AccessExclusive,
}

impl TableLockMode {
    /// Returns whether two sessions cannot hold these modes at once.
    pub fn conflicts_with(self, other: Self) -> bool {
        let stronger = self.max(other);
        match self.min(other) {
            Self::AccessShare => stronger == Self::AccessExclusive,
            Self::RowShare => stronger >= Self::Exclusive,
            Self::RowExclusive => stronger >= Self::Share,
            Self::Share => stronger != Self::Share,
            _ => true,
        }
    }

    /// Returns whether it is one of the first three modes, which never conflict with each other.
    pub fn is_weak(self) -> bool {
        self <= Self::RowExclusive
    }

    /// Returns whether it conflicts with the mode of writers.
    pub fn excludes_writers(self) -> bool {
        self >= Self::Share
    }

    /// Returns its name in `pg_locks`.
    pub fn name(self) -> &'static str {
        match self {
            Self::AccessShare => "AccessShareLock",
            Self::RowShare => "RowShareLock",
            Self::RowExclusive => "RowExclusiveLock",
            Self::ShareUpdateExclusive => "ShareUpdateExclusiveLock",
            Self::Share => "ShareLock",
            Self::ShareRowExclusive => "ShareRowExclusiveLock",
            Self::Exclusive => "ExclusiveLock",
            Self::AccessExclusive => "AccessExclusiveLock",
        }
    }
}
