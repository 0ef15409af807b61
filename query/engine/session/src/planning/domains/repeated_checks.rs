//! Drops the NOT NULL of a domain where a value has that domain already, as PostgreSQL does. So
//! `d::domain` and a function's argument take the NULL that an outer join gives the column `d`.
//!
//! A plan does not show `d::int`, which loses the domain. So a second plan that keeps all casts
//! decides, and the checks of the two are paired by their order.

use analyzer::Parameters;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::execution::SessionState;
use datafusion::logical_expr::{Expr, LogicalPlan, lit};
use datafusion::sql::parser::Statement;
use expressions::functions::record_input::DOMAIN_CHECK;
use expressions::rules::walk::{for_each_expression, rewrite_expressions};
use expressions::walk::{Walk, WalkPlan};
use values::error::Result;

use super::{all_domains, of_value};
use crate::planning::relations::Relations;
use crate::state::Session;

impl Session {
    /// Returns the plan of a query without the checks that its values need not pass again.
    pub(crate) async fn without_repeated_checks(
        &self,
        plan: LogicalPlan,
        state: &SessionState,
        query: &Statement,
        parameters: Parameters<'_>,
    ) -> Result<LogicalPlan> {
        let (mut check_count, mut may_repeat) = (0, false);
        for_each_expression(&plan, |expr| {
            let Some((value, _)) = null_check(expr) else { return };
            let is_source = |part: &Expr| {
                Ok(matches!(part, Expr::Column(_) | Expr::ScalarSubquery(_) | Expr::Case(_)))
            };
            check_count += 1;
            may_repeat |= value.exists(is_source).unwrap_or(false);
        })?;
        let types: Vec<_> = match parameters {
            _ if !may_repeat => return Ok(plan),
            Parameters::TypesWithCasts(_) => return Ok(plan),
            Parameters::Values(values) => values.iter().map(|one| Some(one.data_type())).collect(),
            Parameters::Types(types) => types.to_vec(),
            Parameters::Inputs(inputs) => inputs.iter().map(|one| one.form.clone()).collect(),
        };
        let relations = Relations::new(self, state.catalog_list().as_ref());
        let types = Parameters::TypesWithCasts(&types);
        // A query that needs the values of its parameters keeps all checks.
        let Ok(with_casts) = relations.analyze(state, query, types).await else {
            return Ok(plan);
        };
        let mut are_repeated = Vec::new();
        drop_checks(with_casts.plan, |node, value, domain| {
            are_repeated.push(self.has_domain(node, value, domain));
            false
        })?;
        if are_repeated.len() != check_count || !are_repeated.contains(&true) {
            return Ok(plan);
        }
        let mut are_repeated = are_repeated.into_iter();
        drop_checks(plan, |_, _, _| are_repeated.next() == Some(true))
    }

    /// Returns whether a value that a node checks was of that domain before it was converted.
    fn has_domain(&self, node: &LogicalPlan, converted: &Expr, name: &str) -> bool {
        let mut operand = None;
        let walked = converted.apply(|part| {
            let Expr::TryCast(cast) = part else { return Ok(TreeNodeRecursion::Continue) };
            operand = Some(&*cast.expr);
            Ok(TreeNodeRecursion::Stop)
        });
        let is_of_domain = |input: &LogicalPlan| {
            of_value(self, input, operand)
                .is_ok_and(|own| own.is_some_and(|own| own.domain.name == name))
        };
        walked.is_ok()
            && all_domains(self).iter().filter(|one| one.name == name).count() == 1
            && (node.inputs().into_iter().any(is_of_domain)
                || (node.inputs().is_empty() && is_of_domain(node)))
    }
}

/// Returns the value and the domain of a check for NULL.
fn null_check(expr: &Expr) -> Option<(&Expr, &str)> {
    let Expr::ScalarFunction(call) = expr else { return None };
    match call.args.as_slice() {
        [Expr::IsNotNull(value), domain] if call.name() == DOMAIN_CHECK => {
            Some((&**value, domain.as_literal()?.try_as_str()??))
        }
        _ => None,
    }
}

/// Asks for each check for NULL, with its node, value and domain, whether it is to be dropped.
fn drop_checks(
    plan: LogicalPlan,
    mut is_dropped: impl FnMut(&LogicalPlan, &Expr, &str) -> bool,
) -> Result<LogicalPlan> {
    let rewritten = plan.rewrite_up_with_subqueries(&mut |node| {
        rewrite_expressions(node.clone(), |mut expr| {
            let drops =
                null_check(&expr).is_some_and(|(value, name)| is_dropped(&node, value, name));
            if drops && let Expr::ScalarFunction(call) = &mut expr {
                call.args[0] = lit(true);
            }
            Ok(Transformed::new_transformed(expr, drops))
        })
    })?;
    Ok(rewritten.data)
}
