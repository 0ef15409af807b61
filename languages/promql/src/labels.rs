//! The labels of a series. Invariant: they are sorted by name, names are unique, and no value is empty.

use std::fmt;
use std::sync::Arc;

/// The label that holds the name of a metric.
pub const NAME: &str = "__name__";
/// The labels that describe a metric. They are dropped together when a function changes the meaning of its values.
pub(crate) const METADATA: [&str; 3] = [NAME, "__type__", "__unit__"];

/// The labels of a series.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Labels(Vec<(Arc<str>, Arc<str>)>);

impl Labels {
    /// Makes labels of names and values in any order. Of equal names the first counts.
    pub fn new(mut pairs: Vec<(Arc<str>, Arc<str>)>) -> Self {
        pairs.retain(|(_, value)| !value.is_empty());
        if !pairs.is_sorted_by(|one, next| one.0 < next.0) {
            pairs.sort_by(|one, other| one.0.cmp(&other.0));
            pairs.dedup_by(|one, other| one.0 == other.0);
        }
        Self(pairs)
    }

    /// Returns the value of a label, which is empty if the label is missing.
    pub fn get(&self, name: &str) -> &str {
        self.iter().find(|(own, _)| *own == name).map_or("", |(_, value)| value)
    }

    /// Returns names and values, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (&**name, &**value))
    }

    /// Returns about how much memory the labels take.
    pub fn size_bytes(&self) -> usize {
        size_of::<Self>() + self.iter().map(|(_, value)| 48 + value.len()).sum::<usize>()
    }

    /// Sets a label; an empty value removes it.
    pub(crate) fn set(&mut self, name: &str, value: &str) {
        match (self.0.binary_search_by(|(own, _)| (**own).cmp(name)), value.is_empty()) {
            (Ok(at), true) => drop(self.0.remove(at)),
            (Ok(at), false) => self.0[at].1 = value.into(),
            (Err(_), true) => {}
            (Err(at), false) => self.0.insert(at, (name.into(), value.into())),
        }
    }

    /// Returns the labels whose names pass a test.
    pub(crate) fn filtered(&self, keeps: impl Fn(&str) -> bool) -> Self {
        Self(self.0.iter().filter(|(name, _)| keeps(name)).cloned().collect())
    }

    /// Removes the metric's name, type and unit. Returns whether there was any.
    pub(crate) fn drop_metadata(&mut self) -> bool {
        let count = self.0.len();
        self.0.retain(|(name, _)| !METADATA.contains(&&**name));
        self.0.len() < count
    }

    /// Returns a number from 0 up to 1 that depends on the labels alone and is evenly spread.
    pub(crate) fn fraction(&self) -> f64 {
        let texts = self.iter().flat_map(|(name, value)| [name, value]);
        let bytes = texts.flat_map(|text| text.bytes().chain([0xff]));
        // FNV-1a, whose high bits need another round of mixing.
        let hash = bytes.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3)
        });
        let mixed = (hash ^ (hash >> 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        (mixed >> 11) as f64 / (1_u64 << 53) as f64
    }
}

impl fmt::Display for Labels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pair = |(name, value)| format!("{}={}", label_name(name), quoted(value));
        write!(f, "{{{}}}", self.iter().map(pair).collect::<Vec<_>>().join(", "))
    }
}

/// Returns a text as a string literal.
pub(crate) fn quoted(text: &str) -> String {
    let mut literal = String::from('"');
    for letter in text.chars() {
        match letter {
            '"' | '\\' | '\n' | '\r' | '\t' => literal.extend(letter.escape_default()),
            _ if letter.is_ascii_control() => literal += &format!("\\x{:02x}", letter as u32),
            _ => literal.push(letter),
        }
    }
    literal + "\""
}

/// Returns the name of a label as a query has it: in quotes, unless it is an identifier.
pub(crate) fn label_name(name: &str) -> String {
    let is_plain = name.starts_with(|first: char| !first.is_ascii_digit())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    if is_plain { name.to_owned() } else { quoted(name) }
}
