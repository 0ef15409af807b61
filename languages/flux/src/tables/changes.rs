//! The functions that relate each row to the one before it.

use super::aggregate::{accumulate, on_line, span};
use crate::arguments::{Arguments, Builtin, builtin};
use crate::column::{Column, Kind};
use crate::convert;
use crate::error::{Result, invalid};
use crate::plan::Step;
use crate::time::Location;
use crate::value::Value;
use crate::windows::{Bounds, Windows};

pub(crate) const FUNCTIONS: &[Builtin] = &[
    builtin("difference", "<-tables nonNegative columns keepFirst initialZero", difference),
    builtin("derivative", "<-tables unit nonNegative columns timeColumn initialZero", derivative),
    builtin("increase", "<-tables columns", increase),
    builtin("cumulativeSum", "<-tables columns", cumulative_sum),
    builtin("elapsed", "<-tables unit timeColumn columnName", elapsed),
];

pub(crate) const INTERPOLATE: &[Builtin] = &[builtin("linear", "<-tables every", interpolate)];

/// Subtracts numbers of one type. Unsigned integers give a signed one.
fn subtract(value: &Value, before: &Value) -> Value {
    match (value, before) {
        (Value::Float(a), Value::Float(b)) => Value::Float(a - b),
        (Value::Int(a), Value::Int(b)) => Value::Int(a.wrapping_sub(*b)),
        (Value::UInt(a), Value::UInt(b)) => Value::Int(a.wrapping_sub(*b) as i64),
        _ => Value::Null,
    }
}

fn zero(kind: Kind) -> Result<Value> {
    if kind == Kind::Null { Ok(Value::Null) } else { convert::to_kind(kind)(&Value::Int(0)) }
}

/// Computes a value for each row that has one, from the row and the last one before it that has
/// one.
fn with_previous(
    column: &Column,
    rows: usize,
    compute: impl Fn(usize, Option<usize>) -> Value,
) -> impl Iterator<Item = Value> {
    let mut previous = None;
    (0..rows).map(move |row| {
        if column.get(row).is_null() { Value::Null } else { compute(row, previous.replace(row)) }
    })
}

fn difference(call: &Arguments<'_>) -> Result<Value> {
    let (names, keeps_first) = (call.columns()?, call.or("keepFirst", false)?);
    let (is_counter, starts_at_zero) =
        (call.or("nonNegative", false)?, call.or("initialZero", false)?);
    call.each(Step::Other, move |ctx, table| {
        let mut result = table.clone();
        for name in names.iter().filter(|name| table.find(name).is_some()) {
            ctx.meter.work(table.rows)?;
            let column = table.numbers(name)?;
            let zero = zero(column.kind)?;
            let values = with_previous(column, table.rows, |row, previous| {
                match (column.get(row), previous.map(|row| column.get(row))) {
                    (_, None) if keeps_first && starts_at_zero => subtract(&zero, &zero),
                    (value, Some(before)) if !is_counter || value >= before => {
                        subtract(&value, &before)
                    }
                    (value, Some(_)) if starts_at_zero && value >= zero => subtract(&value, &zero),
                    _ => Value::Null,
                }
            });
            result.replace(Column::from_values(
                &**name,
                if column.kind == Kind::UInt { Kind::Int } else { column.kind },
                values,
            ))?;
        }
        Ok(result.slice(usize::from(!keeps_first)..table.rows))
    })
}

fn derivative(call: &Arguments<'_>) -> Result<Value> {
    let (names, time_column, unit) =
        (call.columns()?, call.time_column()?, call.unit("unit")? as f64);
    let (is_counter, starts_at_zero) =
        (call.or("nonNegative", false)?, call.or("initialZero", false)?);
    call.each(Step::Other, move |ctx, table| {
        let mut times = table.ascending_times(&time_column)?;
        let table = table.retain(|row| row == 0 || times[row] != times[row - 1]);
        times.dedup();
        let mut result = table.clone();
        for name in names.iter().filter(|name| table.find(name).is_some()) {
            ctx.meter.work(table.rows)?;
            let column = table.numbers(name)?;
            let rate = |row: usize, previous: usize| {
                let (value, before) = (column.get(row), column.get(previous));
                if is_counter && value < before {
                    return starts_at_zero.then_some(0.0);
                }
                Some(
                    subtract(&value, &before).as_float()?
                        / (span(times[previous], times[row]) / unit),
                )
            };
            let rates = with_previous(column, table.rows, |row, previous| {
                previous.and_then(|previous| rate(row, previous)).into()
            });
            result.replace(Column::from_values(&**name, Kind::Float, rates))?;
        }
        Ok(result.slice(1..table.rows))
    })
}

fn increase(call: &Arguments<'_>) -> Result<Value> {
    let columns = [("columns", call.or("columns", Value::strings(["_value"]))?)];
    let flags = ["nonNegative", "keepFirst", "initialZero"].map(|name| (name, Value::Bool(true)));
    call.pipe(
        call.pipe(call.get("tables")?, "difference", &[&columns[..], &flags].concat())?,
        "cumulativeSum",
        &columns,
    )
}

fn cumulative_sum(call: &Arguments<'_>) -> Result<Value> {
    let names = call.columns()?;
    call.each(Step::Other, move |ctx, table| {
        let mut result = table.clone();
        for column in names.iter().filter_map(|name| table.numbers(name).ok()) {
            ctx.meter.work(table.rows)?;
            let sums = (0..table.rows).scan(zero(column.kind)?, |sum, row| {
                *sum = accumulate(sum.clone(), column.get(row));
                Some(sum.clone())
            });
            result.replace(Column::from_values(&*column.name, column.kind, sums))?;
        }
        Ok(result)
    })
}

fn elapsed(call: &Arguments<'_>) -> Result<Value> {
    let (name, time_column, unit) =
        (call.text_or("columnName", "elapsed")?, call.time_column()?, call.unit("unit")?);
    call.each(Step::Other, move |_, table| {
        let (times, mut result) = (table.times(&time_column)?, table.slice(1..table.rows));
        let gap =
            |row| Some(Value::Int(times.time(row)?.saturating_sub(times.time(row - 1)?) / unit));
        result.replace(Column::from_values(
            &*name,
            Kind::Int,
            (1..table.rows).map(|row| gap(row).unwrap_or_default()),
        ))?;
        Ok(result)
    })
}

fn interpolate(call: &Arguments<'_>) -> Result<Value> {
    let windows = Windows::new(call.get("every")?, Location::default())?;
    call.each(Step::Other, move |ctx, mut table| {
        if let Some(column) = table
            .columns
            .iter()
            .find(|column| !column.is_key && !matches!(&*column.name, "_time" | "_value"))
        {
            return invalid(format!(
                "column {:?} must be part of the group key, or be dropped",
                column.name
            ));
        }
        let (mut points, memory) = (Vec::<(i64, f64)>::new(), ctx.meter.reservation());
        for (row, value) in table.floats("_value")?.enumerate() {
            let Some(point) = table.times("_time")?.time(row).zip(value) else {
                return invalid("a time or a value is null; use filter()");
            };
            let before = points.last().copied().unwrap_or(point);
            for window in windows.within(Bounds { start: before.0, stop: point.0 })?.skip(1) {
                memory.grow(2 * size_of_val(&point))?;
                points.push((window.start, on_line(before, point, window.start)));
            }
            ctx.meter.work(1)?;
            points.push(point);
        }
        table.rows = points.len();
        table.replace(Column::times("_time", points.iter().map(|(time, _)| *time).collect()))?;
        table.replace(Column::floats("_value", points.iter().map(|(_, value)| Some(*value))))?;
        Ok(table)
    })
}
