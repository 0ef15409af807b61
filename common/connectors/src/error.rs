//! The errors of connectors. No message holds a password or a token.

use model::sqlstate;

/// The result of a connector.
pub type Result<T> = std::result::Result<T, Error>;

/// What went wrong, with its SQLSTATE.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    pub sqlstate: &'static str,
    pub message: String,
}

impl Error {
    /// Makes an error of any kind.
    pub fn new(sqlstate: &'static str, message: impl ToString) -> Self {
        Self { sqlstate, message: message.to_string() }
    }

    /// The other system cannot be reached, or cannot serve now.
    pub fn unavailable(message: impl ToString) -> Self {
        Self::new(sqlstate::CONNECTION_FAILURE, message)
    }

    /// It refuses the login, or the access.
    pub fn denied(message: impl ToString) -> Self {
        Self::new(sqlstate::INVALID_AUTHORIZATION_SPECIFICATION, message)
    }

    /// A setting or an option is wrong.
    pub fn invalid(message: impl ToString) -> Self {
        Self::new(sqlstate::INVALID_PARAMETER_VALUE, message)
    }

    /// It has sent something that its protocol does not allow.
    pub fn protocol(message: impl ToString) -> Self {
        Self::new(sqlstate::PROTOCOL_VIOLATION, message)
    }
}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Self {
        Self::unavailable(format!("the connection is lost: {error}"))
    }
}
