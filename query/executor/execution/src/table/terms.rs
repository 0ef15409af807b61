//! The terms of a series table, which are its time, its tags and its numeric fields: the values that
//! one comparison leaves to them, and the request to storage for a region of such values.
//!
//! The key of a string is its bytes. All else has the key of an `i64`, and the range of such keys
//! ends with the greatest one and a zero byte. These keys are never stored.
//!
//! Invariant: a set includes all values for which its comparison is true.

use std::ops::Bound;

use cluster::{Comparison, KeyRange, Number, TagTest, ValueTest};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::InList;
use datafusion::logical_expr::utils::split_binary;
use datafusion::logical_expr::{Expr, Operator};
use model::{Column, ColumnId, ColumnKind, DeclaredType, TimeRange, ValueType};

use crate::key_ranges::constraint::{Constraint, Region, Restriction, Term, TermSource};
use crate::key_ranges::value_set::{Breadth, VALUE, ValueSet, all_values, null_value};
use crate::plan_nodes::comparisons;
use crate::table::pushdown::{PushedFilter, range};
use crate::table::time_bounds::TimeColumn;
use crate::table::{ReadTable, declared, tag_tests};

/// A longer list of times becomes one range.
const LISTED_TIMES_MAX: usize = 256;

impl TermSource for &ReadTable {
    fn restriction(self, condition: &Expr) -> Option<Restriction> {
        self.restrict_time(condition)
            .or_else(|| self.restrict_column(condition))
            .or_else(|| self.restrict_listed_field(condition))
    }
}

impl ReadTable {
    /// Returns what storage answers of a filter that is no plain comparison with a constant.
    pub(super) fn push_derived(&self, filter: &Expr) -> Option<PushedFilter> {
        let constraint = Constraint::derive(self, [filter]);
        let hull = constraint.hull();
        let pushed = self.push_region(&hull);
        // This must follow from the operators, because a cached plan meets other constants.
        let is_exact = |branch| self.restriction(branch).is_some_and(|found| found.is_exact);
        let is_list_of_tag = constraint.regions.len() == 1
            && matches!(hull.sets(), [(term, values)] if self.is_list_of_tag(*term, values))
            && split_binary(filter, Operator::Or).into_iter().all(is_exact);
        // `device = 1 OR time = …` restricts neither in all branches, but its regions are opened apart.
        let is_narrow = |region: &Region| {
            region.sets().iter().any(|(term, _)| self.is_time(*term) || self.is_tag(*term))
        };
        let is_of_use = pushed.times.is_some()
            || !pushed.tags.is_empty()
            || !pushed.values.is_empty()
            || (self.is_of_time(filter) && constraint.regions.iter().all(is_narrow));
        is_of_use.then_some(PushedFilter { is_loose: !is_list_of_tag, ..pushed })
    }

    /// Returns a request that includes all rows of a region.
    pub(super) fn push_region(&self, region: &Region) -> PushedFilter {
        let mut pushed = PushedFilter::default();
        for (term, values) in region.sets() {
            let Some(column) = self.column_of(*term) else { continue };
            let hull = values.hull();
            match column.kind {
                ColumnKind::Time => {
                    pushed.times = Some(hull.as_ref().map_or(TimeRange::EMPTY, numbers_of));
                }
                ColumnKind::Tag if values.breadth == Breadth::Points => {
                    let texts = values.ranges.iter().map(|key| tag_text(column, &key.start));
                    pushed.tags.terms.push((column.id, texts.collect()));
                }
                // NULL passes no test.
                ColumnKind::Tag if values.has_null() => {}
                ColumnKind::Tag => {
                    let tests = hull.iter().flat_map(|keys| tag_bounds(column, keys));
                    pushed.tags.tests.extend(tests.map(|test| (column.id, test)));
                }
                ColumnKind::Field(value_type) => {
                    let tests = hull.iter().flat_map(|keys| field_bounds(column, value_type, keys));
                    pushed.values.extend(tests);
                }
            }
        }
        pushed
    }

    /// Returns the ranges of times of a region, in order.
    pub(super) fn times_of(&self, region: &Region) -> Vec<TimeRange> {
        match region.sets().iter().find(|(term, _)| self.is_time(*term)) {
            Some((_, times)) => times.ranges.iter().map(numbers_of).collect(),
            None => vec![TimeRange::ALL],
        }
    }

    fn is_list_of_tag(&self, term: Term, values: &ValueSet) -> bool {
        values.breadth == Breadth::Points && self.is_tag(term)
    }

    pub(super) fn is_tag(&self, term: Term) -> bool {
        self.column_of(term).is_some_and(|column| column.kind == ColumnKind::Tag)
    }

    fn is_time(&self, term: Term) -> bool {
        self.column_of(term).is_some_and(|column| column.kind == ColumnKind::Time)
    }

    fn column_of(&self, term: Term) -> Option<&Column> {
        let Term::Column(position) = term else { return None };
        self.table.columns.get(position)
    }

    fn find_term(&self, id: ColumnId) -> Option<(Term, &Column)> {
        let mut columns = self.table.columns.iter().enumerate();
        columns.find(|(_, column)| column.id == id).map(|(at, column)| (Term::Column(at), column))
    }

    fn restrict_time(&self, condition: &Expr) -> Option<Restriction> {
        let (position, field) = self.schema.fields().find(self.table.time_name())?;
        let time = TimeColumn(field);
        let whole = time.range(condition)?;
        let ranges = match condition {
            Expr::InList(InList { expr, list, .. }) if list.len() <= LISTED_TIMES_MAX => {
                let equal = |value: &Expr| time.range(&Expr::clone(expr).eq(value.clone()));
                list.iter().map(|value| equal(value).map(keys_of)).collect::<Option<_>>()?
            }
            _ => vec![keys_of(whole)],
        };
        Some(loosely(Term::Column(position), ranges))
    }

    /// Reads a comparison of a tag or a field that storage could test by itself.
    fn restrict_column(&self, condition: &Expr) -> Option<Restriction> {
        let PushedFilter { tags, values, .. } = self.push_plain(condition)?;
        if let [(id, texts)] = tags.terms.as_slice() {
            let (term, tag) = self.find_term(*id)?;
            let key = |text: &Option<String>| match text {
                Some(text) => tag_keys(tag, Operator::Eq, text),
                None => Some(null_value()),
            };
            let values =
                ValueSet::new(texts.iter().map(key).collect::<Option<_>>()?, Breadth::Points);
            return Some(Restriction { term, values, is_exact: true });
        }
        if let [test] = values.as_slice() {
            return Some(loosely(self.find_term(test.column)?.0, vec![keys_of(passing(test))]));
        }
        let (term, tag) = self.find_term(tags.tests.first()?.0)?;
        let (op, constant) =
            comparisons(condition).find_map(|(_, op, other)| Some((op, other.as_literal()?)))?;
        Some(loosely(term, vec![tag_keys(tag, op, &declared::spelling(tag, constant)?)?]))
    }

    /// Reads `field IN (…)` of integers as the range from the least to the greatest.
    fn restrict_listed_field(&self, condition: &Expr) -> Option<Restriction> {
        let Expr::InList(InList { expr, list, negated: false }) = condition else { return None };
        let is_integer = |value: &&ScalarValue| value.data_type().is_integer() && !value.is_null();
        let mut values = list.iter().map(|value| value.as_literal().filter(is_integer));
        let first = values.next()??;
        let (least, greatest) = values.try_fold((first, first), |(least, greatest), value| {
            let value = value?;
            let least = if value.partial_cmp(least)?.is_lt() { value } else { least };
            Some((least, if value > greatest { value } else { greatest }))
        })?;
        let test = |op, constant| self.push_comparison(expr, op, constant)?.values.pop();
        let (lower, upper) = (test(Operator::GtEq, least)?, test(Operator::LtEq, greatest)?);
        let keys = keys_of(passing(&lower).intersect(&passing(&upper)));
        Some(loosely(self.find_term(lower.column)?.0, vec![keys]))
    }
}

fn loosely(term: Term, ranges: Vec<KeyRange>) -> Restriction {
    Restriction { term, values: ValueSet::new(ranges, Breadth::Ranges), is_exact: false }
}

/// Returns the keys of the numbers from `min` to `max`.
fn keys_of(TimeRange { min, max }: TimeRange) -> KeyRange {
    let key =
        |number: i64| KeyRange::key(&[&[VALUE][..], &(number ^ i64::MIN).to_be_bytes()].concat());
    KeyRange { start: key(min).start, end: key(max).end }
}

/// The inverse of [`keys_of`].
fn numbers_of(keys: &KeyRange) -> TimeRange {
    TimeRange { min: number_of(&keys.start), max: number_of(&keys.end) }
}

fn number_of(key: &[u8]) -> i64 {
    i64::from_be_bytes(std::array::from_fn(|at| key[at + 1])) ^ i64::MIN
}

fn is_integer(tag: &Column) -> bool {
    tag.declared == Some(DeclaredType::Integer)
}

/// Returns the keys of the values for which `tag op text` holds.
fn tag_keys(tag: &Column, op: Operator, text: &str) -> Option<KeyRange> {
    if is_integer(tag) {
        return range(op, text.parse().ok()?).map(keys_of);
    }
    let (key, all) = (KeyRange::key(&[&[VALUE], text.as_bytes()].concat()), all_values());
    Some(match op {
        Operator::Eq => key,
        Operator::Lt => KeyRange { end: key.start, ..all },
        Operator::LtEq => KeyRange { end: key.end, ..all },
        Operator::Gt => KeyRange { start: key.end, ..all },
        Operator::GtEq => KeyRange { start: key.start, ..all },
        _ => return None,
    })
}

/// Returns the value of a key as its tag spells it; `None` for NULL, which also ends all values.
fn tag_text(tag: &Column, key: &[u8]) -> Option<String> {
    let bytes = key.strip_prefix(&[VALUE])?;
    Some(match is_integer(tag) {
        true => number_of(key).to_string(),
        false => String::from_utf8_lossy(bytes).into_owned(),
    })
}

fn tag_bounds(tag: &Column, keys: &KeyRange) -> Vec<TagTest> {
    if !is_integer(tag) {
        let start = tag_text(tag, &keys.start).map_or(Bound::Unbounded, Bound::Included);
        let end = tag_text(tag, &keys.end).map_or(Bound::Unbounded, Bound::Excluded);
        return vec![TagTest::Within(start, end)];
    }
    let bounds = closed_ends(keys, [Operator::GtEq, Operator::LtEq]);
    bounds.filter_map(|(op, number)| tag_tests::compared_as_integer(op, number)).collect()
}

fn field_bounds(field: &Column, value_type: ValueType, keys: &KeyRange) -> Vec<ValueTest> {
    let test = |(comparison, rank): (Comparison, i64)| {
        let number = match value_type {
            ValueType::I64 => Number::I64(rank),
            ValueType::U64 => Number::U64((rank ^ i64::MIN).cast_unsigned()),
            ValueType::F64 => Number::F64(flip_negative(rank).cast_unsigned()),
            ValueType::Bool | ValueType::Str => return None,
        };
        Some(ValueTest { column: field.id, comparison, number })
    };
    closed_ends(keys, [Comparison::GtEq, Comparison::LtEq]).filter_map(test).collect()
}

/// Returns the least and the greatest number of a range with their labels, unless that end is open.
fn closed_ends<T>(
    keys: &KeyRange,
    [lower, upper]: [T; 2],
) -> impl Iterator<Item = (T, i64)> + use<T> {
    let TimeRange { min, max } = numbers_of(keys);
    let ends = [(min > i64::MIN).then_some((lower, min)), (max < i64::MAX).then_some((upper, max))];
    ends.into_iter().flatten()
}

/// Returns the ranks of the numbers that may pass a test. A rank is an `i64` that sorts as its number.
fn passing(test: &ValueTest) -> TimeRange {
    let only = |rank| (rank, rank);
    let (min, max) = match test.number {
        Number::I64(number) => only(number),
        Number::U64(number) => only(number.cast_signed() ^ i64::MIN),
        // -0 and 0 are equal, and have two ranks.
        Number::F64(bits) if f64::from_bits(bits) == 0.0 => (-1, 0),
        Number::F64(bits) => only(flip_negative(bits.cast_signed())),
    };
    match test.comparison {
        Comparison::Eq => TimeRange { min, max },
        Comparison::Lt | Comparison::LtEq => TimeRange { max, ..TimeRange::ALL },
        Comparison::Gt | Comparison::GtEq => TimeRange { min, ..TimeRange::ALL },
    }
}

/// Turns the bits of a double into its rank, and back.
fn flip_negative(bits: i64) -> i64 {
    if bits < 0 { bits ^ i64::MAX } else { bits }
}
