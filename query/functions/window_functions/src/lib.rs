//! Window functions over sorted rows, computed a column at a time.
//!
//! DataFusion's operator makes a `ScalarValue` for each row and each bound of its frame. It stays
//! in a plan if one function of its window has no kernel here. Nothing here knows tables.
//!
//! | module        | holds                                                           |
//! |---------------|-----------------------------------------------------------------|
//! | `exec`        | the operator, which feeds batches to a kernel for each function |
//! | `kernel`      | what a kernel does, and which functions have one                |
//! | `boundaries`  | where partitions and groups of peers begin                      |
//! | `ranks`       | `row_number`, `rank`, `dense_rank`                              |
//! | `shifts`      | `lag`, `lead`                                                   |
//! | `recurrences` | `run_number`, `session_number`, `ema`                           |
//! | `medians`     | the median of a frame, and the median distance from it          |
//! | `frames`      | the rows in the frame of each row                               |
//! | `aggregates`  | what those rows add up to                                       |
//! | `calendar`    | any other function over days of a zone whose clocks change      |
//! | `by_row`      | frames with `EXCLUDE`; counts that differ from row to row       |
//! | `rank_filter` | dropping rows before the sort, if their rank must be too high   |

mod aggregates;
mod boundaries;
mod by_row;
mod calendar;
mod exec;
mod frames;
mod kernel;
mod medians;
mod rank_filter;
mod ranks;
mod recurrences;
mod shifts;

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::config::ConfigOptions;
use datafusion::physical_plan::ExecutionPlan;
use expressions::walk::Walk;

pub use by_row::{ByRow, Computes, KeyRange};
pub use calendar::move_filters;
pub use exec::SortedWindowExec;
pub use frames::WIDE_INTEGER;
pub use medians::Median;
pub use rank_filter::{RankFilterExec, with_rank_filters};
pub use recurrences::Recurrence;

type Plan = Arc<dyn ExecutionPlan>;

/// Puts the operators of this crate into a plan.
pub fn use_kernels(plan: Plan, _: &ConfigOptions) -> Result<Plan> {
    let replace = |node: Plan| match SortedWindowExec::of(&node) {
        Some(own) => Ok(Transformed::yes(Arc::new(own) as Plan)),
        None => Ok(calendar::one_by_one(&node)?.map_or(Transformed::no(node), Transformed::yes)),
    };
    with_rank_filters(plan.transform_up(replace).data()?)
}
