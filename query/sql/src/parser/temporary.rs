//! Reads CREATE TEMP TABLE.

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use values::error::Error;

use crate::parser::definition::if_not_exists;
use crate::parser::{Parsed, object_name, tables, take, take_all, word};
use crate::statement::{NewTemporary, Statement, TemporaryContents};

/// Reads what stands behind CREATE TEMP.
pub(super) fn create(p: &mut Parser<'_>) -> Parsed<Statement> {
    if !take(p, "TABLE") {
        let found = p.peek_token();
        return Err(Error::unsupported(format!("CREATE TEMP {found}")).into());
    }
    let if_not_exists = if_not_exists(p);
    let name = object_name(p)?;
    let contents = if take(p, "AS") {
        TemporaryContents::Query(p.parse_query()?)
    } else if word(p, 1) == "LIKE" && p.consume_token(&Token::LParen) {
        let like = tables::like(p)?;
        if like.defaults || like.key || like.checks || like.identity {
            let error = Error::unsupported("LIKE … INCLUDING for a temporary table");
            return Err(error.hint("leave INCLUDING out, or list the columns").into());
        }
        TemporaryContents::Like(like.table)
    } else {
        let (columns, constraints) = p.parse_columns()?;
        if columns.is_empty() {
            return Err(Error::unsupported("a table without columns").into());
        }
        TemporaryContents::Columns(columns, constraints)
    };
    if take_all(p, &["ON", "COMMIT"]) && !take_all(p, &["PRESERVE", "ROWS"]) {
        let hint = "rows stay until the session ends: drop or truncate the table yourself";
        return Err(Error::unsupported("ON COMMIT but PRESERVE ROWS").hint(hint).into());
    }
    Ok(Statement::CreateTemporary(Box::new(NewTemporary { name, if_not_exists, contents })))
}
