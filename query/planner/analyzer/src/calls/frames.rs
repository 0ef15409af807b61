//! Frames whose bounds lie on one side of the row, such as `BETWEEN '48 hours' PRECEDING AND '1 day' PRECEDING`.
//!
//! The executor wants the start before the end, and compares them by months, then days, then hours.

use datafusion::arrow::datatypes::IntervalMonthDayNano;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::WindowFrameBound::{self, Following, Preceding};
use datafusion::logical_expr::{WindowFrame, WindowFrameUnits};
use model::time::{DAY_NS, HOUR_NS};
use values::error::{Error, Result};
use window_functions::WIDE_INTEGER;

use crate::expr::plain_cast;
use crate::typed::Typed;

/// More rows than any partition has.
const BEYOND_ALL_ROWS: u64 = 1 << 40;
/// How far clocks move for summer time.
const CLOCK_CHANGE_NS_MAX: i64 = 2 * HOUR_NS;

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
