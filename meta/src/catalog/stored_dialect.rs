//! The stored values of the removed setting `cnosdb.dialect`. Nothing acts on them.
//!
//! They remain because old logs are replayed, and a node of 0.5.0 must compute the same catalog.

use serde::{Deserialize, Serialize};

/// A value that users, tenants and jobs may have stored. New jobs store the default.
// FORMAT: docs/formats/meta.md, version 5
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum StoredDialect {
    /// The default up to 0.5.0.
    Cnosdb,
    /// The rules that every session has.
    #[default]
    Postgresql,
}
