//! Estimates of ranges are near their entries, and the least number is never too high.

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use rowstore::{Estimate, KeyRange};

use crate::map::{Map, key};

const KEYS: u32 = 30_000;

fn write(map: &mut Map, numbers: impl Iterator<Item = u32>, value: Option<&'static [u8]>) {
    map.write(numbers.map(|number| (key(1, number), value.map(Bytes::from_static))).collect());
}

fn random_range(random: &mut StdRng) -> KeyRange {
    let (start, len) = (random.random_range(0..KEYS), 1 << random.random_range(0..15));
    KeyRange { start: key(1, start), end: key(1, start + len) }
}

fn count(map: &Map, range: &KeyRange) -> u64 {
    map.snapshot().scan(range, usize::MAX).unwrap().entries.len() as u64
}

#[test]
fn evenly_spread_keys_in_files_and_in_memory_are_estimated_within_a_tenth() {
    let (mut map, mut random) = (Map::default(), StdRng::seed_from_u64(1));
    for part in 0..3 {
        write(&mut map, (part..KEYS).step_by(3), Some(b"a value"));
        if part < 2 {
            map.merge(part as usize, None);
        }
    }
    let whole = KeyRange::prefix(&key(1, 0)[..8]);
    assert_eq!(map.snapshot().estimate(&[whole]).about, u64::from(KEYS));
    for _ in 0..200 {
        let range = random_range(&mut random);
        let real = count(&map, &range);
        let Estimate { about, least } = map.snapshot().estimate(&[range]);
        // The last block of a file is not full.
        assert!(about.abs_diff(real) <= real / 10 + 3 || real < about && about < real + 1_000);
        assert!(least <= real && least >= real / 3, "{least} of {real}");
    }
}

#[test]
fn rewritten_and_deleted_keys_do_not_raise_the_least_number() {
    let (mut map, mut random) = (Map::default(), StdRng::seed_from_u64(2));
    for round in 0..6 {
        let (start, value) =
            (random.random_range(0..KEYS / 2), (round % 3 < 2).then_some(&b"v"[..]));
        write(&mut map, start..start + KEYS / 2, value);
        for _ in 0..2 {
            for range in (0..30).map(|_| random_range(&mut random)) {
                assert!(
                    map.snapshot().estimate(std::slice::from_ref(&range)).least
                        <= count(&map, &range)
                );
            }
            map.merge(map.files.len(), None);
        }
    }
}

#[test]
fn an_estimate_travels_as_two_numbers() {
    let estimate = Estimate { about: 258, least: 1 };
    assert_eq!(estimate.to_item(), [2, 1, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0][..]);
    assert_eq!(Estimate::from_item(&estimate.to_item()), Some(estimate));
    assert_eq!(Estimate::from_item(&[0; 15]), None);
}
