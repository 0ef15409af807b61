//! Aggregates of floats: overflow is an error, and NaN is above all numbers.

use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::Expr;
use expressions::functions::float_checks::{ADDED, SQUARED, TOTAL};
use values::error::Result;

use super::definitions::renamed;
use super::implementations::unfit;
use super::{Arguments, Clauses};
use crate::analyzer::Analyzer;
use crate::typed::Typed;

/// The aggregates of one argument that add its values.
const ADDING: [&str; 7] =
    ["avg", "stddev", "stddev_pop", "stddev_samp", "sum", "var_pop", "var_samp"];

fn is_of_pairs(name: &str) -> bool {
    ["corr", "covar_", "regr_"].iter().any(|start| name.starts_with(start))
}

/// Returns the aggregate that a name such as `cnosdb.avg` means.
pub(super) fn unchecked_name(called: &str) -> Option<&str> {
    let own = renamed(called.strip_prefix("cnosdb.")?, 1);
    (is_of_pairs(own) || ADDING.contains(&own)).then_some(own)
}

impl Analyzer<'_> {
    /// Calls an aggregate with the types of its implementation, and without checks. An upgraded view
    /// needs that, because its sealed windows hold the states of exactly this call.
    pub(super) fn unchecked_aggregate(
        &mut self,
        name: &str,
        given: Arguments,
        clauses: &Clauses,
    ) -> Result<Typed> {
        if clauses.has_star || !clauses.within_group.is_empty() {
            return Err(unfit(name));
        }
        let arguments = self.positional(name, given, clauses)?;
        if arguments.iter().any(|one| one.ty.is_free())
            && let Some(value) = self.numeric_aggregate(name, &arguments, clauses)?
        {
            return Ok(value);
        }
        self.library_aggregate(name, arguments, clauses)
    }

    /// Calls an aggregate, and checks its result if that is a double.
    pub(super) fn checked_aggregate(
        &mut self,
        name: &str,
        mut arguments: Vec<Typed>,
        clauses: &Clauses,
    ) -> Result<Typed> {
        let is_of_pairs = is_of_pairs(name);
        if !(is_of_pairs || ADDING.contains(&name)) {
            return self.library_aggregate(name, arguments, clauses);
        }
        let mut has_extremes = false;
        for value in arguments.iter_mut().filter(|one| one.ty.form == DataType::Float64) {
            let column = match &value.expr {
                Expr::Cast(cast) => cast.expr.try_as_col(),
                other => other.try_as_col(),
            };
            let scope = &self.level()?.scope;
            let form =
                column.and_then(|column| scope.find(column)).map(|(_, named)| &named.ty.form);
            if form.is_some_and(|form| form.is_numeric() && *form != DataType::Float64) {
                continue;
            }
            // Storage aggregates only plain columns, FILTER may leave the large values out, and
            // variances must take values up to the root of the greatest double.
            let is_light =
                matches!(name, "avg" | "sum") && (column.is_none() || clauses.window.is_some());
            if clauses.filter.is_some() || !(is_light || is_of_pairs) {
                has_extremes = true;
            } else {
                let check = if is_of_pairs { SQUARED } else { ADDED };
                *value = self.implementation(check, vec![value.clone()])?;
            }
        }
        let total = self.library_aggregate(name, arguments.clone(), clauses)?;
        if name == "avg" && total.ty.oid() == values::pg_type::INTERVAL {
            // The operator rounds to microseconds.
            return self.operator(total, "*", Typed::literal(1.0));
        }
        if total.ty.form != DataType::Float64 {
            return Ok(total);
        }
        let plain = Clauses { is_distinct: false, order: Vec::new(), ..clauses.clone() };
        let mut also = |name| self.library_aggregate(name, arguments.clone(), &plain);
        let is_volatile = total.expr.is_volatile();
        let total = match (name, arguments.as_slice()) {
            _ if is_volatile => total,
            (_, [_]) if has_extremes => {
                let all = vec![total, also("min")?, also("max")?];
                return self.implementation(TOTAL, all);
            }
            ("corr", _) => {
                let both = vec![total, also("covar_pop")?];
                self.expand("CASE WHEN isnan($2) THEN $2 ELSE $1 END", both)?
            }
            ("regr_r2", _) => {
                let all = vec![total, also("regr_sxx")?, also("regr_syy")?];
                self.expand("CASE WHEN $2 <> 0 AND $3 = 0 THEN 1 ELSE $1 END", all)?
            }
            _ => total,
        };
        self.with_one_nan(total)
    }

    /// Removes the sign of a NaN, by which Arrow would sort it below all numbers.
    pub(super) fn with_one_nan(&self, value: Typed) -> Result<Typed> {
        if value.ty.form != DataType::Float64 {
            return Ok(value);
        }
        self.implementation(TOTAL, vec![value, Typed::null(), Typed::null()])
    }
}
