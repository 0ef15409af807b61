//! Reads CREATE TEMP TABLE, VIEW and SEQUENCE. Their names get the schema `pg_temp`.

use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use meta::TEMPORARY_SCHEMA;
use values::error::{Error, Result};

use crate::dialect::DIALECT;
use crate::parser::definition::{create_view, if_not_exists};
use crate::parser::ordinary::{elements, sequences, types};
use crate::parser::{Parsed, attempt, expect, fold, object_name, tables, take, take_all, word};
use crate::statement::ordinary::{Constraint, Ddl, NewColumn, NewTable, Rule, TableKind};
use crate::statement::{Definition, NewTemporary, OnCommit, Statement, TemporaryContents};

/// Reads what stands behind `CREATE [OR REPLACE] TEMP`.
pub(super) fn create(p: &mut Parser<'_>, replace: bool) -> Parsed<Statement> {
    if !replace && take(p, "TABLE") {
        let if_not_exists = if_not_exists(p);
        let name = qualified(&object_name(p)?)?;
        return table(p, name, if_not_exists);
    }
    let mut statement = match !replace && take(p, "SEQUENCE") {
        true => sequences::create(p)?,
        false => create_view(p, replace)?,
    };
    if let Statement::Definition(definition) = &mut statement
        && let Definition::CreateView { name, .. }
        | Definition::Ordinary(Ddl::CreateSequence { name, .. }) = definition.as_mut()
    {
        *name = qualified(name)?;
    }
    Ok(statement)
}

pub(super) fn qualified(name: &[String]) -> Result<Vec<String>> {
    match name {
        [name] => Ok(vec![TEMPORARY_SCHEMA.to_owned(), name.clone()]),
        [schema, _] if schema == TEMPORARY_SCHEMA => Ok(name.to_vec()),
        _ => Err(Error::new(
            "42P16",
            "cannot create a temporary table in another schema than pg_temp",
        )),
    }
}

/// Reads what follows the name of a temporary table.
pub(super) fn table(
    p: &mut Parser<'_>,
    name: Vec<String>,
    if_not_exists: bool,
) -> Parsed<Statement> {
    let columns = tables::column_names(p);
    let listed = match columns.is_empty() && p.consume_token(&Token::LParen) {
        true => Some(listed(p, &name)?),
        false => None,
    };
    if tables::using(p)? == Some(TableKind::Series) {
        return Err(Error::unsupported("a temporary series table").into());
    }
    let on_commit = on_commit(p)?;
    let contents = match listed {
        Some(contents) => contents,
        None => {
            expect(p, "AS")?;
            TemporaryContents::Query(tables::table_as(p, name.clone(), columns)?)
        }
    };
    take_all(p, &["ON", "COMMIT", "PRESERVE", "ROWS"]);
    if let what @ ("INHERITS" | "PARTITION") = word(p, 0).as_str() {
        return Err(Error::unsupported(format!("CREATE TABLE … {what}")).into());
    }
    Ok(Statement::CreateTemporary(Box::new(NewTemporary {
        name,
        if_not_exists,
        contents,
        on_commit,
    })))
}

fn listed(p: &mut Parser<'_>, name: &[String]) -> Parsed<TemporaryContents> {
    if word(p, 0) == "LIKE" {
        return tables::like(p).map(TemporaryContents::Like);
    }
    match attempt(p, |p| elements(p, name.to_vec())) {
        Ok(table) => Ok(TemporaryContents::Columns(table)),
        Err(failure) => {
            let Some(table) = loose_definition(p, name) else { return Err(failure) };
            let mut error = failure.into_error("");
            error.position = None;
            Ok(TemporaryContents::Loose(table, Box::new(error)))
        }
    }
}

/// Reads a definition in the grammar of 0.2.0: columns, NOT NULL and keys. It ignores the options of a
/// key, such as DEFERRABLE or DESC.
fn loose_definition(p: &mut Parser<'_>, name: &[String]) -> Option<NewTable> {
    p.prev_token();
    let (listed, keys) = p.parse_columns().ok().filter(|(listed, _)| !listed.is_empty())?;
    let (mut columns, mut rules) = (Vec::new(), Vec::new());
    for column in listed {
        let (name, mut not_null) = (fold(&column.name), false);
        for option in column.options {
            match option.option {
                ast::ColumnOption::Null => {}
                ast::ColumnOption::NotNull => not_null = true,
                ast::ColumnOption::PrimaryKey(_) => {
                    rules.push(Rule::PrimaryKey(vec![name.clone()]))
                }
                ast::ColumnOption::Unique(_) => rules.push(Rule::Unique(vec![name.clone()])),
                _ => return None,
            }
        }
        let own = &mut Parser::new(&DIALECT).try_with_sql(&column.data_type.to_string()).ok()?;
        let second_digits = types::second_digits(own);
        let (None, Ok((column_type, written))) = (types::serial(own), types::any_type(own)) else {
            return None;
        };
        columns.push(NewColumn {
            written: Some(written),
            second_digits,
            not_null,
            ..NewColumn::new(name, column_type)
        });
    }
    for key in keys {
        rules.push(match key {
            ast::TableConstraint::PrimaryKey(key) => Rule::PrimaryKey(key_names(&key.columns)?),
            ast::TableConstraint::Unique(key)
                if key.nulls_distinct != ast::NullsDistinctOption::NotDistinct =>
            {
                Rule::Unique(key_names(&key.columns)?)
            }
            _ => return None,
        });
    }
    let constraints = rules.into_iter().map(|rule| Constraint::new(None, rule)).collect();
    Some(NewTable { name: name.to_vec(), if_not_exists: false, columns, constraints })
}

fn key_names(columns: &[ast::IndexColumn]) -> Option<Vec<String>> {
    let name = |column: &ast::IndexColumn| match &column.column.expr {
        ast::Expr::Identifier(name) => Some(fold(name)),
        _ => None,
    };
    columns.iter().map(name).collect()
}

fn on_commit(p: &mut Parser<'_>) -> Parsed<OnCommit> {
    if !take_all(p, &["ON", "COMMIT"]) || take_all(p, &["PRESERVE", "ROWS"]) {
        return Ok(OnCommit::PreserveRows);
    }
    if take_all(p, &["DELETE", "ROWS"]) {
        return Ok(OnCommit::DeleteRows);
    }
    expect(p, "DROP").map(|()| OnCommit::Drop)
}
