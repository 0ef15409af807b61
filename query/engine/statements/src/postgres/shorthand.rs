//! The privileges that a GRANT or a REVOKE stands for, with those that PostgreSQL lacks.

use std::sync::Arc;

use meta::{AclItem, Database, Level, Privileges, Securable, SecurableKind};
use model::UserId;
use model::sqlstate::INVALID_GRANT_OPERATION;
use runtime::access::postgres::denied;
use sql::statement::postgres::{Grant, Granted};
use values::error::{Error, Result};

use super::Draft;
use super::grants::change_of;

impl Draft<'_> {
    /// Returns the privileges that a statement grants or revokes on one object.
    pub(super) fn wanted(&self, grant: &Grant, object: Securable) -> Result<Privileges> {
        let kind = self.catalog.kind_of(object);
        let mut wanted = privileges_for(grant, kind)?;
        if grant.revoke {
            return Ok(wanted);
        }
        if let Securable::Relation(_) = object {
            // There, ALL on a table has the rights of its owner.
            let is_old = self.session.restores_ddl() && self.session.restores_old_dump();
            if is_old && grant.privileges.is_none() {
                wanted = wanted | Level::All.on(kind);
            }
            if is_old {
                wanted = wanted - self.catalog.never_granted_by_old(object);
            }
        } else if !wanted.on_relations().is_empty() {
            // The owner of a schema does not own the tables that others create there.
            if !self.actor.governs() {
                let name = self.catalog.describe_securable(object);
                return Err(denied(format_args!("for all relations of {name}"))
                    .hint("this takes the role owner, or SUPERUSER"));
            }
            if grant.is_of_option {
                return Err(Error::unsupported("the grant option for all relations"));
            }
        }
        Ok(wanted)
    }

    /// Lets READ and WRITE on a table reach it through its schema, and number its rows.
    pub(super) fn grant_what_it_needs(
        &mut self,
        object: Securable,
        grant: &Grant,
        grantees: &[UserId],
        privileges: Privileges,
    ) -> Result<()> {
        let Securable::Relation(id) = object else { return Ok(()) };
        let grantees: Vec<_> =
            grantees.iter().filter(|one| self.reaches_beyond(object, grant, **one)).collect();
        if grantees.is_empty() {
            return Ok(());
        }
        let schema = self.catalog.schema_of(object).filter(|_| !grant.revoke && !id.is_temporary());
        let schema = schema.map(|id| (Securable::Schema(id), Privileges::USAGE));
        let sequences = self.catalog.sequences_of(id).map(|sequence| {
            let wanted = match self.catalog.owned_with(sequence) == Some(id) {
                true => privileges.on_sequences(),
                // Other tables may need it too.
                false if grant.revoke => Privileges::NONE,
                false => privileges.on_sequences() & Privileges::USAGE,
            };
            (Securable::Relation(sequence), wanted)
        });
        let plain = Grant { is_of_option: false, ..grant.clone() };
        for (object, wanted) in schema.into_iter().chain(sequences) {
            let acl = self.catalog.acl(object);
            let Ok((grantor, able)) = self.actor.grantor(object, wanted) else { continue };
            let lacking = (grantees.iter().copied())
                .filter(|one| grant.revoke || !acl.held_by(&[**one]).contains(able));
            let changes = lacking.map(|grantee| change_of(&plain, grantor, *grantee, able));
            self.change_acl(object, changes.collect::<Result<_>>()?)?;
        }
        Ok(())
    }

    /// Returns whether a statement on a table also concerns a grantee's privileges on its sequences.
    fn reaches_beyond(&self, table: Securable, grant: &Grant, grantee: UserId) -> bool {
        if grant.revoke && grant.is_of_option {
            return false;
        }
        // PostgreSQL's own grants have no EXTEND, and its REVOKE ALL leaves sequences alone.
        let has_write = |item: &AclItem| {
            item.grantee == grantee && item.privileges.contains(Privileges::EXTEND)
        };
        let revokes_all = grant.revoke && grant.privileges.is_none();
        grant.level.is_some()
            || (revokes_all && self.catalog.acl(table).items.iter().any(has_write))
            // Before 0.6.0, each grant on a table did.
            || self.session.restores_old_dump()
    }

    /// Lets `REVOKE … ON DATABASE` also take what was granted on all relations of the tenant, if a
    /// database has the tenant's name and so hides it.
    pub(super) fn revoke_on_hidden_tenant(
        &mut self,
        object: Securable,
        grant: &Grant,
        grantees: &[UserId],
    ) -> Result<()> {
        let (Securable::Schema(id), SecurableKind::Database, true) =
            (object, grant.kind, grant.revoke && self.actor.governs())
        else {
            return Ok(());
        };
        let is_namesake = |schema: &Arc<Database>| schema.name == self.actor.instance.tenant.name;
        if !self.catalog.database_by_id(id).is_some_and(is_namesake) {
            return Ok(());
        }
        let wanted = self.wanted(grant, object)?.on_relations();
        self.revoke_as_owner(Securable::Database(self.tenant), grant, grantees, wanted)
    }

    /// Lets `REVOKE … ON ALL TABLES IN SCHEMA` also take what was granted on the schema for all of them.
    pub(super) fn revoke_on_all_relations(
        &mut self,
        objects: &Granted,
        grant: &Grant,
        grantees: &[UserId],
    ) -> Result<()> {
        let (Granted::InSchemas { schemas, .. }, SecurableKind::Table, true) =
            (objects, grant.kind, grant.revoke && self.actor.governs())
        else {
            return Ok(());
        };
        let wanted = privileges_for(grant, grant.kind)?;
        for name in schemas {
            let schema = Securable::Schema(self.session.user_database(name)?.id);
            self.revoke_as_owner(schema, grant, grantees, wanted)?;
        }
        Ok(())
    }

    fn revoke_as_owner(
        &mut self,
        object: Securable,
        grant: &Grant,
        grantees: &[UserId],
        privileges: Privileges,
    ) -> Result<()> {
        let owner = self.catalog.acl(object).owner;
        let changes = grantees.iter().map(|grantee| change_of(grant, owner, *grantee, privileges));
        self.change_acl(object, changes.collect::<Result<_>>()?)
    }
}

/// Returns the privileges of a statement on a kind of object.
pub(super) fn privileges_for(grant: &Grant, kind: SecurableKind) -> Result<Privileges> {
    let is_named_database = (grant.kind, kind) == (SecurableKind::Database, SecurableKind::Schema);
    let everything = Level::All.on(kind) | kind.all();
    let Some(listed) = grant.privileges else {
        return Ok(match grant.is_on_relations {
            true => everything.on_relations(),
            false if grant.revoke || is_named_database => everything,
            false => kind.all(),
        });
    };
    let takes_own = is_named_database
        || grant.is_on_relations
        || grant.level.is_some()
        || matches!(kind, SecurableKind::Table | SecurableKind::Sequence);
    let valid = if takes_own { everything } else { kind.all() };
    // A sequence that is named as a table gets those that it has.
    let invalid = (listed - valid - grant.kind.all()).each().next().map(|(.., name)| name);
    let level = grant.level.filter(|level| level.on(kind).is_empty()).map(Level::sql);
    if let Some(name) = invalid.or(level) {
        let message = format!("invalid privilege type {name} for {}", kind.name());
        return Err(Error::new(INVALID_GRANT_OPERATION, message));
    }
    let mut wanted = listed & valid;
    // To connect to such a database is to use it, and nothing in it can be reached without that.
    if is_named_database
        && (listed.contains(Privileges::CONNECT)
            || !(grant.revoke || grant.is_on_relations || wanted.is_empty()))
    {
        wanted = wanted | Privileges::USAGE;
    }
    Ok(match (grant.level, grant.revoke) {
        (None, false) => wanted,
        (Some(level), false) => wanted | level.on(kind),
        (None, true) => wanted | (dependents(wanted) & everything),
        (Some(Level::Read), true) => wanted | Level::All.on(kind),
        (Some(_), true) => wanted | (Level::All.on(kind) - Level::Read.on(kind)),
    })
}

/// Returns the privileges that go with some that are revoked. `ALTER` could undo any other loss.
fn dependents(revoked: Privileges) -> Privileges {
    match revoked {
        _ if revoked.contains(Privileges::INSERT) => Privileges::NONSTANDARD,
        _ if revoked.on_relations().is_empty() || revoked == Privileges::EXTEND => Privileges::NONE,
        _ => Privileges::ALTER,
    }
}
