//! Writes views and stored expressions as PostgreSQL 15's catalog shows them: with the relations of
//! columns, the types of literals, implicit casts, and its parentheses and line breaks.
//!
//! | module      | holds                                                        |
//! |-------------|--------------------------------------------------------------|
//! | `catalog`   | what the deparser asks of the catalog                        |
//! | `deparser`  | the entries, and the state of one walk                       |
//! | `layout`    | text whose names and line breaks are decided at the end      |
//! | `names`     | unique names for relations and columns                       |
//! | `scope`     | the columns that each level of a query sees                  |
//! | `types`     | the choice of signatures and common types                    |
//! | `value`     | a written expression, and where it needs parentheses         |
//! | `literals`  | constants in their canonical text                            |
//! | `casts`     | written and implicit casts                                   |
//! | `expr`      | the kinds of expressions; CASE, arrays, subscripts           |
//! | `operators` | operators, and the predicates that stand for them            |
//! | `calls`     | functions, aggregates, and the calls with a syntax of theirs |
//! | `keys`      | GROUP BY, ORDER BY and windows                               |
//! | `from`      | tables, subqueries and functions in FROM                     |
//! | `joins`     | joins, and the columns that USING merges                     |
//! | `select`    | SELECT and its list                                          |
//! | `query`     | set operations, VALUES, LIMIT                                |
//! | `with`      | WITH, SEARCH and CYCLE                                       |
//!
//! Invariant: the text means what the tree means. Every function returns `None` for syntax, names or
//! types that it does not know, and the caller then shows the stored text. Patterns name all fields
//! of the syntax tree, so a new clause fails to compile.

mod calls;
mod casts;
mod catalog;
mod deparser;
mod expr;
mod from;
mod joins;
mod keys;
mod layout;
mod literals;
mod names;
mod operators;
mod query;
mod scope;
mod select;
mod types;
mod value;
mod with;

pub use catalog::{Catalog, Function, Table, TableColumn};
pub use deparser::{Place, Style, expression, view, view_types};
pub use types::is_supported;
