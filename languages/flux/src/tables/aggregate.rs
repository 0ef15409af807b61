//! The functions that make one row of a table. Aggregates keep only the group key; selectors a
//! whole row.

use std::cmp::Ordering;

use crate::arguments::{Arguments, Builtin, builtin};
use crate::column::{Cells, Column, Kind};
use crate::context::Context;
use crate::error::{Result, invalid};
use crate::operators::binary;
use crate::plan::{Aggregate, Step};
use crate::syntax::Operator;
use crate::table::Table;
use crate::value::{Text, Value};

pub(crate) const FUNCTIONS: &[Builtin] = &[
    builtin("count", "<-tables column", |call| basic(call, Aggregate::Count)),
    builtin("sum", "<-tables column", |call| basic(call, Aggregate::Sum)),
    builtin("mean", "<-tables column", |call| basic(call, Aggregate::Mean)),
    builtin("min", "<-tables column", |call| basic(call, Aggregate::Min)),
    builtin("max", "<-tables column", |call| basic(call, Aggregate::Max)),
    builtin("first", "<-tables column", |call| basic(call, Aggregate::First)),
    builtin("last", "<-tables column", |call| basic(call, Aggregate::Last)),
    builtin("spread", "<-tables column", spread),
    builtin("stddev", "<-tables column mode", deviation),
    builtin("skew", "<-tables column", |call| {
        statistic(call, |_, values| {
            Ok((values.len() as f64).sqrt() * moment(&values, 3) / moment(&values, 2).powf(1.5))
        })
    }),
    builtin("integral", "<-tables unit timeColumn column interpolate", integral),
    builtin("timeWeightedAvg", "<-tables unit", integral),
    builtin("covariance", "<-tables columns pearsonr valueDst", covariance),
    builtin("cov", "x y on pearsonr", joined_covariance),
    builtin("pearsonr", "x y on", joined_covariance),
];

impl Aggregate {
    pub(super) fn named(name: &str) -> Option<Self> {
        Some(match name {
            "count" => Self::Count,
            "sum" => Self::Sum,
            "mean" => Self::Mean,
            "min" => Self::Min,
            "max" => Self::Max,
            "first" => Self::First,
            "last" => Self::Last,
            _ => return None,
        })
    }

    pub(super) fn selects_row(self) -> bool {
        !matches!(self, Self::Count | Self::Sum | Self::Mean)
    }

    /// Returns the column to aggregate, and the type of the result.
    pub(super) fn operand<'a>(self, table: &'a Table, name: &str) -> Result<(&'a Column, Kind)> {
        let column = table.column(name)?;
        let kind = match self {
            Self::Count => Kind::Int,
            Self::First | Self::Last => column.kind,
            Self::Min | Self::Max if column.kind == Kind::Time => Kind::Time,
            Self::Mean => table.numbers(name).map(|_| Kind::Float)?,
            Self::Sum | Self::Min | Self::Max => table.numbers(name)?.kind,
        };
        Ok((column, kind))
    }

    /// Returns the row that a selector takes: of equal values, the first.
    pub(super) fn select(
        self,
        column: &Column,
        rows: impl DoubleEndedIterator<Item = usize>,
    ) -> Option<usize> {
        let mut cells =
            rows.map(|row| (row, column.get(row))).filter(|(_, value)| !value.is_null());
        let better = if self == Self::Min { Ordering::Less } else { Ordering::Greater };
        let found = match self {
            Self::First => cells.next(),
            Self::Last => cells.next_back(),
            _ => cells.reduce(|best, cell| {
                if cell.1.cmp(&best.1) == better && !cell.1.as_float().is_some_and(f64::is_nan) {
                    cell
                } else {
                    best
                }
            }),
        };
        found.map(|(row, _)| row)
    }

    pub(super) fn compute(
        self,
        column: &Column,
        rows: impl DoubleEndedIterator<Item = usize>,
    ) -> Value {
        match self {
            // Unlike SQL, Flux counts nulls too.
            Self::Count => Value::Int(rows.count() as i64),
            Self::Sum => rows.fold(Value::Null, |sum, row| accumulate(sum, column.get(row))),
            Self::Mean => {
                let (count, sum) = rows
                    .filter_map(|row| column.float(row))
                    .fold((0.0, 0.0), |(count, sum), value| (count + 1.0, sum + value));
                (count > 0.0).then(|| sum / count).into()
            }
            _ => self.select(column, rows).map_or(Value::Null, |row| column.get(row)),
        }
    }
}

/// Adds two numbers of one type, and skips null.
pub(super) fn accumulate(sum: Value, value: Value) -> Value {
    match (sum, value) {
        (Value::Float(a), Value::Float(b)) => Value::Float(a + b),
        (Value::Int(a), Value::Int(b)) => Value::Int(a.wrapping_add(b)),
        (Value::UInt(a), Value::UInt(b)) => Value::UInt(a.wrapping_add(b)),
        (Value::Null, other) | (other, _) => other,
    }
}

/// Adds a step that computes a float of the numbers of a column; null if it has none.
pub(super) fn statistic(
    call: &Arguments<'_>,
    compute: impl Fn(&Context, Vec<f64>) -> Result<f64> + 'static,
) -> Result<Value> {
    let name = call.column()?;
    call.each(Step::Other, move |ctx, table| {
        let values: Vec<_> = table.floats(&name)?.flatten().collect();
        one_row(
            &table,
            &name,
            Kind::Float,
            (!values.is_empty()).then(|| compute(ctx, values)).transpose()?.into(),
        )
    })
}

pub(super) fn one_row(table: &Table, name: &Text, kind: Kind, value: Value) -> Result<Table> {
    table.summary(1, [Column::new(Text::clone(name), kind, Cells::Constant(value))])
}

fn basic(call: &Arguments<'_>, aggregate: Aggregate) -> Result<Value> {
    let name = call.column()?;
    let step = if &*name == "_value" { Step::Aggregate(aggregate) } else { Step::Other };
    call.each(step, move |_, table| {
        let (column, kind) = aggregate.operand(&table, &name)?;
        if aggregate.selects_row() {
            return Ok(table.take(aggregate.select(column, 0..table.rows).as_slice()));
        }
        one_row(&table, &name, kind, aggregate.compute(column, 0..table.rows))
    })
}

fn spread(call: &Arguments<'_>) -> Result<Value> {
    let name = call.column()?;
    call.each(Step::Other, move |ctx, table| {
        let column = table.numbers(&name)?;
        let [min, max] =
            [Aggregate::Min, Aggregate::Max].map(|extreme| extreme.compute(column, 0..table.rows));
        one_row(&table, &name, column.kind, binary(ctx, Operator::Subtract, &max, &min)?)
    })
}

fn deviation(call: &Arguments<'_>) -> Result<Value> {
    let correction = usize::from(call.choice("mode", &["sample", "population"])? == "sample");
    statistic(call, move |_, values| {
        Ok((moment(&values, 2) / (values.len() - correction) as f64).sqrt())
    })
}

fn centered(values: &[f64]) -> impl Iterator<Item = f64> {
    // Measured from the first value, so that equal values are exactly at their mean.
    let mean = values.iter().map(|value| value - values[0]).sum::<f64>() / values.len() as f64;
    values.iter().map(move |value| value - values[0] - mean)
}

fn moment(values: &[f64], power: i32) -> f64 {
    centered(values).map(|distance| distance.powi(power)).sum()
}

fn integral(call: &Arguments<'_>) -> Result<Value> {
    let (name, time_column, unit) = (call.column()?, call.time_column()?, call.unit("unit")?);
    let is_average = call.builtin.name == "timeWeightedAvg";
    let extrapolates = is_average || call.choice("interpolate", &["", "linear"])? == "linear";
    call.each(Step::Other, move |_, table| {
        let times = table.ascending_times(&time_column)?;
        let mut points: Vec<_> = times
            .into_iter()
            .zip(table.floats(&name)?)
            .filter_map(|(time, value)| Some((time, value?)))
            .collect();
        points.dedup_by_key(|(time, _)| *time);
        let mut divisor = unit as f64;
        if extrapolates && let Some(last) = points.len().checked_sub(1) {
            let (Some(start), Some(stop)) = (table.key_time("_start"), table.key_time("_stop"))
            else {
                return invalid(
                    "_start and _stop must be part of the group key; call range() first",
                );
            };
            let head = (start, on_line(points[0], points[last.min(1)], start));
            points.push((stop, on_line(points[last], points[last.saturating_sub(1)], stop)));
            if start < points[0].0 {
                points.insert(0, head);
            }
            if is_average {
                divisor = span(start, stop);
            }
        }
        let areas = points
            .windows(2)
            .map(|pair| 0.5 * (pair[0].1 + pair[1].1) * span(pair[0].0, pair[1].0) / divisor);
        one_row(&table, &name, Kind::Float, Value::Float(areas.sum::<f64>() + 0.0))
    })
}

pub(super) fn span(from: i64, to: i64) -> f64 {
    (i128::from(to) - i128::from(from)) as f64
}

/// Returns the value at a time on the line through two points, which is level if they are one.
pub(super) fn on_line(point: (i64, f64), other: (i64, f64), time: i64) -> f64 {
    if point.0 == other.0 {
        return point.1;
    }
    point.1 + (other.1 - point.1) / span(point.0, other.0) * span(point.0, time)
}

fn covariance(call: &Arguments<'_>) -> Result<Value> {
    let Ok([x, y]) = <[Text; 2]>::try_from(call.columns()?) else {
        return invalid("columns must name exactly two columns");
    };
    let (is_pearson, name) = (call.or("pearsonr", false)?, call.text_or("valueDst", "_value")?);
    call.each(Step::Other, move |_, table| {
        let (xs, ys): (Vec<_>, Vec<_>) =
            table.floats(&x)?.zip(table.floats(&y)?).filter_map(|(x, y)| x.zip(y)).unzip();
        let products: f64 = centered(&xs).zip(centered(&ys)).map(|(x, y)| x * y).sum();
        let divisor = if is_pearson {
            (moment(&xs, 2) * moment(&ys, 2)).sqrt()
        } else {
            xs.len().saturating_sub(1) as f64
        };
        one_row(&table, &name, Kind::Float, Value::Float(products / divisor))
    })
}

fn joined_covariance(call: &Arguments<'_>) -> Result<Value> {
    let streams = Value::record([("x", call.get("x")?), ("y", call.get("y")?)]);
    let joined = call.pipe(streams, "join", &[("on", call.get("on")?)])?;
    let is_pearson = call.or("pearsonr", Value::Bool(call.builtin.name == "pearsonr"))?;
    call.pipe(
        joined,
        "covariance",
        &[("pearsonr", is_pearson), ("columns", Value::strings(["_value_x", "_value_y"]))],
    )
}
