//! Text to statements, and passes over the syntax tree that turn PostgreSQL's and time-series spellings into what DataFusion plans.
//!
//! | module         | holds                                                                     |
//! |----------------|---------------------------------------------------------------------------|
//! | `statement`    | what can be asked for, by who answers it                                  |
//! | `parser`       | our grammar in front of DataFusion's, and the limits on statements        |
//! | `dialect`      | PostgreSQL's dialect, as we read it                                       |
//! | `parameters`   | the types of parameters, declared or by where they stand                  |
//! | `refused`      | what the planner would take for something else                            |
//! | `locking`      | the rows that FOR UPDATE and FOR SHARE protect                            |
//! | `rewriting`    | the passes over a query, in their order                                   |
//! | `scope`, `resolve` | the columns that a query can see, and the rewrites that need them     |
//! | `grouped_keys` | the columns that GROUP BY of a primary key makes selectable               |
//! | `time_bounds`  | where a parameter may be `infinity`                                       |
//! | `desugar`      | spellings that stand for other SQL                                        |
//! | `column_names` | the names that PostgreSQL gives to columns of a result                    |
//! | `integer_columns` | the columns of a result that clients get in 32 bits                    |
//! | `nesting`      | how deep a statement may be                                               |
//! | `normalize`    | queries without their constants: one plan serves all that differ in these |
//! | `relations`    | the tables that a statement names, and what WITH hides of them            |
//! | `ast`, `visit` | parts of syntax trees, and one walk over them for all visitors            |
//! | `position`     | where in a text the name is that an error is about                        |
//! | `pg_types`     | SQL types that DataFusion does not know                                   |
//! | `fragment`     | statements put together from constant SQL and users' names and strings    |
//! | `written`      | a query as text that is read as the same query again                      |
//!
//! Nothing here knows sessions or storage, and nothing waits.

pub mod ast;
pub mod column_names;
pub mod desugar;
pub mod dialect;
pub mod enum_casts;
pub mod fragment;
mod grouped_keys;
pub mod integer_columns;
pub mod locking;
pub mod nesting;
pub mod normalize;
pub mod parameters;
pub mod parser;
pub mod pg_types;
pub mod position;
pub mod refused;
pub mod relations;
mod resolve;
pub mod rewriting;
pub mod scope;
pub mod statement;
pub mod time_bounds;
pub mod visit;
pub mod written;
