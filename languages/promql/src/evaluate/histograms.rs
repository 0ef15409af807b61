//! Quantiles and fractions of classic histograms: series of cumulative counts whose label `le` is an upper bound.

use crate::error::Result;
use crate::evaluate::Evaluator;
use crate::functions::{Date, Kind};
use crate::labels::{Labels, NAME, quoted};
use crate::numbers::{general, nan_last, quantile_out_of_range};
use crate::series::{Series, grouped, is_present, merge_equal};
use crate::steps::Steps;
use crate::syntax::Expr;

const BOUND: &str = "le";
/// Counts that differ by less than this share differ only by rounding.
const TOLERANCE: f64 = 1e-12;

/// The labels of a histogram without `le`, and its series by ascending bound.
type Histogram = (Labels, Vec<(f64, Series)>);

#[derive(Clone, Copy)]
struct Bucket {
    bound: f64,
    count: f64,
}

/// Where counts had to be raised because they fell from one bucket to the next.
struct Repairs {
    bounds: (f64, f64),
    times_ms: (i64, i64),
    difference_max: f64,
    count: usize,
}

impl Evaluator<'_> {
    pub(super) fn histogram(
        &mut self,
        kind: Kind,
        arguments: &[Expr],
        steps: Steps,
    ) -> Result<Vec<Series>> {
        let (operand, scalars, label) = match kind {
            Kind::HistogramQuantiles => {
                let label = self.label_argument(&arguments[1], "invalid label name")?;
                (&arguments[0], &arguments[2..], Some(label))
            }
            _ => (&arguments[arguments.len() - 1], &arguments[..arguments.len() - 1], None),
        };
        let rows = scalars.iter().map(|scalar| self.scalar(scalar, steps));
        let rows = rows.collect::<Result<Vec<_>>>()?;
        let histograms = self.histograms(operand, steps)?;
        let mut result = Vec::new();
        if matches!(kind, Kind::HistogramFraction) {
            for histogram in &histograms {
                result.push(self.each_step(histogram, |step, buckets| {
                    fraction(rows[0][step], rows[1][step], buckets)
                })?);
            }
            return Ok(result);
        }
        for (scalar, row) in scalars.iter().zip(&rows) {
            self.check_quantile(scalar, row);
            let mut repairs = None;
            for histogram in &histograms {
                let series = self.each_step(histogram, |step, buckets| {
                    quantile_out_of_range(row[step]).unwrap_or_else(|| {
                        make_monotonic(buckets, steps.time_ms(step), &mut repairs);
                        quantile(row[step], buckets)
                    })
                })?;
                match label {
                    Some(label) => self.label_by_quantile(&series, (label, row), &mut result)?,
                    None => result.push(series),
                }
            }
            if let Some(repairs) = repairs {
                self.inform(operand, &repairs.message());
            }
        }
        if label.is_some() { merge_equal(result) } else { Ok(result) }
    }

    fn histograms(&mut self, operand: &Expr, steps: Steps) -> Result<Vec<Histogram>> {
        let mut buckets = Vec::new();
        for series in self.vector(operand, steps)? {
            let (written, name) = (series.labels.get(BOUND), series.labels.get(NAME));
            if let Ok(bound) = written.parse::<f64>() {
                buckets.push((bound, series));
                continue;
            }
            let mut message = format!(
                "bucket label \"{BOUND}\" is missing or has a malformed value of {}",
                quoted(written)
            );
            if !name.is_empty() {
                message += &format!(" for metric name {}", quoted(name));
            }
            self.warn(operand, &message);
        }
        let mut all = grouped(buckets, |(_, series)| series.labels.filtered(|name| name != BOUND));
        all.iter_mut()
            .for_each(|(_, buckets)| buckets.sort_by(|one, other| nan_last(one.0, other.0)));
        Ok(all)
    }

    /// Computes a value for each step that has buckets. It is NaN unless the last bound is infinite.
    fn each_step(
        &self,
        (labels, members): &Histogram,
        mut function: impl FnMut(usize, &mut [Bucket]) -> f64,
    ) -> Result<Series> {
        let mut values = self.budget.row(members[0].1.values.len())?;
        let mut buckets: Vec<Bucket> = Vec::new();
        for (step, value) in values.iter_mut().enumerate() {
            buckets.clear();
            for (bound, series) in members {
                let count = series.values[step];
                match buckets.last_mut() {
                    _ if !is_present(count) => {}
                    // Such as `1` and `1.0`.
                    Some(last) if last.bound == *bound => last.count += count,
                    _ => buckets.push(Bucket { bound: *bound, count }),
                }
            }
            match buckets.last() {
                Some(last) if last.bound == f64::INFINITY => *value = function(step, &mut buckets),
                Some(_) => *value = f64::NAN,
                None => {}
            }
        }
        Ok(Series { labels: labels.clone(), values, drops_name: true })
    }

    /// Adds a series for each run of steps with the same quantile, which becomes a label.
    fn label_by_quantile(
        &self,
        series: &Series,
        (label, row): (&str, &[f64]),
        result: &mut Vec<Series>,
    ) -> Result<()> {
        let mut start = 0;
        for run in row.chunk_by(|one, next| one.to_bits() == next.to_bits()) {
            let (mut labels, mut values) = (series.labels.clone(), self.budget.row(row.len())?);
            let text = general(run[0] + 0.0);
            let is_integer = run[0].is_finite() && !text.contains(['.', 'e']);
            labels.set(label, &if is_integer { text + ".0" } else { text });
            let steps = start..start + run.len();
            values[steps.clone()].copy_from_slice(&series.values[steps]);
            result.push(Series { labels, values, drops_name: true });
            start += run.len();
        }
        Ok(())
    }
}

impl Repairs {
    fn message(&self) -> String {
        let [first, last] =
            [self.times_ms.0, self.times_ms.1].map(|ms| Date::of(ms.div_euclid(1_000)));
        let rounded = format!("{:.1e}", self.difference_max).parse().unwrap_or(f64::NAN);
        let [low, high, difference] = [self.bounds.0, self.bounds.1, rounded].map(general);
        format!(
            "input to histogram_quantile needed to be fixed for monotonicity (see \
             https://prometheus.io/docs/prometheus/latest/querying/functions/#histogram_quantile), \
             from buckets {low} to {high}, with a max diff of {difference}, over {} samples from \
             {first} to {last}",
            self.count
        )
    }
}

/// Raises each count that is below the one before it, and levels those that differ only by rounding.
fn make_monotonic(buckets: &mut [Bucket], time_ms: i64, repairs: &mut Option<Repairs>) {
    let (mut highest, mut is_counted) = (buckets[0].count, false);
    for Bucket { bound, count } in &mut buckets[1..] {
        let difference = highest - *count;
        if difference.abs() < TOLERANCE * (highest.abs() + count.abs()) {
            *count = highest;
        } else if difference > 0.0 {
            let (bounds, times_ms) = ((*bound, *bound), (time_ms, time_ms));
            let all =
                repairs.get_or_insert(Repairs { bounds, times_ms, difference_max: 0.0, count: 0 });
            all.bounds = (all.bounds.0.min(*bound), all.bounds.1.max(*bound));
            all.times_ms = (all.times_ms.0.min(time_ms), all.times_ms.1.max(time_ms));
            all.difference_max = all.difference_max.max(difference);
            all.count += usize::from(!std::mem::replace(&mut is_counted, true));
            *count = highest;
        }
        highest = *count;
    }
}

/// Interpolates a quantile within its bucket. The first bucket begins at zero if its bound is positive.
fn quantile(quantile: f64, buckets: &[Bucket]) -> f64 {
    let [finite @ .., Bucket { count: total, .. }] = buckets else { return f64::NAN };
    let Some(highest) = finite.last().filter(|_| *total != 0.0) else { return f64::NAN };
    let rank = quantile * total;
    let Some(at) = finite.iter().position(|bucket| bucket.count >= rank) else {
        return highest.bound;
    };
    let bucket = finite[at];
    let below = match at.checked_sub(1) {
        Some(before) => finite[before],
        None if bucket.bound <= 0.0 => return bucket.bound,
        None => Bucket { bound: 0.0, count: 0.0 },
    };
    below.bound
        + (bucket.bound - below.bound) * ((rank - below.count) / (bucket.count - below.count))
}

/// Estimates the share of the observations between two values.
fn fraction(lower: f64, upper: f64, buckets: &[Bucket]) -> f64 {
    let total = buckets[buckets.len() - 1].count;
    if total == 0.0 || lower.is_nan() || upper.is_nan() {
        return f64::NAN;
    }
    if lower >= upper {
        return 0.0;
    }
    let observed_up_to = |value: f64| {
        let floor = if buckets[0].bound > 0.0 { 0.0 } else { f64::NEG_INFINITY };
        let mut below = Bucket { bound: floor, count: 0.0 };
        for bucket in buckets {
            if value <= below.bound {
                return below.count;
            } else if value < bucket.bound && below.bound == f64::NEG_INFINITY {
                return bucket.count;
            } else if value < bucket.bound {
                let (height, width) = (bucket.count - below.count, bucket.bound - below.bound);
                return below.count + height * (value - below.bound) / width;
            }
            below = *bucket;
        }
        total
    };
    let [low, high] =
        [lower, upper].map(observed_up_to).map(|it| if it > total { total } else { it });
    (high - low) / total
}
