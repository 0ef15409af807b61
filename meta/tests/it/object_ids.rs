//! The object ids of rewritten tables, as the log and the catalog store them.

use meta::{Catalog, Command};
use model::TableId;
use serde_json::{Value, json};

fn apply(catalog: &Catalog, commands: &Value) -> meta::Result<Catalog> {
    catalog.with(&serde_json::from_value::<Command>(json!({"All": commands})).unwrap())
}

fn create(name: &str) -> Value {
    let field = json!({"name": "v", "kind": {"Field": "F64"}, "not_null": false});
    json!({"CreateTable": {"database": 1, "name": name, "columns": [field]}})
}

fn drop_table(table: u32) -> Value {
    json!({"DropTable": {"table": table}})
}

fn keep(table: u32, object_id: u32) -> Value {
    json!({"KeepObjectId": {"table": table, "object_id": object_id}})
}

/// Returns a catalog in which table 2 has replaced table 1, beside a table 3.
fn rewritten() -> Catalog {
    let start = json!({"Bootstrap": {"verifier": null}});
    let commands = json!([start, create("a"), create("b"), create("c"), drop_table(1), keep(2, 1)]);
    apply(&Catalog::default(), &commands).unwrap()
}

#[test]
fn an_object_id_leads_to_the_latest_storage_until_the_table_is_dropped() {
    let twice = apply(&rewritten(), &json!([drop_table(2), keep(3, 1)])).unwrap();
    let table = twice.table_by_object_id(TableId(1)).unwrap();
    assert_eq!(table.id, TableId(3));
    assert_eq!(serde_json::to_value(&**table).unwrap()["first_id"], 1);
    assert!(twice.table_by_object_id(TableId(3)).is_none());
    let dropped = apply(&twice, &json!([drop_table(3)])).unwrap();
    assert_eq!(dropped.storage_id(TableId(1)), TableId(1));
}

#[test]
fn an_object_id_that_is_in_use_or_was_never_handed_out_is_refused() {
    for object_id in [1, 2, 3, 4] {
        assert!(apply(&rewritten(), &json!([keep(3, object_id)])).is_err(), "{object_id}");
    }
}

#[test]
fn a_backup_with_one_object_id_for_two_tables_is_corrupt() {
    let mut excerpt = rewritten().excerpt();
    excerpt.check().unwrap();
    excerpt.tables[1].first_id = Some(TableId(1));
    assert!(excerpt.check().is_err());
}
