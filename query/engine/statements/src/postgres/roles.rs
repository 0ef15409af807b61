//! CREATE, ALTER and DROP ROLE, and the grants of roles. CREATEROLE has the reach that PostgreSQL 16 gives it.

use std::sync::Arc;

use meta::{
    Command, Formats, InstanceCommand, NewUser, PredefinedRole, RoleChange, User, UserChange,
};
use model::UserId;
use model::sqlstate::{
    DEPENDENT_OBJECTS_STILL_EXIST, DUPLICATE_OBJECT, INVALID_DATETIME_FORMAT,
    INVALID_GRANT_OPERATION, OBJECT_IN_USE, RESERVED_NAME, WARNING,
};
use runtime::access::postgres::denied;
use session::state::notice::Notice;
use sql::statement::postgres::{RoleGrant, RoleName, RoleOptions};
use values::error::{Error, Result};
use values::time_zone::{parse_any_date, parse_zoned_timestamp};

use super::{Draft, credentials};
use crate::ddl::{check_removed_setting, restore};

impl<'a> Draft<'a> {
    pub(super) async fn create_role(
        &mut self,
        name: &str,
        if_not_exists: bool,
        options: &RoleOptions,
        grants: &[RoleGrant],
    ) -> Result<()> {
        let is_scoped = self.is_scoped(options);
        if !(self.actor.has(|own| own.creates_roles) || (is_scoped && self.actor.governs())) {
            return Err(denied("to create role").hint("this takes CREATEROLE"));
        }
        self.check_may_give(options, true)?;
        // Where it can be named as a guest, a new user enters only with its first grant.
        if !is_scoped && self.actor.is_admin && self.actor.admits_guests() {
            return Box::pin(self.create_user(name, if_not_exists, options, grants)).await;
        }
        // The script of `pg_dumpall` creates the administrators that every server begins with.
        let is_dumped = |id| {
            self.actor.is_superuser
                && options.count == 0
                && !self.session.restores_ddl()
                && [self.actor.id, meta::FIRST_USER_ID].contains(&id)
        };
        // Our own dump goes on to set the password, which must not be that of an administrator here.
        let is_same = |id| {
            let own = self.actor.instance.roles.get(&id);
            !self.session.restores_ddl() || own.is_some_and(|role| role.creator.is_some())
        };
        let is_skipped = |id| (if_not_exists && is_same(id)) || is_dumped(id);
        if self.actor.instance.role_named(name).is_some_and(is_skipped) {
            self.skip("role", name, "already exists");
            return Ok(());
        }
        self.check_new_name(name, is_scoped)?;
        // A superuser that becomes a plain role keeps no power over the roles that it has created.
        let creator = if self.actor.governs() { meta::FIRST_USER_ID } else { self.actor.id };
        self.commands.push(Command::Instance(InstanceCommand::CreateRole {
            tenant: self.tenant,
            name: name.to_owned(),
            creator,
            is_scoped,
        }));
        self.finish_role(&RoleName::Named(name.to_owned()), options, grants).await
    }

    /// Returns whether a new role is named within the instance.
    fn is_scoped(&self, options: &RoleOptions) -> bool {
        // The dumps of 0.5.0 give such a role its password from another tenant.
        let is_of_old_dump = self.session.restores_ddl() && options.count == 0;
        let may_log_in = options.is_user || options.logs_in == Some(true);
        !(may_log_in || options.user.admin == Some(true) || is_of_old_dump)
            && self.catalog.uses_formats(Formats::TENANT_ROLES)
    }

    /// Creates a user of the server, which has entered no tenant yet.
    async fn create_user(
        &mut self,
        name: &str,
        if_not_exists: bool,
        options: &RoleOptions,
        grants: &[RoleGrant],
    ) -> Result<()> {
        if let Some(user) = self.catalog.user(name).filter(|_| if_not_exists) {
            restore::check_same_user(self.session, user, &options.user)?;
            self.skip("user", name, "already exists");
            return Ok(());
        }
        if self.catalog.user(name).is_some() {
            return Err(Error::new(DUPLICATE_OBJECT, format!("role \"{name}\" already exists")));
        }
        // A dump creates the users of all tenants in the first one.
        if !self.session.restores_ddl() {
            self.check_new_name(name, false)?;
        }
        let new = NewUser { name: name.to_owned(), no_login: true, ..NewUser::default() };
        self.commands.push(Command::CreateUser(new));
        self.finish_role(&RoleName::User(name.to_owned()), options, grants).await
    }

    /// Submits the creation of a role, and then gives it its options and its members.
    async fn finish_role(
        &mut self,
        role: &RoleName,
        options: &RoleOptions,
        grants: &[RoleGrant],
    ) -> Result<()> {
        self.submit().await?;
        let catalog = self.session.catalog();
        let mut after = Draft::new(self.session, &catalog)?;
        after.set_options(after.user(role)?, options)?;
        grants.iter().try_for_each(|grant| after.grant_roles(grant))?;
        after.submit().await
    }

    pub(super) fn alter_role(&mut self, role: &RoleName, options: &RoleOptions) -> Result<()> {
        let user = self.user(role)?;
        // Not after SET ROLE: the password of that role may open other tenants too.
        if !(options.are_personal()
            && user.id == self.actor.id
            && user.id == self.session.system.identity.user
            && !(user.admin && self.session.identity().is_confined))
        {
            self.actor.check_manages(user, "alter")?;
            self.check_may_give(options, false)?;
        }
        if options.logs_in == Some(true) && user.scope.is_some() {
            self.check_is_no_user(&user.name)?;
        }
        self.set_options(user, options)
    }

    pub(super) fn rename_role(&mut self, role: &RoleName, name: &str) -> Result<()> {
        let user = self.user(role)?;
        if self.is_in_use(user.id) {
            return Err(Error::unsupported("renaming the current user"));
        }
        self.actor.check_manages(user, "rename")?;
        self.check_new_name(name, user.scope.is_some())?;
        self.commands.push(Command::AlterUser {
            user: user.id,
            change: UserChange::Rename(name.to_owned()),
        });
        Ok(())
    }

    pub(super) fn drop_role(&mut self, role: &RoleName, if_exists: bool) -> Result<()> {
        let (name, found) = (role.written().unwrap_or_default(), self.user(role));
        let is_login = matches!(role, RoleName::User(_)) && found.is_err();
        if !(self.actor.has(|own| own.creates_roles) || (self.actor.governs() && !is_login)) {
            return Err(denied("to drop role").hint("this takes CREATEROLE"));
        }
        if if_exists && found.as_ref().is_err_and(|error| error.sqlstate != RESERVED_NAME) {
            self.skip("role", name, "does not exist");
            return Ok(());
        }
        let user = found?;
        if self.is_in_use(user.id) {
            return Err(Error::new(OBJECT_IN_USE, "current user cannot be dropped"));
        }
        self.actor.check_manages(user, "drop")?;
        if let Some(dependent) = self.catalog.dependent_of_role(user.id) {
            let message =
                format!("role \"{name}\" cannot be dropped because some objects depend on it");
            return Err(Error::new(DEPENDENT_OBJECTS_STILL_EXIST, message)
                .detail(dependent)
                .hint("run REASSIGN OWNED and DROP OWNED in that database"));
        }
        self.commands.push(Command::DropUser { user: user.id });
        Ok(())
    }

    pub(super) fn grant_roles(&mut self, grant: &RoleGrant) -> Result<()> {
        let mut members = Vec::new();
        for member in &grant.members {
            let id =
                if grant.revoke { self.former_grantee(member)? } else { self.grantee(member)? };
            members.push(self.user_of(id)?);
        }
        for role in &grant.roles {
            let role = self.granted_role(role)?;
            members.iter().try_for_each(|member| self.grant_role(role, member, grant))?;
        }
        Ok(())
    }

    /// Finds a role that is granted or revoked. `owner` and `member` mean the roles here, even if users have these names.
    pub(super) fn granted_role(&self, role: &RoleName) -> Result<UserId> {
        let predefined = role.written().and_then(|name| self.actor.instance.predefined_named(name));
        predefined.map_or_else(|| self.role(role), Ok)
    }

    pub(super) fn grant_role(
        &mut self,
        role: UserId,
        member: &User,
        grant: &RoleGrant,
    ) -> Result<()> {
        let (instance, name) =
            (self.actor.instance, self.catalog.role_name(role).unwrap_or_default());
        if role == PredefinedRole::DatabaseOwner.id() {
            return Err(Error::unsupported("an explicit member of pg_database_owner"));
        }
        if !self.actor.administers(role) {
            let verb = if grant.revoke { "revoke" } else { "grant" };
            return Err(denied(format_args!("to {verb} role \"{name}\""))
                .hint("this takes the ADMIN option on it"));
        }
        let own = instance.roles.get(&member.id);
        // All who have entered are members.
        if role == PredefinedRole::Member.id() {
            let leaves =
                grant.revoke && !grant.is_of_option && own.is_some() && member.scope.is_none();
            return if leaves { self.remove_member(member.id) } else { Ok(()) };
        }
        let had = own.and_then(|own| own.member_of.get(&role)).copied();
        if grant.inherits == Some(own.is_some_and(|own| own.inherits_nothing)) {
            return Err(Error::unsupported("INHERIT for a single grant")
                .hint("use ALTER ROLE with INHERIT or NOINHERIT"));
        }
        if !grant.revoke && instance.memberships(role).contains(&member.id) {
            return Err(Error::new(
                INVALID_GRANT_OPERATION,
                format!("role \"{name}\" is a member of role \"{}\"", member.name),
            ));
        }
        if grant.revoke && had.is_none() {
            let message = format!("role \"{}\" is not a member of role \"{name}\"", member.name);
            self.session.notice(Notice::warning(WARNING, message));
            return Ok(());
        }
        let has = if grant.revoke {
            grant.is_of_option.then_some(false)
        } else {
            Some(grant.is_of_option || had == Some(true))
        };
        self.change_role(member.id, RoleChange::MemberOf(role, has));
        Ok(())
    }

    /// Finds a role that is not predefined. Without separate databases, an administrator finds any user.
    pub(super) fn user(&self, role: &RoleName) -> Result<&'a Arc<User>> {
        match self.guest(role) {
            Some(user) if self.actor.is_admin => Ok(user),
            _ => self.user_of(self.role(role)?),
        }
    }

    fn user_of(&self, id: UserId) -> Result<&'a Arc<User>> {
        let user = self.catalog.user_by_id(id).filter(|_| PredefinedRole::of(id).is_none());
        user.ok_or_else(|| reserved(self.catalog.role_name(id).unwrap_or_default()))
    }

    fn is_in_use(&self, role: UserId) -> bool {
        [self.actor.id, self.session.system.identity.user].contains(&role)
    }

    fn check_new_name(&self, name: &str, is_scoped: bool) -> Result<()> {
        if name.starts_with("pg_") || ["public", "none"].contains(&name) {
            return Err(reserved(name));
        }
        let taken = self.actor.instance.role_named(name);
        if taken.is_some_and(|id| is_scoped || PredefinedRole::of(id).is_none()) {
            return Err(Error::new(DUPLICATE_OBJECT, format!("role \"{name}\" already exists")));
        }
        if is_scoped { Ok(()) } else { self.check_is_no_user(name) }
    }

    fn check_is_no_user(&self, name: &str) -> Result<()> {
        let taken = || {
            Error::new(DUPLICATE_OBJECT, format!("role \"{name}\" already exists"))
                .hint("all tenants share the names of roles that can log in: choose another")
        };
        self.catalog.user(name).map_or(Ok(()), |_| Err(taken()))
    }

    /// Refuses to change an attribute that the current role lacks. A new role lacks all to begin with.
    fn check_may_give(&self, options: &RoleOptions, is_new: bool) -> Result<()> {
        let actor = &self.actor;
        let replicates = self.catalog.user_by_id(actor.id).is_some_and(|own| own.replication);
        // An issuer or an authority may know somebody else by the name of the role.
        let method = options.user.login.map(|login| !login.is_password());
        let mut given = vec![
            ("an administrator of the server", options.user.admin, false),
            ("an administrator of the server", method, false),
            ("CREATEROLE", options.logs_in.filter(|may| *may), actor.has(|own| own.creates_roles)),
            ("REPLICATION", options.user.replication, replicates || actor.is_superuser),
        ];
        given.extend(options.role.iter().filter_map(|change| match change {
            RoleChange::IsSuperuser(is_on) => Some(("SUPERUSER", Some(*is_on), actor.is_superuser)),
            RoleChange::CreatesDatabases(is_on) => {
                Some(("CREATEDB", Some(*is_on), actor.has(|own| own.creates_databases)))
            }
            RoleChange::CreatesRoles(is_on) => {
                Some(("CREATEROLE", Some(*is_on), actor.has(|own| own.creates_roles)))
            }
            RoleChange::BypassesPolicies(is_on) => {
                Some(("BYPASSRLS", Some(*is_on), actor.has(|own| own.bypasses_policies)))
            }
            _ => None,
        }));
        match given.into_iter().find(|(_, value, has)| {
            !actor.is_admin && !has && value.is_some_and(|is_on| is_on || !is_new)
        }) {
            Some((name, ..)) => {
                Err(denied(if is_new { "to create role" } else { "to alter role" })
                    .hint(format!("this takes {name}")))
            }
            None => Ok(()),
        }
    }

    fn set_options(&mut self, user: &Arc<User>, options: &RoleOptions) -> Result<()> {
        let mut common = options.user.clone();
        // An administrator is a superuser everywhere.
        if options.role.contains(&RoleChange::IsSuperuser(false)) {
            common.admin.get_or_insert(false);
        }
        common.admin.take_if(|is_admin| *is_admin == user.admin);
        check_removed_setting(self.session, common.removed_setting.as_deref())?;
        let end_us = options.valid_until.as_deref().map(|text| self.end_us(text)).transpose()?;
        let changes = [
            // Without any verifier, local clients would need no password.
            options.drops_password.then(|| UserChange::Verifier(Some(String::new()))),
            options.logs_in.map(|may| UserChange::NoLogin(!may)),
            end_us.map(UserChange::ValidUntil),
        ];
        let changes =
            credentials::changes(user, &common)?.into_iter().chain(changes.into_iter().flatten());
        self.commands.extend(changes.map(|change| Command::AlterUser { user: user.id, change }));
        for change in &options.role {
            if !self.actor.instance.has(user) {
                if is_default(change) {
                    continue;
                }
                self.check_may_enter_unasked(user)?;
            }
            self.change_role(user.id, change.clone());
        }
        Ok(())
    }

    /// Reads VALID UNTIL. A time after the year 2262 is never.
    fn end_us(&self, text: &str) -> Result<Option<i64>> {
        let (zone, now_ns) = (self.session.zone(), self.session.now_ns());
        match (parse_zoned_timestamp(text, &zone, now_ns), parse_any_date(text, &zone, now_ns)) {
            _ if text.eq_ignore_ascii_case("infinity") => Ok(None),
            (Some(end_ns), _) => Ok(Some(end_ns / 1_000)),
            (None, Ok(days)) => Ok((days < 0).then_some(0)),
            (None, Err(_)) => Err(Error::new(
                INVALID_DATETIME_FORMAT,
                format!("VALID UNTIL \"{text}\" is not a timestamp"),
            )),
        }
    }
}

/// Returns whether an attribute is that of a new role.
fn is_default(change: &RoleChange) -> bool {
    use RoleChange as C;
    matches!(
        change,
        C::IsSuperuser(false)
            | C::CreatesDatabases(false)
            | C::CreatesRoles(false)
            | C::InheritsNothing(false)
            | C::BypassesPolicies(false)
            | C::Connections(None)
    )
}

fn reserved(name: &str) -> Error {
    Error::new(RESERVED_NAME, format!("role name \"{name}\" is reserved"))
}
