//! Splits the text of a statement into its shape and its literals, without parsing it.
//!
//! `SELECT n FROM t WHERE id = 7` and `… id = 42` have one shape, and so find one prepared statement.
//!
//! Invariant: texts of one shape have the same tokens but for their literals. A text with comments,
//! escapes or dollar signs gets no shape, because only the tokenizer can find its literals.

use datafusion::sql::sqlparser::tokenizer::Location;

/// Stands for an integer in a shape.
const INTEGER: char = '\u{1}';
/// Stands for a string.
const STRING: char = '\u{2}';

/// A text without its literals.
#[derive(Debug, PartialEq, Eq)]
pub struct Shape<'a> {
    pub key: String,
    pub literals: Vec<Literal<'a>>,
}

/// An integer without its sign, or a string without its quotes.
#[derive(Debug, PartialEq, Eq)]
pub struct Literal<'a> {
    pub value: &'a str,
    /// The text in front of its token.
    before: &'a str,
}

impl<'a> Shape<'a> {
    /// Returns `None` if a text has no shape.
    pub fn split(text: &'a str) -> Option<Self> {
        let is_in_word =
            |byte: &&u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'.' | 0x80..);
        let mut shape = Self { key: String::with_capacity(text.len()), literals: Vec::new() };
        let (mut start, mut copied) = (0, 0);
        while start < text.len() {
            let rest = &text.as_bytes()[start..];
            let length = match rest {
                [b'$' | b'`' | 0..=2, ..] | [b'-', b'-', ..] | [b'/', b'*', ..] => return None,
                [quote @ (b'\'' | b'"'), tail @ ..] => {
                    tail.iter().position(|byte| byte == quote)? + 2
                }
                _ => rest.iter().take_while(is_in_word).count().max(1),
            };
            let token = &text[start..start + length];
            let literal = match rest[0] {
                b'\'' if token.contains('\\') => return None,
                b'\'' => Some((STRING, &token[1..length - 1])),
                // The zeros of 007 may be stored.
                b'0' if length > 1 => None,
                _ => token.bytes().all(|byte| byte.is_ascii_digit()).then_some((INTEGER, token)),
            };
            if let Some((mark, value)) = literal {
                shape.key.push_str(&text[copied..start]);
                shape.key.push(mark);
                shape.literals.push(Literal { value, before: &text[..start] });
                copied = start + length;
            }
            start += length;
        }
        shape.key.push_str(&text[copied..]);
        Some(shape)
    }
}

impl Literal<'_> {
    /// Returns where its token begins, as the tokenizer counts.
    pub fn start(&self) -> Location {
        let lines = self.before.split('\n');
        let column = lines.clone().next_back().map_or(0, |line| line.chars().count()) + 1;
        Location::new(lines.count() as u64, column as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_integers_and_strings_are_literals() {
        let shape =
            Shape::split("SELECT t1.é2, \"3'\", 4.5, 007, 6e7\nWHERE é = -80 OR b = '9 --$'")
                .unwrap();
        let found = shape.literals.iter().map(|literal| (literal.value, literal.start()));
        assert_eq!(
            Vec::from_iter(found),
            [("80", Location::new(2, 12)), ("9 --$", Location::new(2, 22))]
        );
    }

    #[test]
    fn a_text_whose_quotes_may_be_hidden_has_no_shape() {
        for text in ["1 -- '", "/* ' */ '", "$$'$$ '", r"E'\'' '", "'open", "\u{1}"] {
            assert_eq!(Shape::split(text), None, "{text}");
        }
    }
}
