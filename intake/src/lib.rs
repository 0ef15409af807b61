//! Files and streams as people bring them.

pub mod bytes;
pub mod encoding;
mod error;

pub use error::{Error, Result};
