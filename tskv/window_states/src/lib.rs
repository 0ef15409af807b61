//! The arithmetic of window states: rows are folded into states, and states into those of longer windows.
//!
//! It knows no files and no SQL.
//!
//! | module     | holds                                                  |
//! |------------|--------------------------------------------------------|
//! | `request`  | which parts of states a query wants                    |
//! | `list`     | states in columns, and which rows belong to which      |
//! | `field`    | the states of one field: folding and merging           |
//! | `numerics` | exact sums and extremes of texts that spell numbers    |
//! | `sketches` | percentiles and distinct counts in little space        |
//! | `arrays`   | states as Arrow arrays                                 |
//! | `pages`    | states as bytes                                        |
//!
//! Add a part: also touch `field`, `arrays`, `pages` and docs/formats/tsm.md.

mod arrays;
mod field;
mod list;
mod numerics;
mod pages;
mod request;
mod sketches;

pub use list::{States, Stretch};
pub use model::windows::SketchKind;
pub use numerics::NumericPart;
pub use request::{FieldLayout, StatePart, StateRequest, states_within};
pub use sketches::{Distinct, Percentiles};
