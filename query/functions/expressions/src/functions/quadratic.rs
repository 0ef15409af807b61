//! DataFusion's functions whose time is the product of the lengths of two arguments, and which cannot be stopped.
//!
//! Long arguments are computed here instead, in linear time where that is possible.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Int64Array, StringArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::row::{RowConverter, SortField};
use datafusion::common::Result;
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDF};
use values::token;

use crate::functions::guarded::{Guard, guarded};
use crate::functions::scalar_if;
use crate::functions::size_limits::{Sizes, check_rows};

/// The most steps for one batch that are left to DataFusion.
const STEPS_MAX: i64 = 1 << 24;
/// So is a second argument of at most this length, which makes the time linear.
const SHORT_LENGTH: i64 = 32;

/// Guards a function of this kind; any other stays as it is.
pub(super) fn stoppable(function: Arc<ScalarUDF>) -> Arc<ScalarUDF> {
    let kind = match function.name() {
        "levenshtein" => Quadratic::EditDistance,
        "btrim" | "ltrim" | "rtrim" => Quadratic::Trim,
        "array_has_any" | "array_has_all" => Quadratic::Search,
        _ => return function,
    };
    guarded(function, kind)
}

#[derive(Debug, PartialEq, Eq, Hash)]
enum Quadratic {
    EditDistance,
    Trim,
    Search,
}

impl Guard for Quadratic {
    fn look(&self, _: &str, _: &mut ScalarFunctionArgs) -> Result<()> {
        token::check().map_err(Into::into)
    }

    fn call(&self, function: &ScalarUDF, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        if !self.is_slow(function.name(), &args)? {
            return function.invoke_with_args(args);
        }
        let arrays = ColumnarValue::values_to_arrays(&args.args)?;
        let made: ArrayRef = match self {
            Self::Search => Arc::new(searched(function.name(), &arrays[0], &arrays[1])?),
            Self::EditDistance | Self::Trim => {
                let [left, right] = [0, 1].map(|at| cast(&arrays[at], &DataType::Utf8));
                let (left, right) = (left?, right?);
                let (left, right) = (left.as_string::<i32>(), right.as_string::<i32>());
                match self {
                    Self::Trim => Arc::new(trimmed(function.name(), left, right)?),
                    _ => Arc::new(distances(left, right)?),
                }
            }
        };
        scalar_if(&args.args, cast(&made, args.return_type())?)
    }
}

impl Quadratic {
    fn is_slow(&self, name: &str, args: &ScalarFunctionArgs) -> Result<bool> {
        let [left, right] = args.args.as_slice() else { return Ok(false) };
        let is_constant = |argument| matches!(argument, &ColumnarValue::Scalar(_));
        // DataFusion makes a set of a constant array.
        if name == "array_has_any" && (is_constant(left) || is_constant(right)) {
            return Ok(false);
        }
        let (rows, right) = (args.number_rows, Sizes::of(right)?);
        let length = if *self == Self::Search { Sizes::number } else { Sizes::bytes };
        if (0..rows).all(|row| length(&right, row) <= SHORT_LENGTH) && *self != Self::EditDistance {
            return Ok(false);
        }
        let left = Sizes::of(left)?;
        let steps = (0..rows).map(|row| length(&left, row).saturating_mul(length(&right, row)));
        if steps.fold(0, i64::saturating_add) <= STEPS_MAX {
            return Ok(false);
        }
        // Constants are repeated for each row.
        check_rows(rows, |row| length(&left, row) + length(&right, row))?;
        Ok(true)
    }
}

/// As in DataFusion, a NULL element equals another.
fn searched(name: &str, wholes: &ArrayRef, parts: &ArrayRef) -> Result<BooleanArray> {
    let element = |lists: &ArrayRef, row| match lists.as_list_opt::<i32>() {
        Some(lists) => lists.value(row),
        None => lists.as_list::<i64>().value(row),
    };
    let answer = |row| {
        token::check()?;
        if wholes.is_null(row) || parts.is_null(row) {
            return Ok(None);
        }
        let (whole, part) = (element(wholes, row), element(parts, row));
        let converter = RowConverter::new(vec![SortField::new(whole.data_type().clone())])?;
        let whole = converter.convert_columns(&[whole])?;
        let (known, part): (HashSet<_>, _) =
            (whole.iter().collect(), converter.convert_columns(&[part])?);
        let mut found = part.iter().map(|sought| known.contains(&sought));
        Ok(Some(if name == "array_has_any" { found.any(|is| is) } else { found.all(|is| is) }))
    };
    (0..wholes.len()).map(answer).collect()
}

fn trimmed(name: &str, texts: &StringArray, sets: &StringArray) -> Result<StringArray> {
    let rows = texts.iter().zip(sets).map(|(text, set)| {
        token::check()?;
        let Some((mut text, set)) = text.zip(set) else { return Ok(None) };
        let set: HashSet<char> = set.chars().collect();
        if name != "rtrim" {
            text = text.trim_start_matches(|letter| set.contains(&letter));
        }
        if name != "ltrim" {
            text = text.trim_end_matches(|letter| set.contains(&letter));
        }
        Ok(Some(text))
    });
    rows.collect()
}

fn distances(lefts: &StringArray, rights: &StringArray) -> Result<Int64Array> {
    let (mut letters, mut costs) = (Vec::new(), Vec::new());
    let rows = lefts.iter().zip(rights).map(|(left, right)| {
        let Some((left, right)) = left.zip(right) else { return Ok(None) };
        letters.clear();
        letters.extend(right.chars());
        Ok(Some(i64::from(distance(left, &letters, &mut costs)?)))
    });
    rows.collect()
}

/// Wagner and Fischer's algorithm, with one row of its table in `costs`.
fn distance(left: &str, right: &[char], costs: &mut Vec<u32>) -> values::error::Result<u32> {
    costs.clear();
    costs.extend((1..).take(right.len()));
    let mut last = right.len() as u32;
    for (done, letter) in (0..).zip(left.chars()) {
        token::check()?;
        let mut diagonal = done;
        last = done + 1;
        for (other, cost) in right.iter().zip(costs.iter_mut()) {
            last = (diagonal + u32::from(letter != *other)).min(last.min(*cost) + 1);
            diagonal = std::mem::replace(cost, last);
        }
    }
    Ok(last)
}
