//! The owner and the access control list of one object, with PostgreSQL's rules for changing them.

use model::UserId;
use serde::{Deserialize, Serialize};

use super::instances::PUBLIC_ROLE;
use super::privileges::{Privileges, SecurableKind};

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
        let mut acl = Self { owner, items: Vec::new() };
        for (grantee, privileges) in [(PUBLIC_ROLE, kind.public()), (owner, kind.all())] {
            acl.add(AclItem { grantee, grantor: owner, privileges, options: Privileges::NONE });
        }
        acl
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
        self.items.iter().flat_map(|item| [item.grantee, item.grantor]).chain([self.owner])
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
        let map = |role| if role == self.owner { Some(owner) } else { map(role) };
        let mut acl = Self { owner, items: Vec::new() };
        for item in &self.items {
            if let Some((grantee, grantor)) = map(item.grantee).zip(map(item.grantor)) {
                acl.add(AclItem { grantee, grantor, ..*item });
            }
        }
        acl
    }

    pub(crate) fn add(&mut self, new: AclItem) {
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
