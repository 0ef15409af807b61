//! The function behind the aggregate `forecast`. It gets the readings of each group as an array.

use std::sync::Arc;

use datafusion::arrow::array::{
    ArrayRef, AsArray, Float64Array, Int64Array, ListArray, StructArray,
};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::datatypes::{DataType, Field, Fields, Float64Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use expressions::gap_fill::finite_times;
use model::sqlstate::{INVALID_PARAMETER_VALUE, NUMERIC_VALUE_OUT_OF_RANGE};
use values::error::Error;
use values::moment::{Moment, collect, is_zoned};
use values::time_zone::Zone;
use values::token;

use crate::grid::Grid;
use crate::smoothing::{READINGS_MIN, Request, STEPS_MAX, predict};

/// Takes an array of pairs of a time and a double, the horizon, the season and the level. Returns
/// an array of records.
pub const FUNCTION: &str = "__forecast";

/// Returns the functions for the registry of a session.
pub fn scalars() -> Vec<Arc<ScalarUDF>> {
    vec![Arc::new(Forecast { signature: Signature::any(4, Volatility::Immutable) }.into())]
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Forecast {
    signature: Signature,
}

/// A time, with its value and its bounds.
type Step = (i128, [f64; 3]);

/// Returns the fields of a step, for an array of readings.
fn fields(readings: &DataType) -> Result<Fields> {
    if let DataType::List(item) = readings
        && let DataType::Struct(pair) = item.data_type()
        && let [time, value] = &pair[..]
        && *value.data_type() == DataType::Float64
    {
        let all = [("time", time), ("value", value), ("lower", value), ("upper", value)];
        let field =
            |(name, like): (&str, &Arc<Field>)| Field::new(name, like.data_type().clone(), true);
        return Ok(all.into_iter().map(field).collect());
    }
    Err(Error::unsupported("a forecast of this type").into())
}

fn step_count(name: &str, given: &ScalarValue, grid: &Grid<'_>) -> Result<usize> {
    let count = match given {
        ScalarValue::Int64(count) => count.map(i128::from),
        ScalarValue::IntervalMonthDayNano(Some(interval)) => grid.steps_in(*interval),
        _ => None,
    };
    let count = count.and_then(|count| count.try_into().ok());
    count.filter(|count| (1..=STEPS_MAX).contains(count)).ok_or_else(|| {
        let message = format!("the {name} of forecast must be 1 to {STEPS_MAX} steps");
        let hint = "give a number of steps, or an interval: in months only for monthly readings";
        Error::new(INVALID_PARAMETER_VALUE, message).hint(hint).into()
    })
}

/// Returns the forecast for one row of the arguments; `None` if it has too few readings.
fn forecast(arguments: &[ArrayRef], row: usize, zones: &[Zone]) -> Result<Option<Vec<Step>>> {
    token::check()?;
    let option = |at: usize| ScalarValue::try_from_array(&arguments[at], row);
    let level = match option(3)? {
        ScalarValue::Float64(Some(level)) if level > 0.0 && level < 1.0 => level,
        _ => {
            let message = "the level of forecast must be above 0 and below 1";
            return Err(Error::new(INVALID_PARAMETER_VALUE, message).into());
        }
    };
    let pairs = arguments[0].as_list::<i32>().value(row);
    let [times, values] = [0, 1].map(|at| pairs.as_struct().column(at));
    let readings = finite_times(times)?.into_iter().zip(values.as_primitive::<Float64Type>());
    let readings = readings.filter_map(|(time, value)| time.zip(value));
    let readings: Vec<_> = readings.filter(|(_, value)| value.is_finite()).collect();
    if readings.len() < READINGS_MIN {
        return Ok(None);
    }
    let (grid, season) = (Grid::new(readings, zones)?, option(2)?);
    let request = Request {
        horizon: step_count("horizon", &option(1)?, &grid)?,
        season: if season.is_null() { 1 } else { step_count("season", &season, &grid)? },
        level,
    };
    let times = (1..=request.horizon).map(|steps| grid.time_after(steps));
    Ok(predict(&grid.values, &request)?.map(|values| times.zip(values).collect()))
}

fn to_array(forecasts: &[Option<Vec<Step>>], fields: Fields) -> Result<ArrayRef> {
    let steps = || forecasts.iter().flatten().flatten();
    token::check_room(steps().count() * size_of::<Step>())?;
    let mut columns: Vec<ArrayRef> = vec![match fields[0].data_type() {
        DataType::Int64 => {
            let times: Option<Vec<i64>> = steps().map(|step| step.0.try_into().ok()).collect();
            let beyond = || Error::new(NUMERIC_VALUE_OUT_OF_RANGE, "bigint out of range");
            Arc::new(Int64Array::from(times.ok_or_else(beyond)?))
        }
        form => collect(steps().map(|step| Ok(Some(Moment(step.0)))), form)?,
    }];
    for at in 0..3 {
        columns.push(Arc::new(Float64Array::from_iter_values(steps().map(|step| step.1[at]))));
    }
    Ok(Arc::new(ListArray::try_new(
        Arc::new(Field::new_list_field(DataType::Struct(fields.clone()), true)),
        OffsetBuffer::from_lengths(forecasts.iter().map(|one| one.as_ref().map_or(0, Vec::len))),
        Arc::new(StructArray::try_new(fields, columns, None)?),
        Some(forecasts.iter().map(Option::is_some).collect()),
    )?))
}

impl ScalarUDFImpl for Forecast {
    fn name(&self) -> &'static str {
        FUNCTION
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, forms: &[DataType]) -> Result<DataType> {
        Ok(DataType::new_list(DataType::Struct(fields(&forms[0])?), true))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let arguments = args.args.iter().map(|one| one.to_array(args.number_rows));
        let arguments = arguments.collect::<Result<Vec<_>>>()?;
        let fields = fields(arguments[0].data_type())?;
        let zones = match fields[0].data_type() {
            DataType::Int64 => Vec::new(),
            form if is_zoned(form) => vec![Zone::of_query(&args.config_options), Zone::default()],
            _ => vec![Zone::default()],
        };
        let all = (0..args.number_rows).map(|row| forecast(&arguments, row, &zones));
        let all = token::without_other_tasks(|| all.collect::<Result<Vec<_>>>())?;
        to_array(&all, fields).map(ColumnarValue::Array)
    }
}
