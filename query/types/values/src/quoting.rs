//! Names and texts within SQL text.

/// Quotes a name.
#[must_use]
pub fn name(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Quotes a text.
#[must_use]
pub fn text(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// Quotes the parts of a dotted name.
#[must_use]
pub fn dotted(parts: &[String]) -> String {
    parts.iter().map(|part| name(part)).collect::<Vec<_>>().join(".")
}

/// The longest identifier of PostgreSQL.
pub const IDENTIFIER_BYTES_MAX: usize = 63;

/// Returns as much of an identifier as PostgreSQL keeps.
pub fn truncated(name: &str) -> &str {
    &name[..name.floor_char_boundary(IDENTIFIER_BYTES_MAX)]
}
