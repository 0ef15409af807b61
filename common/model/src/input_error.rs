//! Why input is refused: the error of the readers in `intake`, which `values::Error` converts.

use arrow::error::ArrowError;

/// Input that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// PostgreSQL's code of five characters.
    pub sqlstate: &'static str,
    /// What is wrong, and where.
    pub message: String,
    /// The remedy.
    pub hint: Option<String>,
    /// Whether the value is valid under an option.
    pub needs_option: bool,
}

/// The result of reading input.
pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    /// Makes an error.
    pub fn new(sqlstate: &'static str, message: impl Into<String>) -> Self {
        Self { sqlstate, message: message.into(), hint: None, needs_option: false }
    }

    /// Input that does not have the announced format.
    pub fn format(message: impl Into<String>) -> Self {
        Self::new("22P04", message)
    }

    /// A NULL in a column that refuses it.
    pub fn null(column: &str) -> Self {
        Self::new(
            "23502",
            format!("null value in column \"{column}\" violates not-null constraint"),
        )
    }

    /// Names the option that decides between readings.
    pub fn needs(self, hint: &str) -> Self {
        Self { needs_option: true, ..self.hint(hint) }
    }

    /// Adds the column to the message.
    pub fn in_column(self, name: &str) -> Self {
        Self { message: format!("{}, column {name}", self.message), ..self }
    }

    /// Adds the line to the message.
    pub fn on_line(self, line: u64) -> Self {
        Self { message: format!("{}, line {line}", self.message), ..self }
    }

    /// Adds the remedy.
    #[must_use]
    pub fn hint(self, hint: impl Into<String>) -> Self {
        Self { hint: Some(hint.into()), ..self }
    }
}

impl From<ArrowError> for Error {
    fn from(error: ArrowError) -> Self {
        Self::format(error.to_string())
    }
}
