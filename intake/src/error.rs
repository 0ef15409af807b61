//! Why input is refused.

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
}

/// The result of reading input.
pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    pub(crate) fn new(sqlstate: &'static str, message: impl Into<String>) -> Self {
        Self { sqlstate, message: message.into(), hint: None }
    }

    pub(crate) fn hint(self, hint: impl Into<String>) -> Self {
        Self { hint: Some(hint.into()), ..self }
    }
}
