//! Turns an INSERT, UPDATE or DELETE of a view into one of its table.

use datafusion::sql::sqlparser::ast::{self, Expr, SelectItem, TableWithJoins};
use values::error::{Error, Result};

use super::references::{References, missing, named};
use super::{SimpleView, both, column_of};
use crate::assignments::is_default;
use crate::ast::{name_of, parts, quoted, table_as};
use crate::column_names;
use crate::parser::fold;
use crate::parser::insert::inference;
use crate::statement::Statement;

/// The clauses that UPDATE and DELETE share.
struct Change<'a> {
    target: &'a mut TableWithJoins,
    others: &'a [TableWithJoins],
    assignments: &'a mut [ast::Assignment],
    selection: &'a mut Option<Expr>,
    returning: &'a mut Option<Vec<SelectItem>>,
}

impl SimpleView {
    /// Returns the write of the table, for one of this view, which is called `name`.
    ///
    /// # Errors
    /// 42703 for a column that the view lacks; 0A000 for a value for a computed one.
    pub fn rewrite(&self, name: &str, mut statement: Statement) -> Result<Statement> {
        use ast::FromTable::{WithFromKeyword, WithoutKeyword};
        use ast::UpdateTableFromKind::{AfterSet, BeforeSet};
        match &mut statement {
            Statement::Insert(insert) => self.insert(name, insert)?,
            Statement::Update(update) => {
                let ast::Update { table, assignments, from, selection, returning, .. } =
                    &mut **update;
                let others = from.as_ref().map(|(AfterSet(all) | BeforeSet(all))| all.as_slice());
                self.change(Change {
                    target: table,
                    others: others.unwrap_or_default(),
                    assignments,
                    selection,
                    returning,
                })?;
            }
            Statement::Delete(delete) => {
                let ast::Delete { from, using, selection, returning, .. } = &mut **delete;
                let (WithFromKeyword(from) | WithoutKeyword(from)) = from;
                let [target] = from.as_mut_slice() else {
                    return Err(Error::syntax("DELETE changes one table"));
                };
                self.change(Change {
                    target,
                    others: using.as_deref().unwrap_or_default(),
                    assignments: &mut [],
                    selection,
                    returning,
                })?;
            }
            _ => return Err(Error::internal("a write was expected")),
        }
        Ok(statement)
    }

    fn change(&self, change: Change<'_>) -> Result<()> {
        let Change { target, others, assignments, selection, returning } = change;
        let alias = name_of(&target.relation).as_ref().map(fold).unwrap_or_default();
        target.relation = table_as(self.table.clone(), quoted(&alias));
        let mut references = References::in_write(self, &alias, others);
        for assignment in assignments {
            self.assigned(assignment)?;
            references.replace(&mut assignment.value)?;
        }
        references.replace(selection)?;
        let condition = self.condition.as_ref().map(|own| references.inserted(own)).transpose()?;
        *selection = both(condition, selection.take());
        self.returning(returning, &alias, others)
    }

    fn insert(&self, name: &str, insert: &mut ast::Insert) -> Result<()> {
        let own = ast::TableAliasWithoutColumns { explicit: true, alias: quoted(name) };
        let alias = fold(&insert.table_alias.get_or_insert(own).alias);
        insert.table = ast::TableObject::TableName(self.table.clone());
        if let Some(source) = insert.source.as_ref().filter(|_| insert.columns.is_empty()) {
            let count = match source.body.as_ref() {
                ast::SetExpr::Values(values) => values.rows.first().map(|row| row.len()),
                other => column_names::names(other).map(|names| names.len()),
            };
            let listed = self.columns.iter().take(count.unwrap_or(usize::MAX));
            insert.columns = listed.map(|(name, _)| vec![quoted(name)].into()).collect();
        }
        insert.columns.iter_mut().try_for_each(|name| self.target(name))?;
        if let Some(ast::OnInsert::OnConflict(conflict)) = &mut insert.on {
            self.on_conflict(conflict, &alias)?;
        }
        self.returning(&mut insert.returning, &alias, &[])
    }

    fn on_conflict(&self, conflict: &mut ast::OnConflict, alias: &str) -> Result<()> {
        match &mut conflict.conflict_target {
            Some(ast::ConflictTarget::Columns(names)) => {
                names.iter_mut().try_for_each(|name| self.rename(name))?
            }
            Some(ast::ConflictTarget::OnConstraint(name)) if inference(name)?.is_some() => {
                return Err(Error::unsupported("ON CONFLICT with an expression for a view")
                    .hint("write to its table"));
            }
            _ => {}
        }
        let ast::OnConflictAction::DoUpdate(update) = &mut conflict.action else { return Ok(()) };
        update.assignments.iter_mut().try_for_each(|one| self.assigned(one))?;
        References::in_write(self, alias, &[]).replace(update)?;
        References::in_write(self, "excluded", &[]).replace(update)
    }

    fn returning(
        &self,
        items: &mut Option<Vec<SelectItem>>,
        alias: &str,
        others: &[TableWithJoins],
    ) -> Result<()> {
        use ast::SelectItemQualifiedWildcardKind::ObjectName;
        let Some(items) = items else { return Ok(()) };
        let all = || self.columns.iter().map(|(name, _)| named(&column_of(alias, name)));
        for item in std::mem::take(items) {
            match item {
                SelectItem::UnnamedExpr(expr) => items.push(named(&expr)),
                SelectItem::QualifiedWildcard(ObjectName(name), _)
                    if parts(&name)?.last().is_some_and(|last| last == alias) =>
                {
                    items.extend(all())
                }
                SelectItem::Wildcard(options) => {
                    items.extend(all());
                    for other in others {
                        let name = name_of(&other.relation).filter(|_| other.joins.is_empty());
                        let name = name.ok_or_else(|| {
                            Error::unsupported("RETURNING * of a view and a join")
                                .hint("list the columns")
                        })?;
                        items.push(SelectItem::QualifiedWildcard(
                            ObjectName(vec![name].into()),
                            options.clone(),
                        ));
                    }
                }
                other => items.push(other),
            }
        }
        References::in_write(self, alias, others).replace(items)
    }

    fn assigned(&self, assignment: &mut ast::Assignment) -> Result<()> {
        // As in PostgreSQL, DEFAULT is that of the view, which has none.
        crate::visit::change_expressions(&mut assignment.value, &mut |part| {
            if is_default(part) {
                *part = Expr::value(ast::Value::Null);
            }
        });
        match &mut assignment.target {
            ast::AssignmentTarget::ColumnName(name) => self.target(name),
            ast::AssignmentTarget::Tuple(names) => {
                names.iter_mut().try_for_each(|name| self.target(name))
            }
        }
    }

    fn target(&self, name: &mut ast::ObjectName) -> Result<()> {
        let [
            ast::ObjectNamePart::Identifier(
                column @ ast::Ident { quote_style: None | Some('"'), .. },
            ),
        ] = name.0.as_mut_slice()
        else {
            return Err(Error::unsupported("a write to a part of a view's column")
                .hint("write to its table"));
        };
        self.rename(column)
    }

    /// Replaces the name of a column that gets a value by its name in the table.
    fn rename(&self, column: &mut ast::Ident) -> Result<()> {
        let name = fold(column);
        self.column(&name).ok_or_else(|| missing(&name))?;
        let computed =
            || Error::unsupported(format!("a write to the computed column \"{name}\" of a view"));
        *column = quoted(self.table_column(&name).ok_or_else(computed)?);
        Ok(())
    }
}
