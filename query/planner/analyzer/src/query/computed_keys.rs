//! Keys of windows and of ordered aggregates that are conditions or nested expressions become columns.
//!
//! DataFusion fails to derive the range of `length(s) > 1` or `abs(n - 2)`, and then does not see that rows are
//! sorted by it.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, ident};
use expressions::walk::Walk;
use values::error::Result;

use super::extended;
use crate::analyzer::Analyzer;

impl Analyzer<'_> {
    /// Returns the input of the calls within some expressions, with a column for each such key.
    pub(super) fn with_computed_keys<'e>(
        &mut self,
        input: LogicalPlan,
        exprs: impl Iterator<Item = &'e mut Expr>,
    ) -> Result<LogicalPlan> {
        let mut computed: Vec<(Expr, String)> = Vec::new();
        let is_condition = |key: &Expr| {
            key.any_column_refs() && matches!(key.get_type(input.schema()), Ok(DataType::Boolean))
        };
        let mut replace = |mut call: Expr| {
            for key in
                keys_of(&mut call).into_iter().filter(|key| is_nested(key) || is_condition(key))
            {
                let at = computed.iter().position(|(known, _)| known == key).unwrap_or_else(|| {
                    computed.push((key.clone(), self.unique_name("?order?")));
                    computed.len() - 1
                });
                *key = ident(&computed[at].1);
            }
            Ok(Transformed::yes(call))
        };
        for expr in exprs {
            *expr = std::mem::take(expr).transform_down(&mut replace)?.data;
        }
        if computed.is_empty() {
            return Ok(input);
        }
        extended(input, computed.into_iter().map(|(key, name)| key.alias(name)))
    }
}

fn keys_of(call: &mut Expr) -> Vec<&mut Expr> {
    match call {
        Expr::WindowFunction(call) => {
            let order = call.params.order_by.iter_mut().map(|key| &mut key.expr);
            order.chain(&mut call.params.partition_by).collect()
        }
        // The key of DISTINCT must remain the same expression as its argument.
        Expr::AggregateFunction(call) if !call.params.order_by.is_empty() => {
            let order = call.params.order_by.iter_mut().map(|key| &mut key.expr);
            order.chain(call.params.args.first_mut().filter(|_| call.params.distinct)).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns whether a key is computed of something that is itself computed of columns.
fn is_nested(key: &Expr) -> bool {
    let is_computed = |part: &Expr| {
        Ok(!std::ptr::eq(part, key) && part.try_as_col().is_none() && part.any_column_refs())
    };
    key.exists(is_computed).unwrap_or(false)
}
