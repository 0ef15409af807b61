//! Reads CREATE TEMP TABLE, VIEW and SEQUENCE. Their names get the schema `pg_temp`.

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use meta::TEMPORARY_SCHEMA;
use values::error::{Error, Result};

use crate::parser::definition::{create_view, if_not_exists};
use crate::parser::ordinary::{elements, sequences};
use crate::parser::{Parsed, expect, object_name, tables, take, take_all, word};
use crate::statement::ordinary::{Ddl, TableKind};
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
    elements(p, name.to_vec()).map(TemporaryContents::Columns)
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
