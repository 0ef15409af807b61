//! A record of uses outlives renames, and goes with its objects. The commands are given as the log stores them.

use meta::{Catalog, Command, Dependent, Used, Uses};
use model::TableId;

const VIEW: Dependent = Dependent::Relation(TableId(2));
const CREATE: &str = r#"{"All": [
    {"Bootstrap": {"verifier": null}},
    {"CreateTable": {"database": 1, "name": "t", "columns": [
        {"name": "v", "kind": {"Field": "F64"}, "not_null": false}]}},
    {"CreateView": {"database": 1, "name": "w", "columns": [], "definition": "a", "replace": false}}]}"#;
const USES: &str =
    r#"{"objects": [["Whole", {"Rows": 1}], ["Whole", {"Column": [1, 1]}]], "is_by_name": false}"#;
const REWRITE: &str =
    r#"{"Uses": {"Rewrite": {"dependent": {"Relation": 2}, "old": ["a"], "new": ["b"]}}}"#;
const RENAME: &str = r#"{"AlterTable": {"table": 1, "change": {"Rename": "u"}}}"#;
const DROP: &str = r#"{"DropTable": {"table": 1}}"#;

fn after(commands: &[&str]) -> meta::Result<Catalog> {
    let apply = |catalog: Catalog, json: &&str| {
        catalog.with(&serde_json::from_str::<Command>(json).unwrap())
    };
    [CREATE].iter().chain(commands).try_fold(Catalog::default(), apply)
}

fn bind() -> String {
    let stamp = after(&[]).unwrap().stamp(VIEW, &serde_json::from_str::<Uses>(USES).unwrap());
    format!(r#"{{"Uses": {{"Bind": [{{"Relation": 2}}, {USES}, {stamp}]}}}}"#)
}

#[test]
fn a_record_outlives_renames_and_reaches_a_standby() {
    let rows = after(&[&bind(), RENAME, REWRITE]).unwrap().logged_rows();
    let standby = Catalog::default().with_rows(&rows);
    assert_eq!(standby.dependents(&Used::whole(TableId(1))), [VIEW].into());
}

#[test]
fn no_record_names_a_dropped_object_or_an_older_text() {
    assert!(after(&[&bind(), DROP]).unwrap().uses(VIEW).is_none());
    assert!(after(&[REWRITE, &bind()]).is_err());
    assert!(after(&[DROP, &bind()]).is_err());
}

#[test]
fn a_drop_must_know_of_each_dependent() {
    let expect = |known| format!(r#"{{"Uses": {{"Expect": [[{{"Rows": 1}}], [{known}]]}}}}"#);
    assert!(after(&[&bind(), &expect("")]).is_err());
    assert!(after(&[&bind(), &expect(r#"{"Relation": 2}"#)]).is_ok());
}
