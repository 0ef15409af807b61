//! InfluxQL without a server: the parser, and SELECT over points in memory.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "tests stop where they do not get what they want"
)]

mod select;
mod store;
mod suite;
mod syntax;
