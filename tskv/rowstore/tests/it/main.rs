//! The map against a `BTreeMap`, and its files and commands under damage.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::too_many_lines,
    reason = "tests say what they want, and stop where they do not get it"
)]

mod block_cache;
mod changes;
mod damage;
mod estimates;
mod map;
