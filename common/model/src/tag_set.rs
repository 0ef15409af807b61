//! The tags of one series in one text: a request has thousands, and a string for each name and value costs more than storing them.

/// Names and values of tags, in the order in which they were given.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct TagSet {
    text: String,
    /// Where each name and its value end in `text`.
    ends: Vec<(usize, usize)>,
}

impl TagSet {
    /// Copies names and values.
    pub fn new(tags: &[(impl AsRef<str>, impl AsRef<str>)]) -> Self {
        let bytes = tags.iter().map(|(name, value)| name.as_ref().len() + value.as_ref().len());
        let mut text = String::with_capacity(bytes.sum());
        let mut push = |part: &str| {
            text.push_str(part);
            text.len()
        };
        let ends = tags.iter().map(|(name, value)| (push(name.as_ref()), push(value.as_ref())));
        let ends = ends.collect();
        Self { text, ends }
    }

    /// Returns the names and values.
    #[inline]
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&str, &str)> {
        let mut next = 0;
        self.ends.iter().map(move |&(name_end, end)| {
            let start = std::mem::replace(&mut next, end);
            (&self.text[start..name_end], &self.text[name_end..end])
        })
    }
}
