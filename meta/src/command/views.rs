//! The changes of a view that keep its id.

use model::{DatabaseId, UserId};
use serde::{Deserialize, Serialize};

use crate::catalog::uses::Uses;
use crate::catalog::{Renamed, Snapshot};

/// A change of a view.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ViewChange {
    /// Another name. Its id stays, and so do its grants.
    Name(String),
    /// Another owner.
    Owner(UserId),
    /// The present names of a relation that it reads.
    Follow(Renamed),
    /// Another database.
    Database(DatabaseId),
    /// As [`crate::UsesCommand::Bind`].
    Bind(Uses, u64),
    /// Makes the ordinary table of this name a snapshot, with the columns and the text of a query.
    Query(Vec<(String, String)>, String),
    /// Another state of a snapshot.
    Snapshot(Snapshot),
    /// The old and the new name of a column.
    ColumnName(String, String),
    /// Another query for a materialized view.
    Replace {
        /// As in [`crate::View`].
        definition: String,
        /// As in [`crate::View`].
        columns: Vec<(String, String)>,
    },
    /// Changes nothing, but fails unless the view is like this.
    Expect {
        /// Its query.
        definition: String,
        /// Whether it has a table of sealed states.
        is_sealed: bool,
    },
}
