//! The *sides* of a view: the ordinary tables that it reads. The store has a copy of the columns that matter, so
//! a change of others invalidates nothing, and a changed row only the windows in which it has partners.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::arrow::array::{BooleanArray, new_null_array};
use datafusion::arrow::compute::filter_record_batch;
use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::arrow::row::{RowConverter, SortField};
use datafusion::catalog::{MemTable, TableProvider};
use datafusion::common::Result;
use datafusion::datasource::provider_as_source;
use datafusion::execution::SessionState;
use datafusion::logical_expr::{
    Aggregate, ExprSchemable, Join, JoinType, LogicalPlan, LogicalPlanBuilder, TableScan,
};
use datafusion::physical_plan::execute_stream;
use futures::TryStreamExt;
use model::TimeRange;
use model::points::batch_bytes;
use ordinary_tables::read::{OrdinaryRows, in_schema};
use twox_hash::XxHash3_128;

use crate::aggregation::{Aggregation, Path, filtered, is_row_wise, nodes, replaced};
use crate::changes::RANGES_MAX;
use crate::ranges::Ranges;
use crate::rows::physical_plan;
use crate::window::{self, Window, numbers};

/// No copy is kept of a larger side. Any change of its columns then invalidates all windows.
const COPY_BYTES_MAX: usize = 8 << 20;

#[derive(Clone, Debug)]
pub(crate) struct Side {
    pub(crate) rows: OrdinaryRows,
    columns: Vec<usize>,
    /// How many views further down it is read.
    pub(crate) depth: usize,
    reach: Reach,
}

/// Which windows depend on a row of a side.
#[derive(Clone, Debug)]
enum Reach {
    All,
    /// Those of its partners in a join. The path leads from the input of the aggregation to its scan.
    Partners(Path, Box<TableScan>),
    /// Those that it names, as a block of sealed states does.
    Named,
}

/// The columns of a side that matter.
pub(crate) struct Content {
    /// It does not depend on the order of the rows.
    pub(crate) digest: u128,
    pub(crate) copy: Option<Vec<RecordBatch>>,
}

impl Side {
    pub(crate) fn joined(
        rows: OrdinaryRows,
        mut columns: Vec<usize>,
        scan: &TableScan,
        aggregation: &Aggregation,
    ) -> Self {
        if columns.is_empty() {
            columns.push(0);
        }
        let is_join = |node: &LogicalPlan| matches!(node, LogicalPlan::Join(_));
        let is_it = |node: &LogicalPlan| matches!(node, LogicalPlan::TableScan(other) if Arc::ptr_eq(&other.source, &scan.source));
        let (mut node, mut reach) = (aggregation.node.input.as_ref(), Reach::All);
        for (depth, at) in aggregation.path.iter().enumerate() {
            if is_join(node)
                // A row that finds a partner in an outer join may leave the window of another zone.
                && (aggregation.zoned_key.is_none() || is_row_wise(node, 1 - at))
                && let Some((rest, _)) = nodes(node.inputs()[1 - at], &is_row_wise)
                    .into_iter()
                    .find(|(_, one)| is_it(one))
            {
                let path = [&aggregation.path[..depth], &[1 - at], &rest].concat();
                reach = Reach::Partners(path, Box::new(scan.clone()));
            }
            node = node.inputs()[*at];
        }
        Self { rows, columns, depth: 0, reach }
    }

    pub(crate) fn sealed(rows: OrdinaryRows) -> Self {
        let schema = rows.schema();
        let is_small = |at: &usize| *schema.field(*at).data_type() != DataType::Binary;
        let columns = (0..schema.fields().len()).filter(is_small).collect();
        Self { rows, columns, depth: 0, reach: Reach::Named }
    }

    pub(crate) fn seen_from_above(self) -> Self {
        Self { depth: self.depth + 1, ..self }
    }

    pub(crate) fn is_joined(&self) -> bool {
        !matches!(self.reach, Reach::Named)
    }

    pub(crate) async fn read(&self, state: &SessionState) -> Result<Content> {
        let scan = self.rows.scan(state, Some(&self.columns), &[], None).await?;
        let mut batches = execute_stream(scan, state.task_ctx())?;
        let (mut content, mut bytes) = (Content { digest: 0, copy: Some(Vec::new()) }, 0);
        while let Some(rows) = batches.try_next().await? {
            content.digest = hashes(&rows)?.into_iter().fold(content.digest, u128::wrapping_add);
            bytes += batch_bytes(&rows);
            match &mut content.copy {
                Some(copy) if bytes <= COPY_BYTES_MAX => copy.push(rows),
                copy => *copy = None,
            }
        }
        Ok(content)
    }

    /// Returns the windows of an aggregation that differ between two copies, if no other side has changed.
    pub(crate) async fn changed_windows(
        &self,
        (aggregation, window): (&Aggregation, &Window),
        (old, new): (&[RecordBatch], &[RecordBatch]),
        wanted: TimeRange,
        state: &SessionState,
    ) -> Result<Ranges> {
        let (rows, mut changed) = (difference(old, new)?, Ranges::default());
        let plan = match &self.reach {
            Reach::All => return Ok(changed.with([TimeRange::ALL])),
            Reach::Named => return named_windows(&rows),
            Reach::Partners(path, scan) => windows_of_partners(
                (aggregation, window),
                path,
                self.scan_of(scan, &rows)?,
                wanted,
            )?,
        };
        let mut batches = execute_stream(physical_plan(state, &plan).await?, state.task_ctx())?;
        while let Some(found) = batches.try_next().await? {
            let found = numbers(found.column(0))?;
            let found = found.iter().flatten().map(|at| TimeRange { min: at, max: at });
            changed = changed.with(found).bridged(window.width).at_most(RANGES_MAX);
        }
        Ok(changed)
    }

    /// Returns a plan that gives some rows of a copy in the place of the table's.
    fn scan_of(&self, scan: &TableScan, rows: &[RecordBatch]) -> Result<LogicalPlan> {
        let fields = scan.projected_schema.fields().iter();
        let fields = fields.map(|field| Field::clone(field).with_nullable(true));
        let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        let whole = |rows: &RecordBatch| {
            let column = |at| match self.columns.binary_search(&at) {
                Ok(place) => Arc::clone(rows.column(place)),
                Err(_) => new_null_array(schema.field(at).data_type(), rows.num_rows()),
            };
            let columns: Vec<_> = (0..schema.fields().len()).map(column).collect();
            Ok(in_schema(&schema, &columns, rows.num_rows())?)
        };
        let rows = rows.iter().map(whole).collect::<Result<_>>()?;
        let table = provider_as_source(Arc::new(MemTable::try_new(schema, vec![rows])?));
        LogicalPlanBuilder::scan(scan.table_name.clone(), table, None)?.build()
    }
}

/// Returns a query for the windows in which some rows of a side have partners.
fn windows_of_partners(
    (aggregation, window): (&Aggregation, &Window),
    path: &[usize],
    rows: LogicalPlan,
    wanted: TimeRange,
) -> Result<LogicalPlan> {
    let depth = path.iter().zip(&aggregation.path).take_while(|(one, other)| one == other).count();
    let (plan, key) = match aggregation.key_at(window.key, depth)? {
        // In an outer or ASOF join a new partner also takes a row away, so what follows rules nothing out.
        (node @ LogicalPlan::Join(join), key) if !is_row_wise(node, path[depth]) => {
            let inner = LogicalPlan::Join(Join { join_type: JoinType::Inner, ..join.clone() });
            (replaced(inner, &path[depth..], rows)?, key)
        }
        _ => {
            let (input, key) = aggregation.key_at(window.key, 0)?;
            (replaced(input.clone(), path, rows)?, key)
        }
    };
    let is_wanted = window::within(&key, &key.get_type(plan.schema())?, wanted);
    let (plan, key) = (Arc::new(filtered(plan, is_wanted)?), key.alias("?window?"));
    Ok(LogicalPlan::Aggregate(Aggregate::try_new(plan, vec![key], Vec::new())?))
}

fn named_windows(blocks: &[RecordBatch]) -> Result<Ranges> {
    let mut all = Vec::new();
    for rows in blocks {
        let column = |name| numbers(rows.column(rows.schema().index_of(name)?));
        let (firsts, lasts) = (column("first_window")?, column("last_window")?);
        all.extend(firsts.iter().zip(&lasts).map(|(min, max)| TimeRange {
            min: min.unwrap_or(i64::MIN),
            max: max.unwrap_or(i64::MAX),
        }));
    }
    Ok(all.into_iter().collect())
}

fn hashes(rows: &RecordBatch) -> Result<Vec<u128>> {
    let forms = rows.columns().iter().map(|column| SortField::new(column.data_type().clone()));
    let rows = RowConverter::new(forms.collect())?.convert_columns(rows.columns())?;
    Ok(rows.iter().map(|row| XxHash3_128::oneshot(row.data())).collect())
}

/// Returns the rows that one copy has more often than the other.
fn difference(old: &[RecordBatch], new: &[RecordBatch]) -> Result<Vec<RecordBatch>> {
    let all = old.iter().chain(new).map(hashes).collect::<Result<Vec<_>>>()?;
    let mut counts: HashMap<u128, i64> = HashMap::new();
    for (at, hashes) in all.iter().enumerate() {
        for hash in hashes {
            *counts.entry(*hash).or_default() += if at < old.len() { -1 } else { 1 };
        }
    }
    let differing = |(rows, hashes): (&RecordBatch, &Vec<u128>)| {
        let differs: BooleanArray = hashes.iter().map(|hash| Some(counts[hash] != 0)).collect();
        Ok(filter_record_batch(rows, &differs)?)
    };
    old.iter().chain(new).zip(&all).map(differing).collect()
}
