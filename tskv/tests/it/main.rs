//! Storage against a plain map: upserts and retries, crashes, damage.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::print_stdout,
    clippy::disallowed_methods,
    clippy::too_many_lines,
    reason = "tests say what they want, and stop where they do not get it"
)]

mod brief;
mod crash;
mod damage;
mod damaged_log;
mod ended;
mod free_keys;
mod images;
mod keyless;
mod ordered;
mod packed;
mod reclaim;
mod row_filters;
mod rows;
mod store;
mod thin;
mod tools;
mod transactions;
mod upserts;
mod vectors;
mod window_bytes;
mod window_model;
mod windows;
