//! What COMMENT ON has said of a relation and its parts.
// FORMAT: docs/formats/meta.md, v1

use serde::{Deserialize, Serialize};

/// What a comment is on. Parts go by name, so their comments fit a copy of the table too.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Commented {
    /// The table, view or sequence.
    Itself,
    /// A column.
    Column(String),
    /// An index.
    Index(String),
    /// A constraint.
    Constraint(String),
}

/// The comments of a relation, each subject once.
pub type Comments = Vec<(Commented, String)>;
