//! Reads COPY INTO.

use datafusion::sql::sqlparser::ast::SetExpr;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use model::sqlstate::INVALID_PARAMETER_VALUE;
use values::error::Error;

use crate::ast::{all_rows, of_query};
use crate::parser::schedules::duration;
use crate::parser::{Parsed, expect, literal_string, name, object_name, skip, take, word};
use crate::statement::{CopyInto, CopyIntoWhat, FileOptions, IcebergCopy, LinesOf, Statement};

/// The words that may follow the name of a table.
const AFTER_TABLE: [&str; 6] =
    ["FROM", "WHERE", "CONNECTION", "FILE_FORMAT", "COPY_OPTIONS", "WITH"];

/// Reads `COPY INTO table [(columns)] | DATABASE name FROM 'url' …` and
/// `COPY INTO [STORE] 'url' FROM (query) | table [WHERE …] | DATABASE name [WHERE …] …`.
pub(super) fn copy_into(p: &mut Parser<'_>) -> Parsed<Statement> {
    p.advance_token();
    p.advance_token();
    let is_store =
        matches!(p.peek_nth_token_ref(1).token, Token::SingleQuotedString(_)) && take(p, "STORE");
    let (url, what) = if matches!(p.peek_token_ref().token, Token::SingleQuotedString(_)) {
        let url = literal_string(p)?;
        expect(p, "FROM")?;
        (url, source(p)?)
    } else {
        let target = target(p)?;
        expect(p, "FROM")?;
        (literal_string(p)?, target)
    };
    let mut copy =
        CopyInto { url, what, connection: Vec::new(), format: Vec::new(), options: Vec::new() };
    let mut every_ns = None;
    loop {
        if every_ns.is_none() && take(p, "EVERY") {
            every_ns = Some(duration(p, "EVERY")?);
        }
        let clause = word(p, 0);
        let options = match clause.as_str() {
            "CONNECTION" => &mut copy.connection,
            "FILE_FORMAT" => &mut copy.format,
            "COPY_OPTIONS" | "WITH" => &mut copy.options,
            _ => break,
        };
        if !options.is_empty() {
            return Err(Error::syntax(format!("{clause} is given twice")).into());
        }
        p.advance_token();
        skip(p, &Token::Eq);
        *options = file_options(p)?;
    }
    let is_iceberg =
        |(name, value): &(String, String)| name == "type" && value.eq_ignore_ascii_case("iceberg");
    if copy.format.iter().chain(&copy.options).any(is_iceberg) {
        copy.what = CopyIntoWhat::Iceberg(iceberg(&copy, is_store, every_ns)?);
    } else if is_store || every_ns.is_some() {
        let error =
            Error::new(INVALID_PARAMETER_VALUE, "STORE and EVERY are for Iceberg copies only");
        return Err(error.hint("FILE_FORMAT = (type = 'ICEBERG')").into());
    }
    Ok(Statement::CopyInto(Box::new(by_format(copy)?)))
}

fn iceberg(copy: &CopyInto, is_store: bool, every_ns: Option<i64>) -> Result<IcebergCopy, Error> {
    match &copy.what {
        _ if every_ns.is_some() && !is_store => {
            let error = Error::new(INVALID_PARAMETER_VALUE, "a regular copy needs a named store");
            Err(error
                .hint("name it in the settings of each node, and write COPY INTO STORE 'name'"))
        }
        _ if is_store && !copy.connection.is_empty() => {
            let message = format!("store \"{}\" takes its CONNECTION from the settings", copy.url);
            Err(Error::new(INVALID_PARAMETER_VALUE, message))
        }
        CopyIntoWhat::Lines { of, selection: None } => {
            Ok(IcebergCopy { of: of.clone(), is_store, every_ns })
        }
        CopyIntoWhat::Table { .. } | CopyIntoWhat::Database(_) => {
            Err(Error::unsupported("reading Iceberg tables"))
        }
        _ => Err(Error::unsupported("an Iceberg copy of some rows")
            .hint("write FROM table or FROM DATABASE name, without WHERE")),
    }
}

/// Reads `DATABASE name`, unless `database` is the name of a table.
fn database(p: &mut Parser<'_>) -> Parsed<Option<String>> {
    let has_name = matches!(p.peek_nth_token_ref(1).token, Token::Word(_))
        && !AFTER_TABLE.contains(&word(p, 1).as_str());
    (has_name && take(p, "DATABASE")).then(|| name(p)).transpose()
}

fn target(p: &mut Parser<'_>) -> Parsed<CopyIntoWhat> {
    if let Some(database) = database(p)? {
        return Ok(CopyIntoWhat::Database(database));
    }
    let table = object_name(p)?;
    let mut columns = Vec::new();
    if p.consume_token(&Token::LParen) {
        columns.push(name(p)?);
        while p.consume_token(&Token::Comma) {
            columns.push(name(p)?);
        }
        p.expect_token(&Token::RParen)?;
    }
    Ok(CopyIntoWhat::Table { table, columns })
}

/// Reads what is exported. A table counts as written as line protocol until the format is known.
fn source(p: &mut Parser<'_>) -> Parsed<CopyIntoWhat> {
    if p.consume_token(&Token::LParen) {
        let query = p.parse_query()?;
        p.expect_token(&Token::RParen)?;
        return Ok(CopyIntoWhat::Location(Box::new(of_query(query))));
    }
    let of = match database(p)? {
        Some(database) => LinesOf::Database(database),
        None => LinesOf::Table(object_name(p)?),
    };
    let selection = take(p, "WHERE").then(|| p.parse_expr()).transpose()?;
    Ok(CopyIntoWhat::Lines { of, selection: selection.map(Box::new) })
}

/// Checks that what is exported suits the format, and turns a table into a query for formats other than line protocol.
fn by_format(mut copy: CopyInto) -> Parsed<CopyInto> {
    let is_lines = copy.format.iter().chain(&copy.options).any(|(name, value)| {
        name == "type"
            && ["influxdb", "line_protocol"].contains(&value.to_ascii_lowercase().as_str())
    });
    match (&copy.what, is_lines) {
        (CopyIntoWhat::Location(_), true) => {
            let hint = "write FROM table WHERE …, or FROM DATABASE name WHERE …";
            return Err(Error::unsupported("line protocol of a query").hint(hint).into());
        }
        (CopyIntoWhat::Lines { of: LinesOf::Database(_), .. }, false) => {
            let error = Error::new("22023", "a whole database is written as line protocol only");
            return Err(error.hint("FILE_FORMAT = (type = 'INFLUXDB' | 'LINE_PROTOCOL')").into());
        }
        (CopyIntoWhat::Lines { of: LinesOf::Table(table), selection }, false) => {
            let mut query = all_rows(table).ok_or_else(|| Error::syntax("a table is expected"))?;
            if let SetExpr::Select(select) = query.body.as_mut() {
                select.selection = selection.as_deref().cloned();
            }
            copy.what = CopyIntoWhat::Location(Box::new(of_query(query)));
        }
        _ => {}
    }
    Ok(copy)
}

/// Reads `(name = value, …)`; a name alone means true.
pub(super) fn file_options(p: &mut Parser<'_>) -> Parsed<FileOptions> {
    p.expect_token(&Token::LParen)?;
    let mut options: FileOptions = Vec::new();
    while !p.consume_token(&Token::RParen) {
        let option = name(p)?;
        let is_alone = matches!(p.peek_token_ref().token, Token::Comma | Token::RParen);
        skip(p, &Token::Eq);
        let found = if is_alone { p.peek_token() } else { p.next_token() };
        let value = match &found.token {
            _ if is_alone => "true".to_owned(),
            Token::SingleQuotedString(text)
            | Token::EscapedStringLiteral(text)
            | Token::Number(text, _) => text.clone(),
            Token::Word(word) => word.value.to_ascii_lowercase(),
            _ => return Err(p.expected::<()>("a value", found).into()),
        };
        if options.iter().any(|(other, _)| *other == option) {
            return Err(Error::syntax(format!("{option} is given twice")).into());
        }
        options.push((option, value));
        skip(p, &Token::Comma);
    }
    Ok(options)
}
