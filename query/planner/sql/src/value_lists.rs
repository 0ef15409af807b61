//! Splits a long INSERT into one row of parameters and a column of literals for each, without parsing it.
//!
//! `INSERT INTO t VALUES (1, 'a'::uuid), (2, NULL), …` becomes `INSERT INTO t VALUES ($1, $2::uuid)`.
//!
//! Invariant: only texts whose tokens are certain are split. Comments, escapes, dollar signs,
//! expressions and rows of different shapes are left to the parser.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, BooleanArray, StringBuilder};
use model::schema::COLUMNS_MAX;

use crate::parser::limits::INSERT_BYTES_MAX;

/// Fewer rows are parsed about as quickly as they are split.
const ROWS_MIN: usize = 8;

/// An INSERT whose rows of VALUES have one shape.
pub struct ValueLists {
    /// The INSERT of one row, with a parameter for each column of literals.
    pub template: String,
    pub columns: Vec<Literals>,
    pub rows_count: usize,
}

/// The literals that all rows have at one place.
pub struct Literals {
    /// Strings or truth values.
    pub values: ArrayRef,
    /// Whether the strings are the digits of numbers.
    pub are_numbers: bool,
}

/// The form of a cell, apart from its value.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind<'a> {
    /// A string, with its cast if it has one.
    Text(&'a str),
    Number,
    Boolean,
    /// A word or a call without arguments, such as `DEFAULT` or `now()`. It stays in the template.
    Fixed(&'a str),
}

/// The cells of all rows at one place.
struct Place<'a> {
    /// `None` while all were NULL.
    kind: Option<Kind<'a>>,
    values: StringBuilder,
    has_null: bool,
}

struct Scanner<'a> {
    text: &'a str,
    position: usize,
}

impl ValueLists {
    /// Returns `None` for any other text.
    pub fn split(text: &str) -> Option<Self> {
        let mut scanner = Scanner { text, position: 0 };
        scanner.skip_blanks();
        if !scanner.word().eq_ignore_ascii_case("insert") || text.len() > INSERT_BYTES_MAX {
            return None;
        }
        scanner.skip_to_values()?;
        let (head, mut places, mut rows_count) = (&text[..scanner.position], Vec::new(), 0);
        while rows_count == 0 || scanner.take(b',') {
            scanner.row(&mut places, rows_count == 0)?;
            rows_count += 1;
        }
        let tail = &text[scanner.position..];
        if rows_count < ROWS_MIN || tail.contains('$') {
            return None;
        }
        let (mut cells, mut columns) = (Vec::new(), Vec::new());
        for place in places {
            let number = columns.len() + 1;
            cells.push(match place.kind {
                Some(Kind::Fixed(_)) if place.has_null => return None,
                Some(Kind::Fixed(text)) => text.to_owned(),
                Some(Kind::Text(cast)) => format!("${number}{cast}"),
                Some(Kind::Number | Kind::Boolean) | None => format!("${number}"),
            });
            columns.extend(place.finish());
        }
        Some(Self {
            template: format!("{head} ({}) {tail}", cells.join(", ")),
            columns,
            rows_count,
        })
    }
}

impl Place<'_> {
    fn new() -> Self {
        Self { kind: None, values: StringBuilder::with_capacity(0, 0), has_null: false }
    }

    fn finish(mut self) -> Option<Literals> {
        let texts = self.values.finish();
        let values: ArrayRef = match self.kind {
            Some(Kind::Fixed(_)) => return None,
            Some(Kind::Boolean) => {
                let is_true = |word: &str| word.eq_ignore_ascii_case("true");
                Arc::new(texts.iter().map(|word| word.map(is_true)).collect::<BooleanArray>())
            }
            Some(Kind::Text(_) | Kind::Number) | None => Arc::new(texts),
        };
        Some(Literals { values, are_numbers: self.kind == Some(Kind::Number) })
    }
}

impl<'a> Scanner<'a> {
    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.position).copied()
    }

    /// Passes over the bytes of a class, and returns them.
    fn run_of(&mut self, is_in_class: impl Fn(u8) -> bool) -> &'a str {
        let start = self.position;
        while self.peek().is_some_and(&is_in_class) {
            self.position += 1;
        }
        &self.text[start..self.position]
    }

    fn skip_blanks(&mut self) {
        self.run_of(|byte| matches!(byte, b' ' | b'\t' | b'\n' | b'\r'));
    }

    fn word(&mut self) -> &'a str {
        self.run_of(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | 0x80..))
    }

    /// Passes over a sign, if it comes next after any blanks.
    fn take(&mut self, sign: u8) -> bool {
        self.skip_blanks();
        let is_next = self.peek() == Some(sign);
        self.position += usize::from(is_next);
        is_next
    }

    /// Passes over some signs, if they come next.
    fn take_adjacent(&mut self, signs: &str) -> bool {
        let are_next = self.text[self.position..].starts_with(signs);
        self.position += if are_next { signs.len() } else { 0 };
        are_next
    }

    /// Passes over the table, its columns and the word VALUES.
    fn skip_to_values(&mut self) -> Option<()> {
        let mut is_in_list = false;
        loop {
            self.skip_blanks();
            match self.peek()? {
                b'"' => self.position += self.text[self.position + 1..].find('"')? + 2,
                b'(' if is_in_list => return None,
                sign @ (b'(' | b')' | b',' | b'.') => {
                    is_in_list = sign == b'(' || (is_in_list && sign != b')');
                    self.position += 1;
                }
                _ => match self.word() {
                    "" => return None,
                    word if !is_in_list && word.eq_ignore_ascii_case("with") => return None,
                    word if !is_in_list && word.eq_ignore_ascii_case("values") => return Some(()),
                    _ => {}
                },
            }
        }
    }

    /// Adds the cells of a row to their places. The first row makes these.
    fn row(&mut self, places: &mut Vec<Place<'a>>, is_first: bool) -> Option<()> {
        self.take(b'(').then_some(())?;
        let mut width = 0;
        while width == 0 || self.take(b',') {
            if is_first && width < COLUMNS_MAX {
                places.push(Place::new());
            }
            self.cell(places.get_mut(width)?)?;
            width += 1;
        }
        (self.take(b')') && width == places.len()).then_some(())
    }

    fn cell(&mut self, place: &mut Place<'a>) -> Option<()> {
        self.skip_blanks();
        let start = self.position;
        let kind = match self.peek()? {
            b'\'' => {
                self.string(&mut place.values)?;
                Kind::Text(self.cast()?)
            }
            b'-' | b'0'..=b'9' => {
                place.values.append_value(self.number()?);
                Kind::Number
            }
            _ => match self.word() {
                "" => return None,
                word if word.eq_ignore_ascii_case("null") => {
                    place.values.append_null();
                    place.has_null = true;
                    return Some(());
                }
                word if word.eq_ignore_ascii_case("true") || word.eq_ignore_ascii_case("false") => {
                    place.values.append_value(word);
                    Kind::Boolean
                }
                _ => {
                    self.take_adjacent("()");
                    Kind::Fixed(&self.text[start..self.position])
                }
            },
        };
        (*place.kind.get_or_insert(kind) == kind).then_some(())
    }

    fn string(&mut self, values: &mut StringBuilder) -> Option<()> {
        let (start, mut has_quote) = (self.position + 1, false);
        loop {
            self.position += 1;
            self.run_of(|byte| !matches!(byte, b'\'' | b'\\'));
            self.take_adjacent("'").then_some(())?;
            if self.peek() != Some(b'\'') {
                break;
            }
            has_quote = true;
        }
        let written = &self.text[start..self.position - 1];
        match has_quote {
            true => values.append_value(written.replace("''", "'")),
            false => values.append_value(written),
        }
        Some(())
    }

    /// Returns a cast such as `::timestamptz` or `::text[]`, or an empty text if none follows.
    fn cast(&mut self) -> Option<&'a str> {
        let start = self.position;
        if self.take_adjacent("::") {
            Some(self.word()).filter(|name| !name.is_empty())?;
            self.take_adjacent("[]");
        }
        Some(&self.text[start..self.position])
    }

    fn number(&mut self) -> Option<&'a str> {
        let start = self.position;
        self.take_adjacent("-");
        self.digits()?;
        if self.take_adjacent(".") {
            self.digits()?;
        }
        if matches!(self.peek(), Some(b'e' | b'E')) {
            self.position += 1;
            self.position += usize::from(matches!(self.peek(), Some(b'+' | b'-')));
            self.digits()?;
        }
        Some(&self.text[start..self.position])
    }

    fn digits(&mut self) -> Option<()> {
        (!self.run_of(|byte| byte.is_ascii_digit()).is_empty()).then_some(())
    }
}

#[cfg(test)]
mod tests {
    use datafusion::arrow::array::AsArray;

    use super::*;

    /// Splits an INSERT of some rows, of which the last is repeated to make enough.
    fn split(rows: &[&str], tail: &str) -> Option<ValueLists> {
        let repeated = std::iter::repeat_n(&rows[rows.len() - 1], ROWS_MIN);
        let rows: Vec<&str> = rows.iter().chain(repeated).copied().collect();
        let head = "insert INTO s.\"values\" (values, é) VALUES";
        ValueLists::split(&format!("{head}{}{tail}", rows.join(" ,\n")))
    }

    #[test]
    fn literals_become_columns_and_words_stay() {
        let rows = ["(NULL, -1.5e-3, now(), 'it''s', TRUE)", "( 'é'::uuid,007,now(),'',false )"];
        let lists = split(&rows, " RETURNING 1;").unwrap();
        assert!(lists.template.ends_with("VALUES ($1::uuid, $2, now(), $3, $4) RETURNING 1;"));
        assert_eq!(lists.rows_count, ROWS_MIN + 2);
        let texts = |at: usize| lists.columns[at].values.as_string::<i32>().iter().take(2);
        assert!(texts(0).eq([None, Some("é")]));
        assert!(texts(1).eq([Some("-1.5e-3"), Some("007")]));
        assert!(texts(2).eq([Some("it's"), Some("")]));
        assert!(lists.columns[3].values.as_boolean().iter().take(2).eq([Some(true), Some(false)]));
        assert!(lists.columns.iter().map(|one| one.are_numbers).eq([false, true, false, false]));
    }

    #[test]
    fn other_texts_are_left_to_the_parser() {
        let firsts = [
            "(1, 2)",
            "()",
            "('1')",
            "(1::int)",
            "(1 + 1)",
            "(1x)",
            "(1.)",
            "(--1\n)",
            "($1)",
            "(DEFAULT)",
            "(1) /* ' */",
        ];
        for first in firsts {
            assert!(split(&[first, "(1)"], "").is_none(), "{first}");
        }
        for first in [r"('\')", "(E'a')", "('a'\n'b')", "('a'::text IS NULL)", "('a'::text)"] {
            assert!(split(&[first, "('a')"], "").is_none(), "{first}");
        }
        assert!(split(&["(NULL)", "(DEFAULT)"], "").is_none());
        assert!(split(&["(1)"], " RETURNING $1").is_none());
        assert!(split(&["(1)"], ", ('open").is_none());
        assert!(split(&[&format!("({})", ["1"; COLUMNS_MAX + 1].join(","))], "").is_none());
        let rows = ["(1)"; ROWS_MIN].join(",");
        for head in ["WITH c AS (SELECT max(a) UNION", "(SELECT max(a) UNION"] {
            assert!(ValueLists::split(&format!("INSERT INTO t {head} VALUES {rows})")).is_none());
        }
        assert!(split(&["(1)"], "").is_some());
    }
}
