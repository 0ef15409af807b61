//! Binds the computed values of a write. The analyzer sees each as the select list of a query over
//! the write's relations. If that needs no further operator, the value is compiled.

use std::cell::LazyCell;
use std::ops::ControlFlow;
use std::sync::Arc;

use analyzer::{Catalog, Parameters, Relation, TimeSteps, cast_parameters};
use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::catalog::TableProvider;
use datafusion::common::TableReference;
use datafusion::common::utils::base_type;
use datafusion::datasource::empty::EmptyTable;
use datafusion::execution::SessionState;
use datafusion::sql::sqlparser::ast::{self, Expr, SelectItem};
use model::UserId;
use sql::assignments::continues_row;
use sql::ast::quoted;
use sql::normalize::is_still;
use sql::parser::fold;
use sql::statement::Statement;
use sql::visit::visit_expressions;
use values::error::{Error, Result};
use values::named::reads_otherwise;
use values::pg_type;
use values::time_zone::Zone;
use writer::bound::Projection;
use writer::expression::{BoundExpression, CompiledExpression, ExpressionKey};

use super::Binder;
use super::inputs::Parameterized;
use super::subplans::ValuesQuery;
use crate::planning;
use crate::state::Session;

/// The longest text of a compiled expression.
const TEXT_BYTES_MAX: usize = 2 << 10;
/// A statement that runs once compiles at most so many of a list: for more, one query is faster.
const COMPILED_AT_ONCE_MAX: usize = 16;

/// The columns of a relation, under the name that expressions call it by.
pub(crate) type NamedSchema = (ast::Ident, SchemaRef);

/// What the names and parameters of an expression mean. It has no object of the catalog, because
/// compiled expressions are cached across changes of that.
pub(super) struct Scope<'a> {
    pub(super) session: &'a Session,
    /// Their timestamps are in the session's zone.
    pub(super) relations: Vec<NamedSchema>,
    pub(super) parameter_types: &'a [DataType],
    pub(super) zone: Zone,
    /// The extensions of the tenant, which decide what some functions mean.
    extensions: Vec<String>,
}

/// Returns expressions as the items of a query, which gives one column for each.
pub(super) fn numbered_items<'a>(
    expressions: impl IntoIterator<Item = &'a Expr>,
) -> Vec<SelectItem> {
    let item = |(at, expr): (usize, &Expr)| SelectItem::ExprWithAlias {
        expr: expr.clone(),
        alias: quoted(&format!("?{at}?")),
    };
    expressions.into_iter().enumerate().filter(|(_, expr)| !continues_row(expr)).map(item).collect()
}

impl Binder<'_> {
    /// Binds expressions over relations whose rows stand side by side.
    pub(crate) fn bind_projection(
        &self,
        relations: &[NamedSchema],
        expressions: &[&Expr],
    ) -> Projection {
        let mut items = numbered_items(expressions.iter().copied());
        if !self.parameter_types.is_empty() {
            cast_parameters(&mut items, &self.cast_types());
        }
        let expressions =
            self.compile(relations, &items.iter().filter_map(item_value).collect::<Vec<_>>());
        let names = relations.iter().map(|(name, _)| name.clone()).collect();
        Projection {
            expressions,
            subplan: Arc::new(ValuesQuery { session: self.link(), names, items }),
        }
    }

    /// Does [`Self::bind_projection`] for relations whose columns only a run tells.
    pub(super) fn bind_query_projection(
        &self,
        names: Vec<ast::Ident>,
        expressions: &[&Expr],
    ) -> Projection {
        let mut items = numbered_items(expressions.iter().copied());
        cast_parameters(&mut items, &self.cast_types());
        let subplan = Arc::new(ValuesQuery { session: self.link(), names, items });
        Projection { expressions: None, subplan }
    }

    /// Returns `None` if only a query can compute one of the expressions, or tell what is wrong with it.
    pub(super) fn compile(
        &self,
        relations: &[NamedSchema],
        expressions: &[&Expr],
    ) -> Option<Vec<BoundExpression>> {
        let (session, zone) = (&**self.session, self.session.zone());
        // The scope has no user's function, and would take a built-in one of its name.
        if expressions.iter().any(|expression| calls_routine(session, expression)) {
            return None;
        }
        let relations = relations
            .iter()
            .map(|(name, schema)| (name.clone(), catalog::in_zone(schema, &zone)))
            .collect();
        let extensions = session
            .catalog()
            .tenant_by_id(session.identity().tenant)
            .map(|tenant| tenant.extensions.clone());
        let scope = Scope {
            session,
            relations,
            parameter_types: &self.parameter_types,
            zone,
            extensions: extensions.unwrap_or_default(),
        };
        // Making the session's state takes longer than most compilations.
        let (state, mut compiled_count) = (LazyCell::new(|| session.state().ok()), 0);
        let (cache, mut bound) =
            (&session.compiled.of_statements, Vec::with_capacity(expressions.len()));
        for expression in expressions {
            let expression = Parameterized::of(expression, &scope)?;
            if let Some(input) = expression.as_input(&scope) {
                bound.push(BoundExpression::Input(input));
                continue;
            }
            let key = scope.cache_key(&expression)?;
            let code = match cache.get(&key) {
                Some(code) => code,
                None if compiled_count == COMPILED_AT_ONCE_MAX && !self.is_cached => return None,
                None => {
                    compiled_count += 1;
                    let state = if expression.is_arithmetic() {
                        session.database().template()
                    } else {
                        state.as_ref()?
                    };
                    let code =
                        scope.compile(&expression.tree, &key.input_types, state).map(Arc::new);
                    cache.put(key, code.clone(), session.database().formula_memory());
                    code
                }
            };
            bound.push(BoundExpression::new(code?, expression.inputs));
        }
        Some(bound)
    }
}

impl Scope<'_> {
    fn cache_key(&self, expression: &Parameterized) -> Option<ExpressionKey> {
        let text = sql::written::exact_text(&expression.tree);
        (text.len() <= TEXT_BYTES_MAX).then(|| ExpressionKey {
            text,
            input_types: expression.input_types.clone(),
            relations: self
                .relations
                .iter()
                .map(|(name, schema)| (fold(name), Arc::clone(schema)))
                .collect(),
            zone: self.zone.name().to_owned(),
            date_order: self.zone.date_order().name(),
            interval_style: self.zone.interval_style(),
            bytea_output: self.zone.bytea_output(),
            extensions: self.extensions.clone(),
        })
    }

    fn compile(
        &self,
        tree: &Expr,
        input_types: &[Option<DataType>],
        state: &SessionState,
    ) -> Option<CompiledExpression> {
        let from =
            self.relations.iter().map(|(name, _)| sql::ast::table(vec![name.clone()].into()));
        let item = SelectItem::UnnamedExpr(tree.clone());
        let Statement::Query(query) = sql::ast::select_from_all(from.collect(), None, vec![item])
        else {
            return None;
        };
        let parameters = Parameters::Types(input_types);
        let analyzed = analyzer::analyze(&query, (state, self), parameters).ok()?;
        let [column] = &analyzed.columns.fields()[..] else { return None };
        // Only a query gives an OID its name, which a column of strings gets.
        let needs_name = reads_otherwise(pg_type::type_oid(column))
            && base_type(column.data_type()) != DataType::Utf8;
        if analyzed.is_specific || needs_name || !is_still(tree) {
            return None;
        }
        CompiledExpression::compile_list(
            analyzed.plan,
            &analyzed.columns,
            input_types.len(),
            state,
        )?
        .pop()
    }
}

impl Catalog for Scope<'_> {
    fn relation(&self, name: &[ast::Ident], _: Option<UserId>) -> Result<Relation> {
        let found = self.relations.iter().find(|(own, _)| std::slice::from_ref(own) == name);
        let (name, schema) =
            found.ok_or_else(|| Error::unsupported("a table in a compiled expression"))?;
        Ok(Relation::Table {
            name: TableReference::bare(fold(name)),
            path: vec![fold(name)],
            rows: Arc::new(EmptyTable::new(Arc::clone(schema))),
            key: Vec::new(),
            ignores_case: false,
            is_hypertable: false,
        })
    }

    fn user_type(&self, _: &[String]) -> Option<model::user_type::UserType> {
        None
    }

    fn has_extension(&self, name: &str) -> bool {
        self.extensions.iter().any(|extension| extension == name)
    }

    fn time_steps(&self, steps: TimeSteps) -> Arc<dyn TableProvider> {
        execution::time_series::table(steps.arguments, steps.includes_last)
    }
}

/// Returns the expression of an item that is no wildcard.
pub(super) fn item_value(item: &SelectItem) -> Option<&Expr> {
    match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
        _ => None,
    }
}

fn calls_routine(session: &Session, expression: &Expr) -> bool {
    // A stored expression names the schema of a user's function.
    let is_stored = sql::marks::split_mark(sql::ast::bare(expression)).0.is_some();
    let is_hidden = |name: &str| match is_stored {
        true => analyzer::is_built_in(session.database().template(), name),
        false => planning::binding::is_hidden_function(session, name),
    };
    let is_routine = |name: Vec<String>| {
        name.last().is_some_and(|own| name.len() > 1 || !is_hidden(own))
            && !session.routines_named(&name).is_empty()
    };
    let found = visit_expressions(expression, |part| match part {
        Expr::Function(call) if sql::ast::parts(&call.name).is_ok_and(is_routine) => {
            ControlFlow::Break(())
        }
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}
