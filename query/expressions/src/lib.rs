//! The functions of SQL, and rules for expressions.
//!
//! | module      | holds                                                                      |
//! |-------------|----------------------------------------------------------------------------|
//! | `functions` | what every session can call                                                |
//! | `rules`     | logical rules that make DataFusion's expressions mean what PostgreSQL's do |
//!
//! Nothing here knows tables, sessions or storage. Types, texts of values and errors are in the crate `values`.

pub mod functions;
pub mod rules;
