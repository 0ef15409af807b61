//! The errors of this crate. Their texts are shown to clients as they are.

use std::fmt::{self, Display, Formatter};

use crate::syntax::Position;

/// Why a script has failed, and where.
#[derive(Clone, Debug, thiserror::Error)]
pub struct Error(Box<Failure>);

/// What kind of cause an error has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The script is wrong, or uses something that is refused.
    Invalid,
    /// The script exceeds a limit.
    Limit,
    /// The caller has no more memory for the script.
    Memory,
    /// The caller stopped the script.
    Interrupted,
    /// The source or the receiver of the answer has failed.
    Source,
}

/// The result of this crate's functions.
pub type Result<T> = std::result::Result<T, Error>;

#[derive(Clone, Debug)]
struct Failure {
    kind: ErrorKind,
    message: String,
    position: Option<Position>,
}

impl Error {
    /// Makes an error that has no position yet.
    #[cold]
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self(Box::new(Failure { kind, message: message.into(), position: None }))
    }

    /// Returns the kind of the cause.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        self.0.kind
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Invalid, message)
    }

    /// Sets the position, unless a more exact one is known.
    pub(crate) fn at(mut self, position: Position) -> Self {
        self.0.position.get_or_insert(position);
        self
    }

    /// Names the call that has failed, unless a more exact position is known.
    pub(crate) fn in_call(mut self, function: &str, position: Position) -> Self {
        if self.0.position.is_none() {
            self.0.message = format!("{function}: {}", self.0.message);
        }
        self.at(position)
    }
}

impl Display for Error {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if let Some(Position { line, column }) = self.0.position {
            write!(f, "error @{line}:{column}: ")?;
        }
        f.write_str(&self.0.message)
    }
}

impl From<influxql::Error> for Error {
    fn from(error: influxql::Error) -> Self {
        let kind = match error {
            influxql::Error::Invalid(_) => ErrorKind::Invalid,
            influxql::Error::Limit(_) => ErrorKind::Limit,
            influxql::Error::Memory(_) => ErrorKind::Memory,
            influxql::Error::Interrupted => ErrorKind::Interrupted,
        };
        Self::new(kind, error.to_string())
    }
}

pub(crate) fn invalid<T>(message: impl Into<String>) -> Result<T> {
    Err(Error::invalid(message))
}

pub(crate) fn over_limit<T>(message: impl Into<String>) -> Result<T> {
    Err(Error::new(ErrorKind::Limit, message))
}
