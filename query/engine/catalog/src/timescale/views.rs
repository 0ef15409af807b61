//! The views of `timescaledb_information`, and what applications read of `_timescaledb_catalog`.
//!
//! They have TimescaleDB's columns. As there, every role sees all hypertables and jobs of its tenant.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, new_empty_array};
use datafusion::arrow::datatypes::{DataType, Field, IntervalMonthDayNano, IntervalUnit, Schema};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::catalog::{MemTable, SchemaProvider, TableProvider};
use datafusion::common::{Result, ScalarValue};
use futures::future::BoxFuture;
use meta::{Catalog, Database, JobInterval, Securable};
use model::hypertable::{Hypertable, INTEGER_NOW};
use model::schema::{TIME_ZONE, time_type};
use model::{TableId, TableSchema, UserId};
use table_definitions::listed_options::{Dimension, Division, OrderKey};
use values::pg_type::{JSONB, pg_metadata};

use super::jobs::{in_days, listed_jobs};
use super::notices::{self, AS_WRITTEN, ColumnNotice, RowsWithNotices};
use super::{CHUNK_SCHEMA, Chunk, asks_for_compression, chunks};
use crate::SessionCatalogs;
use crate::pg_catalog::names::quoted;
use crate::pg_catalog::texts::Texts;
use crate::sizes::hides_statistics;

/// The signs by which the name of a column tells its type: bigint, integer, smallint, boolean, a
/// time, an interval and jsonb. The others are strings.
const SIGNS: [char; 7] = ['#', '%', '^', '?', '@', '+', '$'];
const TABLE_SETTINGS: &str = "hypertable segmentby orderby compress_interval_length index$";
const CHUNK_SETTINGS: &str = "hypertable chunk segmentby orderby index$";

/// A name with its columns.
type View = (&'static str, &'static str);

const VIEWS: [View; 13] = [
    (
        "hypertables",
        "hypertable_schema hypertable_name owner num_dimensions^ num_chunks# compression_enabled? tablespaces primary_dimension primary_dimension_type",
    ),
    (
        "dimensions",
        "hypertable_schema hypertable_name dimension_number# column_name column_type dimension_type time_interval+ integer_interval# integer_now_func num_partitions^",
    ),
    (
        "chunks",
        "hypertable_schema hypertable_name chunk_schema chunk_name primary_dimension primary_dimension_type range_start@ range_end@ range_start_integer# range_end_integer# is_compressed? chunk_tablespace chunk_creation_time@",
    ),
    (
        "jobs",
        "job_id% application_name schedule_interval+ max_runtime+ max_retries% retry_period+ proc_schema proc_name owner scheduled? fixed_schedule? config$ next_start@ initial_start@ hypertable_schema hypertable_name check_schema check_name",
    ),
    (
        "job_stats",
        "hypertable_schema hypertable_name job_id% last_run_started_at@ last_successful_finish@ last_run_status job_status last_run_duration+ next_start@ total_runs# total_successes# total_failures#",
    ),
    (
        "job_history",
        "id# job_id% succeeded? proc_schema proc_name pid% start_time@ finish_time@ config$ sqlerrcode err_message",
    ),
    (
        "job_errors",
        "job_id% proc_schema proc_name pid% start_time@ finish_time@ sqlerrcode err_message",
    ),
    (
        "continuous_aggregates",
        "hypertable_schema hypertable_name view_schema view_name view_owner materialized_only? compression_enabled? materialization_hypertable_schema materialization_hypertable_name view_definition",
    ),
    (
        "compression_settings",
        "hypertable_schema hypertable_name attname segmentby_column_index^ orderby_column_index^ orderby_asc? orderby_nullsfirst?",
    ),
    ("hypertable_compression_settings", TABLE_SETTINGS),
    ("hypertable_columnstore_settings", TABLE_SETTINGS),
    ("chunk_compression_settings", CHUNK_SETTINGS),
    ("chunk_columnstore_settings", CHUNK_SETTINGS),
];

/// The tables of `_timescaledb_catalog`, with the columns that have a meaning here.
const CATALOG: [View; 2] = [
    (
        "hypertable",
        "id% schema_name table_name associated_schema_name associated_table_prefix num_dimensions^",
    ),
    (
        "dimension",
        "id% hypertable_id% column_name column_type num_slices^ interval_length# integer_now_func",
    ),
];

#[derive(Debug)]
pub(crate) struct TimescaleSchema(SessionCatalogs, &'static [View]);

/// The values of a row by the names of their columns. A missing one is NULL.
pub(super) type Row = Vec<(&'static str, ScalarValue)>;

impl SchemaProvider for TimescaleSchema {
    fn table_names(&self) -> Vec<String> {
        self.1.iter().map(|(name, _)| (*name).to_owned()).collect()
    }

    execution::table_by!(find_table);

    fn table_exist(&self, name: &str) -> bool {
        self.1.iter().any(|(view, _)| *view == name)
    }
}

impl TimescaleSchema {
    /// Returns the schema of a name.
    pub(crate) fn named(catalogs: &SessionCatalogs, name: &str) -> Option<Self> {
        let views: &[View] = match name {
            super::SCHEMA => &VIEWS,
            "_timescaledb_catalog" => &CATALOG,
            _ => return None,
        };
        Some(Self(catalogs.clone(), views))
    }

    fn find_table<'a>(
        &'a self,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Option<Arc<dyn TableProvider>>>> {
        Box::pin(async move {
            let Some((_, columns)) = self.1.iter().find(|(view, _)| *view == name) else {
                return Ok(None);
            };
            let fields: Vec<_> = columns.split(' ').map(field_of).collect();
            let schema = crate::in_zone(&Arc::new(Schema::new(fields)), &self.0.zone);
            let mut notices = BTreeSet::new();
            let rows = self.rows(name, &self.0.system.catalog(), &mut notices).await?;
            let columns = schema.fields().iter().map(|field| column_of(field, &rows));
            let batch = RecordBatch::try_new(Arc::clone(&schema), columns.collect::<Result<_>>()?)?;
            let rows = MemTable::try_new(schema, vec![vec![batch]])?;
            Ok(Some(Arc::new(RowsWithNotices { rows, notices }) as Arc<dyn TableProvider>))
        })
    }

    async fn rows(
        &self,
        view: &str,
        catalog: &Catalog,
        notices: &mut BTreeSet<ColumnNotice>,
    ) -> Result<Vec<Row>> {
        let (who, mut rows) = (self.0.identity, Vec::new());
        if view.starts_with("job") {
            let jobs = listed_jobs(catalog, who.tenant);
            return Ok(jobs.flat_map(|job| job.rows(view, catalog, who)).collect());
        }
        let lists_materializations =
            matches!(view, "chunks" | "dimensions") || view.ends_with("_settings");
        if lists_materializations
            && catalog.views_of_tenant(who.tenant).any(|one| one.materialized.is_some())
        {
            notices.insert((None, notices::NO_MATERIALIZATION));
        }
        for database in catalog.databases(who.tenant) {
            for table in catalog.tables(database.id) {
                if table.hypertable().is_some() && table.partitioning().is_none() {
                    let common = table_row(catalog, database, table);
                    let own = self.rows_of_table(view, catalog, database, table, notices).await?;
                    if let Some(table) = table.hypertable().filter(|_| !own.is_empty()) {
                        notices.extend(notices::of_view(view, table));
                    }
                    rows.extend(own.into_iter().map(|row| [row, common.clone()].concat()));
                }
            }
        }
        Ok(rows)
    }

    async fn rows_of_table(
        &self,
        view: &str,
        catalog: &Catalog,
        database: &Arc<Database>,
        table: &Arc<TableSchema>,
        notices: &mut BTreeSet<ColumnNotice>,
    ) -> Result<Vec<Row>> {
        let Some(own) = table.hypertable() else { return Ok(Vec::new()) };
        let hides_chunks = hides_statistics(&self.0.system, catalog, table.id);
        Ok(match view {
            "hypertables" if hides_chunks => vec![settings_row(own)],
            _ if view.starts_with("chunk") && hides_chunks => Vec::new(),
            "hypertables" => {
                let count = chunks(&self.0.database, database, table).await?.len() as i64;
                let row = vec![("num_chunks", count.into())];
                vec![[row, settings_row(own)].concat()]
            }
            _ if view.starts_with("hypertable_") => vec![settings_row(own)],
            "dimensions" => {
                [vec![dimension_row(table)], further_dimension_rows(table, own)].concat()
            }
            "hypertable" => vec![catalog_row(database, table)],
            "dimension" => {
                let all = [vec![dimension_row(table)], further_dimension_rows(table, own)].concat();
                all.into_iter().map(|row| [row, catalog_row(database, table)].concat()).collect()
            }
            _ if view.starts_with("chunk") => {
                let all = chunks(&self.0.database, database, table).await?;
                all.iter().map(|chunk| chunk_row(table, chunk)).collect()
            }
            "continuous_aggregates" => {
                let views = catalog.views_of_tenant(database.tenant);
                let own = views.filter(|view| hypertable_of(catalog, view) == Some(table.id));
                own.map(|view| self.view_row(catalog, view, notices)).collect()
            }
            "compression_settings" if !asks_for_compression(own) => Vec::new(),
            "compression_settings" => {
                let segments = own.names(own.segment_by.as_deref().unwrap_or_default());
                column_settings(&segments, &OrderKey::all_of(own))
            }
            _ => vec![Vec::new()],
        })
    }

    /// A view stands for its own materialization: the functions of chunks and sizes take its name.
    fn view_row(
        &self,
        catalog: &Catalog,
        view: &meta::View,
        notices: &mut BTreeSet<ColumnNotice>,
    ) -> Row {
        let names = self.0.system.names();
        let definition = Texts::new(&names, deparser::Style::default())
            .continuous_view(view)
            .unwrap_or_else(|| {
                notices.insert((Some("view_definition"), AS_WRITTEN));
                sql::view_sources::definition(catalog, view).into_owned()
            });
        let schema =
            ScalarValue::Utf8(catalog.database_by_id(view.database).map(|one| one.name.clone()));
        vec![
            ("view_schema", schema.clone()),
            ("view_name", view.name.as_str().into()),
            ("view_owner", owner(catalog, view.id)),
            ("materialized_only", false.into()),
            ("materialization_hypertable_schema", schema),
            ("materialization_hypertable_name", view.name.as_str().into()),
            ("view_definition", definition.into()),
        ]
    }
}

/// Returns what all views say of a table.
fn table_row(catalog: &Catalog, database: &Database, table: &TableSchema) -> Row {
    let time_type = ScalarValue::Utf8(table.column(table.time_name()).map(model::Column::sql));
    let mut whole = quoted(&table.name);
    if database.name != meta::FIRST_DATABASE {
        whole = format!("{}.{whole}", quoted(&database.name));
    }
    let tags: Vec<_> = table.tags().map(|tag| tag.name.as_str()).collect();
    let further_count = table.hypertable().map_or(0, |own| Dimension::all_of(own).len() as i64);
    vec![
        ("num_dimensions", (1 + further_count).into()),
        ("hypertable_schema", database.name.as_str().into()),
        ("hypertable_name", table.name.as_str().into()),
        ("hypertable", whole.into()),
        ("owner", owner(catalog, table.id)),
        ("primary_dimension", table.time_name().into()),
        ("primary_dimension_type", time_type.clone()),
        ("column_type", time_type),
        ("compression_enabled", true.into()),
        ("segmentby", ScalarValue::Utf8((!tags.is_empty()).then(|| tags.join(",")))),
        ("orderby", quoted(table.time_name()).into()),
    ]
}

/// Returns the options of compression as they were set, because migrations set `segmentby` only if
/// they find none. The views of chunks tell how rows are stored.
fn settings_row(table: &Hypertable) -> Row {
    if !asks_for_compression(table) {
        let unset = ["segmentby", "orderby"].map(|name| (name, ScalarValue::Null));
        return [&unset[..], &[("compression_enabled", false.into())]].concat();
    }
    let order =
        Some(OrderKey::written(&OrderKey::all_of(table), quoted)).filter(|list| !list.is_empty());
    let segments = table.segment_by.as_ref().map(|ids| table.names(ids).join(","));
    vec![("segmentby", ScalarValue::Utf8(segments)), ("orderby", ScalarValue::Utf8(order))]
}

fn owner(catalog: &Catalog, relation: TableId) -> ScalarValue {
    user_name(catalog, catalog.acl(Securable::Relation(relation)).owner)
}

/// The dimension of the time has the object id of its table. The others have none.
fn catalog_row(database: &Database, table: &TableSchema) -> Row {
    let unit_ns = if table.has_integer_time() { 1 } else { model::time::MICROSECOND_NS };
    vec![
        ("id", table.object_id().0.into()),
        ("hypertable_id", table.object_id().0.into()),
        ("schema_name", database.name.as_str().into()),
        ("table_name", table.name.as_str().into()),
        ("associated_schema_name", CHUNK_SCHEMA.into()),
        ("associated_table_prefix", format!("_hyper_{}", table.object_id()).into()),
        ("interval_length", (table.chunk_ns() / unit_ns).into()),
    ]
}

fn dimension_row(table: &TableSchema) -> Row {
    let now = table.hypertable().and_then(|own| own.options.get(INTEGER_NOW));
    vec![
        ("dimension_number", 1_i64.into()),
        ("column_name", table.time_name().into()),
        ("dimension_type", "Time".into()),
        ("integer_now_func", ScalarValue::Utf8(now.cloned())),
        match table.has_integer_time() {
            true => ("integer_interval", table.chunk_ns().into()),
            false => ("time_interval", interval(in_days(table.chunk_ns()))),
        },
    ]
}

fn further_dimension_rows(table: &TableSchema, own: &Hypertable) -> Vec<Row> {
    let row = |(dimension, number): (Dimension, i64)| {
        let column = own.column(dimension.column)?;
        let (kind, size) = match dimension.division {
            Division::Hash(count) => ("Space", ("num_partitions", count.into())),
            Division::Range(length) if column.column_type.is_integer() => {
                ("Time", ("integer_interval", length.into()))
            }
            Division::Range(ns) => ("Time", ("time_interval", interval(in_days(ns)))),
        };
        let (slices, length) = match dimension.division {
            Division::Hash(count) => (Some(count), None),
            Division::Range(length) if column.column_type.is_integer() => (None, Some(length)),
            Division::Range(ns) => (None, Some(ns / model::time::MICROSECOND_NS)),
        };
        Some(vec![
            ("id", ScalarValue::Null),
            ("num_slices", slices.into()),
            ("interval_length", length.into()),
            ("dimension_number", number.into()),
            ("column_name", column.name.as_str().into()),
            ("column_type", table.column(&column.name)?.sql().into()),
            ("dimension_type", kind.into()),
            size,
        ])
    };
    Dimension::all_of(own).into_iter().zip(2..).filter_map(row).collect()
}

/// Returns the rows of `compression_settings`.
fn column_settings(segments: &[&str], order: &[OrderKey]) -> Vec<Row> {
    let segments = segments
        .iter()
        .zip(1_i64..)
        .map(|(name, at)| vec![("attname", (*name).into()), ("segmentby_column_index", at.into())]);
    let order = order.iter().zip(1_i64..).map(|(key, at)| {
        vec![
            ("attname", key.column.as_str().into()),
            ("orderby_column_index", at.into()),
            ("orderby_asc", (!key.is_descending).into()),
            ("orderby_nullsfirst", key.has_nulls_first.into()),
        ]
    });
    segments.chain(order).collect()
}

fn chunk_row(table: &TableSchema, chunk: &Chunk) -> Row {
    let Chunk { start_ns: start, end_ns: end, .. } = *chunk;
    let mut row: Row = vec![
        ("chunk_schema", CHUNK_SCHEMA.into()),
        ("chunk_name", chunk.name(table).into()),
        ("chunk", chunk.full_name(table).into()),
        ("is_compressed", true.into()),
    ];
    row.extend(match table.has_integer_time() {
        true => [("range_start_integer", start.into()), ("range_end_integer", end.into())],
        false => [("range_start", timestamp(Some(start))), ("range_end", timestamp(Some(end)))],
    });
    row
}

/// Returns the hypertable under which a continuous view is listed: the oldest that it reads, also through others.
fn hypertable_of(catalog: &Catalog, view: &meta::View) -> Option<TableId> {
    view.materialized.as_ref()?;
    let read = crate::uses::read_through(catalog, view.id).into_iter();
    read.filter(|id| catalog.table_by_id(*id).is_some_and(|one| one.hypertable().is_some())).min()
}

pub(super) fn user_name(catalog: &Catalog, user: UserId) -> ScalarValue {
    ScalarValue::Utf8(catalog.user_by_id(user).map(|user| user.name.clone()))
}

pub(super) fn timestamp(ns: Option<i64>) -> ScalarValue {
    ScalarValue::TimestampNanosecond(ns, Some(TIME_ZONE.into()))
}

pub(super) fn interval((months, days, ns): JobInterval) -> ScalarValue {
    ScalarValue::IntervalMonthDayNano(Some(IntervalMonthDayNano::new(months, days, ns)))
}

/// Reads a column of [`VIEWS`].
fn field_of(written: &str) -> Field {
    let data_type = match written.chars().last() {
        Some('#') => DataType::Int64,
        Some('%') => DataType::Int32,
        Some('^') => DataType::Int16,
        Some('?') => DataType::Boolean,
        Some('@') => time_type(),
        Some('+') => DataType::Interval(IntervalUnit::MonthDayNano),
        _ => DataType::Utf8,
    };
    let field = Field::new(written.trim_end_matches(SIGNS), data_type, true);
    if written.ends_with('$') { field.with_metadata(pg_metadata(JSONB)) } else { field }
}

fn column_of(field: &Field, rows: &[Row]) -> Result<ArrayRef> {
    if rows.is_empty() {
        return Ok(new_empty_array(field.data_type()));
    }
    let cell = |row: &Row| -> Result<ScalarValue> {
        match row.iter().find(|(name, _)| name == field.name()).map(|(_, value)| value) {
            Some(ScalarValue::Utf8(Some(json))) if !field.metadata().is_empty() => {
                Ok(values::json::canonical(json)?.into())
            }
            value => value.unwrap_or(&ScalarValue::Null).cast_to(field.data_type()),
        }
    };
    ScalarValue::iter_to_array(rows.iter().map(cell).collect::<Result<Vec<_>>>()?)
}
