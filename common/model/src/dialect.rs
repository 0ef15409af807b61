//! The values of the setting `cnosdb.dialect`, whose default a user or a tenant may store.

use serde::{Deserialize, Serialize};

/// Whose types and values a query has where released versions and PostgreSQL differ.
// FORMAT: docs/formats/meta.md, version 5
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Dialect {
    /// Those of the released versions of CnosDB.
    #[default]
    Cnosdb,
    /// Those of PostgreSQL.
    Postgresql,
}

impl Dialect {
    /// The name of the setting.
    pub const SETTING: &str = "cnosdb.dialect";
    /// All dialects.
    pub const ALL: [Self; 2] = [Self::Cnosdb, Self::Postgresql];

    /// Finds a dialect by its name in any case.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|one| one.name().eq_ignore_ascii_case(name))
    }

    /// Returns its value in the setting.
    pub fn name(self) -> &'static str {
        match self {
            Self::Cnosdb => "cnosdb",
            Self::Postgresql => "postgresql",
        }
    }
}
