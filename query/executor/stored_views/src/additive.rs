//! Tells whether a view of another view stays right if a group of that one comes in several rows.
//!
//! That happens when the lower view has dropped a window, and a backfill makes it anew of the late
//! rows alone. A sum of counts can take such a part. Their average cannot, nor can a filter of them.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan};
use expressions::registry::{self, Role};
use expressions::walk::Walk;
use values::numeric::arrays::is_free;

use crate::aggregation::Aggregation;
use crate::rows::ViewRows;

impl Aggregation {
    /// Returns whether it is additive, as a part of the plan of its view.
    pub(crate) fn find_additivity(&self, view: &LogicalPlan) -> Result<bool> {
        let Some(lower) = ViewRows::of_scan(&self.source) else { return Ok(false) };
        // The final rows of a history are not those of the lower aggregation.
        if self.history.is_some() || (lower.lower.is_some() && !lower.aggregation.is_additive) {
            return Ok(false);
        }
        let keys_count = lower.aggregation.node.group_expr.len();
        let reads_only_keys = |expr: &Expr, depth| {
            let (_, expr) = self.traced(expr.clone(), depth..self.path.len())?;
            let is_key = |name: &str| lower.schema.index_of(name).is_ok_and(|at| at < keys_count);
            Result::<_>::Ok(expr.column_refs().iter().all(|column| is_key(&column.name)))
        };
        let mut node = self.node.input.as_ref();
        for (depth, input) in self.path.iter().enumerate() {
            match node {
                LogicalPlan::Projection(_)
                | LogicalPlan::SubqueryAlias(_)
                | LogicalPlan::Sort(_) => {}
                LogicalPlan::Filter(one) if reads_only_keys(&one.predicate, depth + 1)? => {}
                _ => return Ok(false),
            }
            node = node.inputs()[*input];
        }
        if !matches!(node, LogicalPlan::TableScan(_)) {
            return Ok(false);
        }
        for key in &self.node.group_expr {
            if !reads_only_keys(key, 0)? {
                return Ok(false);
            }
        }
        let (used, columns) = (self.used_names(view)?, self.node.schema.columns());
        for (call, column) in self.node.aggr_expr.iter().zip(&columns[self.node.group_expr.len()..])
        {
            let Some(own) = plain_call(call) else { return Ok(false) };
            let [argument] = own.params.args.as_slice() else {
                return Ok(false);
            };
            let (_, argument) = self.traced(argument.clone(), 0..self.path.len())?;
            let below = self.added_column(&argument).and_then(|name| {
                let at = lower.schema.index_of(name).ok()?.checked_sub(keys_count)?;
                plain_call(lower.aggregation.node.aggr_expr.get(at)?)
            });
            let repeats =
                below.is_some_and(|below| registry::merges_results_of(&own.func, &below.func));
            let has_plain_filter = own
                .params
                .filter
                .as_deref()
                .map_or(Ok(true), |filter| reads_only_keys(filter, 0))?;
            if used.contains(&column.name) && !(repeats && has_plain_filter) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the columns that the nodes above it read, other than to detect that a sum overflows.
    fn used_names(&self, view: &LogicalPlan) -> Result<Vec<String>> {
        let mut node = view;
        let mut names: Vec<_> =
            view.schema().fields().iter().map(|one| one.name().clone()).collect();
        for input in &self.place {
            for expr in node.expressions() {
                let unchecked = expr.transform_up(|part| match &part {
                    Expr::ScalarFunction(call) if registry::has_role(&part, Role::CheckedTotal) => {
                        Ok(Transformed::yes(call.args[0].clone()))
                    }
                    _ => Ok(Transformed::no(part)),
                });
                names.extend(unchecked.data()?.column_refs().iter().map(|one| one.name.clone()));
            }
            node = node.inputs()[*input];
        }
        Ok(names)
    }

    /// Returns the column of the source that an expression only checks, or converts without rounding.
    fn added_column<'a>(&self, mut expr: &'a Expr) -> Option<&'a str> {
        let form_of = |expr: &Expr| expr.get_type(self.source.projected_schema.as_ref()).ok();
        loop {
            let inner = match expr {
                Expr::Column(column) => return Some(&column.name),
                Expr::Cast(cast) => cast.expr.as_ref(),
                Expr::ScalarFunction(call) => match registry::scalar(&call.func).role? {
                    Role::CheckedTerm | Role::CheckedTotal | Role::NumericCast => {
                        call.args.first()?
                    }
                    _ => return None,
                },
                _ => return None,
            };
            if !keeps_value(&form_of(inner)?, &form_of(expr)?) {
                return None;
            }
            expr = inner;
        }
    }
}

fn plain_call(expr: &Expr) -> Option<AggregateFunction> {
    match expr.clone().unalias_nested().data {
        Expr::AggregateFunction(call) if !call.params.distinct => Some(call),
        _ => None,
    }
}

fn keeps_value(from: &DataType, to: &DataType) -> bool {
    match (from, to) {
        (DataType::Decimal128(_, from), DataType::Decimal128(_, to)) => from <= to,
        (_, DataType::Decimal128(_, scale)) => from.is_integer() && *scale >= 0,
        _ if *to == DataType::Float64 || is_free(to) => from.is_numeric() || is_free(from),
        _ => from == to || (from.is_integer() && to.is_integer()),
    }
}
