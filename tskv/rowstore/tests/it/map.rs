//! Random writes, flushes and merges: every snapshot reads what a `BTreeMap` held when it was taken.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use disk::{Disk, SimDisk};
use model::TableId;
use model::wire::Reader;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use rowstore::{
    Batch, Condition, Deletes, Digest, Direction, KeyRange, Memtable, RowChanges, RowFile, Snapshot,
};

type Model = BTreeMap<Bytes, Bytes>;

#[derive(Default)]
pub(crate) struct Map {
    pub(crate) disk: SimDisk,
    pub(crate) files: Vec<Arc<RowFile>>,
    memory: Memtable,
    next_file: u32,
}

impl Map {
    pub(crate) fn write(&mut self, writes: Vec<(Bytes, Option<Bytes>)>) {
        self.memory.push(&batch(RowChanges { conditions: Vec::new(), writes }));
        self.memory = self.memory.merged();
    }

    /// Makes one file of memory and the files from `first` on, without the keys of table `dropped`.
    pub(crate) fn merge(&mut self, first: usize, dropped: Option<TableId>) {
        let source =
            Snapshot::new(self.files.split_off(first), [&std::mem::take(&mut self.memory)]);
        self.next_file += 1;
        let path = PathBuf::from(format!("rows/{}", self.next_file));
        let deletes = if first == 0 { Deletes::Drop } else { Deletes::Keep };
        let stop = AtomicBool::new(false);
        let file =
            source.write((&self.disk, &path), deletes, |space| Some(space.table) == dropped, &stop);
        self.files.extend(file.unwrap().map(Arc::new));
    }

    pub(crate) fn snapshot(&self) -> Snapshot {
        Snapshot::new(self.files.clone(), [&self.memory])
    }
}

pub(crate) fn batch(changes: RowChanges) -> Batch {
    let mut bytes = Vec::new();
    changes.split(usize::MAX)[0].encode(&mut bytes);
    Batch::decode(&mut Reader::new(&bytes)).unwrap()
}

pub(crate) fn key(table: u32, number: u32) -> Bytes {
    [table, 0, number].map(u32::to_be_bytes).concat().into()
}

/// Returns keys that often are prefixes of each other, and end in the lowest and highest bytes.
pub(crate) fn random_key(random: &mut StdRng) -> Bytes {
    let mut key = [random.random_range(0..3), 0].map(u32::to_be_bytes).concat();
    for _ in 0..random.random_range(0..5) {
        key.push([0, 1, 7, 254, 255][random.random_range(0..5)]);
    }
    key.into()
}

pub(crate) fn random_range(random: &mut StdRng) -> KeyRange {
    match random.random_range(0..8) {
        0 => KeyRange { start: random_key(random), end: Bytes::new() },
        1 | 2 => KeyRange { start: random_key(random), end: random_key(random) },
        3 | 4 => KeyRange::prefix(&random_key(random)),
        _ => KeyRange::key(&random_key(random)),
    }
}

fn random_value(random: &mut StdRng) -> Option<Bytes> {
    let len = match random.random_range(0..100) {
        0..30 => return None,
        30..35 => 0,
        35 => 20_000,
        _ => random.random_range(1..300),
    };
    Some(vec![random.random(); len].into())
}

fn check(snapshot: &Snapshot, model: &Model, random: &mut StdRng) {
    let keys: Vec<Bytes> = (0..20).map(|_| random_key(random)).collect();
    let values: Vec<_> = keys.iter().map(|key| model.get(key).cloned()).collect();
    assert_eq!(snapshot.get(&keys).unwrap(), values);
    let range = random_range(random);
    let mut wanted: Vec<(Bytes, Bytes)> = model.clone().into_iter().collect();
    wanted.retain(|(key, _)| range.contains(key));
    let (mut found, mut rest, entries_max) =
        (Vec::new(), range.clone(), random.random_range(1..90));
    loop {
        let page = snapshot.scan(&rest, entries_max).unwrap();
        assert!(page.entries.len() <= entries_max);
        let quick = snapshot.scan_within((&rest, Direction::Forward), entries_max, 30).unwrap();
        assert!(quick.is_none_or(|quick| quick == page));
        found.extend(page.entries.clone());
        if page.is_last {
            break;
        }
        rest = rest.after(&page.entries.last().unwrap().0);
    }
    assert_eq!(found, wanted, "{range:?}");
    let mut rest = range.clone();
    loop {
        let page = snapshot.scan_within((&rest, Direction::Backward), entries_max, usize::MAX);
        let page = page.unwrap().unwrap();
        page.entries.iter().for_each(|entry| assert_eq!(found.pop().as_ref(), Some(entry)));
        if page.is_last {
            break;
        }
        rest = rest.before(&page.entries.last().unwrap().0);
    }
    assert_eq!(found, [], "backward in {range:?}");
    for (skipped, holds) in [(0, true), (1, wanted.is_empty())] {
        let mut digest = Digest::default();
        wanted.iter().skip(skipped).for_each(|(key, value)| digest.add(key, value));
        let conditions = vec![Condition { range: range.clone(), digest }];
        let expected = batch(RowChanges { conditions, writes: Vec::new() });
        assert_eq!(snapshot.satisfies(&expected).unwrap(), holds);
    }
}

#[test]
fn snapshots_read_what_a_btree_map_held() {
    for seed in 0..30 {
        let mut random = StdRng::seed_from_u64(seed);
        let (mut map, mut model) = (Map::default(), Model::new());
        let mut old = (map.snapshot(), model.clone());
        for _ in 0..60 {
            match random.random_range(0..20) {
                0..3 => map.merge(map.files.len(), None),
                3 => map.merge(random.random_range(0..=map.files.len()), None),
                4 => {
                    map.merge(0, Some(TableId(2)));
                    model.retain(|key, _| key[3] != 2);
                    assert!(map.files.iter().flat_map(|f| f.spaces()).all(|s| s.deletes == 0));
                }
                5 => old = (map.snapshot(), model.clone()),
                _ => {
                    let writes = (0..random.random_range(1..120))
                        .map(|_| (random_key(&mut random), random_value(&mut random)));
                    let writes: Vec<_> = writes.collect();
                    for (key, value) in writes.clone() {
                        match value {
                            Some(value) => model.insert(key, value),
                            None => model.remove(&key),
                        };
                    }
                    map.write(writes);
                }
            }
            check(&map.snapshot(), &model, &mut random);
            check(&old.0, &old.1, &mut random);
        }
    }
}

#[test]
fn a_prefix_range_has_exactly_the_keys_with_that_prefix() {
    let keys: [&[u8]; 8] =
        [&[], &[0], &[1], &[1, 255], &[1, 255, 255], &[2], &[255], &[255, 255, 3]];
    for prefix in keys {
        for key in keys {
            assert_eq!(KeyRange::prefix(prefix).contains(key), key.starts_with(prefix));
            assert_eq!(KeyRange::key(prefix).contains(key), key == prefix);
        }
    }
}

#[test]
fn a_digest_tells_where_a_key_ends_and_its_value_begins() {
    let digest = |entries: &[(&str, &str)]| {
        let mut digest = Digest::default();
        entries.iter().for_each(|(key, value)| digest.add(key.as_bytes(), value.as_bytes()));
        digest
    };
    assert_ne!(digest(&[("ab", "c")]), digest(&[("a", "bc")]));
    assert_ne!(digest(&[("", "")]), digest(&[]));
    assert_ne!(digest(&[("a", "1"), ("b", "2")]), digest(&[("a", "2"), ("b", "1")]));
}

#[test]
fn absent_keys_are_rarely_looked_for_on_disk() {
    let mut map = Map::default();
    map.write((0..20_000).map(|number| (key(1, 2 * number), Some(key(0, number)))).collect());
    map.merge(0, None);
    let snapshot = map.snapshot();
    map.disk.open(map.files[0].path()).unwrap().set_len(0).unwrap();
    assert!(snapshot.get(&[key(1, 2)]).is_err(), "every read of the disk fails");
    let read = (0..20_000).filter(|number| snapshot.get(&[key(1, 2 * number + 1)]).is_err());
    assert!(read.count() < 200);
}

#[test]
fn pages_are_bounded_in_bytes_and_never_empty() {
    let mut map = Map::default();
    map.write((0..3).map(|number| (key(1, number), Some(vec![0; 5 << 20].into()))).collect());
    map.merge(0, None);
    let page = map.snapshot().scan(&KeyRange::ALL, usize::MAX).unwrap();
    assert_eq!((page.entries.len(), page.is_last), (1, false));
    assert_eq!(map.snapshot().get(&[key(1, 0), key(1, 1)]).unwrap().len(), 1);
}

#[test]
fn a_stopped_merge_leaves_no_file() {
    let mut map = Map::default();
    map.write(vec![(key(1, 1), Some(key(1, 1)))]);
    let (path, stop) = (PathBuf::from("rows/1"), AtomicBool::new(true));
    let written = map.snapshot().write((&map.disk, &path), Deletes::Keep, |_| false, &stop);
    assert!(written.unwrap().is_none());
    assert!(map.disk.open(&path).is_err());
}
