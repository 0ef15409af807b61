//! `sum` and `avg` of intervals, which DataFusion does not add.
//!
//! Months, days and the time are added by themselves. What a mean leaves of a month becomes days, thirty to a month, and
//! what is left of a day hours, as in PostgreSQL.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::datatypes::{
    DECIMAL128_MAX_PRECISION, DataType, Decimal128Type, Field, FieldRef, IntervalMonthDayNano,
    IntervalMonthDayNanoType,
};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::Accumulator;

use model::time::DAY_NS;
use values::error::Error;

/// What is made of the intervals of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Total {
    Sum,
    Mean,
}

/// Any number of rows adds up within this type.
const WIDE: DataType = DataType::Decimal128(DECIMAL128_MAX_PRECISION, 0);

/// Returns the columns of a partial result.
pub(super) fn state_fields(name: &str) -> Vec<FieldRef> {
    let part = |part: &str| Arc::new(Field::new(format!("{name}[{part}]"), WIDE, true));
    ["count", "months", "days", "nanoseconds"].map(part).to_vec()
}

pub(super) fn accumulator(total: Total) -> Box<dyn Accumulator> {
    Box::new(Intervals { total, parts: [0; 4] })
}

#[derive(Debug)]
struct Intervals {
    total: Total,
    /// How many there are, their months, days and nanoseconds.
    parts: [i128; 4],
}

impl Intervals {
    fn add(&mut self, values: &ArrayRef, sign: i128) {
        let spans = values.as_primitive::<IntervalMonthDayNanoType>();
        for span in spans.iter().flatten() {
            let added = [1, span.months.into(), span.days.into(), span.nanoseconds.into()];
            for (part, added) in self.parts.iter_mut().zip(added) {
                *part += sign * added;
            }
        }
    }
}

impl Accumulator for Intervals {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.add(&values[0], 1);
        Ok(())
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.add(&values[0], -1);
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        for (part, column) in self.parts.iter_mut().zip(states) {
            *part += column.as_primitive::<Decimal128Type>().iter().flatten().sum::<i128>();
        }
        Ok(())
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let part = |part| ScalarValue::Decimal128(Some(part), DECIMAL128_MAX_PRECISION, 0);
        Ok(self.parts.map(part).to_vec())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let [count, months, days, ns] = self.parts;
        if count == 0 {
            return Ok(ScalarValue::IntervalMonthDayNano(None));
        }
        let (months, days, ns) = match self.total {
            Total::Sum => (months, days, ns),
            Total::Mean => mean(count, months, days, ns),
        };
        let found = (i32::try_from(months), i32::try_from(days), i64::try_from(ns));
        let (Ok(months), Ok(days), Ok(ns)) = found else {
            return Err(Error::new("22008", "interval out of range").into());
        };
        Ok(ScalarValue::IntervalMonthDayNano(Some(IntervalMonthDayNano::new(months, days, ns))))
    }

    fn size(&self) -> usize {
        size_of_val(self)
    }
}

fn mean(count: i128, months: i128, days: i128, ns: i128) -> (i128, i128, i128) {
    let day = i128::from(DAY_NS);
    let of_month = months % count * 30 * day / count;
    let rest = of_month % day + days % count * day / count;
    (months / count, days / count + of_month / day + rest / day, ns / count + rest % day)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mean_breaks_months_and_days_up() {
        let day = i128::from(DAY_NS);
        // avg of 1 month and 2 days; of 1 hour and 2 days.
        assert_eq!(mean(2, 1, 2, 0), (0, 16, 0));
        assert_eq!(mean(2, 0, 2, day / 24), (0, 1, day / 48));
        assert_eq!(mean(2, -1, -1, 0), (0, -15, -day / 2));
    }
}
