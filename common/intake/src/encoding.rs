//! The encodings that clients may read and write texts in. The server holds all texts in UTF-8.

use std::borrow::Cow;

use model::input_error::{Error, Result};

/// An encoding of texts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Encoding {
    /// UTF-8, also where the client does not say what it reads (`SQL_ASCII`).
    #[default]
    Utf8,
    /// ISO 8859-1.
    Latin1,
    /// ISO 8859-15, which has the euro sign.
    Latin9,
    /// Code page 1252 of Windows.
    Win1252,
}

/// What the bytes from 0x80 on mean in code page 1252, as far as they differ from ISO 8859-1; `\0` is nothing.
const WIN1252: [char; 32] = [
    '€', '\0', '‚', 'ƒ', '„', '…', '†', '‡', 'ˆ', '‰', 'Š', '‹', 'Œ', '\0', 'Ž', '\0', '\0', '‘',
    '’', '“', '”', '•', '–', '—', '˜', '™', 'š', '›', 'œ', '\0', 'ž', 'Ÿ',
];
/// Where ISO 8859-15 differs from ISO 8859-1.
const LATIN9: [(u8, char); 8] = [
    (0xA4, '€'),
    (0xA6, 'Š'),
    (0xA8, 'š'),
    (0xB4, 'Ž'),
    (0xB8, 'ž'),
    (0xBC, 'Œ'),
    (0xBD, 'œ'),
    (0xBE, 'Ÿ'),
];

fn in_hex(bytes: &[u8]) -> String {
    let bytes: Vec<String> = bytes.iter().map(|byte| format!("0x{byte:02x}")).collect();
    bytes.join(" ")
}

/// Reads UTF-8.
///
/// # Errors
/// 22021, with the first bytes that are none.
pub fn utf8(bytes: &[u8]) -> Result<&str> {
    std::str::from_utf8(bytes).map_err(|error| {
        let from = error.valid_up_to();
        let end = error.error_len().map_or(bytes.len(), |len| from + len);
        let found = in_hex(&bytes[from..end]);
        Error::new("22021", format!("invalid byte sequence for encoding \"UTF8\": {found}"))
    })
}

impl Encoding {
    /// Returns the name of an encoding by any of its spellings; drivers write it in quotes.
    pub fn canonical(written: &str) -> Option<&'static str> {
        let letters = written.bytes().filter(u8::is_ascii_alphanumeric);
        let letters: String = letters.map(|byte| char::from(byte.to_ascii_uppercase())).collect();
        Some(match letters.as_str() {
            "UTF8" | "UNICODE" => "UTF8",
            "SQLASCII" => "SQL_ASCII",
            "LATIN1" | "ISO88591" => "LATIN1",
            "LATIN9" | "ISO885915" => "LATIN9",
            "WIN1252" | "WINDOWS1252" => "WIN1252",
            _ => return None,
        })
    }

    /// Finds an encoding by any of its spellings.
    pub fn spelt(written: &str) -> Option<Self> {
        Self::named(Self::canonical(written)?)
    }

    /// Finds an encoding by the name that the setting `client_encoding` has.
    pub fn named(name: &str) -> Option<Self> {
        Some(match name {
            "UTF8" | "SQL_ASCII" => Self::Utf8,
            "LATIN1" => Self::Latin1,
            "LATIN9" => Self::Latin9,
            "WIN1252" => Self::Win1252,
            _ => return None,
        })
    }

    fn name(self) -> &'static str {
        match self {
            Self::Utf8 => "UTF8",
            Self::Latin1 => "LATIN1",
            Self::Latin9 => "LATIN9",
            Self::Win1252 => "WIN1252",
        }
    }

    fn char_of(self, byte: u8) -> Option<char> {
        let plain = Some(char::from(byte));
        match self {
            Self::Utf8 | Self::Latin1 => plain,
            Self::Latin9 => {
                LATIN9.iter().find(|(at, _)| *at == byte).map_or(plain, |(_, found)| Some(*found))
            }
            Self::Win1252 if (0x80..0xA0).contains(&byte) => {
                Some(WIN1252[usize::from(byte - 0x80)]).filter(|found| *found != '\0')
            }
            Self::Win1252 => plain,
        }
    }

    fn byte_of(self, c: char) -> Option<u8> {
        let plain = u8::try_from(c).ok();
        let special = match self {
            Self::Latin9 => LATIN9.iter().find(|(_, found)| *found == c).map(|(at, _)| *at),
            Self::Win1252 => {
                let at = WIN1252.iter().position(|found| *found == c && c != '\0');
                at.map(|at| 0x80 + at as u8)
            }
            Self::Utf8 | Self::Latin1 => None,
        };
        // A byte means one character: what another has taken is not there.
        special.or_else(|| plain.filter(|byte| self.char_of(*byte) == Some(c)))
    }

    /// Reads a client's bytes.
    ///
    /// # Errors
    /// 22021 for bytes that are no text, 22P05 for those that mean no character.
    pub fn decode(self, bytes: &[u8]) -> Result<Cow<'_, str>> {
        if self == Self::Utf8 || bytes.is_ascii() {
            return utf8(bytes).map(Cow::Borrowed);
        }
        let decoded = bytes.iter().map(|byte| {
            self.char_of(*byte).ok_or_else(|| {
                let (name, byte) = (self.name(), in_hex(&[*byte]));
                let message = format!(
                    "character with byte sequence {byte} in encoding \"{name}\" has no equivalent in encoding \"UTF8\""
                );
                Error::new("22P05", message)
            })
        });
        decoded.collect::<Result<String>>().map(Cow::Owned)
    }

    /// Writes UTF-8 as the client reads it, `?` where it lacks a character.
    pub fn encode_lossy(self, text: &[u8]) -> Vec<u8> {
        if self == Self::Utf8 || text.is_ascii() {
            return text.to_vec();
        }
        String::from_utf8_lossy(text).chars().map(|c| self.byte_of(c).unwrap_or(b'?')).collect()
    }

    /// Writes a text as the client reads it.
    ///
    /// # Errors
    /// 22P05 for a character that the encoding does not have.
    pub fn encode(self, text: &str) -> Result<Cow<'_, [u8]>> {
        if self == Self::Utf8 || text.is_ascii() {
            return Ok(Cow::Borrowed(text.as_bytes()));
        }
        let encoded = text.chars().map(|c| {
            self.byte_of(c).ok_or_else(|| {
                let (name, bytes) = (self.name(), in_hex(c.encode_utf8(&mut [0; 4]).as_bytes()));
                let message = format!(
                    "character with byte sequence {bytes} in encoding \"UTF8\" has no equivalent in encoding \"{name}\""
                );
                Error::new("22P05", message)
            })
        });
        encoded.collect::<Result<Vec<u8>>>().map(Cow::Owned)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_mean_the_same_character_both_ways() {
        for encoding in [Encoding::Latin1, Encoding::Latin9, Encoding::Win1252] {
            for byte in 0..=u8::MAX {
                let bytes = [byte];
                let Ok(text) = encoding.decode(&bytes) else { continue };
                assert_eq!(*encoding.encode(&text).unwrap(), bytes, "{encoding:?} {text}");
            }
        }
        assert_eq!(Encoding::Win1252.decode(b"\x80\xfc").unwrap(), "€ü");
    }

    #[test]
    fn characters_that_an_encoding_lacks_are_refused() {
        assert_eq!(Encoding::Latin1.encode("5 €").unwrap_err().sqlstate, "22P05");
        assert_eq!(Encoding::Latin9.encode("¤").unwrap_err().sqlstate, "22P05");
        assert_eq!(Encoding::Win1252.decode(b"\x81").unwrap_err().sqlstate, "22P05");
        let error = Encoding::Utf8.decode(b"a\xff").unwrap_err();
        assert_eq!(error.message, "invalid byte sequence for encoding \"UTF8\": 0xff");
    }
}
