//! Builds the metadata file of a version, by the section "Table Metadata" of Iceberg's specification.

use serde_json::{Value, json};

use crate::schema::Field;
use crate::state::{Snapshot, State};

/// The table properties that name the source, and the run whose state goes with this version.
pub(crate) const ORIGIN: &str = "cnosdb.origin";
pub(crate) const RUN: &str = "cnosdb.run";
/// Ids of partition fields begin after this one.
const NO_PARTITION_FIELD: i64 = 999;

pub(crate) fn schema(id: i64, fields: &[Field]) -> Value {
    let field = |field: &Field| json!({ "id": field.id, "name": field.name, "required": false, "type": field.type_name });
    let fields: Vec<_> = fields.iter().map(field).collect();
    json!({ "type": "struct", "schema-id": id, "fields": fields })
}

// FORMAT: docs/formats/iceberg.md, v1
pub(crate) fn table(url: &str, state: &State, current: &Snapshot) -> Value {
    let schemas: Vec<_> = state.schemas.iter().map(|(id, fields)| schema(*id, fields)).collect();
    let snapshots: Vec<_> = state.snapshots.iter().map(|one| snapshot(url, one)).collect();
    let logged =
        |one: &Snapshot| json!({ "snapshot-id": one.version, "timestamp-ms": one.time_ms });
    json!({
        "format-version": 2,
        "table-uuid": state.uuid,
        "location": url,
        "last-sequence-number": current.version,
        "last-updated-ms": current.time_ms,
        "last-column-id": state.last_field,
        "current-schema-id": current.schema,
        "schemas": schemas,
        "default-spec-id": 0,
        "partition-specs": [{ "spec-id": 0, "fields": [] }],
        "last-partition-id": NO_PARTITION_FIELD,
        "default-sort-order-id": 0,
        "sort-orders": [{ "order-id": 0, "fields": [] }],
        "properties": { ORIGIN: state.origin, RUN: current.run },
        "current-snapshot-id": current.version,
        "refs": { "main": { "snapshot-id": current.version, "type": "branch" } },
        "snapshots": snapshots,
        "snapshot-log": state.snapshots.iter().map(logged).collect::<Vec<_>>(),
        "metadata-log": [],
    })
}

fn snapshot(url: &str, snapshot: &Snapshot) -> Value {
    let mut value = json!({
        "snapshot-id": snapshot.version,
        "sequence-number": snapshot.version,
        "timestamp-ms": snapshot.time_ms,
        "schema-id": snapshot.schema,
        "manifest-list": format!("{url}/metadata/{}-list.avro", snapshot.run),
        "summary": {
            "operation": snapshot.operation,
            "total-records": snapshot.rows.to_string(),
            "total-data-files": snapshot.files.to_string(),
            "total-files-size": snapshot.bytes.to_string(),
            "total-delete-files": "0",
            "total-position-deletes": "0",
            "total-equality-deletes": "0",
        },
    });
    if snapshot.version > 1 {
        value["parent-snapshot-id"] = (snapshot.version - 1).into();
    }
    value
}
