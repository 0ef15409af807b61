//! Rewrites that need to know the columns of relations (`scope`).
//!
//! | written                                  | planned                                       |
//! |------------------------------------------|-----------------------------------------------|
//! | `a NATURAL JOIN b`                       | `a JOIN b USING (k)`                          |
//! | `SELECT * FROM a JOIN b USING (k)`       | `k`, then the other columns of `a` and of `b` |
//! | `FROM t AS u (a)`, `WITH u (a) AS …`     | with the names of the other columns           |
//! | `json_agg(j)`, `j` a JSON column         | `json_agg(j::json)`: it is nested, not quoted |
//! | `row_to_json(t)`, `t` with JSON columns  | a row that nests these                        |
//! | `count(t.*)`                             | the count of rows that an outer join found    |

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::helpers::attached_token::AttachedToken;
use datafusion::sql::sqlparser::ast::{
    self, BinaryOperator, Expr, FunctionArgExpr, Ident, JoinConstraint, SelectItem, Visitor,
    VisitorMut,
};
use expressions::rules::whole_rows::ROW_OF;
use values::error::{Error, Result};
use values::pg_type::JSONB;

use crate::ast::{cast_to, quoted};
use crate::desugar::documents::{is_json, takes_values, values};
use crate::desugar::using::{constraint, parts};
use crate::desugar::{function, text};
use crate::grouped_keys::{add_dependent_columns, has_groups};
use crate::parser::fold;
use crate::scope::{Joined, Scope, TableColumns, is_plain};
use crate::visit::{visit, visit_mut};

/// Rewrites a statement whose columns are named.
pub(crate) fn rewrite(statement: &mut ast::Statement, tables: TableColumns<'_>) -> Result<()> {
    let scope = match visit(&*statement, &mut NeedsTables) {
        ControlFlow::Break(()) => Scope::new(tables),
        ControlFlow::Continue(()) => Scope::without_tables(),
    };
    visit_mut(statement, &mut Resolver { scope, has_outer_join: Vec::new() })
        .break_value()
        .map_or(Ok(()), Err)
}

/// Finds what needs the columns of stored tables.
struct NeedsTables;

impl Visitor for NeedsTables {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        match expr {
            Expr::Function(called) if counted_relation(called).is_some() => ControlFlow::Break(()),
            // Columns of ordinary tables may hold JSON.
            Expr::Function(called) if takes_values(called) => ControlFlow::Break(()),
            Expr::BinaryOp { op: BinaryOperator::Minus | BinaryOperator::StringConcat, .. } => {
                ControlFlow::Break(())
            }
            _ => ControlFlow::Continue(()),
        }
    }

    fn pre_visit_query(&mut self, query: &ast::Query) -> ControlFlow<()> {
        let mut named = query.with.iter().flat_map(|with| &with.cte_tables);
        match named.any(|named| !named.alias.columns.is_empty()) {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        }
    }

    fn pre_visit_table_factor(&mut self, relation: &ast::TableFactor) -> ControlFlow<()> {
        match relation {
            ast::TableFactor::Table { alias: Some(alias), .. }
            | ast::TableFactor::Derived { alias: Some(alias), .. }
                if !alias.columns.is_empty() =>
            {
                ControlFlow::Break(())
            }
            _ => ControlFlow::Continue(()),
        }
    }

    fn pre_visit_select(&mut self, select: &ast::Select) -> ControlFlow<()> {
        if has_groups(select) || select.from.iter().any(shares_columns) {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    }
}

/// Returns `t` of `count(t.*)`.
fn counted_relation(called: &ast::Function) -> Option<&Ident> {
    let ast::FunctionArguments::List(list) = &called.args else { return None };
    let [ast::FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(name))] =
        list.args.as_slice()
    else {
        return None;
    };
    name.0.last()?.as_ident().filter(|_| called.name.to_string().eq_ignore_ascii_case("count"))
}

fn has_outer_join(from: &ast::TableWithJoins) -> bool {
    use ast::JoinOperator::{CrossJoin, Inner, Join};
    let within = |relation: &ast::TableFactor| matches!(relation, ast::TableFactor::NestedJoin { table_with_joins, .. } if has_outer_join(table_with_joins));
    within(&from.relation)
        || from.joins.iter().any(|join| {
            within(&join.relation)
                || !matches!(join.join_operator, Join(_) | Inner(_) | CrossJoin(_))
        })
}

pub(crate) fn shares_columns(from: &ast::TableWithJoins) -> bool {
    let within = |relation: &ast::TableFactor| matches!(relation, ast::TableFactor::NestedJoin { table_with_joins, .. } if shares_columns(table_with_joins));
    within(&from.relation)
        || from.joins.iter().any(|join| {
            within(&join.relation)
                || matches!(
                    parts(&join.join_operator),
                    Some((JoinConstraint::Using(_) | JoinConstraint::Natural, _))
                )
        })
}

struct Resolver<'a> {
    scope: Scope<'a>,
    /// For each SELECT around the visited node.
    has_outer_join: Vec<bool>,
}

impl VisitorMut for Resolver<'_> {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<Error> {
        self.scope.enter_query(query);
        for named in query.with.iter_mut().flat_map(|with| &mut with.cte_tables) {
            if !named.alias.columns.is_empty() {
                let names = self.scope.names_of_query(&named.alias.name);
                complete(&mut named.alias, names);
            }
        }
        add_dependent_columns(query, &mut self.scope);
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<Error> {
        self.scope.leave_query();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut ast::Select) -> ControlFlow<Error> {
        self.scope.enter_select(select);
        select.from.iter_mut().for_each(|from| self.complete_aliases(from));
        self.has_outer_join.push(select.from.iter().any(has_outer_join));
        if select.from.iter().any(shares_columns) {
            if let Some(columns) = self.scope.wildcard(select) {
                expand_wildcards(select, columns);
            }
            select.from.iter_mut().for_each(|from| self.name_shared(from));
        }
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, _: &mut ast::Select) -> ControlFlow<Error> {
        self.scope.leave_select();
        self.has_outer_join.pop();
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        match expr {
            Expr::Function(called) if counted_relation(called).is_some() => {
                if let Err(error) = self.count_rows(called) {
                    return ControlFlow::Break(error);
                }
            }
            Expr::Function(called) if takes_values(called) => {
                for arg in values(&mut called.args) {
                    // `t.*` is `t`.
                    if let ast::FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(name)) = arg
                        && let Some(name) = name.0.last().and_then(|part| part.as_ident())
                    {
                        *arg = ast::FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Identifier(
                            name.clone(),
                        )));
                    }
                    if let ast::FunctionArg::Unnamed(FunctionArgExpr::Expr(arg)) = arg {
                        self.mark_json(arg);
                        self.mark_row(arg);
                    }
                }
            }
            Expr::BinaryOp {
                left,
                op: BinaryOperator::Minus | BinaryOperator::StringConcat,
                right,
            } => {
                // Only `jsonb` has these operators: `json` is concatenated as a text.
                for operand in [left, right] {
                    if self.scope.json_type(operand) == Some(JSONB) {
                        self.mark_json(operand);
                    }
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

/// Writes each `*` of a select list out.
pub(crate) fn expand_wildcards(select: &mut ast::Select, columns: Vec<Joined>) {
    let items = columns.into_iter().map(|(column, expr)| match expr {
        Expr::CompoundIdentifier(_) => SelectItem::UnnamedExpr(expr),
        expr => SelectItem::ExprWithAlias { expr, alias: Ident::with_quote('"', column.name) },
    });
    let items: Vec<SelectItem> = items.collect();
    let expanded = |item| match item {
        SelectItem::Wildcard(options) if is_plain(&options) => items.clone(),
        item => vec![item],
    };
    select.projection =
        std::mem::take(&mut select.projection).into_iter().flat_map(expanded).collect();
}

/// Adds the names that a list of column names leaves out: the planner wants all.
fn complete(alias: &mut ast::TableAlias, names: Vec<String>) {
    for name in names.into_iter().skip(alias.columns.len()) {
        alias.columns.push(ast::TableAliasColumnDef { name: quoted(&name), data_type: None });
    }
}

impl Resolver<'_> {
    /// Completes the short lists of column names in FROM.
    fn complete_aliases(&self, from: &mut ast::TableWithJoins) {
        let joined = from.joins.iter_mut().map(|join| &mut join.relation);
        for relation in std::iter::once(&mut from.relation).chain(joined) {
            match relation {
                ast::TableFactor::NestedJoin { table_with_joins, .. } => {
                    self.complete_aliases(table_with_joins);
                }
                ast::TableFactor::Table { alias: Some(alias), args: None, .. }
                | ast::TableFactor::Derived { alias: Some(alias), .. }
                    if !alias.columns.is_empty() =>
                {
                    let names = self.scope.names_of_relation(&alias.name);
                    complete(alias, names);
                }
                _ => {}
            }
        }
    }

    /// Rewrites `count(t.*)`, which the planner takes for `count(*)`. A row that an outer join did not find is NULL throughout.
    fn count_rows(&self, called: &mut ast::Function) -> Result<()> {
        let columns = counted_relation(called).and_then(|name| self.scope.columns_of(name));
        let ast::FunctionArguments::List(list) = &mut called.args else { return Ok(()) };
        let is_distinct = list.duplicate_treatment == Some(ast::DuplicateTreatment::Distinct);
        if !is_distinct && self.has_outer_join.last() == Some(&false) {
            return Ok(());
        }
        let unknown =
            || Error::unsupported("count of whole rows of this relation").hint("count a column");
        let columns: Vec<Expr> =
            columns.ok_or_else(unknown)?.into_iter().map(|(_, read)| read).collect();
        let counted = if is_distinct {
            function("struct", columns.clone())
        } else {
            Expr::value(ast::Value::Boolean(true))
        };
        let found = |column| ast::CaseWhen {
            condition: Expr::IsNotNull(Box::new(column)),
            result: counted.clone(),
        };
        let row = Expr::Case {
            case_token: AttachedToken::empty(),
            end_token: AttachedToken::empty(),
            operand: None,
            conditions: columns.into_iter().map(found).collect(),
            else_result: None,
        };
        list.args = vec![ast::FunctionArg::Unnamed(FunctionArgExpr::Expr(row))];
        Ok(())
    }

    /// Writes NATURAL as USING.
    fn name_shared(&self, from: &mut ast::TableWithJoins) {
        let mut shared = Vec::new();
        if self.scope.joined(from, &mut shared).is_none() {
            return;
        }
        for (join, names) in from.joins.iter_mut().zip(shared) {
            let Some(natural @ JoinConstraint::Natural) = constraint(&mut join.join_operator)
            else {
                continue;
            };
            let name = |name: String| ast::ObjectName::from(vec![Ident::with_quote('"', name)]);
            *natural = match names.is_empty() {
                true => JoinConstraint::On(Expr::value(ast::Value::Boolean(true))),
                false => JoinConstraint::Using(names.into_iter().map(name).collect()),
            };
        }
    }

    /// Casts a document whose type `desugar` would not see.
    fn mark_json(&mut self, expr: &mut Expr) {
        if matches!(expr, Expr::Cast { .. }) || is_json(expr) {
            return;
        }
        let Some(of) = self.scope.json_type(expr) else { return };
        let of = if of == JSONB { ast::DataType::JSONB } else { ast::DataType::JSON };
        *expr = cast_to(std::mem::replace(expr, Expr::value(ast::Value::Null)), of);
    }

    fn mark_row(&self, expr: &mut Expr) {
        let Expr::Identifier(relation) = &*expr else { return };
        let documents = self.scope.json_columns_of(relation);
        if !documents.is_empty() {
            let relation = text(&fold(relation));
            *expr = function(
                ROW_OF,
                std::iter::once(relation).chain(documents.into_iter().map(text)).collect(),
            );
        }
    }
}
