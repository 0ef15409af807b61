//! PostgreSQL's types and signatures, and its rules for choosing among them (chapter 10 of its manual).
//!
//! | module       | holds                                                               |
//! |--------------|---------------------------------------------------------------------|
//! | `export`     | the rows of PostgreSQL 15's own catalog                             |
//! | `signatures` | its types, implicit casts, operators and functions, as tables       |
//! | `overloads`  | which operator or function a call means                             |
//! | `common`     | the common type of CASE, UNION, VALUES and arrays                   |
//! | `types`      | the type of an expression: PostgreSQL's, and how Arrow holds it     |
//! | `released`   | which types the dialect `cnosdb` tells its clients                  |
//!
//! Nothing here knows syntax or plans.

mod common;
pub mod export;
mod overloads;
mod released;
mod signatures;
mod types;

pub use common::{common_type, have_one_category};
pub use model::Dialect;
pub use overloads::{
    Resolved, Unresolved, has_function, is_built_in, resolve_function, resolve_operator,
};
pub use released::Reach;
pub use signatures::type_named;
pub use types::{ANY, BPCHAR, Detail, ENUM, RECORD, SqlType, UNKNOWN};
