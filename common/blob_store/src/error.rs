//! What can be wrong with objects outside of the database.

use model::ErrorKind;

/// An error of a location, of what is there, or of the store that holds it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// What it comes from.
    pub cause: Cause,
    /// Names the object; no full stop.
    pub message: String,
    /// What may help.
    pub hint: Option<String>,
}

/// Shorthand of a result of a store.
pub type Result<T> = std::result::Result<T, Error>;

/// What an error comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// What was asked for makes no sense.
    Invalid,
    /// What was asked for is not there yet.
    Unsupported,
    /// There is no such object.
    NotFound,
    /// The configuration or the store does not let the caller in.
    Denied,
    /// There are too many objects, or one is too large.
    TooLarge,
    /// The store, the disk or the way there failed.
    Store,
    /// A fault of ours.
    Internal,
}

impl Error {
    pub(crate) fn new(cause: Cause, message: impl Into<String>) -> Self {
        Self { cause, message: message.into(), hint: None }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(Cause::Invalid, message)
    }

    pub(crate) fn unsupported(what: impl std::fmt::Display) -> Self {
        Self::new(Cause::Unsupported, format!("{what} is not supported"))
    }

    /// Makes the error of a place that the configuration does not name in `setting`.
    pub(crate) fn outside(url: &str, setting: &str) -> Self {
        let message = format!("\"{url}\" is outside of what this node lets its users use");
        Self::new(Cause::Denied, message).hint(format!("an administrator names it in {setting}"))
    }

    #[must_use]
    pub(crate) fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = Some(hint.into());
        self
    }

    /// Returns what a caller can do about it.
    pub fn kind(&self) -> ErrorKind {
        match self.cause {
            Cause::Invalid | Cause::Unsupported => ErrorKind::InvalidInput,
            Cause::NotFound => ErrorKind::NotFound,
            Cause::Denied => ErrorKind::Denied,
            Cause::TooLarge => ErrorKind::LimitReached,
            Cause::Store => ErrorKind::Unavailable,
            Cause::Internal => ErrorKind::Internal,
        }
    }
}

impl From<object_store::Error> for Error {
    fn from(error: object_store::Error) -> Self {
        let cause = match &error {
            object_store::Error::NotFound { .. } => Cause::NotFound,
            object_store::Error::PermissionDenied { .. }
            | object_store::Error::Unauthenticated { .. } => Cause::Denied,
            object_store::Error::InvalidPath { .. } => Cause::Invalid,
            _ => Cause::Store,
        };
        let converted = Self::new(cause, error.to_string());
        match error {
            object_store::Error::InvalidPath { .. } => converted.hint(
                "rename the object: its name may have no control character, and no part . or ..",
            ),
            _ => converted,
        }
    }
}
