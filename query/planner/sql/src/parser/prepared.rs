//! Reads what a session keeps: prepared statements and cursors.

use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use values::error::Error;

use crate::parser::{Parsed, expect, fold, name, standard, take, take_all, word};
use crate::statement::{CursorOptions, Explain, FetchCount, Notation, Statement};

pub(super) fn prepared(statement: ast::Statement) -> Parsed<Statement> {
    use ast::Statement as Sql;
    match statement {
        Sql::Query(_) | Sql::Insert(_) | Sql::Delete(_) | Sql::Update(_) | Sql::Merge(_) => {
            standard(statement)
        }
        _ => {
            Err(Error::syntax("only SELECT, VALUES, INSERT, UPDATE, DELETE and MERGE are prepared")
                .into())
        }
    }
}

/// Gives each PREPARE and DECLARE the whole text that it came in, as the catalog shows it.
pub(super) fn add_text(statements: &mut [Statement], text: &str) {
    let mut shared = None;
    for statement in statements {
        if let Statement::Prepare(.., own) | Statement::Declare(.., own) = statement {
            own.clone_from(shared.get_or_insert_with(|| text.into()));
        }
    }
}

/// Reads `EXECUTE name [(argument, ...)]`.
pub(super) fn execute(p: &mut Parser<'_>) -> Parsed<Statement> {
    p.advance_token();
    let name = name(p)?;
    let mut arguments = Vec::new();
    if p.consume_token(&Token::LParen) {
        arguments = p.parse_comma_separated(Parser::parse_expr)?;
        p.expect_token(&Token::RParen)?;
    }
    Ok(Statement::Execute(name, arguments))
}

/// Recognizes EXPLAIN of an EXECUTE or of a write.
pub(super) fn explained(statement: &DfStatement) -> Parsed<Option<Explain>> {
    use ast::Statement::{Delete, Execute, Insert, Merge, Query, Update};
    let DfStatement::Explain(explain) = statement else { return Ok(None) };
    let DfStatement::Statement(inner) = explain.statement.as_ref() else { return Ok(None) };
    let statement = match inner.as_ref() {
        Execute { name: Some(name), parameters, .. } => match name.0.as_slice() {
            [ast::ObjectNamePart::Identifier(name)] => {
                Some(Statement::Execute(fold(name), parameters.clone()))
            }
            _ => None,
        },
        Query(query) => super::with_change::change(query)?,
        write @ (Insert(_) | Update(_) | Delete(_) | Merge(_)) => Some(standard(write.clone())?),
        _ => None,
    };
    Ok(statement.map(|statement| Explain {
        options: explain.options.clone(),
        notation: Notation::Json,
        statement,
    }))
}

/// Reads `CLOSE name | ALL`.
pub(super) fn close(p: &mut Parser<'_>) -> Parsed<Statement> {
    p.advance_token();
    Ok(Statement::Close(name_or_all(p)?))
}

/// Reads `DEALLOCATE [PREPARE] name | ALL`.
pub(super) fn deallocate(p: &mut Parser<'_>) -> Parsed<Statement> {
    p.advance_token();
    take(p, "PREPARE");
    Ok(Statement::Deallocate(name_or_all(p)?))
}

/// Reads `ALL` or a name.
fn name_or_all(p: &mut Parser<'_>) -> Parsed<Option<String>> {
    Ok(if take(p, "ALL") { None } else { Some(name(p)?) })
}

/// Reads `DECLARE name [options] CURSOR [WITH HOLD] FOR query`.
pub(super) fn declare(p: &mut Parser<'_>) -> Parsed<Statement> {
    p.advance_token();
    let name = name(p)?;
    let mut scrolls = None;
    loop {
        match word(p, 0).as_str() {
            "BINARY" => return Err(Error::unsupported("BINARY cursor").into()),
            "INSENSITIVE" | "ASENSITIVE" => p.advance_token(),
            "NO" | "SCROLL" => {
                let wanted = !take(p, "NO");
                expect(p, "SCROLL")?;
                if scrolls.replace(wanted) == Some(!wanted) {
                    return Err(Error::syntax("cannot specify both SCROLL and NO SCROLL").into());
                }
            }
            _ => break,
        }
    }
    expect(p, "CURSOR")?;
    let hold = take_all(p, &["WITH", "HOLD"]);
    if !hold && word(p, 0) == "WITHOUT" {
        p.advance_token();
        expect(p, "HOLD")?;
    }
    expect(p, "FOR")?;
    let query = ast::Statement::Query(super::tables::query(p)?);
    let query = Statement::Query(DfStatement::Statement(Box::new(query)).into());
    Ok(Statement::Declare(
        name,
        CursorOptions { is_held: hold, scrolls },
        Box::new(query),
        "".into(),
    ))
}

/// Reads `FETCH [direction] [FROM | IN] name`, and MOVE, which passes over rows.
pub(super) fn fetch(p: &mut Parser<'_>, moves: bool) -> Parsed<Statement> {
    p.advance_token();
    let is_name = matches!(p.peek_nth_token_ref(1).token, Token::EOF | Token::SemiColon);
    let count = if is_name { FetchCount::Rows(1) } else { direction(p)? };
    if !take(p, "FROM") {
        take(p, "IN");
    }
    let name = name(p)?;
    Ok(if moves { Statement::Move(name, count) } else { Statement::Fetch(name, count) })
}

fn direction(p: &mut Parser<'_>) -> Parsed<FetchCount> {
    use FetchCount::{Absolute, All, Backward, Relative, Rows};
    let single =
        [("NEXT", Rows(1)), ("PRIOR", Backward(1)), ("FIRST", Absolute(1)), ("LAST", Absolute(-1))];
    if let Some((_, count)) = single.into_iter().find(|(word, _)| take(p, word)) {
        return Ok(count);
    }
    let is_absolute = take(p, "ABSOLUTE");
    if is_absolute || take(p, "RELATIVE") {
        let row = row_count(p)?.ok_or_else(|| Error::syntax("the number of a row is expected"))?;
        return Ok(if is_absolute { Absolute(row) } else { Relative(row) });
    }
    let is_backward = !take(p, "FORWARD") && take(p, "BACKWARD");
    if take(p, "ALL") {
        return Ok(if is_backward { Backward(usize::MAX) } else { All });
    }
    let rows = row_count(p)?.unwrap_or(1);
    Ok(if is_backward == (rows < 0) {
        Rows(rows.unsigned_abs())
    } else {
        Backward(rows.unsigned_abs())
    })
}

fn row_count(p: &mut Parser<'_>) -> Parsed<Option<isize>> {
    let is_negative = !p.consume_token(&Token::Plus) && p.consume_token(&Token::Minus);
    let Token::Number(text, _) = p.peek_token_ref().token.clone() else { return Ok(None) };
    p.advance_token();
    let rows = text.parse::<usize>();
    let rows = rows.map_err(|_| Error::syntax(format!("number of rows {text}")))?;
    let rows = isize::try_from(rows).unwrap_or(isize::MAX);
    Ok(Some(if is_negative { -rows } else { rows }))
}
