//! The owner and the access control list of one object, with PostgreSQL's rules for changing them.

use std::collections::BTreeMap;

use model::UserId;
use serde::{Deserialize, Serialize};

use super::instances::PUBLIC_ROLE;
use super::privileges::{Privileges, SecurableKind};
use super::row_security::RowSecurity;

/// The most items of a list.
const ITEMS_MAX: usize = 2_000;

/// Who owns an object, and who may use it.
// FORMAT: docs/formats/meta.md, version 6
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acl {
    /// It may alter and drop the object, and grant any privilege.
    pub owner: UserId,
    /// At most one for each pair of grantee and grantor. The owner's privileges are among them.
    pub items: Vec<AclItem>,
    /// The grants on single columns of a relation, by their names.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub columns: BTreeMap<String, Vec<AclItem>>,
    /// What protects the rows of a relation.
    #[serde(default, skip_serializing_if = "RowSecurity::is_unset")]
    pub rows: RowSecurity,
}

/// What one role has granted to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclItem {
    /// A role, or [`PUBLIC_ROLE`].
    pub grantee: UserId,
    /// The owner, or a role with the grant option.
    pub grantor: UserId,
    /// What the grantee may do.
    pub privileges: Privileges,
    /// What it may grant to others.
    pub options: Privileges,
}

impl AclItem {
    /// Returns a grant without the grant option.
    pub fn plain(grantee: UserId, grantor: UserId, privileges: Privileges) -> Self {
        Self { grantee, grantor, privileges, options: Privileges::NONE }
    }
}

/// GRANT or REVOKE for one grantee.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AclChange {
    /// Adds privileges and options.
    Grant(AclItem),
    /// Removes them, unless other grants depend on them.
    Revoke(AclItem),
    /// Removes them, and the grants that depend on them.
    RevokeCascade(AclItem),
}

/// Why a list cannot be changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AclRefusal {
    /// The grantee has used the option that is revoked.
    #[error("dependent privileges exist")]
    Dependents,
    /// The options would keep each other alive.
    #[error("grant options cannot be granted back to your own grantor")]
    Circle,
    /// The list is too long.
    #[error("an object has at most {ITEMS_MAX} grants")]
    Full,
}

/// Returns a role and those whose privileges it has.
type RolesOf<'a> = &'a dyn Fn(UserId) -> Vec<UserId>;

impl Acl {
    /// Returns the list of an object on which nothing was granted or revoked.
    pub fn new(kind: SecurableKind, owner: UserId) -> Self {
        let mut acl = Self::empty(owner);
        for (grantee, privileges) in [(PUBLIC_ROLE, kind.public()), (owner, kind.all())] {
            acl.add(AclItem::plain(grantee, owner, privileges));
        }
        acl
    }

    /// Returns a list that grants nothing.
    pub fn empty(owner: UserId) -> Self {
        Self { owner, items: Vec::new(), columns: BTreeMap::new(), rows: RowSecurity::default() }
    }

    /// Returns whether it has row-level security, options of a view, or grants on columns.
    pub fn has_restrictions(&self) -> bool {
        !self.rows.is_unset() || !self.columns.is_empty()
    }

    /// Returns the list of a column, without the grants on its whole relation.
    #[must_use]
    pub fn of_column(&self, column: &str) -> Self {
        let items = self.columns.get(column).cloned().unwrap_or_default();
        Self { items, ..Self::empty(self.owner) }
    }

    /// Applies a change to the list of a column.
    pub fn change_column(
        &mut self,
        column: &str,
        change: AclChange,
        roles_of: RolesOf<'_>,
    ) -> Result<(), AclRefusal> {
        let mut own = self.of_column(column);
        match change {
            // The grantor may have its option on the whole relation.
            AclChange::Grant(item)
                if self.grantable_by(&[item.grantor], item.options) == item.options =>
            {
                own.add(item);
                if own.items.len() > ITEMS_MAX {
                    return Err(AclRefusal::Full);
                }
            }
            _ => own.change(change, roles_of)?,
        }
        self.columns.insert(column.to_owned(), own.items);
        self.columns.retain(|_, items| !items.is_empty());
        Ok(())
    }

    /// Returns what was granted to some roles or to `PUBLIC`.
    pub fn held_by(&self, roles: &[UserId]) -> Privileges {
        let counts = |item: &&AclItem| item.grantee == PUBLIC_ROLE || roles.contains(&item.grantee);
        self.items.iter().filter(counts).map(|item| item.privileges).collect()
    }

    /// Returns which of some privileges some roles may grant.
    pub fn grantable_by(&self, roles: &[UserId], wanted: Privileges) -> Privileges {
        if roles.contains(&self.owner) {
            return wanted;
        }
        let own = self.items.iter().filter(|item| roles.contains(&item.grantee));
        own.map(|item| item.options & wanted).collect()
    }

    /// Returns all roles that it names.
    pub fn roles(&self) -> impl Iterator<Item = UserId> {
        let items = self.items.iter().chain(self.columns.values().flatten());
        let of_policies = self.rows.policies.iter().flat_map(|policy| &policy.roles).copied();
        items.flat_map(|item| [item.grantee, item.grantor]).chain(of_policies).chain([self.owner])
    }

    /// Applies a change. After a refusal the list must be discarded.
    pub fn change(&mut self, change: AclChange, roles_of: RolesOf<'_>) -> Result<(), AclRefusal> {
        match change {
            AclChange::Grant(item) if self.is_circle(item, roles_of) => Err(AclRefusal::Circle),
            AclChange::Grant(item) => {
                self.add(item);
                if self.items.len() > ITEMS_MAX { Err(AclRefusal::Full) } else { Ok(()) }
            }
            AclChange::Revoke(item) | AclChange::RevokeCascade(item) => {
                let has_cascaded = self.remove(item, roles_of);
                let is_restricted = matches!(change, AclChange::Revoke(_));
                if has_cascaded && is_restricted { Err(AclRefusal::Dependents) } else { Ok(()) }
            }
        }
    }

    /// Returns the list with another owner, which takes over the grants from and to the old one.
    /// Other roles are mapped too, and the items of those that become `None` are left out.
    #[must_use]
    pub fn mapped(&self, owner: UserId, map: impl Fn(UserId) -> Option<UserId>) -> Self {
        let in_grant = |role| if role == self.owner { Some(owner) } else { map(role) };
        let mapped = |items: &[AclItem]| {
            let mut acl = Self::empty(owner);
            for item in items {
                if let Some((grantee, grantor)) = in_grant(item.grantee).zip(in_grant(item.grantor))
                {
                    acl.add(AclItem { grantee, grantor, ..*item });
                }
            }
            acl.items
        };
        let columns = self.columns.iter().map(|(name, items)| (name.clone(), mapped(items)));
        let columns = columns.filter(|(_, items)| !items.is_empty()).collect();
        // A policy stays with its roles, also with the former owner.
        let mut rows = self.rows.clone();
        for policy in &mut rows.policies {
            policy.roles = policy.roles.iter().filter_map(|role| map(*role)).collect();
        }
        rows.policies.retain(|policy| !policy.roles.is_empty());
        Self { owner, items: mapped(&self.items), columns, rows }
    }

    /// Adds privileges and options, without a check of the grantor.
    pub fn add(&mut self, new: AclItem) {
        match self.find(new) {
            Some(old) => {
                old.privileges = old.privileges | new.privileges;
                old.options = old.options | new.options;
            }
            None => self.items.extend((!new.privileges.is_empty()).then_some(new)),
        }
    }

    fn find(&mut self, like: AclItem) -> Option<&mut AclItem> {
        self.items.iter_mut().find(|one| (one.grantee, one.grantor) == (like.grantee, like.grantor))
    }

    /// Returns whether dependent grants went too.
    fn remove(&mut self, item: AclItem, roles_of: RolesOf<'_>) -> bool {
        let (mut pending, mut has_cascaded) = (vec![item], false);
        while let Some(item) = pending.pop() {
            let Some(old) = self.find(item) else { continue };
            let lost = old.options & item.options;
            (old.privileges, old.options) = (old.privileges - item.privileges, old.options - lost);
            let lost = lost - self.grantable_by(&roles_of(item.grantee), lost);
            for given in self.items.iter().rev() {
                if given.grantor == item.grantee && given.privileges.intersects(lost) {
                    pending.push(AclItem { privileges: lost, options: lost, ..*given });
                    has_cascaded = true;
                }
            }
        }
        self.items.retain(|one| !one.privileges.is_empty());
        has_cascaded
    }

    /// Returns whether the grantor has an option that it grants only through the grantee.
    fn is_circle(&self, new: AclItem, roles_of: RolesOf<'_>) -> bool {
        let mut without = self.clone();
        for item in self.items.iter().filter(|one| one.grantee == new.grantee) {
            without.remove(*item, roles_of);
        }
        without.grantable_by(&roles_of(new.grantor), new.options) != new.options
    }
}
