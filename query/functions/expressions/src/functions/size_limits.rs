//! DataFusion's scalar functions: those that make long texts are bounded, those that read their
//! arguments otherwise than PostgreSQL are left out.

use std::cell::Cell;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, StringBuilder};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{
    DataType, Int64Type, IntervalMonthDayNanoType, TimestampNanosecondType,
};
use datafusion::common::{Result, ScalarValue};
use datafusion::execution::SessionStateDefaults;
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDF};

use crate::functions::guarded::{Guard, guarded};
use crate::functions::of_texts::lenient;
use crate::functions::quadratic;
use model::sqlstate::{INVALID_PARAMETER_VALUE, PROGRAM_LIMIT_EXCEEDED};
use model::time::DAY_NS;
use values::error::Error;

/// The longest text a function makes.
const TEXT_BYTES_MAX: i64 = 64 << 20;
/// The offsets of an array have 32 bits.
const BATCH_BYTES_MAX: usize = i32::MAX as usize;
/// They may make far more than they are given.
const BOUNDED: [&str; 12] = [
    "repeat",
    "lpad",
    "rpad",
    "replace",
    "concat",
    "concat_ws",
    "overlay",
    "array_repeat",
    "array_resize",
    "array_to_string",
    "range",
    "generate_series",
];
/// They take other patterns than PostgreSQL's, or take what it refuses: there are others of these names.
const LEFT_OUT: [&str; 12] = [
    "array_remove",
    "chr",
    "date_bin",
    "date_trunc",
    "make_date",
    "make_time",
    "regexp_count",
    "regexp_instr",
    "regexp_like",
    "regexp_match",
    "regexp_replace",
    "to_char",
];

thread_local! {
    static BATCH_LIMIT_BYTES: Cell<usize> = const { Cell::new(BATCH_BYTES_MAX) };
}

/// Lowers the limit of [`check_batch`] during some work, for a caller that can try again with fewer rows.
pub fn with_batch_limit<T>(limit_bytes: usize, work: impl FnOnce() -> T) -> T {
    struct Restore(usize);
    impl Drop for Restore {
        fn drop(&mut self) {
            BATCH_LIMIT_BYTES.set(self.0);
        }
    }
    let _restore = Restore(BATCH_LIMIT_BYTES.replace(limit_bytes.min(BATCH_BYTES_MAX)));
    work()
}

/// Returns DataFusion's scalar functions.
pub(super) fn scalar() -> Vec<Arc<ScalarUDF>> {
    let all = SessionStateDefaults::default_scalar_functions().into_iter();
    let kept = all.filter(|function| !LEFT_OUT.contains(&function.name()));
    let bound = |function: Arc<ScalarUDF>| {
        let is_bounded = BOUNDED.contains(&function.name());
        let function = quadratic::stoppable(function);
        lenient(if is_bounded { guarded(function, Bounded) } else { function })
    };
    kept.map(bound).collect()
}

/// Takes a negative length for none, as PostgreSQL does; it would overflow.
fn without_negatives(count: &ColumnarValue) -> Result<ColumnarValue> {
    let data_type = count.data_type();
    Ok(match count {
        ColumnarValue::Scalar(scalar) => {
            let negative = scalar.cast_to(&DataType::Int64)?;
            match negative {
                ScalarValue::Int64(Some(number)) if number < 0 => {
                    ColumnarValue::Scalar(ScalarValue::Int64(Some(0)).cast_to(&data_type)?)
                }
                _ => count.clone(),
            }
        }
        ColumnarValue::Array(array) => {
            let numbers = cast(array, &DataType::Int64)?;
            let numbers = numbers.as_primitive::<Int64Type>().unary::<_, Int64Type>(|n| n.max(0));
            ColumnarValue::Array(cast(&numbers, &data_type)?)
        }
    })
}

/// Measures results before they are made.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Bounded;

impl Guard for Bounded {
    fn look(&self, name: &str, args: &mut ScalarFunctionArgs) -> Result<()> {
        let sizes: Vec<Sizes> = args.args.iter().map(Sizes::of).collect::<Result<_>>()?;
        if name == "array_resize" && (0..args.number_rows).any(|row| sizes[1].number(row) < 0) {
            let message = "the size of an array must not be negative";
            return Err(Error::new(INVALID_PARAMETER_VALUE, message).into());
        }
        let bytes = |row| result_bytes(name, &sizes, row);
        match name {
            // `string_agg` with an order is among their callers, and may make a longer text.
            "array_resize" | "array_to_string" => check_rows(args.number_rows, bytes)?,
            "range" | "generate_series"
                if args.args.first().is_some_and(|first| first.data_type().is_temporal()) =>
            {
                check_series_of_times(&ColumnarValue::values_to_arrays(&args.args)?)?;
            }
            _ => check(args.number_rows, bytes)?,
        }
        if matches!(name, "repeat" | "lpad" | "rpad")
            && let Some(count) = args.args.get_mut(1)
        {
            *count = without_negatives(count)?;
        }
        Ok(())
    }
}

/// Measures series of timestamps, with 31 days for a month.
fn check_series_of_times(arguments: &[ArrayRef]) -> Result<()> {
    let [first, last, step] = arguments else { return Ok(()) };
    let bytes = |row| {
        let time = |all: &ArrayRef| {
            Some(i128::from(all.as_primitive_opt::<TimestampNanosecondType>()?.value(row)))
        };
        let step = step.as_primitive_opt::<IntervalMonthDayNanoType>()?.value(row);
        let days = i128::from(step.months) * 31 + i128::from(step.days);
        let step_ns = days * i128::from(DAY_NS) + i128::from(step.nanoseconds);
        let count = (time(last)? - time(first)?).checked_div(step_ns)?.max(0);
        arguments
            .iter()
            .all(|one| one.is_valid(row))
            .then(|| i64::try_from(count * 8).unwrap_or(i64::MAX))
    };
    check_rows(first.len(), |row| bytes(row).unwrap_or(0))
}

/// Refuses what would make too much, before it is made.
///
/// # Errors
/// 54000, and those of `check_batch`.
pub fn check(rows: usize, bytes: impl Fn(usize) -> i64) -> Result<()> {
    check_rows(rows, |row| {
        Some(bytes(row)).filter(|one| *one <= TEXT_BYTES_MAX).unwrap_or(i64::MAX)
    })
}

/// Like [`check`], without a limit for one value.
pub(super) fn check_rows(rows: usize, bytes: impl Fn(usize) -> i64) -> Result<()> {
    let all =
        usize::try_from((0..rows).map(bytes).fold(0, i64::saturating_add)).unwrap_or_default();
    Ok(check_batch(all, all)?)
}

/// Refuses to add bytes to the results of one batch, which then take `total_bytes`.
///
/// # Errors
/// 54000 if no array holds so much, 53200 if the server has no room, 57014 if the statement was stopped.
pub fn check_batch(total_bytes: usize, added_bytes: usize) -> values::error::Result<()> {
    if total_bytes > BATCH_LIMIT_BYTES.get() {
        return Err(too_large());
    }
    values::token::check_room(added_bytes)
}

/// Adds a text to the results of one batch. Each quoting can double a text, so a few nested calls need this limit.
pub(crate) fn append_text(texts: &mut StringBuilder, text: Option<&str>) -> Result<()> {
    let bytes = text.map_or(0, str::len);
    check_batch(texts.values_slice().len() + bytes, bytes)?;
    texts.append_option(text);
    Ok(())
}

/// Collects the results of one batch by [`append_text`].
pub(crate) fn collect_texts(made: impl Iterator<Item = Option<String>>) -> Result<ArrayRef> {
    let mut texts = StringBuilder::new();
    for text in made {
        append_text(&mut texts, text.as_deref())?;
    }
    Ok(Arc::new(texts.finish()))
}

pub(super) fn too_large() -> Error {
    Error::new(PROGRAM_LIMIT_EXCEEDED, "requested length too large")
}

/// Returns the most bytes a function makes of one row.
fn result_bytes(name: &str, sizes: &[Sizes], row: usize) -> i64 {
    let size = |at: usize| sizes.get(at).map_or(0, |one| one.bytes(row));
    let number = |at: usize| sizes.get(at).map_or(0, |one| one.number(row));
    match name {
        "repeat" => size(0).saturating_mul(number(1).max(0)),
        // As many characters as are asked for.
        "lpad" | "rpad" => number(1).max(0).saturating_mul(4),
        "replace" => {
            let times = size(0) / size(1).max(1);
            size(0).saturating_add(times.saturating_mul(size(2)))
        }
        "array_repeat" => size(0).max(8).saturating_mul(number(1).max(0)),
        "array_resize" => number(1).saturating_mul(size(2).max(8)),
        "array_to_string" => number(0).saturating_mul(size(1).max(size(2))),
        "range" | "generate_series" => {
            let (from, to) = if sizes.len() < 2 { (0, number(0)) } else { (number(0), number(1)) };
            let step = if sizes.len() < 3 { 1 } else { number(2).saturating_abs().max(1) };
            (to.saturating_sub(from).saturating_abs() / step).saturating_mul(8)
        }
        _ => (0..sizes.len()).fold(0_i64, |all, at| all.saturating_add(size(at) + size(0))),
    }
}

/// How large the values of an argument are; a scalar is not spread over all rows to learn it.
pub(crate) struct Sizes {
    /// One for all rows, or one for each.
    bytes: Vec<i64>,
    numbers: Vec<i64>,
}

impl Sizes {
    pub(crate) fn of(value: &ColumnarValue) -> Result<Self> {
        let len = |text: Option<&str>| text.map_or(0, |text| text.len() as i64);
        let array = match value {
            ColumnarValue::Scalar(ScalarValue::Utf8(text)) => {
                return Ok(Self { bytes: vec![len(text.as_deref())], numbers: Vec::new() });
            }
            ColumnarValue::Scalar(scalar) => scalar.to_array()?,
            ColumnarValue::Array(array) => Arc::clone(array),
        };
        let bytes = match array.data_type() {
            DataType::Utf8 => array.as_string::<i32>().iter().map(len).collect(),
            DataType::LargeUtf8 => array.as_string::<i64>().iter().map(len).collect(),
            DataType::Utf8View => array.as_string_view().iter().map(len).collect(),
            // Of other types a text is short, but for lists, of which none is made here.
            _ => vec![32],
        };
        let numbers = if let Some(lists) = array.as_list_opt::<i32>() {
            lists.offsets().lengths().map(|length| length as i64).collect()
        } else if let Some(lists) = array.as_list_opt::<i64>() {
            lists.offsets().lengths().map(|length| length as i64).collect()
        } else if array.data_type().is_integer() {
            let numbers = cast(&array, &DataType::Int64)?;
            numbers.as_primitive::<Int64Type>().iter().map(|n| n.unwrap_or(0)).collect()
        } else {
            vec![0]
        };
        Ok(Self { bytes, numbers })
    }

    pub(crate) fn bytes(&self, row: usize) -> i64 {
        self.bytes.get(row).or(self.bytes.first()).copied().unwrap_or(0)
    }

    /// Returns an integer, or the number of elements of an array.
    pub(crate) fn number(&self, row: usize) -> i64 {
        self.numbers.get(row).or(self.numbers.first()).copied().unwrap_or(0)
    }
}
