//! `WHERE CURRENT OF`. A cursor reads the `ctid` of each row into a hidden column, and the clause
//! becomes `WHERE ctid = '(0,7)'` each time its statement runs.

use std::ops::ControlFlow;

use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast::{self, Expr, SelectItem, TableFactor};
use meta::Privileges;
use model::sqlstate::INVALID_CURSOR_NAME;
use model::{TableId, TableSchema};
use runtime::access::{Need, Object};
use sql::ast::{cast_to, deleted_from, name_of, of_query, parts, quoted, target_name};
use sql::parser::fold;
use sql::statement::Statement;
use sql::visit::visit_expressions;
use values::error::{Error, Result};
use values::parameter::placeholder;

use crate::state::Session;

/// Returns the query of a cursor with a further column for each table whose rows it can name, and
/// those tables. As in PostgreSQL, these are the only table of a query, or the ones that it locks.
pub fn with_addresses(session: &Session, query: &Statement) -> Option<(Statement, Vec<TableId>)> {
    let query = sql::locking::tree(query)?;
    let select = query.body.as_select().filter(|select| keeps_rows(session, select))?;
    let relations = select.from.iter().flat_map(|from| {
        [&from.relation].into_iter().chain(from.joins.iter().map(|join| &join.relation))
    });
    let relations: Vec<&TableFactor> = relations.collect();
    let is_updatable = |alias: &ast::Ident| {
        let is_named = |of: &ast::ObjectName| parts(of).is_ok_and(|name| name == [fold(alias)]);
        match query.locks.as_slice() {
            [] => relations.len() == 1,
            locks => locks.iter().any(|lock| lock.of.as_ref().is_none_or(is_named)),
        }
    };
    let address = |(position, relation): (usize, &&TableFactor)| {
        let TableFactor::Table { name, args: None, .. } = relation else { return None };
        let table = session.relation_named(&parts(name).ok()?).filter(|table| has_ctid(table))?;
        let object = Object::table(table.database, table.id);
        session.check(Need::Filtered(object, Privileges::SELECT)).ok()?;
        let expr = cast_to(ctid_of(name_of(relation).filter(is_updatable)?), ast::DataType::Text);
        let alias = quoted(&format!("?address {position}?"));
        Some((SelectItem::ExprWithAlias { expr, alias }, table.id))
    };
    let (items, tables): (Vec<_>, Vec<_>) =
        relations.iter().enumerate().filter_map(address).unzip();
    if tables.is_empty() {
        return None;
    }
    let mut query = Box::new(query.clone());
    if let ast::SetExpr::Select(select) = query.body.as_mut() {
        select.projection.extend(items);
    }
    Some((of_query(query), tables))
}

/// Returns an UPDATE or DELETE of the row that its cursor is on.
///
/// # Errors
/// 34000 for an unknown cursor, 24000 if it is on no row of the table, and 0A000 for a relation
/// without `ctid`.
pub async fn resolve(
    session: &Session,
    statement: &Statement,
    cursor: &Expr,
    params: &[ScalarValue],
) -> Result<Box<Statement>> {
    let name = target_name(statement).map(parts).transpose()?.unwrap_or_default();
    let table = match session.relation_named(&name) {
        Some(table) => table,
        None if session.view_named(&name).is_some() => return Err(refusal_for_view()),
        None => session.user_table(&name)?.1,
    };
    if !has_ctid(&table) {
        let what = format!("WHERE CURRENT OF on \"{}\", whose rows have no ctid,", table.name);
        return Err(Error::unsupported(what).hint("choose the row by its key"));
    }
    let name = cursor_name(cursor, params)?;
    let rows = session.kept.cursor(&name)?.rows;
    // An outer join may have found no row of the table.
    let address = rows.lock().await.current_address(&name, &table)?;
    let address = address.as_deref().map_or(Expr::value(ast::Value::Null), sql::ast::text);
    let condition = |relation: &TableFactor| {
        let left = Box::new(ctid_of(name_of(relation).unwrap_or_else(|| quoted(&table.name))));
        Some(Expr::BinaryOp { left, op: ast::BinaryOperator::Eq, right: Box::new(address) })
    };
    let mut statement = Box::new(statement.clone());
    match statement.as_mut() {
        Statement::Update(update) => {
            update.as_mut().selection = condition(&update.table.relation);
        }
        Statement::Delete(delete) => {
            delete.as_mut().selection = condition(&deleted_from(delete)[0].relation);
        }
        _ => return Err(Error::internal("an UPDATE or DELETE was expected")),
    }
    Ok(statement)
}

/// Returns the error for WHERE CURRENT OF in a write to a view, which PostgreSQL refuses too.
pub fn refusal_for_view() -> Error {
    Error::unsupported("WHERE CURRENT OF on a view")
}

/// Returns whether each row of a result stands for one row of its FROM.
fn keeps_rows(session: &Session, select: &ast::Select) -> bool {
    select.distinct.is_none()
        && select.having.is_none()
        && matches!(&select.group_by, ast::GroupByExpr::Expressions(keys, _) if keys.is_empty())
        && select.projection.iter().all(|item| session.refuse_aggregates(item, "").is_ok())
}

fn has_ctid(table: &TableSchema) -> bool {
    !table.is_partition() && table.ordinary().is_some_and(|own| own.column("ctid").is_none())
}

fn ctid_of(relation: ast::Ident) -> Expr {
    Expr::CompoundIdentifier(vec![relation, quoted("ctid")])
}

/// Reads a name, or the parameter that has taken the place of a variable of PL/pgSQL.
fn cursor_name(cursor: &Expr, params: &[ScalarValue]) -> Result<String> {
    if let Expr::Identifier(name) = cursor {
        return Ok(fold(name));
    }
    let number = visit_expressions(cursor, |part| match part {
        Expr::Value(ast::ValueWithSpan { value: ast::Value::Placeholder(name), .. }) => {
            ControlFlow::Break(placeholder(name))
        }
        _ => ControlFlow::Continue(()),
    });
    let value = number.break_value().flatten().and_then(|number| params.get(number - 1));
    value.and_then(|value| value.try_as_str()?).map(str::to_owned).ok_or_else(|| {
        Error::new(INVALID_CURSOR_NAME, "the variable of WHERE CURRENT OF names no cursor")
            .hint("OPEN it first")
    })
}
