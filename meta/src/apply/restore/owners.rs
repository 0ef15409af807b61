//! Gives the owners, grants and roles of a backup the ids that their users and objects have here.

use model::{TenantId, UserId};

use super::{DatabaseIds, restored_tenant, restored_user};
use crate::Excerpt;
use crate::apply::Changes;
use crate::catalog::{Acl, Catalog, Entity, PUBLIC_ROLE, PostgresMode, Securable};

/// Restores the lists of a whole cluster.
pub(super) fn restore_all(
    catalog: &Catalog,
    excerpt: &Excerpt,
    ids: &DatabaseIds,
    changes: &mut Changes,
) {
    for (object, acl) in &excerpt.acls {
        if let Some(object) = restored_object(catalog, *object, ids) {
            changes.put(Entity::Acl(object, restored_acl(catalog, acl)));
        }
    }
}

/// Restores the lists of some schemas by the names of their roles. If the instance lacks an
/// object's owner, the owner of the database takes its place.
pub(super) fn restore_by_names(
    catalog: &Catalog,
    tenant: TenantId,
    excerpt: &Excerpt,
    ids: &DatabaseIds,
    changes: &mut Changes,
) {
    let Some(instance) = catalog.instance(tenant) else { return };
    let role = |id: UserId| {
        if id == PUBLIC_ROLE { Some(id) } else { instance.role_named(excerpt.role_names.get(&id)?) }
    };
    let saved = excerpt
        .acls
        .iter()
        .filter_map(|(object, acl)| Some((restored_object(catalog, *object, ids)?, acl)));
    let saved: std::collections::BTreeMap<_, _> = saved.collect();
    let (after, heir) =
        (changes.applied_to(catalog), catalog.acl(Securable::Database(tenant)).owner);
    for object in ids
        .values()
        .filter_map(|id| after.database_by_id(*id))
        .flat_map(|one| after.securables(one))
    {
        let acl = match saved.get(&object) {
            // An empty schema that is filled keeps its grants.
            _ if matches!(object, Securable::Schema(_)) && catalog.acls.contains_key(&object) => {
                continue;
            }
            // Its readers would get the privileges of the heir.
            Some(acl)
                if role(acl.owner).is_none()
                    && matches!(object, Securable::Relation(id) if after.view_by_id(id).is_some()) =>
            {
                Acl { rows: acl.mapped(heir, role).rows, ..Acl::new(after.kind_of(object), heir) }
            }
            Some(acl) => acl.mapped(role(acl.owner).unwrap_or(heir), role),
            None => Acl::new(after.kind_of(object), heir),
        };
        if let Securable::Relation(id) = object
            && let Some(view) = after.view_by_id(id)
        {
            changes.put(Entity::View(crate::View {
                owner: Some(acl.owner),
                ..crate::View::clone(view)
            }));
        }
        changes.put(Entity::Acl(object, acl));
    }
}

pub(super) fn restore_mode(catalog: &Catalog, mode: &mut PostgresMode, ids: &DatabaseIds) {
    fn rekey<T>(catalog: &Catalog, map: &mut std::collections::BTreeMap<UserId, T>) {
        *map = std::mem::take(map)
            .into_iter()
            .map(|(id, value)| (restored_user(catalog, id), value))
            .collect();
    }
    mode.first = mode.first.map(|id| restored_tenant(catalog, id));
    mode.founder = mode.founder.map(|id| restored_user(catalog, id));
    rekey(catalog, &mut mode.settings);
    let roles = std::mem::take(&mut mode.roles);
    // The id of a dropped creator may be handed out again in this cluster.
    let existing: Vec<UserId> = roles.keys().map(|id| restored_user(catalog, *id)).collect();
    for (id, mut role) in roles {
        let creator = role.creator.map(|id| restored_user(catalog, id));
        role.creator =
            creator.map(|id| if existing.contains(&id) { id } else { crate::FIRST_USER_ID });
        rekey(catalog, &mut role.member_of);
        mode.roles.insert(restored_user(catalog, id), role);
    }
    mode.default_privileges.retain_mut(|one| {
        one.acl = restored_acl(catalog, &one.acl);
        one.schema.as_mut().is_none_or(|id| ids.get(id).map(|new| *id = *new).is_some())
    });
}

fn restored_acl(catalog: &Catalog, acl: &Acl) -> Acl {
    acl.mapped(restored_user(catalog, acl.owner), |id| Some(restored_user(catalog, id)))
}

fn restored_object(catalog: &Catalog, object: Securable, ids: &DatabaseIds) -> Option<Securable> {
    Some(match object {
        Securable::Database(id) => Securable::Database(restored_tenant(catalog, id)),
        Securable::Schema(id) => Securable::Schema(*ids.get(&id)?),
        Securable::Relation(_) => object,
        Securable::Function(id, number) => Securable::Function(*ids.get(&id)?, number),
        Securable::Type(id, number) => Securable::Type(*ids.get(&id)?, number),
    })
}
