//! Decides whether policies apply to a role, which ones do, and which columns it may use.

use meta::{Acl, Catalog, PUBLIC_ROLE, Privileges, RowPolicy, Securable};
use model::{TableId, UserId};
use values::error::Result;

use super::Identity;
use super::postgres::{Actor, denied, effective_acl};

/// Returns whether the policies of a relation limit the rows of an identity.
pub fn policies_apply(catalog: &Catalog, who: Identity, relation: TableId) -> bool {
    catalog.row_security(relation).is_some()
        && Actor::acting(catalog, who).is_some_and(|actor| actor.is_limited(who, relation))
}

/// Returns the policies of a relation that are for the roles of a user and for a command.
pub fn policies_for(
    catalog: &Catalog,
    who: Identity,
    relation: TableId,
    command: Privileges,
) -> Vec<&RowPolicy> {
    let roles = Actor::acting(catalog, who).map(|actor| actor.roles).unwrap_or_default();
    let counts = |policy: &&RowPolicy| {
        policy.command.is_none_or(|own| own == command)
            && policy.roles.iter().any(|role| *role == PUBLIC_ROLE || roles.contains(role))
    };
    catalog.row_security(relation).iter().flat_map(|rows| &rows.policies).filter(counts).collect()
}

/// Returns the columns on which an identity has a privilege; `None` if it has that on the whole relation.
pub fn granted_columns(
    catalog: &Catalog,
    who: Identity,
    relation: TableId,
    privilege: Privileges,
) -> Option<Vec<String>> {
    let (actor, object) = (Actor::acting(catalog, who)?, Securable::Relation(relation));
    if actor.held(object).contains(privilege) {
        return None;
    }
    let acl = catalog.acl(object);
    let is_granted = |name: &&String| acl.of_column(name).held_by(&actor.roles).contains(privilege);
    Some(acl.columns.keys().filter(is_granted).cloned().collect())
}

/// Refuses an identity that lacks a privilege on one of some columns.
pub fn check_columns(
    catalog: &Catalog,
    who: Identity,
    relation: TableId,
    privilege: Privileges,
    columns: &[String],
) -> Result<()> {
    let Some(granted) = granted_columns(catalog, who, relation, privilege) else { return Ok(()) };
    let Some(column) = columns.iter().find(|name| !granted.contains(name)) else { return Ok(()) };
    let (name, verb) =
        (catalog.describe_securable(Securable::Relation(relation)), privilege.each().next());
    Err(denied(format_args!("for {name}")).hint(format!(
        "this takes {} on its column \"{column}\"",
        verb.map_or("", |(.., verb)| verb)
    )))
}

impl Actor<'_> {
    /// Returns the privileges that it has on a column by grants on just that.
    pub fn held_on_column(&self, acl: &Acl, column: &str) -> Privileges {
        acl.of_column(column).held_by(&self.roles)
    }

    /// Returns those of them that it may grant.
    pub fn grantable_on_column(&self, acl: &Acl, column: &str) -> Privileges {
        acl.of_column(column).grantable_by(&self.roles, Privileges::OF_COLUMNS)
    }

    /// Returns the privileges that it has on any column by such grants.
    pub fn held_on_any_column(&self, acl: &Acl) -> Privileges {
        acl.columns.keys().map(|column| self.held_on_column(acl, column)).collect()
    }

    /// Does [`Self::grantor`] for a column.
    pub fn column_grantor(
        &self,
        relation: TableId,
        column: &str,
        wanted: Privileges,
    ) -> Result<(UserId, Privileges)> {
        let object = Securable::Relation(relation);
        let acl = self.instance.catalog.acl(object);
        if self.governs() {
            return Ok((acl.owner, wanted));
        }
        let own = acl.of_column(column);
        let options =
            |role: UserId| acl.grantable_by(&[role], wanted) | own.grantable_by(&[role], wanted);
        let candidates = self.roles.iter().rev().map(|role| (*role, options(*role)));
        let held = (self.held(object) | own.held_by(&self.roles)) & Privileges::OF_COLUMNS;
        let best = candidates.max_by_key(|(_, options)| options.each().count());
        best.filter(|(_, options)| !(options.is_empty() && held.is_empty()))
            .ok_or_else(|| self.lacks(object, wanted, " and "))
    }

    /// Refuses a relation on which it has one of some privileges for no column.
    pub(super) fn check_any_column(&self, relation: TableId, wanted: Privileges) -> Result<()> {
        let object = Securable::Relation(relation);
        let of_columns = self.held_on_any_column(&self.instance.catalog.acl(object));
        self.check_holds(object, wanted - of_columns)
    }

    /// Refuses a relation on which it lacks privileges, or whose policies would limit these.
    pub(super) fn check_all_rows(
        &self,
        who: Identity,
        relation: TableId,
        wanted: Privileges,
    ) -> Result<()> {
        let object = Securable::Relation(relation);
        self.check_holds(object, wanted)?;
        if wanted.intersects(Privileges::SELECT | Privileges::WRITE)
            && self.is_limited(who, relation)
        {
            let name = self.instance.catalog.describe_securable(object);
            return Err(denied(format_args!("for {name}, which has row-level security"))
                .hint("policies apply only to SELECT, INSERT, UPDATE, DELETE and MERGE: use these, or a role with BYPASSRLS"));
        }
        Ok(())
    }

    fn is_limited(&self, who: Identity, relation: TableId) -> bool {
        let object = Securable::Relation(relation);
        let acl = effective_acl(self.instance.catalog, object);
        acl.rows.is_enabled
            && !self.has(|role| role.bypasses_policies)
            && (!self.owns(object) || (acl.rows.is_forced && !who.is_maintaining))
    }
}
