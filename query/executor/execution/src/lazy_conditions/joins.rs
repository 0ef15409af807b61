//! A condition that may fail stays on its own side of a join.
//!
//! DataFusion copies a condition on a key to the other side's key. There `a.code::int > 1` would fail on rows that match
//! nothing. For an outer join it first tries the condition on a column without a type, which our functions do not take.
//! So its rule runs twice: without such conditions, and then with them, while the keys are hidden.

use std::mem::take;
use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{Expr, Filter, Join, LogicalPlan};
use datafusion::optimizer::optimizer::ApplyOrder;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use expressions::rules::guarded;

use super::may_fail;

/// Applies the rule that pushes filters down.
#[derive(Debug)]
pub struct OnTheirOwnSide(pub Arc<dyn OptimizerRule + Send + Sync>);

impl OptimizerRule for OnTheirOwnSide {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        config: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        let (above, LogicalPlan::Join(join)) = guarded::filtered(&plan) else {
            return self.0.rewrite(plan, config);
        };
        let on: Vec<&Expr> = join.filter.iter().flat_map(split_conjunction).collect();
        if !above.iter().chain(&on).any(|term| must_stay(term, join)) {
            return self.0.rewrite(plan, config);
        }
        let parted = |terms: Vec<&Expr>| -> (Vec<Expr>, Vec<Expr>) {
            terms.into_iter().cloned().partition(|term| must_stay(term, join))
        };
        let ((staying_above, above), (staying_on, on)) = (parted(above), parted(on));
        let join = LogicalPlan::Join(Join { filter: conjunction(on), ..join.clone() });
        let mut plan = self.0.rewrite(filtered(join, above)?, config)?.data;
        change_join(&mut plan, |join| {
            join.filter = conjunction(join.filter.take().into_iter().chain(staying_on));
            join.on.iter_mut().for_each(|(key, _)| *key = take(key).alias("hidden"));
        });
        let mut plan = self.0.rewrite(filtered(plan, staying_above)?, config)?.data;
        change_join(&mut plan, |join| {
            join.on.iter_mut().for_each(|(key, _)| *key = take(key).unalias());
        });
        Ok(Transformed::yes(plan))
    }
}

fn change_join(plan: &mut LogicalPlan, change: impl FnOnce(&mut Join)) {
    match plan {
        LogicalPlan::Join(join) => change(join),
        LogicalPlan::Filter(filter) => change_join(Arc::make_mut(&mut filter.input), change),
        _ => {}
    }
}

fn filtered(plan: LogicalPlan, terms: Vec<Expr>) -> Result<LogicalPlan> {
    match conjunction(terms) {
        Some(condition) => Filter::try_new(condition, Arc::new(plan)).map(LogicalPlan::Filter),
        None => Ok(plan),
    }
}

fn must_stay(term: &Expr, join: &Join) -> bool {
    let read = term.column_refs();
    let keys = join.on.iter().flat_map(|(left, right)| [left, right]);
    keys.filter_map(Expr::try_as_col).any(|key| read.contains(key)) && may_fail(term, &join.schema)
}
