//! The range that conditions leave to a value: comparisons with expressions that read no row.

use std::fmt;

use datafusion::logical_expr::{Expr, Operator};

/// What is known of the range of a value.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Bounds {
    /// It compares so with an expression: by `=`, `<`, `<=`, `>` or `>=`.
    Compared(Operator, Expr),
    /// All of these hold.
    All(Vec<Bounds>),
    /// One of these holds. The range reaches from the least to the greatest of their ends.
    Any(Vec<Bounds>),
}

/// The first and the last [position](super::Calendar) of a range, where it has them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TimeLimits {
    pub first: Option<i64>,
    pub last: Option<i64>,
}

impl Bounds {
    /// Nothing is known.
    pub const NONE: Self = Self::All(Vec::new());

    /// Returns the bounds of a value for which all of some bounds hold.
    pub fn all(parts: Vec<Self>) -> Self {
        let mut all = Vec::new();
        for part in parts {
            for one in if let Self::All(inner) = part { inner } else { vec![part] } {
                if !all.contains(&one) {
                    all.push(one);
                }
            }
        }
        if all.len() == 1 { all.remove(0) } else { Self::All(all) }
    }

    /// Returns the bounds of a value for which one of some bounds holds.
    pub fn any(mut parts: Vec<Self>) -> Self {
        parts.dedup();
        match parts.len() {
            1 => parts.remove(0),
            _ if parts.is_empty() || parts.contains(&Self::NONE) => Self::NONE,
            _ => Self::Any(parts),
        }
    }

    /// Replaces each comparison.
    #[must_use]
    pub fn map(self, replace: &mut dyn FnMut(Operator, Expr) -> Self) -> Self {
        match self {
            Self::Compared(op, value) => replace(op, value),
            Self::All(parts) => Self::all(parts.into_iter().map(|one| one.map(replace)).collect()),
            Self::Any(parts) => Self::any(parts.into_iter().map(|one| one.map(replace)).collect()),
        }
    }

    /// Returns whether the range has both ends, unless an expression is NULL.
    pub fn is_closed(&self) -> bool {
        let TimeLimits { first, last } = self.limits(&mut std::iter::repeat(Some(0)));
        first.is_some() && last.is_some()
    }

    /// Returns the expressions, in the order in which the other methods take their values.
    pub fn values(&self) -> Vec<&Expr> {
        match self {
            Self::Compared(_, value) => vec![value],
            Self::All(parts) | Self::Any(parts) => parts.iter().flat_map(Self::values).collect(),
        }
    }

    pub(super) fn replace_values(&mut self, values: &mut dyn Iterator<Item = Expr>) {
        match self {
            Self::Compared(_, value) => *value = values.next().unwrap_or_default(),
            Self::All(parts) | Self::Any(parts) => {
                parts.iter_mut().for_each(|part| part.replace_values(values));
            }
        }
    }

    /// Returns the range for the positions that the expressions have. One without a position bounds nothing.
    pub fn limits(&self, positions: &mut dyn Iterator<Item = Option<i64>>) -> TimeLimits {
        match self {
            Self::Compared(op, _) => {
                let at = positions.next().flatten();
                let (first, last) = match op {
                    Operator::Gt => (at.and_then(|at| at.checked_add(1)), None),
                    Operator::GtEq => (at, None),
                    Operator::Lt => (None, at.and_then(|at| at.checked_sub(1))),
                    Operator::LtEq => (None, at),
                    _ => (at, at),
                };
                TimeLimits { first, last }
            }
            Self::All(parts) => {
                let each = parts.iter().map(|part| part.limits(positions));
                each.fold(TimeLimits::default(), |one, other| TimeLimits {
                    first: one.first.max(other.first),
                    last: one.last.into_iter().chain(other.last).min(),
                })
            }
            Self::Any(parts) => {
                let each = parts.iter().map(|part| part.limits(positions));
                let around = each.reduce(|one, other| TimeLimits {
                    first: one.first.min(other.first),
                    last: one.last.zip(other.last).map(|(one, other)| one.max(other)),
                });
                around.unwrap_or_default()
            }
        }
    }
}

impl fmt::Display for Bounds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let texts = |parts: &[Self]| parts.iter().map(Self::to_string).collect::<Vec<_>>();
        match self {
            Self::Compared(op, value) => write!(f, "time {op} {value}"),
            Self::All(parts) => f.write_str(&texts(parts).join(", ")),
            Self::Any(parts) => write!(f, "({})", texts(parts).join(" OR ")),
        }
    }
}
