//! The expressions and predicates of a table's indexes, in the form that they have in a query's plan.
//!
//! Invariant: it has only those that give this query the values that they gave each writer.

use std::collections::HashMap;
use std::sync::Arc;

use analyzer::{Catalog, Parameters, Relation, TimeSteps};
use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::catalog::TableProvider;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DFSchema, TableReference};
use datafusion::datasource::empty::EmptyTable;
use datafusion::execution::SessionState;
use datafusion::logical_expr::expr_rewriter::unnormalize_col;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::utils::split_conjunction_owned;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, Volatility};
use datafusion::sql::sqlparser::ast;
use expressions::rules::simplify::simplified;
use expressions::walk::Walk;
use model::ordinary::{IndexKey, OrdinaryTable};
use model::user_type::UserType;
use model::{TableId, UserId};
use sql::ast::{quoted, select_from_all, table_as};
use sql::marks::read_stored;
use sql::statement::Statement;
use values::error::Result;

#[derive(Debug, Default)]
pub(super) struct IndexExpressions {
    /// The distinct expressions of keys, with their types. Their columns have no qualifier.
    pub(super) keys: Vec<(Expr, DataType)>,
    /// For an index and the number of one of its keys, the position in `keys`.
    pub(super) positions: HashMap<(TableId, usize), usize>,
    /// For a partial index, the conditions that all its rows pass.
    pub(super) predicates: HashMap<TableId, Vec<Expr>>,
}

/// A catalog of one table, without rows.
pub(super) struct IndexedTable<'a> {
    pub(super) name: &'a str,
    pub(super) definition: &'a OrdinaryTable,
    pub(super) schema: &'a SchemaRef,
}

impl IndexExpressions {
    pub(super) fn analyze(table: &IndexedTable<'_>, state: &SessionState) -> Self {
        let mut all = Self::default();
        for index in &table.definition.indexes {
            if index.is_exclusion() || index.is_outdated() {
                continue;
            }
            if let Some((predicate, _)) =
                index.predicate.as_ref().and_then(|text| table.analyze(text, state))
            {
                all.predicates.insert(index.id, split_conjunction_owned(predicate));
            }
            for (number, key) in index.keys.iter().enumerate() {
                let IndexKey::Expression(text) = key else { continue };
                let Some(key) = table.analyze(text, state) else { break };
                let position = all.position(&key.0).unwrap_or(all.keys.len());
                all.keys.extend((position == all.keys.len()).then_some(key));
                all.positions.insert((index.id, number), position);
            }
        }
        all
    }

    pub(super) fn position(&self, expr: &Expr) -> Option<usize> {
        self.keys.iter().position(|(key, _)| key == expr)
    }
}

impl IndexedTable<'_> {
    fn analyze(&self, text: &str, state: &SessionState) -> Option<(Expr, DataType)> {
        let syntax = read_stored(text).ok()?;
        let relation = table_as(vec![quoted(self.name)].into(), quoted(self.name));
        let from = vec![ast::TableWithJoins { relation, joins: Vec::new() }];
        let select = select_from_all(from, None, vec![ast::SelectItem::UnnamedExpr(syntax)]);
        let Statement::Query(query) = select else { return None };
        let plan = analyzer::analyze(&query, (state, self), Parameters::Values(&[]));
        let options = state.config_options();
        let plan = state.analyzer().execute_and_check(plan.ok()?.plan, options, |_, _| {}).ok()?;
        let LogicalPlan::Projection(mut list) = plan else { return None };
        let (LogicalPlan::SubqueryAlias(_) | LogicalPlan::TableScan(_)) = *list.input else {
            return None;
        };
        let schema = list.input.schema();
        let expr =
            Some(list.expr.pop()?.unalias()).filter(|expr| ignores_settings(expr, schema))?;
        let context = SimplifyContext::builder()
            .with_schema(Arc::clone(schema))
            .with_config_options(Arc::clone(options));
        // An index of a method that CnosDB lacks has the predicate `false`.
        let expr = simplified(expr, context.build()).ok().filter(Expr::any_column_refs)?;
        let data_type = expr.get_type(schema.as_ref()).ok()?;
        Some((unnormalize_col(expr), data_type))
    }
}

/// Returns whether an expression has one value in all sessions. Times and bytes follow settings.
fn ignores_settings(expr: &Expr, schema: &DFSchema) -> bool {
    let is_plain = |form: DataType| {
        form.is_numeric() || form.is_string() || matches!(form, DataType::Boolean | DataType::Null)
    };
    let walked = expr.apply(|part| {
        Ok(match part {
            Expr::IsNull(operand) | Expr::IsNotNull(operand) if operand.try_as_col().is_some() => {
                TreeNodeRecursion::Jump
            }
            Expr::ScalarFunction(call)
                if call.func.signature().volatility != Volatility::Immutable =>
            {
                TreeNodeRecursion::Stop
            }
            _ if is_plain(part.get_type(schema)?) => TreeNodeRecursion::Continue,
            _ => TreeNodeRecursion::Stop,
        })
    });
    walked.is_ok_and(|end| end != TreeNodeRecursion::Stop)
}

impl Catalog for IndexedTable<'_> {
    fn relation(&self, _: &[ast::Ident], _: Option<UserId>) -> Result<Relation> {
        Ok(Relation::Table {
            name: TableReference::bare(self.name),
            path: vec![self.name.to_owned()],
            rows: Arc::new(EmptyTable::new(Arc::clone(self.schema))),
            key: Vec::new(),
            ignores_case: false,
            is_hypertable: false,
        })
    }

    fn user_type(&self, _: &[String]) -> Option<UserType> {
        None
    }

    fn time_steps(&self, _: TimeSteps) -> Arc<dyn TableProvider> {
        Arc::new(EmptyTable::new(Arc::clone(self.schema)))
    }
}
