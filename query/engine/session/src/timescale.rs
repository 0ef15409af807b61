//! What TimescaleDB's functions need of a session.
//!
//! | module      | holds                                              |
//! |-------------|----------------------------------------------------|
//! | `aggregates` | materialized views that outlive chunks            |
//! | `arguments` | the values of a call's arguments                   |
//! | `chunks`    | chunks that are listed; retention policies         |
//! | `drops`     | what dropping them does to rows and to the catalog |
//! | `indexes`   | a new value index for stored rows                  |
//! | `late_rows` | new rows that a view with sealed states leaves out |
//! | `results`   | the columns of a function, and the rows of a call  |

pub mod aggregates;
pub mod arguments;
pub mod chunks;
pub mod drops;
pub mod indexes;
pub(crate) mod late_rows;
pub mod results;
