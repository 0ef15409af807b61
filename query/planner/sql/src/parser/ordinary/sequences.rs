//! Reads CREATE SEQUENCE, ALTER SEQUENCE and the options of identities.

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use values::error::Error;

use super::{expected, types};
use crate::parser::definition::{if_exists, if_not_exists, ordinary};
use crate::parser::{Parsed, name, object_name, skip, take, take_all};
use crate::statement::Statement;
use crate::statement::ordinary::{Ddl, SequenceOptions};

/// Reads what follows CREATE SEQUENCE.
pub(in crate::parser) fn create(p: &mut Parser<'_>) -> Parsed<Statement> {
    let (if_not_exists, name) = (if_not_exists(p), object_name(p)?);
    ordinary(Ddl::CreateSequence { name, if_not_exists, options: options(p)? })
}

/// Reads what follows ALTER SEQUENCE.
pub(in crate::parser) fn alter(p: &mut Parser<'_>) -> Parsed<Statement> {
    let (if_exists, sequence) = (if_exists(p), object_name(p)?);
    if take_all(p, &["RENAME", "TO"]) {
        return ordinary(Ddl::RenameSequence { name: sequence, if_exists, to: name(p)? });
    }
    ordinary(Ddl::AlterSequence { name: sequence, if_exists, options: options(p)? })
}

pub(super) fn options(p: &mut Parser<'_>) -> Parsed<SequenceOptions> {
    let mut options = SequenceOptions::default();
    while option(p, &mut options)? {}
    Ok(options)
}

/// Reads an option, if one comes next.
pub(super) fn option(p: &mut Parser<'_>, options: &mut SequenceOptions) -> Parsed<bool> {
    if take(p, "AS") {
        once(&mut options.column_type, types::column_type(p)?)
    } else if take_all(p, &["INCREMENT", "BY"]) || take(p, "INCREMENT") {
        once(&mut options.increment, number(p)?)
    } else if take(p, "MINVALUE") {
        once(&mut options.min, Some(number(p)?))
    } else if take_all(p, &["NO", "MINVALUE"]) {
        once(&mut options.min, None)
    } else if take(p, "MAXVALUE") {
        once(&mut options.max, Some(number(p)?))
    } else if take_all(p, &["NO", "MAXVALUE"]) {
        once(&mut options.max, None)
    } else if take_all(p, &["START", "WITH"]) || take(p, "START") {
        once(&mut options.start, number(p)?)
    } else if take(p, "RESTART") {
        let has_number =
            take(p, "WITH") || matches!(p.peek_token_ref().token, Token::Number(..) | Token::Minus);
        once(&mut options.restart, if has_number { Some(number(p)?) } else { None })
    } else if take(p, "CYCLE") {
        once(&mut options.cycles, true)
    } else if take_all(p, &["NO", "CYCLE"]) {
        once(&mut options.cycles, false)
    } else if take(p, "CACHE") {
        // Nodes choose the size of their blocks themselves.
        match number(p)? {
            1.. => Ok(true),
            size => {
                Err(Error::new("22023", format!("CACHE ({size}) must be greater than zero")).into())
            }
        }
    } else if take_all(p, &["SEQUENCE", "NAME"]) {
        once(&mut options.name, object_name(p)?)
    } else if take_all(p, &["OWNED", "BY", "NONE"]) {
        once(&mut options.owner, None)
    } else if take_all(p, &["OWNED", "BY"]) {
        let mut table = object_name(p)?;
        let column = table.pop().filter(|_| !table.is_empty());
        let column = column.ok_or_else(|| {
            Error::syntax("invalid OWNED BY option").hint("write OWNED BY table.column")
        })?;
        once(&mut options.owner, Some((table, column)))
    } else {
        Ok(false)
    }
}

fn once<T>(option: &mut Option<T>, value: T) -> Parsed<bool> {
    match option.replace(value) {
        None => Ok(true),
        Some(_) => Err(Error::syntax("conflicting or redundant options").into()),
    }
}

fn number(p: &mut Parser<'_>) -> Parsed<i64> {
    skip(p, &Token::Plus);
    let sign = if p.consume_token(&Token::Minus) { "-" } else { "" };
    let Token::Number(digits, _) = p.peek_token().token else {
        return Err(expected(p, "a whole number"));
    };
    p.advance_token();
    let message = || format!("value \"{sign}{digits}\" is out of range for type bigint");
    format!("{sign}{digits}").parse().map_err(|_| Error::new("22003", message()).into())
}
