//! The values of one field of one series, with their times.

use std::ops::Range;

use model::ValueType;

/// A value of any type.
#[derive(Clone, Copy, Debug)]
pub(super) enum Value<'a> {
    /// The bits of a number, or 0 or 1 for a boolean.
    Word(u64),
    /// The bytes of a string, which need not be UTF-8.
    Text(&'a [u8]),
}

/// Values of one type, in any order until they are sorted.
#[derive(Debug)]
pub(super) struct FieldValues {
    pub value_type: ValueType,
    pub times: Vec<i64>,
    /// The bits of each value; for a string, where it ends in `text`.
    pub words: Vec<u64>,
    pub text: Vec<u8>,
}

impl FieldValues {
    pub(super) fn new(value_type: ValueType) -> Self {
        Self { value_type, times: Vec::new(), words: Vec::new(), text: Vec::new() }
    }

    pub(super) fn len(&self) -> usize {
        self.times.len()
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.len() * 16 + self.text.len()
    }

    pub(super) fn value(&self, index: usize) -> Value<'_> {
        if self.value_type != ValueType::Str {
            return Value::Word(self.words[index]);
        }
        let start = index.checked_sub(1).map_or(0, |before| self.words[before]);
        Value::Text(&self.text[start as usize..self.words[index] as usize])
    }

    pub(super) fn push(&mut self, time: i64, value: Value<'_>) {
        self.times.push(time);
        self.push_value(value);
    }

    /// Adds a value without a time.
    pub(super) fn push_value(&mut self, value: Value<'_>) {
        let word = match value {
            Value::Word(word) => word,
            Value::Text(text) => {
                self.text.extend_from_slice(text);
                self.text.len() as u64
            }
        };
        self.words.push(word);
    }

    /// Adds values of the same type without their times.
    pub(super) fn extend_values(&mut self, other: &Self, range: Range<usize>) {
        match self.value_type {
            ValueType::Str => range.for_each(|index| self.push_value(other.value(index))),
            _ => self.words.extend_from_slice(&other.words[range]),
        }
    }

    pub(super) fn extend(&mut self, other: &Self, range: Range<usize>) {
        self.times.extend_from_slice(&other.times[range.clone()]);
        self.extend_values(other, range);
    }

    /// Sorts by time. Of several values with one time, the last one added stays.
    pub(super) fn sorted(self) -> Self {
        if self.times.is_sorted_by(|one, next| one < next) {
            return self;
        }
        let mut order: Vec<usize> = (0..self.len()).collect();
        order.sort_by_key(|index| self.times[*index]);
        let same_time = order.chunk_by(|one, next| self.times[*one] == self.times[*next]);
        self.select(same_time.filter_map(|indexes| indexes.last().copied()))
    }

    pub(super) fn select(&self, indexes: impl Iterator<Item = usize>) -> Self {
        let mut selected = Self::new(self.value_type);
        indexes.for_each(|index| selected.push(self.times[index], self.value(index)));
        selected
    }
}
