//! Changes the literals, the rows and the names of fields in the syntax tree of a stored text.

use std::collections::HashSet;
use std::ops::ControlFlow;

use catalog::uses::names::NameKind;
use catalog::uses::resolve;
use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::tokenizer::Location;
use meta::{Dependent, Used};
use model::user_type::UserType;
use session::planning::type_uses::TypeUses;
use sql::ast::{call, element_type, parts, quoted};
use sql::column_names::postgresql_name;
use sql::parser::fold;
use sql::visit::{SyntaxNode, visit_mut};
use values::error::{Error, Result};
use values::value_rewrite::ValueRewrite;

use super::TypeChange;

/// Makes one text follow a change.
pub(super) struct Editor<'a> {
    change: &'a TypeChange,
    /// The definition in which bare names of types are resolved.
    dependent: Dependent,
    uses: &'a TypeUses,
    /// The literals that are cast. The name in the cast tells their type more exactly than `uses`.
    cast_literals: HashSet<Location>,
}

impl<'a> Editor<'a> {
    pub(super) fn new(change: &'a TypeChange, dependent: Dependent, uses: &'a TypeUses) -> Self {
        Self { change, dependent, uses, cast_literals: HashSet::new() }
    }

    pub(super) fn edit(&mut self, node: &mut impl SyntaxNode) -> Result<()> {
        self.check_is_unambiguous()?;
        visit_mut(node, self).break_value().map_or(Ok(()), Err)
    }

    /// The analyzer tells composite types by their names alone. An edit that hits the type of another schema
    /// makes the text invalid, unless that type has a field of the new name too.
    fn check_is_unambiguous(&self) -> Result<()> {
        let (change, name) = (self.change, &self.change.old.name);
        let Some((from, to)) = change.renamed_field() else { return Ok(()) };
        let has_both = |other: &UserType| {
            let has =
                |field| other.fields().is_some_and(|all| all.iter().any(|one| one.name == field));
            other.name == *name && has(from) && has(to)
        };
        let mut schemas = change.before.databases(change.database.tenant);
        match schemas.find(|schema| schema.enums.iter().any(has_both)) {
            Some(schema) if self.uses.fields.values().any(|used| used == name) => {
                let message = format!(
                    "a stored definition may mean the type \"{name}\" of \"{}\"",
                    schema.name
                );
                Err(Error::new(model::sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message)
                    .hint("give one of the two types another name first"))
            }
            _ => Ok(()),
        }
    }

    /// Returns how the values of a written type change.
    fn value_rewrite(&self, written: &ast::DataType) -> Option<ValueRewrite> {
        let mut element = written;
        while let ast::DataType::Array(of) = element {
            element = element_type(of)?;
        }
        let ast::DataType::Custom(name, _) = element else { return None };
        let (change, path) = (self.change, parts(name).ok()?);
        match resolve(&change.before, self.dependent, NameKind::Type, &path)[..] {
            [Used::Enum(database, _)] if database == change.database.id => {
                change.rewrite_of_name(path.last()?, element != written)
            }
            _ => None,
        }
    }

    fn rename_field(&self, name: &mut ast::Ident) {
        if let Some((from, to)) = self.change.renamed_field()
            && self.uses.fields.get(&name.span.start) == Some(&self.change.old.name)
            && fold(name) == from
        {
            *name = quoted(to);
        }
    }

    fn edit_expression(&self, expression: &mut ast::Expr) -> Result<()> {
        match expression {
            ast::Expr::Cast { expr, data_type, .. } => {
                self.value_rewrite(data_type)
                    .map_or(Ok(()), |change| rewrite_value(expr, &change))?;
            }
            ast::Expr::Value(value) | ast::Expr::TypedString(ast::TypedString { value, .. }) => {
                if let Some((own, is_array)) = self.uses.literals.get(&value.span.start)
                    && !self.cast_literals.contains(&value.span.start)
                    && let Some(name) = self.change.name_of_definition(own)
                    && let Some(change) = self.change.rewrite_of_name(name, *is_array)
                {
                    rewrite_literal(value, &change)?;
                }
            }
            ast::Expr::CompoundIdentifier(names) => {
                names.iter_mut().for_each(|name| self.rename_field(name));
            }
            // The visitor comes to the fields of `(record).field` as identifiers.
            ast::Expr::Identifier(name) => self.rename_field(name),
            _ => {}
        }
        Ok(())
    }

    /// Gives an item of a select list an alias, if it is named after the renamed field.
    fn keep_name(&mut self, item: &mut ast::SelectItem) -> Result<()> {
        let ast::SelectItem::UnnamedExpr(old) = item else { return Ok(()) };
        let Some((name, _)) = self.change.renamed_field() else { return Ok(()) };
        let has_name = |value: &ast::Expr| postgresql_name(value).as_deref() == Some(name);
        if has_name(old) {
            let mut expr = old.clone();
            self.edit(&mut expr)?;
            if !has_name(&expr) {
                *item = ast::SelectItem::ExprWithAlias { expr, alias: quoted(name) };
            }
        }
        Ok(())
    }
}

impl ast::VisitorMut for Editor<'_> {
    type Break = Error;

    fn pre_visit_select(&mut self, select: &mut ast::Select) -> ControlFlow<Error> {
        let kept = select.projection.iter_mut().try_for_each(|item| self.keep_name(item));
        kept.map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }

    fn pre_visit_expr(&mut self, expression: &mut ast::Expr) -> ControlFlow<Error> {
        if let ast::Expr::Cast { expr, .. } = expression
            && let ast::Expr::Value(literal) = sql::ast::bare(expr)
        {
            self.cast_literals.insert(literal.span.start);
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expression: &mut ast::Expr) -> ControlFlow<Error> {
        self.edit_expression(expression).map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }
}

/// Changes a value that is written out: a quoted literal, `ARRAY[…]` or `ROW(…)`.
pub(super) fn rewrite_value(value: &mut ast::Expr, change: &ValueRewrite) -> Result<()> {
    let null = || ast::Expr::value(ast::Value::Null);
    match (value, change) {
        (ast::Expr::Nested(inner) | ast::Expr::Prefixed { value: inner, .. }, _) => {
            rewrite_value(inner, change)
        }
        (ast::Expr::Value(literal), _) => rewrite_literal(literal, change),
        (ast::Expr::Array(array), ValueRewrite::Elements(element)) => {
            array.elem.iter_mut().try_for_each(|item| {
                let is_array = matches!(item, ast::Expr::Array(_));
                rewrite_value(item, if is_array { change } else { element })
            })
        }
        (ast::Expr::Tuple(fields), ValueRewrite::Fields(changes)) => {
            fields.resize_with(changes.len().max(fields.len()), null);
            rewrite_fields(fields.iter_mut().map(Some), changes)
        }
        (ast::Expr::Function(row), ValueRewrite::Fields(changes))
            if call(row).is_some_and(|(name, _)| name == "row") =>
        {
            let ast::FunctionArguments::List(list) = &mut row.args else { return Ok(()) };
            let argument = || ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(null()));
            list.args.resize_with(changes.len().max(list.args.len()), argument);
            let fields = list.args.iter_mut().map(|argument| match argument {
                ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(field)) => Some(field),
                _ => None,
            });
            rewrite_fields(fields, changes)
        }
        _ => Ok(()),
    }
}

fn rewrite_fields<'e>(
    fields: impl Iterator<Item = Option<&'e mut ast::Expr>>,
    changes: &[Option<ValueRewrite>],
) -> Result<()> {
    let mut changed = fields.zip(changes).filter_map(|(field, change)| field.zip(change.as_ref()));
    changed.try_for_each(|(field, change)| rewrite_value(field, change))
}

fn rewrite_literal(literal: &mut ast::ValueWithSpan, change: &ValueRewrite) -> Result<()> {
    let Some(old) = literal.value.clone().into_string() else { return Ok(()) };
    let new = change.apply(&old)?;
    if new != old {
        literal.value = ast::Value::SingleQuotedString(new);
    }
    Ok(())
}
