//! Decides which kind of table CREATE TABLE makes (docs/data-model.md).
//!
//! The statement is read twice, in the grammar of series tables and in that of ordinary ones. So is ALTER TABLE, whose
//! table is not known yet.

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use model::ordinary::ColumnType;
use values::error::Error;

use crate::parser::definition::{definition, ordinary};
use crate::parser::hypertables::{self, Verb};
use crate::parser::ordinary::{elements, refused, storage};
use crate::parser::tables::series_columns;
use crate::parser::{Failure, Parsed, name, take, take_all, word};
use crate::statement::definition::ColumnDefinition;
use crate::statement::ordinary::{Ddl, HypertableOptions, NewColumn, NewTable, TableKind};
use crate::statement::{Definition, Statement};

/// What one grammar made of some tokens, and where it stopped.
pub(super) struct Reading<T> {
    result: Parsed<T>,
    end: usize,
}

impl<T> Reading<T> {
    /// Reads, and goes back to where it began.
    pub(super) fn of(p: &mut Parser<'_>, read: impl FnOnce(&mut Parser<'_>) -> Parsed<T>) -> Self {
        let start = p.index();
        let (result, end) = (read(p), p.index());
        seek(p, start);
        Self { result, end }
    }

    /// Goes on behind what was read.
    pub(super) fn accept(self, p: &mut Parser<'_>) -> Parsed<T> {
        seek(p, self.end);
        self.result
    }
}

fn seek(p: &mut Parser<'_>, index: usize) {
    while p.index() > index {
        p.prev_token();
    }
    while p.index() < index {
        p.next_token_no_skip();
    }
}

/// Goes on behind the readings, and keeps the error of one that failed. If both failed, the one that came further tells
/// what is wrong.
pub(super) fn either<S, O>(
    p: &mut Parser<'_>,
    series: Reading<S>,
    ordinary: Reading<O>,
) -> Parsed<(Result<S, Error>, Result<O, Error>)> {
    let kept = |failure: Failure| {
        let mut error = failure.into_error("");
        error.position = None;
        error
    };
    seek(p, if series.result.is_ok() { series.end } else { ordinary.end });
    match (series.result, ordinary.result) {
        (Err(failure), Err(_)) if series.end > ordinary.end => Err(failure),
        (Err(_), Err(failure)) => Err(failure),
        (series, ordinary) => Ok((series.map_err(kept), ordinary.map_err(kept))),
    }
}

/// Reads `[USING heap | series | auto] [WITH (parameter, …)]`. `fillfactor` only says that the table is ordinary:
/// pg_dump writes no USING.
pub(super) fn using(p: &mut Parser<'_>) -> Parsed<Option<TableKind>> {
    let kind = access_method(p)?;
    let is_ordinary = storage::parameters(p, "WITH")?.iter().any(|name| name == "fillfactor");
    take_all(p, &["WITHOUT", "OIDS"]);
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

/// Reads what follows the opening parenthesis of CREATE TABLE.
pub(super) fn create(
    p: &mut Parser<'_>,
    name: Vec<String>,
    if_not_exists: bool,
) -> Parsed<Statement> {
    let (has_series_words, asked, hypertable) = Reading::of(p, skim).result?;
    let series = Reading::of(p, series_columns);
    let table = Reading::of(p, |p| {
        let (columns, constraints) = elements(p)?;
        Ok(NewTable { name: name.clone(), if_not_exists, columns, constraints })
    });
    let kind = match (asked, &table.result) {
        (Some(kind), _) => Some(kind),
        _ if has_series_words => Some(TableKind::Series),
        (None, Ok(table)) => {
            let is_plain = |column: &ColumnDefinition| {
                column.declared.is_none() && column.exact_type.is_none()
            };
            kind_of(table, series.result.as_ref().is_ok_and(|(all, ..)| all.iter().all(is_plain)))
        }
        (None, Err(_)) if series.result.is_ok() => Some(TableKind::Series),
        (None, Err(_)) => Some(TableKind::Ordinary),
    };
    // PostgreSQL's types and constraints beside `time` need the definition of a hypertable.
    let is_exact = |column: &ColumnDefinition| column.exact_type.is_some();
    let needs_definition = asked.is_none()
        && !has_series_words
        && kind != Some(TableKind::Ordinary)
        && series.result.as_ref().ok().is_none_or(|(all, ..)| all.iter().any(is_exact))
        && table.result.as_ref().is_ok_and(has_time);
    let statement = if let Some(options) =
        hypertable.or(needs_definition.then(HypertableOptions::implied))
    {
        ordinary(Ddl::CreateHypertable(table.accept(p)?, options))
    } else if kind == Some(TableKind::Ordinary) {
        ordinary(Ddl::CreateTable(table.accept(p)?))
    } else {
        let could_be_ordinary = asked.is_none() && table.result.is_ok();
        let (columns, keyless, key_name) = series.accept(p).map_err(|failure| match failure {
            Failure::Own(error) if could_be_ordinary => Failure::Own(suggest_ordinary(error)),
            other => other,
        })?;
        // A table with a key is decided, but `create_hypertable` needs the types that were declared.
        let is_keyed = |table: &NewTable| asked.is_none() && !keyless && has_time(table);
        let undecided = table.result.ok().filter(|table| kind.is_none() || is_keyed(table));
        definition(Definition::CreateTable {
            name,
            if_not_exists,
            columns,
            keyless,
            undecided,
            is_auto: word(p, 0) == "USING" && word(p, 1) == "AUTO",
            key_name,
        })
    };
    using(p)?;
    with_options(p)?;
    match word(p, 0).as_str() {
        what @ ("INHERITS" | "PARTITION" | "TABLESPACE" | "WITH") => {
            Err(refused(format!("CREATE TABLE … {what}"), "leave it out"))
        }
        _ => statement,
    }
}

/// Reads `WITH (tsdb.…)`, if it comes next. Returns the options if they ask for a hypertable.
fn with_options(p: &mut Parser<'_>) -> Parsed<Option<HypertableOptions>> {
    if hypertables::follow_next_word(p) && take(p, "WITH") {
        return hypertables::options(p, Verb::With);
    }
    Ok(None)
}

fn has_time(table: &NewTable) -> bool {
    table.columns.iter().any(|column| {
        column.name == "time"
            && matches!(column.column_type, ColumnType::Timestamp | ColumnType::TimestampTz)
    })
}

/// Returns the kind of a table that is valid as an ordinary one; `None` if it is undecided.
fn kind_of(table: &NewTable, is_valid_series: bool) -> Option<TableKind> {
    use ColumnType::{Date, Time, Timestamp, TimestampTz};
    let mut keys = table.constraints.iter().filter_map(|one| one.rule.key()).peekable();
    if keys.peek().is_some() {
        let all_have_time = keys.all(|key| key.iter().any(|column| column == "time"));
        return Some(if all_have_time { TableKind::Series } else { TableKind::Ordinary });
    }
    let is_bare = |column: &NewColumn| column.default.is_none() && !column.not_null;
    let is_dated =
        |column: &NewColumn| matches!(column.column_type, Date | Timestamp | TimestampTz);
    match table.columns.iter().find(|column| column.name == "time").map(|time| &time.column_type) {
        // A dump adds the key later, and it may lack `time`.
        Some(Timestamp | TimestampTz) => None,
        Some(Time) => Some(TableKind::Ordinary),
        Some(_) if table.columns.iter().any(is_dated) => Some(TableKind::Ordinary),
        // Refused: it is most likely meant as the time of a series.
        Some(_) => Some(TableKind::Series),
        None if is_valid_series && table.columns.iter().all(is_bare) => None,
        None => Some(TableKind::Ordinary),
    }
}

/// Passes over the columns. Returns whether they have tags, codecs or types of series alone, the kind
/// that USING asks for, and the options of a hypertable.
fn skim(p: &mut Parser<'_>) -> Parsed<(bool, Option<TableKind>, Option<HypertableOptions>)> {
    let (mut depth, mut has_series_words, mut before) = (1, false, Token::LParen);
    while depth > 0 && !matches!(p.peek_token_ref().token, Token::EOF | Token::SemiColon) {
        // `REFERENCES tags (id)` names a table.
        let is_table = match &before {
            Token::Word(word) => word.value.eq_ignore_ascii_case("references"),
            other => *other == Token::Period,
        };
        if depth == 1 && !is_table {
            has_series_words |= match word(p, 0).as_str() {
                "TAGS" | "CODEC" => p.peek_nth_token_ref(1).token == Token::LParen,
                "GEOMETRY" => matches!(before, Token::Word(_)),
                "BIGINT" => word(p, 1) == "UNSIGNED",
                _ => false,
            };
        }
        before = p.next_token().token;
        depth += i32::from(before == Token::LParen) - i32::from(before == Token::RParen);
    }
    Ok((has_series_words, using(p)?, with_options(p)?))
}

fn suggest_ordinary(error: Error) -> Error {
    const HINT: &str = "add USING heap after the columns for an ordinary table";
    let hint = error.hint.as_ref().map_or(HINT.to_owned(), |hint| format!("{hint}; or {HINT}"));
    error.hint(hint)
}

#[cfg(test)]
mod tests {
    use crate::parser::parse;
    use crate::statement::{Definition, Statement};

    fn kind(rest: &str) -> &'static str {
        let statements = match parse(&format!("CREATE TABLE t {rest} ; SELECT 1")) {
            Ok(statements) => statements,
            Err(error) => return error.sqlstate,
        };
        let [Statement::Definition(definition), _] = statements.as_slice() else { panic!() };
        match definition.as_ref() {
            Definition::CreateTable { undecided: Some(table), .. } if !super::has_time(table) => {
                "undecided"
            }
            Definition::CreateTable { .. } => "series",
            Definition::Ordinary(super::Ddl::CreateHypertable(..)) => "hypertable",
            _ => "ordinary",
        }
    }

    #[test]
    fn the_first_rule_that_applies_decides_the_kind() {
        let cases = [
            ("(a bigint) USING heap", "ordinary"),
            ("(time timestamptz, a jsonb) USING heap", "ordinary"),
            ("(a text, v double, PRIMARY KEY (a)) USING series", "series"),
            ("(time timestamptz, a int) WITH (fillfactor='100')", "ordinary"),
            ("(a bigint) USING other", "42704"),
            ("(a text, v double, TAGS(b), PRIMARY KEY (a))", "series"),
            ("(a bigint DEFAULT 1 CODEC(DELTA))", "series"),
            ("(a bytea, TAGS(b))", "series"),
            ("(ts date, a int) WITH (tsdb.hypertable)", "hypertable"),
            ("(ts date, a int) WITH (tsdb.hypertable = false)", "ordinary"),
            ("(ts date, a int) WITH (tsdb.hypertable, tsdb.other)", "22023"),
            ("(a int REFERENCES tags (id), b int REFERENCES d.codec (id))", "ordinary"),
            ("(id serial PRIMARY KEY, time timestamptz)", "ordinary"),
            ("(a text, v double, PRIMARY KEY (time, a))", "series"),
            ("(time timestamptz, a text UNIQUE, PRIMARY KEY (time, a))", "ordinary"),
            ("(time timestamptz DEFAULT now(), v double NOT NULL)", "series"),
            ("(time timestamptz, a jsonb)", "hypertable"),
            ("(time bigint, a bigint)", "42804"),
            ("(time bigint, at timestamptz)", "ordinary"),
            ("(a bigint DEFAULT 1)", "ordinary"),
            ("(a bigint CHECK (a > 0))", "ordinary"),
            ("(a bigint, made timestamp)", "ordinary"),
            ("(a bigint, day date)", "ordinary"),
            ("(time timestamptz, a uuid, v real, PRIMARY KEY (time, a))", "series"),
            ("(a bigint unsigned)", "series"),
            ("(a bigint NOT NULL)", "ordinary"),
            ("(a bigint NULL, b varchar(9))", "undecided"),
            ("(a date, b)", "42601"),
            ("(a date) PARTITION BY RANGE (a)", "0A000"),
        ];
        for (rest, expected) in cases {
            assert_eq!(kind(rest), expected, "{rest}");
        }
    }
}
