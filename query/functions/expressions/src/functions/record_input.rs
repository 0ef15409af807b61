//! The input of users' types: the text of a record, and the constraints of a domain.

use datafusion::arrow::datatypes::DataType::{Boolean, Int64, Utf8};
use datafusion::logical_expr::{Expr, lit};
use model::sqlstate::{CHECK_VIOLATION, NOT_NULL_VIOLATION};
use values::error::{Error, Result};
use values::value_rewrite::ValueRewrite;

use crate::functions::by_row::{Definition, Make, Row, Takes};

/// Gives the texts of the fields. Its second argument is their number.
pub const RECORD_FIELDS: &str = "__record_fields";

/// Fails if its first argument is false. Then come the domain and, unless it is NOT NULL, the constraint.
pub const DOMAIN_CHECK: &str = "__domain_check";

/// Gives the text of a value after a change of its type. Its second argument is a [`ValueRewrite`].
pub const REWRITE_VALUE: &str = "__rewrite_value";

pub(super) static REWRITE: Definition = Definition {
    name: REWRITE_VALUE,
    takes: Takes::Types(&[Utf8, Utf8], 2),
    make: Make::Text(|row| ValueRewrite::decode(row.text(1))?.apply(row.text(0)).map(Some)),
};

pub(super) static CHECK: Definition = Definition {
    name: DOMAIN_CHECK,
    takes: Takes::Types(&[Boolean, Utf8, Utf8], 2),
    make: Make::Bool(|row| match row.flag(0, true) {
        true => Ok(Some(true)),
        false => Err(domain_violation(row.text(1), row.has(2).then(|| row.text(2)))),
    }),
};

pub(super) static FIELDS: Definition = Definition {
    name: RECORD_FIELDS,
    takes: Takes::Types(&[Utf8, Int64], 2),
    make: Make::Texts(read),
};

/// Returns whether an expression is a check that cannot fail, and only names the domain of a value.
pub fn is_domain_mark(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call)
        if call.name() == DOMAIN_CHECK && call.args.len() == 2 && call.args[0] == lit(true))
}

/// Returns the error of a value that a check of a domain refuses, or else its NOT NULL.
pub fn domain_violation(domain: &str, check: Option<&str>) -> Error {
    match check {
        Some(name) => Error::new(
            CHECK_VIOLATION,
            format!("value for domain {domain} violates check constraint \"{name}\""),
        ),
        None => {
            Error::new(NOT_NULL_VIOLATION, format!("domain {domain} does not allow null values"))
        }
    }
}

fn read(row: &Row<'_>) -> Result<Vec<Option<String>>> {
    values::record::parse(row.text(0), row.whole(1).unwrap_or_default() as usize)
}
