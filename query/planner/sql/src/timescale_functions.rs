//! The arguments and the results of TimescaleDB's management functions.
//!
//! They run as users' functions do, within their statement. Each argument arrives as a string,
//! so it may have any type, and only the first must be given.

use std::cell::Cell;

use datafusion::sql::sqlparser::ast::{self, FunctionArg, FunctionArgExpr};
use meta::JobPolicy::{self, Compression, Refresh, Reorder, Retention};
use model::DatabaseId;
use model::sqlstate::UNDEFINED_FUNCTION;
use values::error::{Error, Result};

use crate::ast::parts;
use crate::object_names::{Name, each_name};
use crate::statement::Statement;

/// Stands for the database of these functions. No database has this id.
pub const PROVIDED: DatabaseId = DatabaseId(0);

/// What a function does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Function {
    /// Converts a table.
    CreateHypertable,
    /// Describes a dimension of this kind for another function.
    Dimension(&'static str),
    /// Records a dimension beside the time.
    AddDimension,
    /// Sets the number of partitions of such a dimension.
    SetPartitions,
    /// Sets the length of chunks.
    SetChunkInterval,
    /// Names the function that tells the present of an integer time.
    SetIntegerNow,
    /// Lists chunks.
    ShowChunks,
    /// Deletes the rows of chunks.
    DropChunks,
    /// Waits for the store of a materialized view.
    RefreshView,
    /// Adds a policy.
    AddPolicy(JobPolicy),
    /// Removes it.
    RemovePolicy(JobPolicy),
    /// Schedules a user's routine.
    AddJob,
    /// Changes the settings of a job.
    AlterJob,
    /// Removes a job.
    DeleteJob,
    /// Runs a job in the caller's session.
    RunJob,
    /// Counts rows.
    RowCount,
    /// Tells the bytes of a table.
    TableSize,
    /// Tells the bytes of an index.
    IndexSize,
    /// Counts the chunks of a table, and tells its bytes.
    TableCompression,
    /// Tells the bytes of each chunk.
    ChunkSizes,
    /// Lists the tablespaces of a table, which has none.
    ShowTablespaces,
    /// Would change how a table is divided or placed.
    NeedlessForTable,
    /// Would change how chunks are stored.
    NeedlessForChunks,
    /// Would prepare for a restore.
    BeginRestore,
    /// Starts the jobs that a restore has brought.
    EndRestore,
    /// Would make a table of a chunk, or a chunk of a table.
    ChunkAsTable,
}

/// A function.
#[derive(Debug)]
pub struct Declared {
    /// Its name.
    pub name: &'static str,
    /// What it does.
    pub function: Function,
    /// The names of its arguments, in their order. A table or a view is always `relation`.
    arguments: &'static str,
    /// A type, or names with their types; after `setof` if it has any number of rows.
    result: &'static str,
}

const fn declared(
    name: &'static str,
    function: Function,
    arguments: &'static str,
    result: &'static str,
) -> Declared {
    Declared { name, function, arguments, result }
}

/// The result of a function that has none.
const VOID: &str = "text";
const SIZES: &str =
    "table_bytes bigint, index_bytes bigint, toast_bytes bigint, total_bytes bigint";
const NODE_SIZES: &str = "table_bytes bigint, index_bytes bigint, toast_bytes bigint, total_bytes bigint, node_name text";
const CHUNK_SIZES: &str = "setof chunk_schema text, chunk_name text, table_bytes bigint, \
    index_bytes bigint, toast_bytes bigint, total_bytes bigint, node_name text";
const TABLE_COMPRESSION: &str = "total_chunks bigint, number_compressed_chunks bigint, \
    before_compression_table_bytes bigint, before_compression_index_bytes bigint, \
    before_compression_toast_bytes bigint, before_compression_total_bytes bigint, \
    after_compression_table_bytes bigint, after_compression_index_bytes bigint, \
    after_compression_toast_bytes bigint, after_compression_total_bytes bigint, node_name text";
const CHUNK_COMPRESSION: &str = "setof chunk_schema text, chunk_name text, compression_status text, \
    before_compression_table_bytes bigint, before_compression_index_bytes bigint, \
    before_compression_toast_bytes bigint, before_compression_total_bytes bigint, \
    after_compression_table_bytes bigint, after_compression_index_bytes bigint, \
    after_compression_toast_bytes bigint, after_compression_total_bytes bigint, node_name text";

/// Of two with one name, the first is for calls with `by_range` or `by_hash`.
#[rustfmt::skip]
static FUNCTIONS: [Declared; 57] = {
    use Function as F;
    [
        declared("create_hypertable", F::CreateHypertable,
            "relation dimension create_default_indexes if_not_exists migrate_data",
            "hypertable_id integer, created boolean"),
        declared("create_hypertable", F::CreateHypertable,
            "relation time_column_name partitioning_column number_partitions associated_schema_name \
             associated_table_prefix chunk_time_interval create_default_indexes if_not_exists \
             partitioning_func migrate_data time_partitioning_func",
            "hypertable_id integer, schema_name text, table_name text, created boolean"),
        declared("by_range", F::Dimension("range"), "column_name chunk_time_interval partition_func", "text"),
        declared("by_hash", F::Dimension("hash"), "column_name number_partitions partition_func", "text"),
        declared("add_dimension", F::AddDimension, "relation dimension if_not_exists",
            "dimension_id integer, created boolean"),
        declared("add_dimension", F::AddDimension,
            "relation column_name number_partitions chunk_time_interval partitioning_func if_not_exists",
            "dimension_id integer, schema_name text, table_name text, column_name text, created boolean"),
        declared("enable_chunk_skipping", F::NeedlessForTable, "relation column_name if_not_exists",
            "column_stats_id integer, enabled boolean"),
        declared("disable_chunk_skipping", F::NeedlessForTable, "relation column_name if_not_exists",
            "hypertable_id integer, column_name text, disabled boolean"),
        declared("set_number_partitions", F::SetPartitions, "relation number_partitions dimension_name", VOID),
        declared("set_chunk_time_interval", F::SetChunkInterval, "relation chunk_time_interval dimension_name", VOID),
        declared("set_partitioning_interval", F::SetChunkInterval, "relation chunk_time_interval dimension_name", VOID),
        declared("set_integer_now_func", F::SetIntegerNow, "relation integer_now_func replace_if_exists", VOID),
        declared("show_chunks", F::ShowChunks,
            "relation older_than newer_than created_before created_after", "setof text"),
        declared("drop_chunks", F::DropChunks,
            "relation older_than newer_than verbose created_before created_after", "setof text"),
        declared("refresh_continuous_aggregate", F::RefreshView, "relation window_start window_end force options", VOID),
        declared("add_retention_policy", F::AddPolicy(Retention),
            "relation drop_after if_not_exists schedule_interval initial_start timezone drop_created_before", "integer"),
        declared("add_compression_policy", F::AddPolicy(Compression),
            "relation compress_after if_not_exists schedule_interval initial_start timezone compress_created_before", "integer"),
        declared("add_columnstore_policy", F::AddPolicy(Compression),
            "relation compress_after if_not_exists schedule_interval initial_start timezone compress_created_before", "integer"),
        declared("add_reorder_policy", F::AddPolicy(Reorder),
            "relation index_name if_not_exists initial_start timezone", "integer"),
        declared("add_continuous_aggregate_policy", F::AddPolicy(Refresh),
            "relation start_offset end_offset schedule_interval if_not_exists initial_start timezone \
             include_tiered_data buckets_per_batch max_batches_per_execution refresh_newest_first", "integer"),
        declared("remove_retention_policy", F::RemovePolicy(Retention), "relation if_exists", VOID),
        declared("remove_compression_policy", F::RemovePolicy(Compression), "relation if_exists", "boolean"),
        declared("remove_columnstore_policy", F::RemovePolicy(Compression), "relation if_exists", "boolean"),
        declared("remove_reorder_policy", F::RemovePolicy(Reorder), "relation if_exists", "boolean"),
        declared("remove_continuous_aggregate_policy", F::RemovePolicy(Refresh), "relation if_not_exists if_exists", VOID),
        declared("add_job", F::AddJob,
            "proc schedule_interval config initial_start scheduled check_config fixed_schedule timezone job_name", "integer"),
        declared("alter_job", F::AlterJob,
            "job_id schedule_interval max_runtime max_retries retry_period scheduled config next_start if_exists \
             check_config fixed_schedule initial_start timezone job_name",
            "job_id integer, schedule_interval interval, max_runtime interval, max_retries integer, \
             retry_period interval, scheduled boolean, config jsonb, next_start timestamptz, check_config text, \
             fixed_schedule boolean, initial_start timestamptz, timezone text, application_name text"),
        declared("delete_job", F::DeleteJob, "job_id", VOID),
        declared("run_job", F::RunJob, "job_id", VOID),
        declared("approximate_row_count", F::RowCount, "relation", "bigint"),
        declared("hypertable_detailed_size", F::TableSize, "relation", NODE_SIZES),
        declared("hypertable_approximate_detailed_size", F::TableSize, "relation", SIZES),
        declared("hypertable_approximate_size", F::TableSize, "relation", "bigint"),
        declared("hypertable_index_size", F::IndexSize, "index_name", "bigint"),
        declared("hypertable_compression_stats", F::TableCompression, "relation", TABLE_COMPRESSION),
        declared("hypertable_columnstore_stats", F::TableCompression, "relation", TABLE_COMPRESSION),
        declared("chunks_detailed_size", F::ChunkSizes, "relation", CHUNK_SIZES),
        declared("chunk_compression_stats", F::ChunkSizes, "relation", CHUNK_COMPRESSION),
        declared("chunk_columnstore_stats", F::ChunkSizes, "relation", CHUNK_COMPRESSION),
        declared("compress_chunk", F::NeedlessForChunks, "chunk if_not_compressed recompress", "text"),
        declared("decompress_chunk", F::NeedlessForChunks, "chunk if_compressed", "text"),
        declared("recompress_chunk", F::NeedlessForChunks, "chunk if_not_compressed", "text"),
        declared("convert_to_columnstore", F::NeedlessForChunks, "chunk if_not_columnstore recompress", "text"),
        declared("convert_to_rowstore", F::NeedlessForChunks, "chunk if_columnstore", "text"),
        declared("reorder_chunk", F::NeedlessForChunks, "chunk index verbose", "text"),
        declared("move_chunk", F::NeedlessForChunks,
            "chunk destination_tablespace index_destination_tablespace reorder_index verbose", "text"),
        declared("split_chunk", F::NeedlessForChunks, "chunk split_at", "text"),
        declared("merge_chunks", F::NeedlessForChunks, "chunk chunk2 concurrently", "text"),
        declared("merge_chunks_concurrently", F::NeedlessForChunks, "chunk", "text"),
        declared("attach_chunk", F::ChunkAsTable, "relation chunk slices", VOID),
        declared("detach_chunk", F::ChunkAsTable, "chunk", VOID),
        declared("attach_tablespace", F::NeedlessForTable, "tablespace relation if_not_attached", VOID),
        declared("detach_tablespace", F::NeedlessForTable, "tablespace relation if_attached", "integer"),
        declared("detach_tablespaces", F::NeedlessForTable, "relation", "integer"),
        declared("show_tablespaces", F::ShowTablespaces, "relation", "setof text"),
        declared("timescaledb_pre_restore", F::BeginRestore, "", "boolean"),
        declared("timescaledb_post_restore", F::EndRestore, "", "boolean"),
    ]
};

/// Other names that the functions have for an argument.
const ALIASES: [(&str, &str); 9] = [
    ("hypertable", "relation"),
    ("continuous_aggregate", "relation"),
    ("partition_interval", "chunk_time_interval"),
    ("dimension", "column_name"),
    ("after", "compress_after"),
    ("created_before", "compress_created_before"),
    ("uncompressed_chunk", "chunk"),
    ("chunk1", "chunk"),
    ("chunks", "chunk"),
];

impl Function {
    /// Returns whether it may change something.
    pub fn has_effects(self) -> bool {
        !matches!(
            self,
            Self::Dimension(_)
                | Self::ShowChunks
                | Self::RowCount
                | Self::TableSize
                | Self::IndexSize
                | Self::TableCompression
                | Self::ChunkSizes
                | Self::ShowTablespaces
                | Self::NeedlessForChunks
        )
    }
}

impl Declared {
    /// Returns the function that a call means, if it is one of these.
    pub fn of_call(name: &str, arguments: &[FunctionArg]) -> Option<&'static Self> {
        let mut named = FUNCTIONS.iter().filter(|one| one.name.eq_ignore_ascii_case(name));
        if arguments.iter().any(is_dimension) { named.next() } else { named.next_back() }
    }

    /// Returns its position among them.
    pub fn number(&self) -> u16 {
        let is_it = |one: &Self| (one.name, one.arguments) == (self.name, self.arguments);
        FUNCTIONS.iter().zip(0..).find(|(one, _)| is_it(one)).map_or(u16::MAX, |(_, at)| at)
    }

    /// Returns the function at a position.
    pub fn numbered(number: u16) -> Option<&'static Self> {
        FUNCTIONS.get(usize::from(number))
    }

    /// Returns whether it has any number of rows.
    pub fn returns_set(&self) -> bool {
        self.result.starts_with("setof ") || [NODE_SIZES, TABLE_COMPRESSION].contains(&self.result)
    }

    /// Returns the name and the type of each column. A single one has no name.
    pub fn columns(&self) -> Vec<(&'static str, &'static str)> {
        let columns = self.result.trim_start_matches("setof ").split(", ");
        columns.map(|column| column.split_once(' ').unwrap_or(("", column))).collect()
    }

    /// Returns the own name of each argument of a call, from the names that it writes.
    ///
    /// # Errors
    /// 42883 for a name that the function lacks, too many arguments, or no first one.
    pub fn names_of(&self, written: &[Option<String>]) -> Result<Vec<&'static str>> {
        let (function, all) = (self.name, Vec::from_iter(self.arguments.split_whitespace()));
        let undefined = |message: String| {
            Error::new(UNDEFINED_FUNCTION, message).hint(format!("it takes ({})", all.join(", ")))
        };
        let mut names = Vec::with_capacity(written.len());
        for (place, written) in written.iter().enumerate() {
            let name = match written {
                None => all.get(place),
                Some(written) => all
                    .iter()
                    .find(|name| *name == written || ALIASES.contains(&(written.as_str(), **name))),
            };
            let Some(name) = name.filter(|name| !names.contains(*name)) else {
                let which = written.clone().unwrap_or_else(|| format!("number {}", place + 1));
                return Err(undefined(format!(
                    "function {function} has no argument {which}, or it is given twice"
                )));
            };
            names.push(*name);
        }
        match all.first().filter(|first| !names.contains(first)) {
            Some(first) => Err(undefined(format!("function {function} needs its {first}"))),
            None => Ok(names),
        }
    }
}

/// Returns whether a query calls a function by one of these names.
pub fn is_called_in(statement: &Statement) -> bool {
    let Some(query) = crate::locking::tree(statement) else { return false };
    let is_called = Cell::new(false);
    let walked = each_name(&mut query.clone(), &|name| {
        if let Name::Function(name) = name
            && parts(name)?.last().is_some_and(|last| Declared::of_call(last, &[]).is_some())
        {
            is_called.set(true);
        }
        Ok(())
    });
    walked.is_ok() && is_called.get()
}

fn is_dimension(argument: &FunctionArg) -> bool {
    let (FunctionArg::Unnamed(value)
    | FunctionArg::Named { arg: value, .. }
    | FunctionArg::ExprNamed { arg: value, .. }) = argument;
    let FunctionArgExpr::Expr(value) = value else { return false };
    let ast::Expr::Function(call) = crate::ast::bare(value) else { return false };
    let name = parts(&call.name).ok().and_then(|mut path| path.pop());
    name.is_some_and(|name| name == "by_range" || name == "by_hash")
}
