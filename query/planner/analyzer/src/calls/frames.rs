//! Frames that DataFusion needs help with: a RANGE of free numerics or with an infinite offset, and
//! bounds on one side of the row, such as `BETWEEN '48 hours' PRECEDING AND '1 day' PRECEDING`.
//!
//! The executor wants the start before the end, and compares them by months, then days, then hours.

use datafusion::arrow::compute::SortOptions;
use datafusion::arrow::datatypes::IntervalMonthDayNano;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::WindowFrameBound::{self, Following, Preceding};
use datafusion::logical_expr::{Expr, WindowFrame, WindowFrameUnits};
use datafusion::sql::sqlparser::ast;
use model::time::{DAY_NS, HOUR_NS};
use values::error::{Error, Result};
use values::pg_type as pg;
use window_functions::{KeyRange, WIDE_INTEGER};

use super::windows::check_bounds;
use crate::analyzer::Analyzer;
use crate::expr::numerics::freed;
use crate::expr::plain_cast;
use crate::query::order::SortKey;
use crate::typed::Typed;

/// More rows than any partition has.
const BEYOND_ALL_ROWS: u64 = 1 << 40;
/// How far clocks move for summer time.
const CLOCK_CHANGE_NS_MAX: i64 = 2 * HOUR_NS;

/// A RANGE whose bounds are expressions of each row.
#[derive(Clone)]
pub(super) struct ComputedRange {
    pub(super) range: KeyRange,
    /// The key, and its values at the start and at the end of the frame.
    pub(super) keys: Vec<Expr>,
}

impl ComputedRange {
    /// Returns the frame that the plan has for it: one that needs the order and the whole partition.
    pub(super) fn outer_frame() -> WindowFrame {
        let end = Following(ScalarValue::UInt64(None));
        WindowFrame::new_bounds(WindowFrameUnits::Rows, WindowFrameBound::CurrentRow, end)
    }
}

impl Analyzer<'_> {
    /// Analyzes a RANGE of free numerics or with an infinite offset; `None` for any other frame.
    pub(super) fn computed_range(
        &mut self,
        written: &ast::WindowFrame,
        keys: &[SortKey],
    ) -> Result<Option<ComputedRange>> {
        use ast::WindowFrameBound as Bound;
        let ([key], ast::WindowFrameUnits::Range) = (keys, written.units) else { return Ok(None) };
        let (ty, double) = (&key.value.ty, self.usual(pg::FLOAT8));
        if !(ty.is_free() || (ty.is_number() && !ty.form.is_integer())) {
            return Ok(None);
        }
        let bounds =
            [&written.start_bound, written.end_bound.as_ref().unwrap_or(&Bound::CurrentRow)];
        check_bounds(bounds[0], bounds[1])?;
        let mut offsets = Vec::new();
        for (at, bound) in bounds.into_iter().enumerate() {
            if let Bound::Preceding(Some(tree)) | Bound::Following(Some(tree)) = bound {
                let length = self.offset(tree, WindowFrameUnits::Range, &double)?;
                offsets.push((at, tree, length == f64::INFINITY.into()));
            }
        }
        if !offsets.iter().any(|(.., is_infinite)| *is_infinite || ty.is_free()) {
            return Ok(None);
        }
        let value = key.value.clone();
        let value =
            if ty.form.is_floating() { self.convert(value, &double)? } else { freed(value) };
        let mut values = vec![value.clone(); 3];
        for (at, tree, is_infinite) in offsets {
            let rises = matches!(bounds[at], Bound::Following(_)) == key.is_ascending;
            values[1 + at] = if is_infinite {
                // From one infinity, the other offset excludes no number.
                let infinity =
                    |is_positive| Typed::quoted(if is_positive { "inf" } else { "-inf" });
                let ends = [!rises, (at == 1) == key.is_ascending, rises].map(infinity);
                let text = "CASE WHEN $1 = $2 THEN $3 WHEN $1 < 'NaN' THEN $4 ELSE $1 END";
                self.expand(text, [&values[..1], &ends].concat())?
            } else {
                let offset = self.expr(written_number(tree))?;
                let offset = self.convert(offset, &value.ty)?;
                self.operator(value.clone(), if rises { "+" } else { "-" }, offset)?
            };
        }
        let range = KeyRange {
            order: SortOptions::new(!key.is_ascending, key.has_nulls_first),
            has_start: *bounds[0] != Bound::Preceding(None),
            has_end: *bounds[1] != Bound::Following(None),
        };
        let key_of = |one| self.sort_key(one);
        Ok(Some(ComputedRange {
            range,
            keys: values.into_iter().map(key_of).collect::<Result<_>>()?,
        }))
    }
}

/// Returns an offset that is a number. The parser takes any quoted offset for an interval.
pub(super) fn written_number(tree: &ast::Expr) -> &ast::Expr {
    match tree {
        ast::Expr::Interval(interval) if interval.leading_field.is_none() => &interval.value,
        other => other,
    }
}

/// Returns the frame between two bounds. `has_even_days` says that each day has 24 hours.
pub(super) fn frame_between(
    units: WindowFrameUnits,
    mut bounds: [WindowFrameBound; 2],
    has_even_days: bool,
) -> Result<WindowFrame> {
    if let [Preceding(far), Preceding(near)] | [Following(near), Following(far)] = &mut bounds
        && !far.is_null()
    {
        // Zero also stands for a parameter that has no value yet.
        let is_zero = *far == ScalarValue::new_zero(&far.data_type())?;
        let is_empty = match (far, near) {
            (
                ScalarValue::IntervalMonthDayNano(Some(far)),
                ScalarValue::IntervalMonthDayNano(Some(near)),
            ) => {
                let change_ns =
                    if has_even_days || far.days == near.days { 0 } else { CLOCK_CHANGE_NS_MAX };
                let is_empty = least_difference_ns(*near, *far) > change_ns.into();
                if !is_empty {
                    put_in_order(far, near, has_even_days)?;
                }
                is_empty
            }
            (far, near) => far < near,
        };
        // Such a RANGE would still hold the peers of a NULL key.
        if is_empty && units == WindowFrameUnits::Range && !is_zero {
            return Err(
                Error::unsupported("a RANGE that ends before it starts").hint("swap its offsets")
            );
        }
        if is_empty {
            let bound = Preceding(BEYOND_ALL_ROWS.into());
            return Ok(WindowFrame::new_bounds(WindowFrameUnits::Rows, bound.clone(), bound));
        }
    }
    let [start, end] = bounds;
    Ok(WindowFrame::new_bounds(units, start, end))
}

/// Widens the integer key and the offsets of a RANGE. DataFusion takes a bound that overflows for the end of the
/// partition, which would bring the rows with a NULL key into the frame.
pub(super) fn without_overflow(mut frame: WindowFrame, key: &mut Typed) -> Result<WindowFrame> {
    *key = Typed::of_form(plain_cast(key.clone(), &WIDE_INTEGER), WIDE_INTEGER);
    for bound in [&mut frame.start_bound, &mut frame.end_bound] {
        if let Preceding(offset) | Following(offset) = bound {
            *offset = offset.cast_to(&WIDE_INTEGER)?;
        }
    }
    Ok(frame)
}

fn put_in_order(
    far: &mut IntervalMonthDayNano,
    near: &mut IntervalMonthDayNano,
    has_even_days: bool,
) -> Result<()> {
    if far < near && has_even_days {
        for span in [&mut *far, &mut *near] {
            span.days = span.days.saturating_add((span.nanoseconds / DAY_NS) as i32);
            span.nanoseconds %= DAY_NS;
        }
    }
    if far < near {
        return Err(Error::unsupported("a frame between these two intervals")
            .hint("write both in the same unit: months, days or hours"));
    }
    Ok(())
}

/// Returns how much longer one interval is than another at least, whatever the months are.
fn least_difference_ns(one: IntervalMonthDayNano, other: IntervalMonthDayNano) -> i128 {
    let months = i128::from(one.months) - i128::from(other.months);
    let of_months = match months {
        ..0 => months * 31,
        _ => months / 12 * 365 + (months % 12 * 30 - 2).max(0),
    };
    let days = of_months + i128::from(one.days) - i128::from(other.days);
    days * i128::from(DAY_NS) + i128::from(one.nanoseconds) - i128::from(other.nanoseconds)
}
