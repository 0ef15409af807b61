//! Computes set-returning functions in FROM for many outer rows at once: `FROM t, unnest(t.a)`.
//!
//! Such an inner query reads no table. It makes arrays of its parameters and rows of these, which it may number and
//! filter. Here each step works on the rows of many outer rows, and each row keeps the number of its outer row.
//! Invariant: the caller drops an error and runs the query for each row, because a limit may spare the row that failed.

use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, ListArray, RecordBatch, RecordBatchOptions, UInt32Array, UInt64Array,
    new_empty_array,
};
use datafusion::arrow::compute::{filter, take, take_arrays};
use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::common::cast::{as_boolean_array, as_list_array};
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{DFSchema, NullHandling, Result};
use datafusion::execution::SessionState;
use datafusion::execution::memory_pool::MemoryReservation;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{Expr, LogicalPlan, Unnest, Window, ident};
use datafusion::physical_expr::{PhysicalExpr, create_physical_expr};
use expressions::registry::{self, Numbering};
use expressions::rules::Unoptimized;
use expressions::walk::Walk;
use model::points::array_bytes;

use crate::apply::parameters::number;
use crate::apply::{Apply, Output, is_volatile};
use crate::lazy_conditions::{lazy_filter, lazy_value};

/// The steps of such a query, first to last.
#[derive(Debug)]
pub(super) struct SetQuery {
    steps: Vec<Step>,
}

/// Rows of an inner query.
#[derive(Debug)]
pub(super) struct InnerRows {
    /// The number of each one's outer row, in ascending order.
    pub(super) owners: UInt32Array,
    pub(super) columns: Vec<ArrayRef>,
}

#[derive(Debug)]
enum Step {
    Project(Formulas),
    Filter(Formulas),
    /// Makes rows of all columns, which are arrays.
    Unnest,
    /// WITH ORDINALITY.
    Number,
}

/// Expressions over the columns of the step before, followed by some parameters.
#[derive(Debug)]
struct Formulas {
    exprs: Vec<Arc<dyn PhysicalExpr>>,
    schema: SchemaRef,
    /// The places of these parameters among the outer values.
    parameters: Vec<usize>,
}

/// Returns whether a plan makes rows of arrays.
pub(super) fn has_sets(plan: &LogicalPlan) -> bool {
    plan.exists(|node| Ok(matches!(node, LogicalPlan::Unnest(_)))).unwrap_or(false)
}

impl SetQuery {
    /// Returns the steps of `inner`, which is the optimized inner query of a node.
    pub(super) fn of(node: &Apply, mut inner: &LogicalPlan, state: &SessionState) -> Option<Self> {
        if !matches!(node.output, Output::Rows { .. })
            || node.outer.is_empty()
            || !has_sets(inner)
            || is_volatile(inner)
            || Unoptimized::is_in(state.config_options())
        {
            return None;
        }
        let mut steps = Vec::new();
        while let [input] = inner.inputs()[..] {
            let formulas = |lazy| Formulas::new(inner.expressions(), input, lazy, state);
            match inner {
                LogicalPlan::SubqueryAlias(_) => {}
                LogicalPlan::Projection(_) => steps.push(Step::Project(formulas(lazy_value)?)),
                LogicalPlan::Filter(_) => steps.push(Step::Filter(formulas(lazy_filter)?)),
                LogicalPlan::Unnest(unnest) if unnests_all(unnest) => steps.push(Step::Unnest),
                LogicalPlan::Window(window) if numbers_rows(window) => steps.push(Step::Number),
                _ => return None,
            }
            inner = input;
        }
        steps.reverse();
        let is_one_row = matches!(inner, LogicalPlan::EmptyRelation(one) if one.produce_one_row);
        (is_one_row && inner.schema().fields().is_empty()).then_some(Self { steps })
    }

    /// Returns the rows for some outer rows, which are given by their numbers. Reserves the bytes of the largest step.
    pub(super) fn rows(
        &self,
        outer: &[ArrayRef],
        owners: UInt32Array,
        memory: &MemoryReservation,
    ) -> Result<InnerRows> {
        memory.free();
        let mut rows = InnerRows { owners, columns: Vec::new() };
        for step in &self.steps {
            values::token::check()?;
            match step {
                Step::Project(formulas) => rows.columns = formulas.evaluate(&rows, outer)?,
                Step::Filter(formulas) => rows = rows.only(&formulas.evaluate(&rows, outer)?[0])?,
                Step::Unnest => rows = rows.unnested()?,
                Step::Number => {
                    let runs = rows.owners.values().chunk_by(PartialEq::eq);
                    let numbers = runs.flat_map(|run| 1..=run.len() as u64);
                    rows.columns.push(Arc::new(UInt64Array::from_iter_values(numbers)));
                }
            }
            let bytes = rows.columns.iter().map(array_bytes).sum::<usize>()
                + rows.owners.get_buffer_memory_size();
            memory.try_resize(bytes.max(memory.size()))?;
        }
        Ok(rows)
    }
}

impl InnerRows {
    pub(super) fn slice(&self, offset: usize, count: usize) -> Self {
        let columns = self.columns.iter().map(|column| column.slice(offset, count)).collect();
        Self { owners: self.owners.slice(offset, count), columns }
    }

    /// Adds a row of NULLs for each of some outer rows that has none.
    pub(super) fn padded(self, all: std::ops::Range<u32>) -> Result<Self> {
        let (mut owners, mut places) = (Vec::new(), Vec::new());
        let mut found = self.owners.values().iter().zip(0_u32..).peekable();
        for owner in all {
            while let Some((_, place)) = found.next_if(|(next, _)| **next == owner) {
                places.push(Some(place));
            }
            if places.len() == owners.len() {
                places.push(None);
            }
            owners.resize(places.len(), owner);
        }
        let columns = take_arrays(&self.columns, &UInt32Array::from(places), None)?;
        Ok(Self { owners: owners.into(), columns })
    }

    fn only(&self, wanted: &ArrayRef) -> Result<Self> {
        let wanted = as_boolean_array(wanted)?;
        let columns = self.columns.iter().map(|column| Ok(filter(column, wanted)?));
        let owners = filter(&self.owners, wanted)?.as_primitive().clone();
        Ok(Self { owners, columns: columns.collect::<Result<_>>()? })
    }

    /// The arrays of a row stand side by side, and the shorter ones end in NULLs.
    fn unnested(&self) -> Result<Self> {
        let lists = self.columns.iter().map(|column| as_list_array(column));
        let lists = lists.collect::<Result<Vec<_>>>()?;
        let length =
            |list: &ListArray, row| if list.is_valid(row) { list.value_length(row) } else { 0 };
        let longest = |row| lists.iter().map(|list| length(list, row)).max().unwrap_or(0);
        let counts: Vec<i32> = (0..self.owners.len()).map(longest).collect();
        let mut owners = Vec::new();
        for (owner, count) in self.owners.values().iter().zip(&counts) {
            owners.resize(owners.len() + *count as usize, *owner);
        }
        let column = |list: &&ListArray| {
            let offsets = list.value_offsets();
            let is_whole = |(row, count): (usize, &i32)| {
                length(list, row) == *count && list.value_length(row) == *count
            };
            if counts.iter().enumerate().all(is_whole) {
                return Ok(list.values().slice(offsets[0] as usize, owners.len()));
            }
            let places = counts.iter().enumerate().flat_map(|(row, count)| {
                let own = length(list, row);
                (0..*count).map(move |at| (at < own).then(|| (offsets[row] + at) as u32))
            });
            Ok(take(list.values(), &places.collect::<UInt32Array>(), None)?)
        };
        let columns = lists.iter().map(column).collect::<Result<_>>()?;
        Ok(Self { owners: owners.into(), columns })
    }
}

impl Formulas {
    fn new(
        exprs: Vec<Expr>,
        input: &LogicalPlan,
        lazy: fn(Expr, &DFSchema) -> Result<Expr>,
        state: &SessionState,
    ) -> Option<Self> {
        let (mut parameters, mut fields, mut is_async) = (Vec::new(), Vec::new(), false);
        let mut to_column = |part: Expr| {
            is_async |=
                matches!(&part, Expr::ScalarFunction(call) if call.func.as_async().is_some());
            let Expr::Placeholder(one) = &part else { return Ok(Transformed::no(part)) };
            if let (Some(number), Some(field)) = (number(one), &one.field)
                && !parameters.contains(&(number - 1))
            {
                parameters.push(number - 1);
                fields.push(field.as_ref().clone().with_name(&one.id));
            }
            Ok(Transformed::yes(ident(&one.id)))
        };
        let exprs = exprs.into_iter().map(|expr| expr.transform_up(&mut to_column).data().ok());
        let exprs = exprs.collect::<Option<Vec<_>>>()?;
        // Each element would get a copy of a value that may be large.
        if is_async || (has_sets(input) && !fields.iter().all(|one| one.data_type().is_primitive()))
        {
            return None;
        }
        let added = DFSchema::from_unqualified_fields(fields.into(), Default::default()).ok()?;
        let schema = input.schema().join(&added).ok()?;
        let (props, context) = (state.execution_props(), PhysicalPlanningContext::default());
        let physical = |expr| create_physical_expr(&lazy(expr, &schema)?, &schema, props, &context);
        let exprs = exprs.into_iter().map(physical).collect::<Result<_>>().ok()?;
        Some(Self { exprs, schema: Arc::clone(schema.inner()), parameters })
    }

    fn evaluate(&self, rows: &InnerRows, outer: &[ArrayRef]) -> Result<Vec<ArrayRef>> {
        let (mut columns, count) = (rows.columns.clone(), rows.owners.len());
        for at in &self.parameters {
            columns.push(take(&outer[*at], &rows.owners, None)?);
        }
        let options = RecordBatchOptions::new().with_row_count(Some(count));
        let batch = RecordBatch::try_new_with_options(Arc::clone(&self.schema), columns, &options)?;
        let value = |expr: &Arc<dyn PhysicalExpr>| match count {
            0 => Ok(new_empty_array(&expr.data_type(&self.schema)?)),
            _ => expr.evaluate(&batch)?.into_array_of_size(count),
        };
        self.exprs.iter().map(value).collect()
    }
}

fn unnests_all(unnest: &Unnest) -> bool {
    let fields = unnest.input.schema().fields();
    unnest.options.null_handling == NullHandling::Drop
        && unnest.options.recursions.is_empty()
        && unnest.list_type_columns.len() == fields.len()
        && fields.iter().all(|field| matches!(field.data_type(), DataType::List(_)))
}

/// Returns whether a window is `row_number() OVER ()`.
fn numbers_rows(window: &Window) -> bool {
    let [only] = window.window_expr.as_slice() else { return false };
    let Expr::WindowFunction(call) = only.clone().unalias() else { return false };
    registry::numbering(&call.fun) == Some(Numbering::Position)
        && call.params.partition_by.is_empty()
        && call.params.order_by.is_empty()
}
