//! The keys that one side of a join has, as a filter of a scan on its other side.
//!
//! Invariant: the join drops all rows with other keys, so a scan may apply any part of the filter.

use std::collections::HashSet;

use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::compute::{cast, max, min};
use datafusion::arrow::datatypes::{DataType, FieldRef, Int64Type};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, ident, lit};

/// What the key queries of a plan have found, in their order. `None` stands for too many keys.
pub type JoinKeys = [Option<ArrayRef>];

/// Says that only rows with some values of a column are needed.
#[derive(Clone, Debug, PartialEq)]
pub struct KeyFilter {
    /// The number of its key query.
    query: usize,
    column: FieldRef,
    /// In the column's type. NULLs among them match nothing.
    keys: Option<ArrayRef>,
}

impl KeyFilter {
    /// Makes a filter that lets all rows pass until it has keys.
    pub fn new(query: usize, column: FieldRef) -> Self {
        Self { query, column, keys: None }
    }

    /// Returns the filter for one run of its plan. Keys that the column cannot hold are left out.
    #[must_use]
    pub fn with_keys(&self, all: &JoinKeys) -> Self {
        let keys = all.get(self.query).and_then(Option::as_ref);
        Self {
            keys: keys.and_then(|keys| cast(keys, self.column.data_type()).ok()),
            ..self.clone()
        }
    }

    /// Returns an `IN` of any one value, by which to ask whether a table has a use for a list.
    pub fn sample(&self) -> Option<Expr> {
        let any = ScalarValue::new_default(self.column.data_type()).ok()?;
        Some(ident(self.column.name()).in_list(vec![lit(any)], false))
    }

    /// Returns an `IN` of the distinct keys, unless there are more than `count_max`.
    pub fn list(&self, count_max: usize) -> Option<Expr> {
        let (keys, mut seen, mut list) = (self.keys.as_ref()?, HashSet::new(), Vec::new());
        for row in (0..keys.len()).filter(|row| keys.is_valid(*row)) {
            let key = ScalarValue::try_from_array(keys, row).ok()?;
            // `IN` compares the bits of doubles, and these have several.
            if matches!(key, ScalarValue::Float64(Some(number)) if number == 0.0 || number.is_nan())
            {
                return None;
            }
            if seen.insert(key.clone()) {
                list.push(lit(key));
            }
            if list.len() > count_max {
                return None;
            }
        }
        Some(ident(self.column.name()).in_list(list, false))
    }

    /// Returns whether its keys are integers, which have a [`Self::range`].
    pub fn has_range(&self) -> bool {
        self.column.data_type().is_signed_integer()
    }

    /// Returns the comparisons with the least and the greatest key.
    pub fn range(&self) -> Option<[Expr; 2]> {
        let keys = cast(self.keys.as_ref().filter(|_| self.has_range())?, &DataType::Int64).ok()?;
        let keys = keys.as_primitive::<Int64Type>();
        let (least, greatest) = min(keys).zip(max(keys)).unwrap_or((1, 0));
        let bound =
            |key: i64| ScalarValue::from(key).cast_to(self.column.data_type()).ok().map(lit);
        let column = || ident(self.column.name());
        Some([column().gt_eq(bound(least)?), column().lt_eq(bound(greatest)?)])
    }
}
