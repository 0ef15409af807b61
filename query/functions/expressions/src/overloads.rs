//! A function with PostgreSQL's types, and how it runs over a batch. NULL makes NULL.
//!
//! The crates `geography`, `containers` and `text_search` are tables of such functions, and the
//! analyzer chooses among those of one name.

use std::any::Any;
use std::cell::{OnceCell, RefCell};
use std::collections::HashMap;
use std::hash::{Hash, Hasher};
use std::rc::Rc;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BinaryArray, BooleanArray, Float32Array, Float64Array, Int32Array,
    Int64Array, ListBuilder, StringArray, StringBuilder,
};
use datafusion::arrow::datatypes::{DataType, Float64Type, Int64Type};
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use values::error::{Error, Result};
use values::pg_type as pg;
use values::spatial::Spatial;
use values::sql_type::SqlType;

use crate::functions::scalar_if;
use crate::functions::size_limits::check_batch;

/// One signature of a function or an operator.
#[derive(Debug)]
pub struct Function {
    /// Its names, and the symbols of its operators. Plans have the first.
    pub names: &'static [&'static str],
    /// The OIDs of the types of its parameters.
    pub takes: &'static [i32],
    /// The name of the last parameter, if that may be left out.
    pub option: Option<&'static str>,
    make: Make,
}

type Code<T> = fn(&Row<'_>) -> Result<Option<T>>;

/// The type of a result, and the code that computes it.
#[derive(Clone, Copy, Debug)]
pub enum Make {
    Bool(Code<bool>),
    Integer(Code<i32>),
    BigInt(Code<i64>),
    Real(Code<f32>),
    Double(Code<f64>),
    Bytes(Code<Vec<u8>>),
    /// The string of the type with this OID.
    Text(i32, Code<String>),
    Texts(Code<Vec<Option<String>>>),
    Geometry(Code<Spatial>),
    Geography(Code<Spatial>),
}

/// What [`Row::prepared`] has made of a string.
type Prepared = Result<Rc<dyn Any>>;

/// The arguments of a call in one row.
pub struct Row<'a> {
    /// A constant has one element.
    arrays: &'a [ArrayRef],
    index: usize,
    constants: Vec<OnceCell<Prepared>>,
    long_strings: RefCell<HashMap<&'a str, Prepared>>,
}

/// Declares a signature.
pub const fn function(
    names: &'static [&'static str],
    takes: &'static [i32],
    make: Make,
) -> Function {
    Function { names, takes, option: None, make }
}

impl Function {
    /// Returns the OID of its result's type.
    pub fn returns(&self) -> i32 {
        match self.make {
            Make::Bool(_) => pg::BOOL,
            Make::Integer(_) => pg::INT4,
            Make::BigInt(_) => pg::INT8,
            Make::Real(_) => pg::FLOAT4,
            Make::Double(_) => pg::FLOAT8,
            Make::Bytes(_) => pg::BYTEA,
            Make::Text(oid, _) => oid,
            Make::Texts(_) => pg::TEXT_ARRAY,
            Make::Geometry(_) => pg::GEOMETRY,
            Make::Geography(_) => pg::GEOGRAPHY,
        }
    }

    /// Returns the function of a plan. Its name has its types, and is that in the registry.
    pub fn implementation(&'static self) -> Arc<ScalarUDF> {
        let types: Vec<_> = self.takes.iter().map(|oid| pg::name(*oid).replace(' ', "_")).collect();
        let name = format!("__{}_of_{}", self.names[0], types.join("_"));
        let signature = Signature::user_defined(Volatility::Immutable);
        Arc::new(ScalarUDF::from(Implementation { name, signature, function: self }))
    }

    /// Returns whether a call may have so many arguments.
    pub fn admits(&self, count: usize) -> bool {
        count == self.takes.len() || (self.option.is_some() && count + 1 == self.takes.len())
    }

    /// Lets a call leave out the last parameter, which has this name.
    pub const fn optional(self, last: &'static str) -> Self {
        Self { option: Some(last), ..self }
    }
}

impl<'a> Row<'a> {
    #[inline]
    pub fn has(&self, at: usize) -> bool {
        at < self.arrays.len()
    }

    #[inline]
    pub fn text(&self, at: usize) -> &'a str {
        self.arrays[at].as_string::<i32>().value(self.place(at))
    }

    #[inline]
    pub fn bytes(&self, at: usize) -> &'a [u8] {
        self.arrays[at].as_binary::<i32>().value(self.place(at))
    }

    #[inline]
    pub fn number(&self, at: usize) -> f64 {
        self.arrays[at].as_primitive::<Float64Type>().value(self.place(at))
    }

    #[inline]
    pub fn integer(&self, at: usize) -> i64 {
        self.arrays[at].as_primitive::<Int64Type>().value(self.place(at))
    }

    #[inline]
    pub fn integer_or(&self, at: usize, default: i64) -> i64 {
        if self.has(at) { self.integer(at) } else { default }
    }

    #[inline]
    pub fn is_false(&self, at: usize) -> bool {
        self.has(at) && !self.arrays[at].as_boolean().value(self.place(at))
    }

    #[inline]
    pub fn list(&self, at: usize) -> ArrayRef {
        self.arrays[at].as_list::<i32>().value(self.place(at))
    }

    /// Returns the elements of an array of strings.
    pub fn texts(&self, at: usize) -> Vec<Option<String>> {
        self.list(at).as_string::<i32>().iter().map(|text| text.map(str::to_owned)).collect()
    }

    /// Reads a string. A constant is read once in a batch, and so is each string that is longer
    /// than `short_bytes_max`. A function must read all its strings as the same type.
    pub fn prepared<T: Any>(
        &self,
        at: usize,
        short_bytes_max: usize,
        read: fn(&str) -> Result<T>,
    ) -> Result<Rc<T>> {
        let text = self.text(at);
        let shared = || -> Prepared { Ok(Rc::new(read(text)?)) };
        let value = if self.arrays[at].len() == 1 {
            self.constants[at].get_or_init(shared).clone()?
        } else if text.len() > short_bytes_max {
            self.long_strings.borrow_mut().entry(text).or_insert_with(shared).clone()?
        } else {
            return read(text).map(Rc::new);
        };
        value.downcast().map_err(|_| Error::internal("an argument was read as two types"))
    }

    #[inline]
    fn place(&self, at: usize) -> usize {
        self.index.min(self.arrays[at].len() - 1)
    }
}

#[derive(Debug)]
struct Implementation {
    name: String,
    signature: Signature,
    function: &'static Function,
}

impl PartialEq for Implementation {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Implementation {}

impl Hash for Implementation {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl ScalarUDFImpl for Implementation {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, found: &[DataType]) -> datafusion::common::Result<Vec<DataType>> {
        if !self.function.admits(found.len()) {
            return datafusion::common::plan_err!("{} takes other arguments", self.name);
        }
        Ok(self.function.takes[..found.len()].iter().map(|oid| SqlType::of(*oid).form).collect())
    }

    fn return_type(&self, _: &[DataType]) -> datafusion::common::Result<DataType> {
        values::token::check()?;
        Ok(pg::arrow_type(self.function.returns()))
    }

    fn invoke_with_args(
        &self,
        call: ScalarFunctionArgs,
    ) -> datafusion::common::Result<ColumnarValue> {
        // The engine does not ask for the types of a call without arguments.
        self.coerce_types(&call.args.iter().map(ColumnarValue::data_type).collect::<Vec<_>>())?;
        let arrays = call
            .args
            .iter()
            .map(|one| one.to_array(1))
            .collect::<datafusion::common::Result<Vec<_>>>()?;
        let made: ArrayRef = match self.function.make {
            Make::Bool(code) => Arc::new(BooleanArray::from(each(&arrays, code)?)),
            Make::Integer(code) => Arc::new(Int32Array::from(each(&arrays, code)?)),
            Make::BigInt(code) => Arc::new(Int64Array::from(each(&arrays, code)?)),
            Make::Real(code) => Arc::new(Float32Array::from(each(&arrays, code)?)),
            Make::Double(code) => Arc::new(Float64Array::from(each(&arrays, code)?)),
            Make::Bytes(code) => Arc::new(BinaryArray::from_iter(each_sized(&arrays, code)?)),
            Make::Text(_, code) => Arc::new(StringArray::from(each_sized(&arrays, code)?)),
            Make::Texts(code) => each_list(&arrays, code)?,
            Make::Geometry(code) | Make::Geography(code) => {
                let stored = |row: &Row<'_>| code(row)?.as_ref().map(Spatial::stored).transpose();
                Arc::new(StringArray::from(each_sized(&arrays, stored)?))
            }
        };
        scalar_if(&call.args, made)
    }
}

fn each<T>(
    arrays: &[ArrayRef],
    mut code: impl FnMut(&Row<'_>) -> Result<Option<T>>,
) -> Result<Vec<Option<T>>> {
    let count = arrays.iter().map(Array::len).find(|count| *count != 1).unwrap_or(1);
    let constants = vec![OnceCell::new(); arrays.len()];
    let mut row = Row { arrays, index: 0, constants, long_strings: RefCell::default() };
    let made = (0..count).map(|index| {
        values::token::check()?;
        row.index = index;
        let has_null = arrays.iter().enumerate().any(|(at, array)| array.is_null(row.place(at)));
        if has_null { Ok(None) } else { code(&row) }
    });
    made.collect()
}

/// Does [`each`] for results whose bytes must fit one array.
fn each_sized<T: AsRef<[u8]>>(
    arrays: &[ArrayRef],
    code: impl Fn(&Row<'_>) -> Result<Option<T>>,
) -> Result<Vec<Option<T>>> {
    let mut total_bytes = 0;
    each(arrays, |row| {
        let made = code(row)?;
        let bytes = made.as_ref().map_or(0, |made| made.as_ref().len());
        total_bytes += bytes;
        check_batch(total_bytes, bytes).map(|()| made)
    })
}

/// Does [`each`] for arrays of strings.
fn each_list(arrays: &[ArrayRef], code: Code<Vec<Option<String>>>) -> Result<ArrayRef> {
    let (mut lists, mut total_bytes) = (ListBuilder::new(StringBuilder::new()), 0);
    lists.extend(each(arrays, |row| {
        let made = code(row)?;
        let bytes = made
            .iter()
            .flatten()
            .map(|one| size_of_val(one) + one.as_ref().map_or(0, String::len))
            .sum();
        total_bytes += bytes;
        check_batch(total_bytes, bytes).map(|()| made)
    })?);
    Ok(Arc::new(lists.finish()))
}
