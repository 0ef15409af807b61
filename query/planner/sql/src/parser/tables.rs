//! Reads CREATE TABLE, ALTER TABLE, LOCK TABLE and SELECT … INTO.

use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use model::ordinary::ColumnType as ExactType;
use model::{Codec, DeclaredType, ValueType};
use values::error::Error;
use values::types::{ColumnType, column_type, no_tag_type};

use crate::ast::{all_rows, parts};
use crate::dialect_marks::{named_behind_next, with_dialect, written_marked};
use crate::parser::definition::{cascade, definition, if_exists, if_not_exists, names, owner};
use crate::parser::table_kind::{self, Reading};
use crate::parser::{Parsed, expect, name, object_name, ordinary, take, take_all, temporary, word};
use crate::statement::definition::{
    AlterTableAction, ColumnDefinition, Definition, GrantedOn, NewColumnKind, TableLike,
};
use crate::statement::{NewTemporary, OnCommit, Statement, TableAs, TemporaryContents};

/// Reads what stands behind CREATE TABLE.
pub(super) fn create(p: &mut Parser<'_>) -> Parsed<Statement> {
    let if_not_exists = if_not_exists(p);
    let name = object_name(p)?;
    if matches!(name.as_slice(), [schema, _] if schema == meta::TEMPORARY_SCHEMA) {
        return temporary::table(p, name, if_not_exists);
    }
    let columns = column_names(p);
    let tags = if take(p, "TAGS") { names(p)? } else { Vec::new() };
    let kind = table_kind::using(p)?;
    if take(p, "AS") {
        let table = TableAs { if_not_exists, tags, kind, ..table_as(p, name, columns)? };
        return Ok(Statement::CreateTableAs(Box::new(table)));
    }
    if matches!(word(p, 0).as_str(), "PARTITION" | "OF") {
        return Err(ordinary::refused("a partition or a typed table", "list the columns"));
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
    table_kind::create(p, name, if_not_exists)
}

/// Reads the columns of a series table. Also returns whether it has no key, and the name of its key.
pub(super) fn series_columns(
    p: &mut Parser<'_>,
) -> Parsed<(Vec<ColumnDefinition>, bool, Option<String>)> {
    let Elements { columns, key, key_name, has_tags } = elements(p)?;
    // As PostgreSQL has it: no key is written, so there is none.
    let has_time = columns.iter().any(|column| column.kind == NewColumnKind::Time);
    let keyless = has_time && !has_tags && key.is_none();
    let columns = in_order(apply_key(columns, &key.unwrap_or_default())?, has_tags);
    Ok((columns, keyless, key_name))
}

/// Takes a list of bare names, if one comes next.
pub(super) fn column_names(p: &mut Parser<'_>) -> Vec<String> {
    let start = Reading::of(p, |_| Ok(Vec::new()));
    names(p).or_else(|_| start.accept(p)).unwrap_or_default()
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
    let Some((into, query)) = found else { return Ok(Statement::Query(Box::new(statement))) };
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

/// What stands between the parentheses of CREATE TABLE.
#[derive(Default)]
struct Elements {
    columns: Vec<ColumnDefinition>,
    key: Option<Vec<String>>,
    key_name: Option<String>,
    has_tags: bool,
}

fn elements(p: &mut Parser<'_>) -> Parsed<Elements> {
    let mut found = Elements::default();
    loop {
        let (first, second) = (word(p, 0), p.peek_nth_token_ref(1).token.clone());
        if first == "TAGS" && second == Token::LParen {
            p.advance_token();
            found.has_tags = true;
            p.expect_token(&Token::LParen)?;
            found.columns.push(tag_column(p)?);
            while p.consume_token(&Token::Comma) {
                found.columns.push(tag_column(p)?);
            }
            p.expect_token(&Token::RParen)?;
        } else if let Some(KeyClause { name }) = key_clause(p)? {
            only_key(found.key.replace(names(p)?))?;
            found.key_name = name;
        } else if matches!(
            first.as_str(),
            "CONSTRAINT" | "UNIQUE" | "CHECK" | "FOREIGN" | "EXCLUDE"
        ) && !matches!(second, Token::Comma)
        {
            return Err(Error::unsupported(format!("constraint {first}")).into());
        } else {
            let (column, key) = column(p)?;
            if let Some(KeyClause { name }) = key {
                only_key(found.key.replace(vec![sole_key(&column)?]))?;
                found.key_name = name;
            }
            found.columns.push(column);
        }
        if !p.consume_token(&Token::Comma) {
            break;
        }
    }
    p.expect_token(&Token::RParen)?;
    Ok(found)
}

/// Returns the name of a column that alone is the key, which only `time` can be.
fn sole_key(column: &ColumnDefinition) -> Parsed<String> {
    let name = &column.name;
    if column.kind == NewColumnKind::Time {
        return Ok(name.clone());
    }
    let hint = if as_tag(column.clone()).is_some() {
        format!("write PRIMARY KEY (time, {name}) after the columns")
    } else {
        format!(
            "rows are identified by their time and their tags: declare {name} as TEXT, and write \
             PRIMARY KEY (time, {name}) after the columns"
        )
    };
    Err(Error::unsupported(format!("column \"{name}\" as PRIMARY KEY")).hint(hint).into())
}

/// `[CONSTRAINT name] PRIMARY KEY`.
struct KeyClause {
    name: Option<String>,
}

/// Takes a [`KeyClause`], if it comes next.
fn key_clause(p: &mut Parser<'_>) -> Parsed<Option<KeyClause>> {
    let is_named = word(p, 2) == "PRIMARY" && take(p, "CONSTRAINT");
    let name = if is_named { Some(name(p)?) } else { None };
    Ok(take_all(p, &["PRIMARY", "KEY"]).then_some(KeyClause { name }))
}

/// Refuses a second key.
fn only_key(other: Option<Vec<String>>) -> Parsed<()> {
    match other {
        None => Ok(()),
        Some(_) => Err(Error::new("42P16", "multiple primary keys are not allowed").into()),
    }
}

/// Reads a column, and whether it alone is to be the key.
fn column(p: &mut Parser<'_>) -> Parsed<(ColumnDefinition, Option<KeyClause>)> {
    let (first, second) = (word(p, 0), &p.peek_nth_token_ref(1).token);
    let is_constraint = match first.as_str() {
        "CONSTRAINT" | "FOREIGN" | "LIKE" => matches!(second, Token::Word(_)),
        "CHECK" | "UNIQUE" | "EXCLUDE" => *second == Token::LParen,
        _ => false,
    };
    if is_constraint {
        let what = if first == "LIKE" { "LIKE beside columns" } else { "a constraint of a table" };
        return Err(Error::unsupported(what).into());
    }
    let mut column = any_column(name(p)?, p)?;
    let key = column_constraints(p, &mut column)?;
    Ok((column, key))
}

/// Reads the type of a column. A field of a type that only ordinary tables know has that exact type.
fn any_column(name: String, p: &mut Parser<'_>) -> Parsed<ColumnDefinition> {
    let written = p.parse_data_type()?;
    typed_column(name.clone(), &written).or_else(|refusal| {
        let is_known = |exact: &ExactType| name != "time" && exact.enum_type().is_none();
        let exact = ordinary::types::converted(&written).ok().filter(is_known).ok_or(refusal)?;
        Ok(ColumnDefinition {
            name,
            kind: NewColumnKind::Field(exact.stored(), false),
            not_null: false,
            codec: Codec::Default,
            shape: None,
            declared: None,
            exact_type: Some(exact),
            default: None,
        })
    })
}

fn typed_column(name: String, data_type: &ast::DataType) -> Parsed<ColumnDefinition> {
    let declared = match data_type {
        ast::DataType::Date => Some(DeclaredType::Date),
        ast::DataType::Uuid => Some(DeclaredType::Uuid),
        _ => None,
    };
    let column_type = match declared {
        Some(_) => ColumnType::Value(ValueType::Str, false),
        None => column_type(data_type)?,
    };
    let shape = match column_type {
        ColumnType::Shape(shape) => Some(shape),
        ColumnType::Time | ColumnType::Value(..) => None,
    };
    let kind = match column_type {
        ColumnType::Time if name == "time" => NewColumnKind::Time,
        ColumnType::Time => {
            let hint = "store instants as BIGINT, or make the instant of the row its \"time\"";
            let message = format!("column \"{name}\": a table has one TIMESTAMP column, \"time\"");
            return Err(Error::new("42701", message).hint(hint).into());
        }
        ColumnType::Value(..) | ColumnType::Shape(_) if name == "time" => {
            return Err(Error::new("42804", "column \"time\" must be a TIMESTAMP").into());
        }
        ColumnType::Value(value_type, widened) => NewColumnKind::Field(value_type, widened),
        ColumnType::Shape(_) => NewColumnKind::Field(ValueType::Str, false),
    };
    let (not_null, codec, default) = (kind == NewColumnKind::Time, Codec::Default, None);
    Ok(ColumnDefinition { name, kind, not_null, codec, shape, declared, exact_type: None, default })
}

/// Reads `name [type]`.
fn tag_column(p: &mut Parser<'_>) -> Parsed<ColumnDefinition> {
    let name = name(p)?;
    if word(p, 0).is_empty() {
        let (kind, codec, shape, declared) = (NewColumnKind::Tag, Codec::Default, None, None);
        return Ok(ColumnDefinition {
            name,
            kind,
            not_null: false,
            codec,
            shape,
            declared,
            exact_type: None,
            default: None,
        });
    }
    let column = typed_column(name.clone(), &p.parse_data_type()?)?;
    as_tag(column).ok_or_else(|| no_tag_type(&name).into())
}

/// Returns a column as a tag; `None` if tags cannot have its type.
fn as_tag(column: ColumnDefinition) -> Option<ColumnDefinition> {
    let declared = match column.kind {
        _ if column.exact_type.is_some() => return None,
        NewColumnKind::Tag => column.declared,
        NewColumnKind::Field(ValueType::Str, _) if column.shape.is_none() => column.declared,
        NewColumnKind::Field(ValueType::I64, _) => Some(DeclaredType::Integer),
        _ => return None,
    };
    Some(ColumnDefinition { kind: NewColumnKind::Tag, declared, ..column })
}

/// Reads `(name)` or `(name(number))`.
fn codec(p: &mut Parser<'_>) -> Parsed<Codec> {
    p.expect_token(&Token::LParen)?;
    let name = name(p)?;
    let argument = if p.consume_token(&Token::LParen) {
        let found = p.next_token();
        let number = match &found.token {
            Token::Number(text, _) => text.parse::<f64>().ok(),
            _ => None,
        };
        let number = number.ok_or_else(|| p.expected::<()>("a number", found))?;
        p.expect_token(&Token::RParen)?;
        Some(number)
    } else {
        None
    };
    p.expect_token(&Token::RParen)?;
    Codec::named(&name, argument).map_err(|message| Error::new("22023", message).into())
}

/// Reads what stands behind a column's type. Returns its PRIMARY KEY, if it has one.
fn column_constraints(
    p: &mut Parser<'_>,
    column: &mut ColumnDefinition,
) -> Parsed<Option<KeyClause>> {
    let (mut key, mut nullable, mut default) = (None, None, None);
    let name_of_column = column.name.clone();
    let twice = |what| Error::syntax(format!("{what} for column \"{name_of_column}\""));
    loop {
        if let Some(clause) = key_clause(p)? {
            key = Some(clause);
        } else if word(p, 0) == "CONSTRAINT" {
            // A column's other constraints are known by the column.
            p.advance_token();
            name(p)?;
        } else if take(p, "CODEC") {
            column.codec = codec(p)?;
        } else if let Some(may_be) = null(p) {
            if nullable.replace(may_be).is_some_and(|before| before != may_be) {
                return Err(twice("conflicting NULL/NOT NULL declarations").into());
            }
        } else if word(p, 0) == "DEFAULT" {
            if default.replace(default_value(p)?).is_some() {
                return Err(twice("multiple default values specified").into());
            }
        } else {
            break;
        }
    }
    let next = word(p, 0);
    if !next.is_empty() {
        let hint = "rows are identified by their tags and their time";
        return Err(Error::unsupported(format!("column constraint {next}")).hint(hint).into());
    }
    column.not_null |= nullable == Some(false);
    column.default = default.flatten();
    Ok(key)
}

/// Takes NULL or NOT NULL, if it comes next. Returns whether the column may be NULL.
pub(super) fn null(p: &mut Parser<'_>) -> Option<bool> {
    if take_all(p, &["NOT", "NULL"]) {
        return Some(false);
    }
    take(p, "NULL").then_some(true)
}

/// Reads `DEFAULT expression`; `None` where it is NULL.
pub(super) fn default_value(p: &mut Parser<'_>) -> Parsed<Option<String>> {
    let (found, dialect) = (p.peek_token(), named_behind_next(p));
    // The parser's own way: it leaves NOT NULL behind the expression.
    match p.parse_optional_column_option()? {
        Some(ast::ColumnOption::Default(value)) => {
            let text = written_marked(&with_dialect(value, dialect))?;
            Ok((!text.eq_ignore_ascii_case("null")).then_some(text))
        }
        _ => Err(p.expected::<()>("DEFAULT", found).into()),
    }
}

/// Makes tags of the columns a PRIMARY KEY names besides `time`.
fn apply_key(mut columns: Vec<ColumnDefinition>, key: &[String]) -> Parsed<Vec<ColumnDefinition>> {
    for name in key.iter().filter(|name| *name != "time") {
        let Some(column) = columns.iter_mut().find(|column| column.name == *name) else {
            let message = format!("column \"{name}\" named in key does not exist");
            return Err(Error::new("42703", message).into());
        };
        *column = as_tag(column.clone()).ok_or_else(|| no_tag_type(name))?;
    }
    Ok(columns)
}

/// Puts columns in the order of `SELECT *`: that in which they are written, where `time` is among them as in
/// PostgreSQL; else tags, then fields. `time` comes first where it is left out, which is how it is written unless it
/// has a default.
fn in_order(mut columns: Vec<ColumnDefinition>, has_tags: bool) -> Vec<ColumnDefinition> {
    let time = columns.iter().position(|column| column.kind == NewColumnKind::Time);
    if has_tags || time.is_none_or(|at| at == 0) {
        columns.retain(|column| column.kind != NewColumnKind::Time || column.default.is_some());
    }
    if has_tags || time.is_none() {
        columns.sort_by_key(|column| match column.kind {
            NewColumnKind::Time => 0,
            NewColumnKind::Tag => 1,
            NewColumnKind::Field(..) => 2,
        });
    }
    columns
}

/// Reads what stands behind ALTER TABLE and ALTER VIEW.
pub(super) fn alter(p: &mut Parser<'_>) -> Parsed<Statement> {
    let if_exists = if_exists(p);
    let name = object_name(p)?;
    if !if_exists && take_all(p, &["OWNER", "TO"]) {
        return owner(p, GrantedOn::Table(name));
    }
    let series = Reading::of(p, |p| to_the_end(actions(p)?, p));
    let ordinary = Reading::of(p, |p| to_the_end(ordinary::actions(p)?, p));
    let (actions, ordinary) = table_kind::either(p, series, ordinary)?;
    definition(Definition::AlterTable { name, if_exists, actions, ordinary })
}

/// Refuses a reading that stops before the end of the statement.
fn to_the_end<T>(read: T, p: &Parser<'_>) -> Parsed<T> {
    match p.peek_token_ref().token {
        Token::EOF | Token::SemiColon => Ok(read),
        _ => Err(p.expected::<()>("end of statement", p.peek_token()).into()),
    }
}

fn actions(p: &mut Parser<'_>) -> Parsed<Vec<AlterTableAction>> {
    let mut actions = Vec::new();
    loop {
        // Series tables have neither triggers nor foreign keys.
        let switches_all =
            ["ENABLE", "DISABLE"].into_iter().any(|verb| take_all(p, &[verb, "TRIGGER", "ALL"]));
        if !switches_all && !ordinary::storage::action(p)? {
            actions.push(action(p)?);
        }
        if !p.consume_token(&Token::Comma) {
            return Ok(actions);
        }
    }
}

fn action(p: &mut Parser<'_>) -> Parsed<AlterTableAction> {
    if take_all(p, &["ADD", "TAG"]) {
        let if_not_exists = if_not_exists(p);
        return Ok(AlterTableAction::Add { column: tag_column(p)?, if_not_exists });
    }
    if take_all(p, &["ADD", "FIELD"]) || take_all(p, &["ADD", "COLUMN"]) || take(p, "ADD") {
        if let Some(KeyClause { name }) = key_clause(p)? {
            return Ok(AlterTableAction::PrimaryKey { name, columns: names(p)? });
        }
        let if_not_exists = if_not_exists(p);
        let (column, key) = column(p)?;
        if key.is_some() {
            return Err(Error::unsupported("PRIMARY KEY of a column that is added").into());
        }
        return Ok(AlterTableAction::Add { column, if_not_exists });
    }
    if take_all(p, &["DROP", "CONSTRAINT"]) {
        let if_exists = if_exists(p);
        let name = name(p)?;
        if !take(p, "CASCADE") {
            take(p, "RESTRICT");
        }
        return Ok(AlterTableAction::DropConstraint { name, if_exists });
    }
    if take_all(p, &["DROP", "COLUMN"]) || take_all(p, &["DROP", "FIELD"]) || take(p, "DROP") {
        let if_exists = if_exists(p);
        let name = name(p)?;
        return Ok(AlterTableAction::DropColumn { name, if_exists, cascade: cascade(p) });
    }
    if take_all(p, &["RENAME", "TO"]) {
        return Ok(AlterTableAction::Rename(name(p)?));
    }
    if take_all(p, &["RENAME", "COLUMN"]) || take(p, "RENAME") {
        let from = name(p)?;
        expect(p, "TO")?;
        return Ok(AlterTableAction::RenameColumn(from, name(p)?));
    }
    if take(p, "ALTER") {
        take(p, "COLUMN");
        let column = name(p)?;
        return alter_column(p, column);
    }
    let found = p.peek_token();
    Err(p.expected::<()>("ADD, DROP, ALTER or RENAME", found).into())
}

fn alter_column(p: &mut Parser<'_>, column: String) -> Parsed<AlterTableAction> {
    if take_all(p, &["SET", "CODEC"]) {
        return Ok(AlterTableAction::Codec(column, codec(p)?));
    }
    if take_all(p, &["SET", "NOT", "NULL"]) {
        return Ok(AlterTableAction::NotNull(column, true));
    }
    if take_all(p, &["DROP", "NOT", "NULL"]) {
        return Ok(AlterTableAction::NotNull(column, false));
    }
    if take_all(p, &["DROP", "DEFAULT"]) {
        return Ok(AlterTableAction::Default(column, None));
    }
    if word(p, 0) == "SET" && word(p, 1) == "DEFAULT" {
        p.advance_token();
        return Ok(AlterTableAction::Default(column, default_value(p)?));
    }
    Err(Error::unsupported("ALTER of a column's type").into())
}

/// Reads `LOCK [TABLE] name, … IN ACCESS SHARE MODE [NOWAIT]`.
pub(super) fn lock(p: &mut Parser<'_>) -> Parsed<Statement> {
    p.advance_token();
    take(p, "TABLE");
    let mut names = vec![object_name(p)?];
    while p.consume_token(&Token::Comma) {
        names.push(object_name(p)?);
    }
    if !take_all(p, &["IN", "ACCESS", "SHARE", "MODE"]) {
        let error = Error::unsupported("LOCK in another mode than ACCESS SHARE");
        return Err(error.hint("use pg_advisory_xact_lock").into());
    }
    take(p, "NOWAIT");
    Ok(Statement::Lock(names))
}
