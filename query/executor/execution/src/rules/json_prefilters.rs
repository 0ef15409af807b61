//! A rule for one run of a plan: filters search the bytes of JSON values before they parse them.
//!
//! This runs after a cached plan has got its constants, and after a stage has arrived on its node.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::filter::{FilterExec, FilterExecBuilder};
use expressions::functions::json::prefilter::with_prefilters;
use expressions::walk::Walk;

type Plan = Arc<dyn ExecutionPlan>;

/// Rewrites the terms of filters that need a string in a JSON value.
pub fn search_bytes_first(plan: Plan) -> Result<Plan> {
    let rewrite = |node: Plan| {
        let Some(filter) = node.downcast_ref::<FilterExec>() else {
            return Ok(Transformed::no(node));
        };
        let predicate = with_prefilters(Arc::clone(filter.predicate()), &filter.input().schema())?;
        if !predicate.transformed {
            return Ok(Transformed::no(node));
        }
        let filter = FilterExecBuilder::from(filter).with_predicate(predicate.data).build()?;
        Ok(Transformed::yes(Arc::new(filter) as Plan))
    };
    plan.transform_up(rewrite).data()
}
