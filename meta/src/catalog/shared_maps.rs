//! Maps within a row that its versions share, so that a change copies only the entries beside it.
//! In JSON they look like any other map.

use std::collections::BTreeMap;

use imbl::OrdMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Changes some values. The others stay shared.
pub(crate) fn change_values<K: Ord + Clone, V: Clone>(
    map: &mut OrdMap<K, V>,
    is_meant: impl Fn(&V) -> bool,
    mut change: impl FnMut(&mut V),
) {
    for (key, old) in &map.clone() {
        if is_meant(old)
            && let Some(value) = map.get_mut(key)
        {
            change(value);
        }
    }
}

pub(super) fn serialize<K: Ord + Serialize, V: Serialize, S: Serializer>(
    map: &OrdMap<K, V>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_map(map)
}

pub(super) fn deserialize<'de, K, V, D>(deserializer: D) -> Result<OrdMap<K, V>, D::Error>
where
    K: Ord + Clone + Deserialize<'de>,
    V: Clone + Deserialize<'de>,
    D: Deserializer<'de>,
{
    Ok(BTreeMap::<K, V>::deserialize(deserializer)?.into_iter().collect())
}
