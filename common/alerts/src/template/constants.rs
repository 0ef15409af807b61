//! Reads the strings and numbers of Go.

use std::str::Chars;

use super::Fallible;
use super::value::Value;

const UNCLOSED: &str = "unterminated string";

/// Returns the constant with which a text begins, if it does, and the rest.
pub(super) fn read(text: &str) -> Fallible<Option<(Value, &str)>> {
    if let Some(inner) = text.strip_prefix('`') {
        let (raw, rest) = inner.split_once('`').ok_or(UNCLOSED)?;
        Ok(Some((raw.replace('\r', "").into(), rest)))
    } else if let Some(inner) = text.strip_prefix('"') {
        quoted(inner).map(Some)
    } else if begins_with_number(text) {
        number(text).map(Some)
    } else {
        Ok(None)
    }
}

fn begins_with_number(text: &str) -> bool {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    unsigned.strip_prefix('.').unwrap_or(unsigned).starts_with(|it: char| it.is_ascii_digit())
}

fn number(text: &str) -> Fallible<(Value, &str)> {
    let is_part = |it: char| it.is_ascii_alphanumeric() || "._+-".contains(it);
    let (written, rest) = text.split_at(text.find(|it| !is_part(it)).unwrap_or(text.len()));
    let digits = written.replace('_', "");
    let integer = match digits.split_once("0x") {
        Some((sign @ ("" | "+" | "-"), hex)) => i64::from_str_radix(&format!("{sign}{hex}"), 16),
        _ if digits.trim_start_matches(['+', '-']).starts_with('0') => {
            i64::from_str_radix(&digits, 8)
        }
        _ => digits.parse(),
    };
    let float = digits.parse().ok().filter(|_| digits.contains(['.', 'e', 'E']));
    let value = integer.ok().map(Value::Integer).or(float.map(Value::Float));
    Ok((value.ok_or_else(|| format!("invalid number \"{written}\""))?, rest))
}

/// Reads a string from behind its opening quote.
fn quoted(text: &str) -> Fallible<(Value, &str)> {
    let (mut chars, mut bytes) = (text.chars(), Vec::new());
    loop {
        match chars.next().filter(|it| *it != '\n').ok_or(UNCLOSED)? {
            '"' => {
                return Ok((String::from_utf8_lossy(&bytes).into_owned().into(), chars.as_str()));
            }
            '\\' => bytes.extend(escape(&mut chars).ok_or("invalid escape in a string")?),
            other => bytes.extend(other.to_string().into_bytes()),
        }
    }
}

/// Returns the bytes of an escape, from behind its backslash.
fn escape(chars: &mut Chars<'_>) -> Option<Vec<u8>> {
    let letter = chars.next()?;
    let mut code = |start: u32, count: usize, radix: u32| {
        (0..count).try_fold(start, |code, _| Some(code * radix + chars.next()?.to_digit(radix)?))
    };
    let byte = match letter {
        'u' | 'U' => {
            let found = char::from_u32(code(0, if letter == 'u' { 4 } else { 8 }, 16)?)?;
            return Some(found.to_string().into_bytes());
        }
        'x' => u8::try_from(code(0, 2, 16)?).ok()?,
        '0'..='7' => u8::try_from(code(letter.to_digit(8)?, 2, 8)?).ok()?,
        _ => b"\x07\x08\x0c\n\r\t\x0b\\\""["abfnrtv\\\"".find(letter)?],
    };
    Some(vec![byte])
}
