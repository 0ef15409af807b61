//! The errors of this crate. Their texts are shown to clients as they are.

/// Why a statement cannot be parsed or evaluated.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The statement is wrong.
    #[error("{0}")]
    Invalid(String),
    /// The statement exceeds a limit.
    #[error("{0}")]
    Limit(String),
    /// The caller has no more memory for the statement.
    #[error("{0}")]
    Memory(String),
    /// The caller stopped the evaluation.
    #[error("query interrupted")]
    Interrupted,
}

/// The result of this crate's functions.
pub type Result<T> = std::result::Result<T, Error>;

pub(crate) fn invalid<T>(message: impl Into<String>) -> Result<T> {
    Err(Error::Invalid(message.into()))
}
