//! Follows the domain of a value through expressions, for `pg_typeof` and the choice of an overload.
//!
//! Invariant: an expression has a domain only if it casts to one, or hands on a value that has one.
//! Types are copied freely on the way, so [`keeps_domain`] takes it from all other expressions.

use std::sync::Arc;

use datafusion::sql::sqlparser::ast;
use model::user_type::UserType;
use typing::SqlType;

use crate::typed::Typed;

/// Returns whether an expression may have a domain. Casts and calls decide for themselves.
pub(super) fn keeps_domain(tree: &ast::Expr) -> bool {
    use ast::Expr::{Array, Case, Cast, Collate, Function, Identifier, Subquery};
    match tree {
        ast::Expr::CompoundIdentifier(_) | ast::Expr::CompoundFieldAccess { .. } => true,
        Array(_) | Cast { .. } | Collate { .. } | Function(_) | Identifier(_) | Subquery(_) => true,
        Case { else_result, .. } => else_result.is_some(),
        _ => false,
    }
}

/// Returns the domain that all of some values have.
pub(super) fn common_domain(values: &[Typed]) -> Option<Arc<UserType>> {
    let (first, others) = values.split_first()?;
    first.ty.domain.clone().filter(|_| others.iter().all(|other| same_domain(&first.ty, &other.ty)))
}

/// Returns whether two types have the same domain, or both none.
pub(crate) fn same_domain(left: &SqlType, right: &SqlType) -> bool {
    match (left.domain.as_deref(), right.domain.as_deref()) {
        (Some(left), Some(right)) => {
            (&left.name, left.number, &left.body) == (&right.name, right.number, &right.body)
        }
        (left, right) => left.is_none() && right.is_none(),
    }
}

/// Returns the domain of the result of a built-in function, or of its elements.
pub(crate) fn domain_of_call(name: &str, arguments: &[Typed]) -> Option<Arc<UserType>> {
    match (name, arguments) {
        ("coalesce" | "greatest" | "least", _) => common_domain(arguments),
        ("lag" | "lead", [value, _, default]) => {
            value.ty.domain.clone().filter(|_| same_domain(&value.ty, &default.ty))
        }
        ("lag" | "lead" | "first_value" | "last_value" | "nth_value", [value, ..]) => {
            value.ty.domain.clone()
        }
        ("array_agg" | "unnest" | "array_remove", [value, ..]) => value.ty.scalar_domain(),
        ("array_append" | "array_prepend" | "array_cat", [value, _]) => {
            common_domain(arguments).and(value.ty.scalar_domain())
        }
        _ => None,
    }
}
