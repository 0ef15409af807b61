//! CREATE, ALTER and DROP ROLE, and the grants of roles. CREATEROLE has the reach that PostgreSQL 16 gives it.

use std::sync::Arc;

use meta::{Command, InstanceCommand, PredefinedRole, RoleChange, User, UserChange};
use model::UserId;
use model::sqlstate::{
    DEPENDENT_OBJECTS_STILL_EXIST, DUPLICATE_OBJECT, INVALID_DATETIME_FORMAT,
    INVALID_GRANT_OPERATION, OBJECT_IN_USE, RESERVED_NAME, WARNING,
};
use runtime::access::postgres::denied;
use session::state::notice::Notice;
use sql::statement::UserAction;
use sql::statement::postgres::{RoleGrant, RoleName, RoleOptions};
use values::error::{Error, Result};
use values::time_zone::{parse_any_date, parse_zoned_timestamp};

use super::Draft;

impl<'a> Draft<'a> {
    pub(super) async fn create_role(
        &mut self,
        name: &str,
        if_not_exists: bool,
        options: &RoleOptions,
        grants: &[RoleGrant],
    ) -> Result<()> {
        if !self.actor.has(|own| own.creates_roles) {
            return Err(denied("to create role").hint("this takes CREATEROLE"));
        }
        self.check_may_give(options, true)?;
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
        self.check_new_name(name)?;
        // A superuser that becomes a plain role keeps no power over the roles that it has created.
        let creator = if self.actor.is_superuser { meta::FIRST_USER_ID } else { self.actor.id };
        self.commands.push(Command::Instance(InstanceCommand::CreateRole {
            tenant: self.tenant,
            name: name.to_owned(),
            creator,
        }));
        self.submit().await?;
        let catalog = self.session.catalog();
        let mut after = Draft::new(self.session, &catalog)?;
        after.set_options(after.user(&RoleName::Named(name.to_owned()))?, options).await?;
        grants.iter().try_for_each(|grant| after.grant_roles(grant))?;
        after.submit().await
    }

    pub(super) async fn alter_role(
        &mut self,
        role: &RoleName,
        options: &RoleOptions,
    ) -> Result<()> {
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
        self.set_options(user, options).await
    }

    pub(super) fn rename_role(&mut self, role: &RoleName, name: &str) -> Result<()> {
        let user = self.user(role)?;
        if self.is_in_use(user.id) {
            return Err(Error::unsupported("renaming the current user"));
        }
        self.actor.check_manages(user, "rename")?;
        self.check_new_name(name)?;
        self.commands.push(Command::AlterUser {
            user: user.id,
            change: UserChange::Rename(name.to_owned()),
        });
        Ok(())
    }

    pub(super) fn drop_role(&mut self, name: &str, if_exists: bool) -> Result<()> {
        if !self.actor.has(|own| own.creates_roles) {
            return Err(denied("to drop role").hint("this takes CREATEROLE"));
        }
        if if_exists && self.actor.instance.role_named(name).is_none() {
            self.skip("role", name, "does not exist");
            return Ok(());
        }
        let user = self.user(&RoleName::Named(name.to_owned()))?;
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
        let members =
            grant.members.iter().map(|member| self.user(member)).collect::<Result<Vec<_>>>()?;
        for role in &grant.roles {
            let role = self.role(role)?;
            if role == PredefinedRole::DatabaseOwner.id() {
                return Err(Error::unsupported("an explicit member of pg_database_owner"));
            }
            if !self.actor.administers(role) {
                let (verb, name) = (
                    if grant.revoke { "revoke" } else { "grant" },
                    self.catalog.role_name(role).unwrap_or_default(),
                );
                return Err(denied(format_args!("to {verb} role \"{name}\""))
                    .hint("this takes the ADMIN option on it"));
            }
            members.iter().try_for_each(|member| self.grant_role(role, member, grant))?;
        }
        Ok(())
    }

    fn grant_role(&mut self, role: UserId, member: &User, grant: &RoleGrant) -> Result<()> {
        let (instance, name) =
            (self.actor.instance, self.catalog.role_name(role).unwrap_or_default());
        let own = instance.roles.get(&member.id);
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

    /// Finds a role that is not predefined.
    pub(super) fn user(&self, role: &RoleName) -> Result<&'a Arc<User>> {
        let id = self.role(role)?;
        self.catalog
            .user_by_id(id)
            .ok_or_else(|| reserved(self.catalog.role_name(id).unwrap_or_default()))
    }

    fn is_in_use(&self, role: UserId) -> bool {
        [self.actor.id, self.session.system.identity.user].contains(&role)
    }

    fn check_new_name(&self, name: &str) -> Result<()> {
        if name.starts_with("pg_") || ["public", "none"].contains(&name) {
            return Err(reserved(name));
        }
        let Some(other) = self.catalog.user(name) else { return Ok(()) };
        let error = Error::new(DUPLICATE_OBJECT, format!("role \"{name}\" already exists"));
        Err(if self.actor.instance.has(other) {
            error
        } else {
            error.hint("all tenants share the names of roles: choose another")
        })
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
            ("REPLICATION", options.user.replication, replicates || actor.is_superuser),
        ];
        given.extend(options.role.iter().filter_map(|change| match change {
            RoleChange::IsSuperuser(is_on) => Some(("SUPERUSER", Some(*is_on), actor.is_superuser)),
            RoleChange::CreatesDatabases(is_on) => {
                Some(("CREATEDB", Some(*is_on), actor.has(|own| own.creates_databases)))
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

    async fn set_options(&mut self, user: &Arc<User>, options: &RoleOptions) -> Result<()> {
        let mut common = options.user.clone();
        // An administrator is a superuser everywhere.
        if options.role.contains(&RoleChange::IsSuperuser(false)) {
            common.admin.get_or_insert(false);
        }
        common.admin.take_if(|is_admin| *is_admin == user.admin);
        let is_md5 = |text: &String| {
            text.strip_prefix("md5").is_some_and(|hash| {
                hash.len() == 32 && hash.bytes().all(|byte| byte.is_ascii_hexdigit())
            })
        };
        if common.password.as_ref().is_some_and(is_md5) {
            return Err(Error::unsupported("a password as an MD5 hash")
                .hint("give the password, or a SCRAM-SHA-256 verifier"));
        }
        crate::ddl::alter_user(self.session, user, &UserAction::Set(common)).await?;
        let end_us = options.valid_until.as_deref().map(|text| self.end_us(text)).transpose()?;
        let changes = [
            // Without any verifier, local clients would need no password.
            options.drops_password.then(|| UserChange::Verifier(Some(String::new()))),
            options.logs_in.map(|may| UserChange::NoLogin(!may)),
            end_us.map(UserChange::ValidUntil),
        ];
        self.commands.extend(
            changes
                .into_iter()
                .flatten()
                .map(|change| Command::AlterUser { user: user.id, change }),
        );
        options.role.iter().for_each(|change| self.change_role(user.id, change.clone()));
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

fn reserved(name: &str) -> Error {
    Error::new(RESERVED_NAME, format!("role name \"{name}\" is reserved"))
}
