//! Operands that PostgreSQL refuses to mix. Enums, `uuid` and JSON were strings like any other, and
//! a string beside a number mostly made that a string too. An integer beside a date counted days,
//! and a literal without a type took any.
//!
//! These rules apply only to an expression that is not valid as it is.

use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, FunctionArguments};
use sql::ast::literal_text;
use values::pg_type as pg;
use values::sql_type::SqlType;

use crate::Rewriter;
use crate::tree::{called, cast, fill, is_choice, is_comparison, is_null, operands, with_operands};

/// The types that are tried for a literal whose place leaves its type open.
const LITERAL_TYPES: [&str; 4] = ["timestamp", "jsonb", "bytea", "bigint"];

/// Returns whether a value was held as a string.
pub(crate) fn is_string(value: &Expr, ty: &SqlType) -> bool {
    literal_text(value).is_some() || (ty.form.is_string() && !ty.is_unknown())
}

/// Returns a value as a text, unless it is one already or has no type.
pub(crate) fn as_text(value: &Expr, ty: &SqlType) -> Option<Expr> {
    (!ty.is(pg::TEXT) && !ty.is_unknown()).then(|| cast(value, "text"))
}

/// Returns a value in the type that it got beside some others, if that is a date or a `bytea`.
pub(crate) fn as_date_or_bytes(value: &Expr, ty: &SqlType, all: &[SqlType]) -> Option<Expr> {
    let has = |oid| all.iter().any(|other| other.is(oid));
    if has(pg::DATE) && ty.form.is_integer() {
        return Some(fill("(DATE '1970-01-01' + $1::integer)", &[value]));
    }
    let is_typed_string = ty.form.is_string() && !ty.is_unknown();
    (has(pg::BYTEA) && is_typed_string).then(|| fill("convert_to($1::text, 'UTF8')", &[value]))
}

impl Rewriter<'_> {
    pub(crate) fn of_mixed_types(&mut self, node: &Expr) -> Option<Expr> {
        let may_mix = is_comparison(node)
            || called(node).is_some()
            || matches!(
                node,
                Expr::Case { .. }
                    | Expr::Array(_)
                    | Expr::Substring { .. }
                    | Expr::BinaryOp { op: BinaryOperator::StringConcat, .. }
            );
        let has_null = matches!(node, Expr::BinaryOp { .. }) && operands(node).iter().any(is_null);
        if !(may_mix || has_null) || self.is_valid(node) {
            return None;
        }
        let types: Vec<_> = operands(node).iter().map(|value| self.type_of(value)).collect();
        let typed_literals = LITERAL_TYPES.map(|name| {
            with_operands(node, |at, value| {
                (at == 0 && types[0].is_unknown()).then(|| cast(value, name))
            })
        });
        let candidates = [
            without_clauses(node),
            self.with_one_type(node),
            with_operands(node, |at, value| as_date_or_bytes(value, &types[at], &types)),
            self.with_boolean_conditions(node),
        ];
        let candidates = candidates.into_iter().chain(typed_literals).chain([of_null(node)]);
        candidates.flatten().find(|candidate| self.is_valid(candidate))
    }

    /// A number as the condition of a `CASE` was true unless it was 0.
    fn with_boolean_conditions(&mut self, node: &Expr) -> Option<Expr> {
        let mut node = node.clone();
        let Expr::Case { operand: None, conditions, .. } = &mut node else { return None };
        for branch in conditions {
            if self.type_of(&branch.condition).is_number() {
                branch.condition = fill("$1 <> 0", &[&branch.condition]);
            }
        }
        Some(node)
    }

    fn with_one_type(&mut self, node: &Expr) -> Option<Expr> {
        let (name, values) = (called(node).unwrap_or_default(), operands(node));
        let types: Vec<_> = values.iter().map(|value| self.type_of(value)).collect();
        let are_strings: Vec<_> =
            values.iter().zip(&types).map(|(it, ty)| is_string(it, ty)).collect();
        let is_all_strings = are_strings.iter().zip(&types).all(|(is, ty)| *is || ty.is_unknown());
        let to_texts = || with_operands(node, |at, value| as_text(value, &types[at]));
        match name.as_str() {
            "substr" | "substring" | "to_json" | "to_jsonb" => {
                with_operands(node, |at, value| (at == 0).then(|| cast(value, "text")))
            }
            "ifnull" | "nvl" => to_texts(),
            _ if is_all_strings => to_texts(),
            // These read a string as a value of the other type.
            "coalesce" | "greatest" | "least" => {
                let other =
                    types.iter().find(|ty| !ty.form.is_string() && !ty.is_unknown())?.name();
                let is_typed_string = |at: usize| are_strings[at] && !types[at].is_unknown();
                with_operands(node, |at, value| {
                    is_typed_string(at).then(|| cast(&cast(value, "text"), &other))
                })
            }
            _ if is_choice(node) && are_strings.contains(&true) => to_texts(),
            _ if matches!(node, Expr::Substring { .. } | Expr::BinaryOp { .. })
                && !is_comparison(node) =>
            {
                to_texts()
            }
            _ => None,
        }
    }
}

/// Returns the result of a test for containment of which one operand is NULL.
fn of_null(node: &Expr) -> Option<Expr> {
    use BinaryOperator::{ArrowAt, AtArrow};
    let is_test = matches!(node, Expr::BinaryOp { op: AtArrow | ArrowAt, .. });
    (is_test && operands(node).iter().any(is_null)).then(|| fill("NULL::boolean", &[]))
}

/// Returns a call without `DISTINCT` and `ORDER BY`, which a function that is no aggregate ignored.
fn without_clauses(node: &Expr) -> Option<Expr> {
    let mut node = node.clone();
    let Expr::Function(call) = &mut node else { return None };
    let FunctionArguments::List(list) = &mut call.args else { return None };
    let has_clauses = list.duplicate_treatment.take().is_some() | !list.clauses.is_empty();
    list.clauses.clear();
    has_clauses.then_some(node)
}
