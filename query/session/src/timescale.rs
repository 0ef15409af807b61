//! What TimescaleDB's functions need of a session.
//!
//! | module      | holds                                              |
//! |-------------|----------------------------------------------------|
//! | `arguments` | the values of a call's arguments                   |
//! | `chunks`    | chunks that are listed and dropped; retention      |
//! | `results`   | the columns of a function, and the rows of a call  |

pub mod arguments;
pub mod chunks;
pub mod results;
