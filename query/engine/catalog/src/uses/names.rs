//! Reads and replaces the names of objects in the texts that the catalog stores.

use std::collections::HashMap;

use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast;
use meta::TextForm;
use sql::ast::{parts, quoted, select_values};
use sql::marks::{marked_like, read_marked, written_marked};
use sql::object_names::{Name, each_name};
use sql::parser::{fold, parse_one};
use sql::statement::Statement;
use sql::statement::routines::read_type;
use sql::view_sources::later_columns::each_wildcard;
use values::error::{Error, Result};

use crate::pg_catalog::names;

/// What a name stands for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum NameKind {
    /// An item of FROM.
    Table,
    Regclass,
    Type,
    Function,
    /// A function without inputs, as of a trigger.
    Callback,
}

/// Gives the new parts of a name, or `None` if it stays.
pub type Rename<'a> = &'a dyn Fn(NameKind, &[String]) -> Option<Vec<String>>;

/// Reads a stored query, or the query of a stored expression.
pub fn query_of(form: &TextForm, text: &str) -> Result<ast::Query> {
    let read = match form {
        TextForm::Query => parse_one(text)?,
        _ => Some(select_values(&[read_marked(text)?])),
    };
    if let Some(Statement::Query(read)) = read
        && let DfStatement::Statement(read) = read.into_inner()
        && let ast::Statement::Query(query) = *read
    {
        return Ok(*query);
    }
    Err(Error::internal("a query was stored"))
}

/// Returns a stored query or expression after a change of its [`query_of`].
pub fn edited(
    form: &TextForm,
    text: &str,
    edit: &dyn Fn(&mut ast::Query) -> Result<()>,
) -> Result<String> {
    let old = query_of(form, text)?;
    let mut new = old.clone();
    edit(&mut new)?;
    match (form, new.body.as_select().and_then(|select| select.projection.first())) {
        _ if new == old => Ok(text.to_owned()),
        (TextForm::Expression, Some(ast::SelectItem::ExprWithAlias { expr, .. })) => {
            written_marked(expr)
        }
        _ => Ok(marked_like(text, &sql::written::written(&new)?)),
    }
}

/// Returns a stored text with other names. Each name is offered, also where it cannot change.
pub fn renamed(form: &TextForm, text: &str, rename: Rename<'_>) -> Result<String> {
    let own = text.to_owned();
    let new =
        match form {
            TextForm::Query | TextForm::Expression => {
                return edited(form, text, &|query| rename_in(query, rename));
            }
            TextForm::Table => rename(NameKind::Table, &[own]).and(None),
            TextForm::Function => rename(NameKind::Callback, &[own]).and_then(|mut new| new.pop()),
            TextForm::DatabaseOfFunction(name) => rename(NameKind::Callback, &[own, name.clone()])
                .and_then(|new| new.into_iter().next()),
            TextForm::DatabaseOfType(name) => {
                rename(NameKind::Type, &[own, name.clone()]).and_then(|new| new.into_iter().next())
            }
            TextForm::DatabaseOf(table) => rename(NameKind::Table, &[own, table.clone()])
                .and_then(|new| new.into_iter().next()),
            TextForm::Type => {
                let (element, brackets) = text.split_at(text.trim_end_matches("[]").len());
                let ast::DataType::Custom(name, _) = read_type(element)? else { return Ok(own) };
                let new = rename(NameKind::Type, &parts(&name)?).and_then(|mut new| new.pop());
                new.map(|new| values::quoting::name(&new) + brackets)
            }
        };
    Ok(new.unwrap_or_else(|| text.to_owned()))
}

/// Returns a name in the database `new`, if it is in `old` or in one of its retention policies.
pub fn in_database(path: &[String], old: &str, new: &str) -> Option<Vec<String>> {
    let [.., database, name] = path else { return None };
    let policy = database.strip_prefix(old).filter(|rest| rest.is_empty() || rest.starts_with('/'));
    Some(vec![format!("{new}{}", policy?), name.clone()])
}

fn idents(path: &[String]) -> Vec<ast::Ident> {
    path.iter().map(|part| quoted(part)).collect()
}

fn rename_in(query: &mut ast::Query, rename: Rename<'_>) -> Result<()> {
    let mut tables = HashMap::new();
    sql::relations::each_table(query, |old, factor| {
        if let ast::TableFactor::Table { name, .. } = factor
            && let Some(new) = rename(NameKind::Table, old)
        {
            *name = idents(&new).into();
            tables.insert(old.to_vec(), idents(&new));
        }
        Ok(())
    })?;
    sql::visit::change_expressions(query, &mut |expr| {
        if let ast::Expr::CompoundIdentifier(path) = expr
            && let [.., database, table, _] = path.as_slice()
            && let Some(new) = tables.get(&vec![fold(database), fold(table)])
        {
            path.splice(..path.len() - 1, new.clone());
        }
    });
    each_wildcard(query, &mut |select| {
        for item in &mut select.projection {
            if let ast::SelectItem::QualifiedWildcard(of, _) = item
                && let ast::SelectItemQualifiedWildcardKind::ObjectName(name) = of
                && let Some(new) = parts(name).ok().and_then(|old| tables.get(&old))
            {
                *name = new.clone().into();
            }
        }
    });
    each_name(query, &|name| {
        let (kind, name) = match name {
            Name::Function(name) => (NameKind::Function, name),
            Name::Type(name) => (NameKind::Type, name),
            Name::Relation(text) => {
                let new = names::parts(text).ok().and_then(|old| rename(NameKind::Regclass, &old));
                if let Some(new) = new {
                    *text = new.iter().map(|it| names::quoted(it)).collect::<Vec<_>>().join(".");
                }
                return Ok(());
            }
        };
        if let Some(new) = rename(kind, &parts(name)?) {
            *name = idents(&new).into();
        }
        Ok(())
    })
}
