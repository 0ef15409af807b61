//! PostgreSQL's rules of owners, grants and roles, with three additions.
//!
//! - The list of a schema or a tenant may hold privileges for all its relations, also later ones.
//! - `ALTER` gives the rights of an owner, except to grant. `EXTEND` lets rows add tables and columns.
//! - The role `owner` has all objects of its tenant, and manages the roles that cannot log in.
//!
//! A need of a whole schema, such as that of a backup or a subscription, takes the privilege on each of its tables.

use std::sync::Arc;

use meta::{
    Acl, AclItem, Catalog, Instance, InstanceRole, PredefinedRole, Privileges, Securable,
    SecurableKind, Tenant, User,
};
use model::sqlstate::{INSUFFICIENT_PRIVILEGE, OBJECT_NOT_IN_PREREQUISITE_STATE};
use model::{DatabaseId, TableId, UserId};
use values::error::{Error, Result};

use super::{Identity, Need, Object, may_enter};

/// A role, with all whose privileges it has.
pub struct Actor<'a> {
    pub instance: Instance<'a>,
    pub id: UserId,
    /// Whether it administers the whole server.
    pub is_admin: bool,
    /// Whether it may do everything within the instance.
    pub is_superuser: bool,
    /// Itself first.
    pub(super) roles: Vec<UserId>,
}

/// Returns the error 42501.
pub fn denied(what: impl std::fmt::Display) -> Error {
    Error::new(INSUFFICIENT_PRIVILEGE, format!("permission denied {what}"))
}

/// Returns the grants that decide on an object. The tables with the expired windows of a view have
/// those of the view, whatever was granted on them.
pub fn effective_acl(catalog: &Catalog, object: Securable) -> Arc<Acl> {
    let own = catalog.acl(object);
    let Securable::Relation(id) = object else { return own };
    let view = catalog.table_by_id(id).and_then(|table| catalog.view_kept_in(table));
    let of_view = view.map(|view| catalog.acl(Securable::Relation(view.id)));
    // Only their names tie the two together, which must not open the table of another role.
    of_view.filter(|acl| acl.owner == own.owner).unwrap_or(own)
}

/// Returns a list as PostgreSQL's catalog shows it. A table or a sequence also has what is granted on
/// all relations of its schema. A view does not: restored from a dump, that would lend its owner's rights.
pub fn shown_acl(catalog: &Catalog, object: Securable) -> Acl {
    let (own, kind) = (effective_acl(catalog, object), catalog.kind_of(object));
    let table = if let Securable::Relation(id) = object { catalog.table_by_id(id) } else { None };
    let lists = table.into_iter().flat_map(|table| catalog.lists_over(table.database));
    let shared = lists
        .flat_map(|acl| &acl.items)
        .map(|item| AclItem::plain(item.grantee, own.owner, on_relation(item.privileges, kind)));
    let mut shown = Acl { items: Vec::new(), ..Acl::clone(&own) };
    for item in own.items.iter().copied().chain(shared) {
        let (privileges, options) = (item.privileges & kind.all(), item.options & kind.all());
        shown.add(AclItem { privileges, options, ..item });
    }
    shown
}

/// Returns what the privileges on a schema or a tenant give on one of its objects.
fn on_relation(privileges: Privileges, kind: SecurableKind) -> Privileges {
    let (shared, alter) = (privileges.on_relations(), privileges & Privileges::ALTER);
    match kind {
        SecurableKind::Table => shared,
        SecurableKind::Sequence => shared.on_sequences() | alter,
        _ if alter.is_empty() => Privileges::NONE,
        _ => kind.all() | alter,
    }
}

/// Returns the first database of the instance that a role belongs to. Administrators belong to none,
/// and neither do the users that only tenants without separate databases have let in.
pub fn instance_of_role<'a>(catalog: &'a Catalog, user: &User) -> Option<&'a Arc<Tenant>> {
    let has_it =
        |tenant: &&Arc<Tenant>| catalog.instance(tenant.id).is_some_and(|it| keeps(it, user));
    catalog.tenants_naming(user.id).find(has_it).filter(|_| !user.admin)
}

fn keeps(instance: Instance<'_>, user: &User) -> bool {
    let role = instance.roles.get(&user.id);
    role.is_some_and(|role| role.creator.is_some() || instance.tenant.has_separate_databases())
}

impl<'a> Actor<'a> {
    pub fn of(instance: Instance<'a>, id: UserId) -> Self {
        let is_admin = instance.catalog.user_by_id(id).is_some_and(|user| user.admin);
        Self {
            instance,
            id,
            is_admin,
            is_superuser: instance.is_superuser(id),
            roles: instance.inherited(id),
        }
    }

    /// Returns the present role of a session, unless its tenant was dropped.
    pub fn acting(catalog: &'a Catalog, who: Identity) -> Option<Self> {
        Some(Self::of(catalog.instance(who.tenant)?, who.user))
    }

    pub(super) fn check(&self, who: Identity, need: Need) -> Result<()> {
        let database = Securable::Database(who.tenant);
        let enter = |schema| match who.is_view {
            true => Ok(()),
            false => self.check_holds(Securable::Schema(schema), Privileges::USAGE),
        };
        let on_table = |object: Object, wanted: Privileges| match object.table {
            Some(id)
                if who.target == Some(id)
                    && (Privileges::SELECT | Privileges::WRITE).contains(wanted) =>
            {
                Ok(())
            }
            Some(id) => enter(object.database).and_then(|()| match need {
                Need::Columns(..) => self.check_any_column(id, wanted),
                Need::Filtered(..) => self.check_holds(Securable::Relation(id), wanted),
                _ => self.check_all_rows(who, id, wanted),
            }),
            // The rows are about to create their table.
            None => {
                let schema = Securable::Schema(object.database);
                let may_extend = self.held(schema).contains(Privileges::EXTEND | wanted);
                let create = if may_extend { Privileges::NONE } else { Privileges::CREATE };
                self.check_holds(schema, Privileges::USAGE | create)
            }
        };
        match need {
            Need::Administer => Err(denied("to administer the server")),
            // Temporary functions have no owners.
            Need::See | Need::Own(_, Securable::Function(DatabaseId::TEMPORARY, _)) => Ok(()),
            Need::Govern => self.check_owns(database),
            Need::Extend => self.check_holds(database, Privileges::CREATE),
            Need::Create(schema) => self.check_holds(Securable::Schema(schema), Privileges::CREATE),
            Need::Own(_, schema @ Securable::Schema(_)) => self.check_owns(schema),
            Need::Own(schema, object) => enter(schema).and_then(|()| self.check_owns(object)),
            Need::Define(Object { database, table: Some(id) }) => {
                self.check(who, Need::Own(database, Securable::Relation(id)))
            }
            Need::Define(Object { database, table: None }) => {
                self.check_owns(Securable::Schema(database))?;
                self.check_all_tables(who, database, Privileges::SELECT | Privileges::WRITE)
            }
            Need::Read(Object { database, table: None }) => enter(database)
                .and_then(|()| self.check_all_tables(who, database, Privileges::SELECT)),
            Need::Read(object) => on_table(object, Privileges::SELECT),
            Need::Write(object) => on_table(object, Privileges::WRITE),
            Need::Hold(object, wanted)
            | Need::Filtered(object, wanted)
            | Need::Columns(object, wanted) => on_table(object, wanted),
            Need::Use(object, any_of) if self.held(object).intersects(any_of) => Ok(()),
            Need::Use(object, any_of) => Err(self.lacks(object, any_of, " or ")),
        }
    }

    /// Returns whether it is a superuser, or has the role `owner`.
    pub fn governs(&self) -> bool {
        self.inherits(PredefinedRole::Owner.id())
    }

    /// Returns whether it may name users of the server who are no members of the tenant, and let
    /// them in. A tenant with separate databases knows only its own roles.
    pub fn admits_guests(&self) -> bool {
        self.governs() && !self.instance.tenant.has_separate_databases()
    }

    /// Returns its privileges on an object.
    pub fn held(&self, object: Securable) -> Privileges {
        self.held_itself(object) | self.held_on_all(object)
    }

    /// Returns those of its privileges on a view that lend it nothing, because they hold for a whole
    /// schema or tenant. The view may read other schemas.
    pub fn held_without_loan(&self, view: TableId) -> Privileges {
        let object = Securable::Relation(view);
        self.held_on_all(object) - self.held_itself(object)
    }

    fn held_itself(&self, object: Securable) -> Privileges {
        let catalog = self.instance.catalog;
        let implied = [
            (PredefinedRole::ReadAllData, Privileges::SELECT),
            (PredefinedRole::WriteAllData, Privileges::WRITE),
        ];
        let implied = implied.into_iter().filter(|(role, _)| self.roles.contains(&role.id())).map(
            |(_, on_rows)| match object {
                Securable::Relation(_) => on_rows,
                Securable::Schema(_) => Privileges::USAGE,
                _ => Privileges::NONE,
            },
        );
        if self.governs() || object == Securable::Schema(DatabaseId::TEMPORARY) {
            catalog.kind_of(object).all()
        } else {
            effective_acl(catalog, object).held_by(&self.roles) | implied.collect()
        }
    }

    /// Returns its privileges on an object by the lists of the schema and the tenant.
    fn held_on_all(&self, object: Securable) -> Privileges {
        let catalog = self.instance.catalog;
        let Securable::Schema(id) = object else {
            let lists = catalog.schema_of(object).into_iter().flat_map(|id| catalog.lists_over(id));
            let all = lists.map(|acl| acl.held_by(&self.roles)).collect();
            return on_relation(all, catalog.kind_of(object));
        };
        let held_on = |object| catalog.acl(object).held_by(&self.roles);
        let of_tenant = held_on(Securable::Database(self.instance.tenant.id)).on_relations();
        let usage = if of_tenant.is_empty() { Privileges::NONE } else { Privileges::USAGE };
        // A grant on a database covers its retention policies.
        let parent = catalog.database_by_id(id).and_then(|own| catalog.parent_database(own));
        of_tenant | usage | parent.map_or(Privileges::NONE, |it| held_on(Securable::Schema(it.id)))
    }

    /// Returns the privileges on an object that it may grant.
    pub fn grantable(&self, object: Securable) -> Privileges {
        let all = self.instance.catalog.kind_of(object).all();
        if self.governs() {
            all
        } else {
            self.instance.catalog.acl(object).grantable_by(&self.roles, all)
        }
    }

    /// Returns in whose name it grants or revokes some privileges, and those of them that it can.
    ///
    /// # Errors
    /// 42501 if it has no privilege at all on the object.
    pub fn grantor(&self, object: Securable, wanted: Privileges) -> Result<(UserId, Privileges)> {
        let acl = self.instance.catalog.acl(object);
        if self.governs() {
            return Ok((acl.owner, wanted));
        }
        let candidates =
            self.roles.iter().rev().map(|role| (*role, acl.grantable_by(&[*role], wanted)));
        let best = candidates.max_by_key(|(_, options)| options.each().count());
        best.filter(|(_, options)| !(options.is_empty() && self.held(object).is_empty()))
            .ok_or_else(|| self.lacks(object, wanted, " and "))
    }

    /// Returns whether it has the privileges of a role.
    pub fn inherits(&self, role: UserId) -> bool {
        self.is_superuser || self.roles.contains(&role)
    }

    /// Returns whether it may become a role by SET ROLE.
    pub fn is_member(&self, role: UserId) -> bool {
        self.rules_over(role)
            || role == PredefinedRole::Member.id()
            || self.instance.memberships(self.id).contains(&role)
    }

    /// Returns whether it has an attribute. Those are not inherited.
    pub fn has(&self, attribute: fn(&InstanceRole) -> bool) -> bool {
        self.is_superuser || self.instance.roles.get(&self.id).is_some_and(attribute)
    }

    /// Returns whether it may grant and revoke a role: it has created that, or has the admin option.
    pub fn administers(&self, role: UserId) -> bool {
        let roles = self.instance.roles;
        let has_option = |own: &UserId| {
            roles.get(&role).is_some_and(|one| one.creator == Some(*own))
                || roles.get(own).is_some_and(|one| one.member_of.get(&role) == Some(&true))
        };
        self.rules_over(role)
            || (!self.instance.is_superuser(role) && self.roles.iter().any(has_option))
    }

    /// Refuses to alter or drop a role. Its password must not be a way into another tenant.
    pub fn check_manages(&self, role: &User, verb: &str) -> Result<()> {
        let is_created = self.instance.roles.get(&role.id).is_some_and(|one| one.creator.is_some());
        let may = self.is_superuser
            || (self.has(|own| own.creates_roles) && self.administers(role.id) && is_created);
        if self.is_admin || (may && self.is_local(role)) || self.governs_role(role.id) {
            return Ok(());
        }
        Err(denied(format_args!("to {verb} role \"{}\"", role.name)).hint(
            "this takes CREATEROLE and the ADMIN option on a role that belongs to no other tenant",
        ))
    }

    /// Returns whether a role belongs to the instance, and can enter no tenant outside of it.
    pub fn is_local(&self, role: &User) -> bool {
        let Instance { catalog, tenant, .. } = self.instance;
        !role.admin
            && keeps(self.instance, role)
            && catalog
                .tenants_of(role)
                .all(|other| other.first() == tenant.first() || !may_enter(catalog, role, other))
    }

    /// Returns whether it has the rights of an object's owner. `ALTER` does not give those on a
    /// relation with row-level security, because its DDL reads and rewrites hidden rows.
    pub fn owns(&self, object: Securable) -> bool {
        self.controls(object)
            || (self.held(object).contains(Privileges::ALTER)
                && !effective_acl(self.instance.catalog, object).rows.is_enabled)
    }

    /// Returns whether it also decides who may use the object.
    fn controls(&self, object: Securable) -> bool {
        self.governs() || self.inherits(self.instance.catalog.acl(object).owner)
    }

    /// Refuses an object on which it lacks the rights of the owner.
    pub fn check_owns(&self, object: Securable) -> Result<()> {
        self.owns(object).then_some(()).ok_or_else(|| self.is_no_owner(object))
    }

    /// Refuses an object whose users it may not choose. `ALTER` is not enough for that.
    pub fn check_controls(&self, object: Securable) -> Result<()> {
        self.controls(object).then_some(()).ok_or_else(|| self.is_no_owner(object))
    }

    fn is_no_owner(&self, object: Securable) -> Error {
        let name = self.instance.catalog.describe_securable(object);
        Error::new(INSUFFICIENT_PRIVILEGE, format!("must be owner of {name}"))
    }

    /// Returns whether a role is `owner`, `member`, or one that `owner` manages: it cannot log in,
    /// and leads to no attribute such as SUPERUSER.
    pub fn governs_role(&self, role: UserId) -> bool {
        let Instance { catalog, roles, .. } = self.instance;
        let is_plain = |id: &UserId| {
            let has_attribute = |own: &InstanceRole| {
                own.creates_roles || own.creates_databases || own.bypasses_policies
            };
            !self.instance.is_superuser(*id)
                && !roles.get(id).is_some_and(has_attribute)
                && !catalog.user_by_id(*id).is_some_and(|user| user.replication)
        };
        let is_scoped =
            |user: &Arc<User>| user.scope.is_some() || PredefinedRole::of(role).is_some();
        self.roles.contains(&PredefinedRole::Owner.id())
            && catalog.user_by_id(role).is_some_and(is_scoped)
            && self.instance.memberships(role).iter().all(is_plain)
    }

    /// Refuses to give anything to a role that it cannot become.
    pub fn check_member(&self, role: UserId) -> Result<()> {
        if self.is_member(role) {
            return Ok(());
        }
        let name = self.instance.catalog.role_name(role).unwrap_or_default();
        Err(Error::new(INSUFFICIENT_PRIVILEGE, format!("must be able to SET ROLE \"{name}\"")))
    }

    /// Refuses an object on which it lacks one of some privileges.
    pub fn check_holds(&self, object: Securable, wanted: Privileges) -> Result<()> {
        let missing = wanted - self.held(object);
        if missing.is_empty() { Ok(()) } else { Err(self.lacks(object, missing, " and ")) }
    }

    /// Refuses a client's new session.
    pub fn check_connects(&self) -> Result<()> {
        let Instance { tenant, mode, .. } = self.instance;
        if mode.is_closed {
            let message =
                format!("database \"{}\" is not currently accepting connections", tenant.name);
            return Err(Error::new(OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        self.check_holds(Securable::Database(tenant.id), Privileges::CONNECT)
    }

    /// Returns whether a session is in its instance, and that of one of its roles unless it has `for_all`.
    pub(super) fn reaches(&self, other: Identity, for_all: PredefinedRole) -> bool {
        self.instance.catalog.quota_id(other.tenant) == self.instance.tenant.first()
            && (self.inherits(other.user) || self.inherits(for_all.id()))
    }

    /// A superuser has power over the roles of its instance, except for the server's administrators.
    fn rules_over(&self, role: UserId) -> bool {
        let is_plain = |user: &User| !user.admin && self.instance.has(user);
        self.is_admin
            || self.governs_role(role)
            || (self.is_superuser
                && self.instance.catalog.user_by_id(role).is_none_or(|user| is_plain(user)))
    }

    fn check_all_tables(
        &self,
        who: Identity,
        schema: DatabaseId,
        wanted: Privileges,
    ) -> Result<()> {
        let mut tables = self
            .instance
            .catalog
            .relations(schema)
            .filter(|one| one.sequence().is_none())
            .peekable();
        // Its schedules and sources are not open to all just because it has no table yet.
        let object = Securable::Schema(schema);
        let reads_all = self.owns(object) || self.inherits(PredefinedRole::ReadAllData.id());
        if tables.peek().is_none() && !reads_all {
            return self.check_holds(object, wanted);
        }
        tables.try_for_each(|table| self.check_all_rows(who, table.id, wanted))
    }

    pub(super) fn lacks(&self, object: Securable, wanted: Privileges, between: &str) -> Error {
        let names: Vec<_> = wanted.each().map(|(.., name)| name).collect();
        denied(format_args!("for {}", self.instance.catalog.describe_securable(object)))
            .hint(format!("this takes {} on it", names.join(between)))
    }
}

/// Returns whether another role than the owner may change a table. Its defaults, checks and triggers
/// must then not run as the owner.
pub fn is_altered_by_others(catalog: &Catalog, table: TableId) -> bool {
    let object = Securable::Relation(table);
    let (own, schema) = (catalog.acl(object), catalog.schema_of(object));
    let mut lists = schema.into_iter().flat_map(|id| catalog.lists_over(id)).chain([&own]);
    let instance = catalog.tenant_of(object).and_then(|tenant| catalog.instance(tenant));
    let has_owners = |it: Instance<'_>| {
        it.roles.values().any(|role| role.member_of.contains_key(&PredefinedRole::Owner.id()))
    };
    lists.any(|acl| acl.items.iter().any(|item| item.privileges.contains(Privileges::ALTER)))
        || instance.is_some_and(|it| it.is_superuser(own.owner) && has_owners(it))
}
