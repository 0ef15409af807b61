//! Sorted runs of rows in memory, and what is done with them without any file.
//!
//! | module       | holds                                                        |
//! |--------------|--------------------------------------------------------------|
//! | `run`        | rows of one table, sorted by series and time                 |
//! | `merge`      | the one merge that flush, compaction and reading share       |
//! | `packed`     | keys and columns in few bytes, for the cache of decoded rows |
//! | `lanes`      | loops with vector instructions that are chosen at run time   |
//! | `value_test` | tests of values that are asked before other columns are read |

mod lanes;
mod merge;
mod packed;
mod run;
mod value_test;

pub use merge::{Columns, Piece, chain, merge, merge_pieces, merge_short};
pub use packed::{PackedColumn, PackedKeys, SeriesRows};
pub use run::{Place, Run, RunColumn, position_of};
pub use value_test::{Comparison, Number, ValueTest};
