//! Series keys and escaped names, as InfluxDB 1.x reads them: a backslash escapes a separator, but not another backslash.

use std::borrow::Cow;

use memchr::{memchr, memchr_iter, memmem};

use super::cursor::Decoded;
use super::join::Remarks;

/// What is escaped in the name of a measurement, in tags, in the name of a field, and in a string.
pub(super) const IN_MEASUREMENT: &[u8] = b", ";
pub(super) const IN_TAG: &[u8] = b", =";
pub(super) const IN_FIELD: &[u8] = b", =\"";
pub(super) const IN_STRING: &[u8] = b"\\\"";

/// Stands between the series key and the field's name in the keys of files.
const FIELD_SEPARATOR: &[u8] = b"#!~#";

/// A measurement and its tags.
#[derive(Debug, Default)]
pub(super) struct Series {
    pub measurement: String,
    pub tags: Vec<(String, String)>,
}

impl Series {
    /// Reads `measurement,tag=value,…`. Counts names and values that are not UTF-8.
    pub(super) fn parse(key: &[u8], remarks: &mut Remarks) -> Decoded<Self> {
        remarks.has_double_backslash |= memmem::find(key, br"\\").is_some();
        let invalid_texts = &mut remarks.invalid_texts;
        let mut text =
            |bytes: &[u8], escaped| lossy(&unescape(bytes, escaped), invalid_texts).into_owned();
        let (measurement, mut rest) = split_at(key, b',');
        // InfluxDB takes more escapes out of a measurement than it needs there.
        let mut series = Self { measurement: text(measurement, IN_FIELD), tags: Vec::new() };
        if measurement.is_empty() {
            return Err("a series has no measurement");
        }
        while let Some(tags) = rest {
            let tag;
            (tag, rest) = split_at(tags, b',');
            match split_at(tag, b'=') {
                ([], _) | (_, None) => return Err("a tag has no name or no value"),
                // As everywhere in InfluxDB, an empty tag is a missing one.
                (_, Some([])) => {}
                (name, Some(value)) => series.tags.push((text(name, IN_TAG), text(value, IN_TAG))),
            }
        }
        series.tags.sort_unstable();
        if series.tags.windows(2).any(|pair| pair[0].0 == pair[1].0) {
            return Err("a series has the same tag twice");
        }
        Ok(series)
    }

    pub(super) fn size_bytes(&self) -> usize {
        let tag = |(name, value): &(String, String)| name.len() + value.len() + 64;
        self.measurement.len() + self.tags.iter().map(tag).sum::<usize>()
    }
}

/// Splits a key of a file into the series key and the name of the field, which is not escaped.
pub(super) fn split_field(key: &[u8]) -> Option<(&[u8], &[u8])> {
    let at = memmem::find(key, FIELD_SEPARATOR)?;
    Some((&key[..at], &key[at + FIELD_SEPARATOR.len()..]))
}

/// Splits at the first separator without a backslash before it, if there is one.
pub(super) fn split_at(bytes: &[u8], separator: u8) -> (&[u8], Option<&[u8]>) {
    match memchr_iter(separator, bytes).find(|at| !bytes[..*at].ends_with(b"\\")) {
        Some(at) => (&bytes[..at], Some(&bytes[at + 1..])),
        None => (bytes, None),
    }
}

/// Removes the backslashes that stand before one of the `escaped` bytes.
pub(super) fn unescape<'a>(bytes: &'a [u8], escaped: &[u8]) -> Cow<'a, [u8]> {
    if memchr(b'\\', bytes).is_none() {
        return Cow::Borrowed(bytes);
    }
    let mut plain = Vec::with_capacity(bytes.len());
    let mut rest = bytes.iter().copied().peekable();
    while let Some(byte) = rest.next() {
        plain.push(rest.next_if(|next| byte == b'\\' && escaped.contains(next)).unwrap_or(byte));
    }
    Cow::Owned(plain)
}

/// Returns bytes as text, with U+FFFD for what is not UTF-8, and counts that.
pub(super) fn lossy<'a>(bytes: &'a [u8], invalid_texts: &mut u64) -> Cow<'a, str> {
    let text = String::from_utf8_lossy(bytes);
    *invalid_texts += u64::from(matches!(text, Cow::Owned(_)));
    text
}
