//! The users of a dump, with their verifiers and the hashes of their tokens.
//!
//! Invariant: the dump of some tenants has no administrator, and credentials only of their members.

use std::collections::{BTreeMap, BTreeSet};

use meta::{Catalog, FIRST_USER, FIRST_USER_ID, PredefinedRole, Securable, Tenant, User};
use model::UserId;
use values::quoting;

use crate::ddl::api_tokens;

/// The users that a dump creates.
pub(super) struct DumpedUsers<'a> {
    catalog: &'a Catalog,
    /// Whether the dump is of named tenants.
    is_partial: bool,
    /// In the order of their creation, which a restore keeps.
    users: BTreeMap<UserId, &'a User>,
    /// Those whose credentials are left out. They exist only to own something.
    locked: BTreeSet<UserId>,
    /// Those that a dumped instance has created, and creates again.
    instance_roles: BTreeSet<UserId>,
}

impl<'a> DumpedUsers<'a> {
    /// Finds the users of some tenants. If those are the whole cluster, it takes all users.
    pub(super) fn new(catalog: &'a Catalog, tenants: &[&Tenant], is_whole: bool) -> Self {
        let is_partial = !is_whole;
        let instances = || tenants.iter().filter_map(|one| catalog.instance(one.id));
        let roles: BTreeSet<UserId> =
            instances().flat_map(|one| one.roles.keys()).copied().collect();
        let owners: BTreeSet<UserId> =
            tenants.iter().flat_map(|one| owners_in(catalog, one)).collect();
        let is_dumped = |user: &&User| {
            !is_partial || (!user.admin && (roles.contains(&user.id) || owners.contains(&user.id)))
        };
        let users: BTreeMap<_, _> =
            (catalog.users_and_roles().map(AsRef::as_ref).filter(is_dumped))
                .map(|user| (user.id, user))
                .collect();
        // Only an instance can say that a user may not log in.
        let is_locked = |user: &&&User| {
            (is_partial && !roles.contains(&user.id))
                || (has_login_limits(user) && !roles.contains(&user.id))
        };
        let locked = users.values().filter(is_locked).map(|user| user.id).collect();
        let created = instances().flat_map(|one| one.roles).filter(|(_, it)| it.creator.is_some());
        let instance_roles = created.map(|(id, _)| *id).collect();
        Self { catalog, is_partial, users, locked, instance_roles }
    }

    /// Returns whether the dump is of the whole cluster.
    pub(super) fn is_whole(&self) -> bool {
        !self.is_partial
    }

    /// Returns the users that the dump has.
    pub(super) fn all(&self) -> impl Iterator<Item = &'a User> {
        self.users.values().copied()
    }

    /// Returns the quoted name of a user or a predefined role that exists after the restore.
    pub(super) fn name(&self, id: UserId) -> Option<String> {
        let name = self.catalog.role_name(id)?;
        let is_left_out = PredefinedRole::of(id).is_none() && !self.users.contains_key(&id);
        (id == FIRST_USER_ID || !is_left_out).then(|| quoting::name(name))
    }

    /// Returns the user that gets what another owns. `None` stands for the administrator who restores.
    pub(super) fn heir(&self, owner: UserId) -> Option<&'a User> {
        let owner = self.catalog.user_by_id(owner)?;
        (owner.name != FIRST_USER && !(self.is_partial && owner.admin)).then_some(owner.as_ref())
    }

    /// Returns whether a user is created by CREATE ROLE in its instance.
    pub(super) fn is_instance_role(&self, user: UserId) -> bool {
        self.instance_roles.contains(&user)
    }

    /// Returns the statements that create the users which belong to no instance.
    pub(super) fn creations(&self) -> Vec<String> {
        let own = self.all().filter(|user| !self.is_instance_role(user.id));
        let line = |user: &User| {
            format!(
                "CREATE USER IF NOT EXISTS {} WITH {}",
                quoting::name(&user.name),
                self.options(user)
            )
        };
        own.map(line).collect()
    }

    /// Returns the statements that follow once all users exist.
    pub(super) fn credentials(&self) -> Vec<String> {
        let roles =
            self.all().filter(|user| self.is_instance_role(user.id) && user.scope.is_none());
        let line = |user: &User| {
            format!("ALTER USER {} SET {}", quoting::name(&user.name), self.options(user))
        };
        let tokens = self.all().filter(|user| !self.locked.contains(&user.id));
        roles.map(line).chain(tokens.flat_map(api_tokens::dump_lines)).collect()
    }

    /// Returns the statement for the comment and the credentials of a role that is named within its instance.
    pub(super) fn options_of_scoped(&self, role: &User) -> Option<String> {
        let User { id, name, scope, no_login, .. } = role.clone();
        let is_plain = *role == User { id, name, scope, no_login, ..User::default() };
        let line =
            || format!("ALTER ROLE {} SET {}", quoting::name(&role.name), self.options(role));
        (scope.is_some() && !is_plain).then(line)
    }

    /// Returns the quoted names of the users that have left a tenant, which still names them.
    pub(super) fn former_members(&self, tenant: &Tenant) -> Vec<String> {
        let Some(instance) = self.catalog.instance(tenant.id) else { return Vec::new() };
        let named =
            owners_in(self.catalog, tenant).into_iter().filter_map(|id| self.users.get(&id));
        named.filter(|user| !instance.has(user)).map(|user| quoting::name(&user.name)).collect()
    }

    fn options(&self, user: &User) -> String {
        if self.locked.contains(&user.id) {
            // It has no token, and unlike a user without a password it is trusted nowhere.
            return "login = 'token'".to_owned();
        }
        let text = |name: &str, value: &str| format!("{name} = {}", quoting::text(value));
        let verifier = user.verifier.as_deref().filter(|verifier| !verifier.is_empty());
        let all = [
            verifier.map(|verifier| text("hash_password", verifier)),
            user.rsa_public_key.as_deref().map(|key| text("rsa_public_key", key)),
            user.replication.then(|| "replication = true".to_owned()),
            (!user.login.is_password()).then(|| text("login", user.login.name())),
            Some(format!("granted_admin = {}", user.admin)),
            Some(format!("must_change_password = {}", user.must_change_password)),
            Some(text("comment", &user.comment)),
        ];
        all.into_iter().flatten().collect::<Vec<_>>().join(", ")
    }
}

/// Returns whether a user has `NOLOGIN`, `VALID UNTIL` or `PASSWORD NULL`.
pub(super) fn has_login_limits(user: &User) -> bool {
    user.no_login || user.valid_until_us.is_some() || user.verifier.as_deref() == Some("")
}

/// Returns the roles that own something in a tenant, or have a grant there. They may have left it.
fn owners_in(catalog: &Catalog, tenant: &Tenant) -> BTreeSet<UserId> {
    let objects = catalog.databases(tenant.id).flat_map(|one| catalog.securables(one));
    let lists = objects.chain([Securable::Database(tenant.id)]).map(|one| catalog.acl(one));
    let listed = lists.flat_map(|acl| Vec::from_iter(acl.roles()));
    let schedules = catalog.schedules_of(tenant.id).map(|one| one.definition.owner);
    let publications = tenant.publications.values().map(|one| one.owner);
    listed.chain(schedules).chain(publications).collect()
}
