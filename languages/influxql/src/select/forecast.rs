//! `holt_winters`: damped, multiplicative Holt-Winters smoothing, fitted by the Nelder-Mead method.
//!
//! The fit is sensitive to rounding and to the path of the search. So that forecasts are those of
//! InfluxDB, a run of the model clamps the weights and updates the seasonal factors of the vertex
//! that it is given, and a shrunk simplex is evaluated again only at its two worst vertices.

use super::meter::Meter;
use super::points::Point;
use crate::error::{Error, Result};
use crate::value::Value;

/// The number of windows that are fitted, and of those that are predicted.
const STEPS_MAX: usize = 1_000_000;
/// The length of a season; the fit takes time and memory in proportion to its square.
const SEASON_MAX: usize = 2_000;
const ITERATIONS_MAX: usize = 1_000;
/// The search ends when the errors at the vertices have a smaller standard deviation.
const TOLERANCE: f64 = 1e-4;
/// The search starts from each combination of these for the four weights.
const GUESSES: [f64; 2] = [0.3, 0.3 + 0.4];
/// A model is four weights (level, trend, season, damping), the first level and trend, and the seasonal factors.
const WEIGHTS: usize = 4;
const FACTORS_START: usize = 6;

/// What is predicted.
#[derive(Clone, Copy, Debug)]
pub struct Forecast {
    /// The number of windows after the last point.
    pub horizon: usize,
    /// The number of windows in a season, or 0.
    pub season: usize,
    /// Whether the fitted windows are returned too.
    pub with_fit: bool,
}

/// How a model is fitted, which differs between InfluxQL and Flux.
#[derive(Clone, Copy)]
pub struct Fitting {
    /// The first seasonal factor of a window without a value.
    pub missing_factor: f64,
    /// Takes a first model and the observed values. Returns the least error found, and its model.
    pub search: Search,
}

type Search = fn(&[f64], &[f64], &mut Meter) -> Result<(f64, Vec<f64>)>;

const FITTING: Fitting = Fitting {
    missing_factor: 0.0,
    search: |start, observed, meter| Simplex::around(start, observed, meter)?.minimize(meter),
};

impl Forecast {
    pub(super) fn apply(
        self,
        points: &[Point],
        interval: i64,
        meter: &mut Meter,
    ) -> Result<Vec<Point>> {
        let points: Vec<_> = points.iter().map(|point| (point.time, point.number())).collect();
        let (predicted, _) = self.predict(&points, interval, FITTING, meter)?;
        let known = predicted.into_iter().filter(|(_, value)| !value.is_nan());
        Ok(known.map(|(time, value)| Point::new(time, Value::Float(value))).collect())
    }

    /// Returns the predicted times and values, and the sum of the squared errors of the fit.
    pub fn predict(
        self,
        points: &[(i64, f64)],
        interval: i64,
        fitting: Fitting,
        meter: &mut Meter,
    ) -> Result<(Vec<(i64, f64)>, f64)> {
        if self.horizon > STEPS_MAX || self.season > SEASON_MAX {
            return Err(Error::Limit(format!(
                "holt_winters predicts at most {STEPS_MAX} windows, with a season of at most {SEASON_MAX}"
            )));
        }
        let observed = regular(points, interval.max(1))?;
        if observed.len() < 2 || points.len().min(observed.len()) < self.season {
            return Ok((Vec::new(), 0.0));
        }
        let size = FACTORS_START + self.season + 1;
        meter.add(
            (observed.len() + self.horizon) * Point::bytes(1) + size * size * size_of::<f64>(),
        )?;
        let (error, mut model) = self.fit(&observed, fitting, meter)?;
        let mut values = Vec::new();
        run(&mut model, observed[0], observed.len() + self.horizon, |value| values.push(value));
        let (start, skipped) = match self.with_fit {
            true => (points[0].0, 0),
            false => (points[points.len() - 1].0.saturating_add(interval), observed.len()),
        };
        let times = (0..).map(|step: i64| start.saturating_add(step.saturating_mul(interval)));
        Ok((times.zip(values.split_off(skipped)).collect(), error))
    }

    fn fit(self, observed: &[f64], fitting: Fitting, meter: &mut Meter) -> Result<(f64, Vec<f64>)> {
        let mut start = self.first_model(observed, fitting.missing_factor);
        let mut best: Option<(f64, Vec<f64>)> = None;
        for combination in 0..1_usize << WEIGHTS {
            for (place, weight) in start[..WEIGHTS].iter_mut().enumerate() {
                *weight = GUESSES[combination >> (WEIGHTS - 1 - place) & 1];
            }
            let found = (fitting.search)(&start, observed, meter)?;
            if best.as_ref().is_none_or(|(error, _)| found.0 < *error) {
                best = Some(found);
            }
        }
        Ok(best.unwrap_or((f64::INFINITY, start)))
    }

    fn first_model(self, observed: &[f64], missing_factor: f64) -> Vec<f64> {
        let known = |value: f64| if value.is_nan() { 0.0 } else { value };
        let (first_season, later) = observed.split_at(self.season);
        let length = self.season as f64;
        let (level, trend) = if self.season == 0 {
            (0.5 * observed[0], known(0.5 * (observed[1] - observed[0])))
        } else {
            let rises = first_season.iter().zip(later).map(|(before, after)| after - before);
            (
                first_season.iter().fold(0.0, |sum, value| sum + 1.0 / length * known(*value)),
                rises.fold(0.0, |sum, rise| sum + 1.0 / (length * length) * known(rise)),
            )
        };
        let factors = first_season
            .iter()
            .map(|value| if value.is_nan() { missing_factor } else { value / level });
        [0.0; WEIGHTS].into_iter().chain([level, trend]).chain(factors).collect()
    }
}

/// Returns a value for each window from the first point to the last; NaN where there is none.
fn regular(points: &[(i64, f64)], interval: i64) -> Result<Vec<f64>> {
    let nearest =
        |(time, _): &(i64, f64)| time / interval + i64::from(time % interval > interval / 2);
    let mut values = Vec::new();
    for point in points {
        match usize::try_from(nearest(point).saturating_sub(nearest(&points[0]))) {
            Ok(STEPS_MAX..) => {
                return Err(Error::Limit(format!("holt_winters fits at most {STEPS_MAX} windows")));
            }
            Ok(place) if place >= values.len() => {
                values.resize(place, f64::NAN);
                values.push(point.1);
            }
            _ => {}
        }
    }
    Ok(values)
}

/// Gives `count` values of a model, each predicted from the one before.
fn run(model: &mut [f64], first: f64, count: usize, mut give: impl FnMut(f64)) {
    model[..WEIGHTS].iter_mut().for_each(|weight| *weight = weight.clamp(0.0, 1.0));
    let (head, factors) = model.split_at_mut(FACTORS_START);
    let [alpha, beta, gamma, damping, mut level, mut trend] = *head else { return };
    let (mut value, mut total_damping, season) = (first, damping, factors.len());
    give(value);
    for step in 1..count {
        let place = (2 * step - 2).checked_rem(season);
        let (factor, ahead) =
            place.map_or((1.0, 1.0), |place| (factors[place], factors[(place + step) % season]));
        let expected = level + damping * trend;
        let next_level = alpha * (value / factor) + (1.0 - alpha) * expected;
        trend = beta * (next_level - level) + (1.0 - beta) * damping * trend;
        level = next_level;
        if let Some(place) = place {
            factors[place] = gamma * (value / expected) + (1.0 - gamma) * factor;
        }
        value = (level + total_damping * trend) * ahead;
        total_damping += power(damping, step);
        give(value);
    }
}

/// Raises to a power by squaring, which rounds the same on every machine.
fn power(mut base: f64, mut exponent: usize) -> f64 {
    let mut result = 1.0;
    while exponent > 0 {
        if exponent & 1 == 1 {
            result *= base;
        }
        (base, exponent) = (base * base, exponent >> 1);
    }
    result
}

/// Returns how far a Holt-Winters model is from the observed values. The run changes the model.
pub fn squared_error(model: &mut [f64], observed: &[f64]) -> f64 {
    let (mut sum, mut remaining) = (0.0, observed.iter());
    run(model, observed[0], observed.len(), |predicted| {
        if let Some(value) = remaining.next().filter(|value| !value.is_nan()) {
            sum += if predicted.is_nan() {
                f64::INFINITY
            } else {
                (predicted - value) * (predicted - value)
            };
        }
    });
    sum
}

struct Simplex<'a> {
    observed: &'a [f64],
    /// Models with their errors.
    vertices: Vec<(f64, Vec<f64>)>,
}

impl<'a> Simplex<'a> {
    /// Makes a regular simplex with edges of length 1.
    fn around(start: &[f64], observed: &'a [f64], meter: &mut Meter) -> Result<Self> {
        let size = start.len() as f64;
        let (root, scale) = ((size + 1.0).sqrt() - 1.0, size * std::f64::consts::SQRT_2);
        let mut simplex = Self { observed, vertices: Vec::new() };
        simplex.vertices.push(simplex.vertex(start.iter().copied()));
        for axis in 0..start.len() {
            meter.check()?;
            let shift = |place: usize| if place == axis { root + size } else { root } / scale;
            let shifted = start.iter().enumerate().map(|(place, value)| shift(place) + value);
            simplex.vertices.push(simplex.vertex(shifted));
        }
        Ok(simplex)
    }

    fn vertex(&self, model: impl Iterator<Item = f64>) -> (f64, Vec<f64>) {
        let mut model: Vec<f64> = model.collect();
        (squared_error(&mut model, self.observed), model)
    }

    fn minimize(mut self, meter: &mut Meter) -> Result<(f64, Vec<f64>)> {
        for _ in 0..ITERATIONS_MAX {
            meter.check()?;
            self.step();
            let errors = || self.vertices.iter().map(|(error, _)| error);
            let count = self.vertices.len() as f64;
            let mean = errors().sum::<f64>() / count;
            let variance: f64 =
                errors().map(|error| (error - mean) * (error - mean) / (count - 1.0)).sum();
            if variance.sqrt() < TOLERANCE {
                break;
            }
        }
        let (_, model) = self.vertices.swap_remove(self.find(0, |error, best| error < best));
        Ok((self.vertex(model.iter().copied()).0, model))
    }

    /// Returns the place of the vertex whose error beats those before it, starting with `first`.
    fn find(&self, first: usize, beats: impl Fn(f64, f64) -> bool) -> usize {
        let error = |place: usize| self.vertices[place].0;
        let places = 0..self.vertices.len();
        places.fold(
            first,
            |found, place| if beats(error(place), error(found)) { place } else { found },
        )
    }

    /// Replaces the worst vertex by one on the line through it and the centre of the others.
    fn step(&mut self) {
        let (best, worst) = (self.find(0, |a, b| a < b), self.find(0, |a, b| a > b));
        let (lowest, highest) = (self.vertices[best].0, self.vertices[worst].0);
        let second = self.find(best, |error, found| error > found && error < highest);
        let mut centre = vec![0.0; self.vertices.len() - 1];
        for (_, (_, model)) in self.vertices.iter().enumerate().filter(|(place, _)| *place != worst)
        {
            centre.iter_mut().zip(model).for_each(|(sum, value)| *sum += value);
        }
        let count = centre.len() as f64;
        centre.iter_mut().for_each(|sum| *sum /= count);
        let towards = |model: &[f64], share: f64| {
            self.vertex(
                centre.iter().zip(model).map(|(centre, value)| centre + share * (value - centre)),
            )
        };
        let reflected = towards(&self.vertices[worst].1, -1.0);
        let replacement = if reflected.0 < lowest {
            let expanded = towards(&reflected.1, 2.0);
            Some(if expanded.0 < reflected.0 { expanded } else { reflected })
        } else if reflected.0 < self.vertices[second].0 {
            Some(reflected)
        } else {
            let nearer = if reflected.0 < highest { &reflected.1 } else { &self.vertices[worst].1 };
            Some(towards(nearer, 0.5)).filter(|contracted| contracted.0 < highest)
        };
        match replacement {
            Some(vertex) => self.vertices[worst] = vertex,
            None => self.shrink(best, [worst, second]),
        }
    }

    fn shrink(&mut self, best: usize, evaluated: [usize; 2]) {
        let target = self.vertices[best].1.clone();
        for (_, model) in &mut self.vertices {
            model
                .iter_mut()
                .zip(&target)
                .for_each(|(value, target)| *value = target + (*value - target) / 2.0);
        }
        for place in evaluated {
            let (error, model) = &mut self.vertices[place];
            *error = squared_error(model, self.observed);
        }
    }
}
