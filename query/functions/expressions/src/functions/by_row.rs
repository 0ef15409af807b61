//! The skeleton of functions that make one value of each row's arguments.
//!
//! A table says what each is called, takes and makes.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BinaryArray, BooleanArray, Date32Array, Float64Array, Int32Array,
    Int64Array, ListArray, ListBuilder, StringArray, StringBuilder, StructArray,
    Time64NanosecondArray, TimestampNanosecondArray,
};
use datafusion::arrow::buffer::{NullBuffer, OffsetBuffer};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Field, Fields, Float64Type, Int64Type, TimeUnit};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};

use crate::functions::repeated::of_distinct;
use crate::functions::size_limits::{append_text, check, too_large};
use crate::functions::{as_number, no_such_call, scalar_if};
use values::array::parse_array;
use values::error::{self, Error};
use values::token;

/// The longest text that is made.
const TEXT_BYTES_MAX: usize = 16 << 20;

/// A function.
#[derive(Debug)]
pub(super) struct Definition {
    pub(super) name: &'static str,
    pub(super) takes: Takes,
    pub(super) make: Make,
}

/// What a function takes. The result is NULL where an argument is, unless it says so.
#[derive(Clone, Copy, Debug)]
pub(super) enum Takes {
    /// These types, of which the last may be left out until so many are left.
    Types(&'static [DataType], usize),
    /// So many texts: at least, at most.
    Texts(usize, usize),
    /// A text; a number, an array of texts or a text; then texts, and booleans as such. So many: at least, at most.
    Key(usize, usize),
    /// As [`Self::Key`]; it looks for NULL itself.
    KeyOrNull(usize, usize),
    /// Anything, so many: at least, at most; it looks for NULL itself.
    Any(usize, usize),
}

/// What a function makes of a row.
#[derive(Clone, Copy, Debug)]
pub(super) enum Make {
    /// JSON.
    Document(fn(&Row<'_>) -> error::Result<Option<String>>),
    Text(fn(&Row<'_>) -> error::Result<Option<String>>),
    Bool(fn(&Row<'_>) -> error::Result<Option<bool>>),
    Integer(fn(&Row<'_>) -> error::Result<Option<i32>>),
    BigInt(fn(&Row<'_>) -> error::Result<Option<i64>>),
    Double(fn(&Row<'_>) -> error::Result<Option<f64>>),
    Bytes(fn(&Row<'_>) -> error::Result<Option<Vec<u8>>>),
    /// Days since 1970.
    Date(fn(&Row<'_>) -> error::Result<Option<i32>>),
    /// Nanoseconds since midnight.
    TimeOfDay(fn(&Row<'_>) -> error::Result<Option<i64>>),
    /// What clocks show, as nanoseconds since 1970.
    WallTime(fn(&Row<'_>) -> error::Result<Option<i64>>),
    Texts(fn(&Row<'_>) -> error::Result<Vec<Option<String>>>),
    /// Keys with values.
    Pairs(fn(&Row<'_>) -> error::Result<Pairs>),
    /// Its argument in a struct of this one field, which tells it from other texts.
    Marked(&'static str),
}

/// Makes the results for a column of strings and a constant, which it reads once. It leaves other constants to
/// [`Make`] by returning `None`.
pub(super) type ColumnKernel = fn(&StringArray, &ScalarValue) -> Option<Result<ArrayRef>>;

/// Keys with values.
pub(super) type Pairs = Vec<(String, Option<String>)>;

/// The arguments of a call in one row.
pub(super) struct Row<'a> {
    pub(super) arrays: &'a [ArrayRef],
    pub(super) row: usize,
}

impl<'a> Row<'a> {
    pub(super) fn is_null(&self, at: usize) -> bool {
        let array = &self.arrays[at];
        *array.data_type() == DataType::Null || array.is_null(self.row)
    }

    /// Returns whether there is an argument, and it is not NULL.
    pub(super) fn has(&self, at: usize) -> bool {
        at < self.arrays.len() && !self.is_null(at)
    }

    /// Returns an argument that is a text; nothing of NULL and of one that is left out.
    pub(super) fn text(&self, at: usize) -> &'a str {
        let texts = self.arrays.get(at).and_then(|array| array.as_string_opt::<i32>());
        texts.filter(|texts| texts.is_valid(self.row)).map_or("", |texts| texts.value(self.row))
    }

    /// Returns an argument that is a whole number; `None` of any other.
    pub(super) fn whole(&self, at: usize) -> Option<i64> {
        let numbers = self.arrays.get(at)?.as_primitive_opt::<Int64Type>()?;
        numbers.is_valid(self.row).then(|| numbers.value(self.row))
    }

    /// Returns an argument that is a number, 0 of one that is left out.
    pub(super) fn number(&self, at: usize) -> f64 {
        let numbers = self.arrays.get(at).and_then(|array| array.as_primitive_opt::<Float64Type>());
        numbers.map_or(0.0, |numbers| numbers.value(self.row))
    }

    pub(super) fn bytes(&self, at: usize) -> &'a [u8] {
        self.arrays[at].as_binary::<i32>().value(self.row)
    }

    pub(super) fn flag(&self, at: usize, otherwise: bool) -> bool {
        let flags = self.arrays.get(at).and_then(|array| array.as_boolean_opt());
        flags.map_or(otherwise, |flags| flags.value(self.row))
    }

    /// Returns the elements of an array as texts, or those that a text reads as.
    pub(super) fn texts(&self, at: usize) -> error::Result<Vec<Option<String>>> {
        if let Some(lists) = self.arrays[at].as_list_opt::<i32>() {
            let items = lists.value(self.row);
            if items.data_type().is_nested() {
                return Err(Error::new("2202E", "wrong number of array subscripts"));
            }
            let texts = cast(&items, &DataType::Utf8)?;
            return Ok(texts.as_string::<i32>().iter().map(|one| one.map(str::to_owned)).collect());
        }
        let text = self.text(at);
        let malformed = || Error::new("22P02", format!("malformed array literal: \"{text}\""));
        parse_array(text).ok_or_else(malformed)
    }
}

impl Takes {
    fn is_strict(self) -> bool {
        !matches!(self, Self::KeyOrNull(..) | Self::Any(..))
    }

    /// Returns the types that arguments are cast to; `None` where they do not fit.
    fn types(self, found: &[DataType]) -> Option<Vec<DataType>> {
        let key = |(at, found): (usize, &DataType)| match found {
            found if at == 1 && found.is_integer() => DataType::Int64,
            DataType::List(_) if at == 1 => DataType::new_list(DataType::Utf8, true),
            DataType::Boolean if at > 2 => DataType::Boolean,
            _ => DataType::Utf8,
        };
        let fits = |least: usize, most: usize| (least..=most).contains(&found.len());
        match self {
            Self::Types(types, least) if fits(least, types.len()) => {
                let pairs = found.iter().zip(types);
                pairs
                    .map(|(found, wanted)| is_near(found, wanted).then(|| wanted.clone()))
                    .collect()
            }
            Self::Texts(least, most) if fits(least, most) => {
                Some(vec![DataType::Utf8; found.len()])
            }
            Self::Key(least, most) | Self::KeyOrNull(least, most) if fits(least, most) => {
                Some(found.iter().enumerate().map(key).collect())
            }
            Self::Any(least, most) if fits(least, most) => Some(found.to_vec()),
            _ => None,
        }
    }
}

/// Returns whether a type is one that functions take for another.
fn is_near(found: &DataType, wanted: &DataType) -> bool {
    let is_text = matches!(found, DataType::Utf8 | DataType::Null);
    match wanted {
        DataType::Int64 => found.is_integer() || is_text,
        DataType::Float64 => as_number(found).is_some() || is_text,
        DataType::Binary => is_text || *found == DataType::Binary,
        _ => true,
    }
}

/// Makes the function of a definition.
pub(super) fn function(definition: &'static Definition) -> Arc<ScalarUDF> {
    function_with(definition, None)
}

/// Makes the function of a definition that may have a kernel.
pub(super) fn function_with(
    definition: &'static Definition,
    kernel: Option<ColumnKernel>,
) -> Arc<ScalarUDF> {
    let signature = Signature::user_defined(Volatility::Immutable);
    Arc::new(ScalarUDF::from(ByRow { definition, kernel, signature }))
}

#[derive(Debug)]
struct ByRow {
    definition: &'static Definition,
    kernel: Option<ColumnKernel>,
    signature: Signature,
}

impl PartialEq for ByRow {
    fn eq(&self, other: &Self) -> bool {
        self.definition.name == other.definition.name
    }
}

impl Eq for ByRow {}

impl Hash for ByRow {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.definition.name.hash(state);
    }
}

/// The type of a text in a struct of one field.
pub(super) fn marked(name: &str) -> Fields {
    vec![Field::new(name, DataType::Utf8, true)].into()
}

fn pair_fields() -> Fields {
    vec![Field::new("key", DataType::Utf8, true), Field::new("value", DataType::Utf8, true)].into()
}

impl ScalarUDFImpl for ByRow {
    fn name(&self) -> &'static str {
        self.definition.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, found: &[DataType]) -> Result<Vec<DataType>> {
        match self.definition.takes.types(found) {
            Some(types) => Ok(types),
            None => no_such_call(self.name(), found, "(…) with other arguments"),
        }
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        // One rule asks for this at each level of nested calls, in a time that grows with their cube.
        token::check()?;
        Ok(match self.definition.make {
            Make::Document(_) | Make::Text(_) => DataType::Utf8,
            Make::Bool(_) => DataType::Boolean,
            Make::Integer(_) => DataType::Int32,
            Make::BigInt(_) => DataType::Int64,
            Make::Double(_) => DataType::Float64,
            Make::Bytes(_) => DataType::Binary,
            Make::Date(_) => DataType::Date32,
            Make::TimeOfDay(_) => DataType::Time64(TimeUnit::Nanosecond),
            Make::WallTime(_) => DataType::Timestamp(TimeUnit::Nanosecond, None),
            Make::Texts(_) => DataType::new_list(DataType::Utf8, true),
            Make::Pairs(_) => DataType::new_list(DataType::Struct(pair_fields()), true),
            Make::Marked(name) => DataType::Struct(marked(name)),
        })
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let constant = args.args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_)));
        let rows = if constant { 1 } else { args.number_rows };
        // Constants are repeated for each row.
        for arg in args.args.iter().filter(|_| !constant) {
            if let ColumnarValue::Scalar(ScalarValue::Utf8(Some(text))) = arg {
                check(rows, |_| text.len() as i64)?;
            }
        }
        let by_kernel = |column: &ArrayRef| match &args.args[..] {
            [_, ColumnarValue::Scalar(constant)] => self.kernel?(column.as_string_opt()?, constant),
            _ => None,
        };
        let make = |arrays: &[ArrayRef], rows| {
            by_kernel(&arrays[0]).unwrap_or_else(|| self.made(arrays, rows))
        };
        if matches!(self.definition.make, Make::Document(_) | Make::Text(_) | Make::Bool(_))
            && let Some(made) = of_distinct(&args.args, make)?
        {
            return Ok(ColumnarValue::Array(made));
        }
        if let Some(ColumnarValue::Array(column)) = args.args.first()
            && let Some(made) = by_kernel(column)
        {
            return made.map(ColumnarValue::Array);
        }
        let arrays = args.args.iter().map(|arg| arg.to_array(rows)).collect::<Result<Vec<_>>>()?;
        let made = self.made(&arrays, rows)?;
        if arrays.is_empty() {
            return Ok(ColumnarValue::Scalar(ScalarValue::try_from_array(&made, 0)?));
        }
        scalar_if(&args.args, made)
    }
}

/// Calls a function for each row; of `None` it is NULL.
fn each<'a, T, C: FromIterator<Option<T>>>(
    rows: impl Iterator<Item = Option<Row<'a>>>,
    make: impl Fn(&Row<'a>) -> error::Result<Option<T>>,
) -> error::Result<C> {
    rows.map(|row| row.map_or(Ok(None), |row| token::check().and_then(|()| make(&row)))).collect()
}

impl ByRow {
    fn made(&self, arrays: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
        let is_strict = self.definition.takes.is_strict();
        let rows = (0..rows).map(|row| {
            let row = Row { arrays, row };
            let is_null = is_strict && (0..arrays.len()).any(|at| row.is_null(at));
            (!is_null).then_some(row)
        });
        Ok(match self.definition.make {
            Make::Document(make) | Make::Text(make) => {
                let mut texts = StringBuilder::with_capacity(rows.len(), 0);
                for row in rows {
                    token::check()?;
                    append(&mut texts, row.map_or(Ok(None), |row| make(&row))?.as_deref())?;
                }
                Arc::new(texts.finish())
            }
            Make::Bool(make) => Arc::new(each::<_, BooleanArray>(rows, make)?),
            Make::Integer(make) => Arc::new(each::<_, Int32Array>(rows, make)?),
            Make::BigInt(make) => Arc::new(each::<_, Int64Array>(rows, make)?),
            Make::Double(make) => Arc::new(each::<_, Float64Array>(rows, make)?),
            Make::Bytes(make) => Arc::new(each::<_, BinaryArray>(rows, make)?),
            Make::Date(make) => Arc::new(each::<_, Date32Array>(rows, make)?),
            Make::TimeOfDay(make) => Arc::new(each::<_, Time64NanosecondArray>(rows, make)?),
            Make::WallTime(make) => Arc::new(each::<_, TimestampNanosecondArray>(rows, make)?),
            Make::Texts(make) => {
                let mut lists = ListBuilder::new(StringBuilder::new());
                for row in rows {
                    token::check()?;
                    let texts = row.map(|row| make(&row)).transpose()?;
                    for text in texts.iter().flatten() {
                        append(lists.values(), text.as_deref())?;
                    }
                    lists.append(texts.is_some());
                }
                Arc::new(lists.finish())
            }
            Make::Pairs(make) => pairs(rows.map(|row| row.map(|row| make(&row)).transpose()))?,
            Make::Marked(name) => {
                let nulls = arrays[0].nulls().cloned();
                let columns = vec![Arc::clone(&arrays[0])];
                Arc::new(StructArray::try_new(marked(name), columns, nulls)?)
            }
        })
    }
}

fn pairs(rows: impl Iterator<Item = error::Result<Option<Pairs>>>) -> Result<ArrayRef> {
    let (mut keys, mut values) = (StringBuilder::new(), StringBuilder::new());
    let (mut lengths, mut valid) = (Vec::new(), Vec::new());
    for row in rows {
        token::check()?;
        let row = row?;
        valid.push(row.is_some());
        let row = row.unwrap_or_default();
        lengths.push(row.len());
        for (key, value) in row {
            keys.append_value(key);
            values.append_option(value);
        }
    }
    let columns: Vec<ArrayRef> = vec![Arc::new(keys.finish()), Arc::new(values.finish())];
    let items = StructArray::try_new(pair_fields(), columns, None)?;
    let item = Arc::new(Field::new_list_field(items.data_type().clone(), true));
    let offsets = OffsetBuffer::from_lengths(lengths);
    let nulls = Some(NullBuffer::from(valid));
    Ok(Arc::new(ListArray::try_new(item, offsets, Arc::new(items), nulls)?))
}

pub(super) fn append(texts: &mut StringBuilder, text: Option<&str>) -> Result<()> {
    if text.is_some_and(|text| text.len() > TEXT_BYTES_MAX) {
        return Err(too_large().into());
    }
    append_text(texts, text)
}
