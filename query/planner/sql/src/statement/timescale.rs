//! TimescaleDB's extension, and its functions that are statements here, because they have effects.

use datafusion::sql::sqlparser::ast;
use model::sqlstate::INVALID_PARAMETER_VALUE;
use model::time::DAY_NS;
use values::error::{Error, Result};

/// A statement of TimescaleDB's.
#[derive(Clone, Debug, PartialEq, Eq)]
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
    /// A call of one of its functions.
    Call(Call),
}

/// A call, alone in the select list or in FROM, or after CALL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// The name of the function.
    pub name: &'static str,
    /// What it does.
    pub function: Function,
    /// The arguments that were given, by their names. The table is always `relation`.
    pub arguments: Vec<(&'static str, ast::Expr)>,
    /// What becomes of its rows.
    pub result: CallResult,
}

/// What a statement does with the rows of a function.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallResult {
    /// They are a column of this name; several columns are a record.
    Column(String),
    /// This query reads them in the place of its only item of FROM.
    Query(Box<ast::Query>),
    /// They are dropped, as by CALL.
    Nothing,
}

/// What a function does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Function {
    /// `create_hypertable` with the name of a column.
    CreateHypertable,
    /// `create_hypertable` with `by_range`.
    CreateByRange,
    /// Sets the length of chunks.
    SetChunkInterval,
    /// Names the function that tells the present of an integer time.
    SetIntegerNow,
    /// Lists chunks.
    ShowChunks,
    /// Deletes the rows of chunks.
    DropChunks,
    /// Adds the policy that drops old chunks.
    AddRetention,
    /// Removes it.
    RemoveRetention,
    /// Counts rows.
    RowCount,
    /// Tells the bytes of a table and its parts.
    DetailedSize,
    /// Would add a job that nothing needs here. It returns the job's id.
    AddNeedlessJob,
    /// Would remove such a job.
    RemoveNeedlessJob,
    /// Would divide or index chunks by another column. It returns an id, and that it has done nothing.
    NeedlessColumn,
}

impl Timescale {
    /// Returns whether it changes nothing.
    pub fn only_reads(&self) -> bool {
        use Function::{DetailedSize, RowCount, ShowChunks};
        matches!(self, Self::Call(Call { function: ShowChunks | RowCount | DetailedSize, .. }))
    }

    /// Returns it as SQL, for logs and listings.
    pub fn text(&self) -> String {
        match self {
            Self::CreateExtension { .. } => "CREATE EXTENSION timescaledb".to_owned(),
            Self::DropExtension { .. } => "DROP EXTENSION timescaledb".to_owned(),
            Self::Call(call) => {
                let arguments =
                    call.arguments.iter().map(|(name, value)| format!("{name} => {value}"));
                format!("SELECT {}({})", call.name, arguments.collect::<Vec<_>>().join(", "))
            }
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

/// The argument of a call that is made for each row of a listing: the subquery of those rows.
pub const EACH_ROW: &str = "each row";
