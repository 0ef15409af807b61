//! A condition on stored values, and what is left of it for one field of one measurement.

use influxql::{DataType, Filter, Operator, Read, Table, TagTest, Value};

use crate::error::Result;
use crate::meter::Reservation;

pub(super) const MEASUREMENT: &str = "_measurement";
pub(super) const FIELD: &str = "_field";
pub(super) const START: &str = "_start";
pub(super) const STOP: &str = "_stop";
pub(super) const TIME: &str = "_time";
pub(super) const VALUE: &str = "_value";

#[derive(Clone, Debug)]
pub(super) enum Condition {
    All(Vec<Self>),
    Any(Vec<Self>),
    /// A test of `_measurement`, `_field` or a tag. A missing tag is empty.
    Tag {
        name: String,
        test: TagTest,
        negated: bool,
    },
    /// `_value` compared with a constant. It fails for values of another kind.
    Value(Operator, Value),
    /// `_value` is a string.
    IsString,
}

impl Condition {
    pub(super) fn constant(holds: bool) -> Self {
        if holds { Self::All(Vec::new()) } else { Self::Any(Vec::new()) }
    }

    /// Returns the only measurements that can pass, if the condition lists them.
    pub(super) fn measurements(&self) -> Option<Vec<String>> {
        match self {
            Self::All(parts) => parts.iter().filter_map(Self::measurements).min_by_key(Vec::len),
            Self::Any(parts) => {
                Some(parts.iter().map(Self::measurements).collect::<Option<Vec<_>>>()?.concat())
            }
            Self::Tag { name, test: TagTest::OneOf(names), negated: false } => {
                (name == MEASUREMENT).then(|| names.clone())
            }
            _ => None,
        }
    }

    /// Returns the reads of a table, each of all its tags. Fields with the same tests of tags share one.
    pub(super) fn reads(
        &self,
        table: &Table,
        times: influxql::TimeRange,
        memory: &Reservation,
    ) -> Result<Vec<Read>> {
        let bytes = self.bytes();
        let mut reads: Vec<Read> = Vec::new();
        for (field, data_type) in &table.fields {
            let (before, count) = (memory.bytes(), reads.len());
            memory.grow(bytes)?;
            let filter = self.filter(table, field, *data_type);
            if let Some(read) = reads.iter_mut().find(|read| tests_same_tags(&read.filter, &filter))
            {
                read.fields.push(field.clone());
            } else if filter.as_constant() != Some(false) {
                let mut read = Read::within(times);
                (read.filter, read.fields) = (filter, vec![field.clone()]);
                (read.tags, read.grouped_tags) = (table.tags.clone(), table.tags.len());
                reads.push(read);
            }
            if reads.len() == count {
                memory.shrink_to(before);
            }
        }
        Ok(reads)
    }

    fn bytes(&self) -> usize {
        size_of::<Self>()
            + match self {
                Self::All(parts) | Self::Any(parts) => parts.iter().map(Self::bytes).sum(),
                Self::Tag { test: TagTest::OneOf(values), .. } => {
                    values.iter().map(|value| size_of::<String>() + value.len()).sum()
                }
                _ => 0,
            }
    }

    fn filter(&self, table: &Table, field: &str, data_type: DataType) -> Filter {
        let each = |part: &Self| part.filter(table, field, data_type);
        match self {
            Self::All(parts) => Filter::joined(Operator::And, parts.iter().map(each)),
            Self::Any(parts) => Filter::joined(Operator::Or, parts.iter().map(each)),
            Self::Tag { test: TagTest::OneOf(values), negated, .. } if values.is_empty() => {
                Filter::constant(*negated)
            }
            Self::Tag { name, test, negated } => {
                let known = match (name.as_str(), table.tags.binary_search(name)) {
                    (MEASUREMENT, _) => table.name.as_str(),
                    (FIELD, _) => field,
                    (_, Ok(tag)) => {
                        return Filter::Tag { tag, test: test.clone(), negated: *negated };
                    }
                    (_, Err(_)) => "",
                };
                Filter::constant(test.passes(known) != *negated)
            }
            Self::Value(operator, value) if is_comparable(data_type, value) => {
                Filter::Field { field: 0, operator: *operator, value: value.clone() }
            }
            Self::IsString => Filter::constant(data_type == DataType::String),
            Self::Value(..) => Filter::constant(false),
        }
    }
}

pub(super) fn is_number(data_type: DataType) -> bool {
    matches!(data_type, DataType::Float | DataType::Integer | DataType::Unsigned)
}

pub(super) fn is_comparable(data_type: DataType, value: &Value) -> bool {
    data_type == value.data_type() || (is_number(data_type) && is_number(value.data_type()))
}

/// Keeps the tags of a read that are wanted, for grouping, and moves the others behind them.
pub(super) fn group_by(read: &mut Read, is_wanted: impl Fn(&str) -> bool) {
    fn renumber(filter: &mut Filter, places: &[usize]) {
        match filter {
            Filter::All(parts) | Filter::Any(parts) => {
                parts.iter_mut().for_each(|part| renumber(part, places))
            }
            Filter::Tag { tag, .. } => *tag = places[*tag],
            _ => {}
        }
    }
    let before = read.tags.clone();
    read.tags.sort_by_key(|tag| !is_wanted(tag));
    read.grouped_tags = read.tags.partition_point(|tag| is_wanted(tag));
    let place = |tag| read.tags.iter().position(|other| other == tag);
    renumber(&mut read.filter, &before.iter().filter_map(place).collect::<Vec<_>>());
}

fn tests_same_tags(one: &Filter, other: &Filter) -> bool {
    match (one, other) {
        (Filter::All(one), Filter::All(other)) | (Filter::Any(one), Filter::Any(other)) => {
            one.len() == other.len()
                && one.iter().zip(other).all(|(one, other)| tests_same_tags(one, other))
        }
        (
            Filter::Tag { tag, test, negated },
            Filter::Tag { tag: other, test: also, negated: too },
        ) => {
            (tag, negated) == (other, too)
                && match (test, also) {
                    (TagTest::OneOf(one), TagTest::OneOf(other)) => one == other,
                    (TagTest::Matches(one), TagTest::Matches(other)) => one == other,
                    _ => false,
                }
        }
        _ => false,
    }
}
