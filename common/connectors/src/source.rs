//! A source as the catalog records it. It names its connection, and holds no address or password.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{Error, Result};

/// The most characters of a source's name in its name at the other system.
const NAME_CHARS_MAX: usize = 39;

/// What `CREATE SOURCE` has said.
// FORMAT: docs/formats/sources.md, v1
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    pub connection: String,
    /// `None` if the messages name their tables.
    pub table: Option<String>,
    pub options: BTreeMap<String, String>,
    pub is_enabled: bool,
    /// Tells it from other sources of its name.
    pub created_ns: i64,
}

impl Source {
    /// Returns the text for the catalog.
    pub fn encode(&self) -> String {
        serde_json::json!(self).to_string()
    }

    /// Reads that text.
    pub fn decode(text: &str) -> Result<Self> {
        serde_json::from_str(text)
            .map_err(|error| Error::invalid(format!("the record of a source: {error}")))
    }

    /// Returns its name at the other system, which PostgreSQL also takes for a slot.
    pub fn client_name(&self, name: &str) -> String {
        let plain = |letter: char| {
            if letter.is_ascii_alphanumeric() { letter.to_ascii_lowercase() } else { '_' }
        };
        let name: String = name.chars().take(NAME_CHARS_MAX).map(plain).collect();
        format!("cnosdb_{name}_{:x}", self.created_ns)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_of_version_1_is_read() {
        let text = r#"{"connection":"bus","table":null,"options":{"topic":"t"},"is_enabled":true,"created_ns":255}"#;
        let source = Source::decode(text).unwrap();
        assert_eq!(source.client_name("Hall 2"), "cnosdb_hall_2_ff");
        assert_eq!(Source::decode(&source.encode()).unwrap(), source);
    }
}
