//! The changes of a view that leave its query as it is.

use model::{DatabaseId, UserId};
use serde::{Deserialize, Serialize};

use crate::catalog::Renamed;
use crate::catalog::uses::Uses;

/// A change of a view. All need [`crate::Formats::VIEW_CHANGES`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ViewChange {
    /// Another name. Its id stays, and so do its grants.
    Name(String),
    /// Another owner.
    Owner(UserId),
    /// The present names of a relation that it reads.
    Follow(Renamed),
    /// Another database. Needs [`crate::Formats::USES`].
    Database(DatabaseId),
    /// As [`crate::UsesCommand::Bind`]. Needs [`crate::Formats::USES`].
    Bind(Uses, u64),
}
