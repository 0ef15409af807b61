//! The entries that are applied without another thread.

use bytes::Bytes;
use tskv::disk::SimDisk;
use tskv::{Outcome, Progress, WriteId, encode_write};

use crate::store::{FIELDS, TestVnode, TestWrite};

/// Returns a write of so many rows of one series.
fn write(sequence: u64, rows_count: i64) -> Bytes {
    let rows = (0..rows_count).map(|time| (None, time, vec![Some(time)])).collect();
    let points = TestWrite { columns: vec![FIELDS[0]], rows }.points();
    encode_write(WriteId { session: 1, sequence }, 0, &[points])
}

#[test]
fn a_few_hundred_rows_of_known_series_in_few_batches_are_brief() {
    let mut store = TestVnode::open(&SimDisk::default()).unwrap();
    store.propose(write(1, 1)).unwrap();
    let progress = Progress { applied: 100, raft_state: "state".into() };
    let apply =
        |commands: &[Bytes]| store.vnode().apply_if_brief(&progress, commands).map(Result::unwrap);
    let many_batches: Vec<Bytes> = (2..40).map(|sequence| write(sequence, 1)).collect();
    assert_eq!(apply(&many_batches), None);
    assert_eq!(apply(&[write(2, 5_000)]), None);
    assert_eq!(apply(&[write(2, 250)]), Some(vec![Outcome::Applied]));
}
