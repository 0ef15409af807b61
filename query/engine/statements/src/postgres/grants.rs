//! GRANT, REVOKE and ALTER DEFAULT PRIVILEGES.

use meta::{
    Acl, AclChange, AclCommand, AclItem, AclRefusal, Command, InstanceCommand, ModeChange,
    PUBLIC_ROLE, PredefinedRole, Privileges, Securable, SecurableKind,
};
use model::UserId;
use model::sqlstate::{
    DEPENDENT_OBJECTS_STILL_EXIST, INVALID_GRANT_OPERATION, PROGRAM_LIMIT_EXCEEDED, WARNING,
};
use runtime::access::postgres::denied;
use session::state::notice::Notice;
use sql::statement::postgres::{Grant, Granted, RoleName};
use values::error::{Error, Result};

use super::Draft;
use super::shorthand::privileges_for;

impl Draft<'_> {
    pub(super) fn grant(&mut self, objects: &Granted, grant: &Grant) -> Result<()> {
        let (found, grantees) = (self.objects(objects, grant)?, self.grantees(grant)?);
        self.revoke_on_all_relations(objects, grant, &grantees)?;
        for object in found {
            let wanted = self.wanted(grant, object)?;
            if wanted.is_empty() && !grant.columns.is_empty() {
                self.grant_columns(object, grant, &grantees, wanted)?;
                continue;
            }
            let (grantor, able) = self.actor.grantor(object, wanted)?;
            // REVOKE goes on, because a stored grant would keep its role from being dropped.
            if let (Securable::Relation(id), false) = (object, grant.revoke)
                && let Some(table) = self.catalog.table_by_id(id)
                && let Some(view) = self.catalog.view_kept_in(table)
            {
                let reason = format!("has the privileges of its view \"{}\"", view.name);
                self.skip("table", &table.name, &reason);
                continue;
            }
            // PostgreSQL revokes these from each column too, which takes one of them.
            let of_columns = Privileges::OF_COLUMNS;
            let own = self.actor.held(object) | self.actor.grantable(object);
            let is_relation = matches!(object, Securable::Relation(_));
            if grant.revoke
                && is_relation
                && wanted.intersects(of_columns)
                && !own.intersects(of_columns)
            {
                return Err(denied(format_args!(
                    "for {}",
                    self.catalog.describe_securable(object)
                )));
            }
            if able.is_empty()
                || (!able.contains(wanted - Privileges::NONSTANDARD) && grant.privileges.is_some())
            {
                let (some, done) = (
                    if able.is_empty() { "no" } else { "not all" },
                    if grant.revoke { "could be revoked" } else { "were granted" },
                );
                let message = format!(
                    "{some} privileges {done} for {}",
                    self.catalog.describe_securable(object)
                );
                self.session.notice(Notice::warning(WARNING, message));
            }
            let changes = grantees.iter().map(|grantee| change_of(grant, grantor, *grantee, able));
            self.change_acl(object, changes.collect::<Result<_>>()?)?;
            self.grant_columns(object, grant, &grantees, wanted)?;
            self.grant_what_it_needs(object, grant, &grantees, able)?;
            self.revoke_on_hidden_tenant(object, grant, &grantees)?;
        }
        Ok(())
    }

    /// Runs the part of a statement that names columns. What it revokes on the `whole` relation, it
    /// revokes on each column too.
    fn grant_columns(
        &mut self,
        object: Securable,
        grant: &Grant,
        grantees: &[UserId],
        whole: Privileges,
    ) -> Result<()> {
        let (Securable::Relation(id), SecurableKind::Table) =
            (object, self.catalog.kind_of(object))
        else {
            let error = || {
                Error::new(
                    INVALID_GRANT_OPERATION,
                    "column privileges are only valid for relations",
                )
            };
            return grant.columns.is_empty().then_some(()).ok_or_else(error);
        };
        let (names, acl, mut changes) =
            (self.catalog.column_names(id), self.catalog.acl(object), Vec::new());
        let table = self.catalog.relation_name(id).map_or("", |(_, name)| name);
        let listed = grant
            .columns
            .iter()
            .flat_map(|(wanted, names)| names.iter().map(|name| (name, *wanted, true)));
        let implied = whole & Privileges::OF_COLUMNS;
        let others = acl.columns.keys().filter(|_| grant.revoke && !implied.is_empty());
        for (column, wanted, is_listed) in listed.chain(others.map(|name| (name, implied, false))) {
            if let Some((.., name)) = (wanted - Privileges::OF_COLUMNS).each().next() {
                return Err(Error::new(
                    INVALID_GRANT_OPERATION,
                    format!("invalid privilege type {name} for column"),
                ));
            }
            if is_listed && !names.contains(&column.as_str()) {
                let message = format!("column \"{column}\" of relation \"{table}\" does not exist");
                return Err(Error::new(model::sqlstate::UNDEFINED_COLUMN, message));
            }
            let (grantor, able) = self.actor.column_grantor(id, column, wanted)?;
            if is_listed && able != wanted {
                let done = if grant.revoke { "could be revoked" } else { "were granted" };
                let message = format!(
                    "not all privileges {done} for column \"{column}\" of relation \"{table}\""
                );
                self.session.notice(Notice::warning(WARNING, message));
            }
            for grantee in grantees {
                changes.push((column.clone(), change_of(grant, grantor, *grantee, able)?));
            }
        }
        self.change_columns(object, changes)
    }

    /// Does [`Self::change_acl`] for columns.
    pub(super) fn change_columns(
        &mut self,
        object: Securable,
        changes: Vec<(String, AclChange)>,
    ) -> Result<()> {
        let old = self.catalog.acl(object);
        let mut new = Acl::clone(&old);
        for (column, change) in &changes {
            new.change_column(column, *change, &|role| self.actor.instance.inherited(role))
                .map_err(refused)?;
        }
        let name = self.catalog.name_of(object).filter(|_| new != *old);
        self.commands.extend(
            name.map(|name| Command::Acl(name, AclCommand::ChangeColumns(old.owner, changes))),
        );
        Ok(())
    }

    pub(super) fn grant_by_default(
        &mut self,
        roles: &[RoleName],
        schemas: &[String],
        grant: &Grant,
    ) -> Result<()> {
        if !grant.columns.is_empty() {
            return Err(Error::new(
                INVALID_GRANT_OPERATION,
                "default privileges cannot be set for columns",
            ));
        }
        if grant.kind == SecurableKind::Schema && !schemas.is_empty() {
            return Err(Error::new(
                INVALID_GRANT_OPERATION,
                "cannot use IN SCHEMA clause when using GRANT/REVOKE ON SCHEMAS",
            ));
        }
        let (grantees, privileges) = (self.grantees(grant)?, privileges_for(grant, grant.kind)?);
        // Only who governs a tenant opens all relations of a schema.
        let privileges = match grant.kind {
            SecurableKind::Schema => privileges & grant.kind.all(),
            _ => privileges,
        };
        let schemas = schemas.iter().map(|name| Ok(Some(self.session.user_database(name)?.id)));
        let mut schemas = schemas.collect::<Result<Vec<_>>>()?;
        schemas.resize(schemas.len().max(1), None);
        for role in if roles.is_empty() { &[RoleName::Current] } else { roles } {
            let role = self.role(role)?;
            if !self.actor.inherits(role) {
                return Err(denied("to change default privileges"));
            }
            for (schema, grantee) in
                schemas.iter().flat_map(|schema| grantees.iter().map(move |one| (*schema, *one)))
            {
                let change = ModeChange::DefaultPrivileges(
                    schema,
                    grant.kind,
                    change_of(grant, role, grantee, privileges)?,
                );
                self.commands.push(Command::Instance(InstanceCommand::Alter(self.tenant, change)));
            }
        }
        Ok(())
    }

    /// Adds the command for some changes, unless they change nothing.
    pub(super) fn change_acl(&mut self, object: Securable, changes: Vec<AclChange>) -> Result<()> {
        let old = self.catalog.acl(object);
        let mut new = Acl::clone(&old);
        for change in &changes {
            new.change(*change, &|role| self.actor.instance.inherited(role)).map_err(refused)?;
        }
        let name = self.catalog.name_of(object).filter(|_| new != *old);
        self.commands
            .extend(name.map(|name| Command::Acl(name, AclCommand::Change(old.owner, changes))));
        Ok(())
    }

    fn grantees(&mut self, grant: &Grant) -> Result<Vec<UserId>> {
        let grantee = |role| match role {
            &RoleName::Public => Ok(PUBLIC_ROLE),
            _ if grant.revoke => self.former_grantee(role),
            _ if grant.kind == SecurableKind::Database => self.admitted(role),
            _ => self.grantee(role),
        };
        let all = grant.grantees.iter().map(grantee).collect::<Result<Vec<_>>>()?;
        let fixed = [PredefinedRole::Owner, PredefinedRole::Member].map(PredefinedRole::id);
        match all.iter().find(|id| {
            fixed.contains(id) && !self.session.is_restoring() && !self.session.restores_ddl()
        }) {
            Some(id) => {
                let name = self.catalog.role_name(*id).unwrap_or_default();
                Err(Error::unsupported(format!("a change of role \"{name}\""))
                    .hint("grant to another role, or to PUBLIC"))
            }
            None => Ok(all),
        }
    }

    fn objects(&self, objects: &Granted, grant: &Grant) -> Result<Vec<Securable>> {
        let mut all = Vec::new();
        match objects {
            Granted::Named(names) => {
                for one in names {
                    if !self.is_open_to_all(&one.name, grant)? {
                        all.push(self.find(grant.kind, one)?);
                    }
                }
            }
            Granted::InSchemas { schemas, procedures } => {
                let is_meant = |object: &Securable| match (*object, procedures) {
                    (Securable::Function(schema, number), Some(wanted)) => self
                        .catalog
                        .function(schema, number)
                        .is_some_and(|one| one.is_procedure == *wanted),
                    _ => self.catalog.kind_of(*object) == grant.kind,
                };
                for name in schemas {
                    let schema = self.session.user_database(name)?;
                    self.actor.check_holds(Securable::Schema(schema.id), Privileges::USAGE)?;
                    all.extend(self.catalog.securables(&schema).filter(is_meant));
                }
            }
        }
        Ok(all)
    }

    /// Returns whether a name is that of a system object which all roles may already use as granted.
    fn is_open_to_all(&self, name: &[String], grant: &Grant) -> Result<bool> {
        let (schema, own, open) = match grant.kind {
            SecurableKind::Schema => (name.concat(), "", Privileges::USAGE),
            SecurableKind::Table => {
                self.session.locate(name).map(|(schema, own)| (schema, own, Privileges::SELECT))?
            }
            _ => return Ok(false),
        };
        let is_system = ["pg_catalog", "information_schema"].contains(&schema.as_str());
        if is_system
            && (grant.revoke
                || grant.privileges != Some(open)
                || ["pg_authid", "pg_shadow"].contains(&own))
        {
            return Err(Error::unsupported(format!(
                "a change of the privileges on {}",
                name.join(".")
            ))
            .hint("a SECURITY DEFINER function can read it for others"));
        }
        Ok(is_system)
    }
}

fn refused(refusal: AclRefusal) -> Error {
    match refusal {
        AclRefusal::Dependents => Error::new(DEPENDENT_OBJECTS_STILL_EXIST, refusal.to_string())
            .hint("use CASCADE to revoke them too"),
        AclRefusal::Circle => Error::new(INVALID_GRANT_OPERATION, refusal.to_string()),
        AclRefusal::Full => Error::new(PROGRAM_LIMIT_EXCEEDED, refusal.to_string())
            .hint("grant to a role with members"),
    }
}

pub(super) fn change_of(
    grant: &Grant,
    grantor: UserId,
    grantee: UserId,
    privileges: Privileges,
) -> Result<AclChange> {
    let both = AclItem { grantee, grantor, privileges, options: privileges };
    let revoke = if grant.cascade { AclChange::RevokeCascade } else { AclChange::Revoke };
    match (grant.revoke, grant.is_of_option) {
        (true, false) if grantee == PUBLIC_ROLE && grant.kind == SecurableKind::Type => {
            Err(Error::unsupported("revoking a type from PUBLIC"))
        }
        (false, true) if grantee == PUBLIC_ROLE => {
            Err(Error::new(INVALID_GRANT_OPERATION, "grant options can only be granted to roles"))
        }
        (false, true) => Ok(AclChange::Grant(both)),
        (false, false) => Ok(AclChange::Grant(AclItem { options: Privileges::NONE, ..both })),
        (true, true) => Ok(revoke(AclItem { privileges: Privileges::NONE, ..both })),
        (true, false) => Ok(revoke(both)),
    }
}
