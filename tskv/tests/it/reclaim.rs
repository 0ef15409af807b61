//! Freeing space keeps every row: through power cuts, beside scans, and when a retired series returns.

use std::ops::Range;
use std::sync::atomic::AtomicBool;

use model::TimeRange;
use tskv::disk::SimDisk;
use tskv::reclaim::{self, Step, Urgency};
use tskv::{SeriesFilter, UnusedSeries, WriteId, encode_write};

use crate::store::{FIELDS, TestDelete, TestVnode, TestWrite};

fn id(sequence: u64) -> WriteId {
    WriteId { session: 1, sequence }
}

fn rows(times: Range<i64>, series_count: i64) -> TestWrite {
    let row = |time: i64| {
        (Some((time % series_count).to_string()), time, vec![Some(time * time % 9_973)])
    };
    TestWrite { columns: vec![FIELDS[0]], rows: times.map(row).collect() }
}

fn step(store: &TestVnode, room_bytes: u64) -> Step {
    reclaim::step(store.vnode(), Urgency::Demanded, room_bytes, &AtomicBool::new(false)).unwrap()
}

/// Returns a vnode with one file, of which only the last hundred times are not deleted. Its table has
/// no key, so a row that is stored twice shows.
fn mostly_deleted(disk: &SimDisk, rows_count: i64, series_count: i64) -> TestVnode {
    let mut store = TestVnode::open(disk).unwrap();
    let points = model::Points { keyless: true, ..rows(0..rows_count, series_count).points() };
    store.propose(encode_write(id(1), 0, &[points])).unwrap();
    store.flush().unwrap();
    let times = TimeRange { min: 0, max: rows_count - 101 };
    store.delete(id(2), &TestDelete::Matching(None, times)).unwrap();
    store.flush().unwrap();
    store
}

#[test]
fn a_file_that_is_rewritten_in_place_keeps_its_rows_through_any_power_cut() {
    let disk = SimDisk::default();
    let store = mostly_deleted(&disk, 15_000, 3);
    let expected = store.listed(TimeRange::ALL).unwrap();
    let (mut state, start) = (disk.state(), disk.journal().len());
    while step(&store, 0) == Step::Made {}
    assert_eq!((store.vnode().size().files, store.vnode().size().tombstones), (3, 0));
    for (at, event) in (0..).zip(&disk.journal()[start..]) {
        state.apply(event);
        for survivor in 0..3 {
            let recovered = TestVnode::open(&state.crash(3 * at + survivor)).unwrap();
            assert_eq!(recovered.listed(TimeRange::ALL).unwrap(), expected, "after event {at}");
        }
    }
}

#[test]
fn a_file_is_not_shortened_under_a_scan_or_a_backup() {
    let store = mostly_deleted(&SimDisk::default(), 15_000, 3);
    let request = TestVnode::request(TimeRange::ALL, SeriesFilter::default());
    let scan = store.vnode().scan(request).unwrap();
    assert_eq!(step(&store, 0), Step::InUse);
    assert_eq!(TestVnode::list(scan).unwrap().len(), 100);
    let backup = store.vnode().flush_and_pin(|| {}).unwrap();
    assert_eq!(step(&store, 0), Step::InUse);
    drop(backup);
    assert_eq!(step(&store, 0), Step::Made);
}

#[test]
fn a_series_is_retired_only_if_no_write_has_come_between() {
    let disk = SimDisk::default();
    let mut store = mostly_deleted(&disk, 500, 500);
    let request = TestVnode::request(TimeRange::ALL, SeriesFilter::default());
    let scan = store.vnode().scan(request).unwrap();
    assert_eq!(step(&store, u64::MAX), Step::Made);
    let [first, second] = [(); 2].map(|()| UnusedSeries::of(store.vnode()).unwrap());
    let overtaken = first.into_command(store.vnode(), id(4), 0).unwrap();
    let write = |store: &mut TestVnode, sequence, times| {
        let points = model::Points { keyless: true, ..rows(times, 500).points() };
        store.propose(encode_write(id(sequence), 0, &[points])).unwrap();
    };
    write(&mut store, 3, 0..10);
    store.propose(overtaken).unwrap();
    assert_eq!(store.vnode().series(), 500);
    let command = second.into_command(store.vnode(), id(5), 0).unwrap();
    store.propose(command).unwrap();
    assert_eq!(store.vnode().series(), 110);
    write(&mut store, 6, 10..20);
    let expected = store.listed(TimeRange::ALL).unwrap();
    store.flush().unwrap();
    assert_eq!(step(&store, u64::MAX), Step::InUse);
    drop(scan);
    assert_eq!([(); 2].map(|()| step(&store, u64::MAX)), [Step::Made, Step::Done]);
    let store = TestVnode::open(&disk.state().crash(0)).unwrap();
    assert_eq!((store.vnode().series(), expected.len()), (120, 120));
    assert_eq!(store.listed(TimeRange::ALL).unwrap(), expected);
}
