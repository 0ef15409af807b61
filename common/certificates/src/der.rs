//! The elements of DER (X.690), each of a tag, a length and a content. Tags have one byte.

use chrono::NaiveDateTime;

pub(crate) const INTEGER: u8 = 0x02;
pub(crate) const OCTET_STRING: u8 = 0x04;
pub(crate) const OBJECT_IDENTIFIER: u8 = 0x06;
pub(crate) const SEQUENCE: u8 = 0x30;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
/// Marks a first byte of a length that counts the bytes after it.
const LONG_LENGTH: u8 = 0x80;

/// One element of encoded bytes.
#[derive(Clone, Copy)]
pub(crate) struct Element<'a> {
    pub(crate) tag: u8,
    pub(crate) content: &'a [u8],
    /// The content with its tag and length.
    pub(crate) encoded: &'a [u8],
}

impl<'a> Element<'a> {
    /// Reads the element at the start of some bytes.
    pub(crate) fn parse(bytes: &'a [u8]) -> Option<Self> {
        let (&[tag, first], rest) = bytes.split_first_chunk()?;
        let (length, rest) = match first.checked_sub(LONG_LENGTH) {
            None => (usize::from(first), rest),
            Some(count @ 1..=4) => {
                let (length, rest) = rest.split_at_checked(count.into())?;
                (length.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte)), rest)
            }
            Some(_) => return None,
        };
        let (content, rest) = rest.split_at_checked(length)?;
        Some(Self { tag, content, encoded: &bytes[..bytes.len() - rest.len()] })
    }

    /// Returns the elements of its content, unless one of them is malformed.
    pub(crate) fn children(self) -> Option<Vec<Self>> {
        let (mut children, mut rest) = (Vec::new(), self.content);
        while !rest.is_empty() {
            let child = Self::parse(rest)?;
            rest = &rest[child.encoded.len()..];
            children.push(child);
        }
        Some(children)
    }

    /// Reads a time (RFC 5280, 4.1.2.5) as seconds since 1970.
    pub(crate) fn seconds(self) -> Option<i64> {
        let text = std::str::from_utf8(self.content).ok()?;
        let century = match self.tag {
            UTC_TIME if text < "50" => "20",
            UTC_TIME => "19",
            GENERALIZED_TIME => "",
            _ => return None,
        };
        let time = NaiveDateTime::parse_from_str(&format!("{century}{text}"), "%Y%m%d%H%M%SZ");
        Some(time.ok()?.and_utc().timestamp())
    }
}

/// Returns an element whose content is all the parts.
pub(crate) fn encode(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let length = content.len().to_be_bytes();
    let length = &length[content.len().leading_zeros() as usize / 8..];
    let header = match u8::try_from(content.len()) {
        Ok(short @ ..LONG_LENGTH) => vec![tag, short],
        _ => [&[tag, LONG_LENGTH | length.len() as u8], length].concat(),
    };
    [header, content].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_element_is_read_as_it_was_written_and_not_when_it_is_cut() {
        for length in [0, 1, 127, 128, 255, 256, 70_000] {
            let content = vec![7; length];
            let encoded = encode(SEQUENCE, &[&content]);
            assert_eq!(Element::parse(&encoded).unwrap().content, content);
            assert!(Element::parse(&encoded[..encoded.len() - 1]).is_none());
        }
    }

    #[test]
    fn a_year_of_two_digits_lies_between_1950_and_2049() {
        for (tag, text, seconds) in [
            (UTC_TIME, "500101000000Z", -631_152_000),
            (UTC_TIME, "491231235959Z", 2_524_607_999),
            (GENERALIZED_TIME, "20500101000000Z", 2_524_608_000),
        ] {
            let encoded = encode(tag, &[text.as_bytes()]);
            assert_eq!(Element::parse(&encoded).unwrap().seconds(), Some(seconds), "{text}");
        }
    }
}
