//! Decides which WITH queries run once for all their readers.
//!
//! Each reader has a copy of the plan, into which its conditions are pushed. That is right only if all copies give the
//! same rows. The others get an alias that `execution::apply::shared` knows. A first analysis of the statement counts
//! their readers, and a second one follows if one of them has several.

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DFSchema, Dependency};
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::{
    Distinct, Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, WindowFrameUnits,
    WindowFunctionDefinition,
};
use datafusion::sql::sqlparser::ast;
use expressions::rules::ordered_inputs::with_keys;
use expressions::rules::random_once::ONCE_PREFIX;
use expressions::walk::{Walk, WalkPlan};
use sql::parser::{fold, is_copied};
use values::error::Result;

use super::Rows;
use super::with::is_volatile;
use crate::analyzer::Analyzer;

/// Aggregates whose result does not depend on the order of their rows.
const ORDERLESS: [&str; 9] =
    ["bit_and", "bit_or", "bit_xor", "bool_and", "bool_or", "count", "grouping", "max", "min"];
/// Aggregates of which that holds unless they round.
const SUMS: [&str; 2] = ["avg", "sum"];
/// Window functions that give all peers one value.
const RANKS: [&str; 4] = ["cume_dist", "dense_rank", "percent_rank", "rank"];

/// Returns whether two runs of a plan may give different rows, because it chooses among them or goes by their order.
fn is_undetermined(plan: &LogicalPlan) -> Result<bool> {
    let walked = plan.inspect_with_subqueries(&mut |node| {
        let is_open = match node {
            LogicalPlan::SubqueryAlias(alias) if alias.alias.table().starts_with(ONCE_PREFIX) => {
                return Ok(TreeNodeRecursion::Jump);
            }
            LogicalPlan::Limit(_) | LogicalPlan::Distinct(Distinct::On(_)) => true,
            LogicalPlan::Aggregate(node) => has_open_call(&node.aggr_expr, node.input.schema()),
            LogicalPlan::Window(node) => has_open_call(&node.window_expr, node.input.schema()),
            _ => false,
        };
        Ok(if is_open { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    Ok(walked == TreeNodeRecursion::Stop)
}

/// Returns whether an aggregate or a window function depends on an order of its input that the query leaves open.
fn has_open_call(calls: &[Expr], input: &DFSchema) -> bool {
    let is_open = |part: &Expr| {
        Ok(match part {
            Expr::AggregateFunction(call) => {
                !is_orderless(call.func.name(), &call.params.args, input)
            }
            Expr::WindowFunction(call) => {
                !treats_peers_alike(call, input) && !has_no_peers(call, input)
            }
            _ => false,
        })
    };
    calls.iter().any(|call| call.exists(is_open).unwrap_or(true))
}

fn is_orderless(aggregate: &str, arguments: &[Expr], input: &DFSchema) -> bool {
    let is_exact = |argument: &Expr| argument.get_type(input).is_ok_and(|form| !form.is_floating());
    ORDERLESS.contains(&aggregate) || (SUMS.contains(&aggregate) && arguments.iter().all(is_exact))
}

fn treats_peers_alike(WindowFunction { fun, params }: &WindowFunction, input: &DFSchema) -> bool {
    let frame = &params.window_frame;
    let counts_rows = frame.units == WindowFrameUnits::Rows
        && !(frame.start_bound.is_unbounded() && frame.end_bound.is_unbounded());
    match fun {
        WindowFunctionDefinition::WindowUDF(_) => RANKS.contains(&fun.name()),
        WindowFunctionDefinition::AggregateUDF(_) => {
            !counts_rows && is_orderless(fun.name(), &params.args, input)
        }
    }
}

/// Returns whether the keys of a window tell all rows apart, as those of a GROUP BY below it do.
fn has_no_peers(WindowFunction { fun: _, params }: &WindowFunction, input: &DFSchema) -> bool {
    let keys = params.partition_by.iter().chain(params.order_by.iter().map(|key| &key.expr));
    let places: Vec<usize> =
        keys.filter_map(|key| input.maybe_index_of_column(key.try_as_col()?)).collect();
    input.functional_dependencies().iter().any(|unique| {
        unique.mode == Dependency::Single
            && unique.source_indices.iter().all(|at| places.contains(at))
    })
}

/// Puts rows under the alias of shared ones. Their order is restored above it, because later rules change a sorted
/// subquery for each reader, and all copies must keep the same columns.
fn shared_in_order(plan: LogicalPlan, alias: &str) -> Result<LogicalPlan> {
    let Some((keyed, mut order)) = with_keys(&plan)? else { return Rows::aliased(plan, alias) };
    let width = plan.schema().fields().len();
    let columns_of = |plan: &LogicalPlan| plan.schema().columns().into_iter().map(Expr::Column);
    // Those rules would add keys of the same names.
    let renamed = columns_of(&keyed).enumerate().map(|(at, column)| match at < width {
        true => column,
        false => column.alias(format!("{alias} key {at}")),
    });
    let keyed = LogicalPlanBuilder::from(keyed).project(renamed)?.build()?;
    let shared = Rows::aliased(keyed, alias)?;
    let mut columns: Vec<_> = columns_of(&shared).collect();
    let keys = columns.split_off(width);
    order.iter_mut().zip(keys).for_each(|(sort, key)| sort.expr = key);
    Ok(LogicalPlanBuilder::from(shared).sort(order)?.project(columns)?.build()?)
}

impl Analyzer<'_> {
    /// Returns the plan that the readers of a WITH query get, and whether they are to be counted.
    pub(super) fn for_readers(
        &mut self,
        with: &ast::With,
        named: &ast::Cte,
        plan: LogicalPlan,
    ) -> Result<(LogicalPlan, bool)> {
        let name = fold(&named.alias.name);
        let (runs_once, needs_sharing) = match named.materialized {
            _ if is_volatile(&plan)? => (true, true),
            Some(ast::CteAsMaterialized::NotMaterialized) => (false, false),
            // Even a single reader may run many times, within a subquery or a recursion.
            Some(ast::CteAsMaterialized::Materialized) => (is_undetermined(&plan)?, true),
            None => (false, is_undetermined(&plan)?),
        };
        let has_readers = needs_sharing && self.shared_queries.contains(&name);
        if !runs_once && !has_readers {
            return Ok((plan, needs_sharing));
        }
        let mut alias = self.unique_name(ONCE_PREFIX);
        if is_copied(with) {
            alias = self.copies.entry(name).or_insert(alias).clone();
        }
        let plan =
            if has_readers { shared_in_order(plan, &alias) } else { Rows::aliased(plan, &alias) };
        Ok((plan?, true))
    }
}
