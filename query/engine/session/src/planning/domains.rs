//! Finds the domains of a query's columns, whose values have the base types in its plan.
//!
//! A column has one if it hands on a table's column of a domain, or a cast to one. VALUES and
//! the window functions that pick the value of another row hand it on too.

mod repeated_checks;

use analyzer::Parameters;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::utils::{grouping_set_to_exprlist, split_conjunction};
use datafusion::logical_expr::{Distinct, Expr, JoinType, LogicalPlan, lit};
use datafusion::sql::sqlparser::ast;
use expressions::functions::keys::FIRST_OF_EQUAL;
use expressions::functions::maybe_null::is_scalar_value;
use expressions::functions::record_input::{DOMAIN_CHECK, is_domain_mark};
use futures::future::BoxFuture;
use model::TableSchema;
use model::user_type::UserType;
use sql::statement::Statement;
use values::error::{Error, Result};

use crate::state::Session;

/// The domain of a query's column.
#[derive(Debug)]
pub struct ColumnDomain {
    pub domain: UserType,
    /// Whether the column may have NULLs that the domain has not checked, as from an outer join.
    pub is_padded: bool,
}

impl ColumnDomain {
    /// Returns the name of the domain, with its schema.
    pub fn name(&self) -> ast::ObjectName {
        let path = self.domain.database.iter().chain([&self.domain.name]);
        Vec::from_iter(path.map(|part| sql::ast::quoted(part))).into()
    }

    fn checked(domain: UserType) -> Self {
        Self { domain, is_padded: false }
    }

    fn padded_if(self, pads: bool) -> Self {
        Self { is_padded: self.is_padded || pads, ..self }
    }
}

impl Session {
    /// Returns the domain of each column of a query; an empty list if the tenant has no domains.
    ///
    /// # Errors
    /// 0A000 for a cast to a domain whose name is that of a domain in another schema too.
    pub fn domains_of<'a>(
        &'a self,
        query: &'a Statement,
        params: &'a [ScalarValue],
    ) -> BoxFuture<'a, Result<Vec<Option<ColumnDomain>>>> {
        Box::pin(async move {
            let (Statement::Query(query), false) = (query, all_domains(self).is_empty()) else {
                return Ok(Vec::new());
            };
            let types = Vec::from_iter(params.iter().map(|one| Some(one.data_type())));
            let (state, types) = (self.state()?, Parameters::TypesWithCasts(&types));
            let plan = self.analyze(&state, query, types).await?.plan;
            (0..plan.schema().fields().len()).map(|at| of_column(self, &plan, at)).collect()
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

fn of_column(session: &Session, plan: &LogicalPlan, at: usize) -> Result<Option<ColumnDomain>> {
    let Some(field) = plan.schema().fields().get(at) else { return Ok(None) };
    match plan {
        LogicalPlan::TableScan(scan) => {
            Ok(of_table(session, &scan.table_name.to_vec(), field.name())
                .map(ColumnDomain::checked))
        }
        LogicalPlan::Projection(node) => of_value(session, &node.input, node.expr.get(at)),
        LogicalPlan::Aggregate(node) => {
            let keys = grouping_set_to_exprlist(&node.group_expr)?;
            let has_sets = matches!(node.group_expr[..], [Expr::GroupingSet(_)]);
            let call = node.aggr_expr.iter().rev().nth(node.schema.fields().len() - 1 - at);
            let key = keys.get(at).copied().or_else(|| key_of(call?));
            Ok(of_value(session, &node.input, key)?.map(|own| own.padded_if(has_sets)))
        }
        LogicalPlan::Distinct(Distinct::On(node)) => {
            of_value(session, &node.input, node.select_expr.get(at))
        }
        LogicalPlan::Values(node) => {
            let values = node.values.iter().map(|row| of_value(session, plan, row.get(at)));
            common(values)
        }
        LogicalPlan::Window(node)
            if let Some(call) = at.checked_sub(node.input.schema().fields().len()) =>
        {
            of_value(session, &node.input, node.window_expr.get(call))
        }
        LogicalPlan::SubqueryAlias(node) => of_column(session, &node.input, at),
        LogicalPlan::Union(_) | LogicalPlan::RecursiveQuery(_) => {
            common(plan.inputs().into_iter().map(|input| of_column(session, input, at)))
        }
        _ => {
            let column = plan.schema().qualified_field(at).into();
            for (side, input) in plan.inputs().into_iter().enumerate() {
                let Some(at) = input.schema().maybe_index_of_column(&column) else { continue };
                let is_padded = match plan {
                    LogicalPlan::Join(join) => matches!(
                        (join.join_type, side),
                        (JoinType::Full, _) | (JoinType::Left, 1) | (JoinType::Right, 0)
                    ),
                    // A lateral or an as-of join may be an outer one.
                    _ => side > 0,
                };
                return Ok(of_column(session, input, at)?.map(|own| own.padded_if(is_padded)));
            }
            Ok(None)
        }
    }
}

/// Returns the domain that all of some values have.
fn common(all: impl Iterator<Item = Result<Option<ColumnDomain>>>) -> Result<Option<ColumnDomain>> {
    let mut all = all.collect::<Result<Option<Vec<_>>>>()?.unwrap_or_default();
    let last = all.pop().filter(|last| all.iter().all(|one| one.domain == last.domain));
    Ok(last.map(|last| last.padded_if(all.iter().any(|one| one.is_padded))))
}

/// Returns the group key that an aggregate hands on, if it is made for that.
fn key_of(call: &Expr) -> Option<&Expr> {
    let Expr::Alias(alias) = call else { return None };
    let Expr::AggregateFunction(call) = &*alias.expr else { return None };
    match call.params.args.first().filter(|_| alias.name.starts_with(FIRST_OF_EQUAL))? {
        Expr::Cast(cast) if call.func.name() == "max" => Some(&cast.expr),
        key => Some(key),
    }
}

fn of_table(session: &Session, name: &[String], column: &str) -> Option<UserType> {
    let table = session.relation_named(name)?;
    // An array of a domain has none of its own.
    table.definition()?.column(column)?.1.domain_value()?;
    column_domains(session, &table).into_iter().find(|(name, _)| name == column).map(|own| own.1)
}

/// Returns the columns of a table that have a domain or are arrays of one, each with that domain and
/// its schema.
pub(super) fn column_domains(session: &Session, table: &TableSchema) -> Vec<(String, UserType)> {
    let columns = table.definition().into_iter().flat_map(|table| &table.columns);
    let domains = columns.filter_map(|column| {
        let mut own = UserType::clone(column.domain.as_ref()?);
        if own.database.is_none() && !table.id.is_temporary() {
            own.database = Some(session.catalog().database_by_id(table.database)?.name.clone());
        }
        Some((column.name.clone(), own))
    });
    domains.collect()
}

fn of_value(
    session: &Session,
    input: &LogicalPlan,
    value: Option<&Expr>,
) -> Result<Option<ColumnDomain>> {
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
            // A table that is made of a volatile function's result must take its NULLs.
            if cast.is_volatile() && domain_check(cast).is_some_and(is_domain_mark) {
                let own = named.pop().filter(|_| named.is_empty()).map(ColumnDomain::checked);
                return Ok(own.map(|own| own.padded_if(true)));
            }
            if named.len() > 1 {
                let what = format!(
                    "the type of a column that is cast to one of several domains \"{name}\""
                );
                return Err(Error::unsupported(what)
                    .hint("declare the variable or the column with the domain"));
            }
            Ok(named.pop().map(ColumnDomain::checked))
        }
        // A floating-point group key gets its own type back.
        Some(Expr::Cast(cast))
            if cast.expr.try_as_col().is_some_and(|own| own.name.starts_with(FIRST_OF_EQUAL)) =>
        {
            of_value(session, input, Some(&cast.expr))
        }
        Some(Expr::ScalarSubquery(inner)) => {
            Ok(of_column(session, &inner.subquery, 0)?.map(|own| own.padded_if(true)))
        }
        Some(subquery @ Expr::ScalarFunction(call)) if is_scalar_value(subquery) => {
            of_value(session, input, call.args.first())
        }
        Some(Expr::WindowFunction(call)) => {
            let picked = picked_values(call).map(|one| of_value(session, input, Some(one)));
            Ok(common(picked)?.map(|own| own.padded_if(true)))
        }
        Some(Expr::Case(case)) => {
            let results = case.when_then_expr.iter().map(|(_, then)| Some(&**then));
            common(
                results.chain([case.else_expr.as_deref()]).map(|one| of_value(session, input, one)),
            )
        }
        Some(Expr::ScalarFunction(call))
            if matches!(call.name(), "coalesce" | "greatest" | "least") =>
        {
            common(call.args.iter().map(|one| of_value(session, input, Some(one))))
        }
        _ => Ok(None),
    }
}

/// Returns the arguments that a window function picks its result from: the value, and the default
/// of `lag` and `lead`. A function that computes its result has none.
fn picked_values(call: &WindowFunction) -> impl Iterator<Item = &Expr> {
    let arguments = &call.params.args;
    let (name, count) = match call.fun.name().split_once("_by_row_") {
        // Its written arguments are followed by a filter that is `true`, and by keys.
        Some((name, _)) => (name, arguments.iter().rposition(|one| *one == lit(true))),
        None => (call.fun.name(), Some(arguments.len())),
    };
    let picks = matches!(name, "lag" | "lead" | "first_value" | "last_value" | "nth_value");
    arguments.iter().take(count.filter(|_| picks).unwrap_or(0)).step_by(2)
}

/// Returns the name of the domain that a value is cast to.
fn checked_domain(value: &Expr) -> Option<&str> {
    let Expr::ScalarFunction(call) = domain_check(value)? else { return None };
    call.args.get(1)?.as_literal()?.try_as_str()?
}

/// Returns the first check of the domain that a value is cast to.
fn domain_check(value: &Expr) -> Option<&Expr> {
    let Expr::Case(case) = value else { return None };
    let first = *split_conjunction(&case.when_then_expr.first()?.0).first()?;
    matches!(first, Expr::ScalarFunction(call) if call.name() == DOMAIN_CHECK).then_some(first)
}
