//! Damaged files are reported, and no bytes make a decoder panic.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use disk::{SimDisk, read_file, write_new_file};
use model::wire::Reader;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use rowstore::wire::{decode_list, encode_list};
use rowstore::{Batch, Error, KeyRange, Memtable, RowFile, Snapshot};

use crate::changes::random_changes;
use crate::map::{Map, key};

/// Returns a map with one file of three blocks.
fn sample() -> Map {
    let mut map = Map::default();
    map.write(
        (0..80).map(|number| (key(1, number), Some(vec![number as u8; 200].into()))).collect(),
    );
    map.merge(0, None);
    map
}

fn open(bytes: &[u8]) -> Result<RowFile, Error> {
    let (disk, path) = (SimDisk::default(), Path::new("rows/copy"));
    write_new_file(&disk, path, bytes).unwrap();
    RowFile::open(&disk, path)
}

fn is_reported(bytes: &[u8]) -> bool {
    matches!(open(bytes).and_then(|file| file.verify()), Err(Error::Corrupt { .. }))
}

#[test]
fn every_flipped_bit_and_every_cut_of_a_file_is_reported() {
    let map = sample();
    let mut bytes = read_file(&map.disk, map.files[0].path()).unwrap();
    assert!(!is_reported(&bytes));
    for at in 0..bytes.len() {
        assert!(is_reported(&bytes[..at]), "cut at {at}");
        for bit in 0..8 {
            bytes[at] ^= 1 << bit;
            assert!(is_reported(&bytes), "bit {bit} of byte {at}");
            bytes[at] ^= 1 << bit;
        }
    }
}

#[test]
fn a_damaged_block_fails_only_the_reads_that_need_it() {
    let map = sample();
    let mut bytes = read_file(&map.disk, map.files[0].path()).unwrap();
    bytes[10] ^= 1;
    let snapshot = Snapshot::new([Arc::new(open(&bytes).unwrap())], []);
    assert!(snapshot.get(&[key(1, 0)]).is_err());
    assert!(snapshot.scan(&KeyRange::ALL, 100).is_err());
    assert_eq!(snapshot.get(&[key(1, 79)]).unwrap(), [Some(Bytes::from(vec![79; 200]))]);
}

#[test]
fn mutated_commands_and_lists_never_panic() {
    let mut random = StdRng::seed_from_u64(1);
    for round in 0..20_000 {
        let (mut changes, mut bytes) = (random_changes(&mut random), Vec::new());
        if round % 2 == 0 {
            changes.writes.push((key(5, 0), Some(vec![1; 900].into())));
        }
        changes.split(usize::MAX)[0].encode(&mut bytes);
        for _ in 0..random.random_range(1..4) {
            let at = random.random_range(0..bytes.len());
            bytes[at] = [0, 1, 127, 255, random.random()][random.random_range(0..5)];
        }
        if let Ok(batch) = Batch::decode(&mut Reader::new(&bytes)) {
            let mut memory = Memtable::default();
            memory.push(&batch);
            memory.push(&batch);
            Snapshot::new([], [&memory.merged()]).satisfies(&batch).unwrap();
            assert_eq!(batch.conflicts(&batch), batch.has_writes());
        }
        if let Ok(list) = decode_list(&bytes.into()) {
            assert_eq!(decode_list(&encode_list(list.iter().map(Option::as_ref))), Ok(list));
        }
    }
}

#[test]
fn the_format_of_a_file_is_that_of_the_fixture() {
    let fixture = include_bytes!("../fixtures/sample.rows");
    let stored = Snapshot::new([Arc::new(open(fixture).unwrap())], []);
    let map = sample();
    let all = |snapshot: &Snapshot| snapshot.scan(&KeyRange::ALL, usize::MAX).unwrap().entries;
    assert_eq!(all(&stored), all(&map.snapshot()));
    // By key, the stored filter decides whether a block is read.
    assert_eq!(stored.get(&[key(1, 79)]).unwrap(), [Some(vec![79; 200].into())]);
    let written = read_file(&map.disk, map.files[0].path()).unwrap();
    assert_eq!(written[..], fixture[..]);
}
