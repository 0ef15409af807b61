//! The chunks of a hypertable. `views` has `timescaledb_information`, and `jobs` what it says of jobs.
//!
//! A chunk is only a name for an interval of time that has rows. Storage knows buckets instead.

pub mod jobs;
pub mod notices;
pub(crate) mod views;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use datafusion::arrow::array::AsArray;
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Int64Type, TimeUnit};
use datafusion::catalog::TableProvider;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::execute_stream;
use execution::table::{BoundValues, TskvTable};
use futures::TryStreamExt;
use model::hypertable::Hypertable;
use model::{ColumnKind, DatabaseId, TableId, TableSchema, TenantId};
use runtime::database::QueryRuntime;
use table_definitions::listed_options::{COMPRESS, OrderKey};
use values::error::Error;

use crate::settings::texts::switch;

/// The name of the schema.
pub(crate) const SCHEMA: &str = "timescaledb_information";
/// The version that `pg_extension` lists: that of the interface, which CnosDB implements itself.
pub(crate) const VERSION: &str = "2.21.0-cnosdb";
/// The name of a database's schedule that applies retention policies.
pub const RETENTION: &str = "retention";
/// The schema that the names of chunks have.
pub const CHUNK_SCHEMA: &str = "_timescaledb_internal";
/// The most chunks of a table that are listed.
const CHUNKS_MAX: usize = 1_000_000;

/// The first of the OIDs that a session gives to chunks, and how many it gives at most.
const FIRST_OID: i32 = 1_500_000_000;
const OIDS_MAX: usize = 100_000;

/// The chunks whose names a session has read as a `regclass`. Their OIDs hold only in that session.
#[derive(Debug, Default)]
pub(crate) struct ChunkOids {
    names: Vec<String>,
    oids: HashMap<String, i32>,
}

/// An interval of a hypertable's time.
#[derive(Clone, Copy, Debug)]
pub struct Chunk {
    /// Its first time.
    pub start_ns: i64,
    /// The first time after it.
    pub end_ns: i64,
    /// How many rows it has, if they were counted.
    pub rows_count: u64,
    number: i64,
}

impl ChunkOids {
    /// Returns the OID of a chunk, by its name without the schema.
    pub(crate) fn oid(&mut self, name: &str) -> values::error::Result<i32> {
        if let Some(oid) = self.oids.get(name) {
            return Ok(*oid);
        }
        if self.names.len() == OIDS_MAX {
            let message = format!("a session casts at most {OIDS_MAX} chunks to regclass");
            let error = Error::new(model::sqlstate::PROGRAM_LIMIT_EXCEEDED, message);
            return Err(error.hint("pass their names as strings"));
        }
        let oid = FIRST_OID + self.names.len() as i32;
        self.names.push(name.to_owned());
        self.oids.insert(name.to_owned(), oid);
        Ok(oid)
    }

    /// Returns the name that has an OID.
    pub(crate) fn name(&self, oid: i32) -> Option<String> {
        self.names.get(usize::try_from(oid.checked_sub(FIRST_OID)?).ok()?).cloned()
    }
}

impl Chunk {
    /// Returns its name with its schema.
    pub fn full_name(&self, table: &TableSchema) -> String {
        format!("{CHUNK_SCHEMA}.{}", self.name(table))
    }

    /// Returns its name.
    pub fn name(&self, table: &TableSchema) -> String {
        let sign = if self.number < 0 { "m" } else { "" };
        format!("_hyper_{}_{sign}{}_chunk", table.object_id(), self.number.unsigned_abs())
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
    let time = Vec::from_iter(table.columns.iter().position(|one| one.kind == ColumnKind::Time));
    let (state, cluster) = (runtime.template(), Arc::clone(runtime.cluster()));
    let both = (Arc::clone(database), Arc::clone(table));
    let rows = TskvTable::new(both, table.arrow(), cluster, BoundValues::default());
    let times = execute_stream(rows.scan(state, Some(&time), &[], None).await?, state.task_ctx())?;
    chunks_of(times, table).await
}

/// Returns the chunks in which the values of a hypertable's time column lie, the oldest first.
///
/// # Errors
/// Those of the stream; 54000 for too many chunks.
pub async fn chunks_of(
    mut times: SendableRecordBatchStream,
    table: &TableSchema,
) -> values::error::Result<Vec<Chunk>> {
    let (length, mut counts) = (table.chunk_ns(), BTreeMap::<i64, u64>::new());
    while let Some(batch) = times.try_next().await? {
        let mut column = Arc::clone(batch.column(0));
        if *column.data_type() == DataType::Date32 {
            column = cast(&column, &DataType::Timestamp(TimeUnit::Nanosecond, None))?;
        }
        let column = cast(&column, &DataType::Int64)?;
        let mut rest = &column.as_primitive::<Int64Type>().values()[..];
        while let [first, others @ ..] = rest {
            let Chunk { start_ns, end_ns, number, .. } = chunk(first.div_euclid(length), length);
            let count =
                1 + others.iter().take_while(|time| (start_ns..end_ns).contains(time)).count();
            *counts.entry(number).or_default() += count as u64;
            rest = &rest[count..];
        }
        if counts.len() > CHUNKS_MAX {
            let message = format!("\"{}\" has more than {CHUNKS_MAX} chunks", table.name);
            let error = Error::new(model::sqlstate::PROGRAM_LIMIT_EXCEEDED, message);
            return Err(error.hint("make them longer with set_chunk_time_interval"));
        }
    }
    Ok(counts
        .into_iter()
        .map(|(at, rows_count)| Chunk { rows_count, ..chunk(at, length) })
        .collect())
}

/// Returns whether the options of a hypertable would make TimescaleDB compress it.
pub fn asks_for_compression(table: &Hypertable) -> bool {
    match COMPRESS.iter().find_map(|name| table.options.get(*name)) {
        Some(value) => switch(value) == Some("on"),
        None => table.segment_by.is_some() || !OrderKey::all_of(table).is_empty(),
    }
}

/// Returns the chunk of a number, among those of some length.
pub fn chunk(number: i64, length: i64) -> Chunk {
    Chunk {
        start_ns: number.saturating_mul(length),
        end_ns: number.saturating_add(1).saturating_mul(length),
        rows_count: 0,
        number,
    }
}

/// Returns the table or view of a tenant whose object id is in the name of a chunk, with its database.
pub fn table_of_chunk(
    catalog: &meta::Catalog,
    tenant: TenantId,
    name: &str,
) -> Option<(DatabaseId, TableId)> {
    let name = name.trim().replace('"', "");
    let own =
        name.strip_prefix(CHUNK_SCHEMA).and_then(|own| own.strip_prefix('.')).unwrap_or(&name);
    let (table, number) = own.strip_prefix("_hyper_")?.strip_suffix("_chunk")?.split_once('_')?;
    number.trim_start_matches('m').parse::<u64>().ok()?;
    let id = catalog.storage_id(TableId(table.parse().ok()?));
    let (database, _) = catalog.relation_name(id)?;
    (catalog.database_by_id(database)?.tenant == tenant).then_some((database, id))
}
