//! The checks and the retention of a series table, as the log and the catalog store them.

use meta::{Catalog, Command};
use model::TableId;
use serde_json::json;

#[test]
fn a_series_table_stores_its_rules_as_the_command_has_them() {
    let check = json!({"id": 2, "name": "positive", "condition": "v > 0", "is_unvalidated": true});
    let rules = json!({"checks": [check], "chunk_ns": 1000, "drop_after": "30 days"});
    let field = json!({"name": "v", "kind": {"Field": "F64"}, "not_null": false});
    let command = json!({"All": [
        {"Bootstrap": {"verifier": null}},
        {"CreateTable": {"database": 1, "name": "t", "columns": [field]}},
        {"AlterTable": {"table": 1, "change": {"Rules": rules}}},
    ]});
    let command: Command = serde_json::from_value(command).unwrap();
    let catalog = Catalog::default().with(&command).unwrap();
    let table = catalog.table_by_id(TableId(1)).unwrap();
    assert_eq!(serde_json::to_value(&**table).unwrap()["rules"], rules);
}

#[test]
fn the_columns_that_name_a_device_are_stored_by_their_names() {
    let stored = json!({"checks": [], "chunk_ns": null, "drop_after": null, "series": ["meter"]});
    let rules: model::schema::SeriesRules = serde_json::from_value(stored.clone()).unwrap();
    assert_eq!(rules.series, Some(vec!["meter".to_owned()]));
    assert_eq!(serde_json::to_value(&rules).unwrap(), stored);
}
