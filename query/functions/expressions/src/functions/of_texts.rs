//! Functions of texts that take numbers as well, as their digits: `starts_with(1234, 12)`.
//!
//! PostgreSQL refuses such calls; the programs that come from the original CnosDB have them. Likewise `coalesce` takes
//! the text of an array beside an array, and of a time beside a time: `coalesce(names, '{}')`.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::Result;
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::type_coercion::functions::fields_with_udf;
use datafusion::logical_expr::{
    ColumnarValue, Documentation, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature,
};

/// Those whose texts may be numbers.
const OF_TEXTS: [&str; 19] = [
    "ascii",
    "bit_length",
    "btrim",
    "contains",
    "ends_with",
    "initcap",
    "lower",
    "ltrim",
    "md5",
    "octet_length",
    "repeat",
    "replace",
    "rtrim",
    "split_part",
    "starts_with",
    "string_to_array",
    "strpos",
    "substr",
    "upper",
];

/// Those whose arrays may be texts.
const OF_ARRAYS: [&str; 2] = ["array_concat", "coalesce"];

/// Lets a function of texts take numbers, and one of arrays texts; any other stays as it is.
pub(super) fn lenient(function: Arc<ScalarUDF>) -> Arc<ScalarUDF> {
    if !OF_TEXTS.contains(&function.name()) && !OF_ARRAYS.contains(&function.name()) {
        return function;
    }
    let signature = Signature::user_defined(function.signature().volatility);
    Arc::new(ScalarUDF::from(OfTexts { inner: function, signature }))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct OfTexts {
    inner: Arc<ScalarUDF>,
    signature: Signature,
}

impl OfTexts {
    fn coerced(&self, found: &[DataType]) -> Result<Vec<DataType>> {
        let field = |found: &DataType| Arc::new(Field::new("argument", found.clone(), true));
        let fields: Vec<FieldRef> = found.iter().map(field).collect();
        let wanted = fields_with_udf(&fields, self.inner.as_ref())?;
        Ok(wanted.iter().map(|field| field.data_type().clone()).collect())
    }
}

impl ScalarUDFImpl for OfTexts {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn aliases(&self) -> &[String] {
        self.inner.aliases()
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, found: &[DataType]) -> Result<Vec<DataType>> {
        if OF_ARRAYS.contains(&self.name()) {
            let is_time = |found: &DataType| {
                matches!(found, DataType::Timestamp(..) | DataType::Date32 | DataType::Interval(_))
            };
            let typed =
                found.iter().find(|found| matches!(found, DataType::List(_)) || is_time(found));
            let is_untyped = |one: &DataType| matches!(one, DataType::Utf8 | DataType::Null);
            let read = |one: &DataType| typed.filter(|_| is_untyped(one)).unwrap_or(one).clone();
            return self.inner.coerce_types(&found.iter().map(read).collect::<Vec<_>>());
        }
        let refused = match self.coerced(found) {
            Ok(wanted) => return Ok(wanted),
            Err(error) => error,
        };
        // The fewest numbers first: some arguments are to be numbers.
        for count in 1..=found.len() {
            let mut read = found.to_vec();
            for one in read.iter_mut().take(count).filter(|found| found.is_numeric()) {
                *one = DataType::Utf8;
            }
            if let Ok(wanted) = self.coerced(&read) {
                return Ok(wanted);
            }
        }
        Err(refused)
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        self.inner.return_type(arguments)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        self.inner.return_field_from_args(args)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        self.inner.invoke_with_args(args)
    }

    fn simplify(&self, args: Vec<Expr>, info: &SimplifyContext) -> Result<ExprSimplifyResult> {
        self.inner.simplify(args, info)
    }

    fn short_circuits(&self) -> bool {
        self.inner.short_circuits()
    }

    fn conditional_arguments<'a>(
        &self,
        args: &'a [Expr],
    ) -> Option<(Vec<&'a Expr>, Vec<&'a Expr>)> {
        self.inner.conditional_arguments(args)
    }

    fn documentation(&self) -> Option<&Documentation> {
        self.inner.documentation()
    }
}
