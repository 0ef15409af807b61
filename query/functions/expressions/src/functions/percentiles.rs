//! `percentile_cont` and `percentile_disc` of one share, or of an array of them.
//!
//! The arguments are the values of a group as `array_agg` collects them, the shares, and whether the order is
//! descending. The values are sorted here as one array: `array_agg(x ORDER BY x)` allocates for each row.

use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, Float64Array, IntervalMonthDayNanoArray, ListArray,
};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::compute::{SortColumn, SortOptions, cast, concat, lexsort_to_indices, take};
use datafusion::arrow::datatypes::{
    DataType, Decimal128Type, Field, Float64Type, IntervalMonthDayNano, IntervalMonthDayNanoType,
};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};

use crate::functions::interval_type;
use crate::functions::intervals::times;
use crate::functions::{as_number, no_such_call, scalar_if};
use crate::rules::checked_arithmetic::length;
use values::error::Error;

/// Between two values in proportion.
pub const CONTINUOUS: &str = "__percentile_cont";
/// One of the values.
pub const DISCRETE: &str = "__percentile_disc";

/// For more shares the values are sorted.
const SELECTED_SHARES_MAX: usize = 4;

pub(super) fn scalar() -> impl Iterator<Item = Arc<ScalarUDF>> {
    [true, false].into_iter().map(|is_continuous| {
        let signature = Signature::user_defined(Volatility::Immutable);
        Arc::new(ScalarUDF::from(Percentile { is_continuous, signature }))
    })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Percentile {
    is_continuous: bool,
    signature: Signature,
}

impl ScalarUDFImpl for Percentile {
    fn name(&self) -> &'static str {
        if self.is_continuous { CONTINUOUS } else { DISCRETE }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, found: &[DataType]) -> Result<Vec<DataType>> {
        let called = if self.is_continuous { "percentile_cont" } else { "percentile_disc" };
        let written = &found[..found.len().min(2)];
        let refused = || no_such_call(called, written, "(share) WITHIN GROUP (ORDER BY value)");
        let [DataType::List(values), shares, DataType::Boolean] = found else { return refused() };
        let value = match values.data_type() {
            value if !self.is_continuous => Some(value.clone()),
            value @ DataType::Interval(_) => Some(value.clone()),
            value => as_number(value),
        };
        let shares = match shares {
            DataType::List(share) => {
                as_number(share.data_type()).map(|share| DataType::new_list(share, true))
            }
            share => as_number(share),
        };
        match (value, shares) {
            (Some(value), Some(shares)) => {
                Ok(vec![DataType::new_list(value, true), shares, DataType::Boolean])
            }
            _ => refused(),
        }
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        let [DataType::List(value), shares, _] = args else {
            return Err(Error::internal("values and a share").into());
        };
        let value = value.data_type().clone();
        let is_one = !matches!(shares, DataType::List(_));
        Ok(if is_one { value } else { DataType::new_list(value, true) })
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let arrays = ColumnarValue::values_to_arrays(&args.args)?;
        let values = arrays[0].as_list::<i32>();
        let mut found: Vec<ArrayRef> = Vec::with_capacity(values.len());
        for row in 0..values.len() {
            let shares = match arrays[1].as_list_opt::<i32>() {
                Some(lists) => lists.value(row),
                None => arrays[1].slice(row, 1),
            };
            let descending = arrays[2].as_boolean().value(row);
            let options = SortOptions { descending, nulls_first: descending };
            let (values, shares) = (values.value(row), shares.as_primitive::<Float64Type>());
            let values = match values.as_primitive_opt::<Float64Type>() {
                Some(numbers) if shares.len() <= SELECTED_SHARES_MAX => {
                    selected(numbers, shares, descending)
                }
                _ => sorted(values, options)?,
            };
            found.push(self.at(&values, shares)?);
        }
        let made = match (args.return_field.data_type(), found.is_empty()) {
            (data_type, true) => ScalarValue::try_from(data_type)?.to_array_of_size(0)?,
            (DataType::List(item), _) if matches!(arrays[1].data_type(), DataType::List(_)) => {
                listed(item, &found, &arrays[1])?
            }
            _ => joined(&found)?,
        };
        scalar_if(&args.args, made)
    }
}

/// Moves numbers so that those around each share stand where [`sorted`] would put them. It takes linear time.
fn selected(numbers: &Float64Array, shares: &Float64Array, descending: bool) -> ArrayRef {
    let mut numbers = numbers.values().to_vec();
    // Both kinds of percentile take their values from these places.
    let around = |share: f64| {
        let place = (share * (numbers.len() as f64 - 1.0)) as usize;
        place.saturating_sub(1)..place.saturating_add(2).min(numbers.len())
    };
    let mut places: Vec<_> = shares.iter().flatten().map(around).collect();
    places.sort_unstable_by_key(|places| places.start);
    let order = |one: &f64, other: &f64| match descending {
        true => sort_key(*other).total_cmp(&sort_key(*one)),
        false => sort_key(*one).total_cmp(&sort_key(*other)),
    };
    let mut done = 0;
    for place in places.into_iter().flatten() {
        if place >= done {
            numbers[done..].select_nth_unstable_by(place - done, order);
            done = place + 1;
        }
    }
    Arc::new(Float64Array::from(numbers))
}

/// Takes the sign from a NaN, which would sort it before all numbers.
fn sort_key(number: f64) -> f64 {
    if number.is_nan() { number.abs() } else { number }
}

/// Sorts values as ORDER BY does: intervals by their length, and NaN as the greatest number.
fn sorted(values: ArrayRef, options: SortOptions) -> Result<ArrayRef> {
    if values.len() < 2 {
        return Ok(values);
    }
    let keys: ArrayRef = if let Some(spans) = values.as_primitive_opt::<IntervalMonthDayNanoType>()
    {
        Arc::new(spans.unary::<_, Decimal128Type>(length))
    } else if values.data_type().is_floating() {
        let numbers = cast(&values, &DataType::Float64)?;
        Arc::new(numbers.as_primitive::<Float64Type>().unary::<_, Float64Type>(sort_key))
    } else {
        Arc::clone(&values)
    };
    let order = lexsort_to_indices(&[SortColumn { values: keys, options: Some(options) }], None)?;
    Ok(take(&values, &order, None)?)
}

fn joined(found: &[ArrayRef]) -> Result<ArrayRef> {
    let parts: Vec<&dyn Array> = found.iter().map(AsRef::as_ref).collect();
    Ok(concat(&parts)?)
}

fn listed(item: &Arc<Field>, found: &[ArrayRef], shares: &ArrayRef) -> Result<ArrayRef> {
    let offsets = OffsetBuffer::from_lengths(found.iter().map(|items| items.len()));
    let nulls = shares.nulls().cloned();
    Ok(Arc::new(ListArray::try_new(Arc::clone(item), offsets, joined(found)?, nulls)?))
}

impl Percentile {
    /// Returns what stands at each share of the way through the values; NULL where there are none.
    fn at(&self, values: &ArrayRef, shares: &Float64Array) -> Result<ArrayRef> {
        if let Some(wrong) = shares.iter().flatten().find(|share| !(0.0..=1.0).contains(share)) {
            let message = format!("percentile value {wrong} is not between 0 and 1");
            return Err(Error::new("22003", message).into());
        }
        let count = values.len();
        if !self.is_continuous {
            // The first value that at least this share of all does not exceed.
            let place = |share: f64| ((share * count as f64).ceil() as usize).max(1) as u64 - 1;
            let places = shares.iter().map(|share| share.filter(|_| count > 0).map(place));
            let places = places.collect::<datafusion::arrow::array::UInt64Array>();
            return Ok(take(values, &places, None)?);
        }
        let place = |share: f64| {
            let place = share * (count as f64 - 1.0);
            (place.floor() as usize, place.ceil() as usize, place.fract())
        };
        let places = shares.iter().map(|share| share.filter(|_| count > 0).map(place));
        if let Some(numbers) = values.as_primitive_opt::<Float64Type>() {
            let between = |(first, second, part): (usize, usize, f64)| {
                let (first, second) = (numbers.value(first), numbers.value(second));
                if part == 0.0 { first } else { first + part * (second - first) }
            };
            return Ok(Arc::new(places.map(|it| it.map(between)).collect::<Float64Array>()));
        }
        let spans = values.as_primitive::<IntervalMonthDayNanoType>();
        let between = |(first, second, part): (usize, usize, f64)| {
            let (first, second) = (spans.value(first), spans.value(second));
            let step = IntervalMonthDayNano::new(
                second.months.saturating_sub(first.months),
                second.days.saturating_sub(first.days),
                second.nanoseconds.saturating_sub(first.nanoseconds),
            );
            let step = times(step, part)?;
            Ok(IntervalMonthDayNano::new(
                first.months.saturating_add(step.months),
                first.days.saturating_add(step.days),
                first.nanoseconds.saturating_add(step.nanoseconds),
            ))
        };
        let found = places.map(|it| it.map(between).transpose());
        let found = found.collect::<Result<IntervalMonthDayNanoArray>>()?;
        debug_assert_eq!(*found.data_type(), interval_type());
        Ok(Arc::new(found))
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::seq::SliceRandom;
    use rand::{Rng, SeedableRng};

    use super::*;

    #[test]
    fn selecting_gives_the_percentiles_that_sorting_does() {
        let mut random = StdRng::seed_from_u64(2);
        for _ in 0..2_000 {
            let number = |random: &mut StdRng| match random.random_range(0..20) {
                0 => -f64::NAN,
                _ => f64::from(random.random_range(-50..50)),
            };
            let count = random.random_range(0..60);
            let numbers: Float64Array = (0..count).map(|_| number(&mut random)).collect();
            let shares = (0..3).map(|_| f64::from(random.random_range(0..=20)) / 20.0);
            let shares: Float64Array = shares.collect();
            let (is_continuous, descending) = (random.random(), random.random());
            let signature = Signature::user_defined(Volatility::Immutable);
            let at = |values| {
                let percentile = Percentile { is_continuous, signature: signature.clone() };
                format!("{:?}", percentile.at(&values, &shares).unwrap())
            };
            let options = SortOptions { descending, nulls_first: false };
            let expected = at(sorted(Arc::new(numbers.clone()), options).unwrap());
            assert_eq!(at(selected(&numbers, &shares, descending)), expected);
        }
    }

    #[test]
    fn shuffled_values_are_sorted_as_order_by_sorts_them() {
        let span = |months, days, hours: i64| {
            ScalarValue::new_interval_mdn(months, days, hours * 3_600_000_000_000)
        };
        let floats = [f64::NEG_INFINITY, -1.5, 0.0, 1e-300, 7.0, f64::INFINITY, -f64::NAN];
        let ascending = [
            floats.map(ScalarValue::from).to_vec(),
            [f32::MIN, 0.5, -f32::NAN].map(ScalarValue::from).to_vec(),
            [i64::MIN, -1, 0, i64::MAX - 1, i64::MAX].map(ScalarValue::from).to_vec(),
            ["", "B", "a", "ab", "ü"].map(ScalarValue::from).to_vec(),
            vec![span(1, -31, 0), span(0, 1, 0), span(0, 0, 25), span(1, 0, 0), span(0, 31, 0)],
        ];
        let mut random = StdRng::seed_from_u64(1);
        for values in ascending.iter().cycle().take(200) {
            let mut expected = Vec::new();
            for value in values {
                expected.extend(std::iter::repeat_n(value.clone(), random.random_range(1..9)));
            }
            let descending = random.random();
            if descending {
                expected.reverse();
            }
            let mut shuffled = expected.clone();
            shuffled.shuffle(&mut random);
            let shuffled = ScalarValue::iter_to_array(shuffled).unwrap();
            let found = sorted(shuffled, SortOptions { descending, nulls_first: false }).unwrap();
            assert_eq!(&found, &ScalarValue::iter_to_array(expected).unwrap());
        }
    }
}
