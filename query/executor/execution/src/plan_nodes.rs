//! What the nodes of plans that we write share, and how tables plan their scans.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::catalog::TableProvider;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, Statistics};
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::logical_expr::{
    BinaryExpr, Expr, ExprSchemable, Join, JoinType, LogicalPlan, Operator,
};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::statistics::{StatisticsArgs, StatisticsContext};
use datafusion::physical_plan::{ChildrenPropertiesMode, ExecutionPlan, ReplaceChildrenOptions};
use expressions::walk::Walk;
use futures::future::BoxFuture;
use values::error::Error;

/// Returns the wish that a node with other children works out its properties anew.
pub(crate) fn recomputed() -> ReplaceChildrenOptions {
    ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute)
}

/// Returns the child or input of a node that has one.
///
/// # Errors
/// None at all.
pub fn only<T>(mut all: Vec<T>) -> Result<T> {
    Ok(all.pop().ok_or_else(|| Error::internal("a node of a plan has one input"))?)
}

/// Returns whether a node gives all rows of its input, and no others, unchanged. DELETE trusts in it.
#[must_use]
pub fn passes_all_rows(plan: &Arc<dyn ExecutionPlan>) -> bool {
    let is_known = plan.is::<CooperativeExec>()
        || plan.is::<RepartitionExec>()
        || plan.is::<CoalescePartitionsExec>()
        || plan.is::<SortExec>()
        || plan.is::<SortPreservingMergeExec>();
    is_known && plan.fetch().is_none()
}

/// Returns what is known or estimated of the rows of a plan.
pub fn statistics(plan: &Arc<dyn ExecutionPlan>) -> Option<Arc<Statistics>> {
    StatisticsContext::new().compute(plan.as_ref(), &StatisticsArgs::new()).ok()
}

/// Returns the place of the column that an expression is.
pub(crate) fn index_of(expr: &Arc<dyn PhysicalExpr>) -> Option<usize> {
    expr.downcast_ref::<Column>().map(Column::index)
}

/// Returns the places of the columns that expressions name; `None` where one is not there.
pub(crate) fn places_of<'a>(
    schema: &DFSchema,
    exprs: impl IntoIterator<Item = &'a Expr>,
) -> Option<Vec<usize>> {
    let columns = exprs.into_iter().flat_map(Expr::column_refs);
    columns.map(|column| schema.index_of_column(column).ok()).collect()
}

/// Returns an expression without the names that it was given.
pub fn unaliased(expr: &Expr) -> &Expr {
    match expr {
        Expr::Alias(alias) => unaliased(&alias.expr),
        other => other,
    }
}

/// Returns the integer that an expression casts to a type of at least its width, or the expression.
pub(crate) fn unwidened<'a>(expr: &'a Expr, schema: &DFSchema) -> &'a Expr {
    let Expr::Cast(cast) = expr else { return expr };
    let to = cast.field.data_type();
    let fits = |from: DataType| from.is_integer() && from.primitive_width() <= to.primitive_width();
    let is_widened = to.is_signed_integer() && cast.expr.get_type(schema).is_ok_and(fits);
    if is_widened { unwidened(&cast.expr, schema) } else { expr }
}

/// Returns a binary expression as it is written, and with its sides swapped if that is possible.
pub fn comparisons(term: &Expr) -> impl Iterator<Item = (&Expr, Operator, &Expr)> {
    let both = match term {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
            [Some((&**left, *op, &**right)), op.swap().map(|op| (&**right, op, &**left))]
        }
        _ => [None, None],
    };
    both.into_iter().flatten()
}

/// Returns places in order, each once.
pub(crate) fn each_once(mut places: Vec<usize>) -> Vec<usize> {
    places.sort_unstable();
    places.dedup();
    places
}

/// What planning comes to, a whole query or the scan of a table.
pub type PlannedPlan<'a> = BoxFuture<'a, Result<Arc<dyn ExecutionPlan>>>;

/// Returns whether the rows of one side of a join have no effect unless they have a partner.
pub fn drops_unmatched(join: &Join, side: usize) -> bool {
    match join.join_type {
        _ if join.null_aware => false,
        JoinType::Inner | JoinType::LeftSemi | JoinType::RightSemi => true,
        JoinType::Left | JoinType::LeftAnti | JoinType::LeftMark => side == 1,
        JoinType::Right | JoinType::RightAnti | JoinType::RightMark => side == 0,
        JoinType::Full => false,
    }
}

/// Changes the table of a scan. The path says which input leads to it, at each node from the top.
///
/// # Errors
/// A scan without a table.
pub fn with_table(
    plan: LogicalPlan,
    path: &[usize],
    change: &dyn Fn(Table) -> Table,
) -> Result<LogicalPlan> {
    if let LogicalPlan::TableScan(mut scan) = plan {
        scan.source = provider_as_source(change(source_as_provider(&scan.source)?));
        return Ok(LogicalPlan::TableScan(scan));
    }
    let mut numbers = 0..;
    let changed = plan.map_children(|input| match path.split_first() {
        Some((wanted, rest)) if numbers.next() == Some(*wanted) => {
            with_table(input, rest, change).map(Transformed::yes)
        }
        _ => Ok(Transformed::no(input)),
    });
    Ok(changed?.data)
}

type Table = Arc<dyn TableProvider>;
