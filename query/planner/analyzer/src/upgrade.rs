//! Gives the crate `upgrade` the scopes and types with which it rewrites a stored text of an old release.
//!
//! A query is analyzed once for this, in a *pass*. Each outermost expression that the analysis meets is
//! rewritten in its own scope, and the result is analyzed in its place, so the queries around it see
//! the right types. The plan is dropped, and the results then replace the expressions in the tree.

use std::collections::{HashMap, HashSet};
use std::ops::ControlFlow;

use ::upgrade::{Facts, OldRules, Scope, early_views, is_marked_sum, queries};
use datafusion::common::ScalarValue;
use datafusion::execution::SessionState;
use datafusion::sql::sqlparser::ast::{self, Expr, SelectItem};
use sql::ast::{quoted, selects_all};
use sql::column_names::postgresql_name;
use sql::fragment::Fragment;
use sql::marks::{Mark, restore_joins};
use sql::visit::{change_expressions, visit_expressions};
use typing::SqlType;
use values::error::{Error, Result};
use values::pg_type as pg;

use crate::analyzer::{Analyzer, Context};
use crate::catalog::{Catalog, View};
use crate::parameters::Parameters;
use crate::typed::Typed;

/// The values of [`Facts::unordered_types`], from the latest release to the earliest.
const UNORDERED_TYPES: [&[i32]; 3] =
    [&[], &[pg::DATE], &[pg::DATE, pg::TIMESTAMP, pg::TIMESTAMPTZ]];

/// A stored query that has the rules of an old release.
#[derive(Clone, Copy)]
pub struct OldQuery<'a> {
    pub query: &'a ast::Query,
    pub rules: OldRules,
    /// The names of its columns, if it is a view.
    pub columns: &'a [String],
    /// As [`Facts::keeps_states`].
    pub keeps_states: bool,
}

impl<'a> OldQuery<'a> {
    /// Returns a query that is no view.
    pub fn new(query: &'a ast::Query, rules: OldRules) -> Self {
        Self { query, rules, columns: &[], keeps_states: false }
    }
}

/// A rewritten query.
pub struct Upgraded {
    pub query: Box<ast::Query>,
    /// Why it is not valid. Some of its expressions may then be as they were.
    pub error: Option<Error>,
}

/// The state of a pass. Expressions are known by their addresses, because the tree stays in place.
#[derive(Default)]
pub(crate) struct Pass {
    facts: Facts,
    /// All expressions of the query, and those that are its outputs.
    own: HashSet<usize>,
    outputs: HashSet<usize>,
    /// Each rewritten expression, with its type if it is valid.
    results: HashMap<usize, (Expr, Option<SqlType>)>,
    /// The first error of an expression.
    error: Option<Error>,
    /// Whether an operand so far of the present expression is a sum of bigints.
    has_sum: bool,
}

fn address(tree: &Expr) -> usize {
    std::ptr::from_ref(tree).addr()
}

/// Rewrites a query.
pub fn upgrade_query(
    old: OldQuery<'_>,
    (state, catalog): (&SessionState, &dyn Catalog),
) -> Upgraded {
    Analyzer::new(state, catalog, Parameters::Values(&[]).into()).upgraded(old, &Context::default)
}

impl Analyzer<'_> {
    /// Rewrites an expression of a table, in the present scope.
    pub(crate) fn upgraded_expression(&mut self, stored: &Expr) -> Expr {
        let mut tree = stored.clone();
        self.in_pass(Pass::default(), |own| {
            ::upgrade::expression(&mut tree, own, Facts::default())
        });
        tree
    }

    /// Rewrites the query of a view.
    pub(crate) fn upgraded_view(&mut self, view: &View, mark: Mark) -> Result<Box<ast::Query>> {
        let (rules, keeps_states) = (self.catalog.old_rules(mark), view.materialized.is_some());
        let old = OldQuery { query: &view.query, rules, columns: &view.columns, keeps_states };
        let context = || Context {
            reader: view.reader,
            routines: view.routines.clone(),
            ..Context::default()
        };
        let Upgraded { query, error } = self.upgraded(old, &context);
        error.map_or(Ok(query), Err)
    }

    /// It was valid when it was stored, so a query that fails is tried with earlier rules.
    fn upgraded(&mut self, old: OldQuery<'_>, context: &dyn Fn() -> Context) -> Upgraded {
        let mut query = Box::new(old.query.clone());
        restore_joins(&mut query);
        if old.rules != OldRules::Cnosdb {
            let facts =
                Facts { rules: old.rules, keeps_states: old.keeps_states, ..Facts::default() };
            let error = self.apart(context(), |own| own.rewrite_query(&mut query, facts)).err();
            return Upgraded { query, error };
        }
        let old = OldQuery { query: &query, ..old };
        let [latest, earlier @ ..] = UNORDERED_TYPES;
        let upgraded = self.upgraded_as(old, latest, context);
        if upgraded.error.is_none() || !early_views::has_first_or_last(old.query) {
            return upgraded;
        }
        let mut retried = earlier.into_iter().map(|types| self.upgraded_as(old, types, context));
        retried.find(|retried| retried.error.is_none()).unwrap_or(upgraded)
    }

    fn upgraded_as(
        &mut self,
        old: OldQuery<'_>,
        unordered_types: &'static [i32],
        context: &dyn Fn() -> Context,
    ) -> Upgraded {
        let mut query = Box::new(old.query.clone());
        let (has_series, keeps_states) = (queries::has_series(&query), old.keeps_states);
        ::upgrade::write_out_windows(&mut query);
        queries::write_out_aliases(&mut query);
        queries::name_series(&mut query);
        let has_early_wildcards = !old.columns.is_empty() && selects_all(&query.body);
        let names = self.apart(Context { has_early_wildcards, ..context() }, |own| {
            let facts = Facts { rules: old.rules, has_series, keeps_states, unordered_types };
            own.rewrite_query(&mut query, facts)
        });
        let outer = names.and_then(|names| {
            // Otherwise a table has got or lost a column, perhaps in the middle.
            let names = if names.len() == old.columns.len() { &names } else { old.columns };
            let outer = Fragment::names(names).clause("SELECT {0} FROM (SELECT 1) AS stored");
            has_early_wildcards.then(|| outer.query()).transpose()
        });
        match outer {
            Ok(Some(outer)) => Upgraded { query: queries::around(outer, query), error: None },
            other => Upgraded { query, error: other.err() },
        }
    }

    /// Rewrites a query in the present scope, and returns the names of its columns.
    fn rewrite_query(&mut self, query: &mut ast::Query, facts: Facts) -> Result<Vec<String>> {
        let (mut rows, mut pass) = self.pass_over(query, facts);
        let type_of = |output: &Expr| pass.results.get(&address(output))?.1.clone();
        if facts.rules == OldRules::Cnosdb && queries::unify_columns(query, &type_of) {
            (rows, pass) = self.pass_over(query, facts);
        }
        replace_expressions(query, pass.results);
        pass.error.map_or(rows, Err)
    }

    fn pass_over(&mut self, query: &mut ast::Query, facts: Facts) -> (Result<Vec<String>>, Pass) {
        let mut pass = Pass { facts, ..Pass::default() };
        queries::each_output(query, &mut |output| _ = pass.outputs.insert(address(output)));
        let walked = visit_expressions(&*query, |part| {
            pass.own.insert(address(part));
            ControlFlow::<()>::Continue(())
        });
        debug_assert!(walked.is_continue(), "nothing stops the walk");
        self.in_pass(pass, |own| {
            let rows = own.leaving_no_trace(|own| own.query(query))?.into_relation();
            Ok(rows.columns.into_iter().map(|column| column.name).collect())
        })
    }

    fn in_pass<T>(&mut self, pass: Pass, work: impl FnOnce(&mut Self) -> T) -> (T, Pass) {
        let around = (self.upgrade.replace(Box::new(pass)), self.survey.take());
        let result = work(self);
        let pass = self.upgrade.take().unwrap_or_default();
        (self.upgrade, self.survey) = around;
        (result, *pass)
    }

    /// Does an analysis whose plan is dropped, and which may fail halfway. Its nodes still count
    /// towards the limit of the statement, which so bounds the work for views within views.
    fn leaving_no_trace<T>(&mut self, analyze: impl FnOnce(&mut Self) -> T) -> T {
        let (levels, with) = (self.context.levels.len(), self.context.with.len());
        let (plans, readings) = (self.view_plans.len(), self.readings.len());
        let counts = (self.relations, self.own_nodes, self.height);
        let result = analyze(self);
        self.context.levels.truncate(levels);
        self.context.with.truncate(with);
        self.view_plans.truncate(plans);
        self.readings.truncate(readings);
        (self.relations, self.own_nodes, self.height) = counts;
        result
    }

    fn pass(&mut self) -> &mut Pass {
        self.upgrade.get_or_insert_default()
    }

    /// Analyzes an expression during a pass.
    pub(crate) fn noting(
        &mut self,
        tree: &Expr,
        analyze: impl FnOnce(&mut Self) -> Result<Typed>,
    ) -> Result<Typed> {
        if self.pass().own.contains(&address(tree)) {
            return Ok(self.rewritten(tree));
        }
        let of_siblings = std::mem::take(&mut self.pass().has_sum);
        let value = analyze(self);
        let of_operands = std::mem::replace(&mut self.pass().has_sum, of_siblings);
        let mut value = value?;
        let is_passed_on = (of_operands || value.ty.is_sum) && !matches!(tree, Expr::Cast { .. });
        value.ty.is_sum = value.ty.form.is_integer() && (is_passed_on || is_marked_sum(tree));
        self.pass().has_sum |= value.ty.is_sum;
        Ok(value)
    }

    /// Rewrites an expression of the query, and analyzes the result. One that fails stands for NULL.
    fn rewritten(&mut self, tree: &Expr) -> Typed {
        let (mut result, facts) = (tree.clone(), self.pass().facts);
        ::upgrade::expression(&mut result, self, facts);
        if facts.rules == OldRules::Cnosdb && self.pass().outputs.contains(&address(tree)) {
            queries::output(&mut result, self);
        }
        let (levels, value) = (self.context.levels.len(), self.expr(&result));
        self.context.levels.truncate(levels);
        let (pass, ty) = (self.pass(), value.as_ref().ok().map(|value| value.ty.clone()));
        pass.results.insert(address(tree), (result, ty));
        value.unwrap_or_else(|error| {
            pass.error.get_or_insert(error);
            Typed::null()
        })
    }
}

impl Scope for Analyzer<'_> {
    fn type_of(&mut self, expression: &Expr) -> Option<SqlType> {
        let has_sum = self.pass().has_sum;
        let value = self.leaving_no_trace(|own| own.expr(expression));
        self.pass().has_sum = has_sum;
        value.ok().map(|value| value.ty)
    }

    fn value_of(&mut self, expression: &Expr) -> Option<ScalarValue> {
        let has_sum = self.pass().has_sum;
        let value = self.leaving_no_trace(|own| own.expr(expression));
        self.pass().has_sum = has_sum;
        self.evaluated(&value.ok()?.expr).ok()?
    }

    fn enclosing_select(&self) -> ::upgrade::Select {
        let sources = self.own_sources();
        ::upgrade::Select {
            reads_series_table: sources.has_series_table,
            reads_hypertable: sources.has_hypertable,
            has_own_windows: self.has_own_windows(),
        }
    }

    fn upgrade_subquery(&mut self, query: &mut ast::Query) {
        let facts = self.pass().facts;
        // The analysis of the expression around it meets the same error.
        drop(self.rewrite_query(query, facts));
    }
}

/// Puts the results of a pass into its query. An output keeps its name.
fn replace_expressions(
    query: &mut ast::Query,
    mut results: HashMap<usize, (Expr, Option<SqlType>)>,
) {
    let mut names = HashMap::new();
    change_expressions(query, &mut |part| {
        if let Some((result, _)) = results.remove(&address(part)) {
            let name =
                postgresql_name(part).filter(|it| postgresql_name(&result).as_ref() != Some(it));
            names.extend(name.map(|name| (address(part), name)));
            *part = result;
        }
    });
    queries::each_select(query, &mut |select| {
        for item in &mut select.projection {
            if let SelectItem::UnnamedExpr(expr) = item
                && let Some(name) = names.get(&address(expr))
            {
                *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: quoted(name) };
            }
        }
    });
}
