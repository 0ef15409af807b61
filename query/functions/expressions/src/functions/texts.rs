//! Small functions of texts and bytes, and patterns that are computed.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::ScalarUDF;

use crate::functions::by_row::{Definition, Make, Row, Takes, function};
use values::bytes::with_escapes;
use values::error::{Error, Result};
use values::patterns::datetime_parse;
use values::patterns::number_format::{self, Number};
use values::regex::{of_like, of_similar, of_similar_part, translated};

/// A regular expression as the library reads it.
pub const REGEX_OF: &str = "__regex_of";
/// The regular expression of a pattern of SIMILAR TO, with its escape.
pub const REGEX_OF_SIMILAR: &str = "__regex_of_similar";
/// A pattern of LIKE whose escape is a backslash, of one that has another.
pub const LIKE_OF: &str = "__like_of";
/// `encode(bytes, 'escape')`.
pub const ESCAPED: &str = "__escaped";

const BYTES: DataType = DataType::Binary;
const WHOLE: DataType = DataType::Int64;

static ALL: [Definition; 19] = [
    of_texts("__in_microseconds", (2, 2), |row| {
        datetime_parse::check_microseconds(row.text(0), row.text(1))
            .map(|()| Some(row.text(0).to_owned()))
    }),
    Definition {
        name: "__float_by_pattern",
        takes: Takes::Types(&[DataType::Float64, DataType::Utf8, DataType::Boolean], 3),
        make: Make::Text(|row| {
            let (value, is_real) = (row.number(0), row.flag(2, false));
            let number = if is_real { Number::Real(value as f32) } else { Number::Double(value) };
            number_format::by_pattern(&number, row.text(1)).map(Some)
        }),
    },
    Definition {
        name: "__bytes_as_letters",
        takes: Takes::Types(&[BYTES], 1),
        make: Make::Text(|row| Ok(Some(row.bytes(0).iter().copied().map(char::from).collect()))),
    },
    of_texts("__regex_of_part", (2, 2), |row| of_similar_part(row.text(0), row.text(1)).map(Some)),
    of_texts("__number_by_pattern", (2, 2), |row| number_format::read(row.text(0), row.text(1))),
    Definition {
        name: "__offset_by_pattern",
        takes: Takes::Texts(2, 2),
        make: Make::Integer(|row| datetime_parse::offset_minutes(row.text(0), row.text(1))),
    },
    Definition {
        name: "__kept_elements",
        takes: Takes::Types(&[WHOLE, WHOLE], 2),
        make: Make::BigInt(|row| {
            let (all, trimmed) =
                (row.whole(0).unwrap_or_default(), row.whole(1).unwrap_or_default());
            let message = || format!("number of elements to trim must be between 0 and {all}");
            (0..=all)
                .contains(&trimmed)
                .then(|| Some(all - trimmed))
                .ok_or_else(|| Error::new("2202E", message()))
        }),
    },
    of_texts(REGEX_OF, (1, 1), |row| translated(row.text(0), "").map(Some)),
    of_texts(REGEX_OF_SIMILAR, (2, 2), |row| {
        Ok(Some(of_similar(row.text(0), row.text(1).chars().next())))
    }),
    of_texts(LIKE_OF, (2, 2), |row| of_like(row.text(0), row.text(1)).map(Some)),
    of_texts("unistr", (1, 1), |row| unescaped(row.text(0)).map(Some)),
    Definition {
        name: ESCAPED,
        takes: Takes::Types(&[BYTES], 1),
        make: Make::Text(|row| Ok(Some(with_escapes(row.bytes(0))))),
    },
    Definition {
        name: "chr",
        takes: Takes::Types(&[WHOLE], 1),
        make: Make::Text(|row| character(row.whole(0).unwrap_or_default()).map(Some)),
    },
    Definition {
        name: "parse_ident",
        takes: Takes::Types(&[DataType::Utf8, DataType::Boolean], 1),
        make: Make::Texts(|row| names(row.text(0), row.flag(1, true))),
    },
    Definition {
        name: "get_byte",
        takes: Takes::Types(&[BYTES, WHOLE], 2),
        make: Make::Integer(|row| Ok(Some(i32::from(row.bytes(0)[place(row)?])))),
    },
    Definition {
        name: "set_byte",
        takes: Takes::Types(&[BYTES, WHOLE, WHOLE], 3),
        make: Make::Bytes(|row| {
            let (mut bytes, at) = (row.bytes(0).to_vec(), place(row)?);
            bytes[at] = (row.whole(2).unwrap_or_default() & 0xff) as u8;
            Ok(Some(bytes))
        }),
    },
    Definition {
        name: "bit_count",
        takes: Takes::Types(&[BYTES], 1),
        make: Make::Integer(|row| {
            Ok(Some(row.bytes(0).iter().map(|byte| byte.count_ones()).sum::<u32>() as i32))
        }),
    },
    Definition {
        name: "convert_from",
        takes: Takes::Types(&[BYTES, DataType::Utf8], 2),
        make: Make::Text(|row| {
            known_encoding(row.text(1))?;
            let text = String::from_utf8(row.bytes(0).to_vec());
            let invalid = "invalid byte sequence for encoding \"UTF8\"";
            text.map(Some).map_err(|_| Error::new("22021", invalid))
        }),
    },
    Definition {
        name: "convert_to",
        takes: Takes::Texts(2, 2),
        make: Make::Bytes(|row| {
            known_encoding(row.text(1))?;
            Ok(Some(row.text(0).as_bytes().to_vec()))
        }),
    },
];

pub(super) fn scalar() -> impl Iterator<Item = Arc<ScalarUDF>> {
    ALL.iter().map(function)
}

const fn of_texts(
    name: &'static str,
    count: (usize, usize),
    make: fn(&Row<'_>) -> Result<Option<String>>,
) -> Definition {
    Definition { name, takes: Takes::Texts(count.0, count.1), make: Make::Text(make) }
}

fn known_encoding(name: &str) -> Result<()> {
    let letters: String = name.chars().filter(|c| c.is_ascii_alphanumeric()).collect();
    if letters.eq_ignore_ascii_case("utf8") || letters.eq_ignore_ascii_case("unicode") {
        return Ok(());
    }
    Err(Error::unsupported(format!("conversion to or from the encoding \"{name}\"")))
}

/// Returns the place of a byte that the second argument names.
fn place(row: &Row<'_>) -> Result<usize> {
    let (at, len) = (row.whole(1).unwrap_or_default(), row.bytes(0).len());
    let found = usize::try_from(at).ok().filter(|at| *at < len);
    found.ok_or_else(|| {
        let last = len as i64 - 1;
        Error::new("2202E", format!("index {at} out of valid range, 0..{last}"))
    })
}

fn character(code: i64) -> Result<String> {
    if code == 0 {
        return Err(Error::new("54000", "null character not permitted"));
    }
    if code < 0 {
        return Err(Error::new("22023", "character number must be positive"));
    }
    let found = u32::try_from(code).ok().and_then(char::from_u32);
    let too_large = || format!("requested character not valid for encoding: {code}");
    found.map(String::from).ok_or_else(|| Error::new("54000", too_large()))
}

/// Reads `\0061`, `\u0061`, `\+000061`, `\U00000061` and `\\`.
fn unescaped(text: &str) -> Result<String> {
    let invalid = || Error::new("42601", "invalid Unicode escape");
    let (mut made, mut rest) = (String::with_capacity(text.len()), text);
    while let Some(at) = rest.find('\\') {
        made.push_str(&rest[..at]);
        let after = &rest[at + 1..];
        if let Some(after) = after.strip_prefix('\\') {
            made.push('\\');
            rest = after;
            continue;
        }
        let (skipped, width) = match after.as_bytes().first() {
            Some(b'u') => (1, 4),
            Some(b'+') => (1, 6),
            Some(b'U') => (1, 8),
            _ => (0, 4),
        };
        let digits = after.get(skipped..skipped + width).ok_or_else(invalid)?;
        let code = u32::from_str_radix(digits, 16).map_err(|_| invalid())?;
        made.push(char::from_u32(code).filter(|c| *c != '\0').ok_or_else(invalid)?);
        rest = &after[skipped + width..];
    }
    made.push_str(rest);
    Ok(made)
}

/// Takes a qualified name apart; names without quotes are folded. What follows is an error where `is_strict`.
fn names(text: &str, is_strict: bool) -> Result<Vec<Option<String>>> {
    let invalid = |why: &str| {
        let message = format!("string is not a valid identifier: \"{text}\"");
        Error::new("22023", message).hint(why.to_owned())
    };
    let (mut names, mut rest) = (Vec::new(), text.trim_start());
    loop {
        if let Some(quoted) = rest.strip_prefix('"') {
            let (mut name, mut left) = (String::new(), quoted);
            loop {
                let end = left.find('"').ok_or_else(|| invalid("a quote is not closed"))?;
                name.push_str(&left[..end]);
                left = &left[end + 1..];
                match left.strip_prefix('"') {
                    Some(after) => {
                        name.push('"');
                        left = after;
                    }
                    None => break,
                }
            }
            if name.is_empty() {
                return Err(invalid("a quoted identifier must not be empty"));
            }
            names.push(Some(name));
            rest = left;
        } else {
            let is_part = |c: char| c.is_alphanumeric() || matches!(c, '_' | '$');
            let end = rest.find(|c: char| !is_part(c)).unwrap_or(rest.len());
            if end == 0 || rest.starts_with(|c: char| c.is_ascii_digit() || c == '$') {
                return Err(invalid("a name is missing"));
            }
            names.push(Some(rest[..end].to_lowercase()));
            rest = &rest[end..];
        }
        rest = rest.trim_start();
        match rest.strip_prefix('.') {
            Some(after) => rest = after.trim_start(),
            None if rest.is_empty() || !is_strict => return Ok(names),
            None => return Err(invalid("something follows the name")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_qualified_name_has_parts() {
        let parts = |text| {
            let names = names(text, true).ok()?;
            Some(names.into_iter().flatten().collect::<Vec<_>>().join("|"))
        };
        assert_eq!(parts(r#""SomeSchema".someTable"#).as_deref(), Some("SomeSchema|sometable"));
        assert_eq!(parts(r#" "a""b" . c "#).as_deref(), Some("a\"b|c"));
        for text in ["", "a.", "a b", "1a", "\"a", "\"\""] {
            assert_eq!(parts(text), None, "{text}");
        }
    }

    #[test]
    fn escapes_of_unicode_are_read() {
        assert_eq!(unescaped(r"d\0061t\+000061\\\u0041").unwrap(), r"data\A");
        assert!(unescaped(r"\00").is_err() && unescaped(r"\0000").is_err());
    }
}
