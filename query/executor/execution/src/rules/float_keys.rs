//! A rule: the first groups of an order are not kept in a heap where their key is a floating-point number.
//!
//! DataFusion's heap looks a group up by its key, and never finds a NaN, which is not equal to itself: it panics.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::config::ConfigOptions;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use expressions::walk::Walk;

/// Has such groups aggregated without a limit.
#[derive(Debug)]
pub struct FloatKeys;

impl PhysicalOptimizerRule for FloatKeys {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let rewrite = |node: Arc<dyn ExecutionPlan>| {
            let Some(aggregate) = node.downcast_ref::<AggregateExec>() else {
                return Ok(Transformed::no(node));
            };
            let rows = aggregate.input().schema();
            let mut keys = aggregate.group_expr().expr().iter();
            let is_float =
                keys.any(|(key, _)| key.data_type(&rows).is_ok_and(|one| one.is_floating()));
            if !is_float || aggregate.limit_options().is_none() {
                return Ok(Transformed::no(node));
            }
            let whole = aggregate.with_new_limit_options(None);
            Ok(Transformed::yes(Arc::new(whole) as _))
        };
        plan.transform_up(rewrite).data()
    }

    fn name(&self) -> &'static str {
        "float_keys"
    }

    fn schema_check(&self) -> bool {
        true
    }
}
