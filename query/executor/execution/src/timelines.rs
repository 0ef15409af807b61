//! Runs the aggregates that see across the edges of windows. See docs/internals/timelines.md.
//!
//! | module       | holds                                                           |
//! |--------------|-----------------------------------------------------------------|
//! | `exec`       | the operator that makes pieces of summaries                     |
//! | `spreader`   | its work on batches                                             |
//! | `ordered`    | the rule that lets readings be folded as a scan yields them     |
//! | `neighbours` | reading only the rows next to the range, where those are enough |

pub(crate) mod exec;
pub(crate) mod neighbours;
pub mod ordered;
mod spreader;
