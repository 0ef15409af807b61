//! How the users of the server enter a tenant, and leave it.

use std::sync::Arc;

use meta::{Catalog, Command, PredefinedRole, RoleChange, Securable, User, UserChange};
use model::sqlstate::UNDEFINED_OBJECT;
use model::{TenantId, UserId};
use runtime::access::Need;
use runtime::access::postgres::{denied, instance_of_role};
use session::Session;
use sql::statement::TenantAction;
use sql::statement::postgres::{RoleGrant, RoleName};
use values::error::{Error, Result};

use super::{Draft, no_role};
use crate::ddl::user_id;
use crate::output::Output;

/// Runs `ALTER TENANT … ADD USER`, `SET USER` or `REMOVE USER`. The caller checks who governs the tenant.
pub(crate) async fn change_member(
    session: &Arc<Session>,
    tenant: TenantId,
    action: &TenantAction,
) -> Result<Output> {
    super::store_conversion(session).await;
    let catalog = session.catalog();
    let mut draft = Draft::within(session, &catalog, tenant)?;
    if !draft.actor.admits_guests() {
        session.check(Need::Administer)?;
    }
    match action {
        TenantAction::AddUser { user, role, replaces_roles } => {
            let user = catalog.user_by_id(user_id(session, user)?).ok_or_else(|| no_role(user))?;
            draft.add_member(user, role, *replaces_roles)?;
        }
        TenantAction::RemoveUser(user) => draft.remove_member(user_id(session, user)?)?,
        _ => return Err(Error::internal("a member was expected")),
    }
    draft.submit().await.map(|()| Output::Done("ALTER TENANT"))
}

impl<'a> Draft<'a> {
    fn add_member(&mut self, user: &User, name: &str, replaces_roles: bool) -> Result<()> {
        let instance = self.actor.instance;
        if ["owner", "member"].contains(&name) && instance.predefined_named(name).is_none() {
            self.change_role(user.id, RoleChange::Admit);
            if name == "owner" {
                self.change_owner(Securable::Database(self.tenant), user.id);
            }
            return Ok(());
        }
        let role = self.granted_role(&RoleName::Named(name.to_owned()))?;
        // An old dump may have a role with the name of a member.
        if let Some(namesake) = self.catalog.scoped_role(instance.tenant.first(), &user.name)
            && self.session.restores_old_dump()
        {
            let comment = UserChange::Comment(format!("{}{}", meta::RENAMED_ROLE, user.name));
            let changes = [UserChange::Rename(instance.free_name(&user.name)), comment];
            self.commands
                .extend(changes.map(|change| Command::AlterUser { user: namesake.id, change }));
        }
        self.let_in(user)?;
        let held = instance.roles.get(&user.id).into_iter().flat_map(|own| own.member_of.keys());
        for other in held.filter(|other| replaces_roles && **other != role) {
            self.grant_role(*other, user, &RoleGrant { revoke: true, ..RoleGrant::default() })?;
        }
        self.grant_role(role, user, &RoleGrant::default())
    }

    /// Takes a user out of the instance. What it owns stays, and so do the grants to it.
    pub(super) fn remove_member(&mut self, user: UserId) -> Result<()> {
        let name = self.catalog.role_name(user).unwrap_or_default();
        if !self.actor.instance.roles.contains_key(&user) {
            return Err(Error::new(UNDEFINED_OBJECT, format!("member \"{name}\" does not exist")));
        }
        self.change_role(user, RoleChange::Remove);
        Ok(())
    }

    /// Finds a role that gets a privilege, another role or an object. Who governs the tenant may
    /// name a guest, who enters it by that.
    pub(super) fn grantee(&mut self, role: &RoleName) -> Result<UserId> {
        match self.guest(role) {
            Some(user) => self.let_in(user).map(|()| user.id),
            None => self.role(role),
        }
    }

    /// Finds a role that loses a privilege or another role. It may have left the tenant.
    pub(super) fn former_grantee(&self, role: &RoleName) -> Result<UserId> {
        self.guest(role).map_or_else(|| self.role(role), |user| Ok(user.id))
    }

    /// Finds a role that gets a database or a privilege on one. An administrator may name another user, who joins the instance.
    pub(super) fn admitted(&mut self, role: &RoleName) -> Result<UserId> {
        match self.outsider(role).filter(|_| self.actor.is_admin && !self.actor.admits_guests()) {
            Some(user) => {
                check_is_of_no_instance(self.catalog, user.id)?;
                self.let_in(user).map(|()| user.id)
            }
            None => self.grantee(role),
        }
    }

    /// Returns a user who is no member of the tenant, but whom the current role may name in it.
    pub(super) fn guest(&self, role: &RoleName) -> Option<&'a Arc<User>> {
        self.outsider(role).filter(|_| self.actor.admits_guests())
    }

    /// Returns the user of a name, if that is of no role of the instance.
    fn outsider(&self, role: &RoleName) -> Option<&'a Arc<User>> {
        let (name, instance) = (role.written()?, self.actor.instance);
        let is_role = instance.role_named(name).is_some_and(|id| PredefinedRole::of(id).is_none());
        let user = self.catalog.user(name).filter(|user| !instance.has(user));
        user.filter(|_| !is_role || matches!(role, RoleName::User(_)))
    }

    /// Lets a user in. Only an administrator may choose the role of another instance, which could
    /// then no longer alter or drop it.
    fn let_in(&mut self, user: &User) -> Result<()> {
        if self.actor.instance.roles.contains_key(&user.id) {
            return Ok(());
        }
        if instance_of_role(self.catalog, user).is_some() && !self.actor.is_admin {
            let what = format!("to add \"{}\", which is a role of another tenant", user.name);
            return Err(denied(what)
                .hint("choose another user, or ask an administrator for ALTER TENANT … ADD USER"));
        }
        self.change_role(user.id, RoleChange::Admit);
        Ok(())
    }

    /// Refuses to give the user of other tenants an attribute or a setting, by which it would enter this one.
    pub(super) fn check_may_enter_unasked(&self, user: &User) -> Result<()> {
        let is_new = self.catalog.tenants_of(user).next().is_none();
        if is_new || self.actor.instance.has(user) {
            return Ok(());
        }
        let message = format!("user \"{}\" is no member of this tenant", user.name);
        Err(Error::new(UNDEFINED_OBJECT, message)
            .hint("each tenant has its own attributes and settings of a user: connect to that one"))
    }
}

/// Refuses the role of another instance. A script whose CREATE ROLE has failed would give it a customer's data.
pub(super) fn check_is_of_no_instance(catalog: &Catalog, user: UserId) -> Result<()> {
    let Some(role) = catalog.user_by_id(user) else { return Ok(()) };
    let Some(other) = instance_of_role(catalog, role) else { return Ok(()) };
    let message =
        format!("role \"{}\" belongs to the instance of database \"{}\"", role.name, other.name);
    Err(Error::new(UNDEFINED_OBJECT, message).hint(
        "connect to that database, choose another role, or share this one by ALTER TENANT … ADD USER",
    ))
}
