//! Tells a periodic task which objects to visit: those whose deadline has come, and those of the
//! tenants that have changed. It lives in memory, so after a start all objects are due once.
//!
//! Invariant: an object stays due until its task sets another deadline, so work that fails or is
//! cancelled is repeated. A task may set a later one only for reasons that lie in the catalog and
//! the clock. If anything else changes its reasons, it calls [`Agenda::review_all`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meta::Catalog;
use model::{BaseId, DatabaseId, ReplicaSetId, TenantId};

/// The deadlines of one task. `T` is the time of its clock.
#[derive(Debug)]
pub struct Agenda<K, T> {
    catalog: Arc<Catalog>,
    /// `None` if the next call of `follow` must review all objects.
    followed_at: Option<T>,
    /// A deadline of `None` is due at any time.
    deadlines: BTreeMap<K, Option<T>>,
    queue: BTreeSet<(Option<T>, K)>,
}

/// The id of an object that belongs to a tenant.
pub trait TenantObject: Copy + Ord {
    /// Returns those of a tenant, also if they wait to be dropped.
    fn of_tenant(catalog: &Catalog, tenant: TenantId) -> Vec<Self>;
}

impl<K, T> Default for Agenda<K, T> {
    fn default() -> Self {
        Self {
            catalog: Arc::default(),
            followed_at: None,
            deadlines: BTreeMap::new(),
            queue: BTreeSet::new(),
        }
    }
}

impl<K: TenantObject, T: Copy + Ord> Agenda<K, T> {
    /// Makes due what the tenants have, or had, that have changed since the last call. If the clock
    /// has gone back, that holds for all tenants.
    pub fn follow(&mut self, catalog: &Arc<Catalog>, now: T) {
        let older = std::mem::replace(&mut self.catalog, Arc::clone(catalog));
        let mut tenants = older.tenants_changed_in(catalog);
        if self.followed_at.replace(now).is_none_or(|last| now < last) {
            tenants.extend(catalog.tenants().map(|tenant| tenant.id));
        }
        for tenant in tenants {
            for key in K::of_tenant(&older, tenant).into_iter().chain(K::of_tenant(catalog, tenant))
            {
                self.make_due(key);
            }
        }
    }

    /// Makes all objects due at the next call of `follow`.
    pub fn review_all(&mut self) {
        self.followed_at = None;
    }

    /// Makes one object due at once.
    pub fn make_due(&mut self, key: K) {
        self.replace(key, None);
    }

    /// Returns the object that has been due longest, if any is.
    pub fn first_due(&self, now: T) -> Option<K> {
        self.queue.first().filter(|(deadline, _)| *deadline <= Some(now)).map(|(_, key)| *key)
    }

    /// Returns all objects that are due. They stay so.
    pub fn due(&self, now: T) -> Vec<K> {
        let due = self.queue.iter().take_while(|(deadline, _)| *deadline <= Some(now));
        due.map(|(_, key)| *key).collect()
    }

    /// Sets the next visit of an object. Without one, it is forgotten until its tenant changes.
    pub fn set(&mut self, key: K, deadline: Option<T>) {
        if deadline.is_some() {
            self.replace(key, deadline);
        } else if let Some(old) = self.deadlines.remove(&key) {
            self.queue.remove(&(old, key));
        }
    }

    fn replace(&mut self, key: K, deadline: Option<T>) {
        if let Some(old) = self.deadlines.insert(key, deadline) {
            self.queue.remove(&(old, key));
        }
        self.queue.insert((deadline, key));
    }
}

impl TenantObject for TenantId {
    fn of_tenant(_: &Catalog, tenant: TenantId) -> Vec<Self> {
        vec![tenant]
    }
}

impl TenantObject for DatabaseId {
    fn of_tenant(catalog: &Catalog, tenant: TenantId) -> Vec<Self> {
        catalog.named_databases(tenant).map(|database| database.id).collect()
    }
}

impl TenantObject for ReplicaSetId {
    fn of_tenant(catalog: &Catalog, tenant: TenantId) -> Vec<Self> {
        let mut sets = Vec::new();
        for bucket in catalog.named_databases(tenant).flat_map(|it| catalog.database_buckets(it.id))
        {
            sets.extend(bucket.replica_sets.iter().map(|set| set.id));
        }
        sets
    }
}

impl TenantObject for BaseId {
    fn of_tenant(catalog: &Catalog, tenant: TenantId) -> Vec<Self> {
        let sets = ReplicaSetId::of_tenant(catalog, tenant).into_iter();
        sets.flat_map(|set| catalog.bases_of(set)).map(|base| base.id).collect()
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use meta::{Command, Formats, NewNode, NodeRoles};
    use model::NodeId;

    use super::*;

    pub(crate) fn apply(catalog: &mut Arc<Catalog>, command: &Command) {
        *catalog = Arc::new(catalog.with(command).unwrap());
    }

    /// Returns two nodes, and tenants whose database has their id, and a bucket at the time 0.
    pub(crate) fn with_tenants(count: u32, replicas: u32) -> Arc<Catalog> {
        let mut catalog = Arc::default();
        apply(&mut catalog, &Command::SetDefaultReplicas(replicas));
        for name in ["a", "b"].map(str::to_owned) {
            let node = NewNode {
                identity: name.repeat(32),
                known_as: None,
                addr: name.clone(),
                name,
                zone: String::new(),
                roles: NodeRoles { meta: true, data: true, query: true },
                reads: Formats::OWN,
            };
            apply(&mut catalog, &Command::RegisterNode(node));
        }
        for id in 1..=count {
            let (database, nodes) = (DatabaseId(id), vec![NodeId(1), NodeId(2)]);
            apply(&mut catalog, &Command::create_tenant(&format!("t{id}")));
            apply(&mut catalog, &Command::CreateBucket { database, time: 0, nodes, now: 0 });
        }
        catalog
    }

    /// Runs a round in which the database 2 is next due at 50, and all others never.
    fn visits(agenda: &mut Agenda<DatabaseId, i64>, catalog: &Arc<Catalog>, now: i64) -> Vec<u32> {
        agenda.follow(catalog, now);
        let due = agenda.due(now);
        for id in &due {
            agenda.set(*id, (id.0 == 2 && now < 50).then_some(50));
        }
        due.into_iter().map(|id| id.0).collect()
    }

    #[test]
    fn only_changed_tenants_and_deadlines_are_visited() {
        let (mut catalog, mut agenda) = (with_tenants(100, 1), Agenda::default());
        assert_eq!(visits(&mut agenda, &catalog, 0).len(), 100);
        assert!(visits(&mut agenda, &catalog, 49).is_empty());
        apply(&mut catalog, &Command::DropTenant { tenant: TenantId(7) });
        apply(&mut catalog, &Command::create_tenant("new"));
        assert_eq!(visits(&mut agenda, &catalog, 49), [7, 101]);
        assert_eq!(visits(&mut agenda, &catalog, 1_000), [2]);
        assert!(agenda.deadlines.is_empty() && agenda.queue.is_empty());
    }

    #[test]
    fn an_object_stays_due_until_its_visit_has_ended() {
        let (catalog, mut agenda) = (with_tenants(3, 1), Agenda::default());
        agenda.follow(&catalog, 0);
        agenda.set(agenda.first_due(0).unwrap(), None);
        assert_eq!(visits(&mut agenda, &catalog, 1), [2, 3]);
    }

    #[test]
    fn all_are_visited_after_a_step_back_of_the_clock_a_review_and_a_change_of_the_cluster() {
        let (mut catalog, mut agenda) = (with_tenants(3, 1), Agenda::default());
        visits(&mut agenda, &catalog, 10);
        assert_eq!(visits(&mut agenda, &catalog, 9), [1, 2, 3]);
        agenda.review_all();
        assert_eq!(visits(&mut agenda, &catalog, 9), [1, 2, 3]);
        apply(&mut catalog, &Command::Role(meta::RoleCommand::Demote));
        assert_eq!(visits(&mut agenda, &catalog, 9), [1, 2, 3]);
        assert_eq!(visits(&mut agenda, &with_tenants(3, 1), 9), [1, 2, 3], "it was loaded again");
    }
}
