//! Plans in which slots stand for constants: how slots come in, what may be kept, how it is filled.
//!
//! Invariant: slots are only in filters, scans, VALUES and the outermost projections, and no node of a kept plan has a
//! state of its own that a filled one would share.

mod batch_step;
pub mod direct;
pub mod slot_expression;
pub(crate) mod values_template;

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::expr::{Placeholder, ScalarFunction};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{
    ColumnarValue, Expr, Extension, Filter, LogicalPlan, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature, Volatility,
};
use datafusion::physical_expr::async_scalar_function::AsyncFuncExpr;
use datafusion::physical_expr::expressions::{
    BinaryExpr, CastExpr, InListExpr, Literal, in_list, lit,
};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::async_func::AsyncFuncExec;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::filter::{FilterExec, FilterExecBuilder};
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec};
use datafusion::physical_plan::limit::{GlobalLimitExec, LocalLimitExec};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::union::{InterleaveExec, UnionExec};
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{ChildrenPropertiesMode, ExecutionPlan, ReplaceChildrenOptions};
use expressions::rules::walk::{for_each_expression, rewrite_expressions};
use expressions::walk::Walk;
use values::error::Error;
use values::parameter::placeholder;

use crate::apply::Apply;
use crate::first_rows::exec::FirstRowsExec;
use crate::loop_join::LoopJoinExec;
use crate::plan_template::batch_step::{BatchStep, BatchStepExec};
use crate::plan_template::values_template::{ValuesTemplate, ValuesTemplateExec, can_have_slots};
use crate::range_join::RangeJoinExec;
use crate::rules::false_orders::AnyOrderExec;
use crate::run_aggregate::StretchAggregateExec;
use crate::scan::{ScanLayout, TskvScanExec};
use crate::widening::WideningExec;

/// `slot()`: the constant with a number. It is never computed, for a constant takes its place before.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Slot {
    number: usize,
    data_type: DataType,
    signature: Signature,
}

impl ScalarUDFImpl for Slot {
    fn name(&self) -> &'static str {
        "slot"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.data_type.clone())
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Err(Error::internal(format!("slot {} was not filled", self.number)).into())
    }
}

/// Returns whether all that a plan computes depends on its input alone.
pub fn is_immutable(plan: &LogicalPlan) -> Result<bool> {
    let mut immutable = true;
    for_each_expression(plan, |expr| {
        let changes = match expr {
            Expr::ScalarFunction(call) => call.func.signature().volatility != Volatility::Immutable,
            Expr::ScalarVariable(..) => true,
            _ => false,
        };
        immutable &= !changes;
    })?;
    Ok(immutable)
}

/// Where the parameters of an optimized plan stand, by their numbers.
#[derive(Debug, Default)]
pub struct ParameterPlaces {
    /// Those that shape the plan, such as the width of a time bucket. No slot can stand for them.
    pub structural: BTreeSet<usize>,
    /// Those from which VALUES and the outermost projections compute.
    pub projected: BTreeSet<usize>,
    /// Those that a cast column is compared with. The optimizer moves such a cast only to a literal.
    pub beside_casts: BTreeSet<usize>,
}

impl ParameterPlaces {
    /// Looks at a plan and its subqueries.
    pub fn find(plan: &LogicalPlan) -> Result<Self> {
        let mut places = Self::default();
        places.add_node(plan, true).map(|_| places)
    }

    fn add_node(&mut self, node: &LogicalPlan, is_outermost: bool) -> Result<TreeNodeRecursion> {
        use LogicalPlan::{Filter, Limit, Projection, Sort, SubqueryAlias, TableScan};
        let is_template = matches!(node, LogicalPlan::Values(rows) if can_have_slots(rows));
        node.apply_expressions(|expr| {
            match node {
                _ if is_template => self.projected.extend(parameters_in(expr)?),
                Filter(_) | TableScan(_) => {
                    split_conjunction(expr)
                        .into_iter()
                        .try_for_each(|term| self.add_condition(term))?;
                }
                Projection(_) if is_outermost => self.projected.extend(parameters_in(expr)?),
                _ => self.structural.extend(parameters_in(expr)?),
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        node.apply_subqueries(|subquery| self.add_node(subquery, false))?;
        let is_outermost =
            is_outermost && matches!(node, Projection(_) | Limit(_) | Sort(_) | SubqueryAlias(_));
        node.apply_children(&mut |input| self.add_node(input, is_outermost))
    }

    fn add_condition(&mut self, term: &Expr) -> Result<()> {
        // Rules turn searches of literal arrays into lists, which storage can look up.
        let is_array = |part: &Expr| {
            Ok(
                matches!(part, Expr::Placeholder(Placeholder { field: Some(field), .. }) if matches!(field.data_type(), DataType::List(_))),
            )
        };
        // The optimizer may have moved a condition without columns below an aggregation without
        // groups, which gives a row even of none.
        if !term.any_column_refs() || term.exists(is_array)? {
            self.structural.extend(parameters_in(term)?);
        } else if term.exists(|part| Ok(matches!(part, Expr::Cast(_)) && part.any_column_refs()))? {
            self.beside_casts.extend(parameters_in(term)?);
        }
        Ok(())
    }
}

fn parameters_in(expr: &Expr) -> Result<Vec<usize>> {
    let mut numbers = Vec::new();
    expr.apply(|part| {
        if let Expr::Placeholder(parameter) = part {
            numbers.extend(placeholder(&parameter.id));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(numbers)
}

/// Replaces the parameters of an optimized plan by slots; scans keep theirs. Returns `None` if one
/// of them shapes the plan.
pub fn with_slots(plan: LogicalPlan) -> Result<Option<LogicalPlan>> {
    // The parameters of its inner query are not in its expressions.
    let is_apply = |node: &LogicalPlan| {
        Ok(
            matches!(node, LogicalPlan::Extension(Extension { node }) if node.as_any().is::<Apply>()),
        )
    };
    if plan.exists(is_apply)? || !ParameterPlaces::find(&plan)?.structural.is_empty() {
        return Ok(None);
    }
    let plan = plan.transform_down(|node| match node {
        LogicalPlan::Filter(filter) => {
            let predicate = filter.predicate.transform_up(slot).data()?;
            Ok(Transformed::yes(LogicalPlan::Filter(Filter::try_new(predicate, filter.input)?)))
        }
        LogicalPlan::Projection(_) => rewrite_expressions(node, slot),
        LogicalPlan::Values(mut rows) if can_have_slots(&rows) => {
            for cell in rows.values.iter_mut().flatten() {
                *cell = std::mem::take(cell).transform_up(slot).data()?;
            }
            let node = Arc::new(ValuesTemplate(rows));
            Ok(Transformed::yes(LogicalPlan::Extension(Extension { node })))
        }
        other => Ok(Transformed::no(other)),
    });
    plan.data().map(Some)
}

/// Makes a slot of a parameter.
pub fn slot(expr: Expr) -> Result<Transformed<Expr>> {
    let Expr::Placeholder(Placeholder { id, field: Some(field) }) = &expr else {
        return Ok(Transformed::no(expr));
    };
    let number = placeholder(id).ok_or_else(|| Error::internal("a parameter has a number"))?;
    let signature = Signature::exact(Vec::new(), Volatility::Volatile);
    let slot = Slot { number, data_type: field.data_type().clone(), signature };
    let func = Arc::new(ScalarUDF::from(slot));
    Ok(Transformed::yes(Expr::ScalarFunction(ScalarFunction { func, args: Vec::new() })))
}

/// Returns the layouts of a plan's scans, in the order they stand; `None` where the plan cannot be kept.
/// `is_reusable` tells the nodes of higher crates that have no state, or that the caller opens for each use.
pub fn layouts(
    plan: &Arc<dyn ExecutionPlan>,
    is_reusable: impl Fn(&Arc<dyn ExecutionPlan>) -> bool,
) -> Result<Option<Vec<ScanLayout>>> {
    let mut layouts = Vec::new();
    let mut fits = true;
    plan.apply(|node| {
        if let Some(scan) = node.downcast_ref::<TskvScanExec>() {
            // Of rows that are known a plan may tell all before it runs.
            fits &= scan.reopening().is_some()
                && (scan.has_cached_totals() || !scan.is_known())
                && !scan.has_left_out();
            layouts.push(scan.layout());
        } else if !(node.is::<FilterExec>()
            || node.is::<ProjectionExec>()
            || node.is::<AsyncFuncExec>())
        {
            fits &= (is_plain(node) || is_reusable(node)) && !has_slots(node)?;
        }
        Ok(if fits { TreeNodeRecursion::Continue } else { TreeNodeRecursion::Stop })
    })?;
    Ok(fits.then_some(layouts))
}

fn is_plain(node: &Arc<dyn ExecutionPlan>) -> bool {
    node.is::<AggregateExec>()
        || node.is::<SortExec>()
        || node.is::<SortPreservingMergeExec>()
        || node.is::<CoalescePartitionsExec>()
        || node.is::<RepartitionExec>()
        || node.is::<GlobalLimitExec>()
        || node.is::<LocalLimitExec>()
        || node.is::<CooperativeExec>()
        || node.is::<FirstRowsExec>()
        || node.is::<StretchAggregateExec>()
        || node.is::<WideningExec>()
        || node.is::<HashJoinExec>()
        || node.is::<LoopJoinExec>()
        || node.is::<RangeJoinExec>()
        || node.is::<CrossJoinExec>()
        || node.is::<AnyOrderExec>()
        || node.is::<UnionExec>()
        || node.is::<crate::append::AppendExec>()
        || node.is::<InterleaveExec>()
        || node.is::<BoundedWindowAggExec>()
        || node.is::<WindowAggExec>()
        || node.is::<ValuesTemplateExec>()
}

fn has_slots(node: &Arc<dyn ExecutionPlan>) -> Result<bool> {
    let mut found = false;
    node.apply_expressions(&mut |expr| {
        found |= expr.exists(|expr| Ok(number(expr).is_some()))?;
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}

/// Returns whether an expression stands for a constant.
pub(crate) fn is_slot(expr: &Arc<dyn PhysicalExpr>) -> bool {
    number(expr).is_some()
}

/// Returns the same of a logical expression.
pub(crate) fn is_slot_call(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if call.func.inner().downcast_ref::<Slot>().is_some())
}

fn number(expr: &Arc<dyn PhysicalExpr>) -> Option<usize> {
    let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
    Some(call.fun().inner().downcast_ref::<Slot>()?.number)
}

/// Returns the scans of a plan, in the order they stand.
pub fn scans(plan: &Arc<dyn ExecutionPlan>) -> Vec<TskvScanExec> {
    leaves(plan).into_iter().cloned().collect()
}

/// Returns the leaves of one type, in the order they stand.
pub fn leaves<T: ExecutionPlan>(plan: &Arc<dyn ExecutionPlan>) -> Vec<&T> {
    match plan.downcast_ref() {
        Some(leaf) => vec![leaf],
        None => plan.children().into_iter().flat_map(leaves).collect(),
    }
}

/// Replaces the leaves of one type, in the order they stand.
pub fn with_leaves<T: ExecutionPlan>(
    plan: Arc<dyn ExecutionPlan>,
    leaves: Vec<T>,
) -> Result<Arc<dyn ExecutionPlan>> {
    if leaves.is_empty() {
        return Ok(plan);
    }
    let mut leaves = leaves.into_iter();
    let replace = |node: Arc<dyn ExecutionPlan>| {
        Ok(match node.is::<T>().then(|| leaves.next()).flatten() {
            Some(leaf) => Transformed::yes(Arc::new(leaf) as Arc<dyn ExecutionPlan>),
            None => Transformed::no(node),
        })
    };
    plan.transform_up(replace).data()
}

/// Gives a plan these scans, in the order they stand, and its slots these constants, where there are any.
pub fn filled(
    plan: &Arc<dyn ExecutionPlan>,
    scans: &mut impl Iterator<Item = TskvScanExec>,
    constants: Option<&[ScalarValue]>,
) -> Result<Arc<dyn ExecutionPlan>> {
    filled_by_size(plan, scans, constants, false)
}

/// Like [`filled`]. If the plan `is_small`, its filters are made for few rows, and no rule knows them any more.
pub fn filled_by_size(
    plan: &Arc<dyn ExecutionPlan>,
    scans: &mut impl Iterator<Item = TskvScanExec>,
    constants: Option<&[ScalarValue]>,
    is_small: bool,
) -> Result<Arc<dyn ExecutionPlan>> {
    if plan.is::<TskvScanExec>() {
        let scan = scans.next().ok_or_else(|| Error::internal("a scan for each"))?;
        return Ok(Arc::new(scan));
    }
    if let Some((rows, constants)) = plan.downcast_ref::<ValuesTemplateExec>().zip(constants) {
        return rows.filled(|cell| with_constants(cell, &Schema::empty(), constants));
    }
    let children =
        plan.children().into_iter().map(|child| filled_by_size(child, scans, constants, is_small));
    let children = children.collect::<Result<Vec<_>>>()?;
    if let (Some(constants), [input]) = (constants, children.as_slice())
        && let Some(filled) = fill_operator(plan, Arc::clone(input), constants, is_small)?
    {
        return Ok(filled);
    }
    let kept = ReplaceChildrenOptions::new(ChildrenPropertiesMode::Keep);
    Arc::clone(plan).replace_children(children, kept)?.reset_state()
}

/// Returns an operator with another input and with constants in its slots; `None` if it can stay.
fn fill_operator(
    node: &Arc<dyn ExecutionPlan>,
    input: Arc<dyn ExecutionPlan>,
    constants: &[ScalarValue],
    is_small: bool,
) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    let schema = input.schema();
    if node.is::<AsyncFuncExec>() {
        let mut calls = Vec::new();
        node.apply_expressions(&mut |expr| {
            if let Some(call) = expr.downcast_ref::<AsyncFuncExpr>() {
                let filled = with_constants(&call.func, &schema, constants)?;
                calls.push(Arc::new(AsyncFuncExpr::try_new(call.name(), filled, &schema)?));
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        return Ok(Some(Arc::new(AsyncFuncExec::try_new(calls, input)?)));
    }
    if let Some(filter) = node.downcast_ref::<FilterExec>()
        && (!is_small || filter.fetch().is_some())
    {
        let predicate = with_constants(filter.predicate(), &schema, constants)?;
        let builder = FilterExecBuilder::from(filter).with_input(input).with_predicate(predicate);
        return Ok(Some(Arc::new(builder.build()?)));
    }
    if node.is::<ProjectionExec>() && !has_slots(node)? {
        return Ok(None);
    }
    let Some(step) = BatchStep::from_operator(node) else { return Ok(None) };
    let (step, properties) = (step.fill(&schema, constants)?, Arc::clone(node.properties()));
    Ok(Some(Arc::new(BatchStepExec { input, step, properties })))
}

/// Computes an operation on literals, as the optimizer would have. One that fails is left to the
/// rows that reach it.
fn fold(expr: &Arc<dyn PhysicalExpr>) -> Option<ScalarValue> {
    let is_pure = match expr.downcast_ref::<ScalarFunctionExpr>() {
        Some(call) => call.fun().signature().volatility == Volatility::Immutable,
        None => expr.is::<CastExpr>() || expr.is::<BinaryExpr>(),
    };
    if !is_pure || !expr.children().iter().all(|operand| operand.is::<Literal>()) {
        return None;
    }
    match expr.evaluate(&direct::one_row().ok()?).ok()? {
        ColumnarValue::Scalar(value) => Some(value),
        ColumnarValue::Array(values) if values.len() == 1 => {
            ScalarValue::try_from_array(&values, 0).ok()
        }
        ColumnarValue::Array(_) => None,
    }
}

/// Fills the slots of an expression over these columns.
pub fn with_constants(
    expr: &Arc<dyn PhysicalExpr>,
    schema: &Schema,
    constants: &[ScalarValue],
) -> Result<Arc<dyn PhysicalExpr>> {
    let put = |expr: Arc<dyn PhysicalExpr>| {
        if let Some(number) = number(&expr) {
            let constant = constants.get(number - 1);
            let constant = constant.ok_or_else(|| Error::internal("a constant for each slot"))?;
            return Ok(Transformed::yes(lit(constant.clone())));
        }
        if let Some(list) = expr.downcast_ref::<InListExpr>() {
            // Made anew it looks constants up in a set.
            let (expr, among) = (Arc::clone(list.expr()), list.list().to_vec());
            let list = in_list(expr, among, &list.negated(), schema)?;
            return Ok(Transformed::yes(list));
        }
        Ok(fold(&expr).map_or(Transformed::no(expr), |value| Transformed::yes(lit(value))))
    };
    Arc::clone(expr).transform_up(put).data()
}
