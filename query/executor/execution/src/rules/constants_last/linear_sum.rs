//! The function that computes `sum(factor * x + offset)` of integers from the sum, count and extremes of `x`.

use std::sync::Arc;

use datafusion::arrow::array::{Array, AsArray, Decimal128Array};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, Operator, ScalarFunctionArgs, ScalarUDFImpl, Signature,
    Volatility,
};
use expressions::registry::{self, PartialState, Role};
use model::sqlstate::NUMERIC_VALUE_OUT_OF_RANGE;
use values::error::Error;
use values::types::pg_name;

const WIDE: DataType = DataType::Decimal128(38, 0);

/// `linear_sum(sum, count, min, max)`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct LinearSum {
    factor: i128,
    offset: i128,
    /// The type in which the term of each row must fit.
    term_type: DataType,
    sum_type: DataType,
    signature: Signature,
}

impl LinearSum {
    /// Returns the function that replaces an aggregate, and its `x`.
    pub(super) fn of<'a>(
        call: &'a AggregateFunction,
        schema: &DFSchema,
    ) -> Option<(Self, &'a Expr)> {
        let state = registry::aggregate(&call.func).state;
        let (PartialState::Sum, [argument]) = (state, &call.params.args[..]) else { return None };
        let widens = |to: &DataType| matches!(to, DataType::Int64 | DataType::Decimal128(20, 0));
        let term = match argument {
            Expr::Cast(cast) if widens(cast.field.data_type()) => &cast.expr,
            other => other,
        };
        let Expr::ScalarFunction(operator) = term else { return None };
        let (value, constant, sign) = match &operator.args[..] {
            [value, Expr::Literal(constant, _)] => (value, constant, 1),
            [Expr::Literal(constant, _), value] => (value, constant, -1),
            _ => return None,
        };
        let term_type = Some(constant.data_type()).filter(DataType::is_signed_integer)?;
        let constant = i128::from(i64::try_from(constant.cast_to(&DataType::Int64).ok()?).ok()?);
        let (factor, offset) = match registry::scalar(&operator.func).role? {
            Role::IntegerArithmetic(Operator::Plus) => (1, constant),
            Role::IntegerArithmetic(Operator::Minus) => (sign, -sign * constant),
            Role::IntegerArithmetic(Operator::Multiply) => (constant, 0),
            _ => return None,
        };
        let sum_type = Expr::AggregateFunction(call.clone()).get_type(schema).ok()?;
        let signature = Signature::any(4, Volatility::Immutable);
        Some((Self { factor, offset, term_type, sum_type, signature }, value))
    }
}

impl ScalarUDFImpl for LinearSum {
    fn name(&self) -> &'static str {
        "linear_sum"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.sum_type.clone())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let wide = |at: usize| -> Result<Decimal128Array> {
            Ok(cast(&args.args[at].to_array(args.number_rows)?, &WIDE)?.as_primitive().clone())
        };
        // If the terms of both extremes fit, all do.
        for extremes in [wide(2)?, wide(3)?] {
            let terms = extremes.iter().map(|value| Some(self.factor * value? + self.offset));
            fitted(terms.collect(), &self.term_type)?;
        }
        let (sums, counts) = (wide(0)?, wide(1)?);
        let both = sums.iter().zip(&counts);
        let totals = both.map(|(sum, count)| Some(self.factor * sum? + self.offset * count?));
        fitted(totals.collect(), &self.sum_type).map(ColumnarValue::Array)
    }
}

fn fitted(numbers: Decimal128Array, to: &DataType) -> Result<Arc<dyn Array>> {
    let numbers = numbers.with_data_type(WIDE);
    let narrow = cast(&numbers, to)?;
    if narrow.null_count() > numbers.null_count() {
        let message = format!("{} out of range", pg_name(to));
        return Err(Error::new(NUMERIC_VALUE_OUT_OF_RANGE, message).into());
    }
    Ok(narrow)
}
