//! What concerns views.

use model::{DatabaseId, ErrorKind, TableId};

use crate::catalog::uses::Dependent;
use crate::catalog::{Catalog, Entity, GrantObject, Key, Materialized, View};
use crate::command::{AlterTable, Formats, ViewChange};
use crate::error::{Error, Result};

use super::comments::has_subject;
use super::databases::{check_age, database_of};
use super::roles::forget_object;
use super::tables::{alter_table, check_free, drop_table, table_of};
use super::tenants::tenant_of;
use super::uses::UsesCommand;
use super::{Changes, check_name};

/// The most views of a database.
const VIEWS_MAX: usize = 10_000;
/// The most window sets of a table.
const WINDOW_SETS_MAX: usize = 16;

/// A view to be made.
pub(super) struct NewView {
    pub(super) database: DatabaseId,
    pub(super) name: String,
    pub(super) columns: Vec<(String, String)>,
    pub(super) definition: String,
    pub(super) external: bool,
}

pub(super) fn create_view(
    catalog: &Catalog,
    view: NewView,
    replace: bool,
    changes: &mut Changes,
) -> Result<()> {
    let NewView { database, name, columns, definition, external } = view;
    check_name("table", &name)?;
    database_of(catalog, database)?;
    let old = catalog.view(database, &name);
    let replaces =
        old.is_none_or(|old| replace && old.external == external && old.materialized.is_none());
    if is_of_table(catalog, database, &name) || !replaces {
        return Err(Error::exists("table", &name));
    }
    if catalog.views(database).count() >= VIEWS_MAX {
        let message = format!("a database has {VIEWS_MAX} views");
        return Err(Error::refused(ErrorKind::LimitReached, message));
    }
    let id = match old {
        Some(old) => old.id,
        None => {
            changes.counters.table += 1;
            TableId(changes.counters.table)
        }
    };
    // The same text may name other objects than it did.
    if catalog.uses(Dependent::Relation(id)).is_some() {
        changes.delete(Key::Uses(Dependent::Relation(id)));
    }
    let mut comments = old.map(|old| old.comments.clone()).unwrap_or_default();
    comments.retain(|(subject, _)| has_subject(&columns, subject));
    changes.put(Entity::View(View {
        id,
        database,
        name,
        columns,
        comments,
        definition,
        external,
        materialized: None,
        owner: None,
        snapshot: None,
        renamed: Vec::new(),
    }));
    Ok(())
}

fn is_of_table(catalog: &Catalog, database: DatabaseId, name: &str) -> bool {
    catalog.relation_or_copy(database, name).or(catalog.table_of_index(database, name)).is_some()
}

pub(super) fn alter_view(
    catalog: &Catalog,
    (database, name): (DatabaseId, &str),
    change: ViewChange,
    changes: &mut Changes,
) -> Result<()> {
    if let ViewChange::Query(columns, definition) = change {
        return super::snapshots::create(catalog, (database, name), columns, definition, changes);
    }
    let snapshot = catalog.snapshot_named(database, name);
    // The names and the database of a snapshot are those of its table.
    let view = match change {
        ViewChange::Name(_) | ViewChange::Database(_) | ViewChange::ColumnName(..) => {
            catalog.view(database, name)
        }
        ViewChange::Snapshot(_) => snapshot,
        _ => snapshot.or_else(|| catalog.view(database, name)),
    };
    let mut view = View::clone(view.ok_or_else(|| Error::not_found("table", name))?);
    match change {
        ViewChange::Query(..) => {}
        ViewChange::Snapshot(snapshot) => view.snapshot = Some(snapshot),
        ViewChange::ColumnName(from, to) => rename_column(&mut view, &from, &to)?,
        ViewChange::Name(name) => {
            check_name("table", &name)?;
            if is_of_table(catalog, database, &name) || catalog.view(database, &name).is_some() {
                return Err(Error::exists("table", &name));
            }
            let history = catalog.history_of(&view).map(|table| table.id);
            let sealed = catalog.sealed_of(&view).map(|table| table.id);
            view.name = name;
            if let Some(sealed) = sealed.filter(|_| catalog.uses_formats(Formats::EXPIRY)) {
                alter_table(catalog, sealed, AlterTable::Rename(view.sealed_name()), changes)?;
            }
            if let Some(history) = history {
                alter_table(catalog, history, AlterTable::Rename(view.history_name()), changes)?;
            }
        }
        ViewChange::Database(to) => {
            check_free(catalog, database_of(catalog, to)?.id, name)?;
            view.database = to;
        }
        ViewChange::Bind(uses, stamp) => {
            let bind = UsesCommand::Bind(Dependent::Relation(view.id), uses, stamp);
            return super::uses::apply(catalog, bind, changes);
        }
        ViewChange::Replace { definition, columns } => {
            if catalog.uses(Dependent::Relation(view.id)).is_some() {
                changes.delete(Key::Uses(Dependent::Relation(view.id)));
            }
            view.comments.retain(|(subject, _)| has_subject(&columns, subject));
            view = View { definition, columns, renamed: Vec::new(), ..view };
        }
        ViewChange::Expect { definition, is_sealed } => {
            if view.definition == definition && catalog.sealed_of(&view).is_some() == is_sealed {
                return Ok(());
            }
            return Err(Error::refused(
                ErrorKind::Conflict,
                format!("view \"{name}\" was changed"),
            ));
        }
        ViewChange::Owner(owner) => view.owner = Some(owner),
        ViewChange::Follow(new) => {
            view.renamed.retain(|one| (&one.database, &one.old) != (&new.database, &new.old));
            if new.old != new.new || !new.columns.is_empty() || !new.dropped.is_empty() {
                view.renamed.push(new);
            }
        }
    }
    changes.put(Entity::View(view));
    Ok(())
}

fn rename_column(view: &mut View, from: &str, to: &str) -> Result<()> {
    check_name("column", to)?;
    let refusal = |kind, column: &str, what: &str| {
        let message = format!("column \"{column}\" of \"{}\" {what}", view.name);
        Err(Error::refused_for(model::Reason::Column, kind, message))
    };
    let Some(at) = view.columns.iter().position(|(name, _)| name == from) else {
        return refusal(ErrorKind::NotFound, from, "does not exist");
    };
    if view.columns.iter().any(|(name, _)| name == to) {
        return refusal(ErrorKind::AlreadyExists, to, "already exists");
    }
    to.clone_into(&mut view.columns[at].0);
    for (subject, _) in &mut view.comments {
        if let model::comments::Commented::Column(name) = subject
            && name == from
        {
            to.clone_into(name);
        }
    }
    Ok(())
}

pub(super) fn drop_view(catalog: &Catalog, view: TableId, changes: &mut Changes) -> Result<()> {
    if catalog.snapshot(view).is_some() {
        return drop_table(catalog, view, changes);
    }
    changes.delete(Key::View(view));
    if catalog.uses_formats(Formats::VIEW_CHANGES) {
        forget_object(catalog, GrantObject::Table(view), changes);
    }
    let Some(view) = catalog.view_by_id(view) else { return Ok(()) };
    let sealed = catalog.sealed_of(view).filter(|_| catalog.uses_formats(Formats::EXPIRY));
    let mut own = catalog.history_of(view).into_iter().chain(sealed);
    own.try_for_each(|table| drop_table(catalog, table.id, changes))
}

pub(super) fn materialize(
    catalog: &Catalog,
    (database, name): (DatabaseId, &str),
    materialized: Materialized,
    changes: &mut Changes,
) -> Result<()> {
    let view = catalog.view(database, name).filter(|view| !view.external);
    let view = view.ok_or_else(|| Error::not_found("table", name))?;
    if let Some((table, _)) = &materialized.set {
        let table = table_of(catalog, *table)?;
        if catalog.views_with_sets(table.id).filter(|other| other.id != view.id).count()
            >= WINDOW_SETS_MAX
        {
            let message =
                format!("table \"{}\" has {WINDOW_SETS_MAX} materialized views", table.name);
            return Err(Error::refused(ErrorKind::LimitReached, message));
        }
    }
    if let Some(ttl) = materialized.ttl {
        check_age(
            tenant_of(catalog, catalog.quota_id(database_of(catalog, database)?.tenant))?,
            ttl,
        )?;
    }
    changes.put(Entity::View(View { materialized: Some(materialized), ..View::clone(view) }));
    Ok(())
}

pub(super) fn drop_views(catalog: &Catalog, database: DatabaseId, changes: &mut Changes) {
    for view in catalog.views_and_snapshots(database) {
        changes.delete(Key::View(view.id));
    }
}
