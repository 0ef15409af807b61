//! Reads the statements about materialized views, also as TimescaleDB spells them.

use datafusion::sql::sqlparser::ast::Expr;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use model::time::Span;
use values::error::Error;

use crate::dialect::DIALECT;
use crate::dump_notes::Note;
use crate::parser::definition::{cascade, definition, if_exists, if_not_exists, names, span};
use crate::parser::{Parsed, expect, literal_string, object_name, tables, take, take_all, word};
use crate::statement::Statement;
use crate::statement::definition::{Definition, MaterializedView, ViewOptions};

/// TimescaleDB's options that change no result here.
const TIMESCALE_OPTIONS: &str = "continuous materialized_only create_group_indexes finalized \
    compress columnstore enable_columnstore chunk_interval segmentby segment_by compress_segmentby \
    orderby order_by compress_orderby compress_chunk_interval compress_chunk_time_interval";

/// Returns whether the statement ahead is one that [`statement`] reads.
pub(super) fn is_next(p: &Parser<'_>, first: &str, second: &str) -> bool {
    match first {
        "CREATE" if second == "OR" => word(p, 2) == "REPLACE" && word(p, 3) == "MATERIALIZED",
        "CREATE" | "ALTER" | "DROP" | "REFRESH" => second == "MATERIALIZED",
        _ => false,
    }
}

pub(super) fn statement(p: &mut Parser<'_>) -> Parsed<Statement> {
    let (first, second) = (word(p, 0), word(p, 1));
    p.advance_token();
    p.advance_token();
    let or_replace = second == "OR" && take_all(p, &["REPLACE", "MATERIALIZED"]);
    expect(p, "VIEW")?;
    let view = match first.as_str() {
        "CREATE" => create(p, or_replace)?,
        "ALTER" => return alter(p),
        "DROP" => {
            let if_exists = if_exists(p);
            let mut names = vec![object_name(p)?];
            while p.consume_token(&Token::Comma) {
                names.push(object_name(p)?);
            }
            MaterializedView::Drop { names, if_exists, cascade: cascade(p) }
        }
        _ => {
            let is_concurrent = take(p, "CONCURRENTLY");
            let (name, tag) = (object_name(p)?, "REFRESH MATERIALIZED VIEW");
            let with_data = data_clause(p).unwrap_or(true);
            MaterializedView::Refresh { name, tag, is_concurrent, with_data }
        }
    };
    definition(Definition::Materialized(view))
}

fn create(p: &mut Parser<'_>, or_replace: bool) -> Parsed<MaterializedView> {
    let if_not_exists = if_not_exists(p);
    let name = object_name(p)?;
    let columns = if p.peek_token_ref().token == Token::LParen { names(p)? } else { Vec::new() };
    take_all(p, &["USING", "HEAP"]);
    let written = take(p, "WITH").then(|| options(p, "WITH")).transpose()?;
    take_all(p, &["TABLESPACE", "PG_DEFAULT"]);
    expect(p, "AS")?;
    let mut options = match (written, Note::View.ahead(p)) {
        (None, Some(noted)) => options(&mut Parser::new(&DIALECT).try_with_sql(&noted)?, "WITH")?,
        (written, _) => written.unwrap_or_default(),
    };
    let mark = crate::marks::named_ahead(p);
    let owner = Note::Owner.ahead(p);
    let query = tables::query(p)?;
    let clause = data_clause(p);
    options.names_refresh |= clause.is_some();
    let with_data = clause.unwrap_or(true);
    Ok(MaterializedView::Create {
        name,
        columns,
        if_not_exists,
        or_replace,
        with_data,
        options,
        mark,
        owner,
        query,
    })
}

/// Reads SET and RESET of options, and ATTACH HISTORY. All else is as for a table.
fn alter(p: &mut Parser<'_>) -> Parsed<Statement> {
    let start = p.index();
    let if_exists = if_exists(p);
    let name = object_name(p)?;
    let verb = word(p, 0);
    if ["SET", "RESET"].contains(&verb.as_str()) && p.peek_nth_token_ref(1).token == Token::LParen {
        p.advance_token();
        let options = options(p, &verb)?;
        return definition(Definition::Materialized(MaterializedView::Alter {
            name,
            if_exists,
            options,
        }));
    }
    if !if_exists && take_all(p, &["ATTACH", "HISTORY"]) {
        return definition(Definition::Materialized(MaterializedView::AttachHistory { name }));
    }
    while p.index() > start {
        p.prev_token();
    }
    if p.index() < start {
        // Going back skips blanks, and so ends before VIEW.
        p.advance_token();
    }
    tables::alter(p)
}

/// Takes `WITH [NO] DATA`. Returns whether it asks for data.
fn data_clause(p: &mut Parser<'_>) -> Option<bool> {
    let with_data = take_all(p, &["WITH", "DATA"]);
    (with_data || take_all(p, &["WITH", "NO", "DATA"])).then_some(with_data)
}

/// Reads `= 'value'`.
fn string_value(p: &mut Parser<'_>) -> Parsed<String> {
    p.expect_token(&Token::Eq)?;
    if matches!(p.peek_token_ref().token, Token::Word(_)) {
        return crate::parser::name(p);
    }
    Ok(literal_string(p)?)
}

fn refresh_interval(text: &str) -> Parsed<Span> {
    if text.eq_ignore_ascii_case("manual") {
        return Ok(Span::Infinite);
    }
    model::time::parse_span(text).map_err(|message| {
        let error = Error::new(model::sqlstate::INVALID_PARAMETER_VALUE, message);
        error.hint("refresh is 'manual', or an interval such as '5 minutes'").into()
    })
}

/// Reads the list of options after WITH, SET or RESET.
fn options(p: &mut Parser<'_>, verb: &str) -> Parsed<ViewOptions> {
    let mut options = ViewOptions::default();
    p.expect_token(&Token::LParen)?;
    loop {
        let name = object_name(p)?;
        match name.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
            ["ttl"] if verb == "RESET" => options.ttl = Some(None),
            ["ttl"] => {
                p.expect_token(&Token::Eq)?;
                options.ttl = Some(Some(span(p)?));
            }
            ["late_rows"] if verb == "RESET" => options.late_rows = Some(None),
            ["late_rows"] => options.late_rows = Some(Some(string_value(p)?)),
            ["keep_pruned"] => options.keep_pruned = Some(verb != "RESET" && switch_value(p)?),
            ["policies"] if verb == "WITH" => options.policies = Some(string_value(p)?),
            ["timezone"] => options.zone = Some(string_value(p)?),
            ["refresh"] if verb == "RESET" => options.refresh = Some(Span::Infinite),
            ["refresh"] => options.refresh = Some(refresh_interval(&string_value(p)?)?),
            [option] if *option == "fillfactor" || option.starts_with("autovacuum_") => {
                if p.consume_token(&Token::Eq) {
                    p.parse_expr()?;
                }
            }
            ["timescaledb" | "tsdb", option]
                if TIMESCALE_OPTIONS.split(' ').any(|one| one == *option) =>
            {
                let value = match p.consume_token(&Token::Eq).then(|| p.parse_expr()).transpose()? {
                    Some(Expr::Value(value)) => {
                        value.clone().into_string().unwrap_or_else(|| value.to_string())
                    }
                    other => other.map_or("true".to_owned(), |value| value.to_string()),
                };
                options.ignored.extend((verb != "RESET").then(|| ((*option).to_owned(), value)));
                (options.names_refresh, options.is_continuous) = (true, true);
            }
            _ => {
                let message = format!("unrecognized parameter \"{}\"", name.join("."));
                return Err(Error::new("22023", message)
                    .hint(
                        "a materialized view has the options ttl, late_rows, keep_pruned, timezone and refresh",
                    )
                    .into());
            }
        }
        if !p.consume_token(&Token::Comma) {
            p.expect_token(&Token::RParen)?;
            return Ok(options);
        }
    }
}

/// Reads what follows the name of a Boolean option. Without a value it is true.
fn switch_value(p: &mut Parser<'_>) -> Parsed<bool> {
    if !p.consume_token(&Token::Eq) {
        return Ok(true);
    }
    match p.next_token().to_string().trim_matches('\'').to_lowercase().as_str() {
        "true" | "on" => Ok(true),
        "false" | "off" => Ok(false),
        other => Err(Error::new(
            model::sqlstate::INVALID_PARAMETER_VALUE,
            format!("invalid value for a Boolean option: \"{other}\""),
        )
        .hint("write true or false")
        .into()),
    }
}
