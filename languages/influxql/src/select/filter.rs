//! A condition resolved against one table, in a form that the caller can hand to storage.

use std::sync::Arc;

use go_regex::Pattern;

use super::formula::Formula;
use super::read::{Cell, Read, Table};
use crate::expression::{DataType, Expr, Operator, Variable};
use crate::operators::apply;
use crate::value::Value;

/// A condition on rows. Numbers of tags and fields are places in the lists of the [`Read`].
#[derive(Clone, Debug)]
pub enum Filter {
    /// All of these hold; true if there are none.
    All(Vec<Filter>),
    /// One of these holds; false if there are none.
    Any(Vec<Filter>),
    /// A test of a tag, which is empty where it is missing.
    Tag { tag: usize, test: TagTest, negated: bool },
    /// A field compared with a constant of its kind: a number, a string or a boolean. Null fails.
    Field { field: usize, operator: Operator, value: Value },
    /// Anything else.
    Computed(Computed),
}

/// What a tag's value is tested for.
#[derive(Clone, Debug)]
pub enum TagTest {
    /// It is one of these.
    OneOf(Vec<String>),
    /// It matches.
    Matches(Pattern),
}

/// A condition that only this crate evaluates.
#[derive(Clone, Debug)]
pub struct Computed {
    formula: Formula<Cell>,
    negated: bool,
    /// The two sides of a comparison, where a null must not count as false.
    operands: Vec<Cell>,
}

impl TagTest {
    /// Returns whether a value passes.
    #[must_use]
    pub fn passes(&self, value: &str) -> bool {
        match self {
            Self::OneOf(values) => values.iter().any(|one| one == value),
            Self::Matches(pattern) => pattern.is_match(value),
        }
    }
}

impl Filter {
    /// Returns a filter that all rows pass, or none.
    #[must_use]
    pub fn constant(holds: bool) -> Self {
        if holds { Self::All(Vec::new()) } else { Self::Any(Vec::new()) }
    }

    /// Returns whether the filter holds, if that does not depend on the row.
    #[must_use]
    pub fn as_constant(&self) -> Option<bool> {
        match self {
            Self::All(parts) if parts.is_empty() => Some(true),
            Self::Any(parts) if parts.is_empty() => Some(false),
            _ => None,
        }
    }

    /// Resolves a condition, and adds the tags and fields that it needs to `read`.
    pub(super) fn new(expr: &Expr, table: &Table, read: &mut Read) -> Self {
        match expr {
            Expr::Paren(inner) => Self::new(inner, table, read),
            Expr::Binary(left, operator @ (Operator::And | Operator::Or), right) => {
                let parts = [Self::new(left, table, read), Self::new(right, table, read)];
                Self::joined(*operator, parts)
            }
            Expr::Binary(left, operator, right) if operator.is_logical() => {
                let simple = match (&**left, &**right) {
                    (Expr::Variable(variable), other) => {
                        Self::compared((variable, *operator, other), table, read)
                    }
                    (other, Expr::Variable(variable)) => {
                        Self::compared((variable, operator.mirrored(), other), table, read)
                    }
                    _ => None,
                };
                simple.unwrap_or_else(|| Self::computed(expr, table, read))
            }
            // InfluxDB ignores arithmetic that is compared with nothing.
            Expr::Binary(..) => Self::constant(true),
            other => Self::constant(*other == Expr::Boolean(true)),
        }
    }

    /// Returns what is left to test in the rows of a series.
    #[must_use]
    pub fn for_series(&self, tags: &[Arc<str>]) -> Self {
        let each = |part: &Self| part.for_series(tags);
        match self {
            Self::All(parts) => Self::joined(Operator::And, parts.iter().map(each)),
            Self::Any(parts) => Self::joined(Operator::Or, parts.iter().map(each)),
            Self::Tag { tag, test, negated } => {
                Self::constant(test.passes(&tags[*tag]) != *negated)
            }
            other => other.clone(),
        }
    }

    /// Returns whether a row passes.
    pub fn holds(&self, tags: &[Arc<str>], field: &impl Fn(usize) -> Value) -> bool {
        match self {
            Self::All(parts) => parts.iter().all(|part| part.holds(tags, field)),
            Self::Any(parts) => parts.iter().any(|part| part.holds(tags, field)),
            Self::Tag { tag, test, negated } => test.passes(&tags[*tag]) != *negated,
            Self::Field { field: index, operator, value } => match field(*index) {
                Value::Null => false,
                found => apply(&found, *operator, value) == Value::Boolean(true),
            },
            Self::Computed(Computed { formula, negated, operands }) => {
                let value = |cell: &Cell| cell.value(tags, field);
                let holds =
                    operands.iter().all(|cell| !value(cell).is_null()) && formula.holds(&value);
                holds != *negated
            }
        }
    }

    /// Returns about how much memory a copy takes.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::All(parts) | Self::Any(parts) => parts.iter().map(Self::bytes).sum(),
            _ => size_of::<Self>(),
        }
    }

    /// Returns whether all rows of a series pass or fail together.
    #[must_use]
    pub fn tests_only_tags(&self) -> bool {
        match self {
            Self::All(parts) | Self::Any(parts) => parts.iter().all(Self::tests_only_tags),
            other => matches!(other, Self::Tag { .. }),
        }
    }

    /// Joins parts without nesting and constants; `a = 'x' OR a = 'y'` becomes one test.
    pub fn joined(operator: Operator, parts: impl IntoIterator<Item = Self>) -> Self {
        let is_all = operator == Operator::And;
        let mut kept: Vec<Self> = Vec::new();
        for part in parts {
            let inner = match part {
                _ if part.as_constant() == Some(!is_all) => return part,
                Self::All(inner) if is_all => inner,
                Self::Any(inner) if !is_all => inner,
                other => vec![other],
            };
            for part in inner {
                match (kept.last_mut(), part) {
                    (
                        Some(Self::Tag { tag, test: TagTest::OneOf(values), negated }),
                        Self::Tag { tag: other, test: TagTest::OneOf(more), negated: also },
                    ) if *tag == other && *negated == is_all && also == is_all => {
                        values.extend(more)
                    }
                    (_, part) => kept.push(part),
                }
            }
        }
        match kept.len() {
            1 => kept.swap_remove(0),
            _ if is_all => Self::All(kept),
            _ => Self::Any(kept),
        }
    }

    fn compared(
        (variable, operator, other): (&Variable, Operator, &Expr),
        table: &Table,
        read: &mut Read,
    ) -> Option<Self> {
        if is_tag(variable) {
            return Self::tag_compared((variable, operator, other), table, read);
        }
        let value = other.constant()?;
        let Cell::Field(field, cast) = read.cell(table, variable) else {
            return Some(Self::constant(false));
        };
        let stored = table.field_type(&variable.name)?;
        let is_equality = matches!(operator, Operator::Equal | Operator::NotEqual);
        let is_comparable = match value.data_type() {
            given if given.is_number() => stored.is_number(),
            given => given == stored && is_equality,
        };
        if !is_comparable {
            return Some(Self::constant(false));
        }
        (cast == stored).then_some(Self::Field { field, operator, value })
    }

    fn tag_compared(
        (variable, operator, other): (&Variable, Operator, &Expr),
        table: &Table,
        read: &mut Read,
    ) -> Option<Self> {
        let negated = matches!(operator, Operator::NotEqual | Operator::NotMatches);
        let is_equality = matches!(operator, Operator::Equal | Operator::NotEqual);
        let test = match other {
            Expr::String(text) if is_equality => TagTest::OneOf(vec![text.clone()]),
            Expr::Regex(pattern) => pattern
                .alternatives()
                .map_or_else(|| TagTest::Matches(pattern.clone()), TagTest::OneOf),
            Expr::Variable(second) if is_tag(second) && is_equality => {
                let cell = |variable| Box::new(Formula::Slot(variable));
                let (left, right) = (read.cell(table, variable), read.cell(table, second));
                let formula = Formula::Binary(cell(left), Operator::Equal, cell(right));
                return Some(Self::Computed(Computed { formula, negated, operands: Vec::new() }));
            }
            _ => return other.is_literal().then(|| Self::constant(false)),
        };
        Some(match read.tag(table, &variable.name) {
            _ if variable.name == "_name" => Self::constant(test.passes(&table.name) != negated),
            Some(tag) => Self::Tag { tag, test, negated },
            None => Self::constant(test.passes("") != negated),
        })
    }

    fn computed(expr: &Expr, table: &Table, read: &mut Read) -> Self {
        let formula = Formula::new(expr, &mut |expr| match expr {
            Expr::Variable(variable) => read.cell(table, variable),
            _ => Cell::Null,
        });
        let mut operands = Vec::new();
        if let Formula::Binary(left, _, right) = &formula {
            for side in [left, right] {
                if let Formula::Slot(cell) = **side {
                    operands.push(cell);
                }
            }
        }
        Self::Computed(Computed { formula, negated: false, operands })
    }
}

/// A name that no source has is a tag that every series lacks.
fn is_tag(variable: &Variable) -> bool {
    matches!(variable.data_type, DataType::Tag | DataType::Unknown)
}
