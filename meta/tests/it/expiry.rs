//! The ledger of expiry. Its commands and its row are given as they are stored.

use meta::{Catalog, Command, ExpiryLedger};
use model::{DatabaseId, TableId};

const TABLES: &str = r#"{"All": [
    {"Bootstrap": {"verifier": null}},
    {"EnableFormats": 6},
    {"CreateTable": {"database": 1, "name": "old", "columns": [
        {"name": "v", "kind": {"Field": "F64"}, "not_null": false}]}},
    {"CreateTable": {"database": 1, "name": "new", "columns": [
        {"name": "v", "kind": {"Field": "F64"}, "not_null": false}]}}]}"#;
const REWRITE: &str = r#"{"All": [
    {"Expiry": {"Hide": [1, 50]}},
    {"Expiry": {"NoteLateRows": [1, 2]}},
    {"Expiry": {"Hold": [1, null, {"reason": "a copy", "since_ns": 7}]}},
    {"CopyGrants": {"from": 1, "to": 2}},
    {"DropTable": {"table": 1}}]}"#;
const LEDGER: &str = r#"{"hold": {"reason": "a copy", "since_ns": 7}, "tables": {"2": {
    "dropped": [{"number": 2, "times": {"min": 0, "max": 19}}], "hidden_before_ns": 50,
    "has_late_rows": true}}}"#;

fn drop_times(min: i64, max: i64) -> String {
    format!(r#"{{"Expiry": {{"Drop": [1, {{"min": {min}, "max": {max}}}]}}}}"#)
}

fn ledger_after(commands: impl IntoIterator<Item = String>) -> ExpiryLedger {
    let apply = |catalog: Catalog, json: String| {
        catalog.with(&serde_json::from_str::<Command>(&json).unwrap()).unwrap()
    };
    let catalog = [TABLES.to_owned()].into_iter().chain(commands).fold(Catalog::default(), apply);
    ExpiryLedger::clone(&catalog.database_by_id(DatabaseId(1)).unwrap().expired)
}

#[test]
fn the_entry_of_a_table_passes_to_its_successor() {
    let ledger = ledger_after([drop_times(0, 9), drop_times(0, 19), REWRITE.to_owned()]);
    assert_eq!(ledger, serde_json::from_str::<ExpiryLedger>(LEDGER).unwrap());
}

#[test]
fn many_drops_take_few_ranges_and_none_is_forgotten() {
    let removed = ledger_after((0..40).map(|at| drop_times(2 * at, 2 * at))).removed(TableId(1));
    assert_eq!(removed.len(), 16);
    assert!((0..40).all(|at| removed.iter().any(|times| times.contains(2 * at))));
}

#[test]
fn drops_within_hidden_chunks_stay_apart_up_to_a_limit() {
    let hide = [TABLES.to_owned(), r#"{"Expiry": {"Hide": [1, 1000]}}"#.to_owned()];
    let commands = hide.into_iter().chain((0..300).map(|at| drop_times(2 * at, 2 * at)));
    let catalog = commands.fold(Catalog::default(), |catalog, json| {
        catalog.with(&serde_json::from_str::<Command>(&json).unwrap()).unwrap_or(catalog)
    });
    let removed = catalog.database_by_id(DatabaseId(1)).unwrap().expired.removed(TableId(1));
    assert_eq!(removed.len(), 256);
    assert!(removed.iter().all(|times| times.min == times.max));
}

#[test]
fn hidden_chunks_keep_the_number_of_their_drop_through_many_later_ones() {
    let hide = [drop_times(0, 49), r#"{"Expiry": {"Hide": [1, 50]}}"#.to_owned()];
    let ledger =
        ledger_after(hide.into_iter().chain((30..60).map(|at| drop_times(2 * at, 2 * at))));
    let first = ledger.dropped(TableId(1))[0];
    assert_eq!((first.number, first.times.max), (1, 49));
}
