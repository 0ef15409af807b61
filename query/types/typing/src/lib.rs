//! PostgreSQL's signatures, and its rules for choosing among them (chapter 10 of its manual).
//!
//! | module       | holds                                                               |
//! |--------------|---------------------------------------------------------------------|
//! | `signatures` | its implicit casts, operators and functions, as tables              |
//! | `overloads`  | which operator or function a call means                             |
//! | `common`     | the common type of CASE, UNION, VALUES and arrays                   |
//!
//! Nothing here knows syntax or plans.

mod common;
mod overloads;
mod signatures;

pub use common::{common_type, have_one_category};
pub use model::Dialect;
pub use overloads::{
    Resolved, Unresolved, has_function, is_built_in, operator_of, resolve_function,
    resolve_operator,
};
pub use values::export::type_named;
pub use values::sql_type::{
    ANY, BPCHAR, Detail, ENUM, RECORD, Reach, SqlType, TypeModifier, UNKNOWN,
};
