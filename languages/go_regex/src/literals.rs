//! Recognizes expressions that are lists of plain texts, which is how dashboards write their variables.

/// The characters that have a meaning outside of a class.
const SPECIAL: &str = r"\.+*?()|[]{}^$";

/// Returns the sorted, distinct texts that `a|b\.c` or `(a|b)` matches as a whole; `None` for other expressions.
#[must_use]
pub fn alternatives(text: &str) -> Option<Vec<String>> {
    let group = text.strip_prefix('(').and_then(|group| group.strip_suffix(')'));
    let mut texts = literals(group.unwrap_or(text))?;
    texts.sort();
    texts.dedup();
    Some(texts)
}

/// Splits at `|` and removes escapes. Returns `None` if there is any other operator.
pub(crate) fn literals(text: &str) -> Option<Vec<String>> {
    let mut chars = text.chars();
    let mut texts = vec![String::new()];
    while let Some(char) = chars.next() {
        match char {
            '|' => texts.push(String::new()),
            '\\' => texts.last_mut()?.push(chars.next().filter(char::is_ascii_punctuation)?),
            _ if SPECIAL.contains(char) => return None,
            _ => texts.last_mut()?.push(char),
        }
    }
    Some(texts)
}
