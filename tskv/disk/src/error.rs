//! What can go wrong with a file or a log.

use std::path::{Path, PathBuf};

/// An error of a file.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The disk failed.
    #[error("{context}: {source}")]
    Io {
        /// What was being done, and to which path.
        context: String,
        /// The system's error.
        source: std::io::Error,
    },
    /// Stored bytes are not what was written.
    #[error("corrupt file {path} at byte {offset}: {reason}")]
    Corrupt {
        /// The file.
        path: PathBuf,
        /// Where in the file.
        offset: u64,
        /// What is wrong there.
        reason: String,
    },
    /// The disk is full: nothing can be appended until space is freed.
    #[error("no space left for the write-ahead log in {0}")]
    NoSpace(PathBuf),
    /// The log was stopped after an earlier failure or by its owner.
    #[error("storage is stopped: {0}")]
    Stopped(String),
}

/// The result of an operation on files.
pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    /// Returns a function that adds the operation and its path to an IO error.
    pub fn io(doing: &str, path: &Path) -> impl FnOnce(std::io::Error) -> Self {
        move |source| Self::Io { context: format!("{doing} {}", path.display()), source }
    }

    /// Reports damage at an offset of a file.
    pub fn corrupt(path: &Path, offset: u64, reason: impl ToString) -> Self {
        Self::Corrupt { path: path.to_path_buf(), offset, reason: reason.to_string() }
    }
}
