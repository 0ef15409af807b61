//! Loads Arrow batches into a table, which may be created for them first. It runs CREATE TABLE and
//! COPY, so their privileges, limits and audit apply.
//!
//! Invariant: a table is replaced in one transaction with its new rows, so a failed load keeps it.

use std::sync::Arc;

use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::arrow::record_batch::RecordBatch;
use futures::future::BoxFuture;
use model::points::{POINTS_ROWS_MAX, array_bytes};
use model::sqlstate;
use session::Session;
use session::write::copy::batches::BatchCopy;
use sql::fragment::Fragment;
use values::error::{Error, Result};
use values::pg_type::{self, type_oid};
use values::types::pg_name;

use crate::execute::execute;
use crate::output::Output;
use crate::transaction::commit_implicit;

/// Smaller batches are gathered up to this size, because each write waits for the disk.
const GATHERED_BYTES: usize = 2 << 20;
/// The most batches that are gathered.
const GATHERED_COUNT_MAX: usize = 1_024;
/// Larger batches are written in parts of about this size.
const PART_BYTES: usize = 8 << 20;

/// What a load does with a table that exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfExists {
    /// It fails with 42P07.
    Fail,
    /// It adds its rows.
    Append,
    /// It drops the table and creates another.
    Replace,
}

/// The table of a load.
#[derive(Clone, Debug)]
pub struct IngestTarget {
    /// The parts of its name.
    pub name: Vec<String>,
    /// What happens if it exists.
    pub if_exists: IfExists,
    /// Whether it is created if it is missing.
    pub creates: bool,
    /// The columns that become tags, if a series table is created.
    pub tags: Vec<String>,
}

/// A load under way. If it is not finished, the session's transaction must be rolled back.
pub struct Ingest {
    session: Arc<Session>,
    copy: BatchCopy,
    gathered: Vec<RecordBatch>,
    gathered_bytes: usize,
    /// Whether the table is created in the transaction of this load.
    is_new: bool,
}

impl Ingest {
    /// Prepares the table for rows with these columns, which are scalars or lists of them.
    ///
    /// # Errors
    /// Those of DROP TABLE, CREATE TABLE and COPY.
    pub fn begin<'a>(
        session: &'a Arc<Session>,
        target: &'a IngestTarget,
        schema: &'a Schema,
    ) -> BoxFuture<'a, Result<Self>> {
        Box::pin(async move {
            if schema.fields().is_empty() {
                return Err(Error::new(sqlstate::BAD_COPY_FILE_FORMAT, "the rows have no columns"));
            }
            prepare_table(session, target, schema).await?;
            let columns = Fragment::names(schema.fields().iter().map(|field| field.name()));
            let parts = [&Fragment::dotted(&target.name), &columns];
            let copy = Fragment::fill("COPY {0} ({1}) FROM STDIN", &parts);
            let Output::CopyIn(copy) = run(session, &copy).await? else {
                return Err(Error::internal("COPY FROM takes rows"));
            };
            let (session, copy) = (Arc::clone(session), BatchCopy::new(*copy));
            let is_new = target.if_exists != IfExists::Append;
            Ok(Self { session, copy, gathered: Vec::new(), gathered_bytes: 0, is_new })
        })
    }

    /// Takes the next rows.
    ///
    /// # Errors
    /// A bad value among these or earlier rows.
    pub fn push(&mut self, batch: RecordBatch) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.gathered_bytes += batch.columns().iter().map(array_bytes).sum::<usize>();
            self.gathered.push(batch);
            if self.gathered_bytes < GATHERED_BYTES && self.gathered.len() < GATHERED_COUNT_MAX {
                return Ok(());
            }
            self.write_gathered().await
        })
    }

    /// Stores the last rows and commits. Returns the number of rows, without those that replaced
    /// another of this load: Flight has no warnings.
    ///
    /// # Errors
    /// A bad value, a violated constraint, or a conflict.
    pub fn finish(mut self) -> BoxFuture<'static, Result<u64>> {
        Box::pin(async move {
            self.write_gathered().await?;
            let replaced = self.copy.replaced_count();
            let count = self.copy.finish().await?.saturating_sub(replaced);
            if self.is_new && replaced > 0 {
                let message = format!(
                    "{replaced} of the rows would replace another, because time and the dictionary columns are the new table's key"
                );
                return Err(Error::new(sqlstate::UNIQUE_VIOLATION, message).hint(
                    "to keep all rows, send these columns as strings (in pandas: astype(str)); \
                     to keep the last ones, use the mode create_append",
                ));
            }
            commit_implicit(&self.session).await.map(|()| count)
        })
    }

    async fn write_gathered(&mut self) -> Result<()> {
        let batch = match std::mem::take(&mut self.gathered).as_slice() {
            [] => return Ok(()),
            [only] => only.clone(),
            several => concat_batches(several[0].schema_ref(), several)?,
        };
        let parts_count = std::mem::take(&mut self.gathered_bytes) / PART_BYTES + 1;
        let step = batch.num_rows().div_ceil(parts_count).clamp(1, POINTS_ROWS_MAX);
        for start in (0..batch.num_rows()).step_by(step) {
            self.copy.push(&batch.slice(start, step.min(batch.num_rows() - start))).await?;
        }
        Ok(())
    }
}

async fn run(session: &Arc<Session>, sql: &Fragment) -> Result<Output> {
    execute(session, &sql.statement()?, &[]).await
}

async fn prepare_table(
    session: &Arc<Session>,
    target: &IngestTarget,
    schema: &Schema,
) -> Result<()> {
    let exists = || session.relation_named(&target.name).is_some();
    let existed = exists();
    // COPY reports a table that is missing.
    if (existed && target.if_exists == IfExists::Append) || !(existed || target.creates) {
        return Ok(());
    }
    let create = create_statement(target, schema);
    if target.if_exists == IfExists::Append {
        // Committed at once, so that loads which begin together do not conflict.
        let Err(error) = run(session, &create).await else { return Ok(()) };
        session.database().meta().refresh().await;
        return if exists() { Ok(()) } else { Err(error) };
    }
    session.begin_implicit();
    if existed && target.if_exists == IfExists::Replace {
        run(session, &Fragment::dotted(&target.name).clause("DROP TABLE {0}")).await?;
    }
    run(session, &create).await.map(drop)
}

/// Returns the CREATE TABLE of a series table if there is a timestamp `time`, else of an ordinary one.
fn create_statement(target: &IngestTarget, schema: &Schema) -> Fragment {
    let time = schema.field_with_name("time").map(Field::data_type);
    let is_series = matches!(time, Ok(DataType::Timestamp(..)));
    let (mut columns, mut tags) = (Vec::new(), Vec::new());
    for field in schema.fields() {
        let (name, data_type) = (Fragment::name(field.name()), field.data_type());
        let is_tag = is_series && target.tags.contains(field.name());
        let sql_type = match data_type {
            _ if is_tag && data_type.is_integer() => Fragment::sql("bigint"),
            _ => sql_type(field),
        };
        let list = if is_tag { &mut tags } else { &mut columns };
        list.push(Fragment::fill("{0} {1}", &[&name, &sql_type]));
    }
    let parts = [
        &Fragment::dotted(&target.name),
        &Fragment::join(", ", columns),
        &Fragment::join(", ", tags).clause(", TAGS({0})"),
        &Fragment::sql(if is_series { "series" } else { "heap" }),
    ];
    Fragment::fill("CREATE TABLE {0} ({1}{2}) USING {3}", &parts)
}

fn sql_type(field: &Field) -> Fragment {
    match (field.data_type(), type_oid(field)) {
        (DataType::List(item), _) => sql_type(item).clause("{0}[]"),
        (DataType::Decimal128(precision, scale), _) => {
            let digits = [&Fragment::integer(*precision), &Fragment::integer(*scale)];
            Fragment::fill("numeric({0}, {1})", &digits)
        }
        (DataType::UInt64, _) => Fragment::sql("numeric(20, 0)"),
        (_, pg_type::UUID) => Fragment::sql("uuid"),
        (_, pg_type::JSON) => Fragment::sql("json"),
        (_, pg_type::JSONB) => Fragment::sql("jsonb"),
        (other, _) => Fragment::sql(pg_name(other)),
    }
}
