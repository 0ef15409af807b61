//! Changes of a transaction: their parts, and their conflicts.

use bytes::Bytes;
use model::TableId;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use rowstore::{Condition, Digest, RowChanges, fence_key, fence_value};

use crate::map::{batch, key, random_key, random_range};

pub(crate) fn random_changes(random: &mut StdRng) -> RowChanges {
    let conditions = (0..random.random_range(0..5))
        .map(|_| Condition { range: random_range(random), digest: Digest::default() });
    let conditions = conditions.collect();
    let writes = (0..random.random_range(0..6)).map(|_| (random_key(random), Some(Bytes::new())));
    RowChanges { conditions, writes: writes.collect() }
}

#[test]
fn batches_conflict_exactly_if_one_writes_what_the_other_touches() {
    let (mut random, mut conflicts) = (StdRng::seed_from_u64(1), 0);
    let hits = |one: &RowChanges, other: &RowChanges| {
        one.writes.iter().any(|(key, _)| {
            other.conditions.iter().any(|condition| condition.range.contains(key))
                || other.writes.iter().any(|(written, _)| written == key)
        })
    };
    for _ in 0..5_000 {
        let (one, other) = (random_changes(&mut random), random_changes(&mut random));
        let wanted = hits(&one, &other) || hits(&other, &one);
        assert_eq!(
            batch(one.clone()).conflicts(&batch(other.clone())),
            wanted,
            "{one:?} {other:?}"
        );
        conflicts += usize::from(wanted);
    }
    assert!((500..4_500).contains(&conflicts), "{conflicts}");
}

#[test]
fn parts_have_conditions_first_and_each_of_those_has_the_fences() {
    let fence = Condition::key(&fence_key(TableId(1)), Some(&fence_value(1)));
    let mut conditions = vec![fence.clone()];
    conditions.extend((0..1_000).map(|number| Condition::key(&key(1, number), None)));
    let writes = (0..1_000).map(|number| (key(1, number), Some(key(2, number)))).collect();
    let whole = RowChanges { conditions, writes };
    let parts = whole.clone().split(4_000);
    assert!(parts.len() > 20 && parts.iter().all(|part| part.bytes() < 4_200));
    let mut joined = RowChanges { conditions: vec![fence.clone()], writes: Vec::new() };
    for part in parts {
        if let Some((first, rest)) = part.conditions.split_first() {
            assert!(*first == fence && joined.writes.is_empty());
            joined.conditions.extend_from_slice(rest);
        }
        joined.writes.extend(part.writes);
    }
    assert_eq!(joined, whole);
}

#[test]
fn conditions_need_the_fence_of_their_table() {
    let (row, fence) = (Condition::key(&key(7, 1), None), fence_key(TableId(7)));
    let mut changes = RowChanges { conditions: vec![row], writes: Vec::new() };
    assert_eq!(changes.unfenced_table(), Some(TableId(7)));
    let created = RowChanges { writes: vec![(fence.clone(), None)], ..changes.clone() };
    assert_eq!(created.unfenced_table(), None);
    changes.conditions.insert(0, Condition::key(&fence, None));
    assert_eq!(changes.unfenced_table(), None);
}
