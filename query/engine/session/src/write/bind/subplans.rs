//! The queries within bound writes. They run as the session's other queries do, with its privileges
//! and its cached plans.

use std::sync::{Arc, Weak};

use datafusion::arrow::array::{AsArray, UInt32Array, new_null_array};
use datafusion::arrow::compute::{sort_to_indices, take_record_batch};
use datafusion::arrow::datatypes::{DataType, Field, Schema, UInt32Type};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::memory::MemoryStream;
use datafusion::sql::sqlparser::ast::{self, Expr, SelectItem};
use expressions::functions::characters::without_blanks;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use model::sqlstate::CARDINALITY_VIOLATION;
use sql::ast::{of_query, quoted};
use sql::fragment::Fragment;
use sql::marks::read_stored;
use sql::statement::Statement;
use values::error::{Error, Result};
use writer::bound::Subplan;

use super::Binder;
use crate::planning;
use crate::state::Session;

/// The column that keeps rows in order through a query.
const ROW: &str = "?row?";

/// The outcome of [`Subplan::open`].
pub(super) type Opening<'a> = BoxFuture<'a, Result<SendableRecordBatchStream>>;

/// A session, as the statements that it keeps refer to it.
pub(super) struct SessionLink(Weak<Session>);

/// A query without inputs.
pub(super) struct SourceQuery {
    pub(super) session: SessionLink,
    pub(super) query: Statement,
    /// Whether its rows must come in the order in which they are read.
    pub(super) keeps_order: bool,
}

/// The value of a query of one column and at most one row.
pub(super) struct ScalarQuery(pub(super) Arc<dyn Subplan>);

/// Values for each input row, in their order.
pub(super) struct ValuesQuery {
    pub(super) session: SessionLink,
    /// The name of each input.
    pub(super) names: Vec<ast::Ident>,
    pub(super) items: Vec<SelectItem>,
}

/// RETURNING, whose rows a client gets as those of a query.
pub(super) struct ReturningQuery {
    pub(super) session: SessionLink,
    pub(super) names: Vec<ast::Ident>,
    /// The OID of each input's row type, if clients are told it.
    pub(super) row_types: Vec<Option<i32>>,
    pub(super) items: Vec<SelectItem>,
}

/// A stored default for each input row.
pub(super) struct DefaultQuery {
    pub(super) session: SessionLink,
    pub(super) text: String,
}

impl Binder<'_> {
    pub(super) fn link(&self) -> SessionLink {
        SessionLink(Arc::downgrade(self.session))
    }

    pub(super) fn source_query(&self, query: Statement) -> Arc<dyn Subplan> {
        Arc::new(SourceQuery { session: self.link(), query, keeps_order: true })
    }
}

impl SessionLink {
    pub(super) fn get(&self) -> Result<Arc<Session>> {
        self.0.upgrade().ok_or_else(|| Error::internal("a write has outlived its session"))
    }

    /// Starts a query whose rows come in the order in which they are read.
    pub(super) async fn query(
        &self,
        query: &Statement,
        params: &[ScalarValue],
    ) -> Result<SendableRecordBatchStream> {
        let session = self.get()?;
        session.transaction.lock().keeps_order = true;
        let rows = planning::query(&session, query, params).await;
        session.transaction.lock().keeps_order = false;
        rows
    }
}

impl Subplan for SourceQuery {
    fn open<'a>(&'a self, _: &'a [RecordBatch], params: &'a [ScalarValue]) -> Opening<'a> {
        Box::pin(async move {
            match self.keeps_order {
                true => self.session.query(&self.query, params).await,
                false => planning::query(&self.session.get()?, &self.query, params).await,
            }
        })
    }
}

impl Subplan for ScalarQuery {
    fn open<'a>(&'a self, inputs: &'a [RecordBatch], params: &'a [ScalarValue]) -> Opening<'a> {
        Box::pin(async move {
            let mut rows = self.0.open(inputs, params).await?;
            let schema = rows.schema();
            let [column] = &schema.fields()[..] else {
                return Err(Error::syntax("subquery must return only one column"));
            };
            let mut value = None;
            while let Some(batch) = rows.try_next().await? {
                if batch.num_rows() + usize::from(value.is_some()) > 1 {
                    let message = "more than one row returned by a subquery used as an expression";
                    return Err(Error::new(CARDINALITY_VIOLATION, message));
                }
                value = value.or((batch.num_rows() == 1).then_some(batch));
            }
            let null = || {
                let schema = Schema::new(vec![Field::clone(column).with_nullable(true)]);
                RecordBatch::try_new(Arc::new(schema), vec![new_null_array(column.data_type(), 1)])
            };
            stream_of(value.map_or_else(null, Ok)?)
        })
    }
}

impl Subplan for ValuesQuery {
    fn open<'a>(&'a self, inputs: &'a [RecordBatch], params: &'a [ScalarValue]) -> Opening<'a> {
        Box::pin(async move {
            // A join may reorder the rows, so each carries its number through the query.
            let (first, count) = (&inputs[0], inputs[0].num_rows());
            let (mut fields, mut columns) =
                (first.schema().fields().to_vec(), first.columns().to_vec());
            fields.push(Arc::new(Field::new(ROW, DataType::UInt32, false)));
            columns.push(Arc::new(UInt32Array::from_iter_values(0..count as u32)));
            let mut relations: Vec<_> =
                self.names.iter().cloned().zip(inputs.iter().cloned()).collect();
            relations[0].1 = RecordBatch::try_new(Arc::new(Schema::new(fields)), columns)?;
            let mut items = self.items.clone();
            items.push(SelectItem::UnnamedExpr(Expr::CompoundIdentifier(vec![
                self.names[0].clone(),
                quoted(ROW),
            ])));
            let mut rows = without_blanks(
                self.session.get()?.returned(relations, &[], &items, params).await?,
            )?;
            if rows.num_rows() != count {
                return Err(Error::unsupported("a set-returning function in ON CONFLICT or MERGE"));
            }
            let numbers = rows.remove_column(rows.num_columns() - 1);
            let order = sort_to_indices(numbers.as_primitive::<UInt32Type>(), None, None)?;
            stream_of(take_record_batch(&rows, &order)?)
        })
    }
}

impl Subplan for ReturningQuery {
    fn open<'a>(&'a self, inputs: &'a [RecordBatch], params: &'a [ScalarValue]) -> Opening<'a> {
        Box::pin(async move {
            let relations = self.names.iter().cloned().zip(inputs.iter().cloned()).collect();
            stream_of(
                self.session
                    .get()?
                    .returned(relations, &self.row_types, &self.items, params)
                    .await?,
            )
        })
    }
}

impl Subplan for DefaultQuery {
    fn open<'a>(&'a self, inputs: &'a [RecordBatch], _: &'a [ScalarValue]) -> Opening<'a> {
        Box::pin(async move {
            let count = Fragment::integer(inputs[0].num_rows() as u64);
            let mut query = count.clause("SELECT 1 FROM generate_series(1, {0})").query()?;
            if let ast::SetExpr::Select(select) = query.body.as_mut() {
                select.projection = vec![SelectItem::UnnamedExpr(read_stored(&self.text)?)];
            }
            self.session.query(&of_query(query), &[]).await
        })
    }
}

fn stream_of(rows: RecordBatch) -> Result<SendableRecordBatchStream> {
    let schema = rows.schema();
    Ok(Box::pin(MemoryStream::try_new(vec![rows], schema, None)?))
}
