//! The scan of an ordinary table in a physical plan.
//!
//! It is opened when it is planned, again for each use of a kept plan, or, in a correlated subquery that an index serves,
//! for each outer row.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{Result as PlanResult, ScalarValue, Statistics};
use datafusion::execution::config::SessionConfig;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::Expr;
use datafusion::physical_expr::{EquivalenceProperties, Partitioning, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, ReplaceChildrenOptions,
};
use execution::apply::parameters::{OuterValues, with_values};
use execution::table::{bound, computed};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use values::error::{Error, Result};

use crate::access::{Access, Cursor, PAGE_ENTRIES};
use crate::read::lookup::Found;
use crate::read::{OrdinaryRows, RowScans, lookup, next_rows};
use crate::row::StoredRow;

/// So many rows are done with sooner than another thread starts.
const ROWS_FEW: usize = 256;

/// What a scan reads.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) table: OrdinaryRows,
    pub(super) positions: Vec<usize>,
    pub(super) schema: SchemaRef,
    /// They may have parameters.
    pub(super) filters: Vec<Expr>,
    /// Where the rows are noted that a query locks, and which they are.
    pub(super) locking: Option<(Access, Option<Arc<dyn PhysicalExpr>>)>,
}

/// Rows that were read, and the way to the rest.
#[derive(Clone, Debug, Default)]
pub(super) struct Opened {
    index: Option<String>,
    first: Vec<RecordBatch>,
    rest: Option<Cursor>,
}

/// Where the rows of a scan come from.
#[derive(Clone, Debug)]
pub(super) enum Rows {
    Opened(Opened),
    /// From an index, by the values of each outer row.
    PerRun {
        access: Access,
        values: OuterValues,
    },
}

/// Reads an ordinary table.
#[derive(Clone, Debug)]
pub struct RowScanExec {
    request: Arc<Request>,
    rows: Rows,
    properties: Arc<PlanProperties>,
}

impl Request {
    /// Reads the rows that an index finds, or else the first page. The filters are the request's, with values; without
    /// all of them, the first rows of an order cannot be told.
    pub(super) fn open<'a>(
        &'a self,
        access: &'a Access,
        filters: &'a [Expr],
    ) -> BoxFuture<'a, Result<Opened>> {
        Box::pin(async move {
            let table = &self.table;
            if let Some(ids) = table.selection.ids() {
                let first = vec![self.batch(&table.listed_rows(access, ids).await?)?];
                return Ok(Opened { index: None, first, rest: None });
            }
            let mut found = None;
            if filters.len() == self.filters.len()
                && let Some(walk) = table.walk(filters)
                && let Ok(condition) = table.condition(filters)
            {
                found = walk.rows((access, table), condition.as_ref()).await?;
            }
            if found.is_none() {
                found = lookup::rows(access, &table.table, filters).await?;
            }
            match found {
                Some(Found { index, rows }) => {
                    let first = rows.chunks(PAGE_ENTRIES).map(|rows| self.batch(rows));
                    let first = first.collect::<Result<_>>()?;
                    Ok(Opened { index: Some(index.name.clone()), first, rest: None })
                }
                None => self.open_whole(access).await,
            }
        })
    }

    /// Reads the first page of the table.
    async fn open_whole(&self, access: &Access) -> Result<Opened> {
        let mut cursor = access.cursor(&self.table.all_rows());
        let rows = next_rows(&mut cursor).await?.unwrap_or_default();
        let first = rows.chunks(PAGE_ENTRIES).map(|rows| self.batch(rows));
        let rest = Some(cursor).filter(|cursor| !cursor.is_at_end());
        Ok(Opened { index: None, first: first.collect::<Result<_>>()?, rest })
    }

    fn batch(&self, rows: &[StoredRow]) -> Result<RecordBatch> {
        if let Some((access, condition)) = &self.locking {
            for (key, row) in self.table.passing(rows, condition.as_ref())? {
                access.expect(&key, &row.value)?;
            }
        }
        self.table.batch(&self.positions, &self.schema, rows)
    }

    fn stream(self: Arc<Self>, opened: Opened) -> BoxStream<'static, Result<RecordBatch>> {
        let rest = stream::try_unfold((opened.rest, self), |(cursor, request)| async move {
            let Some(mut cursor) = cursor else { return Ok::<_, Error>(None) };
            let Some(rows) = next_rows(&mut cursor).await? else { return Ok(None) };
            Ok(Some((request.batch(&rows)?, (Some(cursor), request))))
        });
        stream::iter(opened.first).map(Ok).chain(rest).boxed()
    }
}

/// Returns filters with the values of a query's parameters.
pub(super) fn with_parameters(filters: &[Expr], values: &[ScalarValue]) -> PlanResult<Vec<Expr>> {
    filters.iter().map(|filter| Ok(bound(filter, values)?.into_owned())).collect()
}

/// Returns filters with the values of an outer row, or with some values of their types. One that fails for them is left
/// to the node above, which may never compute it.
pub(super) fn with_outer(filters: &[Expr], values: Option<&[ScalarValue]>) -> Vec<Expr> {
    let with = |filter: &Expr| with_values(filter.clone(), values).and_then(computed).ok();
    filters.iter().filter_map(with).collect()
}

impl RowScanExec {
    pub(super) fn new(request: Request, rows: Rows) -> Self {
        let properties = PlanProperties::new(
            EquivalenceProperties::new(Arc::clone(&request.schema)),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        Self { request: Arc::new(request), rows, properties: Arc::new(properties) }
    }

    /// Returns the scans of ordinary tables in a plan, in the order they stand.
    pub fn all_in(plan: &Arc<dyn ExecutionPlan>) -> Vec<&Self> {
        match plan.downcast_ref::<Self>() {
            Some(scan) => vec![scan],
            None => plan.children().into_iter().flat_map(Self::all_in).collect(),
        }
    }

    /// Gives a plan these scans, in the order they stand.
    pub fn replace_all(
        plan: Arc<dyn ExecutionPlan>,
        scans: Vec<Self>,
    ) -> PlanResult<Arc<dyn ExecutionPlan>> {
        if scans.is_empty() {
            return Ok(plan);
        }
        let mut scans = scans.into_iter();
        let replace = |node: Arc<dyn ExecutionPlan>| {
            Ok(match node.is::<Self>().then(|| scans.next()).flatten() {
                Some(scan) => Transformed::yes(Arc::new(scan) as Arc<dyn ExecutionPlan>),
                None => Transformed::no(node),
            })
        };
        plan.transform_up(replace).data()
    }

    /// Returns how many rows it gives, if all are read.
    pub fn rows_read(&self) -> Option<usize> {
        let Rows::Opened(Opened { first, rest: None, .. }) = &self.rows else { return None };
        Some(first.iter().map(RecordBatch::num_rows).sum())
    }

    /// Returns whether all its rows are read, and few.
    pub fn reads_little(&self) -> bool {
        self.rows_read().is_some_and(|rows| rows <= ROWS_FEW)
    }

    /// Returns the scan without its rows and its snapshot, to be kept.
    #[must_use]
    pub fn emptied(&self) -> Self {
        Self { rows: Rows::Opened(Opened::default()), ..self.clone() }
    }

    /// Opens the scan of a kept plan for another query, which locks no rows.
    ///
    /// # Errors
    /// A table that was altered; values for which a filter cannot be computed.
    pub fn reopened<'a>(
        &'a self,
        config: &'a SessionConfig,
        values: &'a [ScalarValue],
    ) -> BoxFuture<'a, Result<Self>> {
        Box::pin(async move {
            let request = &self.request;
            let (access, _) = RowScans::of(config)?.enter(&request.table, config).await?;
            let opened = request.open(&access, &with_parameters(&request.filters, values)?).await?;
            Ok(Self { rows: Rows::Opened(opened), ..self.clone() })
        })
    }

    /// Returns whether it has read what another request asks for.
    pub(super) fn answers(&self, other: &Request) -> bool {
        let own = &self.request;
        Arc::ptr_eq(&own.table.table, &other.table.table)
            && (&own.table.first, &own.positions, &own.schema)
                == (&other.table.first, &other.positions, &other.schema)
            && own.table.selection == other.table.selection
            && own.filters == other.filters
    }
}

impl DisplayAs for RowScanExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let table = &self.request.table;
        write!(f, "RowScanExec: table={}", table.table.name)?;
        match &self.rows {
            Rows::Opened(Opened { index: Some(index), first, .. }) => {
                let rows: usize = first.iter().map(RecordBatch::num_rows).sum();
                write!(f, ", index={index}, rows={rows}")
            }
            Rows::Opened(_) | Rows::PerRun { .. } => Ok(()),
        }
    }
}

impl ExecutionPlan for RowScanExec {
    fn name(&self) -> &'static str {
        "RowScanExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> PlanResult<TreeNodeRecursion>,
    ) -> PlanResult<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn replace_children(
        self: Arc<Self>,
        _: Vec<Arc<dyn ExecutionPlan>>,
        _: ReplaceChildrenOptions,
    ) -> PlanResult<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn with_new_children(
        self: Arc<Self>,
        _: Vec<Arc<dyn ExecutionPlan>>,
    ) -> PlanResult<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn execute(&self, _: usize, _: Arc<TaskContext>) -> PlanResult<SendableRecordBatchStream> {
        let request = Arc::clone(&self.request);
        let rows = match &self.rows {
            Rows::Opened(opened) => request.stream(opened.clone()),
            Rows::PerRun { access, values } => {
                let filters = with_outer(&request.filters, Some(&values.get()));
                let access = access.clone();
                let open = async move {
                    let opened = request.open(&access, &filters).await?;
                    Ok::<_, Error>(request.stream(opened))
                };
                stream::once(open).try_flatten().boxed()
            }
        };
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows.map_err(Into::into))))
    }

    /// They are never exact, so that no plan depends on them for its answer: it may be used with other rows.
    fn partition_statistics(&self, _: Option<usize>) -> PlanResult<Arc<Statistics>> {
        let mut statistics = Statistics::new_unknown(&self.request.schema);
        if let (Some(rows), Rows::Opened(opened)) = (self.rows_read(), &self.rows) {
            let bytes = opened.first.iter().map(RecordBatch::get_array_memory_size).sum();
            statistics.num_rows = Precision::Inexact(rows);
            statistics.total_byte_size = Precision::Inexact(bytes);
        }
        Ok(Arc::new(statistics))
    }
}
