//! Windows in a zone that a column names, such as each site's own day.
//!
//! The offsets of zones are multiples of a quarter of an hour. So if all edges of an expression in
//! UTC are such multiples, they are in every zone, and quarters of an hour are its rounding.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{Expr, Operator, ident, lit};
use expressions::time_operations::{self, Operation};
use expressions::walk::Walk;
use expressions::wide_times::Unit;
use model::time::{MICROSECOND_NS, MINUTE_NS};
use timelines::node::TIME;
use values::error::Result;

use super::{Course, Roundings, comparison, has_time, operands, operation};
use crate::query::timelines::readings::replaced;
use crate::typed::Typed;

const QUARTER_NS: i64 = 15 * MINUTE_NS;

impl Roundings<'_, '_> {
    /// Returns the one rounding of a traced expression with such a zone; `None` for any other.
    pub(super) fn rounding_for_all_zones(&mut self, expr: &Expr) -> Result<Option<Expr>> {
        let (zones, mut in_utc, mut roundings) = (self.zones_of(expr)?, expr.clone(), Vec::new());
        for zone in &zones {
            in_utc = replaced(in_utc, zone, &lit("UTC"))?;
        }
        let fits = !zones.is_empty()
            && matches!(self.readings.form, DataType::Timestamp(..))
            && self.collect_parts(&in_utc, &mut roundings).is_ok()
            && roundings.iter().all(|rounding| self.has_edges_at_quarters(rounding));
        if !fits {
            return Ok(None);
        }
        let width = Typed::literal(ScalarValue::new_interval_mdn(0, 0, QUARTER_NS));
        let time = Typed::of_form(ident(TIME), self.readings.form.clone());
        Ok(Some(self.analyzer.expand("date_bin($1, $2)", vec![width, time])?.expr))
    }

    /// Returns the strings that differ from row to row, and by which an expression reads a clock.
    fn zones_of<'e>(&self, expr: &'e Expr) -> Result<Vec<&'e Expr>> {
        let mut zones = Vec::new();
        expr.apply(|part| {
            if let Some((how, time)) = time_operations::operation(part)
                && matches!(how, Operation::AtZone(_) | Operation::Bucket(_))
                && has_time(time)
            {
                let is_zone = |one: &&Expr| !has_time(one) && self.readings.is_string(one);
                zones.extend(operands(part).into_iter().filter(is_zone));
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok(zones)
    }

    fn has_edges_at_quarters(&mut self, rounding: &Expr) -> bool {
        let Some((time, op, bound)) = comparison(rounding) else {
            return self.keeps_quarters(rounding);
        };
        (op == Operator::GtEq || self.course(time) == Some(Course::InSteps))
            && self.is_whole_quarters(bound)
            && self.keeps_quarters(time)
    }

    /// Returns whether an expression only moves or rounds the time by whole quarters of an hour.
    fn keeps_quarters(&self, mut expr: &Expr) -> bool {
        while *expr != ident(TIME) {
            let Some((how, operand)) = operation(expr) else { return false };
            let has_whole_constants = || {
                let mut all = operands(expr).into_iter();
                all.all(|one| std::ptr::eq(one, operand) || self.is_whole_quarters(one))
            };
            let fits = match how {
                Operation::KeepOffset | Operation::AtZone(_) => true,
                Operation::Truncate { unit, .. } => unit >= Some(Unit::Hour),
                Operation::Cast(_) | Operation::CastInZone(..) | Operation::Convert => {
                    self.form(expr).is_some_and(|form| form.is_temporal())
                }
                Operation::Shift { .. } | Operation::Bin { .. } | Operation::Bucket(_) => {
                    has_whole_constants()
                }
                _ => false,
            };
            if !fits {
                return false;
            }
            expr = operand;
        }
        true
    }

    fn is_whole_quarters(&self, constant: &Expr) -> bool {
        use ScalarValue::{
            IntervalMonthDayNano, Time64Microsecond, Time64Nanosecond, TimestampMicrosecond,
            TimestampNanosecond,
        };
        match self.analyzer.evaluated(constant) {
            Ok(Some(IntervalMonthDayNano(Some(span)))) => span.nanoseconds % QUARTER_NS == 0,
            Ok(Some(TimestampNanosecond(Some(ns), _) | Time64Nanosecond(Some(ns)))) => {
                ns % QUARTER_NS == 0
            }
            Ok(Some(TimestampMicrosecond(Some(count), _) | Time64Microsecond(Some(count)))) => {
                count % (QUARTER_NS / MICROSECOND_NS) == 0
            }
            other => matches!(other, Ok(Some(_))),
        }
    }
}
