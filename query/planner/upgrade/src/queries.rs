//! Select lists, `ORDER BY` and set operations.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Expr, OrderByKind, Query, Select, SelectItem, SetExpr, TableAlias, TableAliasColumnDef,
    TableFactor, VisitorMut,
};
use sql::parser::fold;
use sql::visit::{any_relation, visit_expressions, visit_mut};
use values::pg_type as pg;
use values::sql_type::SqlType;

use crate::Scope;
use crate::fractions::is_fraction;
use crate::mixed_types::{as_date_or_bytes, as_text, is_string};
use crate::strings::without_padding;
use crate::tree::{called, cast, enclosed, identifier, operands_mut};

/// Calls a function with a query and each query within it.
pub(crate) fn each_query(query: &mut Query, call: &mut dyn FnMut(&mut Query)) {
    struct Queries<'a>(&'a mut dyn FnMut(&mut Query));

    impl VisitorMut for Queries<'_> {
        type Break = ();

        fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
            (self.0)(query);
            ControlFlow::Continue(())
        }
    }
    let walked = visit_mut(query, &mut Queries(call));
    debug_assert!(walked.is_continue(), "nothing stops the walk");
}

/// Returns the operands of nested set operations, or else the body itself.
pub(crate) fn branches(body: &mut SetExpr) -> Vec<&mut SetExpr> {
    let (mut found, mut pending) = (Vec::new(), vec![body]);
    while let Some(body) = pending.pop() {
        match body {
            SetExpr::SetOperation { left, right, .. } => {
                pending.extend([&mut **right, &mut **left])
            }
            other => found.push(other),
        }
    }
    found
}

/// Calls a function with each `SELECT` within a query.
pub fn each_select(query: &mut Query, call: &mut dyn FnMut(&mut Select)) {
    each_query(query, &mut |query| {
        for branch in branches(&mut query.body) {
            if let SetExpr::Select(select) = branch {
                call(select);
            }
        }
    });
}

/// Calls a function with each item of a select list and each cell of `VALUES` within a query.
pub fn each_output(query: &mut Query, call: &mut dyn FnMut(&Expr)) {
    each_query(query, &mut |query| {
        let rows = branches(&mut query.body).into_iter().flat_map(rows_of);
        rows.flatten().flatten().for_each(|output| call(output));
    });
}

/// Returns the select list of a branch, with `None` for a wildcard, or its rows of `VALUES`.
fn rows_of(branch: &mut SetExpr) -> Vec<Vec<Option<&mut Expr>>> {
    match branch {
        SetExpr::Select(select) => {
            let items = select.projection.iter_mut().map(|item| match item {
                SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => {
                    Some(expr)
                }
                _ => None,
            });
            vec![items.collect()]
        }
        SetExpr::Values(values) => {
            values.rows.iter_mut().map(|row| row.iter_mut().map(Some).collect()).collect()
        }
        _ => Vec::new(),
    }
}

/// Gives a rewritten output of a query the type that it had.
pub fn output(value: &mut Expr, scope: &mut dyn Scope) {
    if is_fraction(value) {
        *value = cast(value, "float8");
    } else if let Some(trimmed) = scope.type_of(value).and_then(|ty| without_padding(value, &ty)) {
        *value = trimmed;
    }
}

/// Returns an outer query with another one in the place of the subquery that begins its `FROM`.
pub fn around(mut outer: Box<Query>, inner: Box<Query>) -> Box<Query> {
    if let SetExpr::Select(select) = &mut *outer.body
        && let TableFactor::Derived { subquery, .. } = &mut select.from[0].relation
    {
        *subquery = inner;
    }
    outer
}

/// Returns whether a query reads or calls `generate_series`.
pub fn has_series(query: &Query) -> bool {
    calls_any(query, &["generate_series"])
        || any_relation(query, &|name| name.last().is_some_and(|own| own == "generate_series"))
}

pub(crate) fn calls_any(query: &Query, functions: &[&str]) -> bool {
    let found = visit_expressions(query, |part| match called(part) {
        Some(name) if functions.contains(&name.as_str()) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}

/// Names the column of each `generate_series` and `range` in `FROM` that has no alias `value`, as it was.
pub fn name_series(query: &mut Query) {
    each_select(query, &mut |select| {
        for from in &mut select.from {
            let joined = from.joins.iter_mut().map(|join| &mut join.relation);
            for factor in [&mut from.relation].into_iter().chain(joined) {
                if let TableFactor::Table {
                    name,
                    args: Some(list),
                    alias: alias @ None,
                    with_ordinality: false,
                    ..
                } = factor
                    && let Ok([called]) = sql::ast::parts(name).as_deref()
                    && (called == "generate_series" || called == "range")
                    && list.args.iter().filter_map(sql::ast::plain).all(is_constant)
                {
                    let columns = vec![TableAliasColumnDef::from_name("value")];
                    *alias = Some(TableAlias { columns, ..sql::ast::alias_of(called) });
                }
            }
        }
    });
}

/// Returns whether an expression names no column.
pub(crate) fn is_constant(argument: &Expr) -> bool {
    let column = visit_expressions(argument, |part| match part {
        Expr::Identifier(_) | Expr::CompoundIdentifier(_) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    column.is_continue()
}

/// Writes out the aliases within the expressions of `ORDER BY`, which went before columns of their names.
pub fn write_out_aliases(query: &mut Query) {
    each_query(query, &mut |query| {
        let (SetExpr::Select(select), Some(order)) = (&*query.body, &mut query.order_by) else {
            return;
        };
        let OrderByKind::Expressions(keys) = &mut order.kind else { return };
        for key in keys.iter_mut().filter(|key| identifier(&key.expr).is_none()) {
            replace_aliases(&mut key.expr, &select.projection);
        }
    });
}

/// It leaves calls alone, because within an aggregate a name always meant the column.
fn replace_aliases(key: &mut Expr, items: &[SelectItem]) {
    let mut pending = vec![key];
    while let Some(part) = pending.pop() {
        let name = identifier(part);
        let aliased = items.iter().find_map(|item| match item {
            SelectItem::ExprWithAlias { expr, alias } if Some(fold(alias)) == name => Some(expr),
            _ => None,
        });
        match (aliased, part) {
            (Some(meaning), part) => *part = enclosed(meaning.clone()),
            (None, Expr::Nested(inner)) => pending.push(inner),
            (None, Expr::Function(_)) => {}
            (None, other) => pending.extend(operands_mut(other)),
        }
    }
}

/// Casts the columns of set operations and of `VALUES` to the common types that they had, given
/// the type of each output. Returns whether it has cast any. The casts mean the same by the old rules.
pub fn unify_columns(query: &mut Query, type_of: &dyn Fn(&Expr) -> Option<SqlType>) -> bool {
    let mut has_changed = false;
    each_query(query, &mut |query| {
        let is_set_operation = matches!(*query.body, SetExpr::SetOperation { .. });
        let rows: Vec<_> = branches(&mut query.body).into_iter().map(rows_of).collect();
        if rows.iter().any(|rows| rows.is_empty() || rows.iter().flatten().any(Option::is_none)) {
            return;
        }
        let mut columns: Vec<Vec<(&mut Expr, SqlType)>> = Vec::new();
        for row in rows.into_iter().flatten() {
            columns.resize_with(columns.len().max(row.len()), Vec::new);
            for (column, cell) in columns.iter_mut().zip(row.into_iter().flatten()) {
                column.extend(type_of(cell).map(|ty| (cell, ty)));
            }
        }
        for column in columns {
            has_changed |= unify(column, is_set_operation);
        }
    });
    has_changed
}

fn unify(column: Vec<(&mut Expr, SqlType)>, is_set_operation: bool) -> bool {
    let has = |oid| column.iter().any(|(_, ty)| ty.is(oid));
    let is_local_time = has(pg::DATE) && has(pg::TIMESTAMPTZ);
    let strings = || column.iter().filter(|(value, ty)| is_string(value, ty));
    let is_text = strings().any(|(_, string)| {
        column.iter().any(|(_, ty)| {
            let becomes_text = ty.form.is_string() || (is_set_operation && ty.is_number());
            becomes_text && ty.base != string.base && !ty.is_unknown() && !ty.is(pg::TEXT)
        })
    });
    let types: Vec<_> = column.iter().map(|(_, ty)| ty.clone()).collect();
    let mut has_changed = false;
    for (value, ty) in column {
        let unified = if is_text {
            as_text(value, &ty)
        } else if is_local_time && ty.is(pg::TIMESTAMPTZ) {
            Some(cast(value, "timestamp"))
        } else {
            as_date_or_bytes(value, &ty, &types)
        };
        if let Some(unified) = unified {
            (*value, has_changed) = (unified, true);
        }
    }
    has_changed
}
