//! Reads CREATE TYPE, ALTER TYPE and DROP TYPE, which are for enums.

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;

use crate::parser::definition::{cascade, definition, if_not_exists};
use crate::parser::ordinary::refused;
use crate::parser::{Parsed, name, object_name, take, take_all};
use crate::statement::Statement;
use crate::statement::definition::{Definition, EnumAction};

/// Reads `[IF NOT EXISTS] name AS ENUM ('label', …)`.
pub(super) fn create(p: &mut Parser<'_>) -> Parsed<Statement> {
    let (if_not_exists, names) = (if_not_exists(p), vec![object_name(p)?]);
    if !take_all(p, &["AS", "ENUM"]) {
        return Err(refused("CREATE TYPE without AS ENUM", "use columns of their own, or jsonb"));
    }
    p.expect_token(&Token::LParen)?;
    let labels = p.parse_comma_separated0(Parser::parse_literal_string, Token::RParen)?;
    p.expect_token(&Token::RParen)?;
    definition(Definition::Enum { names, action: EnumAction::Create { labels, if_not_exists } })
}

/// Reads `name ADD VALUE [IF NOT EXISTS] 'label' [BEFORE | AFTER 'label']`, RENAME TO or OWNER TO.
pub(super) fn alter(p: &mut Parser<'_>) -> Parsed<Statement> {
    let names = vec![object_name(p)?];
    if take_all(p, &["OWNER", "TO"]) {
        return name(p).and(definition(Definition::Enum { names, action: EnumAction::Owner }));
    }
    if take_all(p, &["RENAME", "TO"]) {
        return definition(Definition::Enum { names, action: EnumAction::Rename(name(p)?) });
    }
    if !take_all(p, &["ADD", "VALUE"]) {
        let hint = "create another type, and convert columns with ALTER TABLE … TYPE … USING";
        return Err(refused("ALTER TYPE without ADD VALUE or RENAME TO", hint));
    }
    let (if_not_exists, label, is_after) =
        (if_not_exists(p), p.parse_literal_string()?, take(p, "AFTER"));
    let beside = if is_after || take(p, "BEFORE") {
        Some((p.parse_literal_string()?, is_after))
    } else {
        None
    };
    definition(Definition::Enum { names, action: EnumAction::Add { label, if_not_exists, beside } })
}

/// Reads `name, … [CASCADE | RESTRICT]`. Columns are never dropped with their type.
pub(super) fn drop_types(p: &mut Parser<'_>, if_exists: bool) -> Parsed<Statement> {
    let mut names = vec![object_name(p)?];
    while p.consume_token(&Token::Comma) {
        names.push(object_name(p)?);
    }
    definition(Definition::Enum {
        names,
        action: EnumAction::Drop { if_exists, cascade: cascade(p) },
    })
}
