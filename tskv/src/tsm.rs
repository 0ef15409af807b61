//! TSM files: immutable, sorted by (table, series, time), in row groups of one page per column.
//! Invariant: every byte is covered by a checksum, and none is trusted before it was checked.
//!
//! The crate `encodings` packs values; `footer` is the map of a file, `layers` its part about window states;
//! `value_index` finds row groups by values; `write` makes one, `read` reads it.

mod footer;
pub(crate) mod last_rows;
mod layers;
mod page_list;
mod read;
mod renumber;
pub(crate) mod stub;
mod stub_parts;
mod value_index;
mod write;

pub(crate) use encodings::{Effort, VECTOR_ROWS, vector_rows};
pub(crate) use footer::{ColumnStatistics, Ends, Extremes, RowGroup, fold_values};
pub(crate) use layers::{Layer, LayerKind, TableStates};
pub use page_list::FooterBudget;
pub(crate) use read::TsmFile;
pub(crate) use renumber::renumber;
pub use value_index::{Lookup, ValueHash};
pub(crate) use write::TsmWriter;
