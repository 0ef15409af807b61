//! Calls that return their argument, unless it has a text that is too long for the library which reads it next.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr::{Cast, TryCast};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, Operator, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature, Volatility,
};
use values::long_texts::{TextUse, reads_decimals};

/// Functions that cast their first argument.
pub(crate) const CASTS: [&str; 4] =
    ["arrow_cast", "arrow_try_cast", "cast_to_type", "try_cast_to_type"];

pub(crate) fn function(usage: TextUse) -> ScalarUDF {
    Checked(usage, Signature::any(1, Volatility::Immutable)).into()
}

/// Puts such a call around the operand that an expression reads as a pattern or as decimals.
pub(crate) fn guard_texts(mut expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    let Some((usage, _)) = read_operand(&mut expr) else { return Transformed::no(expr) };
    let to = (usage == TextUse::Decimal).then(|| expr.get_type(schema).unwrap_or(DataType::Null));
    let Some((_, operand)) = read_operand(&mut expr) else { return Transformed::no(expr) };
    let is_checked = match &*operand {
        Expr::Literal(value, _) => {
            value.try_as_str().is_some_and(|text| usage.check(text.unwrap_or_default()).is_ok())
        }
        Expr::ScalarFunction(call) => call.func.inner().is::<Checked>(),
        _ => false,
    };
    // The type of an operand takes longer to derive.
    let is_text = |to: DataType| {
        reads_decimals(&DataType::Utf8, &to)
            && operand.get_type(schema).is_ok_and(|from| reads_decimals(&from, &to))
    };
    let needs_call = !is_checked && to.is_none_or(is_text);
    if needs_call {
        *operand = function(usage).call(vec![std::mem::take(operand)]);
    }
    Transformed::new_transformed(expr, needs_call)
}

/// Returns the pattern of an expression, or the operand that it casts to its own type.
fn read_operand(expr: &mut Expr) -> Option<(TextUse, &mut Expr)> {
    use Operator::{RegexIMatch, RegexMatch, RegexNotIMatch, RegexNotMatch};
    use TextUse::{Decimal, Pattern};
    Some(match expr {
        Expr::Cast(Cast { expr, .. }) | Expr::TryCast(TryCast { expr, .. }) => {
            (Decimal, &mut **expr)
        }
        Expr::ScalarFunction(call) if CASTS.contains(&call.name()) => {
            (Decimal, call.args.first_mut()?)
        }
        Expr::WindowFunction(call) if matches!(call.fun.name(), "lag" | "lead") => {
            (Decimal, call.params.args.get_mut(2)?)
        }
        Expr::Like(like) => (Pattern, &mut *like.pattern),
        Expr::BinaryExpr(both)
            if matches!(both.op, RegexMatch | RegexIMatch | RegexNotMatch | RegexNotIMatch) =>
        {
            (Pattern, &mut *both.right)
        }
        _ => return None,
    })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Checked(TextUse, Signature);

impl ScalarUDFImpl for Checked {
    fn name(&self) -> &'static str {
        match self.0 {
            TextUse::Decimal => "checked_digits",
            TextUse::Pattern => "checked_pattern",
        }
    }

    fn signature(&self) -> &Signature {
        &self.1
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        Ok(types[0].clone())
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        Ok(Arc::clone(&args.arg_fields[0]))
    }

    fn invoke_with_args(&self, mut args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        self.0.check_all(&args.args[0].to_array(1)?)?;
        Ok(args.args.remove(0))
    }
}
