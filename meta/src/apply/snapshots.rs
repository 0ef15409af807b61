//! Keeps the query and the schedule of a snapshot in step with its table.

use model::{DatabaseId, TableId, TableSchema};

use super::Changes;
use super::relations::other_kind;
use crate::catalog::{Catalog, Entity, Key, Schedule, Snapshot, View};
use crate::error::{Error, Result};

/// Makes an ordinary table an unpopulated snapshot of a query.
pub(super) fn create(
    catalog: &Catalog,
    (database, name): (DatabaseId, &str),
    columns: Vec<(String, String)>,
    definition: String,
    changes: &mut Changes,
) -> Result<()> {
    let table = catalog.relation(database, name).filter(|table| table.ordinary().is_some());
    changes.put(Entity::View(View {
        id: table.ok_or_else(|| Error::not_found("table", name))?.id,
        database,
        name: name.to_owned(),
        columns,
        definition,
        external: false,
        comments: Vec::new(),
        materialized: None,
        snapshot: Some(Snapshot::default()),
        owner: None,
        renamed: Vec::new(),
    }));
    Ok(())
}

/// Passes on the names of an altered table, if it is a snapshot.
pub(super) fn follow(catalog: &Catalog, table: &TableSchema, changes: &mut Changes) -> Result<()> {
    let Some(old) = catalog.snapshot(table.id) else { return Ok(()) };
    let defined = table.ordinary().ok_or_else(|| other_kind(table))?;
    let mut view = View { name: table.name.clone(), ..View::clone(old) };
    for ((name, _), column) in view.columns.iter_mut().zip(&defined.columns) {
        name.clone_from(&column.name);
    }
    if let Some(schedule) = catalog.refresh_schedule(old).filter(|_| view.name != old.name) {
        let mut schedule = Schedule::clone(schedule);
        schedule.definition.name.clone_from(&view.name);
        changes.put(Entity::Schedule(schedule));
    }
    if view != **old {
        changes.put(Entity::View(view));
    }
    Ok(())
}

/// Drops the query and the schedule of a dropped table, if it is a snapshot.
pub(super) fn drop_query(catalog: &Catalog, id: TableId, changes: &mut Changes) {
    let Some(view) = catalog.snapshot(id) else { return };
    changes.delete(Key::View(id));
    if let Some(schedule) = catalog.refresh_schedule(view) {
        changes.delete(Key::Schedule(schedule.id));
    }
}
