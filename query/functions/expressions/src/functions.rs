//! The functions of every session: DataFusion's, the dangerous ones bounded, and PostgreSQL's.
//!
//! | module            | holds                                                                    |
//! |-------------------|--------------------------------------------------------------------------|
//! | `size_limits`     | DataFusion's functions that could make texts without end                 |
//! | `long_texts`      | checks of the patterns and digits that Arrow would read without a limit  |
//! | `quadratic`       | DataFusion's functions whose time is the product of two lengths          |
//! | `of_texts`        | DataFusion's functions of texts that take numbers as well                |
//! | `domains`         | functions of numbers outside of where they are defined                   |
//! | `date_part`       | `date_part` that is compared with any year                               |
//! | `date_trunc`      | `date_trunc` of many instants at once                                    |
//! | `by_row`          | the skeleton of functions that make one value of each row                |
//! | `repeated`        | those functions, once for each distinct text                             |
//! | `guarded`         | the skeleton of functions whose arguments are looked at first            |
//! | `epoch`           | `extract(epoch FROM x)`                                                  |
//! | `replaced`        | the skeleton of DataFusion's aggregates of which parts are our own       |
//! | `distinct_rows`   | `DISTINCT` for the aggregates that would ignore it                       |
//! | `sums`            | `sum` of whole numbers, which never wraps                                |
//! | `extremes`        | `min` and `max`, for which NaN is the greatest number                    |
//! | `interval_sums`   | `sum` and `avg` of intervals                                             |
//! | `percentiles`     | `percentile_cont` and `percentile_disc` of values in order               |
//! | `array_agg`       | `array_agg` with an order                                                |
//! | `arrays`          | `array_remove`                                                           |
//! | `array_search`    | `&&`, `@>` and `= ANY` of arrays; keys of their order                    |
//! | `keys`            | equality and order of records, and of arrays of `jsonb` or intervals     |
//! | `each_element`    | an expression of each element of an array                                |
//! | `with_operands`   | an expression that reads its operands more than once                     |
//! | `checkpoint`      | where the planning of a very deep expression stops                       |
//! | `nth_value`       | the aggregate `nth_value` with an order                                  |
//! | `moving`          | `avg`, `stddev` and the like over frames that move                       |
//! | `variance`        | `stddev`, `corr` and the like that keep the digits of large values       |
//! | `shifts`          | `lead` and `lag` that ignore NULLs                                       |
//! | `text_input`      | texts that are cast to other types                                       |
//! | `record_input`    | the fields in the text of a record                                       |
//! | `statement_time`  | `statement_timestamp`                                                    |
//! | `clock`           | `clock_timestamp`                                                        |
//! | `characters`      | blanks of `char(n)`, the length of `name`, `normalize`                   |
//! | `float_checks`    | overflow of aggregates of doubles; infinite angles                       |
//! | `pattern_arrays`  | `LIKE ANY` of a computed array                                           |
//! | `row_count`       | the check of a computed LIMIT                                            |
//! | `xor`             | `#`, which is NULL of NULLs                                              |
//! | `intervals`       | `justify_hours` and the like; spans times numbers                        |
//! | `regex`           | functions of regular expressions                                         |
//! | `texts`           | small functions of texts and bytes; computed patterns                    |
//! | `byte_strings`    | parts, ends and bits of a `bytea`                                        |
//! | `addresses`       | casts, functions and operators of `inet`, `cidr` and `macaddr`           |
//! | `digests`         | SHA-1, HMAC and UUIDs of names                                           |
//! | `degrees`         | trigonometric functions in degrees                                       |
//! | `made_times`      | `make_date`, `make_time`, `make_timestamp`                               |
//! | `objects`         | `regclass` and the like: OIDs of objects by their names                  |
//! | `postgres`        | functions of PostgreSQL that DataFusion lacks                            |
//! | `format`          | `format`                                                                 |
//! | `geometry`        | shapes in the plane: `ST_Distance`, `ST_Contains` and the like           |
//! | `asof_match`      | the marker around what MATCH_CONDITION of an ASOF JOIN says              |
//! | `array_of`        | the marker around the subquery of `ARRAY(SELECT …)`                      |
//! | `maybe_null`      | the value of a scalar subquery that may have no row                      |
//! | `frame_ends`      | `first` and `last` over a window                                         |
//! | `first_last`      | the names `first` and `last`                                             |
//! | `json`            | operators and functions of JSON                                          |
//! | `time_bucket`     | `time_bucket`                                                            |
//! | `time_window`     | `time_window`                                                            |
//!
//! Add a function: also touch docs/sql/functions.md and sqllogictest/cases.

mod addresses;
mod array_agg;
pub mod array_of;
pub mod array_search;
pub mod arrays;
pub mod asof_match;
mod bit_xor;
mod by_row;
mod byte_strings;
pub mod characters;
pub mod checkpoint;
pub mod clock;
pub mod crosstab;
mod date_part;
mod date_trunc;
mod degrees;
mod digests;
pub mod distinct;
pub(crate) mod distinct_rows;
pub mod domains;
pub mod each_element;
pub mod enums;
pub mod epoch;
pub mod extremes;
mod first_last;
pub mod float_checks;
mod format;
pub mod frame_ends;
pub mod geometry;
mod guarded;
mod hashes;
mod interval_sums;
pub mod intervals;
pub mod json;
pub mod keys;
pub(crate) mod long_texts;
mod made_times;
pub mod maybe_null;
pub mod moving;
pub mod nth_value;
pub mod objects;
mod of_texts;
pub mod parts_assigned;
pub mod pattern_arrays;
pub mod percentiles;
pub mod postgres;
mod quadratic;
pub mod record_input;
pub mod regex;
mod repeated;
pub(crate) mod replaced;
pub mod row_count;
mod secrets;
mod shifts;
pub mod size_limits;
pub mod statement_time;
pub mod stored;
mod sums;
pub mod text_input;
pub mod texts;
pub mod time_bucket;
pub mod time_window;
mod uuids;
mod variance;
pub mod with_operands;
pub(crate) mod xor;

use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::{
    DataType, Field, FieldRef, IntervalMonthDayNano, IntervalUnit, TimeUnit,
};
use datafusion::common::config::ConfigOptions;
use datafusion::common::{Result, ScalarValue};
use datafusion::execution::SessionStateDefaults;
use datafusion::logical_expr::{AggregateUDF, ColumnarValue, ScalarUDF, WindowUDF};
use model::schema::TIME_ZONE;
use model::time::DAY_NS;

use values::error::Error;

pub use domains::checked as checked_domain;
pub use epoch::EPOCH_OF;
pub use intervals::OVERLAPS;
pub use postgres::{DATE_BY_PATTERN, NS_OF_MINUTE, WALL_BY_PATTERN};
pub use replaced::{first_read, without_shortcuts};
pub use size_limits::check;

/// Functions that return one of their arguments.
pub const CHOOSING: [&str; 6] = ["coalesce", "greatest", "ifnull", "least", "nullif", "nvl"];

/// Returns the scalar functions of every session.
pub fn scalar() -> Vec<Arc<ScalarUDF>> {
    let mut all = size_limits::scalar();
    all.extend(time_window::scalar());
    all.extend(postgres::scalar());
    all.extend(intervals::scalar());
    all.extend(json::scalar());
    all.extend(geometry::scalar());
    all.extend(regex::scalar());
    all.extend(objects::scalar());
    all.extend(texts::scalar());
    all.extend(byte_strings::scalar());
    all.extend(hashes::scalar());
    all.extend(digests::ALL.iter().map(by_row::function));
    all.extend(uuids::scalars());
    all.extend(addresses::ALL.iter().map(by_row::function));
    all.extend(parts_assigned::scalar());
    all.push(stored::scalar());
    all.push(crosstab::function());
    all.extend(enums::scalar());
    all.extend(degrees::scalar());
    all.extend(made_times::scalar());
    all.extend(percentiles::scalar());
    all.push(Arc::new(arrays::without()));
    all.extend(
        [
            &arrays::RECTANGULAR,
            &arrays::STACKED,
            &format::OF_ARRAY,
            &pattern_arrays::DEFINITION,
            &row_count::DEFINITION,
        ]
        .map(by_row::function),
    );
    all.extend(characters::ALL.iter().map(by_row::function));
    all.extend(float_checks::scalar());
    all.extend(array_search::scalar());
    all.extend(keys::scalar());
    all.extend(secrets::ALL.iter().map(by_row::function));
    all.extend([xor::function(), statement_time::function(), clock::function()].map(Arc::new));
    all.extend(
        [&record_input::FIELDS, &record_input::CHECK, &record_input::REWRITE].map(by_row::function),
    );
    all.push(Arc::new(date_part::function()));
    all.push(Arc::new(date_trunc::function()));
    all.push(Arc::new(epoch::function()));
    all.extend(time_bucket::scalars());
    all.extend(crate::gap_fill::scalars());
    all.push(Arc::new(crate::rules::checked_arithmetic::unsigned_zero_function()));
    all.push(Arc::new(asof_match::marker()));
    all.push(Arc::new(array_of::marker()));
    all.push(Arc::new(crate::rules::timestamps::function()));
    all.extend(
        [crate::rules::newer_zones::later(), crate::rules::newer_zones::earlier()].map(Arc::new),
    );
    all.push(Arc::new(crate::rules::timestamps::instant_of()));
    all
}

/// Returns the aggregate functions of every session.
pub fn aggregate() -> Vec<Arc<AggregateUDF>> {
    let mut all = SessionStateDefaults::default_aggregate_functions();
    let own: Vec<_> = moving::moving()
        .chain(extremes::extremes())
        .chain([sums::sum(), array_agg::aggregate(), nth_value::aggregate(), bit_xor::aggregate()])
        .collect();
    all.retain(|function| own.iter().all(|own| own.name() != function.name()));
    all.retain(|function| function.name() != distinct::APPROX_DISTINCT);
    all.extend(own);
    all.push(Arc::new(distinct::aggregate()));
    all.extend(first_last::aggregates());
    all.extend(frame_ends::aggregates());
    all
}

/// Returns the window functions of every session that are no aggregates.
pub fn window() -> Vec<Arc<WindowUDF>> {
    let own = shifts::shifts();
    let mut all = SessionStateDefaults::default_window_functions();
    all.retain(|function| own.iter().all(|own| own.name() != function.name()));
    all.extend(own);
    all
}

/// Returns the type of instants.
pub fn time_type() -> DataType {
    DataType::Timestamp(TimeUnit::Nanosecond, Some(TIME_ZONE.into()))
}

/// Returns the type of instants in the session's zone. A function must declare it before the query is planned: the
/// nodes above it do not follow a later change of its type.
pub fn session_time_type(options: &ConfigOptions) -> DataType {
    let zone = options.execution.time_zone.as_deref().unwrap_or(TIME_ZONE);
    DataType::Timestamp(TimeUnit::Nanosecond, Some(zone.into()))
}

/// Makes the error of a call whose arguments do not fit.
pub fn no_such_call<T>(name: &str, found: &[DataType], wanted: &str) -> Result<T> {
    let found: Vec<&str> = found.iter().map(values::types::pg_name).collect();
    let message = format!("function {name}({}) does not exist", found.join(", "));
    Err(Error::new("42883", message).hint(format!("write {name}{wanted}")).into())
}

/// Returns a scalar where all arguments were. A statement that has to stop does so here, between two nested calls.
pub fn scalar_if(args: &[ColumnarValue], array: ArrayRef) -> Result<ColumnarValue> {
    values::token::check()?;
    if args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_))) {
        return Ok(ColumnarValue::Scalar(ScalarValue::try_from_array(&array, 0)?));
    }
    Ok(ColumnarValue::Array(array))
}

/// Returns the states of an aggregate that are the fields of a struct.
pub fn state_fields(name: &str, fields: DataType) -> Vec<FieldRef> {
    let DataType::Struct(fields) = fields else { return Vec::new() };
    let state = |field: &FieldRef| {
        let name = format!("{name}[{}]", field.name());
        Arc::new(Field::new(name, field.data_type().clone(), true))
    };
    fields.iter().map(state).collect()
}

/// Returns the type an argument that is to be a number is cast to, if it can be.
pub fn as_number(found: &DataType) -> Option<DataType> {
    (found.is_numeric() || *found == DataType::Null).then_some(DataType::Float64)
}

/// Returns the type an argument that is to be an instant is cast to, if it can be.
pub fn as_time(found: &DataType) -> Option<DataType> {
    let is_time = matches!(found, DataType::Timestamp(..) | DataType::Date32 | DataType::Null);
    is_time.then(time_type)
}

/// Returns the type of a struct.
pub fn structure_type(fields: &[(&str, DataType)]) -> DataType {
    let field = |(name, data_type): &(&str, DataType)| Field::new(*name, data_type.clone(), true);
    DataType::Struct(fields.iter().map(field).collect())
}

/// Makes a span of time of whole days and a rest, as PostgreSQL subtracts instants.
pub fn interval(ns: i64) -> IntervalMonthDayNano {
    IntervalMonthDayNano::new(0, (ns / DAY_NS) as i32, ns % DAY_NS)
}

/// Returns the type of spans of time.
pub fn interval_type() -> DataType {
    DataType::Interval(IntervalUnit::MonthDayNano)
}
