//! The simulation itself: a seed decides a whole run, and what a power cut leaves of the catalog.

use std::collections::BTreeSet;

use meta::{Durability, Edit, Family, StoreEngine};
use tskv::disk::SimDisk;

use super::nodes::catalog_engine::CatalogEngine;
use super::runs::assert_repeats;

#[test]
fn the_same_seed_gives_the_same_trace_of_whole_nodes() {
    assert_repeats("bank::lasting::two_healthy_nodes_serve_while_the_third_stays_sick", 6..7);
    assert_repeats("bank::no_fault_splits_a_transaction_or_loses_an_update", 1..5);
}

#[test]
fn a_power_cut_takes_only_the_last_unsynced_writes_of_the_catalog() {
    let disk = SimDisk::default();
    let engine = CatalogEngine::open(&disk).unwrap();
    for (key, durability) in
        [(1, Durability::Synced), (2, Durability::Buffered), (3, Durability::Buffered)]
    {
        engine.write(&[Edit::Put(Family::Rows, &[key], b"row")], durability).unwrap();
    }
    let mut outcomes = BTreeSet::new();
    for seed in 0..32 {
        let engine = CatalogEngine::open(&disk.state().crash(seed)).unwrap();
        let is_kept = |key: &u8| engine.get(Family::Rows, &[*key]).unwrap().is_some();
        outcomes.insert((1..=3).filter(is_kept).collect::<Vec<u8>>());
    }
    assert_eq!(Vec::from_iter(outcomes), [vec![1], vec![1, 2], vec![1, 2, 3]]);
}
