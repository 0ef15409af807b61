//! The skeleton of functions that look something up for each row: what they take and return, and how a row is answered.
//! The session is among the options of the query.

use std::borrow::Cow;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, StringBuilder, new_empty_array};
use datafusion::arrow::datatypes::{DataType, FieldRef, Int64Type};
use datafusion::common::Result;
use datafusion::logical_expr::{
    ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use expressions::functions::{no_such_call, scalar_if};
use values::error::Error;
use values::named::ObjectNames;
use values::pg_type::{REGCLASS, arrow_type, pg_field};

use crate::pg_catalog::names::CatalogNames;
use crate::pg_catalog::rows::column;

/// What functions know of the session, among the options of its queries.
#[derive(Clone, Debug)]
pub struct SessionContext {
    pub names: Arc<CatalogNames>,
    /// The number that clients know the connection by.
    pub pid: i32,
}

values::session_option!(SessionContext, "session_context");

/// What a function answers for a row, as PostgreSQL writes it; `None` is NULL.
pub(super) type Answer = std::result::Result<Option<String>, Error>;

/// A function.
#[derive(Debug)]
pub(super) struct Lookup {
    pub(super) name: &'static str,
    /// The least and the most arguments.
    pub(super) arguments: (usize, usize),
    /// The OID of the type it returns.
    pub(super) returns: i32,
    /// Whether a NULL among the arguments is passed on; else the answer is NULL.
    pub(super) takes_null: bool,
    /// Whether it changes something, so that the planner must not call it.
    pub(super) has_effect: bool,
    pub(super) answer: fn(&Call<'_>) -> Answer,
}

impl Lookup {
    /// Makes a function that is NULL where an argument is.
    pub(super) const fn new(
        name: &'static str,
        arguments: (usize, usize),
        returns: i32,
        answer: fn(&Call<'_>) -> Answer,
    ) -> Self {
        Self { name, arguments, returns, takes_null: false, has_effect: false, answer }
    }
}

/// A call for one row.
pub(super) struct Call<'a> {
    pub(super) session: &'a SessionContext,
    arguments: &'a [ArrayRef],
    row: usize,
}

impl Call<'_> {
    pub(super) fn count(&self) -> usize {
        self.arguments.len()
    }

    /// Returns an argument as a text; what is left out is empty.
    pub(super) fn text(&self, at: usize) -> Cow<'_, str> {
        match self.arguments.get(at) {
            Some(array) if array.is_null(self.row) => Cow::Borrowed(""),
            Some(array) => match array.data_type() {
                DataType::Utf8 => Cow::Borrowed(array.as_string::<i32>().value(self.row)),
                DataType::Boolean => {
                    Cow::Borrowed(if array.as_boolean().value(self.row) { "t" } else { "f" })
                }
                _ => Cow::Owned(array.as_primitive::<Int64Type>().value(self.row).to_string()),
            },
            None => Cow::Borrowed(""),
        }
    }

    /// Returns whether an argument is given as a text, and so is a name.
    pub(super) fn is_text(&self, at: usize) -> bool {
        self.arguments.get(at).is_some_and(|array| *array.data_type() == DataType::Utf8)
    }

    /// Returns an argument as a number, `None` where it is NULL or none.
    pub(super) fn number(&self, at: usize) -> Option<i32> {
        self.text(at).parse().ok()
    }

    /// Returns the OID of a relation that an argument gives by name or by number.
    ///
    /// # Errors
    /// 42P01 for an unknown name.
    pub(super) fn relation(&self, at: usize) -> std::result::Result<i32, Error> {
        if let Some(number) = self.number(at) {
            return Ok(number);
        }
        let name = self.text(at);
        let missing = || Error::new("42P01", format!("relation \"{name}\" does not exist"));
        self.session.names.oid(REGCLASS, &name)?.ok_or_else(missing)
    }
}

#[derive(Debug)]
struct Function {
    lookup: &'static Lookup,
    signature: Signature,
}

impl PartialEq for Function {
    fn eq(&self, other: &Self) -> bool {
        self.lookup.name == other.lookup.name
    }
}

impl Eq for Function {}

impl std::hash::Hash for Function {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.lookup.name.hash(state);
    }
}

/// Makes the function that a lookup is.
pub(super) fn function(lookup: &'static Lookup) -> Arc<ScalarUDF> {
    let volatility = if lookup.has_effect { Volatility::Volatile } else { Volatility::Stable };
    let signature = Signature::user_defined(volatility);
    Arc::new(ScalarUDF::from(Function { lookup, signature }))
}

impl ScalarUDFImpl for Function {
    fn name(&self) -> &'static str {
        self.lookup.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, found: &[DataType]) -> Result<Vec<DataType>> {
        let (least, most) = self.lookup.arguments;
        let coerced = found.iter().map(|found| match found {
            DataType::Utf8 | DataType::Utf8View | DataType::Null => Some(DataType::Utf8),
            DataType::Boolean => Some(DataType::Boolean),
            number if number.is_integer() => Some(DataType::Int64),
            _ => None,
        });
        match coerced.collect::<Option<Vec<_>>>() {
            Some(coerced) if (least..=most).contains(&found.len()) => Ok(coerced),
            _ => no_such_call(self.lookup.name, found, " with names or OIDs"),
        }
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(arrow_type(self.lookup.returns))
    }

    fn return_field_from_args(&self, _: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        Ok(Arc::new(pg_field(self.lookup.name, self.lookup.returns, true)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let session = args.config_options.extensions.get::<SessionContext>();
        let session = session.ok_or_else(|| Error::internal("a query knows its session"))?;
        if self.lookup.has_effect && session.names.system.settings.refuses_effects() {
            let message =
                format!("a read-only or isolated request cannot call {}", self.lookup.name);
            let error = Error::new(model::sqlstate::READ_ONLY_SQL_TRANSACTION, message);
            return Err(error.hint("run it as a query of your own").into());
        }
        // Constant arguments must not fail a query that selects no row.
        if args.number_rows == 0 {
            return Ok(ColumnarValue::Array(new_empty_array(args.return_type())));
        }
        let arrays = ColumnarValue::values_to_arrays(&args.args)?;
        let count = arrays.first().map_or(1, |array| array.len());
        let mut answers = StringBuilder::new();
        for row in 0..count {
            values::token::check()?;
            let call = Call { session, arguments: &arrays, row };
            let has_null = arrays.iter().any(|array| array.is_null(row));
            let is_null = has_null && !self.lookup.takes_null;
            answers.append_option(if is_null { None } else { (self.lookup.answer)(&call)? });
        }
        let answers = column(&answers.finish(), self.lookup.name, self.lookup.returns)?;
        scalar_if(&args.args, answers)
    }
}
