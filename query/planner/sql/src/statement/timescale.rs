//! TimescaleDB's extension, and the length of its chunks.

use model::sqlstate::INVALID_PARAMETER_VALUE;
use model::time::DAY_NS;
use values::error::{Error, Result};

/// A statement of TimescaleDB's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timescale {
    /// `CREATE EXTENSION timescaledb`.
    CreateExtension {
        /// Whether it may be there already.
        if_not_exists: bool,
    },
    /// `DROP EXTENSION timescaledb`.
    DropExtension {
        /// Whether it may be missing.
        if_exists: bool,
    },
}

impl Timescale {
    /// Returns it as SQL, for logs and listings.
    pub fn text(self) -> &'static str {
        match self {
            Self::CreateExtension { .. } => "CREATE EXTENSION timescaledb",
            Self::DropExtension { .. } => "DROP EXTENSION timescaledb",
        }
    }
}

/// Reads the length of a chunk: an interval, whose months have 30 days, or a number of microseconds.
///
/// # Errors
/// 22023 for anything else, and for less than a second.
pub fn chunk_length(text: &str) -> Result<i64> {
    let of_interval = |(months, days, ns): (i32, i32, i64)| {
        (i64::from(months) * 30 + i64::from(days)).checked_mul(DAY_NS)?.checked_add(ns)
    };
    let length = match text.trim().parse::<i64>() {
        Ok(microseconds) => microseconds.checked_mul(1_000),
        Err(_) => values::interval::parse(text).and_then(of_interval),
    };
    length.filter(|ns| *ns >= model::time::SECOND_NS).ok_or_else(|| {
        Error::new(INVALID_PARAMETER_VALUE, format!("invalid interval \"{text}\""))
            .hint("give an interval of at least a second, such as INTERVAL '1 day'")
    })
}
