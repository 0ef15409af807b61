//! DataFusion's `date_part`, without its wrong answers for years BC and for years that timestamps do not reach.

use std::sync::Arc;

use datafusion::arrow::array::AsArray;
use datafusion::arrow::datatypes::{DataType, FieldRef, Int32Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::functions::datetime::date_part;
use datafusion::logical_expr::preimage::PreimageResult;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
};

use crate::functions::scalar_if;

pub(super) fn function() -> ScalarUDF {
    ScalarUDF::from(DatePart(date_part()))
}

fn is_year_of_date(args: &[ColumnarValue]) -> bool {
    let [ColumnarValue::Scalar(unit), date] = args else { return false };
    let unit = unit.try_as_str().flatten().unwrap_or_default();
    date.data_type() == DataType::Date32
        && (unit.starts_with(['y', 'Y']) || unit.eq_ignore_ascii_case("isoyear"))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct DatePart(Arc<ScalarUDF>);

impl ScalarUDFImpl for DatePart {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn aliases(&self) -> &[String] {
        self.0.aliases()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        self.0.return_type(arguments)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        self.0.return_field_from_args(args)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let (is_year, given) = (is_year_of_date(&args.args), args.args.clone());
        let parts = self.0.invoke_with_args(args)?;
        if !is_year || parts.data_type() != DataType::Int32 {
            return Ok(parts);
        }
        // The year before 1 is -1.
        let years = parts.to_array(1)?;
        let years = years.as_primitive::<Int32Type>();
        scalar_if(&given, Arc::new(years.unary::<_, Int32Type>(|year| year - i32::from(year < 1))))
    }

    /// The optimizer compares the time itself with the bounds of a year. Those beyond its range would be NULL.
    fn preimage(
        &self,
        args: &[Expr],
        year: &Expr,
        context: &SimplifyContext,
    ) -> Result<PreimageResult> {
        if matches!(year.as_literal(), Some(ScalarValue::Int32(Some(..1)))) {
            return Ok(PreimageResult::None);
        }
        Ok(match self.0.preimage(args, year, context)? {
            PreimageResult::Range { interval, .. } if interval.is_unbounded() => {
                PreimageResult::None
            }
            other => other,
        })
    }
}
