//! A job ends once, by its commit or by an undo. The commands are given as the log stores them.

use meta::{Catalog, Command, JobPhase};
use model::{DatabaseId, TableId};

const COPY: TableId = TableId(1);
const BEGIN: &str = r#"{"All": [
    {"Bootstrap": {"verifier": null}},
    {"CreateTable": {"database": 1, "name": "__rewrite_1_1_1", "columns": [
        {"name": "v", "kind": {"Field": "F64"}, "not_null": false}]}},
    {"Job": {"Begin": {"id": 1, "kind": "Alter", "database": 1, "table": "t", "node": 1, "session": 1,
        "progress": {"phase": "Copying", "rows": 0}}}}]}"#;
const ADVANCE: &str = r#"{"Job": {"Advance": [1, {"phase": "Staged", "rows": 7}]}}"#;
const PUBLISH: &str =
    r#"{"All": [{"AlterTable": {"table": 1, "change": {"Rename": "t"}}}, {"Job": {"Finish": 1}}]}"#;
const UNDO: &str = r#"{"Job": {"Undo": 1}}"#;

fn after(commands: &[&str]) -> meta::Result<Catalog> {
    let apply = |catalog: Catalog, json: &&str| {
        catalog.with(&serde_json::from_str::<Command>(json).unwrap())
    };
    commands.iter().try_fold(Catalog::default(), apply)
}

#[test]
fn a_running_job_has_its_progress_and_a_hidden_copy() {
    let catalog = after(&[BEGIN, ADVANCE]).unwrap();
    let progress = catalog.job(COPY).unwrap().progress;
    assert_eq!((progress.phase, progress.rows), (JobPhase::Staged, 7));
    assert_eq!((catalog.copies().count(), catalog.relations(DatabaseId(1)).count()), (1, 0));
}

#[test]
fn an_undo_after_the_commit_leaves_the_table() {
    let catalog = after(&[BEGIN, PUBLISH, UNDO, ADVANCE]).unwrap();
    assert_eq!(catalog.relation(DatabaseId(1), "t").map(|table| table.id), Some(COPY));
    assert_eq!(catalog.jobs().count(), 0);
}

#[test]
fn an_undo_drops_the_copy_and_refuses_the_commit() {
    let catalog = after(&[BEGIN, UNDO, UNDO, ADVANCE]).unwrap();
    assert_eq!((catalog.jobs().count(), catalog.table_by_id(COPY)), (0, None));
    assert!(after(&[BEGIN, UNDO, r#"{"Job": {"Finish": 1}}"#]).is_err());
}
