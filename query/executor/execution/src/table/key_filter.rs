//! The rows of one side of a join, as a filter of a scan on its other side.
//!
//! `ON device = k.id AND time >= k.began` with two rows of `k` becomes
//!
//! ```text
//! device = 3 AND time >= '10:00' OR device = 7 AND time >= '12:00'
//! ```
//!
//! Each table derives its ranges from that, as from a WHERE. More rows become a list for each
//! equality, and one bound for each other comparison.
//!
//! Invariant: the join drops all other rows, so a scan may apply any part of the filter.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::compute::{cast, max, min};
use datafusion::arrow::datatypes::{DataType, Int64Type};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, Operator, binary_expr, lit};

use crate::lazy_conditions::joined;

/// The columns that the key queries of a plan have found, in their order. `None` stands for too many rows.
pub type JoinKeys = [Option<Vec<ArrayRef>>];

/// A comparison of a scan's rows with a key: `operand op key`.
#[derive(Clone, Debug, PartialEq)]
pub struct KeyCondition {
    /// A column without a qualifier, or an expression of one.
    pub operand: Expr,
    /// `=`, `<`, `<=`, `>` or `>=`.
    pub op: Operator,
    /// That of the operand. Only the keys of an equality may have another width.
    pub data_type: DataType,
}

/// Says that only the rows are needed which meet some conditions with one row of keys.
#[derive(Clone, Debug, PartialEq)]
pub struct KeyFilter {
    /// The number of its key query.
    query: usize,
    conditions: Arc<[KeyCondition]>,
    /// A column for each condition, in its type. NULLs match nothing.
    keys: Option<Vec<ArrayRef>>,
}

impl KeyCondition {
    /// Returns whether keys of a type have a least and a greatest one that a scan can use.
    pub fn can_bound(data_type: &DataType) -> bool {
        data_type.is_signed_integer()
            || matches!(data_type, DataType::Date32 | DataType::Timestamp(..))
    }

    /// Returns whether it says that a column equals the key.
    pub fn is_column_equality(&self) -> bool {
        self.op == Operator::Eq && self.operand.try_as_col().is_some()
    }

    /// Returns the condition with any one key, by which to ask whether a table has a use for it.
    pub fn sample(&self) -> Option<Expr> {
        let any = lit(ScalarValue::new_default(&self.data_type).ok()?);
        Some(match self.op {
            Operator::Eq => self.operand.clone().in_list(vec![any], false),
            op => binary_expr(self.operand.clone(), op, any),
        })
    }

    fn list(&self, keys: &ArrayRef, count_max: usize) -> Option<Expr> {
        let keys = (self.op == Operator::Eq).then_some(std::slice::from_ref(keys))?;
        let list = distinct_rows(keys, count_max)?.into_iter().flatten().map(lit);
        Some(self.operand.clone().in_list(list.collect(), false))
    }

    /// Returns the comparisons with the least and the greatest key.
    fn bounds(&self, keys: &ArrayRef) -> Option<Vec<Expr>> {
        let keys = Self::can_bound(&self.data_type).then_some(keys)?;
        let keys = cast(keys, &DataType::Int64).ok()?;
        let keys = keys.as_primitive::<Int64Type>();
        let (least, greatest) = min(keys).zip(max(keys)).unwrap_or((1, 0));
        let bound = |op, key: i64| {
            let key = ScalarValue::from(key).cast_to(&self.data_type).ok()?;
            Some(binary_expr(self.operand.clone(), op, lit(key)))
        };
        Some(match self.op {
            Operator::Eq => vec![bound(Operator::GtEq, least)?, bound(Operator::LtEq, greatest)?],
            Operator::Gt | Operator::GtEq => vec![bound(self.op, least)?],
            _ => vec![bound(self.op, greatest)?],
        })
    }
}

impl KeyFilter {
    /// Makes a filter that lets all rows pass until it has keys.
    pub fn new(query: usize, conditions: Vec<KeyCondition>) -> Self {
        Self { query, conditions: conditions.into(), keys: None }
    }

    /// Returns the filter for one run of its plan. Keys that a column cannot hold are left out.
    #[must_use]
    pub fn with_keys(&self, all: &JoinKeys) -> Self {
        let in_types = |columns: &Vec<ArrayRef>| {
            let pairs = columns.iter().zip(self.conditions.iter());
            pairs.map(|(keys, condition)| cast(keys, &condition.data_type).ok()).collect()
        };
        let keys = all.get(self.query).and_then(Option::as_ref).and_then(in_types);
        Self { query: self.query, conditions: Arc::clone(&self.conditions), keys }
    }

    /// Returns what it compares.
    pub fn conditions(&self) -> &[KeyCondition] {
        &self.conditions
    }

    /// Returns what some filters compare, as EXPLAIN lists it; `None` if that is nothing.
    pub fn operands(filters: &[Self]) -> Option<String> {
        let operands = filters.iter().flat_map(Self::conditions);
        let mut names = Vec::from_iter(operands.map(|one| one.operand.to_string()));
        names.dedup();
        (!names.is_empty()).then(|| names.join(", "))
    }

    /// Returns the condition that holds just for the rows with a partner, unless there are more
    /// than `count_max` distinct rows of keys.
    pub fn exact(&self, count_max: usize) -> Option<Expr> {
        let columns = self.keys.as_ref()?;
        if let ([condition], [keys]) = (&*self.conditions, columns.as_slice())
            && condition.op == Operator::Eq
        {
            return condition.list(keys, count_max);
        }
        let rows = distinct_rows(columns, count_max)?;
        if rows.is_empty() {
            // Unlike `false`, an empty list narrows an index.
            return Some(self.conditions.first()?.operand.clone().in_list(Vec::new(), false));
        }
        let branch = |row: Vec<ScalarValue>| {
            let pairs = self.conditions.iter().zip(row);
            let terms = pairs.map(|(one, key)| binary_expr(one.operand.clone(), one.op, lit(key)));
            joined(terms, Operator::And)
        };
        Some(joined(rows.into_iter().map(branch), Operator::Or))
    }

    /// Returns the narrowest filters that name at most `count_max` keys each.
    pub fn narrowest(&self, count_max: usize) -> Vec<Expr> {
        self.exact(count_max).map_or_else(|| self.lists(count_max), |exact| vec![exact])
    }

    /// Returns a list for each equality that has at most `count_max` keys, and the other bounds.
    pub fn lists(&self, count_max: usize) -> Vec<Expr> {
        let of_one = |(condition, keys): (&KeyCondition, &ArrayRef)| match condition.op {
            Operator::Eq => condition.list(keys, count_max).map(|list| vec![list]),
            _ => condition.bounds(keys),
        };
        self.columns().filter_map(of_one).flatten().collect()
    }

    /// Returns the comparisons with the least and the greatest keys.
    pub fn bounds(&self) -> Vec<Expr> {
        self.columns().filter_map(|(condition, keys)| condition.bounds(keys)).flatten().collect()
    }

    /// Returns the wider filter that has only some of the conditions.
    #[must_use]
    pub fn filtered(&self, keeps: impl Fn(&KeyCondition) -> bool) -> Self {
        let kept = self.columns().filter(|(condition, _)| keeps(condition));
        let (conditions, keys): (Vec<_>, Vec<_>) =
            kept.map(|(condition, keys)| (condition.clone(), Arc::clone(keys))).unzip();
        Self { query: self.query, conditions: conditions.into(), keys: Some(keys) }
    }

    /// Returns a filter for each condition by itself.
    pub(super) fn apart(&self) -> impl Iterator<Item = Self> {
        self.columns().map(|(condition, keys)| Self {
            query: self.query,
            conditions: Arc::new([condition.clone()]),
            keys: Some(vec![Arc::clone(keys)]),
        })
    }

    fn columns(&self) -> impl Iterator<Item = (&KeyCondition, &ArrayRef)> {
        self.conditions.iter().zip(self.keys.iter().flatten())
    }
}

/// Returns the distinct rows without a NULL, unless there are more than `count_max`.
fn distinct_rows(columns: &[ArrayRef], count_max: usize) -> Option<Vec<Vec<ScalarValue>>> {
    let (mut seen, mut rows) = (HashSet::new(), Vec::new());
    for at in 0..columns.first()?.len() {
        if columns.iter().any(|column| column.is_null(at)) {
            continue;
        }
        let row = columns.iter().map(|column| ScalarValue::try_from_array(column, at).ok());
        let row: Vec<ScalarValue> = row.collect::<Option<_>>()?;
        if row.iter().any(has_several_spellings) {
            return None;
        }
        if !seen.contains(&row) {
            seen.insert(row.clone());
            rows.push(row);
        }
        if rows.len() > count_max {
            return None;
        }
    }
    Some(rows)
}

/// `IN` compares the bits of doubles, and these have several.
fn has_several_spellings(key: &ScalarValue) -> bool {
    matches!(key, ScalarValue::Float64(Some(number)) if *number == 0.0 || number.is_nan())
}
