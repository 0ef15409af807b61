//! `usage_schema.tables`: each table that the user may read, with its size in the whole cluster.

use std::cmp::Reverse;

use cluster::census::{Census, TableSize};
use datafusion::arrow::record_batch::RecordBatch;
use model::TableSchema;
use model::ordinary::ColumnType;
use runtime::access::{Need, Object, check};
use values::error::Result;
use values::pg_type::{INT8, TEXT, TIMESTAMPTZ};

use crate::SessionCatalogs;
use crate::descriptions::table_kind;
use crate::pg_catalog::rows::{Rows, SystemTable};
use crate::pg_catalog::server::instant;
use crate::sizes::missing_nodes;

const COLUMNS: [(&str, i32); 14] = [
    ("database", TEXT),
    ("table_name", TEXT),
    ("kind", TEXT),
    ("row_count", INT8),
    ("series_count", INT8),
    ("total_bytes", INT8),
    ("data_bytes", INT8),
    ("index_bytes", INT8),
    ("cold_bytes", INT8),
    ("memory_bytes", INT8),
    ("first_time", TIMESTAMPTZ),
    ("last_time", TIMESTAMPTZ),
    ("largest_tags", TEXT),
    ("advice", TEXT),
];
/// So many tags are named.
const TAGS_MAX: usize = 3;
/// An ordinary table with a timestamp gets advice from so many rows on.
const LARGE_ROWS: u64 = 1_000_000;
/// So many series get advice, if they are short or their index is larger than their rows.
const MANY_SERIES: u64 = 10_000;
const SHORT_SERIES_ROWS: u64 = 4;
/// An earlier time has no whole microsecond that a timestamp can hold.
const SHOWN_NS_MIN: i64 = i64::MIN / model::time::SECOND_NS * model::time::SECOND_NS;

pub(super) async fn overview(session: &SessionCatalogs) -> Result<RecordBatch> {
    let (catalog, who) = (session.system.catalog(), session.identity);
    let ids: Vec<_> = catalog.databases(who.tenant).map(|database| database.id).collect();
    let census = Census::of_cluster(session.database.cluster(), &ids).await;
    let warning = missing_nodes(&census)
        .map(|nodes| format!("Incomplete: {nodes} cannot be measured (down or damaged)."));
    let (columns, empty) = (SystemTable::of("tables", &COLUMNS), TableSize::default());
    let mut rows = Rows::new(&columns);
    for database in catalog.databases(who.tenant) {
        let tables = catalog.relations(database.id).filter(|one| one.sequence().is_none());
        let views = catalog.views(database.id).filter(|one| one.materialized.is_some());
        let tables = tables.map(|one| (one.id, &one.name, Some(&**one)));
        for (id, name, table) in tables.chain(views.map(|one| (one.id, &one.name, None))) {
            if check(&catalog, who, Need::Read(Object::table(database.id, id))).is_err() {
                continue;
            }
            let [size, stored] =
                [&census.tables, &census.replicas].map(|all| all.get(&id).unwrap_or(&empty));
            let series = table.filter(|table| table.is_series());
            let times =
                size.times.filter(|_| series.is_some_and(|table| !table.has_integer_time()));
            let tags = series.map(|table| largest_tags(table, size)).unwrap_or_default();
            let tags: Vec<_> =
                tags.iter().map(|(name, count)| format!("{name} ({count})")).collect();
            let of_user = table.filter(|table| !catalog.role_of(table).is_of_view());
            rows.add_all([
                (&database.name).into(),
                name.into(),
                table.map_or("materialized view", |table| table_kind(&catalog, table)).into(),
                table.map(|_| size.rows_count.to_string()).into(),
                series.map(|_| size.series_count.to_string()).into(),
                stored.disk_bytes().into(),
                stored.data_bytes.into(),
                stored.index_bytes.into(),
                size.cold_bytes.into(),
                stored.memory_bytes.into(),
                times.map(|times| instant(times.min.max(SHOWN_NS_MIN))).into(),
                times.map(|times| instant(times.max.max(SHOWN_NS_MIN))).into(),
                (!tags.is_empty()).then(|| tags.join(", ")).into(),
                warning.clone().or_else(|| advice(of_user?, size)).into(),
            ]);
        }
    }
    rows.finish()
}

fn largest_tags<'a>(table: &'a TableSchema, size: &TableSize) -> Vec<(&'a str, u64)> {
    let counted =
        table.tags().filter_map(|tag| Some((tag.name.as_str(), *size.tag_values.get(&tag.id)?)));
    let mut tags: Vec<_> = counted.collect();
    tags.sort_by_key(|(_, count)| Reverse(*count));
    tags.truncate(TAGS_MAX);
    tags
}

fn advice(table: &TableSchema, size: &TableSize) -> Option<String> {
    if let Some(ordinary) = table.ordinary() {
        let mut columns = ordinary.columns.iter();
        let time = columns.find(|one| {
            matches!(one.column_type.narrow(), ColumnType::Timestamp | ColumnType::TimestampTz)
        })?;
        return (size.rows_count >= LARGE_ROWS).then(|| {
            format!(
                "If these rows are measurements or events, a hypertable on \"{}\" is smaller and \
                 faster to scan: see create_hypertable with migrate_data => true.",
                time.name
            )
        });
    }
    let is_wasteful = size.rows_count < SHORT_SERIES_ROWS * size.series_count
        || size.index_bytes > size.rows_bytes();
    let (tag, _) = *largest_tags(table, size).first()?;
    (size.series_count >= MANY_SERIES && size.rows_count > 0 && is_wasteful).then(|| {
        format!("The tag \"{tag}\" makes many series with little data. If its values rarely repeat, make it a field.")
    })
}
