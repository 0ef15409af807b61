//! `a && b`, `a @> b`, `x = ANY (a)` and the order of arrays, with PostgreSQL's treatment of NULL.
//!
//! DataFusion's `array_has_any`, `array_has_all` and `array_has` take one NULL element for equal to another, and a NULL
//! array at times for an empty one. They stay as they are for those who call them by name.

use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, BinaryArray, BooleanArray};
use datafusion::arrow::buffer::NullBuffer;
use datafusion::arrow::compute::{SortOptions, cast};
use datafusion::arrow::datatypes::{
    DataType, Decimal128Type, Float32Type, Float64Type, IntervalMonthDayNanoType,
};
use datafusion::arrow::row::{Row, RowConverter, Rows, SortField};
use datafusion::common::{Result, ScalarValue};
use datafusion::functions_nested::array_has::array_has_udf;
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};

use crate::functions::scalar_if;
use crate::rules::checked_arithmetic::length;

/// `x = ANY (a)`, with the array first.
pub const HAS_ELEMENT: &str = "__array_has_element";

pub(super) fn scalar() -> [Arc<ScalarUDF>; 4] {
    let has_element = HasElement(Signature::array_and_element(Volatility::Immutable));
    [ScalarUDF::from(has_element), search(Wanted::Any), search(Wanted::All), order_keys()]
        .map(Arc::new)
}

/// Returns bytes that sort as an array does in PostgreSQL.
pub fn order_key(array: Expr) -> Expr {
    order_keys().call(vec![array])
}

fn order_keys() -> ScalarUDF {
    ScalarUDF::from(OrderKey(Signature::any(1, Volatility::Immutable)))
}

/// Returns the function of `left && right`.
pub fn overlaps() -> Arc<ScalarUDF> {
    Arc::new(search(Wanted::Any))
}

/// Returns the function of `whole @> part`.
pub fn contains() -> Arc<ScalarUDF> {
    Arc::new(search(Wanted::All))
}

fn search(wanted: Wanted) -> ScalarUDF {
    ScalarUDF::from(Search { wanted, signature: Signature::arrays(2, None, Volatility::Immutable) })
}

/// The elements of an argument's arrays, through all their dimensions.
struct Elements {
    values: ArrayRef,
    null_values: Option<NullBuffer>,
    /// Where each array is among the values; `None` for NULL. A constant has one for all rows.
    arrays: Vec<Option<Range<usize>>>,
}

impl Elements {
    fn of(argument: &ColumnarValue) -> Result<Self> {
        let mut values = match argument {
            ColumnarValue::Array(values) => Arc::clone(values),
            ColumnarValue::Scalar(value) => value.to_array()?,
        };
        let nulls = values.logical_nulls();
        let own = |row| is_valid(nulls.as_ref(), row).then_some(row..row + 1);
        let mut arrays: Vec<_> = (0..values.len()).map(own).collect();
        while let DataType::List(item)
        | DataType::LargeList(item)
        | DataType::FixedSizeList(item, _) = values.data_type()
        {
            let lists = cast(&values, &DataType::List(Arc::clone(item)))?;
            let lists = lists.as_list::<i32>();
            let start = |at: usize| lists.value_offsets()[at] as usize;
            for array in arrays.iter_mut().flatten() {
                *array = start(array.start)..start(array.end);
            }
            values = Arc::clone(lists.values());
        }
        Ok(Self { null_values: values.logical_nulls(), values, arrays })
    }

    fn array(&self, row: usize) -> Option<Range<usize>> {
        self.arrays[if self.arrays.len() == 1 { 0 } else { row }].clone()
    }

    fn has_value(&self, at: usize) -> bool {
        is_valid(self.null_values.as_ref(), at)
    }

    /// Returns the values as bytes that compare as the values do: -0 is 0, a day is 24 hours, and NULL comes last.
    fn keys(&self) -> Result<Rows> {
        let values: ArrayRef = if let Some(floats) = self.values.as_primitive_opt::<Float64Type>() {
            Arc::new(floats.unary::<_, Float64Type>(|value| value + 0.0))
        } else if let Some(floats) = self.values.as_primitive_opt::<Float32Type>() {
            Arc::new(floats.unary::<_, Float32Type>(|value| value + 0.0))
        } else if let Some(spans) = self.values.as_primitive_opt::<IntervalMonthDayNanoType>() {
            Arc::new(spans.unary::<_, Decimal128Type>(length))
        } else {
            Arc::clone(&self.values)
        };
        let order = SortOptions { descending: false, nulls_first: false };
        let field = SortField::new_with_options(values.data_type().clone(), order);
        let converter = RowConverter::new(vec![field])?;
        Ok(converter.convert_columns(&[values])?)
    }
}

fn is_valid(nulls: Option<&NullBuffer>, at: usize) -> bool {
    nulls.is_none_or(|nulls| nulls.is_valid(at))
}

/// Returns for how many rows a call is computed.
fn row_count(args: &[ColumnarValue]) -> usize {
    let length = |arg: &ColumnarValue| match arg {
        ColumnarValue::Array(values) => Some(values.len()),
        ColumnarValue::Scalar(_) => None,
    };
    args.iter().find_map(length).unwrap_or(1)
}

/// Which elements of the second array the first must have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Wanted {
    Any,
    All,
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Search {
    wanted: Wanted,
    signature: Signature,
}

impl ScalarUDFImpl for Search {
    fn name(&self) -> &'static str {
        match self.wanted {
            Wanted::Any => "__array_overlaps",
            Wanted::All => "__array_contains",
        }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        if args.args.iter().any(|arg| arg.data_type().is_null()) {
            return Ok(ColumnarValue::Scalar(ScalarValue::Boolean(None)));
        }
        let (mut whole, mut part) = (Elements::of(&args.args[0])?, Elements::of(&args.args[1])?);
        // The set of a constant is built once.
        if self.wanted == Wanted::Any && part.arrays.len() == 1 {
            std::mem::swap(&mut whole, &mut part);
        }
        let (whole_keys, part_keys) = (whole.keys()?, part.keys()?);
        let (mut set, mut in_set) = (HashSet::<Row<'_>>::new(), 0..0);
        let answer = |row| {
            let (array, mut sought) = (whole.array(row)?, part.array(row)?);
            if array != in_set {
                let values = array.clone().filter(|at| whole.has_value(*at));
                set = values.map(|at| whole_keys.row(at)).collect();
                in_set = array;
            }
            let is_found = |at| set.contains(&part_keys.row(at));
            Some(match self.wanted {
                Wanted::Any => sought.any(is_found),
                Wanted::All => sought.all(is_found),
            })
        };
        let answers: BooleanArray = (0..row_count(&args.args)).map(answer).collect();
        scalar_if(&args.args, Arc::new(answers))
    }
}

/// The keys of an array's elements, then the length of its first dimension, which decides between equal elements.
#[derive(Debug, PartialEq, Eq, Hash)]
struct OrderKey(Signature);

impl ScalarUDFImpl for OrderKey {
    fn name(&self) -> &'static str {
        "__array_order_key"
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Binary)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        /// Less than the first byte of any element, so that the shorter array comes first.
        const END: u8 = 0;
        let arrays = args.args[0].to_array(row_count(&args.args))?;
        let elements = Elements::of(&args.args[0])?;
        let keys = elements.keys()?;
        let key = |row| {
            let mut key = Vec::new();
            for at in elements.array(row)? {
                key.push(END + 1);
                key.extend_from_slice(keys.row(at).data());
            }
            key.push(END);
            key.extend(
                arrays.as_list_opt::<i32>().map_or(0, |all| all.value_length(row)).to_be_bytes(),
            );
            Some(key)
        };
        scalar_if(&args.args, Arc::new((0..arrays.len()).map(key).collect::<BinaryArray>()))
    }
}

/// `array_has`, but false for an empty array whatever is sought, and NULL where a NULL element might be the one.
#[derive(Debug, PartialEq, Eq, Hash)]
struct HasElement(Signature);

impl ScalarUDFImpl for HasElement {
    fn name(&self) -> &'static str {
        HAS_ELEMENT
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    // A constant array becomes IN, which scans can use.
    fn simplify(&self, args: Vec<Expr>, info: &SimplifyContext) -> Result<ExprSimplifyResult> {
        array_has_udf().simplify(args, info)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let given = args.args.clone();
        let elements = Elements::of(&given[0])?;
        let found = array_has_udf().invoke_with_args(args)?.into_array(row_count(&given))?;
        let answer = |(row, found): (usize, Option<bool>)| {
            let mut array = elements.array(row)?;
            if array.is_empty() {
                return Some(false);
            }
            let is_complete =
                elements.null_values.is_none() || array.all(|at| elements.has_value(at));
            found.filter(|found| *found || is_complete)
        };
        let answers: BooleanArray = found.as_boolean().iter().enumerate().map(answer).collect();
        scalar_if(&given, Arc::new(answers))
    }
}
