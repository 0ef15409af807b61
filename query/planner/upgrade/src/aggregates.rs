//! Sums, means and variances.
//!
//! A sum of bigints was a bigint whose quotients have fractions. It becomes `int8(sum(b))`, by which
//! the old views above a rewritten one still recognize it.
//!
//! Sealed windows name their states by the aggregate calls of the plan, and PostgreSQL's checks for
//! overflow add calls. So a view with such states gets `cnosdb.avg(x)`, which is the bare call.

use datafusion::arrow::datatypes::DataType;
use datafusion::sql::sqlparser::ast::{Expr, Ident};
use values::pg_type as pg;
use values::sql_type::SqlType;

use crate::Rewriter;
use crate::numbers::was_bigint;
use crate::tree::{called, cast, fill, fixed_digits, operands, with_operands};

const SPREADS: [&str; 6] =
    ["stddev", "stddev_pop", "stddev_samp", "var_pop", "var_samp", "variance"];
/// The digits after the point that the mean of a fixed `numeric` had beyond those of its values.
const MEAN_DIGITS: i8 = 4;

/// Returns whether an expression is a rewritten sum of bigints.
pub fn is_marked_sum(expression: &Expr) -> bool {
    let is_sum = |argument: &Expr| match argument {
        Expr::Function(call) => sql::ast::parts(&call.name)
            .is_ok_and(|name| name.last().is_some_and(|own| own == "sum")),
        _ => false,
    };
    called(expression).is_some_and(|name| name == "int8") && operands(expression).iter().any(is_sum)
}

impl Rewriter<'_> {
    pub(crate) fn of_aggregates(&mut self, call: &Expr) -> Option<Expr> {
        let name = called(call)?;
        let is_of_pairs = ["corr", "covar_", "regr_"].iter().any(|start| name.starts_with(start));
        if !(is_of_pairs || name == "sum" || name == "avg" || SPREADS.contains(&name.as_str())) {
            return None;
        }
        let argument = operands(call).into_iter().next()?;
        let ty = self.type_of(&argument);
        if !ty.form.is_numeric() {
            return None;
        }
        let rewritten = match self.facts.keeps_states {
            true => Some(bare_call(call, name.clone())),
            false if is_of_pairs => None,
            false => with_old_type(&name, call, &ty),
        };
        let is_of_bigints = ty.is(pg::INT8) || (ty.is(pg::INT4) && was_bigint(&argument));
        match name == "sum" && is_of_bigints {
            true => Some(fill("int8($1)", &[rewritten.as_ref().unwrap_or(call)])),
            false => rewritten,
        }
    }
}

fn bare_call(call: &Expr, name: String) -> Expr {
    let mut call = call.clone();
    if let Expr::Function(function) = &mut call {
        function.name = vec![Ident::new("cnosdb"), Ident::new(name)].into();
    }
    call
}

fn with_old_type(name: &str, call: &Expr, argument: &SqlType) -> Option<Expr> {
    match (name, fixed_digits(argument)) {
        ("avg", Some((precision, scale))) => {
            let precision = precision.saturating_add_signed(MEAN_DIGITS).min(38);
            let scale = (scale + MEAN_DIGITS).min(38);
            Some(fill(&format!("trunc($1, {scale})::numeric({precision}, {scale})"), &[call]))
        }
        ("sum", _) if argument.form != DataType::Float32 => None,
        _ if argument.form == DataType::Float64 => None,
        _ => with_operands(call, |_, number| Some(cast(number, "float8"))),
    }
}
