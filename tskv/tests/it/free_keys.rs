//! The leader's test of new rows: against a plain map, within one entry, and beside prepared transactions.

use bytes::Bytes;
use model::{NodeId, TransactionId};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tskv::disk::SimDisk;
use tskv::{
    Blocking, Candidate, CompactionRequest, Outcome, Prepare, WriteId, encode_prepare, encode_write,
};

use crate::store::{TABLE, TestDelete, TestVnode, TestWrite};

const TAKEN: Option<Outcome> = Some(Outcome::ConditionFailed);

fn id(sequence: u64) -> WriteId {
    WriteId { session: 1, sequence }
}

fn rows(sequence: u64, keys: &[(&str, i64)]) -> Bytes {
    let rows = keys.iter().map(|(tag, time)| (Some((*tag).to_owned()), *time, vec![Some(0)]));
    encode_write(id(sequence), 0, &[TestWrite { columns: vec![2], rows: rows.collect() }.points()])
}

fn new(command: Bytes) -> Candidate {
    Candidate { command, new_rows: vec![TABLE] }
}

fn blind(command: Bytes) -> Candidate {
    Candidate { command, new_rows: Vec::new() }
}

/// Returns the verdicts, which must be the same without blocking if there are any then.
fn refusals(store: &TestVnode, entry: &[Candidate]) -> Vec<Option<Outcome>> {
    let brief = store.vnode().test_keys(entry, Blocking::Refused).unwrap();
    let refusals = store.vnode().test_keys(entry, Blocking::Allowed).unwrap().unwrap();
    assert!(brief.is_none_or(|brief| brief == refusals));
    refusals
}

#[test]
fn a_key_is_taken_exactly_if_a_scan_has_it_whatever_is_flushed_compacted_or_replayed() {
    let mut counts = [0, 0];
    for seed in 0..6 {
        let (mut random, disk) = (StdRng::seed_from_u64(seed), SimDisk::default());
        let mut store = TestVnode::open(&disk).unwrap();
        for step in 1..60 {
            match random.random_range(0..10) {
                0 | 1 => drop(store.delete(id(step), &TestDelete::random(&mut random)).unwrap()),
                2 | 3 => store.flush().unwrap(),
                4 => store.compact(CompactionRequest::Whole).unwrap(),
                5 => {
                    drop(store);
                    store = TestVnode::open(&disk).unwrap();
                }
                _ => drop(store.write(id(step), &TestWrite::random(&mut random)).unwrap()),
            }
            let (stored, proposed) = (store.rows().unwrap(), TestWrite::random(&mut random));
            for pair in proposed.rows.chunks(2) {
                let mut keys: Vec<_> = pair.iter().map(|row| (row.0.clone(), row.1)).collect();
                keys.dedup();
                let is_taken =
                    keys.len() < pair.len() || keys.iter().any(|key| stored.contains_key(key));
                let write = TestWrite { columns: proposed.columns.clone(), rows: pair.to_vec() };
                let entry = [new(encode_write(id(100), 0, &[write.points()]))];
                let wanted = TAKEN.filter(|_| is_taken);
                assert_eq!(
                    refusals(&store, &entry),
                    [wanted],
                    "seed {seed}, step {step}: {keys:?}"
                );
                counts[usize::from(is_taken)] += 1;
            }
        }
    }
    assert!(counts.iter().all(|count| *count > 50), "free and taken: {counts:?}");
}

#[test]
fn earlier_commands_of_an_entry_take_their_keys() {
    let store = TestVnode::open(&SimDisk::default()).unwrap();
    let entry = [
        blind(rows(1, &[("a", 1)])),
        new(rows(2, &[("b", 1), ("a", 2)])),
        new(rows(3, &[("a", 1)])),
        new(rows(4, &[("c", 1), ("b", 1)])),
        blind(rows(5, &[("b", 1)])),
    ];
    assert_eq!(refusals(&store, &entry), [None, None, TAKEN, TAKEN, None]);
}

#[test]
fn a_retry_is_not_refused_for_its_own_rows() {
    let (mut store, first) = (TestVnode::open(&SimDisk::default()).unwrap(), rows(1, &[("a", 1)]));
    assert_eq!(refusals(&store, &[new(first.clone()), new(first.clone())]), [None, None]);
    store.propose(first.clone()).unwrap();
    assert_eq!(refusals(&store, &[new(first), new(rows(2, &[("a", 1)]))]), [None, TAKEN]);
}

#[test]
fn the_keys_of_another_prepared_transaction_are_busy() {
    let prepare = |sequence, number, key| {
        let transaction = TransactionId { node: NodeId(2), session: 3, number };
        let part = Prepare { transaction, is_last: false, is_exclusive: false };
        encode_prepare(id(sequence), 0, part, &[rows(0, key)])
    };
    let mut store = TestVnode::open(&SimDisk::default()).unwrap();
    store.propose(prepare(1, 1, &[("a", 1), ("a", 3)])).unwrap();
    let entry =
        [new(rows(2, &[("a", 1)])), new(rows(3, &[("b", 1)])), new(prepare(4, 1, &[("a", 2)]))];
    assert_eq!(refusals(&store, &entry), [Some(Outcome::Busy), None, None]);
}
