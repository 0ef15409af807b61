//! Keeps the indexes over buckets, and compares the buckets of two catalogs.
//!
//! Invariant: nothing here walks all buckets. Versions of the catalog share the parts of their maps
//! that did not change, and a comparison skips those.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use imbl::ordmap::DiffItem;
use model::{BucketId, DatabaseId, NodeId, TimeRange};

use super::{Bucket, Catalog};

impl Catalog {
    /// Returns how many vnodes each node holds; nodes that hold none are left out.
    pub fn vnodes_by_node(&self) -> BTreeMap<NodeId, usize> {
        self.vnode_counts.clone()
    }

    /// Returns the last time of each bucket of a database that ends within some times, in order.
    pub fn bucket_ends(
        &self,
        database: DatabaseId,
        times: TimeRange,
    ) -> impl DoubleEndedIterator<Item = i64> {
        let ends = (!times.is_empty())
            .then(|| self.bucket_ends.range((database, times.min)..=(database, times.max)));
        ends.into_iter().flatten().map(|((_, end), _)| *end)
    }

    /// Returns the buckets of this catalog that a newer one has changed or dropped.
    pub fn buckets_changed_in(&self, newer: &Self) -> Vec<Arc<Bucket>> {
        let changed = self.buckets.diff(&newer.buckets).filter_map(|item| match item {
            DiffItem::Add(..) => None,
            DiffItem::Update { old: (_, old), .. } | DiffItem::Remove(_, old) => Some(old),
        });
        changed.cloned().collect()
    }

    /// Returns whether another catalog has the same buckets, databases, nodes and placement policies, which decide
    /// where replicas should be.
    pub fn has_same_placement(&self, other: &Self) -> bool {
        self.buckets.diff(&other.buckets).next().is_none()
            && self.databases.diff(&other.databases).next().is_none()
            && self.nodes == other.nodes
            && self.policies == other.policies
    }

    pub(super) fn put_bucket(&mut self, bucket: Bucket) {
        if bucket.holds_tables() {
            self.table_buckets.insert(bucket.database, bucket.id);
        } else {
            self.bucket_ends.insert((bucket.database, bucket.times.max), bucket.id);
        }
        for set in &bucket.replica_sets {
            self.set_buckets.insert(set.id, bucket.id);
            for place in &set.vnodes {
                self.vnode_buckets.insert(place.id, bucket.id);
                *self.vnode_counts.entry(place.node).or_default() += 1;
            }
        }
        self.buckets.insert(bucket.id, Arc::new(bucket));
    }

    pub(super) fn delete_bucket(&mut self, id: BucketId) {
        let Some(old) = self.buckets.remove(&id) else { return };
        // Changes made together come in order of id: another bucket may have its place already.
        if self.table_buckets.get(&old.database) == Some(&id) {
            self.table_buckets.remove(&old.database);
        } else if self.bucket_ends.get(&(old.database, old.times.max)) == Some(&id) {
            self.bucket_ends.remove(&(old.database, old.times.max));
        }
        for set in &old.replica_sets {
            self.set_buckets.remove(&set.id);
            for place in &set.vnodes {
                self.vnode_buckets.remove(&place.id);
                match self.vnode_counts.entry(place.node) {
                    Entry::Occupied(mut count) if *count.get() > 1 => *count.get_mut() -= 1,
                    Entry::Occupied(last) => drop(last.remove()),
                    Entry::Vacant(_) => {}
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use model::{DatabaseId, ReplicaSetId, TimeRange, VnodeId};

    use super::*;
    use crate::catalog::{Entity, ReplicaSet, VnodePlace, VnodeState};

    fn bucket(id: u32, node: u32) -> Entity {
        let (node, state) = (NodeId(node.into()), VnodeState::Joined);
        let vnodes = vec![VnodePlace { id: VnodeId(id.into()), node, state, replaces: None }];
        Entity::Bucket(Bucket {
            id: BucketId(id),
            database: DatabaseId(1),
            times: TimeRange { min: i64::from(id) * 10, max: i64::from(id) * 10 + 9 },
            replica_sets: vec![ReplicaSet { id: ReplicaSetId(id), vnodes }],
            ending: None,
            thin: None,
        })
    }

    #[test]
    fn counts_searches_and_differences_agree_with_a_walk_over_all_buckets() {
        const IDS: u32 = 1_500;
        let mut seed = 1_u32;
        let mut below = |limit: u32| {
            seed = seed.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            (seed >> 8) % limit
        };
        let mut catalog = Catalog::default();
        for _ in 0..200 {
            let older = catalog.clone();
            for _ in 0..below(40) {
                match below(3) {
                    0 => catalog.delete_bucket(BucketId(below(IDS))),
                    _ => catalog.put(bucket(below(IDS), below(300))),
                }
            }
            let changed = older.all_buckets().filter(|old| catalog.bucket(old.id) != Some(old));
            assert_eq!(older.buckets_changed_in(&catalog), changed.cloned().collect::<Vec<_>>());
            assert_eq!(
                older.has_same_placement(&catalog),
                older.all_buckets().eq(catalog.all_buckets())
            );
            let mut counts = BTreeMap::new();
            for (_, set) in catalog.replica_sets() {
                *counts.entry(set.vnodes[0].node).or_default() += 1;
            }
            assert_eq!(catalog.vnodes_by_node(), counts);
            for time in (0..20).map(|_| below(IDS * 10)) {
                let found = catalog.bucket_of(DatabaseId(1), time.into());
                assert_eq!(found, catalog.bucket(BucketId(time / 10)));
                let times = TimeRange { min: time.into(), max: i64::from(time) + 99 };
                let ids = (time / 10..=(time + 99) / 10).map(BucketId);
                let wanted: Vec<_> = ids.filter_map(|id| catalog.bucket(id).cloned()).collect();
                assert_eq!(catalog.buckets(DatabaseId(1), times), wanted);
            }
        }
    }
}
