//! Owners and grants. Invariant: a list goes with its object, and names only roles that exist.

use std::collections::BTreeMap;
use std::mem::discriminant;

use model::{ErrorKind, TableId, UserId};

use super::Changes;
use crate::catalog::uses::Used;
use crate::catalog::{
    Acl, AclChange, Catalog, Change, Entity, Instance, Key, PUBLIC_ROLE, Schedule, Securable,
    SecurableName, View,
};
use crate::command::AclCommand;
use crate::error::{Error, Result};

pub(super) fn apply(
    catalog: &Catalog,
    name: &SecurableName,
    command: AclCommand,
    changes: &mut Changes,
) -> Result<()> {
    let conflict = || {
        Error::refused(
            ErrorKind::Conflict,
            "the object, its owner or its grants were changed meanwhile",
        )
    };
    let object = catalog.securable(name).ok_or_else(conflict)?;
    let instance =
        catalog.tenant_of(object).and_then(|id| catalog.instance(id)).ok_or_else(conflict)?;
    let mut acl = Acl::clone(&catalog.acl(object));
    match command {
        AclCommand::Adopt(_) if catalog.acls.contains_key(&object) => return Ok(()),
        AclCommand::Adopt(creator) => acl = of_new_object(instance, object, creator),
        AclCommand::Restore(old) => acl = old,
        AclCommand::Owner(owner, _)
        | AclCommand::Change(owner, _)
        | AclCommand::ChangeColumns(owner, _)
            if owner != acl.owner =>
        {
            return Err(conflict());
        }
        AclCommand::Owner(_, to) => {
            acl = acl.mapped(to, Some);
            if let Securable::Relation(id) = object {
                follow_owner(catalog, id, to, changes);
            }
        }
        AclCommand::Protect { old: Some(old), .. } if *old != acl.rows => return Err(conflict()),
        AclCommand::Protect { new, .. } => acl.rows = *new,
        AclCommand::DropPolicy(name) => acl.rows.policies.retain(|policy| policy.name != name),
        AclCommand::ChangeColumns(_, all) => {
            let Securable::Relation(id) = object else { return Err(conflict()) };
            let names = catalog.column_names(id);
            for (column, change) in all {
                if let AclChange::Grant(new) = change {
                    let options = |of: &Acl| of.grantable_by(&[new.grantor], new.privileges);
                    let options = options(&acl) | options(&acl.of_column(&column));
                    if options != new.privileges || !names.contains(&column.as_str()) {
                        return Err(conflict());
                    }
                }
                acl.change_column(&column, change, &|role| instance.inherited(role))
                    .map_err(|_| conflict())?;
            }
        }
        AclCommand::Change(_, all) => {
            for change in all {
                if matches!(change, AclChange::Grant(new) if acl.grantable_by(&[new.grantor], new.privileges) != new.privileges)
                {
                    return Err(conflict());
                }
                acl.change(change, &|role| instance.inherited(role)).map_err(|_| conflict())?;
            }
        }
    }
    check_roles(catalog, &acl)?;
    changes.put(Entity::Acl(object, acl));
    Ok(())
}

pub(super) fn check_roles(catalog: &Catalog, acl: &Acl) -> Result<()> {
    let dropped =
        acl.roles().find(|role| *role != PUBLIC_ROLE && catalog.role_name(*role).is_none());
    dropped.map_or(Ok(()), |role| Err(Error::not_found("role", &role.to_string())))
}

fn of_new_object(instance: Instance<'_>, object: Securable, creator: UserId) -> Acl {
    let (catalog, kind) = (instance.catalog, instance.catalog.kind_of(object));
    let main = if let Securable::Relation(id) = object { catalog.owned_with(id) } else { None };
    let owner = main
        .and_then(|id| catalog.acls.get(&Securable::Relation(id)))
        .map_or(creator, |acl| acl.owner);
    instance.new_acl(kind, catalog.schema_of(object), owner)
}

/// Gives the new owner of a relation what belongs to it, and lets its query run as that role.
fn follow_owner(catalog: &Catalog, id: TableId, owner: UserId, changes: &mut Changes) {
    let beside =
        catalog.relation_name(id).into_iter().flat_map(|(schema, _)| catalog.relations(schema));
    for one in
        beside.map(|one| one.id).filter(|one| catalog.owned_with(*one) == Some(id)).chain([id])
    {
        if one != id {
            let object = Securable::Relation(one);
            changes.put(Entity::Acl(object, catalog.acl(object).mapped(owner, Some)));
        }
        let Some(view) = catalog.view_by_id(one) else { continue };
        changes.put(Entity::View(View { owner: Some(owner), ..View::clone(view) }));
        if let Some(mut schedule) = catalog.refresh_schedule(view).map(|old| Schedule::clone(old)) {
            schedule.definition.owner = owner;
            changes.put(Entity::Schedule(schedule));
        }
    }
}

pub(super) fn copy(catalog: &Catalog, from: TableId, to: TableId, changes: &mut Changes) {
    if let Some(acl) = catalog.acls.get(&Securable::Relation(from)) {
        changes.put(Entity::Acl(Securable::Relation(to), Acl::clone(acl)));
    }
}

/// Removes the lists of the objects that the changes of a command drop.
pub(super) fn forget_dropped(before: &Catalog, changes: &mut Changes) {
    if before.acls.is_empty() {
        return;
    }
    let mut doubted = Vec::new();
    for change in &changes.list {
        match (change, change.key()) {
            (Change::Delete(_), Key::Table(id) | Key::View(id)) => {
                doubted.push(Securable::Relation(id))
            }
            (Change::Delete(_), Key::Tenant(id)) => doubted.push(Securable::Database(id)),
            (_, Key::Database(id)) => {
                doubted.extend(before.database_by_id(id).iter().flat_map(|one| one.securables()))
            }
            _ => {}
        }
    }
    doubted.retain(|object| before.acls.contains_key(object));
    if doubted.is_empty() {
        return;
    }
    let after = changes.applied_to(before);
    for object in doubted.into_iter().filter(|object| after.name_of(*object).is_none()) {
        changes.delete(Key::Acl(object));
    }
}

/// Lets the grants on columns follow the renames and drops among the changes of a command.
pub(super) fn follow_columns(before: &Catalog, changes: &mut Changes) {
    let has_grants = |id: &TableId| {
        before.acls.get(&Securable::Relation(*id)).is_some_and(|acl| !acl.columns.is_empty())
    };
    let changed = changes.list.iter().filter_map(|change| match (change, change.key()) {
        (Change::Put(_), Key::Table(id) | Key::View(id)) => Some(id),
        _ => None,
    });
    let changed: Vec<TableId> = changed.filter(has_grants).collect();
    if changed.is_empty() {
        return;
    }
    let after = changes.applied_to(before);
    for id in changed {
        let acl = after.acl(Securable::Relation(id));
        let columns = acl.columns.iter().filter_map(|(name, items)| {
            Some((present_name(before, &after, id, name)?.to_owned(), items.clone()))
        });
        let columns: BTreeMap<_, _> = columns.collect();
        if columns != acl.columns {
            changes.put(Entity::Acl(Securable::Relation(id), Acl { columns, ..Acl::clone(&acl) }));
        }
    }
}

/// Returns the name that a column has after a command, unless it was dropped.
fn present_name<'a>(
    before: &Catalog,
    after: &'a Catalog,
    id: TableId,
    name: &str,
) -> Option<&'a str> {
    let names = after.column_names(id);
    let Some((old, new)) = before.table_by_id(id).zip(after.table_by_id(id)) else {
        // The columns of a view keep their places.
        let former = before.column_names(id);
        let in_place = || {
            names
                .get(former.iter().position(|own| *own == name)?)
                .filter(|new| !former.contains(new))
        };
        return names.iter().find(|own| **own == name).or_else(in_place).copied();
    };
    // A table that changes its kind numbers its columns again.
    if old.relation.as_deref().map(discriminant) != new.relation.as_deref().map(discriminant) {
        return names.into_iter().find(|own| *own == name);
    }
    let Used::Column(_, column) = Used::column(old, name)? else { return None };
    after.column_name(id, column)
}
