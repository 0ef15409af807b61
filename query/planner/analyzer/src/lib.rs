//! Turns the syntax tree of a query into a fully typed plan, by PostgreSQL's rules for names and types.
//!
//! | module       | holds                                                                        |
//! |--------------|------------------------------------------------------------------------------|
//! | `catalog`    | what the analyzer asks of a session                                          |
//! | `analyzer`   | the state of one analysis, and its limits                                    |
//! | `typed`      | an expression with its type                                                  |
//! | `scope`      | the relations and columns that each level of a query sees                    |
//! | `parameters` | `$1`: its value, or the type that its place gives it                         |
//! | `expr`       | literals, columns, casts, operators, arrays, rows, subqueries                |
//! | `calls`      | functions, aggregates and window functions                                   |
//! | `from`       | tables, views, their policies, functions in FROM, joins                      |
//! | `query`      | SELECT and its clauses, VALUES, WITH, set operations                         |
//! | `output`     | the columns of the answer; EXPLAIN                                           |
//! | `templates`  | expressions and queries that are defined in SQL                              |
//! | `upgrade`    | stored texts of old releases, rewritten before they are analyzed             |
//! | `errors`     | errors that several modules raise, and their positions                       |
//!
//! Every field of the syntax tree is used or refused: patterns name all fields, so a new one fails to compile. Each
//! cast is written out, and no later rule changes a type. Nothing here waits or reads rows.

mod analyzer;
mod calls;
mod catalog;
mod errors;
mod expr;
mod from;
mod output;
mod parameters;
mod query;
mod scope;
mod templates;
mod typed;
mod upgrade;

pub use self::upgrade::{OldQuery, Upgraded, upgrade_query};
pub use ::geography::SCHEMA as EXTENSION_SCHEMA;
pub use ::upgrade::OldRules;
pub use ::upgrade::early_views::restore_replacements;
pub use calls::analytics::has_function as is_analytic;
pub use calls::geography::{extension_functions, has_function as is_extension_function};
pub use calls::routines::yields_to_users;
pub use calls::sets::returns_set;
pub use catalog::{
    Callable, Catalog, Mention, PivotValues, PlannedView, Relation, Resolved, Restricted,
    RowFilter, TimeSteps, Usage, View,
};
pub use output::{Analyzed, Reading, analyze, literal_value};
pub use parameters::casts::{cast_parameters, cast_selected, with_types, without_decimals};
pub use parameters::places::{Demand, Place, Places, declared_or_demanded};
pub use parameters::survey::survey;
pub use parameters::{Input, Parameter, Parameters, SlotCheck};
pub use typing::is_built_in;
