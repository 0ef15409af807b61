//! Requests between nodes about rows.
//!
//! - `client`: what nodes ask each other about rows
//! - `server`: what this node does for the rows of others

pub(crate) mod client;
pub(crate) mod server;
