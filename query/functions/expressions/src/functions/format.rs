//! `format`: `%s`, `%I`, `%L` and `%%`, with positions (`%2$s`) and widths (`%-10s`, `%*s`).

use std::iter::Peekable;
use std::str::Chars;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, StringArray};
use datafusion::arrow::datatypes::DataType;

use crate::functions::by_row::{Definition, Make, Row, Takes};
use crate::functions::postgres::{TEXT_BYTES_MAX, quoted_ident, quoted_literal};
use values::error::{Error, Result};

/// `format(pattern, VARIADIC array)`.
pub(super) static OF_ARRAY: Definition = Definition {
    name: "__format_array",
    takes: Takes::KeyOrNull(2, 2),
    make: Make::Text(of_array),
};

/// Formats each row; the first column has the patterns.
pub(super) fn formatted(arrays: &[ArrayRef]) -> Result<StringArray> {
    let columns: Vec<StringArray> = arrays.iter().map(texts).collect();
    let row = |row: usize| {
        values::token::check()?;
        let values: Vec<Option<&str>> =
            columns.iter().map(|one| one.is_valid(row).then(|| one.value(row))).collect();
        let Some((Some(pattern), _)) = values.split_first() else { return Ok(None) };
        Formatter { rest: pattern.chars().peekable(), values: &values, next: 1 }.write().map(Some)
    };
    (0..arrays[0].len()).map(row).collect()
}

fn of_array(row: &Row<'_>) -> Result<Option<String>> {
    if row.is_null(0) {
        return Ok(None);
    }
    let (pattern, elements) = (row.text(0), if row.has(1) { row.texts(1)? } else { Vec::new() });
    let values: Vec<_> =
        std::iter::once(Some(pattern)).chain(elements.iter().map(Option::as_deref)).collect();
    Formatter { rest: pattern.chars().peekable(), values: &values, next: 1 }.write().map(Some)
}

/// Booleans are written as clients are sent them.
fn texts(array: &ArrayRef) -> StringArray {
    match array.data_type() {
        DataType::Boolean => {
            let letter = |value| if value { "t" } else { "f" };
            array.as_boolean().iter().map(|value| value.map(letter)).collect()
        }
        _ => array.as_string::<i32>().clone(),
    }
}

struct Formatter<'a> {
    rest: Peekable<Chars<'a>>,
    /// The pattern and its arguments.
    values: &'a [Option<&'a str>],
    /// The argument that is taken where none is named.
    next: usize,
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new("22023", message)
}

impl<'a> Formatter<'a> {
    fn write(mut self) -> Result<String> {
        let mut text = String::new();
        while let Some(c) = self.rest.next() {
            if c != '%' {
                text.push(c);
            } else if self.rest.next_if_eq(&'%').is_some() {
                text.push('%');
            } else {
                self.put_argument(&mut text)?;
            }
            if text.len() > TEXT_BYTES_MAX {
                return Err(Error::new("54000", "requested length too large"));
            }
        }
        Ok(text)
    }

    fn put_argument(&mut self, text: &mut String) -> Result<()> {
        let position = self.position()?;
        let mut is_left = false;
        while self.rest.next_if_eq(&'-').is_some() {
            is_left = true;
        }
        let width = if self.rest.next_if_eq(&'*').is_some() {
            let at = self.position()?;
            let given = self.argument(at)?.unwrap_or("0");
            given.trim().parse::<i64>().map_err(|_| {
                invalid(format!("invalid input syntax for type integer: \"{given}\""))
            })?
        } else {
            self.digits().unwrap_or(0)
        };
        let Some(kind) = self.rest.next() else {
            return Err(invalid("unterminated format() type specifier"));
        };
        if !matches!(kind, 's' | 'I' | 'L') {
            let hint = "For a single \"%\" use \"%%\".";
            let message = format!("unrecognized format() type specifier \"{kind}\"");
            return Err(invalid(message).hint(hint));
        }
        let value = self.argument(position)?;
        let written = match (kind, value) {
            ('s', value) => value.unwrap_or_default().to_owned(),
            ('L', value) => value.map_or_else(|| "NULL".to_owned(), quoted_literal),
            (_, Some(value)) => quoted_ident(value),
            (_, None) => {
                let message = "null values cannot be formatted as an SQL identifier";
                return Err(Error::new("22004", message));
            }
        };
        let room = usize::try_from(width.unsigned_abs()).unwrap_or(usize::MAX);
        if room > TEXT_BYTES_MAX {
            return Err(Error::new("54000", "requested length too large"));
        }
        let blanks = " ".repeat(room.saturating_sub(written.chars().count()));
        let is_left = is_left || width < 0;
        text.push_str(&if is_left { written + &blanks } else { blanks + &written });
        Ok(())
    }

    fn digits(&mut self) -> Option<i64> {
        let mut digits = String::new();
        while let Some(digit) = self.rest.next_if(char::is_ascii_digit) {
            digits.push(digit);
        }
        digits.parse().ok()
    }

    /// Reads `n$`; leaves digits that no `$` follows.
    fn position(&mut self) -> Result<Option<usize>> {
        let mut ahead = self.rest.clone();
        let mut digits = String::new();
        while let Some(digit) = ahead.next_if(char::is_ascii_digit) {
            digits.push(digit);
        }
        if digits.is_empty() || ahead.next() != Some('$') {
            return Ok(None);
        }
        self.rest = ahead;
        match digits.parse::<usize>() {
            Ok(0) => Err(invalid("format specifies argument 0, but arguments are numbered from 1")),
            Ok(position) => Ok(Some(position)),
            Err(_) => Err(invalid("number is out of range")),
        }
    }

    /// Returns an argument by its position, or the next one.
    fn argument(&mut self, position: Option<usize>) -> Result<Option<&'a str>> {
        let at = position.unwrap_or(self.next);
        self.next = at + 1;
        let value = self.values.get(at).copied();
        value.ok_or_else(|| invalid("too few arguments for format()"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_have_positions_and_widths() {
        let written = |values: &[&str]| {
            let values: Vec<Option<&str>> = values.iter().map(|value| Some(*value)).collect();
            let rest = values[0].unwrap().chars().peekable();
            Formatter { rest, values: &values, next: 1 }.write()
        };
        let cases: [(&[&str], &str); 12] = [
            (&["Hello %s, %1$s", "World"], "Hello World, World"),
            (&["%s|%%|%s", "a", "b"], "a|%|b"),
            (&["|%10s|", "foo"], "|       foo|"),
            (&["|%-10s|", "foo"], "|foo       |"),
            (&["|%*s|", "10", "foo"], "|       foo|"),
            (&["|%*s|", "-10", "foo"], "|foo       |"),
            (&["|%-*s|", "10", "foo"], "|foo       |"),
            (&["|%*2$s|", "foo", "10", "bar"], "|       bar|"),
            (&["|%1$*2$s|", "foo", "10", "bar"], "|       foo|"),
            (&["%3$s, %2$s, %s", "one", "two", "three"], "three, two, three"),
            (&["%I %L", "Foo bar", "O'Reilly"], "\"Foo bar\" 'O''Reilly'"),
            (&["|%1$-5s|", "ab"], "|ab   |"),
        ];
        for (values, expected) in cases {
            assert_eq!(written(values).unwrap(), expected, "{values:?}");
        }
        for values in [&["%s"][..], &["%d", "a"], &["%", "a"], &["%0$s", "a"], &["%*s", "x", "y"]] {
            assert_eq!(written(values).unwrap_err().sqlstate, "22023", "{values:?}");
        }
    }
}
