//! Tables without a key keep every row, in order of arrival where several have one time, through writes, deletes,
//! changes, flushes, compactions, restarts and images.

use model::{Points, TimeRange};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tskv::disk::SimDisk;
use tskv::{CompactionRequest, Move, WriteId, encode_move, encode_write};

use crate::store::{FIELDS, Listed, TestDelete, TestVnode, TestWrite};

/// Returns rows as a scan gives them: by tag, NULL last, then time, then arrival.
fn in_order(rows: &[Listed], times: TimeRange) -> Vec<Listed> {
    let mut rows: Vec<Listed> =
        rows.iter().filter(|(_, time, _)| times.contains(*time)).cloned().collect();
    rows.sort_by(|a, b| (a.0.is_none(), &a.0, a.1).cmp(&(b.0.is_none(), &b.0, b.1)));
    rows
}

fn listed(write: &TestWrite) -> impl Iterator<Item = Listed> {
    write.rows.iter().map(|(tag, time, values)| {
        let value = |field: &u32| {
            let at = write.columns.iter().position(|column| column == field)?;
            values[at]
        };
        (tag.clone(), *time, FIELDS.iter().map(value).collect())
    })
}

fn keyless(write: &TestWrite) -> Points {
    Points { keyless: true, ..write.points() }
}

fn is_deleted(delete: &TestDelete, (tag, time, _): &Listed) -> bool {
    match delete {
        TestDelete::Rows(rows) => rows.contains(&(tag.clone(), *time)),
        TestDelete::Matching(of_tag, times) => {
            of_tag.as_ref().is_none_or(|of_tag| of_tag == tag) && times.contains(*time)
        }
    }
}

fn check(seed: u64, steps: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    let disk = SimDisk::default();
    let mut store = TestVnode::open(&disk).unwrap();
    let mut rows: Vec<Listed> = Vec::new();
    for step in 1..=steps {
        let id = WriteId { session: 1, sequence: step };
        match random.random_range(0..20) {
            0..=1 => store.flush().unwrap(),
            2 => store.compact(CompactionRequest::Due).unwrap(),
            3 => store.compact(CompactionRequest::Whole).unwrap(),
            4 => {
                drop(store);
                store = TestVnode::open(&disk).unwrap();
            }
            5 => {
                store.flush().unwrap();
                let mut other = TestVnode::open(&SimDisk::default()).unwrap();
                other.take_image(&store).unwrap();
                let found = other.listed(TimeRange::ALL).unwrap();
                assert_eq!(found, in_order(&rows, TimeRange::ALL), "seed {seed}, image");
            }
            6..=7 => {
                let delete = TestDelete::random(&mut random);
                store.delete(id, &delete).unwrap();
                rows.retain(|row| !is_deleted(&delete, row));
            }
            8 => {
                // A change of some rows writes all those of their times anew.
                let deleted = TestDelete::Rows(
                    TestWrite::random(&mut random)
                        .rows
                        .into_iter()
                        .map(|row| (row.0, row.1))
                        .collect(),
                );
                let TestDelete::Rows(keys) = &deleted else { continue };
                let names = keys.iter().map(|(tag, time)| (tag.clone(), *time, Vec::new()));
                let names = TestWrite { columns: Vec::new(), rows: names.collect() };
                let write = TestWrite::random(&mut random);
                let (old, new) = (names.points(), keyless(&write));
                let moved = Move { deleted: &old, written: &new };
                store.propose(encode_move(id, 0, &moved)).unwrap();
                rows.retain(|row| !is_deleted(&deleted, row));
                rows.extend(listed(&write));
            }
            9 => {
                let times = TimeRange { min: random.random_range(-20..20), max: 12 };
                let found = store.listed(times).unwrap();
                assert_eq!(found, in_order(&rows, times), "seed {seed}, step {step}");
            }
            _ => {
                let write = TestWrite::random(&mut random);
                store.propose(encode_write(id, 0, &[keyless(&write)])).unwrap();
                rows.extend(listed(&write));
            }
        }
    }
    let expected = in_order(&rows, TimeRange::ALL);
    assert_eq!(store.listed(TimeRange::ALL).unwrap(), expected, "seed {seed}");
    store.flush().unwrap();
    store.compact(CompactionRequest::Whole).unwrap();
    store.vnode().verify().unwrap();
    assert_eq!(store.listed(TimeRange::ALL).unwrap(), expected, "seed {seed}, compacted");
    assert_eq!(store.exact_rows(), Some(rows.len()), "seed {seed}: one run tells its rows");
}

#[test]
fn every_row_is_kept_in_order_of_arrival() {
    (0..120).for_each(|seed| check(seed, 120));
}

/// What package version 0.2.0 wrote.
#[test]
fn commands_without_a_key_are_read() {
    for (command, rows) in [
        (include_bytes!("../fixtures/keyless_write.bin").as_slice(), 3),
        (include_bytes!("../fixtures/keyless_move.bin"), 2),
    ] {
        let written = tskv::rows_written(command).unwrap();
        assert!(written[0].keyless && written[0].rows() == rows);
    }
}

#[test]
fn many_rows_of_one_instant_are_read_by_and_by() {
    const ROWS: i64 = 150_000;
    let mut store = TestVnode::open(&SimDisk::default()).unwrap();
    let mut rows: Vec<Listed> = Vec::new();
    for part in 0..15_u64 {
        let values = (0..ROWS / 15).map(|row| part as i64 * ROWS / 15 + row);
        // Some are of the instants around.
        let row = |value: i64| (None, 5 + i64::from(value % 1_000 == 0), vec![Some(value)]);
        let write = TestWrite { columns: vec![2], rows: values.map(row).collect() };
        let id = WriteId { session: 1, sequence: part + 1 };
        store.propose(encode_write(id, 0, &[keyless(&write)])).unwrap();
        rows.extend(listed(&write));
        if part % 4 == 3 {
            store.flush().unwrap();
        }
    }
    let expected = in_order(&rows, TimeRange::ALL);
    assert!(store.listed(TimeRange::ALL).unwrap() == expected, "of files and of memory");
    store.flush().unwrap();
    store.compact(CompactionRequest::Whole).unwrap();
    assert!(store.listed(TimeRange::ALL).unwrap() == expected, "as one run");
    let one = TimeRange { min: 5, max: 5 };
    assert!(store.listed(one).unwrap() == in_order(&rows, one), "one instant");
}
