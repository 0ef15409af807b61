//! A rule: for `GROUP BY key ORDER BY max(x) DESC LIMIT n`, and for the first distinct keys, an aggregation keeps n groups.
//!
//! It takes the place of DataFusion's rule, which finds columns by their names, and passes any node that drops no rows:
//! a window above the groups would see only n of them. This one passes exchanges and plain columns, and nothing else.

use std::sync::Arc;

use datafusion::arrow::compute::SortOptions;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::config::ConfigOptions;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::{
    AggregateExec, AggregateInputMode, LimitOptions, topk_types_supported,
};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use expressions::walk::Walk;

use crate::plan_nodes::{passes_all_rows, recomputed};

type Plan = Arc<dyn ExecutionPlan>;

/// The rows that a sort by one column keeps.
#[derive(Clone, Copy)]
struct Top {
    column: usize,
    order: SortOptions,
    count: usize,
}

/// Gives such aggregations their limit.
pub fn limit_groups(plan: Plan, _: &ConfigOptions) -> Result<Plan> {
    plan.transform_down(|node| match Top::of(&node) {
        Some(top) => node.map_children(|input| top.limit(input)),
        None => Ok(Transformed::no(node)),
    })
    .data()
}

impl Top {
    fn of(node: &Plan) -> Option<Self> {
        let sort = node.downcast_ref::<SortExec>()?;
        let [key] = &sort.expr()[..] else { return None };
        let column = key.expr.downcast_ref::<Column>()?.index();
        Some(Self { column, order: key.options, count: sort.fetch()? })
    }

    fn limit(self, node: Plan) -> Result<Transformed<Plan>> {
        if passes_all_rows(&node) {
            return node.map_children(|input| self.limit(input));
        }
        if let Some(projection) = node.downcast_ref::<ProjectionExec>()
            && let Some(source) = projection.expr()[self.column].expr.downcast_ref::<Column>()
        {
            let below = Self { column: source.index(), ..self };
            return node.map_children(|input| below.limit(input));
        }
        let groups = node.downcast_ref::<AggregateExec>();
        let Some(groups) = groups.filter(|groups| self.fits(groups) == Some(true)) else {
            return Ok(Transformed::no(node));
        };
        let mut input = Arc::clone(groups.input());
        if groups.mode().input_mode() != AggregateInputMode::Raw {
            input = self.limit(input)?.data;
        }
        let limit = LimitOptions::new_with_order(self.count, self.order.descending);
        let limited = Arc::new(groups.with_new_limit_options(Some(limit)));
        limited.replace_children(vec![input], recomputed()).map(Transformed::yes)
    }

    /// Returns whether DataFusion's heap of groups can find these rows.
    fn fits(self, groups: &AggregateExec) -> Option<bool> {
        let [(key, _)] = groups.group_expr().expr() else { return None };
        let key = key.data_type(&groups.input().schema()).ok()?;
        // The heap never finds the key NaN again, and panics.
        if key.is_floating()
            || !groups.group_expr().is_single()
            || groups.filter_expr().iter().any(Option::is_some)
        {
            return None;
        }
        let [extreme] = groups.aggr_expr() else {
            return Some(groups.aggr_expr().is_empty() && topk_types_supported(&key, &key));
        };
        let (result, is_max) = extreme.get_minmax_desc()?;
        // A group that is first as long as it has no value may have displaced another for good.
        let may_fall_back = self.order.nulls_first
            && extreme.expressions().first()?.nullable(&groups.input_schema()).ok()?;
        Some(
            self.column == 1
                && is_max == self.order.descending
                && !may_fall_back
                && topk_types_supported(&key, result.data_type()),
        )
    }
}
