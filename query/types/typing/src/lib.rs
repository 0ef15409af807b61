//! PostgreSQL's signatures, and its rules for choosing among them (chapter 10 of its manual).
//!
//! | module         | holds                                                             |
//! |----------------|-------------------------------------------------------------------|
//! | `signatures`   | its operators and functions, as tables                            |
//! | `casts`        | which casts each context allows, and their methods                |
//! | `source_types` | the type of a query's column, as the source of an assignment      |
//! | `overloads`    | which operator or function a call means                           |
//! | `common`       | the common type of CASE, UNION, VALUES and arrays                 |
//!
//! Nothing here knows syntax or plans.

mod casts;
mod common;
mod overloads;
mod signatures;
mod source_types;

pub use casts::{CastContext, CastMethod, find_cast, needs_written_cast};
pub use common::{common_type, have_one_category};
pub use overloads::{
    Resolved, Unresolved, has_function, is_built_in, operator_of, resolve_function,
    resolve_operator,
};
pub use source_types::{source_type, with_field_types};
pub use values::export::type_named;
pub use values::sql_type::{ANY, BPCHAR, Detail, ENUM, RECORD, SqlType, TypeModifier, UNKNOWN};
