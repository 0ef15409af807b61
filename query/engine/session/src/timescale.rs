//! What TimescaleDB's functions need of a session.
//!
//! | module      | holds                                              |
//! |-------------|----------------------------------------------------|
//! | `arguments` | the values of a call's arguments                   |
//! | `buckets`   | the check of a new aggregate's windows             |
//! | `chunks`    | chunks that are listed; retention policies         |
//! | `drops`     | what dropping them does to rows and to the catalog |
//! | `freshness` | the notice that an aggregate is always current     |
//! | `indexes`   | a new value index for stored rows                  |
//! | `only`      | what ONLY means before a hypertable                |

pub mod arguments;
pub mod buckets;
pub mod chunks;
pub mod drops;
pub mod freshness;
pub mod indexes;
pub mod only;
