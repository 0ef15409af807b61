//! The one derivation of key ranges from filters, for all kinds of table.
//!
//! A table only reads single comparisons, as a [`constraint::TermSource`]. AND and OR are handled
//! here. Ordinary tables choose indexes and segments from the result, and series tables choose
//! times, series and row groups.
//!
//! | module       | holds                                               |
//! |--------------|-----------------------------------------------------|
//! | `value_set`  | the values of one column, as ranges of sort keys    |
//! | `constraint` | what filters say of all columns, as a union of rows |

pub mod constraint;
pub mod value_set;
