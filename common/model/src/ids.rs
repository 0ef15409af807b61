//! Newtypes of every id. An id is never reused, and names things on disk and on the wire.

use std::fmt;

use serde::{Deserialize, Serialize};

macro_rules! id {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(
            Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
        )]
        #[serde(transparent)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}", self.0)
            }
        }
    };
}

id!(
    /// A tenant: the outermost scope of names, users and data.
    TenantId(u32)
);
id!(
    /// A database of a tenant.
    DatabaseId(u32)
);
id!(
    /// A table of a database.
    TableId(u32)
);
id!(
    /// A column, unique in its table for ever; 0 is `time`.
    ColumnId(u32)
);
id!(
    /// A user of the whole installation.
    UserId(u32)
);
id!(
    /// The TSM file of a replica set in a cold store.
    BaseId(u32)
);
id!(
    /// A time slice of a database.
    BucketId(u32)
);
id!(
    /// The vnodes that hold the same rows: one Raft group.
    ReplicaSetId(u32)
);
id!(
    /// One replica's storage on one node; also its Raft member id.
    VnodeId(u64)
);
id!(
    /// A placement policy: on which nodes replicas may be.
    PolicyId(u32)
);
id!(
    /// A task that runs at fixed intervals.
    ScheduleId(u32)
);
id!(
    /// A machine of the cluster.
    NodeId(u64)
);
id!(
    /// A series inside one vnode, given by apply in log order.
    SeriesId(u32)
);

/// One attempt to commit a transaction in two phases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TransactionId {
    /// The coordinator.
    pub node: NodeId,
    /// The coordinator's writer session, which is new after each start.
    pub session: u64,
    /// Counts the attempts of that session.
    pub number: u64,
}

impl ColumnId {
    /// The column id of `time` in every table.
    pub const TIME: Self = Self(0);
    /// The field of a row that was written to dropped chunks. No table has it as a column.
    // FORMAT: docs/formats/points.md, v1
    pub const STAMP: Self = Self(u32::MAX - 1);
    /// The field of a state row that has its state.
    pub const STATE: Self = Self(u32::MAX - 2);
    /// The field of a state row that tells its layer.
    pub const LAYER: Self = Self(u32::MAX - 3);
}

impl DatabaseId {
    /// The database of a session's temporary relations. No other session has it in its catalog.
    pub const TEMPORARY: Self = Self(u32::MAX);
}

impl TableId {
    /// The first id of temporary relations and their constraints.
    pub const FIRST_TEMPORARY: Self = Self(499_995_905);
    /// How many such ids there are.
    pub const TEMPORARY_COUNT: u32 = 1 << 25;
    const STATE_ROWS: u32 = 1 << 31;

    /// Returns whether it is one of them.
    pub fn is_temporary(self) -> bool {
        self.0.wrapping_sub(Self::FIRST_TEMPORARY.0) < Self::TEMPORARY_COUNT
    }

    /// Returns the id under which the state rows of a series table are stored. No catalog has it.
    // FORMAT: docs/formats/state_rows.md, v1
    #[must_use]
    pub fn state_rows(self) -> Self {
        Self(self.0 | Self::STATE_ROWS)
    }

    /// Returns whether it is such an id.
    pub fn is_of_state_rows(self) -> bool {
        self.0 & Self::STATE_ROWS != 0
    }

    /// Returns the table that the rows under this id belong to.
    #[must_use]
    pub fn owner(self) -> Self {
        Self(self.0 & !Self::STATE_ROWS)
    }
}
