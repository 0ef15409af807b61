//! Reads and builds the syntax trees of expressions for the rules.

use datafusion::arrow::datatypes::DataType;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Value,
};
use sql::parser::fold;
use sql::visit::change_expressions;
use values::sql_type::SqlType;

/// The functions that give one of their arguments.
pub(crate) const CHOOSING: [&str; 5] = ["coalesce", "greatest", "ifnull", "least", "nvl"];
/// The schemas with which TimescaleDB's functions may be named.
const EXTENSION_SCHEMAS: [&str; 2] = ["pg_extension", "public"];

/// Returns the expression of a template, with the operands in the places of `$1`, `$2` and so on.
pub(crate) fn fill(template: &str, operands: &[&Expr]) -> Expr {
    let mut filled = sql::written::read_expression(template).expect("the templates are valid");
    change_expressions(&mut filled, &mut |part| {
        if let Expr::Value(value) = part
            && let Value::Placeholder(name) = &value.value
            && let Ok(number) = name[1..].parse::<usize>()
        {
            *part = enclosed(operands[number - 1].clone());
        }
    });
    filled
}

/// Returns a cast to the type of a name.
pub(crate) fn cast(operand: &Expr, type_name: &str) -> Expr {
    fill(&format!("$1::{type_name}"), &[operand])
}

/// Puts an expression in parentheses, unless it is an operand in any place.
pub(crate) fn enclosed(expression: Expr) -> Expr {
    match expression {
        Expr::Identifier(_)
        | Expr::CompoundIdentifier(_)
        | Expr::Value(_)
        | Expr::Function(_)
        | Expr::Cast { .. }
        | Expr::Nested(_)
        | Expr::Subquery(_) => expression,
        other => Expr::Nested(Box::new(other)),
    }
}

/// Returns the name of the built-in function that an expression calls.
pub(crate) fn called(expression: &Expr) -> Option<String> {
    match expression {
        Expr::Function(call) => match sql::ast::parts(&call.name).ok()?.as_slice() {
            [name] => Some(name.clone()),
            [schema, name] if schema == sql::parser::PG_CATALOG => Some(name.clone()),
            _ => None,
        },
        Expr::Ceil { .. } => Some("ceil".to_owned()),
        Expr::Floor { .. } => Some("floor".to_owned()),
        _ => None,
    }
}

/// Returns the name of the function that an expression calls, which may have the schema of an extension.
pub(crate) fn called_of_extension(expression: &Expr) -> Option<String> {
    let Expr::Function(call) = expression else { return None };
    match sql::ast::parts(&call.name).ok()?.as_slice() {
        [schema, name] if EXTENSION_SCHEMAS.contains(&schema.as_str()) => Some(name.clone()),
        _ => called(expression),
    }
}

/// Returns the arguments of a call, the operands of an operator or a cast, the elements of an
/// array, or the results of a `CASE`.
pub(crate) fn operands_mut(expression: &mut Expr) -> Vec<&mut Expr> {
    match expression {
        Expr::BinaryOp { left, right, .. }
        | Expr::IsDistinctFrom(left, right)
        | Expr::IsNotDistinctFrom(left, right) => vec![left, right],
        Expr::UnaryOp { expr, .. }
        | Expr::Cast { expr, .. }
        | Expr::Ceil { expr, .. }
        | Expr::Floor { expr, .. }
        | Expr::Substring { expr, .. } => vec![expr],
        Expr::Like { expr, pattern, .. }
        | Expr::ILike { expr, pattern, .. }
        | Expr::SimilarTo { expr, pattern, .. } => vec![expr, pattern],
        Expr::InList { expr, list, .. } => [expr.as_mut()].into_iter().chain(list).collect(),
        Expr::Array(array) => array.elem.iter_mut().collect(),
        Expr::Case { conditions, else_result, .. } => {
            let results = conditions.iter_mut().map(|branch| &mut branch.result);
            results.chain(else_result.as_deref_mut()).collect()
        }
        Expr::Function(call) => match &mut call.args {
            FunctionArguments::List(list) => list.args.iter_mut().filter_map(value_of).collect(),
            _ => Vec::new(),
        },
        _ => Vec::new(),
    }
}

/// Returns the name of an argument that has one.
pub(crate) fn name_of(argument: &FunctionArg) -> Option<String> {
    match argument {
        FunctionArg::Named { name, .. } => Some(fold(name)),
        FunctionArg::ExprNamed { name, .. } => identifier(name),
        FunctionArg::Unnamed(_) => None,
    }
}

fn value_of(argument: &mut FunctionArg) -> Option<&mut Expr> {
    let (FunctionArg::Unnamed(arg)
    | FunctionArg::Named { arg, .. }
    | FunctionArg::ExprNamed { arg, .. }) = argument;
    if let FunctionArgExpr::Expr(value) = arg { Some(value) } else { None }
}

/// Returns copies of the [`operands_mut`].
pub(crate) fn operands(expression: &Expr) -> Vec<Expr> {
    operands_mut(&mut expression.clone()).into_iter().map(|operand| operand.clone()).collect()
}

/// Returns an expression in which `change` has replaced some operands, given with their positions;
/// `None` if it has replaced none.
pub(crate) fn with_operands(
    expression: &Expr,
    mut change: impl FnMut(usize, &Expr) -> Option<Expr>,
) -> Option<Expr> {
    let (mut changed, mut has_changed) = (expression.clone(), false);
    for (position, operand) in operands_mut(&mut changed).into_iter().enumerate() {
        if let Some(new) = change(position, operand) {
            (*operand, has_changed) = (new, true);
        }
    }
    has_changed.then_some(changed)
}

/// Returns whether an expression gives one of its operands.
pub(crate) fn is_choice(expression: &Expr) -> bool {
    matches!(expression, Expr::Case { .. })
        || called(expression).is_some_and(|name| CHOOSING.contains(&name.as_str()))
}

pub(crate) fn is_arithmetic(operator: &BinaryOperator) -> bool {
    use BinaryOperator::{Divide, Minus, Modulo, Multiply, Plus};
    matches!(operator, Plus | Minus | Multiply | Divide | Modulo)
}

pub(crate) fn is_comparison(expression: &Expr) -> bool {
    use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq, Spaceship};
    matches!(
        expression,
        Expr::BinaryOp { op: Eq | NotEq | Lt | LtEq | Gt | GtEq | Spaceship, .. }
            | Expr::InList { .. }
            | Expr::IsDistinctFrom(..)
            | Expr::IsNotDistinctFrom(..)
    )
}

pub(crate) fn is_null(expression: &Expr) -> bool {
    matches!(sql::ast::bare(expression), Expr::Value(literal) if literal.value == Value::Null)
}

/// Returns the digits of a literal number.
pub(crate) fn digits_of(expression: &Expr) -> Option<&str> {
    let Expr::Value(literal) = sql::ast::bare(expression) else { return None };
    if let Value::Number(digits, _) = &literal.value { Some(digits) } else { None }
}

/// Returns the name that an expression is, in lower case unless it is quoted.
pub(crate) fn identifier(expression: &Expr) -> Option<String> {
    if let Expr::Identifier(name) = expression { Some(fold(name)) } else { None }
}

/// Returns the precision and the scale of a `numeric` in the fixed form.
pub(crate) fn fixed_digits(ty: &SqlType) -> Option<(u8, i8)> {
    if let DataType::Decimal128(precision, scale) = ty.form {
        Some((precision, scale))
    } else {
        None
    }
}
