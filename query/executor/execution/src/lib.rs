//! How plans read tskv and work on time series: the scan, operators, physical rules, and stages on other nodes.
//!
//! | module                 | holds                                                         |
//! |------------------------|---------------------------------------------------------------|
//! | `table`                | a table of rows in tskv, and what of a filter storage answers |
//! | `key_ranges`           | the values that filters leave to the columns of any table     |
//! | `demand`               | the rows of any table that can affect a result                |
//! | `scan`                 | the leaf of every plan                                        |
//! | `stages`               | parts of plans that the nodes do which read                   |
//! | `rules`                | physical rules, ours and those in the place of DataFusion's   |
//! | `run_aggregate`        | groups that lie together, aggregated without a table of them  |
//! | `statistics_aggregate` | groups that statistics of files answer                        |
//! | `window_states`        | groups by windows of time that stored states answer           |
//! | `gap_fill`             | rows for windows in which there was none                      |
//! | `timelines`            | aggregates that see across the edges of windows               |
//! | `time_series`          | `generate_series` of timestamps in FROM                       |
//! | `append`               | the branches of UNION ALL, one after another                  |
//! | `apply`                | subqueries that run for each outer row                        |
//! | `range_join`           | joins of a value with the ranges that hold it                 |
//! | `loop_join`            | joins by nested loops, which hold the side that fits          |
//! | `asof_join`            | joins by the nearest time                                     |
//! | `first_rows`           | DISTINCT ON of the newest rows                                |
//! | `widening`             | the first rows of an order, from growing parts of a scan      |
//! | `lazy_conditions`      | AND and OR that keep rows from a term which would fail        |
//! | `barrier`              | what keeps filters from the rows that a policy hides          |
//! | `opaque_terms`         | terms of filters that the physical planner must not look into |
//! | `unordered_frames`     | the order of rows for a ROWS frame that names none            |
//! | `extension_planner`    | physical nodes of our own logical ones                        |
//! | `plan_nodes`           | what our nodes of plans share                                 |
//! | `async_methods`        | async methods of traits, in a form that compiles quickly      |
//! | `plan_template`        | plans whose constants are put in later                        |
//! | `coalesce`             | rows in fewer batches                                         |
//! | `cancellation`         | what lets a query be stopped amid its work                    |
//! | `storage_error`        | errors of the cluster, as PostgreSQL reports them             |
//!
//! Nothing here knows sessions, statements or the text of SQL.

mod append;
pub mod apply;
pub mod asof_join;
mod async_methods;
pub mod barrier;
pub mod cancellation;
pub mod coalesce;
pub mod demand;
pub mod extension_planner;
pub mod first_rows;
pub mod gap_fill;
pub mod key_ranges;
pub mod lazy_conditions;
pub mod loop_join;
mod opaque_terms;
pub mod plan_nodes;
pub mod plan_template;
pub mod range_join;
pub mod rules;
pub mod run_aggregate;
pub mod scan;
pub mod stages;
pub mod statistics_aggregate;
pub mod storage_error;
pub mod table;
pub mod time_series;
pub mod timelines;
mod unordered_frames;
pub mod widening;
pub mod window_states;
