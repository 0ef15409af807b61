//! COPY INTO from and to the files of InfluxDB. The crate `intake` decodes them.
//!
//! | module   | holds                                                              |
//! |----------|--------------------------------------------------------------------|
//! | `import` | a data directory, a backup or files of line protocol to a database |
//! | `export` | a table or a database to a file of line protocol                   |

mod export;
mod import;

pub use export::export;
pub use import::{Define, import};
