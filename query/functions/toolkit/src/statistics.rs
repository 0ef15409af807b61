//! `stats_agg` of one number or of pairs. A single number is the `x` of a pair.

use series_functions::{Moments, Powers};
use values::error::Result;

use crate::aggregate::{State, aggregate, merge, rollup};
use crate::cells::Row;
use crate::encoding::encode_fields;
use crate::function::Type::{Integer, Number, Summary, Text};
use crate::function::{Function, Parameter, accessor, scalar};

const SINGLES: Parameter = ("summary", Summary("statssummary1d"));
const PAIRS: Parameter = ("summary", Summary("statssummary2d"));
const METHOD: Parameter = ("method = 'sample'", Text);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Statistics {
    moments: Moments,
    /// The sums that follow from the moments round differently, and make NaN of an infinity.
    sum_x: f64,
    sum_y: f64,
}
encode_fields!(Statistics: moments, sum_x, sum_y);
encode_fields!(Moments: n, x, y, sxy);
encode_fields!(Powers: origin, distances, sums);

pub(crate) fn functions() -> Vec<Function> {
    let mut all = vec![
        aggregate("stats_agg", &[("value", Number)], SINGLES.1, |state, row| {
            let value = row.optional(0, Row::number);
            merge(state, value.map(|x| Statistics::point(x, 0.0)).unwrap_or_default())
        })
        .taking_null(0),
        aggregate("stats_agg", &[("y", Number), ("x", Number)], PAIRS.1, |state, row| {
            let pair = row.optional(0, Row::number).zip(row.optional(1, Row::number));
            merge(state, pair.map(|(y, x)| Statistics::point(x, y)).unwrap_or_default())
        })
        .taking_null(0)
        .taking_null(1),
        accessor("corr", PAIRS, Number, Statistics::correlation),
        accessor("slope", PAIRS, Number, Statistics::slope),
        accessor("intercept", PAIRS, Number, Statistics::intercept),
        accessor("x_intercept", PAIRS, Number, Statistics::x_intercept),
        accessor("determination_coeff", PAIRS, Number, Statistics::determination),
        by_method("covariance", PAIRS, |it, divisor| it.moments.sxy / divisor),
    ];
    for summary in [SINGLES, PAIRS] {
        all.extend(["rollup", "rolling"].map(|name| rollup::<Statistics>(name, summary)));
        all.push(accessor("num_vals", summary, Integer, Statistics::count));
    }
    let single = ["sum", "average", "variance", "stddev", "skewness", "kurtosis"];
    let x = ["sum_x", "average_x", "variance_x", "stddev_x", "skewness_x", "kurtosis_x"];
    let y = ["sum_y", "average_y", "variance_y", "stddev_y", "skewness_y", "kurtosis_y"];
    all.extend(of_axis(single, SINGLES, |it| (it.sum_x, it.moments.x)));
    all.extend(of_axis(x, PAIRS, |it| (it.sum_x, it.moments.x)));
    all.extend(of_axis(y, PAIRS, |it| (it.sum_y, it.moments.y)));
    all
}

/// Declares the accessors of the numbers whose sum and powers `axis` returns.
fn of_axis(
    [sum, average, variance, stddev, skewness, kurtosis]: [&'static str; 6],
    summary: Parameter,
    axis: fn(&Statistics) -> (f64, Powers),
) -> [Function; 6] {
    let total = move |it: &Statistics| (it.count() > 0).then(|| axis(it).0);
    let moment = move |it: &Statistics, power: usize, n: f64| axis(it).1.sums[power - 2] / n;
    let deviation = move |it: &Statistics, n| moment(it, 2, n).sqrt();
    [
        accessor(sum, summary, Number, total),
        accessor(average, summary, Number, move |it: &Statistics| Some(total(it)? / it.moments.n)),
        by_method(variance, summary, move |it, n| moment(it, 2, n)),
        by_method(stddev, summary, deviation),
        by_method(skewness, summary, move |it, n| moment(it, 3, n) / deviation(it, n).powi(3)),
        by_method(kurtosis, summary, move |it, n| moment(it, 4, n) / deviation(it, n).powi(4)),
    ]
}

/// Declares an accessor that gets the count for a population, and one less for a sample.
fn by_method(
    name: &'static str,
    summary: Parameter,
    compute: impl Fn(&Statistics, f64) -> f64 + Send + Sync + 'static,
) -> Function {
    scalar(name, &[summary, METHOD], Number, move |row| {
        let it: Statistics = row.summary(0)?;
        let n = it.moments.n - row.choice(1, &[("sample samp", 1.0), ("population pop", 0.0)])?;
        Ok((n > 0.0).then(|| compute(&it, n)))
    })
}

impl Statistics {
    pub(crate) fn point(x: f64, y: f64) -> Self {
        let spread = |value: f64| if value.is_finite() { 0.0 } else { f64::NAN };
        let powers = |origin| Powers { origin, distances: 0.0, sums: [spread(origin); 3] };
        let moments = Moments { n: 1.0, x: powers(x), y: powers(y), sxy: spread(x) + spread(y) };
        Self { moments, sum_x: x, sum_y: y }
    }

    /// Returns the statistics with a number added to each `y`.
    pub(crate) fn raised(mut self, by: f64) -> Self {
        self.moments.y.origin += by;
        self.sum_y += by * self.moments.n;
        self
    }

    pub(crate) fn count(&self) -> i64 {
        self.moments.n as i64
    }

    pub(crate) fn slope(&self) -> Option<f64> {
        Some(self.moments.sxy / squares(self.moments.x)?)
    }

    pub(crate) fn intercept(&self) -> Option<f64> {
        Some((self.sum_y - self.sum_x * self.slope()?) / self.moments.n)
    }

    /// Returns where the line crosses the x axis, which a vertical line does too.
    pub(crate) fn x_intercept(&self) -> Option<f64> {
        match self.slope() {
            Some(slope) => squares(self.moments.y).and(Some(-self.intercept()? / slope)),
            None => (self.count() > 1).then(|| self.sum_x / self.moments.n),
        }
    }

    pub(crate) fn correlation(&self) -> Option<f64> {
        Some(self.moments.sxy / (squares(self.moments.x)? * squares(self.moments.y)?).sqrt())
    }

    fn determination(&self) -> Option<f64> {
        let of_x = squares(self.moments.x)?;
        Some(squares(self.moments.y).map_or(1.0, |of_y| self.moments.sxy.powi(2) / (of_x * of_y)))
    }
}

/// Returns the sum of the squared distances to the mean, unless all values are equal.
fn squares(powers: Powers) -> Option<f64> {
    Some(powers.sums[0]).filter(|sum| *sum != 0.0)
}

impl State for Statistics {
    fn merge(&mut self, other: Self) -> Result<()> {
        if other.count() > 0 {
            self.moments.join(other.moments);
            self.sum_x += other.sum_x;
            self.sum_y += other.sum_y;
        }
        Ok(())
    }
}
