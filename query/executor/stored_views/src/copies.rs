//! Lets a view on top of one of `consumption` keep the windows that the lower view drops.
//!
//! The lower view's results depend on neighbouring windows, so the upper one cannot aggregate them
//! window by window. It gets an aggregation that *copies* the lower summaries instead, which it
//! stores and seals like any other.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::metadata::FieldMetadata;
use datafusion::execution::{FunctionRegistry, SessionState};
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan, Projection};
use timelines::node::Spread;

use crate::aggregation::{Aggregation, column_at};

/// What the names of the aggregates of a copy begin with.
const COPIED: &str = "?copied ";

impl Aggregation {
    /// Returns whether a view on top of this one needs a copy of its rows.
    pub fn needs_copy(&self, view: &LogicalPlan) -> bool {
        let (mut node, mut is_spread) = (view, false);
        for input in &self.place {
            is_spread |=
                matches!(node, LogicalPlan::Extension(own) if own.node.as_any().is::<Spread>());
            node = node.inputs()[*input];
        }
        is_spread && self.is_alone && self.window.is_some()
    }

    /// Returns an aggregation that has each of its `rows` as a group, in the same columns.
    ///
    /// # Errors
    /// None that is known.
    pub fn copy_of(&self, rows: LogicalPlan, state: &SessionState) -> Result<LogicalPlan> {
        let (schema, only_value) = (Arc::clone(rows.schema()), state.udaf("first_value")?);
        let mut keys = Vec::from_iter(schema.columns().into_iter().map(Expr::Column));
        let values = keys.split_off(self.node.group_expr.len()).into_iter().enumerate();
        let calls =
            values.map(|(at, value)| only_value.call(vec![value]).alias(format!("{COPIED}{at}?")));
        let copy =
            LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(rows), keys, calls.collect())?);
        let list = schema.iter().enumerate().map(|(at, (relation, field))| {
            let metadata = Some(FieldMetadata::new_from_field(field)).filter(|all| !all.is_empty());
            column_at(&copy, at).alias_qualified_with_metadata(
                relation.cloned(),
                field.name(),
                metadata,
            )
        });
        Ok(LogicalPlan::Projection(Projection::try_new(list.collect(), Arc::new(copy))?))
    }

    pub(crate) fn is_copy(&self) -> bool {
        matches!(self.node.aggr_expr.first(), Some(Expr::Alias(own)) if own.name.starts_with(COPIED))
    }
}
