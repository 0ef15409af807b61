//! The calls of gap filling in a query that fills no gaps. As in TimescaleDB, `locf` and
//! `interpolate` then give their value, and `time_bucket_gapfill` its bucket.

use datafusion::common::DFSchema;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Aggregate, Expr, ExprSchemable};
use expressions::gap_fill::{INTERPOLATE, LOCF, TIME_BUCKET_GAPFILL};
use expressions::walk::Walk;
use model::sqlstate::GROUPING_ERROR;
use values::error::{Error, Result};

use super::Arguments;
use super::fills::is_given;
use crate::analyzer::Analyzer;
use crate::expr::plain_cast;
use crate::query::select::Block;
use crate::typed::Typed;

impl Analyzer<'_> {
    /// Replaces the calls in WHERE, which sees no filled rows.
    pub(in crate::query) fn with_plain_buckets(
        &mut self,
        schema: &DFSchema,
        condition: Expr,
    ) -> Result<Expr> {
        let is_call = |part: &Expr| Ok(super::gap_fill_call(part).is_some());
        if !condition.exists(is_call)? {
            return Ok(condition);
        }
        // No bucket of a condition becomes a key.
        let forms = self.unfilled_forms.clone();
        let condition = self.without_calls(schema, condition);
        self.unfilled_forms = forms;
        condition
    }

    /// Replaces the calls that the aggregation of a query has left.
    pub(in crate::query) fn replace_unfilled_calls(
        &mut self,
        schema: &DFSchema,
        block: &mut Block<'_>,
    ) -> Result<()> {
        for expr in block.exprs() {
            *expr = self.without_calls(schema, std::mem::take(expr))?;
        }
        Ok(())
    }

    fn without_calls(&mut self, schema: &DFSchema, expr: Expr) -> Result<Expr> {
        let replaced = expr.transform_up(|part| {
            Ok(self.unfilled(&part, schema)?.map_or(Transformed::no(part), Transformed::yes))
        });
        Ok(replaced?.data)
    }

    /// Refuses a key that may be such a bucket of a subquery, whose gaps TimescaleDB might fill.
    pub(super) fn check_unfilled_keys(&self, node: &Aggregate) -> Result<()> {
        let mut keys = node.schema.fields().iter().take(node.group_expr.len());
        if keys.any(|key| self.unfilled_forms.contains(key.data_type())) {
            return Err(Error::new(GROUPING_ERROR, "time_bucket_gapfill stands in GROUP BY")
                .hint("call it in the query that groups by it, or use time_bucket"));
        }
        Ok(())
    }

    fn unfilled(&mut self, expr: &Expr, schema: &DFSchema) -> Result<Option<Expr>> {
        let Expr::ScalarFunction(call) = expr else { return Ok(None) };
        match (call.name(), call.args.as_slice()) {
            (LOCF | INTERPOLATE, [value, .., lookback]) if !is_given(lookback) => {
                Ok(Some(value.clone()))
            }
            (TIME_BUCKET_GAPFILL, _) => {
                let (arguments, form) = (Arguments::of(call)?, expr.get_type(schema)?);
                if arguments.lack_parameters() {
                    self.is_specific = true;
                    return Ok(None);
                }
                self.unfilled_forms.insert(form.clone());
                let windows = self.filled_windows(&arguments, form.clone())?;
                let start = windows.start_of(arguments.time.clone());
                let own = start.get_type(schema)?;
                Ok(Some(plain_cast(Typed::of_form(start, own), &form)))
            }
            _ => Ok(None),
        }
    }
}
