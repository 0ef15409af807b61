//! The keys of series rows as PostgreSQL can store them: times in microseconds, and no NULL.
//! Rows of a series within one microsecond become one. Hypertables have such keys already.

use std::sync::Arc;

use cluster::ReadView;
use datafusion::arrow::array::{Array, AsArray, RecordBatch, StringArray};
use datafusion::arrow::compute::{cast, concat_batches, filter_record_batch};
use datafusion::arrow::datatypes::{SchemaRef, TimestampNanosecondType};
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast::{self, CopySource, Expr, SelectItem, TableFactor};
use futures::{FutureExt, TryStreamExt, stream};
use model::time::MICROSECOND_NS;
use model::{ColumnKind, TableSchema, TimeRange};
use session::Session;
use sql::statement::Statement;
use values::error::{Error, Result};

use super::parts::passing;
use crate::change::{column, project, take_rows, times};
use crate::scan::TableScan;
use crate::shape::{TableKind, TableShape};

/// A scan that gives one row for each such key: the last.
pub(super) struct DistinctScan {
    scan: TableScan,
    shape: TableShape,
    /// The next batch may replace it.
    last_row: Option<RecordBatch>,
}

impl DistinctScan {
    pub(super) async fn open(
        session: &Session,
        view: &ReadView,
        table: &Arc<TableSchema>,
    ) -> Result<Self> {
        let scan =
            TableScan::open(session.database().cluster(), view, table, TimeRange::ALL).await?;
        Ok(Self { scan, shape: TableShape::of(table), last_row: None })
    }

    pub(super) async fn next(&mut self) -> Result<Option<RecordBatch>> {
        let Some(batch) = self.scan.next().await? else { return Ok(self.last_row.take()) };
        let batch = with_storable_keys(&self.shape, &batch)?;
        if self.shape.kind != TableKind::Series || self.shape.is_keyless || batch.num_rows() == 0 {
            return Ok(Some(batch));
        }
        let batch = concat_batches(batch.schema_ref(), self.last_row.iter().chain([&batch]))?;
        let (times, keys) =
            (times(&self.shape, &batch)?, project(&batch, |name| self.shape.key.contains(name))?);
        let last = batch.num_rows() - 1;
        let stays = |row: &usize| {
            times[*row] != times[row + 1] || keys.slice(*row, 1) != keys.slice(row + 1, 1)
        };
        self.last_row = Some(batch.slice(last, 1));
        take_rows(&batch, (0..last).filter(stays).map(|row| row as u32).collect()).map(Some)
    }
}

pub(super) fn with_storable_keys(shape: &TableShape, batch: &RecordBatch) -> Result<RecordBatch> {
    if shape.kind != TableKind::Series {
        return Ok(batch.clone());
    }
    let mut arrays = batch.columns().to_vec();
    for column in shape.columns.iter().filter(|column| !column.is_field()) {
        let values = &mut arrays[batch.schema_ref().index_of(&column.name)?];
        if column.kind == ColumnKind::Time {
            let times = values.as_primitive::<TimestampNanosecondType>();
            let cut = times.unary::<_, TimestampNanosecondType>(|ns| {
                ns.saturating_sub(ns.rem_euclid(MICROSECOND_NS))
            });
            *values = Arc::new(cut.with_data_type(times.data_type().clone()));
        } else if column.kind == ColumnKind::Tag
            && column.declared.is_none()
            && values.null_count() > 0
        {
            *values = Arc::new(StringArray::from_iter_values(
                values.as_string::<i32>().iter().map(Option::unwrap_or_default),
            ));
        }
    }
    Ok(RecordBatch::try_new(batch.schema(), arrays)?)
}

/// Takes the condition out of `COPY (SELECT … WHERE …) TO`, by which a subscriber asks for filtered rows.
pub(super) fn split_filter(statement: &Statement) -> (Statement, Option<Arc<Expr>>) {
    let (mut statement, mut filter) = (statement.clone(), None);
    if let Statement::Copy(copy) = &mut statement
        && let CopySource::Query(query) = &mut copy.source
        && let ast::SetExpr::Select(select) = query.body.as_mut()
    {
        filter = select.selection.take().map(Arc::new);
    }
    (statement, filter)
}

/// Returns the table of `COPY table TO`, or of a query that only lists columns of it.
pub(super) fn copied_table(statement: &mut Statement) -> Option<&mut ast::ObjectName> {
    let query = match statement {
        Statement::Copy(copy) if copy.to => match &mut copy.source {
            CopySource::Table { table_name, .. } => return Some(table_name),
            CopySource::Query(query) => query,
        },
        Statement::Query(query) => {
            let DfStatement::Statement(statement) = query.as_mut() else { return None };
            let ast::Statement::Query(query) = statement.as_mut() else { return None };
            query
        }
        _ => return None,
    };
    let text = query.to_string();
    let ast::SetExpr::Select(select) = query.body.as_mut() else { return None };
    let TableFactor::Table { name, .. } = &mut select.from.first_mut()?.relation else {
        return None;
    };
    let items = select.projection.iter().map(|item| match item {
        SelectItem::UnnamedExpr(Expr::Identifier(name)) => name.to_string(),
        _ => "*".to_owned(),
    });
    // Any other clause would show in its text.
    let is_plain = text == format!("SELECT {} FROM {name}", items.collect::<Vec<_>>().join(", "));
    is_plain.then_some(name)
}

/// Returns such a query with `WHERE false`, so that it opens no scan.
pub(super) fn without_rows(statement: &Statement) -> Statement {
    let mut statement = statement.clone();
    if let Statement::Query(outer) = &mut statement
        && let DfStatement::Statement(inner) = outer.as_mut()
        && let ast::Statement::Query(query) = inner.as_mut()
        && let ast::SetExpr::Select(select) = query.body.as_mut()
    {
        select.selection = Some(Expr::value(ast::Value::Boolean(false)));
    }
    statement
}

/// Reads some columns and rows of a table in a snapshot.
pub(super) fn copied_rows(
    session: Arc<Session>,
    view: Arc<ReadView>,
    table: Arc<TableSchema>,
    schema: SchemaRef,
    filter: Option<Arc<Expr>>,
) -> SendableRecordBatchStream {
    let wanted = Arc::clone(&schema);
    let open = async move {
        let scan = DistinctScan::open(&session, &view, &table).await?;
        Ok::<_, Error>(stream::try_unfold(
            (scan, session, wanted),
            move |(mut scan, session, schema)| {
                let filter = filter.clone();
                async move {
                    let Some(mut batch) = scan.next().await? else { return Ok(None) };
                    if let Some(filter) = filter {
                        let passes = passing(&session, &scan.shape.name, &batch, &filter).await?;
                        batch = filter_record_batch(&batch, &passes.into())?;
                    }
                    session
                        .admission()
                        .take(
                            meta::RateGroup::CoordDataOut,
                            model::points::batch_bytes(&batch) as u64,
                        )
                        .await?;
                    let columns = schema
                        .fields()
                        .iter()
                        .map(|field| Ok(cast(column(&batch, field.name())?, field.data_type())?));
                    let batch =
                        RecordBatch::try_new(Arc::clone(&schema), columns.collect::<Result<_>>()?)?;
                    Ok::<_, Error>(Some((batch, (scan, session, schema))))
                }
                .boxed()
            },
        ))
    };
    Box::pin(RecordBatchStreamAdapter::new(
        schema,
        stream::once(open.boxed()).try_flatten().err_into(),
    ))
}
