//! Quantiles, modes and histograms.

use std::f64::consts::{FRAC_PI_2, PI};

use super::aggregate::{one_row, statistic};
use super::regroup::rows_by;
use super::select::sort_with;
use crate::arguments::{Arguments, Builtin, builtin};
use crate::column::{Column, Kind};
use crate::error::{Result, invalid};
use crate::plan::Step;
use crate::value::Value;

const COMPRESSION: f64 = 1000.0;

pub(crate) const FUNCTIONS: &[Builtin] = &[
    builtin("quantile", "<-tables column q method compression", |call| {
        quantile(call, call.get("q")?)
    }),
    builtin("median", "<-tables column method compression", |call| quantile(call, 0.5)),
    builtin("mode", "<-tables column", mode),
    builtin("histogram", "<-tables column upperBoundColumn countColumn bins normalize", histogram),
    builtin(
        "histogramQuantile",
        "<-tables quantile countColumn upperBoundColumn valueColumn minValue onNonmonotonic",
        histogram_quantile,
    ),
    builtin("linearBins", "start width count infinity", |call| {
        bins(call, call.get("width")?, |bound, width| bound + width)
    }),
    builtin("logarithmicBins", "start factor count infinity", |call| {
        bins(call, call.get("factor")?, |bound, factor| bound * factor)
    }),
];

fn quantile(call: &Arguments<'_>, share: f64) -> Result<Value> {
    if !(0.0..=1.0).contains(&share) {
        return invalid("q must be between 0 and 1");
    }
    let method = call.choice("method", &["estimate_tdigest", "exact_mean", "exact_selector"])?;
    if method == "exact_selector" {
        let name = call.column()?;
        return call.each(Step::Other, move |ctx, table| {
            let column = table.column(&name)?;
            let mut rows: Vec<_> =
                (0..table.rows).filter(|row| !column.get(*row).is_null()).collect();
            sort_with(ctx, &mut rows, &|a, b| column.get(*a).cmp(&column.get(*b)))?;
            let rank = (share * rows.len() as f64).ceil() as usize;
            Ok(table.take(rows.get(rank.saturating_sub(1)).copied().as_slice()))
        });
    }
    let compression = call
        .optional("compression")?
        .filter(|compression| *compression > 0.0)
        .unwrap_or(COMPRESSION);
    statistic(call, move |ctx, mut values| {
        values.retain(|value| !value.is_nan());
        sort_with(ctx, &mut values, &f64::total_cmp)?;
        if values.is_empty() {
            return Ok(f64::NAN);
        }
        if method == "estimate_tdigest" {
            return Ok(estimate(&values, share, compression));
        }
        let rank = share * (values.len() - 1) as f64;
        Ok(between(values[rank.floor() as usize], values[rank.ceil() as usize], rank.fract()))
    })
}

fn between(low: f64, high: f64, share: f64) -> f64 {
    if low == high || share == 0.0 { low } else { low * (1.0 - share) + high * share }
}

/// Merges sorted values into the centroids of Dunning's t-digest, and interpolates between their
/// middles.
fn estimate(sorted: &[f64], share: f64, compression: f64) -> f64 {
    let count = sorted.len() as f64;
    let (mut start, mut before) = (0, None);
    loop {
        let angle = (2.0 * start as f64 / count - 1.0).asin() + PI / compression;
        let limit = count * (angle.min(FRAC_PI_2).sin() + 1.0) / 2.0;
        let end = (limit as usize).clamp(start + 1, sorted.len());
        let mean = sorted[start..end].iter().sum::<f64>() / (end - start) as f64;
        let middle = (start + end) as f64 / 2.0;
        if middle >= share * count {
            return before.map_or(mean, |(low_middle, low)| {
                between(low, mean, (share * count - low_middle) / (middle - low_middle))
            });
        }
        if end == sorted.len() {
            return mean;
        }
        (start, before) = (end, Some((middle, mean)));
    }
}

/// Lists the most frequent values, or null if all are equally frequent.
#[expect(clippy::mutable_key_type, reason = "cells hold no regular expressions")]
fn mode(call: &Arguments<'_>) -> Result<Value> {
    let name = call.column()?;
    call.each(Step::Other, move |ctx, table| {
        let Some(column) = table.find(&name) else {
            return table.summary(1, [Column::constant("_value", "".into())]);
        };
        if column.is_key {
            return one_row(&table, &"_value".into(), column.kind, column.get(0));
        }
        let mut groups = rows_by(&[Some(column)], table.rows, &ctx.meter.reservation())?;
        groups.remove(&vec![Value::Null]);
        let most = groups.values().map(Vec::len).max();
        let mut modes: Vec<_> = groups
            .values()
            .filter(|rows| Some(rows.len()) == most)
            .map(|rows| column.get(rows[0]))
            .collect();
        if modes.len() == groups.len() {
            modes = vec![Value::Null];
        }
        table.summary(modes.len(), [Column::from_values("_value", column.kind, modes)])
    })
}

fn histogram(call: &Arguments<'_>) -> Result<Value> {
    let (name, normalizes) = (call.column()?, call.or("normalize", false)?);
    let (bound_name, count_name) =
        (call.text_or("upperBoundColumn", "le")?, call.text_or("countColumn", "_value")?);
    let mut bounds: Vec<f64> = call.get("bins")?;
    sort_with(call.ctx, &mut bounds, &f64::total_cmp)?;
    call.each(Step::Other, move |_, table| {
        let mut counts = vec![0.0; bounds.len() + 1];
        table
            .floats(&name)?
            .flatten()
            .for_each(|value| counts[bounds.partition_point(|bound| *bound < value)] += 1.0);
        (1..counts.len()).for_each(|index| counts[index] += counts[index - 1]);
        let divisor = counts.pop().filter(|_| normalizes).unwrap_or(1.0);
        let counts = Column::floats(&count_name, counts.iter().map(|count| Some(count / divisor)));
        table.summary(
            bounds.len(),
            [Column::floats(&bound_name, bounds.iter().copied().map(Some)), counts],
        )
    })
}

#[derive(Clone, Copy)]
struct Bin {
    bound: f64,
    count: f64,
}

fn histogram_quantile(call: &Arguments<'_>) -> Result<Value> {
    let (share, min, name) =
        (call.get("quantile")?, call.or("minValue", 0.0)?, call.text_or("valueColumn", "_value")?);
    let (bound_name, count_name) =
        (call.text_or("upperBoundColumn", "le")?, call.text_or("countColumn", "_value")?);
    let on_decrease = call.choice("onNonmonotonic", &["error", "force", "drop"])?;
    call.each(Step::Other, move |_, table| {
        let bins = table
            .floats(&bound_name)?
            .zip(table.floats(&count_name)?)
            .map(|(bound, count)| Some(Bin { bound: bound?, count: count? }));
        let Some(mut bins) = bins.collect::<Option<Vec<_>>>() else {
            return invalid("a bound or a count is null; use fill() or filter()");
        };
        bins.sort_by(|a, b| a.bound.total_cmp(&b.bound));
        let mut highest = 0.0;
        for bin in &mut bins {
            match on_decrease {
                _ if bin.count >= highest => highest = bin.count,
                "force" => bin.count = highest,
                "drop" => return table.summary(0, [Column::floats(&name, [])]),
                _ => {
                    return invalid(
                        "the counts of the histogram are not monotonic; set onNonmonotonic",
                    );
                }
            }
        }
        one_row(&table, &name, Kind::Float, quantile_of_bins(&bins, share, min).into())
    })
}

fn quantile_of_bins(bins: &[Bin], share: f64, min: f64) -> Option<f64> {
    let rank = share * bins.last().filter(|last| last.count > 0.0)?.count;
    let (below, above) = bins.split_at(bins.partition_point(|bin| bin.count <= rank));
    let low = below.last().copied().unwrap_or(Bin { bound: min, count: 0.0 });
    Some(match above.first().filter(|_| rank != low.count) {
        Some(high) if low.bound == f64::NEG_INFINITY => high.bound,
        Some(high) if high.bound != f64::INFINITY => {
            low.bound + (high.bound - low.bound) * ((rank - low.count) / (high.count - low.count))
        }
        _ => low.bound,
    })
}

fn bins(call: &Arguments<'_>, step: f64, next: fn(f64, f64) -> f64) -> Result<Value> {
    let count = call.get("count")?;
    call.ctx.afford(count, size_of::<Value>())?;
    let bounds = std::iter::successors(Some(call.get("start")?), |bound| Some(next(*bound, step)))
        .take(count);
    Ok(Value::array(
        bounds
            .chain(call.or("infinity", true)?.then_some(f64::INFINITY))
            .map(Value::Float)
            .collect(),
    ))
}
