//! Text to statements, and what can be told of a statement from its syntax tree alone.
//!
//! | module         | holds                                                                     |
//! |----------------|---------------------------------------------------------------------------|
//! | `statement`    | what can be asked for, by who answers it                                  |
//! | `parser`       | our grammar in front of DataFusion's, and the limits on statements        |
//! | `dialect`      | PostgreSQL's dialect, as we read it                                       |
//! | `locking`      | the rows that FOR UPDATE and FOR SHARE protect                            |
//! | `current_of`   | `WHERE CURRENT OF`, which the parser lacks                                |
//! | `exclusion`    | `EXCLUDE` of a window's frame, which the syntax tree has no place for     |
//! | `column_names` | the names that PostgreSQL gives to columns of a result                    |
//! | `normalize`    | queries without their constants: one plan serves all that differ in these |
//! | `shape`        | a text without its literals, which finds its prepared statement           |
//! | `value_lists`  | a long INSERT as one row of parameters, and a column of literals for each |
//! | `tree`         | a shared syntax tree, with the values that are derived from it            |
//! | `relations`    | the tables that a statement names, and what WITH hides of them            |
//! | `assignments`  | the list of SET                                                           |
//! | `ast`, `visit` | parts of syntax trees, and one walk over them for all visitors            |
//! | `position`     | where in a text the name is that an error is about                        |
//! | `marks`        | the comment that tells by which rules a stored text was written           |
//! | `dump_notes`   | the comments in which `pg_dump` says what only CnosDB understands         |
//! | `view_sources` | a stored query, with the present names of what it reads                   |
//! | `object_names` | the functions, types and sequences that a query names                     |
//! | `stored_expressions` | the checks, defaults and index keys within DDL                      |
//! | `simple_view`  | writes to a view as writes to its table                                   |
//! | `policy_queries` | the stored conditions of policies, and their renames                    |
//! | `access_marks` | how a query uses an item of FROM, which decides on its policies           |
//! | `partitions`   | reads and writes of a partition as those of its table                     |
//! | `only`         | a statement without the rows of the tables that it names after ONLY       |
//! | `timescale_functions` | the arguments and results of TimescaleDB's management functions    |
//! | `windowed`     | queries that sum up each window of time by itself                         |
//! | `fragment`     | statements put together from constant SQL and users' names and strings    |
//! | `traversal`    | SEARCH and CYCLE as plain recursive queries                               |
//! | `written`      | a query as text that is read as the same query again                      |
//!
//! Nothing here knows sessions or storage, and nothing waits.

pub mod access_marks;
pub mod assignments;
pub mod ast;
pub mod column_names;
pub mod compound;
pub mod current_of;
pub mod dialect;
pub mod dump_notes;
pub mod exclusion;
pub mod fragment;
pub mod locking;
pub mod marks;
pub mod normalize;
pub mod object_names;
pub mod only;
pub mod parser;
pub mod partitions;
pub mod policy_queries;
pub mod position;
pub mod relations;
pub mod shape;
pub mod simple_view;
pub mod statement;
pub mod stored_expressions;
pub mod timescale_functions;
pub mod traversal;
pub mod tree;
pub mod value_lists;
pub mod view_sources;
pub mod visit;
pub mod windowed;
pub mod written;
