//! `timevector`, which holds points in the order of time, and `lttb` and `asap_smooth`, which
//! return one with fewer points.

use series_functions::{Pairs, kurtosis, lttb, moving_average, number_key, roughness};
use timelines::curve::Reading;
use values::error::Result;

use crate::aggregate::{State, aggregate, keep_reading, ordered_aggregate, rollup};
use crate::cells::{Cell, Row};
use crate::encoding::encode_fields;
use crate::function::Type::{Integer, Number, Record, Set, Summary, Time};
use crate::function::{Function, Parameter, accessor, scalar};

const SUMMARY: Parameter = ("series", Summary("timevector_tstz_f64"));
const RESOLUTION_MAX: usize = i32::MAX as usize;

#[derive(Debug, Default)]
struct Timevector {
    points: Vec<(i64, Option<f64>)>,
}
encode_fields!(Timevector: points);

pub(crate) fn functions() -> Vec<Function> {
    let (time, value, resolution) = (("ts", Time), ("value", Number), ("resolution", Integer));
    let points = Set(&Record(&[("time", Time), ("value", Number)]));
    vec![
        aggregate::<Timevector>("timevector", &[time, value], SUMMARY.1, |state, row| {
            state.get_or_insert_default().points.push((row.time(0), row.optional(1, Row::number)));
            Ok(())
        })
        .taking_null(1),
        rollup::<Timevector>("rollup", SUMMARY),
        accessor("unnest", SUMMARY, points, |series: &Timevector| {
            let points = series.points.iter();
            Cell::of(points.map(|&(time, value)| Cell::of([Cell::from(time), value.into()])))
        }),
        ordered_aggregate(
            "lttb",
            &[time, value, resolution],
            SUMMARY.1,
            |state, row| keep_reading(state, row.size(2, 3..=RESOLUTION_MAX)?, row.reading(0)),
            |(resolution, readings), _| Ok(downsample(readings, *resolution)),
        ),
        scalar("lttb", &[SUMMARY, ("threshold", Integer)], SUMMARY.1, |row| {
            Ok(downsample(&readings(row)?, row.size(1, 3..=RESOLUTION_MAX)?))
        }),
        ordered_aggregate(
            "asap_smooth",
            &[time, value, resolution],
            SUMMARY.1,
            |state, row| keep_reading(state, row.size(2, 1..=RESOLUTION_MAX)?, row.reading(0)),
            |(resolution, readings), _| smooth(readings, *resolution),
        ),
        scalar("asap_smooth", &[SUMMARY, resolution], SUMMARY.1, |row| {
            smooth(&readings(row)?, row.size(1, 1..=RESOLUTION_MAX)?)
        }),
    ]
}

/// Returns the points of the first argument that have a value.
fn readings(row: Row<'_>) -> Result<Vec<Reading>> {
    let points = row.summary::<Timevector>(0)?.points.into_iter();
    Ok(points.filter_map(|(time, value)| Some(Reading { time, value: value? })).collect())
}

fn timevector(points: impl IntoIterator<Item = (i64, f64)>) -> Cell {
    let points = points.into_iter().map(|(time, value)| (time, Some(value))).collect();
    Cell::summary(SUMMARY.1, &Timevector { points })
}

fn downsample(readings: &[Reading], resolution: usize) -> Cell {
    let (times, values): (Vec<_>, Vec<_>) = readings.iter().map(|it| (it.time, it.value)).unzip();
    timevector(lttb(&Pairs { times: &times, values: &values, texts: &[] }, resolution))
}

/// Smooths as the Toolkit does. Unlike `asap_smooth` without the extension, it averages only whole chunks,
/// finds the width by bisection, and gives each mean the time of its middle chunk.
fn smooth(readings: &[Reading], resolution: usize) -> Result<Cell> {
    let chunk = if readings.len() > 2 * resolution { readings.len() / resolution } else { 1 };
    let mean = |all: &[Reading]| all.iter().map(|it| it.value).sum::<f64>() / chunk as f64;
    let values: Vec<_> = readings.chunks_exact(chunk).map(mean).collect();
    let (wanted, mut best) = (kurtosis(&values), (roughness(&values), 1));
    let mut widths = 1..values.len() / 10 + 1;
    while !widths.is_empty() {
        values::token::check()?;
        let width = widths.start.midpoint(widths.end);
        let smoothed = moving_average(&values, width);
        let (keeps_outliers, found) = (kurtosis(&smoothed) >= wanted, roughness(&smoothed));
        if keeps_outliers && found < best.0 {
            best = (found, width);
        }
        widths = if keeps_outliers { width + 1..widths.end } else { widths.start..width };
    }
    let times = readings.iter().step_by(chunk).skip(best.1 / 2).map(|it| it.time);
    Ok(timevector(times.zip(if best.1 == 1 { values } else { moving_average(&values, best.1) })))
}

impl State for Timevector {
    fn merge(&mut self, other: Self) -> Result<()> {
        self.points.extend(other.points);
        Ok(())
    }

    fn settle(&mut self) {
        self.points.sort_by_key(|(time, value)| (*time, value.map(number_key)));
    }
}
