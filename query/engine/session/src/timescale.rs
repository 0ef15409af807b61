//! What TimescaleDB's functions need of a session.
//!
//! | module      | holds                                              |
//! |-------------|----------------------------------------------------|
//! | `arguments` | the values of a call's arguments                   |
//! | `chunks`    | chunks that are listed; retention policies         |
//! | `drops`     | what dropping them does to rows and to the catalog |
//! | `indexes`   | a new value index for stored rows                  |
//! | `results`   | the columns of a function, and the rows of a call  |

pub mod arguments;
pub mod chunks;
pub mod drops;
pub mod indexes;
pub mod results;
