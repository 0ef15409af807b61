//! Why a query fails. The texts are those of Prometheus, where it has one.

/// The result of parsing or evaluating.
pub type Result<T> = std::result::Result<T, Error>;

/// Why a query fails.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The text or the steps are invalid.
    #[error("{0}")]
    Invalid(String),
    /// The data does not fit the expression.
    #[error("{0}")]
    Execution(String),
    /// The query needs more steps or values than are allowed.
    #[error("{0}")]
    Limit(String),
    /// The query was cancelled, or its source or its memory failed. The caller knows which.
    #[error("query was canceled in expression evaluation")]
    Stopped,
}

impl Error {
    /// Makes a parse error at a byte offset of the text.
    pub(crate) fn parse(text: &str, offset: usize, message: impl std::fmt::Display) -> Self {
        Self::Invalid(format!("{}: parse error: {message}", position(text, offset)))
    }
}

/// Returns `line:column` of a byte offset.
pub(crate) fn position(text: &str, offset: usize) -> String {
    let before = &text.as_bytes()[..offset.min(text.len())];
    let lines = before.split(|byte| *byte == b'\n');
    let (line, last) = lines.enumerate().last().unwrap_or_default();
    format!("{}:{}", line + 1, last.len() + 1)
}
