//! Plans in which slots stand for constants: how slots come in, what may be kept, how it is filled.
//!
//! Invariant: slots are in filters and scans alone, and no node of a kept plan has a state of its own that a
//! filled one would share.

mod few_rows;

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
use datafusion::physical_expr::expressions::{InListExpr, in_list, lit};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::filter::{FilterExec, FilterExecBuilder};
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::limit::{GlobalLimitExec, LocalLimitExec};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::union::{InterleaveExec, UnionExec};
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{ChildrenPropertiesMode, ExecutionPlan, ReplaceChildrenOptions};
use expressions::rules::walk::for_each_expression;
use expressions::walk::{Walk, WalkPlan};
use values::error::Error;
use values::parameter::placeholder;

use crate::apply::Apply;
use crate::first_rows::exec::FirstRowsExec;
use crate::plan_template::few_rows::FewRowsFilterExec;
use crate::range_join::RangeJoinExec;
use crate::rules::false_orders::AnyOrderExec;
use crate::run_aggregate::StretchAggregateExec;
use crate::scan::{ScanLayout, TskvScanExec};
use crate::widening::WideningExec;

/// The name of the function that stands for a constant.
pub(crate) const SLOT: &str = "slot";

/// `slot()`: the constant with a number. It is never computed, for a constant takes its place before.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Slot {
    number: usize,
    data_type: DataType,
    signature: Signature,
}

impl ScalarUDFImpl for Slot {
    fn name(&self) -> &'static str {
        SLOT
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

/// Returns whether a filter has a condition on parameters alone. The optimizer may have moved that below an
/// aggregation without groups, which gives a row even of none.
fn tests_parameters_alone(plan: &LogicalPlan) -> Result<bool> {
    let mut found = false;
    plan.inspect_with_subqueries(&mut |node| {
        let conditions = match node {
            LogicalPlan::Filter(filter) => split_conjunction(&filter.predicate),
            LogicalPlan::TableScan(scan) => scan.filters.iter().collect(),
            _ => Vec::new(),
        };
        for condition in conditions.into_iter().filter(|one| !one.any_column_refs()) {
            found |= condition.exists(|expr| Ok(matches!(expr, Expr::Placeholder(_))))?;
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}

/// Puts slots in the stead of an optimized plan's parameters; scans keep theirs. `None` where a parameter is
/// anywhere but in a filter on columns.
pub fn with_slots(plan: LogicalPlan) -> Result<Option<LogicalPlan>> {
    let mut elsewhere = tests_parameters_alone(&plan)?;
    let plan = plan.transform_down(|node| match node {
        LogicalPlan::TableScan(_) => Ok(Transformed::no(node)),
        LogicalPlan::Filter(filter) => {
            let predicate = filter.predicate.transform_up(slot).data()?;
            Ok(Transformed::yes(LogicalPlan::Filter(Filter::try_new(predicate, filter.input)?)))
        }
        // The parameters of its inner query are not in its expressions.
        LogicalPlan::Extension(Extension { node: ref extension })
            if extension.as_any().is::<Apply>() =>
        {
            elsewhere = true;
            Ok(Transformed::no(node))
        }
        other => {
            other.apply_expressions(|expr| {
                elsewhere |= expr.exists(|expr| Ok(matches!(expr, Expr::Placeholder(_))))?;
                Ok(TreeNodeRecursion::Continue)
            })?;
            Ok(Transformed::no(other))
        }
    });
    let plan = plan.data()?;
    Ok((!elsewhere).then_some(plan))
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
        } else if !node.is::<FilterExec>() {
            fits &= (is_plain(node) || is_reusable(node)) && !has_slots(node)?;
        }
        Ok(if fits { TreeNodeRecursion::Continue } else { TreeNodeRecursion::Stop })
    })?;
    Ok(fits.then_some(layouts))
}

fn is_plain(node: &Arc<dyn ExecutionPlan>) -> bool {
    node.is::<ProjectionExec>()
        || node.is::<AggregateExec>()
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
        || node.is::<NestedLoopJoinExec>()
        || node.is::<RangeJoinExec>()
        || node.is::<CrossJoinExec>()
        || node.is::<AnyOrderExec>()
        || node.is::<UnionExec>()
        || node.is::<InterleaveExec>()
        || node.is::<BoundedWindowAggExec>()
        || node.is::<WindowAggExec>()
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
    let children =
        plan.children().into_iter().map(|child| filled_by_size(child, scans, constants, is_small));
    let mut children = children.collect::<Result<Vec<_>>>()?;
    if let (Some(filter), Some(constants)) = (plan.downcast_ref::<FilterExec>(), constants) {
        let predicate = with_constants(filter.predicate(), &filter.input().schema(), constants)?;
        let input = children.pop().ok_or_else(|| Error::internal("a filter has an input"))?;
        if is_small && filter.fetch().is_none() {
            return Ok(Arc::new(FewRowsFilterExec::new(filter, input, predicate)));
        }
        let builder = FilterExecBuilder::from(filter).with_input(input).with_predicate(predicate);
        return Ok(Arc::new(builder.build()?));
    }
    let kept = ReplaceChildrenOptions::new(ChildrenPropertiesMode::Keep);
    Arc::clone(plan).replace_children(children, kept)?.reset_state()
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
        Ok(Transformed::no(expr))
    };
    Arc::clone(expr).transform_up(put).data()
}
