//! Finds the domains of a query's columns, whose values have the base types in its plan.
//!
//! A column has one if it hands on a table's column of a domain, or a cast to one.

use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Distinct, Expr, JoinType, LogicalPlan};
use datafusion::sql::sqlparser::ast;
use expressions::functions::record_input::DOMAIN_CHECK;
use futures::future::BoxFuture;
use model::user_type::UserType;
use sql::statement::Statement;
use values::error::{Error, Result};

use crate::state::Session;

impl Session {
    /// Returns the domain of each column of a query; an empty list if the tenant has no domains.
    ///
    /// # Errors
    /// 0A000 for a cast to a domain whose name is that of a domain in another schema too.
    pub fn domains_of<'a>(
        &'a self,
        query: &'a Statement,
    ) -> BoxFuture<'a, Result<Vec<Option<ast::ObjectName>>>> {
        Box::pin(async move {
            let (Statement::Query(query), false) = (query, all_domains(self).is_empty()) else {
                return Ok(Vec::new());
            };
            let plan = self.analyze_types(query, &[]).await?.plan;
            let name = |own: UserType| {
                let path = own.database.iter().chain([&own.name]);
                Vec::from_iter(path.map(|part| sql::ast::quoted(part))).into()
            };
            (0..plan.schema().fields().len())
                .map(|at| Ok(of_column(self, &plan, at)?.map(name)))
                .collect()
        })
    }
}

fn all_domains(session: &Session) -> Vec<UserType> {
    let mut all = Vec::new();
    for schema in session.catalog().databases(session.identity().tenant) {
        let domains = schema.enums.iter().filter(|one| one.domain().is_some()).cloned();
        all.extend(domains.map(|one| UserType { database: Some(schema.name.clone()), ..one }));
    }
    all
}

fn of_column(session: &Session, plan: &LogicalPlan, at: usize) -> Result<Option<UserType>> {
    let Some(field) = plan.schema().fields().get(at) else { return Ok(None) };
    match plan {
        LogicalPlan::TableScan(scan) => {
            Ok(of_table(session, &scan.table_name.to_vec(), field.name()))
        }
        LogicalPlan::Projection(node) => of_value(session, &node.input, node.expr.get(at)),
        LogicalPlan::Aggregate(node) => of_value(session, &node.input, node.group_expr.get(at)),
        LogicalPlan::Distinct(Distinct::On(node)) => {
            of_value(session, &node.input, node.select_expr.get(at))
        }
        LogicalPlan::SubqueryAlias(node) => of_column(session, &node.input, at),
        LogicalPlan::Union(node) => {
            let all = node.inputs.iter().map(|input| of_column(session, input, at));
            let mut all = all.collect::<Result<Vec<_>>>()?;
            Ok(all.pop().filter(|last| all.iter().all(|one| one == last)).flatten())
        }
        _ => {
            let column = plan.schema().qualified_field(at).into();
            for (side, input) in plan.inputs().into_iter().enumerate() {
                let Some(at) = input.schema().maybe_index_of_column(&column) else { continue };
                // A variable must take the NULLs of an outer join, which such a domain refuses.
                let is_padded = match plan {
                    LogicalPlan::Join(join) => matches!(
                        (join.join_type, side),
                        (JoinType::Full, _) | (JoinType::Left, 1) | (JoinType::Right, 0)
                    ),
                    // A lateral or an as-of join may be an outer one.
                    _ => side > 0,
                };
                let takes_null =
                    |own: &UserType| own.domain().is_some_and(|(base, _)| !base.not_null);
                return Ok(
                    of_column(session, input, at)?.filter(|own| !is_padded || takes_null(own))
                );
            }
            Ok(None)
        }
    }
}

fn of_table(session: &Session, name: &[String], column: &str) -> Option<UserType> {
    let table = session.relation_named(name)?;
    let mut own = UserType::clone(table.definition()?.column(column)?.1.domain.as_ref()?);
    if own.database.is_none() && !table.id.is_temporary() {
        own.database = Some(session.catalog().database_by_id(table.database)?.name.clone());
    }
    Some(own)
}

fn of_value(
    session: &Session,
    input: &LogicalPlan,
    value: Option<&Expr>,
) -> Result<Option<UserType>> {
    match value {
        Some(Expr::Alias(alias)) => of_value(session, input, Some(&alias.expr)),
        Some(Expr::Column(column))
            if let Some(at) = input.schema().maybe_index_of_column(column) =>
        {
            of_column(session, input, at)
        }
        Some(cast) if let Some(name) = checked_domain(cast) => {
            let mut named = all_domains(session);
            named.retain(|one| one.name == name);
            if named.len() > 1 {
                let what =
                    format!("the type of a view that casts to one of several domains \"{name}\"");
                return Err(Error::unsupported(what).hint("declare the variable with the domain"));
            }
            Ok(named.pop())
        }
        _ => Ok(None),
    }
}

/// Returns the name of the domain that a value is cast to.
fn checked_domain(value: &Expr) -> Option<&str> {
    let Expr::Case(case) = value else { return None };
    match split_conjunction(&case.when_then_expr.first()?.0).first()? {
        Expr::ScalarFunction(call) if call.name() == DOMAIN_CHECK => {
            call.args.get(1)?.as_literal()?.try_as_str()?
        }
        _ => None,
    }
}
