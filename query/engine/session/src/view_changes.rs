//! What the definitions of relations change for the views that read them, and who owns a view.

mod dashboards;
pub mod schedules;

pub use dashboards::DASHBOARDS_TABLE;

use std::sync::Arc;

use catalog::uses::{self, names::renamed};
use meta::{Catalog, Command, Dependent, Part, Renamed, Used, View, ViewChange};
use model::{Column, DatabaseId, TableId, TableSchema};
use sql::policy_queries::{self, Renaming};
use sql::view_sources::later_columns::{has_inner_wildcard, hidden_name, is_hidden};
use sql::view_sources::{mentions, prefers_names, reading};
use values::error::{Error, Result};

use crate::owners::name_given;
use crate::state::Session;
use crate::state::notice::Notice;

/// A change of a relation that views may read.
#[derive(Clone, Copy, Debug)]
pub enum SourceChange<'a> {
    Rename(&'a str),
    RenameColumn(&'a str, &'a str),
    DropColumn(&'a str),
    AddColumn(&'a str),
}

impl<'a> SourceChange<'a> {
    /// Returns the changes between two versions of a table.
    pub fn between(old: &'a TableSchema, new: &'a TableSchema) -> Vec<Self> {
        let mut changes = Vec::from_iter((old.name != new.name).then_some(Self::Rename(&new.name)));
        if old.is_plain_series() && new.is_plain_series() {
            // One column changes at a time. Views see those that are added, as by line protocol.
            let mut after = new.columns.iter();
            changes.extend(old.columns.iter().find_map(|old| {
                match after.next().filter(|new| new.id == old.id) {
                    Some(new) => {
                        (new.name != old.name).then_some(Self::RenameColumn(&old.name, &new.name))
                    }
                    None => Some(Self::DropColumn(&old.name)),
                }
            }));
        }
        let Some((old, new)) = old.definition().zip(new.definition()) else { return changes };
        for column in old.columns.iter().filter(|column| new.column(&column.name).is_none()) {
            changes.push(match new.position(column.id) {
                Some(at) => Self::RenameColumn(&column.name, &new.columns[at].name),
                None => Self::DropColumn(&column.name),
            });
        }
        let added = new.columns.iter().filter(|column| old.position(column.id).is_none());
        changes.extend(added.map(|column| Self::AddColumn(&column.name)));
        changes
    }
}

/// What must follow a change, once it has succeeded.
#[derive(Default)]
#[must_use]
pub struct Consequences {
    commands: Vec<Command>,
    warnings: Vec<String>,
    /// The schedules that follow, or note that they cannot, each with its new definition.
    schedules: Vec<(Arc<meta::Schedule>, meta::ScheduleDefinition)>,
    renames: Option<dashboards::Renames>,
}

impl Consequences {
    /// Submits the change with its consequences.
    pub async fn submit(mut self, session: &Session, mut change: Vec<Command>) -> Result<()> {
        change.extend(self.replace_schedules());
        change.splice(..0, self.commands);
        session.submit_all(change).await?;
        if let Some(renames) = &self.renames {
            self.warnings.extend(Box::pin(renames.warnings(session)).await);
        }
        self.warnings.into_iter().for_each(|text| session.notice(Notice::warning("01000", text)));
        Ok(())
    }

    /// Lets a `regclass` and the type of a function follow a relation. Schedules go by its name.
    fn rename_in(
        &mut self,
        session: &Session,
        dependent: Dependent,
        id: TableId,
        to: &str,
    ) -> Result<()> {
        let (catalog, used) = (session.catalog(), Used::Relation(id));
        if matches!(dependent, Dependent::Schedule(_)) {
            return Ok(());
        }
        let rename = |kind, path: &[String]| {
            let is_meant = uses::resolve(&catalog, dependent, kind, path) == [used];
            is_meant.then(|| [&path[..path.len() - 1], &[to.to_owned()]].concat())
        };
        let rewrite =
            uses::rewrite(&catalog, dependent, &|one| renamed(&one.form, &one.text, &rename))?;
        let name = catalog.describe_part(dependent, &Part::Whole).unwrap_or_default();
        match rewrite {
            Some(rewrite) => self.commands.push(rewrite),
            None if uses::of(&catalog, dependent).has_any(&[used]) => {
                self.warnings
                    .push(format!("{name} keeps the old name, and does not follow to \"{to}\""));
            }
            None => {}
        }
        Ok(())
    }

    /// Returns the note of a query after some changes of its relation.
    fn follow(
        &mut self,
        catalog: &Catalog,
        relation: TableId,
        view: &View,
        mut note: Renamed,
        changes: &[SourceChange<'_>],
    ) -> Renamed {
        for change in changes {
            match *change {
                SourceChange::Rename(name) => name.clone_into(&mut note.new),
                SourceChange::RenameColumn(from, to) => {
                    let Some(old) = take_name(view, &mut note, from).filter(|old| old != to) else {
                        continue;
                    };
                    // A view that has the new name may be waiting for it.
                    if prefers_names(view) && mentions(view, to) {
                        let view = &view.name;
                        self.warnings.push(format!("view \"{view}\" has the name \"{to}\" already, so it does not follow the column \"{from}\""));
                    } else if is_hidden(&old) || mentions(view, &old) || mentions(view, to) {
                        note.columns.push((old, to.to_owned()));
                    }
                }
                SourceChange::AddColumn(column) => {
                    if !mentions(view, column) && !has_inner_wildcard(view) {
                        continue;
                    }
                    if prefers_names(view) {
                        let view = &view.name;
                        self.warnings
                            .push(format!("view \"{view}\" may read the new column \"{column}\""));
                    } else {
                        let hidden = hidden_name(&note);
                        note.columns.push((hidden, column.to_owned()));
                    }
                }
                SourceChange::DropColumn(column) => {
                    let name =
                        take_name(view, &mut note, column).filter(|name| mentions(view, name));
                    if let Some((name, field)) =
                        name.zip(outlived_field(catalog, view, relation, column))
                    {
                        note.dropped.retain(|(known, _)| *known != name);
                        note.dropped.push((name, field.sql().clone()));
                    }
                }
            }
        }
        note
    }
}

/// Returns the command that gives some policies the new names of a relation and of its columns.
fn follow_in_policies(
    catalog: &Catalog,
    policies: Dependent,
    relation: [&str; 2],
    changes: &[SourceChange<'_>],
) -> Result<Option<Command>> {
    uses::rewrite(catalog, policies, &|stored| {
        let mut text = stored.text.clone();
        // The relation gets its new name last.
        for change in changes.iter().rev() {
            let renaming = match *change {
                SourceChange::Rename(new) => Renaming::Table(new),
                SourceChange::RenameColumn(old, new) => Renaming::Column { old, new },
                SourceChange::DropColumn(_) | SourceChange::AddColumn(_) => continue,
            };
            text = policy_queries::renamed(&text, relation, renaming)?.ok_or_else(|| {
                let name = catalog.describe_part(policies, &stored.part).unwrap_or_default();
                let message = format!("{name} cannot follow, because its names would mean others");
                Error::new(model::sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message)
                    .hint("change it first with ALTER POLICY")
            })?;
        }
        Ok(text)
    })
}

/// Returns a field of a table if a view goes on without it, and reads NULL. Otherwise the drop of
/// the field would hide the view's expired windows, and stop the expiry of the table.
pub fn outlived_field<'a>(
    catalog: &'a Catalog,
    view: &View,
    table: TableId,
    name: &str,
) -> Option<&'a Column> {
    let table = catalog.table_by_id(table).filter(|table| table.is_series())?;
    let outlives_rows = catalog.sealed_of(view).or(catalog.history_of(view)).is_some()
        || catalog.sealed_age(view).is_some()
        || table.drop_after().is_some();
    let (field, _) = table.fields().find(|(field, _)| field.name == name)?;
    (view.materialized.is_some() && outlives_rows).then_some(field)
}

/// Returns the name by which a view knows a column, and forgets it; `None` if it means another column by that name.
fn take_name(view: &View, note: &mut Renamed, column: &str) -> Option<String> {
    if let Some(at) = note.columns.iter().position(|(_, new)| new == column) {
        return Some(note.columns.remove(at).0);
    }
    if prefers_names(view) {
        note.columns.retain(|(old, _)| old != column);
    }
    note.columns.iter().all(|(old, _)| old != column).then(|| column.to_owned())
}

impl Session {
    /// Finds what changes of a relation mean to the definitions that use it. Call it before they are made.
    pub fn consequences(&self, id: TableId, changes: &[SourceChange<'_>]) -> Result<Consequences> {
        let (catalog, mut all) = (self.catalog(), Consequences::default());
        let found = catalog.database_of(Used::Rows(id)).zip(catalog.relation_name(id));
        let Some((database, (_, name))) = found.filter(|_| !changes.is_empty()) else {
            return Ok(all);
        };
        if let Some(SourceChange::Rename(to)) = changes.first().filter(|_| !id.is_temporary()) {
            all.commands = uses::bodies::follow(&catalog, database.tenant, id, to);
        }
        for dependent in uses::dependents(&catalog, database.tenant, &Used::whole(id)) {
            if matches!(dependent, Dependent::Policies(_)) {
                let relation = [database.name.as_str(), name];
                all.commands.extend(follow_in_policies(&catalog, dependent, relation, changes)?);
                continue;
            }
            if let Some(SourceChange::Rename(to)) = changes.first() {
                all.rename_in(self, dependent, id, to)?;
            }
            let Some(view) = catalog.view_of(dependent) else { continue };
            for note in reading(&catalog, view, (&database.name, name)) {
                let followed = all.follow(&catalog, id, view, note.clone(), changes);
                if followed != note {
                    all.commands.push(view.altered(ViewChange::Follow(followed)));
                }
            }
        }
        all.follow_in_schedules(&catalog, database, id, changes);
        Ok(all)
    }

    /// Returns the command that makes the user the owner of a view that is being defined.
    pub fn ownership(&self, database: DatabaseId, name: &str) -> Result<Command> {
        let replaced = self.catalog().view(database, name).map(|old| old.id);
        let replaced = replaced.map(|id| self.owner_after_change(meta::Securable::Relation(id)));
        let owner = replaced.map_or_else(|| self.new_owner(), Ok)?;
        Ok(Command::AlterView { database, name: name.to_owned(), change: ViewChange::Owner(owner) })
    }

    /// Returns a warning for each view that loses its history, and each that goes back to a name that commands give.
    pub(crate) fn warnings_of_views(&self, commands: &[Command]) -> Vec<Notice> {
        let catalog = self.catalog();
        let lost = |command: &Command| {
            let Command::DropView { view } = command else { return None };
            let view = catalog.view_by_id(*view)?;
            let history = catalog.sealed_of(view).or_else(|| catalog.history_of(view))?;
            let text =
                format!("the windows of dropped chunks in \"{}\" go with their view", history.name);
            Some(Notice::warning("01000", text))
        };
        let mut warnings: Vec<_> = commands.iter().filter_map(lost).collect();
        for (database, name) in commands.iter().filter_map(|one| name_given(&catalog, one)) {
            let Some(database) = catalog.database_by_id(database) else { continue };
            for view in self.own_views(&catalog) {
                let is_left = |one: &&Renamed| {
                    one.database == database.name && one.old == name && one.new != name
                };
                let Some(left) = view.renamed.iter().find(is_left) else { continue };
                let is_renamed_back = |command: &Command| {
                    matches!(command, Command::AlterTable { table, .. }
                        if catalog.table_by_id(*table).is_some_and(|table| table.name == left.new))
                };
                if prefers_names(view) && !commands.iter().any(is_renamed_back) {
                    let (own, left) = (&view.name, &left.new);
                    let mut text =
                        format!("view \"{own}\" now reads \"{name}\" instead of \"{left}\"");
                    if catalog.sealed_of(view).is_some() || catalog.sealed_age(view).is_some() {
                        text += ". It keeps only the expired rows that it has sealed";
                    }
                    warnings.push(Notice::warning("01000", text));
                }
            }
        }
        warnings
    }

    fn own_views<'a>(&self, catalog: &'a Catalog) -> impl Iterator<Item = &'a Arc<View>> {
        catalog.views_of_tenant(self.identity().tenant).filter(|view| !view.external)
    }
}
