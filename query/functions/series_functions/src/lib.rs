//! The aggregates of time series, and the functions that read their results.
//!
//! | module            | holds                                                                    |
//! |-------------------|--------------------------------------------------------------------------|
//! | `accessors`       | the skeleton of functions that read the struct another function made     |
//! | `candlestick`     | `candlestick_agg` and what is read of it                                 |
//! | `counters`        | `increase`, `rate`, `irate`, `delta`, `gauge_agg` and what is read of it |
//! | `downsample`      | `asap_smooth`, `lttb`                                                    |
//! | `histogram`       | `histogram_quantile`                                                     |
//! | `quality`         | `completeness`, `consistency`, `timeliness`, `validity`                  |
//! | `repair`          | `timestamp_repair`, `value_fill`, `value_repair`                         |
//! | `selectors`       | `mode`, `sample`                                                         |
//! | `states`          | `state_agg`, `compact_state_agg`, `duration_in`, `state_at`              |
//! | `statistics`      | `stats_agg` and what is read of it                                       |
//! | `time_ordered`    | the skeleton of aggregates that look at rows in order of time            |
//! | `value_counts`    | `histogram`                                                              |
//!
//! A new function also needs a line in docs/sql/functions.md and a case in sqllogictest/cases.

mod accessors;
mod candlestick;
mod counters;
mod downsample;
mod histogram;
mod quality;
mod repair;
mod selectors;
mod states;
mod statistics;
mod time_ordered;
mod value_counts;

use std::sync::Arc;

use datafusion::logical_expr::{AggregateUDF, ScalarUDF};
use expressions::registry;

pub use candlestick::{Price, Prices};
pub use downsample::{kurtosis, lttb, moving_average, roughness};
pub use statistics::{Moments, Powers};
pub use time_ordered::{Pairs, key_number, number_key};

/// Returns the functions that read the results of the aggregates.
pub fn scalars() -> Vec<Arc<ScalarUDF>> {
    let mut all = Vec::new();
    all.extend(counters::accessors());
    all.extend(states::accessors());
    all.extend(candlestick::accessors());
    all.extend(statistics::accessors());
    all
}

/// Returns the aggregates.
pub fn aggregates() -> Vec<Arc<AggregateUDF>> {
    let ordered = counters::AGGREGATES
        .iter()
        .chain(&states::AGGREGATES)
        .chain(&downsample::AGGREGATES)
        .chain(&quality::AGGREGATES)
        .chain(&repair::AGGREGATES)
        .chain(&histogram::AGGREGATES);
    let others = [
        candlestick::aggregate(),
        statistics::aggregate(),
        selectors::mode(),
        selectors::sample(),
        value_counts::aggregate(),
    ];
    let all = ordered.map(time_ordered::aggregate).map(Arc::unwrap_or_clone).chain(others);
    // A declared aggregate obeys DISTINCT.
    let declared = |function: AggregateUDF| {
        let properties = registry::aggregate(&function);
        Arc::new(registry::declare(function, properties))
    };
    all.map(declared).collect()
}
