//! Exponential smoothing by augurs, of values from which STL has taken their season.
//!
//! A fit cannot be cancelled, so its sizes are limited. The library's seasonal models panic, and
//! are never asked for.

use augurs_core::{Fit, Predict};
use augurs_ets::AutoETS;
use augurs_mstl::stlrs::MstlParams;
use model::sqlstate::NUMERIC_VALUE_OUT_OF_RANGE;
use values::error::{Error, Result};

/// The most steps of a history, a season or a horizon.
pub(crate) const STEPS_MAX: usize = 10_000;
/// With fewer readings, the largest model has no degree of freedom left for its interval.
pub(crate) const READINGS_MIN: usize = 8;

/// What is asked of a model.
pub(crate) struct Request {
    pub(crate) horizon: usize,
    /// In steps; 1 for none.
    pub(crate) season: usize,
    /// The probability of the interval, above 0 and below 1.
    pub(crate) level: f64,
}

/// Returns the value, the lower and the upper bound of each step; `None` if the history is too
/// short. Its values are finite.
pub(crate) fn predict(history: &[f64], request: &Request) -> Result<Option<Vec<[f64; 3]>>> {
    if history.len() < READINGS_MIN.max(2 * request.season) {
        return Ok(None);
    }
    if history.iter().all(|value| *value == history[0]) {
        return Ok(Some(vec![[history[0]; 3]; request.horizon]));
    }
    // The library squares its values, and takes those below 1e-8 for 0.
    let scale = history.iter().fold(0.0, |most, value| value.abs().max(most));
    let mut values: Vec<f64> = history.iter().map(|value| value / scale).collect();
    let cycle = remove_season(&mut values, request.season)?;
    let model = AutoETS::non_seasonal().fit(&values).map_err(failed)?;
    values::token::check()?;
    let trend = model.predict(request.horizon, request.level).map_err(failed)?;
    let bounds = trend.intervals.ok_or_else(|| failed("it has no interval"))?;
    let step = |at: usize| {
        let all = [trend.point[at], bounds.lower[at], bounds.upper[at]];
        let all = all.map(|value| (value + cycle[at % cycle.len()]) * scale);
        if all.iter().all(|value| value.is_finite()) {
            Ok(all)
        } else {
            Err(failed("it overflows"))
        }
    };
    (0..request.horizon).map(step).collect::<Result<_>>().map(Some)
}

/// Subtracts the season, and returns its last cycle. augurs' own `MSTLModel` would round to `f32`.
fn remove_season(values: &mut [f64], season: usize) -> Result<Vec<f64>> {
    if season == 1 {
        return Ok(vec![0.0]);
    }
    let parts = MstlParams::new().fit(values, &[season]).map_err(failed)?;
    let seasonal = &parts.seasonal()[0];
    values.iter_mut().zip(seasonal).for_each(|(value, part)| *value -= part);
    Ok(seasonal[values.len() - season..].to_vec())
}

fn failed(cause: impl std::fmt::Display) -> Error {
    Error::new(NUMERIC_VALUE_OUT_OF_RANGE, format!("the model of forecast failed: {cause}"))
        .hint("leave out extreme values, or shorten the horizon")
}
