//! What PostgreSQL 15 says of its own objects: the file that `scripts/export-pg-catalog.sh` writes.

use std::sync::LazyLock;

static TEXT: LazyLock<String> = LazyLock::new(|| {
    let bytes = zstd::stream::decode_all(&include_bytes!("postgres15.zst")[..]);
    let text = bytes.ok().and_then(|bytes| String::from_utf8(bytes).ok());
    text.expect("the file is compressed text")
});

/// Returns the whole file: for each table a line `@name`, then its rows as COPY writes them.
pub fn text() -> &'static str {
    &TEXT
}

/// Returns the rows of a table, each as its first `width` fields.
pub(crate) fn rows(table: &str, width: usize) -> impl Iterator<Item = Vec<&'static str>> {
    let rows = text().split_once(&format!("\n@{table}\n")).map_or("", |(_, rows)| rows);
    let rows = rows.lines().take_while(|line| !line.starts_with('@'));
    rows.map(move |line| line.split('\t').take(width).collect())
}
