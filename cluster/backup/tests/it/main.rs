//! Backups and restores of single nodes in this process.

#![allow(clippy::unwrap_used, reason = "tests stop where they do not get what they want")]
#![allow(clippy::disallowed_methods, reason = "tests damage files behind the store's back")]

mod damage;
mod node;
mod restores;
