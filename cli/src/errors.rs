//! Errors of the server, written as psql writes them.

use tokio_postgres::error::ErrorPosition;

/// How much of a long line is shown before and after the position, in characters.
const BEFORE_CHARS_MAX: usize = 50;
const AFTER_CHARS_MAX: usize = 20;

/// Describes an error. If it has a position in `statement`, that line is shown with a caret below.
pub(crate) fn describe(error: &tokio_postgres::Error, statement: Option<&str>) -> String {
    let Some(db) = error.as_db_error() else { return error.to_string() };
    let mut text = format!("{}:  {}: {}", db.severity(), db.code().code(), db.message());
    if let (Some(statement), Some(ErrorPosition::Original(position))) = (statement, db.position()) {
        text.push_str(&point_at(statement, *position as usize));
    }
    if let Some(detail) = db.detail() {
        text.push_str(&format!("\nDETAIL:  {detail}"));
    }
    if let Some(hint) = db.hint() {
        text.push_str(&format!("\nHINT:  {hint}"));
    }
    text
}

/// Returns the SQLSTATE in such a description; it is empty for an error of the client.
pub(crate) fn sqlstate_of(description: &str) -> &str {
    description.split_once(":  ").and_then(|(_, rest)| rest.get(..5)).unwrap_or_default()
}

/// Shows the line that has the character at `position`, counted from 1.
fn point_at(statement: &str, position: usize) -> String {
    let at = statement.char_indices().nth(position.saturating_sub(1));
    let (before, after) = statement.split_at(at.map_or(statement.len(), |(at, _)| at));
    let number = before.matches('\n').count() + 1;
    let before = before.rsplit('\n').next().unwrap_or_default();
    let after = after.lines().next().unwrap_or_default();
    let skipped = before.chars().count().saturating_sub(BEFORE_CHARS_MAX);
    let before: String = before.chars().skip(skipped).collect();
    let room = AFTER_CHARS_MAX + BEFORE_CHARS_MAX - before.chars().count();
    let shown: String = after.chars().take(room).collect();
    let dots = |is_cut: bool| if is_cut { "..." } else { "" };
    let start = format!("LINE {number}: {}{before}", dots(skipped > 0)).replace('\t', " ");
    // A table measures in columns of the terminal, of which a Chinese character takes two.
    let width = comfy_table::Table::new().add_row([&start]).column_max_content_widths();
    let indent = " ".repeat(width.first().copied().unwrap_or_default().into());
    format!("\n{start}{shown}{}\n{indent}^", dots(shown.len() < after.len()))
}
