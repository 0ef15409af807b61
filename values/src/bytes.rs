//! Bytes as PostgreSQL reads them: `\x00ff`, or text with `\\` and three octal digits for what is none.

use crate::error::{Error, Result};

/// Reads the text of a `bytea`.
///
/// # Errors
/// 22023 for what is not hexadecimal behind `\x`, 22P02 for a backslash that means nothing.
pub fn parse_bytes(text: &str) -> Result<Vec<u8>> {
    match text.strip_prefix("\\x") {
        Some(hex) => from_hex(hex),
        None => from_escapes(text),
    }
}

fn from_hex(text: &str) -> Result<Vec<u8>> {
    let digits: Vec<char> = text.chars().filter(|c| !c.is_ascii_whitespace()).collect();
    let digit = |c: char| {
        let value = c.to_digit(16).map(|value| value as u8);
        value.ok_or_else(|| Error::new("22023", format!("invalid hexadecimal digit: \"{c}\"")))
    };
    let pair = |pair: &[char]| match pair {
        [high, low] => Ok(digit(*high)? * 16 + digit(*low)?),
        _ => Err(Error::new("22023", "invalid hexadecimal data: odd number of digits")),
    };
    digits.chunks(2).map(pair).collect()
}

fn from_escapes(text: &str) -> Result<Vec<u8>> {
    let (mut bytes, mut rest) = (Vec::with_capacity(text.len()), text.as_bytes());
    while let Some((first, after)) = rest.split_first() {
        let (byte, after) = match (first, after) {
            (b'\\', [b'\\', after @ ..]) => (b'\\', after),
            (b'\\', [a @ b'0'..=b'3', b @ b'0'..=b'7', c @ b'0'..=b'7', after @ ..]) => {
                ((a - b'0') * 64 + (b - b'0') * 8 + (c - b'0'), after)
            }
            (b'\\', _) => return Err(Error::new("22P02", "invalid input syntax for type bytea")),
            (byte, after) => (*byte, after),
        };
        bytes.push(byte);
        rest = after;
    }
    Ok(bytes)
}

/// Writes bytes with escapes, as `encode(bytes, 'escape')` does.
pub fn with_escapes(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for byte in bytes {
        match byte {
            b'\\' => text.push_str("\\\\"),
            0 | 0x80.. => text.push_str(&format!("\\{byte:03o}")),
            plain => text.push(char::from(*plain)),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_hexadecimal_or_text_with_escapes() {
        assert_eq!(parse_bytes("\\x00 fF").unwrap(), [0, 255]);
        assert_eq!(parse_bytes("a\\153\\\\").unwrap(), *b"ak\\");
        assert_eq!(with_escapes(b"a\0\\\xff"), "a\\000\\\\\\377");
        for (text, sqlstate) in [("\\x0", "22023"), ("\\xzz", "22023"), ("a\\9", "22P02")] {
            assert_eq!(parse_bytes(text).unwrap_err().sqlstate, sqlstate, "{text}");
        }
    }
}
