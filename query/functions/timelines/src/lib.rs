//! Aggregates of readings that see across the edges of windows. See docs/internals/timelines.md.
//!
//! An aggregation folds the readings of each series and window into *runs*. Then each series' runs
//! are joined, and the *step* between two of them is shared among the windows that it crosses.
//! Nothing here knows tables or the text of SQL.
//!
//! | module      | holds                                                      |
//! |-------------|------------------------------------------------------------|
//! | `curve`     | the value of a series between two readings                 |
//! | `run`       | consecutive readings, folded by a rule                     |
//! | `steps`     | resets, exchanges and other steps that end a run           |
//! | `track`     | the readings and runs of one series in one group           |
//! | `summary`   | the tracks of a group as bytes                             |
//! | `options`   | the constant arguments of the aggregate                    |
//! | `aggregate` | the aggregate that makes summaries                         |
//! | `calendar`  | the times at which the windows of a query end              |
//! | `detours`   | the readings that a counter with a largest rate skips      |
//! | `events`    | resets, exchanges and skipped readings, as a column        |
//! | `doubts`    | the signs that a total without a largest rate is wrong     |
//! | `pieces`    | the runs of a series, joined and cut at those times        |
//! | `node`      | the logical node that makes pieces of summaries            |
//! | `scalars`   | the functions for the bounds of periods, and for durations |

pub mod aggregate;
pub mod calendar;
pub mod curve;
pub mod detours;
pub mod doubts;
pub mod events;
pub mod node;
pub mod options;
pub mod pieces;
pub mod run;
pub mod scalars;
pub mod steps;
pub mod summary;
mod track;

pub use aggregate::aggregates;
