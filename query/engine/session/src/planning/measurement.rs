//! A series table as InfluxDB's languages see it: a time called `time`, and their five types of fields.

use model::ordinary::ColumnType;
use model::{ColumnKind, TableSchema, ValueType};
use sql::fragment::Fragment;

/// The midnight of a date in UTC. A cast of SQL would give a wide timestamp, which has microseconds.
const DAY_AS_TIME: &str = "arrow_cast({0}, 'Timestamp(Nanosecond, Some(\"+00:00\"))') AS time";

/// Returns the item of FROM with these columns.
pub fn source(database: &str, table: &TableSchema) -> Fragment {
    let name = Fragment::dotted([database, &table.name]);
    if table.columns.iter().all(|column| column.exact_type.is_none()) {
        return name;
    }
    let time = table.columns.iter().find(|column| column.kind == ColumnKind::Time);
    let time = Fragment::name(table.time_name()).clause(
        match time.and_then(|time| time.exact_type.as_ref()) {
            Some(ColumnType::Date) => DAY_AS_TIME,
            Some(ColumnType::Timestamp) => "{0} AT TIME ZONE 'UTC' AS time",
            _ => "{0} AS time",
        },
    );
    let tags = table.tags().filter(|tag| tag.name != "time").map(|tag| Fragment::name(&tag.name));
    let fields = table.measured_fields().map(|(field, seen)| {
        Fragment::name(&field.name).clause(match (&field.exact_type, seen) {
            (None, _) | (_, ValueType::Bool | ValueType::U64) => "{0}",
            (_, ValueType::I64) => "CAST({0} AS bigint) AS {0}",
            (_, ValueType::F64) => "CAST({0} AS double precision) AS {0}",
            (_, ValueType::Str) => "CAST({0} AS text) AS {0}",
        })
    });
    let columns = Fragment::join(", ", [time].into_iter().chain(tags).chain(fields));
    Fragment::fill("(SELECT {0} FROM {1}) AS {2}", &[&columns, &name, &Fragment::name(&table.name)])
}
