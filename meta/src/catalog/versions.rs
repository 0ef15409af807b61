//! A version of the catalog for each tenant, so that one tenant's DDL discards no cache of another.
//!
//! A version is the identity of an allocation, not a number. So a private catalog, or one that was
//! loaded again, never passes for another. Versions are neither stored nor sent.
//! Invariant: each row that is put or deleted renews the version of every tenant that can see it.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use model::{DatabaseId, TenantId, UserId};

use super::uses::Dependent;
use super::{Catalog, Counters, Entity, Key, Securable};

/// Equal for two catalogs only if a tenant sees the same objects and privileges in both. The
/// default equals no other.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TenantVersion {
    cluster: Revision,
    instance: Option<Revision>,
    own: Option<Revision>,
}

/// Equal only to its clones.
#[derive(Clone, Debug, Default)]
struct Revision(Arc<()>);

impl PartialEq for Revision {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Revision {}

/// The last change of each group of rows.
#[derive(Clone, Debug, Default)]
pub(super) struct Revisions {
    /// Nodes, formats, placement policies, the log, and administrators.
    cluster: Revision,
    /// The rows of an instance's tenants, which hold its roles. The key is its first tenant.
    instances: OrdMap<TenantId, Revision>,
    tenants: OrdMap<TenantId, Revision>,
}

/// Catalogs with the same rows are equal, however they came about.
impl PartialEq for Revisions {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Catalog {
    /// Returns the version of all that a tenant's statements and system tables depend on.
    pub fn tenant_version(&self, tenant: TenantId) -> TenantVersion {
        TenantVersion {
            cluster: self.revisions.cluster.clone(),
            instance: self.revisions.instances.get(&self.quota_id(tenant)).cloned(),
            own: self.revisions.tenants.get(&tenant).cloned(),
        }
    }

    /// Returns the tenants whose version differs in another catalog, also those that only one of
    /// the two has. It visits no other tenant.
    pub fn tenants_changed_in(&self, other: &Self) -> BTreeSet<TenantId> {
        let (own, theirs) = (&self.revisions, &other.revisions);
        if own.cluster != theirs.cluster {
            return self.tenants.keys().chain(other.tenants.keys()).copied().collect();
        }
        let mut changed = differing(&own.tenants, &theirs.tenants);
        for first in differing(&own.instances, &theirs.instances) {
            changed.extend(other.tenants_beside(first).map(|tenant| tenant.id));
        }
        changed
    }

    /// Renews the versions that depend on the present state of a row. A change calls it before and
    /// after, because a row may move. No tenant sees a row whose parent is missing, and the change
    /// of that parent renews the version.
    pub(super) fn renew_versions(&mut self, key: Key) {
        let tenant = match key {
            Key::Node(_) | Key::Policy(_) | Key::Log => {
                self.revisions.cluster = Revision::default();
                return;
            }
            Key::Tenant(id) | Key::Acl(Securable::Database(id)) => {
                if let Some(first) = self.tenants.get(&id).map(|tenant| tenant.first()) {
                    self.revisions.instances.insert(first, Revision::default());
                }
                Some(id)
            }
            Key::Schedule(id) | Key::Uses(Dependent::Schedule(id)) => {
                self.schedules.get(&id).map(|schedule| schedule.definition.tenant)
            }
            Key::Job(id) => self.jobs.get(&id).and_then(|job| self.owner_of(job.database)),
            Key::Base(id) => {
                let set = self.bases.get(&id).and_then(|base| self.replica_set(base.set?));
                set.and_then(|(bucket, _)| self.owner_of(bucket.database))
            }
            Key::Database(_)
            | Key::Table(_)
            | Key::Bucket(_)
            | Key::View(_)
            | Key::Uses(_)
            | Key::Acl(_) => self.database_of_row(key).and_then(|id| self.owner_of(id)),
            // What these two concern depends on what changes: see `renew_versions_for`.
            Key::Counters | Key::User(_) => None,
            Key::Commits(_) | Key::Journal(_) | Key::Receipt(_) => None,
        };
        if let Some(tenant) = tenant.filter(|id| self.tenants.contains_key(id)) {
            self.revisions.tenants.insert(tenant, Revision::default());
        }
    }

    /// Renews the versions that a row concerns which is about to be put.
    pub(super) fn renew_versions_for(&mut self, entity: &Entity) {
        let concerns_all = match entity {
            Entity::Counters(new) => settings_of(new) != settings_of(&self.counters),
            Entity::User(new) => match self.users.get(&new.id) {
                // A tenant sees a new user only once its own row names the user.
                None => new.admin,
                Some(old) if old.admin || new.admin => true,
                Some(_) => {
                    self.renew_versions_naming(new.id);
                    false
                }
            },
            _ => false,
        };
        if concerns_all {
            self.revisions.cluster = Revision::default();
        }
        self.renew_versions(entity.key());
    }

    /// Renews the versions that a row concerns which is about to be deleted.
    pub(super) fn renew_versions_without(&mut self, key: Key) {
        self.renew_versions(key);
        match key {
            Key::User(id) if self.users.get(&id).is_some_and(|user| user.admin) => {
                self.revisions.cluster = Revision::default();
            }
            Key::User(id) => self.renew_versions_naming(id),
            Key::Tenant(id) => {
                self.revisions.tenants.remove(&id);
                self.revisions.instances.remove(&id);
            }
            _ => {}
        }
    }

    /// That includes the tenants of which the user is no member any more, but owns a view.
    fn renew_versions_naming(&mut self, user: UserId) {
        for key in Vec::from_iter(self.rows_naming(user)) {
            self.renew_versions(key);
        }
    }

    fn owner_of(&self, database: DatabaseId) -> Option<TenantId> {
        self.databases.get(&database).map(|database| database.tenant)
    }
}

/// Returns the counters without those that only hand out ids.
fn settings_of(counters: &Counters) -> Counters {
    Counters {
        tenant: 0,
        user: 0,
        database: 0,
        table: 0,
        bucket: 0,
        replica_set: 0,
        vnode: 0,
        session: 0,
        node: 0,
        version: 0,
        policy: 0,
        schedule: 0,
        base: 0,
        ..*counters
    }
}

fn differing(
    one: &OrdMap<TenantId, Revision>,
    other: &OrdMap<TenantId, Revision>,
) -> BTreeSet<TenantId> {
    let ids = one.diff(other).map(|item| match item {
        DiffItem::Add(id, _) | DiffItem::Remove(id, _) | DiffItem::Update { new: (id, _), .. } => {
            *id
        }
    });
    ids.collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::catalog::{Change, Database, Tenant, User, View};

    fn tenant(id: u32, first: Option<u32>, members: &[u32]) -> Entity {
        let row = json!({"id": id, "name": format!("t{id}"), "comment": "", "members": {},
            "postgres": first.map(|first| json!({"first": first}))});
        let mut tenant: Tenant = serde_json::from_value(row).unwrap();
        tenant.members.extend(members.iter().map(|id| (UserId(*id), crate::Role::Member)));
        Entity::Tenant(tenant)
    }

    fn user(name: &str, comment: &str, admin: bool) -> Entity {
        let row =
            json!({"id": 7, "name": name, "verifier": null, "admin": admin, "comment": comment});
        Entity::User(serde_json::from_value::<User>(row).unwrap())
    }

    fn database(tenant: u32) -> Entity {
        let row = json!({"id": 9, "tenant": tenant, "name": "d", "bucket_minute": [0, 0],
            "options": {"ttl": model::time::Span::Infinite, "shards": 1, "vnode_duration_ns": 1,
                "replicas": 1, "precision": "Ns"}});
        Entity::Database(serde_json::from_value::<Database>(row).unwrap())
    }

    #[test]
    fn a_change_renews_the_versions_of_exactly_the_tenants_that_can_see_it() {
        let put = |entity| Change::Put(Box::new(entity));
        let counters = |table, formats| {
            put(Entity::Counters(Counters { table, formats, ..Counters::default() }))
        };
        let owned = View { database: DatabaseId(9), owner: Some(UserId(7)), ..View::default() };
        let steps: [(Change, &[u32]); 21] = [
            (put(tenant(1, None, &[])), &[1]),
            (put(tenant(2, None, &[])), &[2]),
            (put(tenant(3, Some(2), &[])), &[2, 3]),
            (put(database(1)), &[1]),
            (put(database(3)), &[1, 3]),
            (Change::Delete(Key::Database(DatabaseId(9))), &[3]),
            (counters(5, 0), &[]),
            (counters(5, 6), &[1, 2, 3]),
            (put(user("ann", "", false)), &[]),
            (put(tenant(2, None, &[7])), &[2, 3]),
            (put(user("ann", "on leave", false)), &[2, 3]),
            (put(user("anne", "", false)), &[2, 3]),
            (put(user("anne", "", true)), &[1, 2, 3]),
            (put(user("anne", "", false)), &[1, 2, 3]),
            (put(tenant(2, None, &[])), &[2, 3]),
            (put(database(1)), &[1]),
            (put(Entity::View(owned)), &[1]),
            (put(user("annie", "", false)), &[1]),
            (Change::Delete(Key::User(UserId(7))), &[1]),
            (Change::Delete(Key::Tenant(TenantId(3))), &[2, 3]),
            (Change::Delete(Key::Tenant(TenantId(1))), &[1]),
        ];
        let mut catalog = Catalog::default();
        for (change, expected) in steps {
            let older = catalog.clone();
            catalog.absorb(&change);
            let expected: BTreeSet<_> = expected.iter().copied().map(TenantId).collect();
            let differs = |id: &TenantId| older.tenant_version(*id) != catalog.tenant_version(*id);
            let renewed: BTreeSet<_> = (1..=3).map(TenantId).filter(differs).collect();
            assert_eq!(renewed, expected, "{change:?}");
            assert_eq!(older.tenants_changed_in(&catalog), expected, "{change:?}");
        }
        assert_eq!(catalog.revisions.tenants.keys().collect::<Vec<_>>(), [&TenantId(2)]);
    }
}
