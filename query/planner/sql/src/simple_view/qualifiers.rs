//! Qualifies the columns in a write to a view, where its syntax alone does not tell whose they are.
//!
//! In `UPDATE v SET reading = m FROM u WHERE device = k`, the analyzer resolves the names of
//! `SELECT m FROM v, u WHERE device = k`. The write then has `u.m`, `v.device` and `u.k`.

use std::collections::HashMap;

use datafusion::sql::sqlparser::ast::{self, Expr, SelectItem};
use datafusion::sql::sqlparser::tokenizer::Location;

use crate::assignments::{continues_row, is_default, pairs};
use crate::ast::{deleted_from, number, quoted, select_from_all, table_as, target_name};
use crate::statement::Statement;
use crate::visit::change_expressions;

/// The relation of each bare column, by its place in the text and its name. It is `None` if copies
/// of that text mean different relations.
#[derive(Default)]
pub struct Qualifiers(HashMap<(Location, String), Option<String>>);

impl Qualifiers {
    /// Notes the relation of a column.
    pub fn add(&mut self, column: &ast::Ident, relation: &str) {
        let entry = self.0.entry((column.span.start, column.value.clone()));
        entry.or_insert_with(|| Some(relation.to_owned())).take_if(|earlier| earlier != relation);
    }

    /// Puts its relation before an expression that is a bare column.
    pub fn qualify(&self, expression: &mut Expr) {
        if let Expr::Identifier(column) = expression
            && let Some(Some(relation)) = self.0.get(&(column.span.start, column.value.clone()))
        {
            *expression = Expr::CompoundIdentifier(vec![quoted(relation), column.clone()]);
        }
    }

    /// Puts the relations before the columns of a write.
    pub fn apply(&self, write: &mut Statement) {
        let mut qualify = |expression: &mut Expr| self.qualify(expression);
        match write {
            Statement::Insert(insert) => change_expressions(insert, &mut qualify),
            Statement::Update(update) => change_expressions(update, &mut qualify),
            Statement::Delete(delete) => change_expressions(delete, &mut qualify),
            _ => {}
        }
    }
}

/// Returns queries in which the expressions of a write see the relations that they see in it.
pub fn scope_queries(write: &Statement) -> Option<Vec<Statement>> {
    use ast::UpdateTableFromKind::{AfterSet, BeforeSet};
    let query = |from,
                 assignments: &[ast::Assignment],
                 selection: &Option<Expr>,
                 returning: &Option<Vec<SelectItem>>| {
        let values =
            pairs(assignments).ok()?.into_iter().map(|(_, value)| value).chain([number(1)]);
        let items = values
            .filter(|value| !is_default(value) && !continues_row(value))
            .map(SelectItem::UnnamedExpr);
        Some(select_from_all(
            from,
            selection.clone(),
            items.chain(returning.iter().flatten().cloned()).collect(),
        ))
    };
    match write {
        Statement::Update(update) => {
            let others = update.from.iter().flat_map(|(AfterSet(from) | BeforeSet(from))| from);
            let from = [&update.table].into_iter().chain(others).cloned().collect();
            Some(vec![query(from, &update.assignments, &update.selection, &update.returning)?])
        }
        Statement::Delete(delete) => {
            let from =
                deleted_from(delete).iter().chain(delete.using.iter().flatten()).cloned().collect();
            Some(vec![query(from, &[], &delete.selection, &delete.returning)?])
        }
        Statement::Insert(insert) => {
            let name = target_name(write)?;
            let alias = insert
                .table_alias
                .as_ref()
                .map(|alias| &alias.alias)
                .or(name.0.last()?.as_ident())?;
            let view = |alias: &ast::Ident| ast::TableWithJoins {
                relation: table_as(name.clone(), alias.clone()),
                joins: Vec::new(),
            };
            let mut queries = vec![query(vec![view(alias)], &[], &None, &insert.returning)?];
            if let Some(ast::OnInsert::OnConflict(conflict)) = &insert.on
                && let ast::OnConflictAction::DoUpdate(update) = &conflict.action
            {
                let from = vec![view(alias), view(&quoted("excluded"))];
                queries.push(query(from, &update.assignments, &update.selection, &None)?);
            }
            Some(queries)
        }
        _ => None,
    }
}
