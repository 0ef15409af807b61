//! Views, and the window sets of materialized ones.

use std::sync::Arc;

use model::time::Span;
use model::windows::WindowSet;
use model::{DatabaseId, TableId, TableSchema, TenantId, UserId};
use serde::{Deserialize, Serialize};

use crate::catalog::Catalog;
use crate::catalog::uses::Dependent;
use crate::command::{Command, ViewChange};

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
    /// Present for the query of a snapshot, whose table has the same id and name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<super::Snapshot>,
    /// Whose rights it reads with for the roles that are granted the view itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<UserId>,
    /// The relations of its query that have got other names since, or whose columns have.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub renamed: Vec<Renamed>,
}

/// A relation that a view reads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Renamed {
    /// The name of its database.
    pub database: String,
    /// Its name in the query.
    pub old: String,
    /// Its present name.
    pub new: String,
    /// The same two names for columns.
    pub columns: Vec<(String, String)>,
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
    /// The option of a history: it has the windows that begin before this time. Empty at first.
    pub const STORED_UNTIL: &str = "stored_until";

    /// Returns the name that its [history](Catalog::history_of) has or gets.
    pub fn history_name(&self) -> String {
        format!("_history_{}", self.name)
    }

    /// Returns the command that changes it.
    pub fn altered(&self, change: ViewChange) -> Command {
        Command::AlterView { database: self.database, name: self.name.clone(), change }
    }

    /// Returns the window set of a materialized view, with its table.
    pub fn window_set(&self) -> Option<&(TableId, WindowSet)> {
        self.materialized.as_ref()?.set.as_ref()
    }
}

impl Catalog {
    /// Returns the table that has the windows of a materialized view whose rows were dropped.
    ///
    /// Only its name and an option tie it to the view, so that dumps restore both.
    pub fn history_of(&self, view: &View) -> Option<&Arc<TableSchema>> {
        view.materialized.as_ref()?;
        self.relation(view.database, &view.history_name()).filter(|table| {
            table.hypertable().is_some_and(|one| one.options.contains_key(View::STORED_UNTIL))
        })
    }

    /// Returns a view or an external table.
    pub fn view_by_id(&self, id: TableId) -> Option<&Arc<View>> {
        self.views.get(&id)
    }

    /// Returns the view that a dependent is.
    pub fn view_of(&self, dependent: Dependent) -> Option<&Arc<View>> {
        if let Dependent::Relation(id) = dependent { self.view_by_id(id) } else { None }
    }

    /// Returns the views and external tables of all databases of a tenant.
    pub fn views_of_tenant(&self, tenant: TenantId) -> impl Iterator<Item = &Arc<View>> {
        self.views.values().filter(move |view| {
            self.database_by_id(view.database).is_some_and(|database| database.tenant == tenant)
        })
    }

    /// Returns the database and the name of a table, a sequence or a view.
    pub fn relation_name(&self, id: TableId) -> Option<(DatabaseId, &str)> {
        let view = || self.view_by_id(id).map(|view| (view.database, view.name.as_str()));
        self.table_by_id(id).map(|table| (table.database, table.name.as_str())).or_else(view)
    }

    /// Returns the materialized views that have a window set on a table.
    pub fn views_with_sets(&self, table: TableId) -> impl Iterator<Item = &Arc<View>> {
        self.views
            .values()
            .filter(move |view| view.window_set().is_some_and(|(of, _)| *of == table))
    }
}
