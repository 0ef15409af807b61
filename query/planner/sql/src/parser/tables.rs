//! Reads CREATE TABLE, ALTER TABLE, LOCK TABLE and SELECT … INTO.

use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use model::TableLockMode;
use values::error::Error;

use crate::ast::{all_rows, parts};
use crate::parser::definition::{definition, if_exists, if_not_exists, names};
use crate::parser::hypertables::{self, Verb};
use crate::parser::ordinary::{self, refused, storage};
use crate::parser::{Parsed, attempt, expect, name, object_name, take, take_all, temporary, word};
use crate::statement::definition::{Definition, TableLike};
use crate::statement::ordinary::{CreateTable, NewTable, TableKind};
use crate::statement::{NewTemporary, OnCommit, Statement, TableAs, TableLock, TemporaryContents};

const LOCK_MODES: [(&[&str], TableLockMode); 8] = [
    (&["ACCESS", "SHARE"], TableLockMode::AccessShare),
    (&["ROW", "SHARE"], TableLockMode::RowShare),
    (&["ROW", "EXCLUSIVE"], TableLockMode::RowExclusive),
    (&["SHARE", "UPDATE", "EXCLUSIVE"], TableLockMode::ShareUpdateExclusive),
    (&["SHARE", "ROW", "EXCLUSIVE"], TableLockMode::ShareRowExclusive),
    (&["SHARE"], TableLockMode::Share),
    (&["EXCLUSIVE"], TableLockMode::Exclusive),
    (&["ACCESS", "EXCLUSIVE"], TableLockMode::AccessExclusive),
];

/// Reads what stands behind CREATE TABLE.
pub(super) fn create(p: &mut Parser<'_>) -> Parsed<Statement> {
    let if_not_exists = if_not_exists(p);
    let name = object_name(p)?;
    if matches!(name.as_slice(), [schema, _] if schema == meta::TEMPORARY_SCHEMA) {
        return temporary::table(p, name, if_not_exists);
    }
    let columns = column_names(p);
    let tags = if take(p, "TAGS") { names(p)? } else { Vec::new() };
    let kind = using(p)?;
    if take(p, "AS") {
        let table = TableAs { if_not_exists, tags, kind, ..table_as(p, name, columns)? };
        return Ok(Statement::CreateTableAs(Box::new(table)));
    }
    if matches!(word(p, 0).as_str(), "PARTITION" | "OF") {
        return Err(refused("a partition or a typed table", "list the columns"));
    }
    if !columns.is_empty() {
        expect(p, "AS")?;
    }
    if kind.is_some() {
        return Err(Error::syntax("USING must follow the columns").into());
    }
    p.expect_token(&Token::LParen)?;
    if word(p, 0) == "LIKE" {
        let like = like(p)?;
        return definition(Definition::CreateTableLike { name, if_not_exists, like });
    }
    let table = NewTable { if_not_exists, ..ordinary::elements(p, name)? };
    let table = with_storage(p, table)?;
    refuse_clauses(p)?;
    definition(Definition::CreateTable(Box::new(table)))
}

/// Reads what follows the columns of CREATE TABLE.
pub(super) fn with_storage(p: &mut Parser<'_>, table: NewTable) -> Parsed<CreateTable> {
    let is_auto = word(p, 0) == "USING" && word(p, 1) == "AUTO";
    let (mut kind, mut hypertable, mut retention) = (using(p)?, None, None);
    let mut has_stray_options = false;
    if hypertables::follow_next_word(p) && take(p, "WITH") {
        let begins_with_retention =
            hypertables::OF_SERIES_TABLES.contains(&word(p, 1).to_lowercase().as_str());
        let (options, is_hypertable) = hypertables::options(p, Verb::With)?;
        if begins_with_retention && is_hypertable != Some(true) {
            retention = Some(options);
        } else {
            has_stray_options = is_hypertable.is_none();
            kind = kind.or((is_hypertable == Some(false)).then_some(TableKind::Ordinary));
            hypertable = (is_hypertable == Some(true)).then_some(options);
        }
    }
    storage::tablespace(p)?;
    Ok(CreateTable { table, kind, is_auto, hypertable, has_stray_options, retention })
}

/// Refuses the other clauses that may end a CREATE TABLE.
pub(super) fn refuse_clauses(p: &Parser<'_>) -> Parsed<()> {
    match word(p, 0).as_str() {
        "PARTITION" => {
            Err(refused("CREATE TABLE … PARTITION", "put one PARTITION BY after the columns"))
        }
        "INHERITS" => Err(refused(
            "CREATE TABLE … INHERITS",
            "use one hypertable, or PARTITION OF; LIKE copies columns",
        )),
        what @ ("TABLESPACE" | "WITH") => {
            Err(refused(format!("CREATE TABLE … {what}"), "leave it out"))
        }
        _ => Ok(()),
    }
}

/// Reads `[USING heap | series | auto] [WITH (parameter, …)] [TABLESPACE …]`. `fillfactor` only says that
/// the table is ordinary: pg_dump writes no USING.
pub(super) fn using(p: &mut Parser<'_>) -> Parsed<Option<TableKind>> {
    let kind = access_method(p)?;
    let is_ordinary = storage::parameters(p, "WITH")?.iter().any(|name| name == "fillfactor");
    take_all(p, &["WITHOUT", "OIDS"]);
    storage::tablespace(p)?;
    Ok(kind.or(is_ordinary.then_some(TableKind::Ordinary)))
}

fn access_method(p: &mut Parser<'_>) -> Parsed<Option<TableKind>> {
    if !take(p, "USING") {
        return Ok(None);
    }
    match name(p)?.as_str() {
        "heap" => Ok(Some(TableKind::Ordinary)),
        "series" => Ok(Some(TableKind::Series)),
        "auto" => Ok(None),
        other => {
            let error = Error::new("42704", format!("access method \"{other}\" does not exist"));
            Err(error.hint("use heap or series").into())
        }
    }
}

/// Takes a list of bare names, if one comes next.
pub(super) fn column_names(p: &mut Parser<'_>) -> Vec<String> {
    attempt(p, names).unwrap_or_default()
}

/// Reads what follows the AS of CREATE TABLE.
pub(super) fn table_as(
    p: &mut Parser<'_>,
    name: Vec<String>,
    columns: Vec<String>,
) -> Parsed<TableAs> {
    let query = query(p)?;
    let with_data = !take_all(p, &["WITH", "NO", "DATA"]);
    take_all(p, &["WITH", "DATA"]);
    Ok(TableAs {
        name,
        if_not_exists: false,
        tags: Vec::new(),
        kind: None,
        columns,
        query,
        with_data,
    })
}

/// Reads a query, or `TABLE name`.
pub(super) fn query(p: &mut Parser<'_>) -> Parsed<Box<ast::Query>> {
    if take(p, "TABLE") {
        let table = object_name(p)?;
        return all_rows(&table).ok_or_else(|| Error::syntax("a table is expected").into());
    }
    Ok(p.parse_query()?)
}

/// Makes a table of the rows of a query that says INTO; leaves any other as it is.
pub(super) fn into_table(mut statement: DfStatement) -> Parsed<Statement> {
    let found = match &mut statement {
        DfStatement::Statement(sql) => match sql.as_mut() {
            ast::Statement::Query(query) => take_into(query).map(|into| (into, query.clone())),
            _ => None,
        },
        _ => None,
    };
    let Some((into, query)) = found else { return Ok(Statement::Query(statement.into())) };
    let (name, if_not_exists) = (parts(&into.name).unwrap_or_default(), false);
    let (tags, columns, kind) = Default::default();
    let table = TableAs { name, if_not_exists, tags, kind, columns, query, with_data: true };
    if !into.temporary {
        return Ok(Statement::CreateTableAs(Box::new(table)));
    }
    let (name, on_commit) = (temporary::qualified(&table.name)?, OnCommit::default());
    let contents = TemporaryContents::Query(table);
    Ok(Statement::CreateTemporary(Box::new(NewTemporary {
        name,
        if_not_exists,
        contents,
        on_commit,
    })))
}

fn take_into(query: &mut ast::Query) -> Option<ast::SelectInto> {
    let mut body = query.body.as_mut();
    while let ast::SetExpr::SetOperation { left, .. } = body {
        body = left;
    }
    match body {
        ast::SetExpr::Select(select) => select.into.take(),
        _ => None,
    }
}

/// Reads `LIKE table [INCLUDING | EXCLUDING …])`.
pub(super) fn like(p: &mut Parser<'_>) -> Parsed<TableLike> {
    p.advance_token();
    let mut like = TableLike { table: object_name(p)?, ..TableLike::default() };
    loop {
        let including = take(p, "INCLUDING");
        if !including && !take(p, "EXCLUDING") {
            break;
        }
        let what = word(p, 0);
        p.advance_token();
        match what.as_str() {
            "ALL" => {
                let TableLike { defaults, key, checks, identity, generated, comments, .. } =
                    &mut like;
                [*defaults, *key, *checks, *identity, *generated, *comments] = [including; 6];
            }
            "CONSTRAINTS" => like.checks = including,
            "IDENTITY" => like.identity = including,
            "GENERATED" => like.generated = including,
            "COMMENTS" => like.comments = including,
            "DEFAULTS" => like.defaults = including,
            "INDEXES" => like.key = including,
            // No table has any of these.
            "COMPRESSION" | "STATISTICS" | "STORAGE" => {}
            _ => {
                p.prev_token();
                let found = p.peek_token();
                return Err(p.expected::<()>("ALL, DEFAULTS or INDEXES", found).into());
            }
        }
    }
    if p.peek_token_ref().token == Token::Comma {
        let hint = "add the columns with ALTER TABLE";
        return Err(Error::unsupported("LIKE beside columns").hint(hint).into());
    }
    p.expect_token(&Token::RParen)?;
    Ok(like)
}

/// Reads what stands behind ALTER TABLE and ALTER VIEW.
pub(super) fn alter(p: &mut Parser<'_>) -> Parsed<Statement> {
    let if_exists = if_exists(p);
    let has_only = crate::partitions::is_marked(p.peek_token_ref());
    let name = object_name(p)?;
    definition(Definition::AlterTable { name, if_exists, has_only, actions: ordinary::actions(p)? })
}

/// Reads `LOCK [TABLE] name, … [IN mode MODE] [NOWAIT]`.
pub(super) fn lock(p: &mut Parser<'_>) -> Parsed<Statement> {
    p.advance_token();
    take(p, "TABLE");
    let mut names = vec![object_name(p)?];
    while p.consume_token(&Token::Comma) {
        names.push(object_name(p)?);
    }
    let mut mode = TableLockMode::AccessExclusive;
    if take(p, "IN") {
        let named = LOCK_MODES.iter().find(|(words, _)| take_all(p, words));
        mode = named.ok_or_else(|| Error::syntax("a lock mode is expected after IN"))?.1;
        expect(p, "MODE")?;
    }
    Ok(Statement::Lock(TableLock { tables: names, mode, is_nowait: take(p, "NOWAIT") }))
}
