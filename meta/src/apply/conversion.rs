//! Converts the members, roles and grants of releases up to 0.5.0 to PostgreSQL's roles and lists.
//!
//! The result is stored as soon as all nodes read it and the cluster takes writes. Until then, each
//! node converts its own copy of the catalog. A new tenant has no roles, and takes the same way.
//! Invariant: each user may read and change the same rows as before.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use model::{TableId, TenantId, UserId};

use super::{Changes, FIRST_DATABASE};
use crate::catalog::{
    Acl, AclItem, Catalog, Change, Entity, FIRST_USER_ID, Grant, GrantObject, InstanceRole, Key,
    Level, PUBLIC_ROLE, PostgresMode, PredefinedRole, Privileges, Role, Securable, SecurableKind,
    SystemRole, Tenant, User, View, free_name,
};
use crate::command::Formats;

/// How the comment of a role begins that had to get another name. Its old name follows.
pub const RENAMED_ROLE: &str = "renamed by the upgrade from ";
/// The ids of roles whose conversion is not stored lie between this and its double.
const PROVISIONAL_IDS: u32 = 1 << 29;

/// Gives a role of a tenant its id.
type NewId<'a> = &'a mut dyn FnMut(TenantId, &str) -> UserId;

/// Adds the conversion to the changes of a command, if it can be stored after them.
pub(super) fn follow(before: &Catalog, list: &mut Vec<Change>) {
    let adds_old_tenant = |change: &Change| matches!(change, Change::Put(entity) if matches!(&**entity, Entity::Tenant(one) if one.postgres.is_none()));
    if !before.has_old_roles() && !list.iter().any(adds_old_tenant) {
        return;
    }
    let mut after = before.clone();
    list.iter().for_each(|change| after.absorb(change));
    if !after.uses_formats(Formats::TENANT_ROLES) || after.is_read_only() {
        return;
    }
    let mut counters = after.counters;
    let mut changes = convert(&after, &mut |_, _| {
        counters.user += 1;
        UserId(counters.user)
    });
    changes.put(Entity::Counters(counters));
    // Each row changes once.
    let keys: BTreeSet<Key> = changes.list.iter().map(Change::key).collect();
    list.retain(|change| !keys.contains(&change.key()));
    list.append(&mut changes.list);
}

impl Catalog {
    /// Returns the privileges that no level gave on an object before 0.6.0: a grant on a plain view
    /// did not allow writes through it.
    pub fn never_granted_by_old(&self, object: Securable) -> Privileges {
        let view = if let Securable::Relation(id) = object { self.view_by_id(id) } else { None };
        match view {
            Some(view) if view.materialized.is_none() && view.snapshot.is_none() => {
                Privileges::WRITE | Privileges::TRUNCATE | Privileges::EXTEND
            }
            _ => Privileges::NONE,
        }
    }

    /// Returns the catalog as it would be after the conversion. The id of a role depends on its
    /// name, so that it stays while other roles come and go.
    #[must_use]
    pub fn with_converted_roles(&self) -> Self {
        let mut taken = BTreeSet::new();
        let mut new_id = |tenant: TenantId, name: &str| {
            let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one((tenant, name));
            let mut id = PROVISIONAL_IDS + hash as u32 % PROVISIONAL_IDS;
            while !taken.insert(id) {
                id += 1;
            }
            UserId(id)
        };
        convert(self, &mut new_id).applied_to(self)
    }
}

fn convert(catalog: &Catalog, new_id: NewId<'_>) -> Changes {
    let mut changes = Changes { counters: catalog.counters, list: Vec::new() };
    for tenant in catalog.unconverted_tenants() {
        let mut mode = PostgresMode { databases_are_schemas: true, ..PostgresMode::default() };
        let (mut lists, mut ids) = (Lists::of(catalog, tenant), BTreeMap::new());
        for (name, old) in &tenant.roles {
            let mut role = InstanceRole::default();
            let id = personal_user(catalog, tenant, name).unwrap_or_else(|| {
                let id = new_id(tenant.id, name);
                changes.put(Entity::User(User { id, ..new_role(catalog, tenant, name) }));
                role.creator = Some(FIRST_USER_ID);
                id
            });
            if old.inherits == SystemRole::Owner {
                role.member_of.insert(PredefinedRole::Owner.id(), false);
            }
            mode.roles.insert(id, role);
            old.grants.iter().for_each(|grant| lists.add(id, *grant));
            ids.insert(name, id);
        }
        for (user, old) in &tenant.members {
            let group = match old {
                Role::Owner => Some(PredefinedRole::Owner.id()),
                Role::Member => None,
                Role::Custom(name) => ids.get(name).copied().filter(|id| id != user),
            };
            let role = mode.roles.entry(*user).or_default();
            role.member_of.extend(group.map(|group| (group, false)));
        }
        lists.all.into_iter().for_each(|(object, acl)| changes.put(Entity::Acl(object, acl)));
        changes.put(Entity::Tenant(Tenant {
            members: Default::default(),
            roles: Default::default(),
            dialect: None,
            postgres: Some(Box::new(mode)),
            ..Tenant::clone(tenant)
        }));
    }
    changes
}

/// Returns the user that has a role of its own name, if nobody else does. InfluxQL granted to such roles.
fn personal_user(catalog: &Catalog, tenant: &Tenant, name: &str) -> Option<UserId> {
    let (user, own) = (catalog.user(name)?.id, Role::Custom(name.to_owned()));
    let holders = tenant.members.iter().filter(|(_, role)| **role == own);
    holders.map(|(holder, _)| *holder).eq([user]).then_some(user)
}

fn new_role(catalog: &Catalog, tenant: &Tenant, name: &str) -> User {
    let is_taken = |name: &str| {
        name.starts_with("pg_")
            || ["public", "none"].contains(&name)
            || catalog.user(name).is_some_and(|it| it.admin || tenant.members.contains_key(&it.id))
    };
    let role = User { scope: Some(tenant.id), no_login: true, ..User::default() };
    if !is_taken(name) {
        return User { name: name.to_owned(), ..role };
    }
    let free = free_name(name, |other| is_taken(other) || tenant.roles.contains_key(other));
    User { name: free, comment: format!("{RENAMED_ROLE}{name}"), ..role }
}

/// Returns whether a user could replace and drop a view. Having created it did not allow that.
fn could_alter(catalog: &Catalog, tenant: &Tenant, user: UserId, view: &View) -> bool {
    let database = catalog.database_by_id(view.database);
    let parent = database.and_then(|own| catalog.parent_database(own)).map(|parent| parent.id);
    let covers = |grant: &Grant| match grant.object {
        GrantObject::Table(id) => id == view.id,
        GrantObject::Database(id) => id == view.database || Some(id) == parent,
    };
    match tenant.members.get(&user) {
        _ if catalog.user_by_id(user).is_some_and(|user| user.admin) => true,
        Some(Role::Owner) => true,
        Some(Role::Custom(name)) => tenant.roles.get(name).is_some_and(|role| {
            role.inherits == SystemRole::Owner
                || role.grants.iter().any(|grant| grant.level == Level::All && covers(grant))
        }),
        Some(Role::Member) | None => false,
    }
}

/// The lists of one tenant, as they are gathered.
struct Lists<'a> {
    catalog: &'a Catalog,
    tenant: TenantId,
    all: BTreeMap<Securable, Acl>,
    /// The sequences of each table's columns.
    sequences: BTreeMap<TableId, Vec<TableId>>,
}

impl<'a> Lists<'a> {
    /// Returns the lists before any grant. A view and its tables go to its owner, if that could
    /// still alter it.
    fn of(catalog: &'a Catalog, tenant: &Tenant) -> Self {
        let own = Acl::new(SecurableKind::Database, FIRST_USER_ID);
        let mut all = BTreeMap::from([(Securable::Database(tenant.id), own)]);
        let mut sequences: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for schema in catalog.named_databases(tenant.id) {
            if schema.name == FIRST_DATABASE {
                all.insert(Securable::Schema(schema.id), Acl::of_public());
            } else if catalog.securables(schema).any(|one| matches!(one, Securable::Function(..))) {
                // Each member could call the functions of all databases.
                let mut acl = Acl::new(SecurableKind::Schema, FIRST_USER_ID);
                acl.add(AclItem::plain(PUBLIC_ROLE, FIRST_USER_ID, Privileges::USAGE));
                all.insert(Securable::Schema(schema.id), acl);
            }
            for object in catalog.securables(schema) {
                let Securable::Relation(id) = object else { continue };
                let (main, kind) = (catalog.owned_with(id), catalog.kind_of(object));
                if let (SecurableKind::Sequence, Some(table)) = (kind, main) {
                    sequences.entry(table).or_default().push(id);
                }
                let Some(view) = catalog.view_by_id(main.unwrap_or(id)) else { continue };
                let named = catalog.named_owner(Securable::Relation(view.id));
                if let Some(owner) = named.filter(|owner| *owner != FIRST_USER_ID) {
                    let stays = could_alter(catalog, tenant, owner, view);
                    all.insert(object, Acl::new(kind, if stays { owner } else { FIRST_USER_ID }));
                }
            }
        }
        Self { catalog, tenant: tenant.id, all, sequences }
    }

    fn add(&mut self, role: UserId, Grant { object, level }: Grant) {
        let object = match object {
            GrantObject::Database(id) => Securable::Schema(id),
            GrantObject::Table(id) => Securable::Relation(id),
        };
        // A grant can outlive its object.
        let catalog = self.catalog;
        let schema = catalog.schema_of(object);
        let Some(schema) = schema.filter(|_| catalog.tenant_of(object) == Some(self.tenant)) else {
            return;
        };
        // A default took no privilege, even if it drew from the sequence of another database.
        let tables = match object {
            Securable::Relation(id) => vec![id],
            _ => catalog.relations(schema).map(|table| table.id).collect(),
        };
        for id in tables.into_iter().flat_map(|table| catalog.sequences_of(table)) {
            let sequence = Securable::Relation(id);
            let is_covered =
                Securable::Schema(schema) == object && catalog.schema_of(sequence) == Some(schema);
            if level >= Level::Write && !is_covered {
                self.grant(sequence, role, Privileges::USAGE);
            }
        }
        let privileges = level.on(catalog.kind_of(object)) - catalog.never_granted_by_old(object);
        let acl = self.grant(object, role, privileges);
        let Securable::Relation(id) = object else { return };
        // It must not begin to lend the privileges of the first user.
        let view = catalog.view_by_id(id).filter(|view| !view.external && view.snapshot.is_none());
        if view.is_some() && catalog.named_owner(object) != Some(acl.owner) {
            acl.rows.view.invoker = Some(true);
        }
        self.grant(Securable::Schema(schema), role, Privileges::USAGE);
        for sequence in self.sequences.get(&id).cloned().unwrap_or_default() {
            self.grant(Securable::Relation(sequence), role, level.on(SecurableKind::Sequence));
        }
    }

    fn grant(&mut self, object: Securable, role: UserId, privileges: Privileges) -> &mut Acl {
        let acl = self.all.entry(object).or_insert_with(|| Acl::clone(&self.catalog.acl(object)));
        acl.add(AclItem::plain(role, acl.owner, privileges));
        acl
    }
}
