//! An ordered map that is quick when each key follows the one before, as those of a load do.
//!
//! It is a B+ tree of two levels with a finger. `BTreeMap` searches from its root for each key, and
//! compares the highest one with every key of every node on the way.

/// The most entries of a leaf.
const LEAF_ENTRIES: usize = 128;

#[derive(Debug)]
pub(super) struct SortedMap<K, V> {
    /// None is empty.
    leaves: Vec<Vec<(K, V)>>,
    /// The leaf and the position of the last insertion. It is only a hint.
    finger: (usize, usize),
}

impl<K, V> Default for SortedMap<K, V> {
    fn default() -> Self {
        Self { leaves: Vec::new(), finger: (0, 0) }
    }
}

impl<K: Ord + Clone, V: Clone> SortedMap<K, V> {
    pub(super) fn is_empty(&self) -> bool {
        self.leaves.is_empty()
    }

    pub(super) fn get(&self, key: &K) -> Option<&V> {
        let (leaf, position) = self.search(key);
        position.ok().map(|position| &self.leaves[leaf][position].1)
    }

    /// Returns the entries from a key on, in order.
    pub(super) fn iter_from(&self, key: &K) -> impl Iterator<Item = &(K, V)> {
        let (leaf, Ok(position) | Err(position)) = self.search(key);
        self.leaves[leaf..].iter().flatten().skip(position)
    }

    pub(super) fn to_vec(&self) -> Vec<(K, V)> {
        self.leaves.concat()
    }

    /// Returns the value that the key had.
    pub(super) fn insert(&mut self, key: K, value: V) -> Option<V> {
        let (mut leaf, mut position) = match self.search(&key) {
            (leaf, Ok(position)) => {
                return Some(std::mem::replace(&mut self.leaves[leaf][position].1, value));
            }
            (leaf, Err(position)) => (leaf, position),
        };
        if self.leaves.is_empty() {
            self.leaves.push(Vec::new());
        } else if self.leaves[leaf].len() == LEAF_ENTRIES {
            // Ascending keys leave full leaves behind, and do not push the greater keys ahead of them.
            let is_ascending = position >= LEAF_ENTRIES / 2 && self.finger == (leaf, position - 1);
            let kept = if is_ascending { position } else { LEAF_ENTRIES / 2 };
            let mut upper = self.leaves[leaf].split_off(kept);
            upper.reserve_exact(if kept == LEAF_ENTRIES { LEAF_ENTRIES } else { 0 });
            self.leaves.insert(leaf + 1, upper);
            if position > kept || kept == LEAF_ENTRIES {
                (leaf, position) = (leaf + 1, position - kept);
            }
        }
        self.leaves[leaf].insert(position, (key, value));
        self.finger = (leaf, position);
        None
    }

    pub(super) fn remove(&mut self, key: &K) {
        let (leaf, Ok(position)) = self.search(key) else { return };
        self.leaves[leaf].remove(position);
        if self.leaves[leaf].is_empty() {
            self.leaves.remove(leaf);
        }
    }

    /// Returns the leaf of a key, and where the key is or belongs in it.
    fn search(&self, key: &K) -> (usize, Result<usize, usize>) {
        let key_at = |leaf: usize, position: usize| Some(&self.leaves.get(leaf)?.get(position)?.0);
        let (leaf, last) = self.finger;
        if key_at(leaf, last).is_some_and(|last| last < key)
            && key_at(leaf, last + 1).or_else(|| key_at(leaf + 1, 0)).is_none_or(|next| key < next)
        {
            return (leaf, Err(last + 1));
        }
        match self.leaves.partition_point(|entries| entries[0].0 <= *key).checked_sub(1) {
            Some(leaf) => (leaf, self.leaves[leaf].binary_search_by(|(own, _)| own.cmp(key))),
            None => (0, Err(0)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn ascending_keys_before_greater_ones_fill_their_leaves() {
        let mut map = SortedMap::default();
        for key in (10_000..20_000).chain(0..10_000) {
            map.insert(key, ());
        }
        assert!(map.leaves.len() <= 20_000 / LEAF_ENTRIES + 4, "{} leaves", map.leaves.len());
    }

    #[test]
    fn runs_of_inserts_and_removals_in_any_direction_give_what_a_btree_gives() {
        let (mut map, mut model) = (SortedMap::default(), BTreeMap::new());
        for run in 0..200_i64 {
            let stride = [1, -1, 7, 1_237, 1][run as usize % 5];
            for key in (0..run * 37 % 400).map(|step| (run * 7_919 + step * stride) % 5_000) {
                if run % 3 == 2 {
                    map.remove(&key);
                    model.remove(&key);
                } else {
                    assert_eq!(map.insert(key, run), model.insert(key, run));
                }
                let next = key + 1;
                assert_eq!(map.get(&next), model.get(&next));
                assert_eq!(
                    map.iter_from(&next).next().map(|(key, run)| (key, run)),
                    model.range(next..).next()
                );
            }
            assert_eq!(map.to_vec(), Vec::from_iter(model.clone()));
        }
        model.keys().for_each(|key| map.remove(key));
        assert!(map.is_empty() && map.iter_from(&0).next().is_none());
    }
}
