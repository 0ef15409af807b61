//! Runs users' functions, DO blocks and triggers in the session of their caller.
//!
//! | module       | holds                                                       |
//! |--------------|-------------------------------------------------------------|
//! | `program`    | the syntax tree of PL/pgSQL                                 |
//! | `parser`     | from a body to that tree                                    |
//! | `compiled`   | the bodies, triggers and types that a session has parsed    |
//! | `prepared`   | expressions and statements, bound at their first run        |
//! | `variables`  | values, and how a statement gets them as parameters         |
//! | `frame`      | one run of a body: its expressions, its SQL and its limits  |
//! | `control`    | blocks, branches, loops and RAISE                           |
//! | `cursors`    | OPEN, FETCH and CLOSE                                       |
//! | `environment` | the privileges and the settings of a body                  |
//! | `conditions` | the names of errors                                         |
//! | `invoke`     | a call, a trigger or a DO block, from arguments to result   |
//! | `define`     | CREATE FUNCTION and DROP FUNCTION                           |
//!
//! Invariant: every expression and statement goes the way of a client's, so it means the same and
//! needs the same privileges.

mod compiled;
mod conditions;
mod control;
mod cursors;
pub mod define;
mod environment;
mod frame;
mod invoke;
mod parser;
mod prepared;
mod program;
mod variables;

pub use conditions::DUPLICATE_FUNCTION;
pub use frame::{Executed, Executor};
pub use invoke::{invoke, may_end_transaction, run_block, with_stack};
