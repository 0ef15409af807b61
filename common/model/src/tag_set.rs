//! The tags of one series in one allocation: a request has thousands, and a string for each name and value costs more than storing them.

/// The bit of a length's byte that says that another follows. All those bytes are ASCII.
const MORE: u8 = 0x40;
const DIGIT_BITS: u32 = MORE.ilog2();

/// Names and values of tags, in the order in which they were given.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct TagSet {
    /// Each name and each value after its length, whose lowest bits come first.
    text: String,
    count: usize,
    value_bytes: usize,
}

impl TagSet {
    /// Copies names and values.
    pub fn new(tags: &[(impl AsRef<str>, impl AsRef<str>)]) -> Self {
        let bytes = tags.iter().map(|(name, value)| name.as_ref().len() + value.as_ref().len() + 3);
        let mut text = String::with_capacity(bytes.sum());
        for (name, value) in tags {
            push_part(&mut text, name.as_ref());
            push_part(&mut text, value.as_ref());
        }
        let value_bytes = tags.iter().map(|(_, value)| value.as_ref().len()).sum();
        Self { text, count: tags.len(), value_bytes }
    }

    /// Returns about how many bytes the tags take in a series key, which has ids instead of names.
    pub(crate) fn key_bytes(&self) -> usize {
        self.value_bytes + self.count * size_of::<u32>()
    }

    /// Returns the names and values.
    #[inline]
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&str, &str)> {
        let mut rest = self.text.as_str();
        (0..self.count).map(move |_| (take_part(&mut rest), take_part(&mut rest)))
    }
}

#[inline]
fn push_part(text: &mut String, part: &str) {
    let mut length = part.len();
    while length >= usize::from(MORE) {
        text.push(char::from((length as u8 % MORE) | MORE));
        length >>= DIGIT_BITS;
    }
    text.push(char::from(length as u8 % MORE));
    text.push_str(part);
}

#[inline]
fn take_part<'a>(rest: &mut &'a str) -> &'a str {
    let (mut length, mut start) = (0, 0);
    for byte in rest.bytes() {
        length |= usize::from(byte % MORE) << (DIGIT_BITS * start);
        start += 1;
        if byte < MORE {
            break;
        }
    }
    let (part, after) = rest[start as usize..].split_at(length);
    *rest = after;
    part
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_values_of_any_length_come_back() {
        let lengths = [0, 1, 31, 32, 33, 2_047, 2_048, 200_000];
        let tags = lengths.map(|length| ("ä".repeat(length), "@".repeat(length * 2 + 1)));
        let set = TagSet::new(&tags);
        assert!(set.iter().eq(tags.iter().map(|(name, value)| (name.as_str(), value.as_str()))));
        assert_ne!(TagSet::new(&[("ab", "c")]), TagSet::new(&[("a", "bc")]));
    }
}
