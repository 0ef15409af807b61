//! Moving averages, the indicators of technical analysis, and forecasts.
//!
//! Each indicator returns fewer values than it gets; they belong to the last rows of the table.
//! InfluxQL's code is used where the two languages agree. Its averages know no nulls.

use influxql::{Forecast, adaptive_average, momentum};

use super::simplex::FITTING;
use crate::arguments::{Arguments, Builtin, builtin};
use crate::column::Column;
use crate::error::{Result, invalid};
use crate::plan::Step;
use crate::value::Value;

type Series = Vec<Option<f64>>;

pub(crate) const FUNCTIONS: &[Builtin] = &[
    builtin("movingAverage", "<-tables n", |call| indicator(call, moving)),
    builtin("exponentialMovingAverage", "<-tables n", |call| indicator(call, exponential)),
    builtin("doubleEMA", "<-tables n", |call| {
        indicator(call, |values, period| combined(values, period, &[2.0, -1.0]))
    }),
    builtin("tripleEMA", "<-tables n", |call| {
        indicator(call, |values, period| combined(values, period, &[3.0, -3.0, 1.0]))
    }),
    builtin("tripleExponentialDerivative", "<-tables n", |call| indicator(call, triple_derivative)),
    builtin("relativeStrengthIndex", "<-tables n columns", |call| {
        indicator(call, relative_strength)
    }),
    builtin("chandeMomentumOscillator", "<-tables n columns", |call| indicator(call, oscillator)),
    builtin("kaufmansER", "<-tables n", |call| indicator(call, efficiency)),
    builtin("kaufmansAMA", "<-tables n column", |call| indicator(call, adaptive)),
    builtin(
        "holtWinters",
        "<-tables n interval withFit column timeColumn seasonality withMinSSE",
        forecast,
    ),
];

fn indicator(call: &Arguments<'_>, compute: fn(&[Option<f64>], usize) -> Series) -> Result<Value> {
    let (period, names) = (call.positive("n")?, call.or("columns", vec![call.column()?])?);
    call.each(Step::Other, move |ctx, table| {
        let mut result = table.clone();
        for name in &names {
            ctx.afford(table.rows, 4 * size_of::<Option<f64>>())?;
            let values = compute(&table.floats(name)?.collect::<Series>(), period);
            result = result.slice(result.rows - values.len()..result.rows);
            result.replace(Column::floats(name, values))?;
        }
        Ok(result)
    })
}

/// Returns the sums and the counts of the values up to each one.
fn running<'a>(values: impl Iterator<Item = &'a Option<f64>>) -> impl Iterator<Item = (f64, f64)> {
    values.scan((0.0, 0.0), |total, value| {
        if let Some(value) = value {
            *total = (total.0 + value, total.1 + 1.0);
        }
        Some(*total)
    })
}

fn mean((sum, count): (f64, f64)) -> Option<f64> {
    (count > 0.0).then(|| sum / count)
}

/// A window is the end of one block of `period` values and the start of the next. Nothing is ever
/// subtracted, so a huge value leaves no trace in later averages.
fn moving(values: &[Option<f64>], period: usize) -> Series {
    let (mut means, mut ends) = (Vec::new(), Vec::<(f64, f64)>::new());
    for block in values.chunks(period) {
        ends.pop();
        means.extend(running(block.iter()).map(|(sum, count)| {
            let end = ends.pop().unwrap_or_default();
            mean((end.0 + sum, end.1 + count))
        }));
        ends = running(block.iter().rev()).collect();
    }
    means.split_off(period.min(values.len()).saturating_sub(1))
}

/// Starts with the mean of the first period. After that, a new value has `weight`.
fn smooth(values: &[Option<f64>], period: usize, weight: f64) -> Series {
    let (first, rest) = values.split_at(period.min(values.len()));
    let Some(start) = running(first.iter()).last().map(mean) else { return Vec::new() };
    let later = rest.iter().scan(start, |average, value| {
        if let Some(value) = *value {
            *average =
                Some(average.map_or(value, |average| value * weight + average * (1.0 - weight)));
        }
        Some(*average)
    });
    [start].into_iter().chain(later).collect()
}

fn exponential(values: &[Option<f64>], period: usize) -> Series {
    smooth(values, period, 2.0 / (period as f64 + 1.0))
}

/// Adds up the average, the average of that, and so on, each times its factor.
fn combined(values: &[Option<f64>], period: usize, factors: &[f64]) -> Series {
    let (mut averages, mut sums) = (values.to_vec(), vec![Some(0.0); values.len()]);
    for factor in factors {
        averages = exponential(&averages, period);
        let pairs = sums[sums.len() - averages.len()..].iter().zip(&averages);
        sums = pairs.map(|(sum, average)| Some((*sum)? + factor * (*average)?)).collect();
    }
    sums
}

fn triple_derivative(values: &[Option<f64>], period: usize) -> Series {
    if (1..(period - 1).saturating_mul(3)).contains(&values.len()) {
        return vec![None];
    }
    let thrice = combined(values, period, &[0.0, 0.0, 1.0]);
    thrice.windows(2).map(|pair| Some((pair[1]? / pair[0]? - 1.0) * 100.0)).collect()
}

/// As in InfluxDB, the value before the first counts as 0.
fn relative_strength(values: &[Option<f64>], period: usize) -> Series {
    let [gains, losses] = [1.0, -1.0].map(|direction: f64| {
        let mut before = 0.0;
        let moves = values.iter().map(|value| {
            value.map(|value| {
                (direction * (value - std::mem::replace(&mut before, value))).max(0.0) + 0.0
            })
        });
        smooth(&moves.collect::<Series>(), period, 1.0 / period as f64)
    });
    let indexes = gains
        .into_iter()
        .zip(losses)
        .map(|(gain, loss)| Some(100.0 - 100.0 / (1.0 + gain? / loss?)));
    indexes.skip(usize::from(values.len() > period)).collect()
}

fn nulls_as_zero(values: &[Option<f64>]) -> Vec<f64> {
    values.iter().map(|value| value.unwrap_or(0.0)).collect()
}

fn oscillator(values: &[Option<f64>], period: usize) -> Series {
    momentum(&nulls_as_zero(values), period - 1).into_iter().skip(period).map(Some).collect()
}

fn efficiency(values: &[Option<f64>], period: usize) -> Series {
    oscillator(values, period).into_iter().map(|momentum| Some(momentum?.abs() / 100.0)).collect()
}

fn adaptive(values: &[Option<f64>], period: usize) -> Series {
    adaptive_average(&nulls_as_zero(values), period).into_iter().skip(period).map(Some).collect()
}

fn forecast(call: &Arguments<'_>) -> Result<Value> {
    let season = call.optional("seasonality")?.filter(|season| *season > 1).unwrap_or(0);
    let forecast =
        Forecast { horizon: call.get("n")?, season, with_fit: call.or("withFit", false)? };
    let interval = call.get::<Value>("interval").and_then(|_| call.unit("interval"))?;
    let (name, time_column, shows_error) =
        (call.column()?, call.time_column()?, call.or("withMinSSE", false)?);
    call.each(Step::Other, move |ctx, table| {
        let times = table.times(&time_column)?;
        let samples = table
            .floats(&name)?
            .enumerate()
            .filter_map(|(row, value)| Some((times.time(row)?, value)));
        let samples: Vec<_> = samples.skip_while(|(_, value)| value.is_none()).collect();
        if samples.iter().any(|(_, value)| value.is_some_and(|value| !value.is_finite())) {
            return invalid("NaN/Inf in input; remove them with filter()");
        }
        let mut samples: Vec<_> =
            samples.into_iter().map(|(time, value)| (time, value.unwrap_or(f64::NAN))).collect();
        samples.dedup_by_key(|(time, _)| time.saturating_add(interval / 2).div_euclid(interval));
        let (points, error) =
            ctx.meter.lend(|meter| forecast.predict(&samples, interval, FITTING, meter))?;
        let columns = [
            Column::times("_time", points.iter().map(|(time, _)| *time).collect()),
            Column::floats("_value", points.iter().map(|(_, value)| Some(*value))),
        ];
        table.summary(
            points.len(),
            columns
                .into_iter()
                .chain(shows_error.then(|| Column::constant("minSSE", Value::Float(error)))),
        )
    })
}
