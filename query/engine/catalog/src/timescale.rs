//! The views of `timescaledb_information`, and the chunks of a hypertable.
//!
//! A chunk is only a name for an interval of time that has rows. Storage knows buckets instead.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, new_empty_array};
use datafusion::arrow::datatypes::{
    DataType, IntervalMonthDayNano, IntervalUnit, TimestampNanosecondType,
};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::catalog::{MemTable, SchemaProvider, TableProvider};
use datafusion::common::{Result, ScalarValue};
use datafusion::physical_plan::execute_stream;
use execution::table::{BoundValues, TskvTable};
use futures::TryStreamExt;
use futures::future::BoxFuture;
use meta::{Catalog, Schedule, ScheduleKind};
use model::hypertable::INTEGER_NOW;
use model::schema::{TIME_ZONE, time_type};
use model::time::DAY_NS;
use model::{ColumnKind, TableSchema};
use runtime::access::{Need, Object, check};
use runtime::database::QueryRuntime;
use values::error::Error;

use crate::SessionCatalogs;

/// The name of the schema.
pub(crate) const SCHEMA: &str = "timescaledb_information";
/// The version that `pg_extension` lists: that of the interface, which CnosDB implements itself.
pub(crate) const VERSION: &str = "2.20.0-cnosdb";
/// The name of a database's schedule that applies retention policies.
pub const RETENTION: &str = "retention";
/// The schema that the names of chunks have.
const CHUNK_SCHEMA: &str = "_timescaledb_internal";
/// The most chunks of a table that are listed.
const CHUNKS_MAX: usize = 1_000_000;

/// Each view with its columns. A sign after a name tells the type: `#` bigint, `?` boolean, `@` a
/// time and `+` an interval.
const VIEWS: [(&str, &str); 7] = [
    (
        "hypertables",
        "hypertable_schema hypertable_name owner num_dimensions# num_chunks# compression_enabled? tablespaces primary_dimension primary_dimension_type",
    ),
    (
        "dimensions",
        "hypertable_schema hypertable_name dimension_number# column_name column_type dimension_type time_interval+ integer_interval# integer_now_func num_partitions#",
    ),
    (
        "chunks",
        "hypertable_schema hypertable_name chunk_schema chunk_name primary_dimension primary_dimension_type range_start@ range_end@ range_start_integer# range_end_integer# is_compressed? chunk_tablespace",
    ),
    (
        "jobs",
        "hypertable_schema hypertable_name job_id# application_name schedule_interval+ proc_name owner scheduled? config next_start@",
    ),
    (
        "job_stats",
        "hypertable_schema hypertable_name job_id# last_successful_finish@ last_run_status job_status next_start@",
    ),
    (
        "continuous_aggregates",
        "hypertable_schema hypertable_name view_schema view_name view_owner materialized_only? compression_enabled? view_definition finalized?",
    ),
    (
        "compression_settings",
        "hypertable_schema hypertable_name attname segmentby_column_index# orderby_column_index# orderby_asc? orderby_nullsfirst?",
    ),
];

/// An interval of a hypertable's time.
#[derive(Clone, Copy, Debug)]
pub struct Chunk {
    /// Its first time.
    pub start_ns: i64,
    /// The first time after it.
    pub end_ns: i64,
    number: i64,
}

#[derive(Debug)]
pub(crate) struct TimescaleSchema(pub(crate) SessionCatalogs);

/// A table that the user may read.
struct Listed<'a> {
    database: &'a Arc<meta::Database>,
    table: &'a Arc<TableSchema>,
}

type Row = Vec<ScalarValue>;

impl Chunk {
    /// Returns its name with its schema.
    pub fn full_name(&self, table: &TableSchema) -> String {
        format!("{CHUNK_SCHEMA}.{}", self.name(table))
    }

    fn name(&self, table: &TableSchema) -> String {
        let sign = if self.number < 0 { "m" } else { "" };
        format!("_hyper_{}_{sign}{}_chunk", table.id, self.number.unsigned_abs())
    }
}

/// Returns the chunks of a hypertable that have committed rows, the oldest first. It reads all times.
///
/// # Errors
/// What storage says; 54000 for too many chunks.
pub async fn chunks(
    runtime: &QueryRuntime,
    database: &Arc<meta::Database>,
    table: &Arc<TableSchema>,
) -> values::error::Result<Vec<Chunk>> {
    let length = table.chunk_ns();
    let time = Vec::from_iter(table.columns.iter().position(|one| one.kind == ColumnKind::Time));
    let (state, cluster) = (runtime.template(), Arc::clone(runtime.cluster()));
    let both = (Arc::clone(database), Arc::clone(table));
    let rows = TskvTable::new(both, table.arrow(), cluster, BoundValues::default());
    let mut times =
        execute_stream(rows.scan(state, Some(&time), &[], None).await?, state.task_ctx())?;
    let (mut numbers, mut last) = (BTreeSet::new(), 0..0);
    while let Some(batch) = times.try_next().await? {
        for time in batch.column(0).as_primitive::<TimestampNanosecondType>().values() {
            if !last.contains(time) {
                let chunk = chunk(time.div_euclid(length), length);
                numbers.insert(chunk.number);
                last = chunk.start_ns..chunk.end_ns;
            }
        }
        if numbers.len() > CHUNKS_MAX {
            let message = format!("\"{}\" has more than {CHUNKS_MAX} chunks", table.name);
            let error = Error::new(model::sqlstate::PROGRAM_LIMIT_EXCEEDED, message);
            return Err(error.hint("make them longer with set_chunk_time_interval"));
        }
    }
    Ok(numbers.into_iter().map(|number| chunk(number, length)).collect())
}

/// Returns the chunk of a number, among those of some length.
pub fn chunk(number: i64, length: i64) -> Chunk {
    Chunk {
        start_ns: number.saturating_mul(length),
        end_ns: number.saturating_add(1).saturating_mul(length),
        number,
    }
}

/// Returns the number under which the retention policy of a table is listed as a job.
pub fn job_id(table: &TableSchema) -> i32 {
    /// TimescaleDB keeps lower numbers for itself.
    const FIRST: i32 = 1_000;
    FIRST.saturating_add_unsigned(table.id.0)
}

impl SchemaProvider for TimescaleSchema {
    fn table_names(&self) -> Vec<String> {
        VIEWS.iter().map(|(name, _)| (*name).to_owned()).collect()
    }

    execution::table_by!(find_table);

    fn table_exist(&self, name: &str) -> bool {
        VIEWS.iter().any(|(view, _)| *view == name)
    }
}

impl TimescaleSchema {
    fn listed<'a>(&self, view: &str, catalog: &'a Catalog) -> Vec<Listed<'a>> {
        let mut all = Vec::new();
        for database in catalog.databases(self.0.identity.tenant) {
            for table in catalog.tables(database.id) {
                let need = Need::Read(Object::table(database.id, table.id));
                // Plain series tables have retention policies too.
                let is_listed = (table.hypertable().is_some() && table.partitioning().is_none())
                    || view.starts_with("job");
                if is_listed && check(catalog, self.0.identity, need).is_ok() {
                    all.push(Listed { database, table });
                }
            }
        }
        all
    }

    /// Returns the rows of a view for one table, without its schema and its name.
    async fn rows(&self, view: &str, catalog: &Catalog, one: &Listed<'_>) -> Result<Vec<Row>> {
        let Listed { database, table } = one;
        let time = table.column(table.time_name()).map(model::Column::sql);
        let (time, time_type) = (ScalarValue::from(table.time_name()), ScalarValue::Utf8(time));
        let (null, owner) = (|| ScalarValue::Null, || ScalarValue::from("root"));
        Ok(match view {
            "hypertables" => {
                let count = chunks(&self.0.database, database, table).await?.len() as i64;
                vec![vec![
                    owner(),
                    1_i64.into(),
                    count.into(),
                    true.into(),
                    null(),
                    time,
                    time_type,
                ]]
            }
            "dimensions" => {
                let length = table.chunk_ns();
                let now = table.hypertable().and_then(|own| own.options.get(INTEGER_NOW));
                let steps = match table.has_integer_time() {
                    true => [null(), length.into(), ScalarValue::Utf8(now.cloned()), null()],
                    false => [interval(length), null(), null(), null()],
                };
                vec![[[1_i64.into(), time, time_type, "Time".into()], steps].concat()]
            }
            "chunks" => {
                let row = |chunk: Chunk| {
                    let names = [
                        CHUNK_SCHEMA.into(),
                        chunk.name(table).into(),
                        time.clone(),
                        time_type.clone(),
                    ];
                    let Chunk { start_ns: start, end_ns: end, .. } = chunk;
                    let range = match table.has_integer_time() {
                        true => [null(), null(), start.into(), end.into()],
                        false => [timestamp(Some(start)), timestamp(Some(end)), null(), null()],
                    };
                    names.into_iter().chain(range).chain([true.into(), null()]).collect()
                };
                chunks(&self.0.database, database, table).await?.into_iter().map(row).collect()
            }
            "continuous_aggregates" => {
                let views = catalog.views_of_tenant(database.tenant);
                let own = views.filter(|view| hypertable_of(catalog, view) == Some(table.id));
                own.map(|view| view_row(catalog, view)).collect()
            }
            "compression_settings" => {
                let tags = table.tags().zip(1_i64..);
                let tags = tags.map(|(tag, at)| {
                    vec![tag.name.as_str().into(), at.into(), null(), null(), null()]
                });
                tags.chain([vec![time, null(), 1_i64.into(), true.into(), false.into()]]).collect()
            }
            _ => {
                let schedule = catalog.schedule(
                    database.tenant,
                    Some(database.id),
                    ScheduleKind::Retention,
                    RETENTION,
                );
                let both = table.drop_after().zip(schedule);
                Vec::from_iter(both.map(|(age, schedule)| job_row(view, table, age, schedule)))
            }
        })
    }

    fn find_table<'a>(
        &'a self,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Option<Arc<dyn TableProvider>>>> {
        Box::pin(async move {
            let Some((_, columns)) = VIEWS.iter().find(|(view, _)| *view == name) else {
                return Ok(None);
            };
            let (catalog, mut rows) = (self.0.system.catalog(), Vec::new());
            for one in self.listed(name, &catalog) {
                let head = [one.database.name.as_str().into(), one.table.name.as_str().into()];
                let own = self.rows(name, &catalog, &one).await?;
                rows.extend(own.into_iter().map(|row| head.iter().cloned().chain(row).collect()));
            }
            let batch = batch_of(columns, &rows)?;
            let schema = crate::in_zone(&batch.schema(), &self.0.zone);
            let columns = batch.columns().iter().zip(schema.fields());
            let columns = columns
                .map(|(values, field)| datafusion::arrow::compute::cast(values, field.data_type()));
            let batch =
                RecordBatch::try_new(Arc::clone(&schema), columns.collect::<Result<_, _>>()?)?;
            Ok(Some(
                Arc::new(MemTable::try_new(schema, vec![vec![batch]])?) as Arc<dyn TableProvider>
            ))
        })
    }
}

/// Returns the hypertable under which a continuous view is listed: the oldest that it reads, also through others.
fn hypertable_of(catalog: &Catalog, view: &meta::View) -> Option<model::TableId> {
    view.materialized.as_ref()?;
    let read = crate::uses::read_through(catalog, view.id).into_iter();
    read.filter(|id| catalog.table_by_id(*id).is_some_and(|one| one.hypertable().is_some())).min()
}

fn view_row(catalog: &Catalog, view: &meta::View) -> Row {
    let schema = catalog.database_by_id(view.database).map(|one| one.name.clone());
    let names = [ScalarValue::Utf8(schema), view.name.as_str().into(), "root".into()];
    let query = sql::view_sources::definition(catalog, view);
    let rest = [false.into(), true.into(), query.as_ref().into(), true.into()];
    names.into_iter().chain(rest).collect()
}

fn job_row(view: &str, table: &TableSchema, drop_after: &str, schedule: &Schedule) -> Row {
    let (id, progress) = (i64::from(job_id(table)), &schedule.progress);
    let next = timestamp(Some(schedule.definition.due_after(progress.passed)));
    if view == "job_stats" {
        let status =
            progress.error.as_ref().map(|_| "Failed").or(progress.succeeded.map(|_| "Success"));
        return vec![
            id.into(),
            timestamp(progress.succeeded),
            status.into(),
            "Scheduled".into(),
            next,
        ];
    }
    let drop_after = drop_after.parse::<i64>().map_or(drop_after.into(), serde_json::Value::from);
    let config = serde_json::json!({ "drop_after": drop_after, "hypertable_id": table.id.0 });
    let names = [format!("Retention Policy [{id}]").into(), interval(schedule.definition.every_ns)];
    let rest =
        ["policy_retention".into(), "root".into(), true.into(), config.to_string().into(), next];
    [id.into()].into_iter().chain(names).chain(rest).collect()
}

fn timestamp(ns: Option<i64>) -> ScalarValue {
    ScalarValue::TimestampNanosecond(ns, Some(TIME_ZONE.into()))
}

fn interval(ns: i64) -> ScalarValue {
    let days = i32::try_from(ns / DAY_NS).unwrap_or(i32::MAX);
    ScalarValue::IntervalMonthDayNano(Some(IntervalMonthDayNano::new(0, days, ns % DAY_NS)))
}

/// Makes rows of the columns that a line of [`VIEWS`] names.
fn batch_of(columns: &str, rows: &[Row]) -> Result<RecordBatch> {
    let column = |(at, written): (usize, &str)| -> Result<(String, ArrayRef, bool)> {
        let data_type = match written.chars().last() {
            Some('#') => DataType::Int64,
            Some('?') => DataType::Boolean,
            Some('@') => time_type(),
            Some('+') => DataType::Interval(IntervalUnit::MonthDayNano),
            _ => DataType::Utf8,
        };
        let cells =
            rows.iter().map(|row| row[at].cast_to(&data_type)).collect::<Result<Vec<_>>>()?;
        let values = if rows.is_empty() {
            new_empty_array(&data_type)
        } else {
            ScalarValue::iter_to_array(cells)?
        };
        Ok((written.trim_end_matches(['#', '?', '@', '+']).to_owned(), values, true))
    };
    let columns = columns.split(' ').enumerate().map(column).collect::<Result<Vec<_>>>()?;
    Ok(RecordBatch::try_from_iter_with_nullable(columns)?)
}
