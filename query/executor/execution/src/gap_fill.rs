//! The operator that fills gaps: it asks for the rows of the aggregation in order of group and time, and walks
//! the windows one after the other. Memory is that of the aggregation's rows, and accounted.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, Int8Array, Int64Array, UInt32Array};
use datafusion::arrow::compute::{SortOptions, concat_batches, partition, take};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::catalog::Session;
use datafusion::common::tree_node::{TreeNodeIterator, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::error::DataFusionError;
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::UserDefinedLogicalNodeCore;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{
    Distribution, EquivalenceProperties, LexRequirement, OrderingRequirements, PhysicalExpr,
    PhysicalSortRequirement, create_physical_expr,
};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, InputDistributionRequirements, Partitioning,
    PlanProperties, ReplaceChildrenOptions,
};
use expressions::gap_fill::{Bounds, Calendar, GapFill, Role, TimeLimits};
use futures::{StreamExt, TryStreamExt, stream};
use model::sqlstate::PROGRAM_LIMIT_EXCEEDED;
use values::error::Error;

use crate::plan_nodes::{only, recomputed};
use crate::table::context::ScanContext;

/// Rows of one batch.
const BATCH_ROWS: usize = 8_192;
/// The most rows one gap filling makes.
const ROWS_MAX: i128 = 100_000_000;

/// What is filled, and how.
#[derive(Clone, Debug)]
struct Filling {
    roles: Vec<Role>,
    calendar: Calendar,
    bounds: Bounds,
    /// The expressions of the bounds. They may read subqueries and outer rows, so each run computes them.
    values: Vec<Arc<dyn PhysicalExpr>>,
}

/// Makes the physical node.
///
/// # Errors
/// A bound that cannot be computed.
pub fn plan(
    node: &GapFill,
    input: Arc<dyn ExecutionPlan>,
    session: &dyn Session,
    context: &PhysicalPlanningContext,
) -> Result<Arc<dyn ExecutionPlan>> {
    let (no_columns, props) = (DFSchema::empty(), session.execution_props());
    let values = node.bounds.values().into_iter();
    let values = values.map(|value| create_physical_expr(value, &no_columns, props, context));
    let filling = Filling {
        roles: node.roles.clone(),
        calendar: node.windows.calendar()?,
        bounds: node.bounds.clone(),
        values: values.collect::<Result<_>>()?,
    };
    let scans = session.config().get_extension::<ScanContext>();
    if let (Some(warning), Some(scans)) = (&node.warning, scans) {
        scans.notices.add_late(warning.clone());
    }
    Ok(Arc::new(GapFillExec::new(input, Arc::clone(node.schema().inner()), filling)))
}

/// Returns the value of an expression without columns.
pub(crate) fn value_of(expr: &Arc<dyn PhysicalExpr>) -> Result<ScalarValue> {
    let one_row = RecordBatch::try_from_iter([("row", ScalarValue::Boolean(None).to_array()?)])?;
    ScalarValue::try_from_array(&expr.evaluate(&one_row)?.into_array(1)?, 0)
}

#[derive(Debug)]
pub(crate) struct GapFillExec {
    input: Arc<dyn ExecutionPlan>,
    schema: SchemaRef,
    filling: Filling,
    properties: Arc<PlanProperties>,
}

impl GapFillExec {
    fn new(input: Arc<dyn ExecutionPlan>, schema: SchemaRef, filling: Filling) -> Self {
        let properties = PlanProperties::new(
            EquivalenceProperties::new(Arc::clone(&schema)),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Final,
            Boundedness::Bounded,
        );
        Self { input, schema, filling, properties: Arc::new(properties) }
    }
}

impl DisplayAs for GapFillExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "GapFillExec: stride={:?}", self.filling.calendar.stride)
    }
}

impl ExecutionPlan for GapFillExec {
    fn name(&self) -> &'static str {
        "GapFillExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        InputDistributionRequirements::new(vec![Distribution::SinglePartition])
    }

    fn required_input_ordering(&self) -> Vec<Option<OrderingRequirements>> {
        let schema = self.input.schema();
        let roles = &self.filling.roles;
        let of = |wanted: Role| (0..roles.len()).filter(move |at| roles[*at] == wanted);
        let options = SortOptions { descending: false, nulls_first: false };
        let sorted = of(Role::Key).chain(of(Role::Side)).chain(of(Role::Time)).map(|at| {
            let column = Arc::new(Column::new(schema.field(at).name(), at));
            PhysicalSortRequirement::new(column, Some(options))
        });
        vec![LexRequirement::new(sorted).map(OrderingRequirements::new)]
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.filling.values.iter().apply_until_stop(visit)
    }

    fn replace_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
        _: ReplaceChildrenOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(Self::new(only(children)?, Arc::clone(&self.schema), self.filling.clone())))
    }

    fn with_new_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        self.replace_children(children, recomputed())
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let mut input = self.input.execute(partition, Arc::clone(&context))?;
        let memory = MemoryConsumer::new("GapFill").register(context.memory_pool());
        let (schema, filling) = (Arc::clone(&self.schema), self.filling.clone());
        let started = async move {
            let mut batches = Vec::new();
            while let Some(batch) = input.next().await {
                let batch = batch?;
                // Once as it comes, once in one piece.
                memory.try_grow(2 * batch.get_array_memory_size())?;
                batches.push(batch);
            }
            let rows = concat_batches(&input.schema(), &batches)?;
            let mut walk = Walk::new(filling, schema, &rows)?;
            Ok::<_, DataFusionError>(stream::iter(std::iter::from_fn(move || {
                // Held as long as rows are.
                let _held = &memory;
                walk.next_batch().transpose()
            })))
        };
        let batches = stream::once(started).try_flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), batches)))
    }
}

/// A walk through all windows of all groups.
struct Walk {
    filling: Filling,
    schema: SchemaRef,
    /// In order of group and time.
    columns: Vec<ArrayRef>,
    /// The position of each row's window.
    windows: Int64Array,
    /// The column of [`Role::Side`].
    sides: Option<Int8Array>,
    groups: std::vec::IntoIter<Range<usize>>,
    group: Option<Group>,
    /// The first window, and the last position at which one may begin.
    span: (i64, i64),
}

/// Where the walk is in a group.
struct Group {
    /// Those that have a window, and are passed on.
    rows: Range<usize>,
    /// The first row that does not lie before the range.
    first_within: usize,
    /// The window that comes next; `None` behind the last.
    window: Option<i64>,
    /// The row that comes next.
    row: usize,
    /// For each column that skips NULLs, the row at which its search has arrived. For each that is
    /// the same in all windows, its row.
    found: Vec<Option<usize>>,
}

impl Group {
    /// Returns the row that gives a column its value in a window, which may have a row of its own.
    fn source(
        &mut self,
        at: usize,
        role: Role,
        own: Option<usize>,
        column: &ArrayRef,
    ) -> Option<usize> {
        let (found, rows) = (&mut self.found[at], &self.rows);
        match role {
            Role::Time | Role::Null | Role::Side => own,
            Role::Key | Role::BeforeRange | Role::AfterRange => *found,
            Role::Previous => own.or(self.row.checked_sub(1)).filter(|row| rows.contains(row)),
            Role::PreviousWithin => {
                own.or(self.row.checked_sub(1)).filter(|row| *row >= self.first_within)
            }
            Role::Next => Some(self.row).filter(|row| rows.contains(row)),
            Role::PreviousValue => {
                *found = own.filter(|row| column.is_valid(*row)).or(*found);
                *found
            }
            Role::NextValue => {
                let mut rest = found.unwrap_or(0).max(self.row)..rows.end;
                *found = Some(rest.find(|row| column.is_valid(*row)).unwrap_or(rows.end));
                found.filter(|row| rows.contains(row))
            }
        }
    }
}

impl Walk {
    fn new(filling: Filling, schema: SchemaRef, rows: &RecordBatch) -> Result<Self> {
        let (roles, calendar) = (&filling.roles, &filling.calendar);
        let time = roles.iter().position(|role| *role == Role::Time);
        let time = time.ok_or_else(|| Error::internal("gap filling without a time"))?;
        let columns = rows.columns().to_vec();
        let keys = (0..roles.len()).filter(|at| roles[*at] == Role::Key);
        let keys: Vec<ArrayRef> = keys.map(|at| Arc::clone(&columns[at])).collect();
        let mut groups = match keys.is_empty() {
            true => std::iter::once(0..rows.num_rows()).collect(),
            false => partition(&keys)?.ranges(),
        };
        let windows = calendar.positions(&columns[time])?;
        let sides = roles.iter().position(|role| *role == Role::Side);
        let sides: Option<Int8Array> = sides.map(|at| columns[at].as_primitive().clone());
        let side = |row: usize| sides.as_ref().map_or(0, |sides| sides.value(row));
        let found =
            || windows.iter().enumerate().filter_map(|(row, at)| at.filter(|_| side(row) == 0));
        let values = filling.values.iter().map(value_of).collect::<Result<Vec<_>>>()?;
        let TimeLimits { first, last } = calendar.limits(&filling.bounds, &values)?;
        // Where clocks go back, a window may begin after its times.
        let span = (
            first.and_then(|at| calendar.start(at)).or_else(|| found().min()).unwrap_or(i64::MAX),
            last.and_then(|at| Some(calendar.start(at)?.max(at)))
                .or_else(|| found().max())
                .unwrap_or(i64::MIN),
        );
        if (calendar.count(span.0, span.1) + 1).saturating_mul(groups.len() as i128) > ROWS_MAX {
            let message = format!("gap filling would make more than {ROWS_MAX} rows");
            let error = Error::new(PROGRAM_LIMIT_EXCEEDED, message);
            return Err(error.hint("take longer windows, or fewer groups").into());
        }
        // Without keys there is one group, also of no rows.
        let has_range = first.zip(last).is_some_and(|(from, to)| calendar.has_windows(from, to));
        let has_begun = |rows: &Range<usize>| !rows.is_empty() && side(rows.start) <= 0;
        groups.retain(|rows| has_begun(rows) || (keys.is_empty() && has_range));
        Ok(Self {
            filling,
            schema,
            columns,
            windows,
            sides,
            groups: groups.into_iter(),
            group: None,
            span,
        })
    }

    fn next_group(&mut self) -> Option<Group> {
        let all = self.groups.next()?;
        let mut rows = self.sides.as_ref().map_or(all.clone(), |sides| {
            let start_of = |side| sides.values()[all.clone()].partition_point(|own| *own < side);
            all.start + start_of(0)..all.start + start_of(1)
        });
        let columns = self.filling.roles.iter().zip(&self.columns);
        let found = columns.map(|(role, column)| match role {
            Role::Key => Some(all.start),
            Role::BeforeRange => (all.start..rows.start).rfind(|row| column.is_valid(*row)),
            Role::AfterRange => (rows.end..all.end).find(|row| column.is_valid(*row)),
            _ => None,
        });
        let found = found.collect();
        // NULL sorts last.
        rows.end -= usize::from(!rows.is_empty() && self.windows.is_null(rows.end - 1));
        let window = (self.span.0 <= self.span.1).then_some(self.span.0);
        let before = self.windows.values()[rows.clone()].partition_point(|at| *at < self.span.0);
        let first_within = rows.start + before;
        Some(Group { row: rows.start, first_within, rows, window, found })
    }

    fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        let mut windows = Vec::with_capacity(BATCH_ROWS);
        let mut sources = vec![Vec::new(); self.columns.len()];
        while windows.len() < BATCH_ROWS {
            if self.group.is_none() {
                self.group = self.next_group();
            }
            let Some(group) = &mut self.group else { break };
            let time = (group.row < group.rows.end).then(|| self.windows.value(group.row));
            // A row may lie outside of the bounds, or between two windows where clocks change.
            let due = group.window.filter(|window| *window <= self.span.1);
            let Some(window) = time.into_iter().chain(due).min() else {
                self.group = None;
                continue;
            };
            let own = (time == Some(window)).then_some(group.row);
            for (at, role) in self.filling.roles.iter().enumerate() {
                sources[at]
                    .push(group.source(at, *role, own, &self.columns[at]).map(|row| row as u32));
            }
            windows.push(window);
            group.row += usize::from(own.is_some());
            if group.window == Some(window) {
                group.window = self.filling.calendar.after(window);
            }
        }
        if windows.is_empty() {
            return Ok(None);
        }
        let mut made = Vec::with_capacity(self.columns.len());
        for ((role, column), sources) in self.filling.roles.iter().zip(&self.columns).zip(sources) {
            made.push(match role {
                Role::Time => self.filling.calendar.values(std::mem::take(&mut windows))?,
                _ => take(column, &UInt32Array::from(sources), None)?,
            });
        }
        Ok(Some(RecordBatch::try_new(Arc::clone(&self.schema), made)?))
    }
}
