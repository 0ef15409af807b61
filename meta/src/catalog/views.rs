//! Views, and the window sets of materialized ones.

use std::sync::Arc;

use model::time::{Span, exact_span};
use model::windows::WindowSet;
use model::{DatabaseId, TableId, TableSchema, UserId};
use serde::{Deserialize, Serialize};

use crate::catalog::uses::Dependent;
use crate::catalog::{Bucket, Catalog, States};
use crate::command::{Command, ViewChange};

/// A query, or files, that read as a table does.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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
    /// The dropped fields that it reads as NULL, with their types as SQL.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dropped: Vec<(String, String)>,
}

/// What a materialized view adds to its query.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Materialized {
    /// The table and the window set that answer the query; `None` if states cannot.
    pub set: Option<(TableId, WindowSet)>,
    /// The age up to which its windows outlive the TTL of the table's rows.
    pub ttl: Option<Span>,
    /// The time zone in which its results are stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// Its option `late_rows`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub late_rows: Option<LateRows>,
    /// Its option `keep_pruned`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_pruned: bool,
}

/// What a view does with a late row that its sealed states may already count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LateRows {
    /// It leaves the row out, and warns. This is the default.
    Skip,
    /// It counts the row.
    Merge,
    /// The write fails.
    Refuse,
}

impl LateRows {
    /// Returns the value that has a name.
    pub fn named(name: &str) -> Option<Self> {
        [Self::Skip, Self::Merge, Self::Refuse]
            .into_iter()
            .find(|one| one.name().eq_ignore_ascii_case(name))
    }

    /// Returns its name in SQL.
    pub fn name(self) -> &'static str {
        match self {
            Self::Skip => "skip",
            Self::Merge => "merge",
            Self::Refuse => "refuse",
        }
    }
}

impl View {
    /// The option of a history: it has the windows that begin before this time. Empty at first.
    pub const STORED_UNTIL: &str = "stored_until";
    /// What precedes its name in those of the tables that have its expired windows.
    pub const TABLE_PREFIXES: [&str; 2] = [Self::SEALED_PREFIX, model::hypertable::HISTORY_PREFIX];
    const SEALED_PREFIX: &str = "_sealed_";
    /// The column by which a table is one of sealed states.
    const FIRST_WINDOW: &str = "first_window";

    /// Returns whether some SQL may create a table that has the expired windows of a view.
    pub fn may_create_its_table(sql: &str) -> bool {
        sql.contains(Self::STORED_UNTIL) || sql.contains(Self::FIRST_WINDOW)
    }

    /// Returns the name that its [history](Catalog::history_of) has or gets.
    pub fn history_name(&self) -> String {
        model::hypertable::history_name(&self.name)
    }

    /// Returns the name that the table of its [sealed states](Catalog::sealed_of) has or gets.
    pub fn sealed_name(&self) -> String {
        format!("{}{}", Self::SEALED_PREFIX, self.name)
    }

    /// Returns how the reason begins for which expiry waits for it.
    pub fn unsealed_reason(&self) -> String {
        format!("materialized view \"{}\" has not sealed the rows", self.name)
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
    /// Returns the table that has the retention policy of a materialized view, and the final rows
    /// that version 0.3.0 or TimescaleDB has stored for it.
    ///
    /// Only its name and an option tie it to the view, so that dumps restore both.
    pub fn history_of(&self, view: &View) -> Option<&Arc<TableSchema>> {
        view.materialized.as_ref()?;
        self.relation(view.database, &view.history_name()).filter(|table| {
            table.hypertable().is_some_and(|one| one.options.contains_key(View::STORED_UNTIL))
        })
    }

    /// Returns the table that has the states of the rows that expired under a materialized view.
    ///
    /// Only its name and a column tie it to the view, so that dumps restore both.
    pub fn sealed_of(&self, view: &View) -> Option<&Arc<TableSchema>> {
        view.materialized.as_ref()?;
        self.relation(view.database, &view.sealed_name()).filter(|table| {
            table.ordinary().is_some_and(|one| one.column(View::FIRST_WINDOW).is_some())
        })
    }

    /// Returns how many commits have changed the sealed states of a view.
    pub fn sealed_edits_count(&self, view: &View) -> u64 {
        let both = self.database_by_id(view.database).zip(self.sealed_of(view));
        let count =
            both.and_then(|(database, table)| database.expired.table(table.id)?.edits_count);
        count.unwrap_or(0)
    }

    /// Returns whether the sealed states of a view differ from those in an older catalog.
    pub fn has_sealed_since(&self, older: &Self, view: &View) -> bool {
        let version = |catalog: &Self| {
            let count = catalog.sealed_edits_count(view);
            // Another table of states may have reached the same count.
            catalog.sealed_of(view).filter(|_| count > 0).map(|table| (table.id, count))
        };
        version(self) != version(older)
    }

    /// Returns the view whose history or sealed states a table has.
    pub fn view_kept_in(&self, table: &TableSchema) -> Option<&Arc<View>> {
        let name = View::TABLE_PREFIXES.into_iter().find_map(|one| table.name.strip_prefix(one))?;
        let view = self.view(table.database, name)?;
        let mut own = self.sealed_of(view).into_iter().chain(self.history_of(view));
        own.any(|one| one.id == table.id).then_some(view)
    }

    /// Returns the age up to which a view outlives the TTL by sealed states. Such a view reads
    /// hidden rows too, and a bucket expires only after the view has sealed it.
    pub fn sealed_age(&self, view: &View) -> Option<Span> {
        let age = match view.window_set() {
            None => view.materialized.as_ref()?.ttl?,
            // Until its first seal, downsampled buckets keep its windows.
            Some((table, set)) => {
                self.sealed_of(view)?;
                let (own, kept) = (States::Set(*table, set.clone()), self.retained(view.database));
                kept.iter().filter(|one| one.states.cover(&own)).map(|one| one.keep).max()?
            }
        };
        let database = self.database_by_id(view.database)?;
        if database.options.max_size_bytes.is_some() {
            return Some(age);
        }
        let hides_chunks =
            database.expired.tables.values().any(|one| one.hidden_before_ns.is_some());
        (hides_chunks || age > database.options.ttl).then_some(age.max(database.options.ttl))
    }

    /// Returns the views that must still seal a bucket before the TTL removes its rows.
    pub fn unsealed_views<'a>(&'a self, bucket: &'a Bucket) -> impl Iterator<Item = &'a Arc<View>> {
        let done = self.database_by_id(bucket.database).map(|one| &one.expired.sealed);
        self.views(bucket.database).filter(move |view| {
            bucket.thin.is_none()
                && self.sealed_age(view).is_some()
                && done.is_none_or(|done| !done.contains(&(bucket.id, view.id)))
        })
    }

    /// Returns the options that a dump gives a materialized view.
    pub fn options_of_view(&self, view: &View) -> Vec<(String, String)> {
        let Some(own) = &view.materialized else { return Vec::new() };
        // PostgreSQL refuses the option, so it is left out where no answer depends on it.
        let needs_zone = self.sealed_of(view).is_some() || (own.ttl.is_some() && own.set.is_none());
        let all = [
            ("ttl", own.ttl.map(exact_span)),
            ("late_rows", own.late_rows.map(|one| one.name().to_owned())),
            ("keep_pruned", own.keeps_pruned.then(|| "true".to_owned())),
            ("timezone", own.zone.clone().filter(|_| needs_zone)),
        ];
        all.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
    }

    /// Returns a view or an external table.
    pub fn view_by_id(&self, id: TableId) -> Option<&Arc<View>> {
        self.views.get(&id)
    }

    /// Returns the view that a dependent is.
    pub fn view_of(&self, dependent: Dependent) -> Option<&Arc<View>> {
        if let Dependent::Relation(id) = dependent { self.view_by_id(id) } else { None }
    }

    /// Returns the database and the name of a table, a sequence or a view.
    pub fn relation_name(&self, id: TableId) -> Option<(DatabaseId, &str)> {
        let view = || self.view_by_id(id).map(|view| (view.database, view.name.as_str()));
        self.table_by_id(id).map(|table| (table.database, table.name.as_str())).or_else(view)
    }

    /// Returns whether a table is a hypertable that a foreign key refers to.
    pub fn is_referenced_hypertable(&self, table: &TableSchema) -> bool {
        let has_key = table.hypertable().is_some_and(|own| own.unique_indexes().next().is_some());
        let children = || self.relations(table.database).filter_map(|one| one.ordinary());
        has_key && children().flat_map(|one| &one.foreign_keys).any(|key| key.parent == table.id)
    }
}
