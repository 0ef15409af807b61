//! The text of dates and timestamps that Arrow cannot write, or that no import would read from Arrow's text.

use std::fmt::Write;

use datafusion::arrow::array::Array;
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::arrow::error::ArrowError;
use datafusion::arrow::util::display::{
    ArrayFormatter, ArrayFormatterFactory, DisplayIndex, FormatOptions, FormatResult,
};
use values::moment::{self, Moment, is_wide};

/// Writes such times within arrays and drawn tables.
#[derive(Debug)]
pub(super) struct FarTimes;

impl ArrayFormatterFactory for FarTimes {
    fn create_array_formatter<'a>(
        &self,
        array: &'a dyn Array,
        options: &FormatOptions<'a>,
        _: Option<&'a Field>,
    ) -> Result<Option<ArrayFormatter<'a>>, ArrowError> {
        formatter(array, options).map(Some)
    }
}

/// Returns the formatter of a column of any type.
pub(super) fn formatter<'a>(
    array: &'a dyn Array,
    options: &FormatOptions<'a>,
) -> Result<ArrayFormatter<'a>, ArrowError> {
    let usual = ArrayFormatter::try_new(array, options)?;
    let may_be_far = is_wide(array.data_type()) || *array.data_type() == DataType::Date32;
    Ok(match may_be_far.then(|| moment::read(array)) {
        Some(Ok(times)) => ArrayFormatter::new(
            Box::new(Times { usual, times, is_wide: is_wide(array.data_type()) }),
            true,
        ),
        _ => usual,
    })
}

struct Times<'a> {
    usual: ArrayFormatter<'a>,
    times: Vec<Option<Moment>>,
    is_wide: bool,
}

impl DisplayIndex for Times<'_> {
    fn write(&self, row: usize, out: &mut dyn Write) -> FormatResult {
        match self.times[row].filter(|time| {
            time.clock().is_none() || (self.is_wide && !(1..=9_999).contains(&time.day().year))
        }) {
            Some(far) => Ok(out.write_str(&far.text())?),
            None => Ok(self.usual.value(row).write(out)?),
        }
    }
}
