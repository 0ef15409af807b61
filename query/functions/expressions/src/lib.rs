//! The functions of SQL, and rules for expressions.
//!
//! | module       | holds                                                                      |
//! |--------------|----------------------------------------------------------------------------|
//! | `barrier`    | the node that keeps conditions from the rows which a policy hides           |
//! | `functions`  | what every session can call                                                |
//! | `gap_fill`   | the logical node of gap filling, its windows and its bounds                |
//! | `numeric`    | functions of numerics with any number of digits                            |
//! | `overloads`  | the skeleton of functions that are declared with PostgreSQL's types        |
//! | `wide_times` | functions of times of any year, and of infinity                            |
//! | `registry`   | the properties of functions that rules read; how aggregates merge          |
//! | `rules`      | logical rules that make DataFusion's expressions mean what PostgreSQL's do |
//! | `time_operations` | what an expression does with a time, in any of its forms              |
//! | `walk`       | walks over expressions and plans, for all crates above                     |
//!
//! Nothing here knows tables, sessions or storage. Types, texts of values and errors are in the crate `values`.

pub mod barrier;
pub mod functions;
pub mod gap_fill;
pub mod numeric;
pub mod overloads;
pub mod registry;
pub mod rules;
pub mod time_operations;
pub mod walk;
pub mod wide_times;
