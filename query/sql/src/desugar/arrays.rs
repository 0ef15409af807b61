//! A quoted literal or an untyped parameter beside an array is an array: `tags || '{b,c}'`, `tags @> $1`.
//!
//! One exception keeps existing programs working. Beside an array of texts, `||` still appends a text that does not
//! begin with a brace, which PostgreSQL refuses.

use std::sync::Arc;

use datafusion::arrow::array::{AsArray, ListBuilder, StringBuilder};
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::utils::list_ndims;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility, cast,
};
use datafusion::sql::sqlparser::ast::BinaryOperator::{ArrowAt, AtArrow, PGOverlap, StringConcat};
use expressions::functions::array_search::{contains, overlaps};
use expressions::functions::scalar_if;
use values::array::parse_nested;
use values::error::Error;

/// Gives the untyped operands of the operators of arrays their type, and plans `&&`, `@>` and `<@`.
#[derive(Debug)]
pub struct ArrayOperands;

impl ExprPlanner for ArrayOperands {
    fn plan_binary_op(
        &self,
        mut expr: RawBinaryExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawBinaryExpr>> {
        if !matches!(expr.op, ArrowAt | AtArrow | PGOverlap | StringConcat) {
            return Ok(PlannerResult::Original(expr));
        }
        let is_concatenation = expr.op == StringConcat;
        let typed = |operand: Expr, other: &Expr| {
            let is_untyped = matches!(
                operand,
                Expr::Literal(ScalarValue::Utf8(Some(_)), _)
                    | Expr::Placeholder(Placeholder { field: None, .. })
            );
            match is_untyped.then(|| other.get_type(schema)) {
                Some(Ok(DataType::List(item)))
                    if is_concatenation && *item.data_type() == DataType::Utf8 =>
                {
                    appended(operand)
                }
                Some(Ok(array @ DataType::List(_))) => as_array(operand, array),
                _ => operand,
            }
        };
        expr.left = typed(expr.left, &expr.right);
        expr.right = typed(expr.right, &expr.left);
        let is_list = |side: &Expr| side.get_type(schema).is_ok_and(|of| list_ndims(&of) > 0);
        let of_arrays = !is_concatenation && is_list(&expr.left) && is_list(&expr.right);
        Ok(match expr.op {
            PGOverlap => PlannerResult::Planned(overlaps(expr.left, expr.right)),
            AtArrow if of_arrays => PlannerResult::Planned(contains(expr.left, expr.right)),
            ArrowAt if of_arrays => PlannerResult::Planned(contains(expr.right, expr.left)),
            _ => PlannerResult::Original(expr),
        })
    }
}

fn as_array(operand: Expr, array: DataType) -> Expr {
    match operand {
        Expr::Placeholder(Placeholder { id, .. }) => {
            let field = Arc::new(Field::new("", array, true));
            Expr::Placeholder(Placeholder::new_with_field(id, Some(field)))
        }
        literal => cast(literal, array),
    }
}

/// Returns what `||` adds to an array of texts.
fn appended(operand: Expr) -> Expr {
    if matches!(&operand, Expr::Literal(ScalarValue::Utf8(Some(text)), _) if !is_array(text)) {
        return operand;
    }
    let signature = Signature::user_defined(Volatility::Immutable);
    ScalarUDF::from(ArrayOrElement { signature }).call(vec![operand])
}

fn is_array(text: &str) -> bool {
    text.trim_start().starts_with('{')
}

/// `array_or_element(x)`: the array that a text spells, or else an array of that one text.
#[derive(Debug, PartialEq, Eq, Hash)]
struct ArrayOrElement {
    signature: Signature,
}

impl ScalarUDFImpl for ArrayOrElement {
    fn name(&self) -> &'static str {
        "array_or_element"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, found: &[DataType]) -> Result<Vec<DataType>> {
        // A parameter that a client has declared as an array has no type until it has a value.
        let is_list = matches!(found, [DataType::List(_)]);
        Ok(vec![if is_list { self.return_type(found)? } else { DataType::Utf8 }])
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::new_list(DataType::Utf8, true))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let arrays = ColumnarValue::values_to_arrays(&args.args)?;
        let Some(texts) = arrays[0].as_string_opt::<i32>() else { return Ok(args.args[0].clone()) };
        let mut lists = ListBuilder::new(StringBuilder::new());
        for text in texts {
            match text {
                None => lists.append_null(),
                Some(text) if !is_array(text) => lists.append_value([Some(text)]),
                Some(text) => {
                    let array = parse_nested(text)?;
                    if array.lengths.len() > 1 {
                        return Err(
                            Error::unsupported("|| of arrays of different dimensions").into()
                        );
                    }
                    lists.append_value(array.elements);
                }
            }
        }
        scalar_if(&args.args, Arc::new(lists.finish()))
    }
}
