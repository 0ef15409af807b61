//! The stable functions of TimescaleDB's Toolkit. An aggregate makes a *summary*, `rollup` merges
//! summaries, and an *accessor* reads one. The analyzer chooses among the [`overloads`] of a name.
//!
//! | module         | holds                                                          |
//! |----------------|----------------------------------------------------------------|
//! | `function`     | how a function is declared                                     |
//! | `cells`        | arguments and results, from and to Arrow                       |
//! | `encoding`     | summaries and partial states as bytes                          |
//! | `aggregate`    | the skeleton of all aggregates                                 |
//! | `scalar`       | the skeleton of all other functions                            |
//! | `calendar`     | `days_in_month`, `month_normalize`, `to_epoch`                 |
//! | `candlesticks` | `candlestick_agg`                                              |
//! | `counters`     | `counter_agg`, `gauge_agg`                                     |
//! | `extremes`     | `max_n`, `min_n`, `max_n_by`, `min_n_by`                       |
//! | `frequencies`  | `mcv_agg`                                                      |
//! | `heartbeats`   | `heartbeat_agg`                                                |
//! | `hyperloglog`  | `hyperloglog`, `approx_count_distinct`                         |
//! | `percentiles`  | `percentile_agg`, `uddsketch`, `tdigest`                       |
//! | `states`       | `state_agg`                                                    |
//! | `statistics`   | `stats_agg`                                                    |
//! | `time_weight`  | `time_weight`                                                  |
//! | `timevectors`  | `timevector`, `lttb`, `asap_smooth`                            |
//!
//! A new function also needs a line in docs/sql/toolkit.md, and a new summary one in
//! docs/formats/summaries.md.

mod aggregate;
mod calendar;
mod candlesticks;
mod cells;
mod counters;
mod encoding;
mod extremes;
mod frequencies;
mod function;
mod heartbeats;
mod hyperloglog;
mod percentiles;
mod scalar;
mod states;
mod statistics;
mod time_weight;
mod timevectors;

use std::sync::LazyLock;

pub use aggregate::{aggregates, is_registered_aggregate};
pub use function::{Function, Implementation, Type, summary_kind};
pub use scalar::{SCALAR, scalars};

/// All functions, sorted by name.
static FUNCTIONS: LazyLock<Vec<Function>> = LazyLock::new(|| {
    let families = [
        calendar::functions(),
        candlesticks::functions(),
        counters::functions(),
        extremes::functions(),
        frequencies::functions(),
        heartbeats::functions(),
        hyperloglog::functions(),
        percentiles::functions(),
        states::functions(),
        statistics::functions(),
        time_weight::functions(),
        timevectors::functions(),
    ];
    let mut all: Vec<_> = families.into_iter().flatten().collect();
    all.sort_by_key(|function| function.name);
    all
});

/// Returns the functions of a name. A call means the first one that takes its arguments.
pub fn overloads(name: &str) -> &'static [Function] {
    let from = &FUNCTIONS[FUNCTIONS.partition_point(|function| function.name < name)..];
    &from[..from.partition_point(|function| function.name == name)]
}
