//! Views, and the window sets of materialized ones.

use std::sync::Arc;

use model::time::Span;
use model::windows::WindowSet;
use model::{DatabaseId, TableId};
use serde::{Deserialize, Serialize};

use crate::catalog::Catalog;

/// A query, or files, that read as a table does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct View {
    /// Its id, out of those of tables.
    pub id: TableId,
    /// Its database.
    pub database: DatabaseId,
    /// Its name, which no table and no other view of the database has.
    pub name: String,
    /// Names and Arrow types of its columns.
    pub columns: Vec<(String, String)>,
    /// The query; tables are named with their databases. Where it is external: which files, as JSON.
    pub definition: String,
    /// Whether it is no query, but files that are read as a table is.
    #[serde(default)]
    pub external: bool,
    /// What COMMENT ON has said.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub comments: model::comments::Comments,
    /// Present for a materialized view.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub materialized: Option<Materialized>,
}

/// What a materialized view adds to its query.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Materialized {
    /// The table and the window set that answer the query; `None` if states cannot.
    pub set: Option<(TableId, WindowSet)>,
    /// The age up to which the set outlives the table's rows.
    pub ttl: Option<Span>,
}

impl View {
    /// Returns the window set of a materialized view, with its table.
    pub fn window_set(&self) -> Option<&(TableId, WindowSet)> {
        self.materialized.as_ref()?.set.as_ref()
    }
}

impl Catalog {
    /// Returns the materialized views that have a window set on a table.
    pub fn views_with_sets(&self, table: TableId) -> impl Iterator<Item = &Arc<View>> {
        self.views
            .values()
            .filter(move |view| view.window_set().is_some_and(|(of, _)| *of == table))
    }
}
