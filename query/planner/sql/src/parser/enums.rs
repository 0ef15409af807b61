//! Reads CREATE TYPE, ALTER TYPE and DROP TYPE, and the same of domains.

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use values::error::Error;

use crate::parser::definition::{cascade, definition, if_not_exists};
use crate::parser::ordinary::{column, elements, refused};
use crate::parser::{Failure, Parsed, expect, literal_string, name, object_name, take, take_all};
use crate::statement::Statement;
use crate::statement::definition::{Definition, EnumAction, TypeAlteration};
use crate::statement::ordinary::{Constraint, NewColumn, NewDefault, NewTable, Rule, Spelling};

/// Reads `[IF NOT EXISTS] name AS ENUM ('label', …)` or `… AS (field type, …)`.
pub(super) fn create(p: &mut Parser<'_>) -> Parsed<Statement> {
    let (if_not_exists, names) = (if_not_exists(p), vec![object_name(p)?]);
    if p.peek_nth_token_ref(1).token == Token::LParen && take(p, "AS") {
        p.advance_token();
        let table = Box::new(NewTable { if_not_exists, ..elements(p, names[0].clone())? });
        check_fields(&table.columns, &table.constraints)?;
        return definition(Definition::Enum {
            names,
            action: EnumAction::Define { table, is_domain: false },
        });
    }
    if !take_all(p, &["AS", "ENUM"]) {
        return Err(refused("this kind of type", "create an enum, a domain or a composite type"));
    }
    p.expect_token(&Token::LParen)?;
    let labels = p.parse_comma_separated0(literal_string, Token::RParen)?;
    p.expect_token(&Token::RParen)?;
    definition(Definition::Enum { names, action: EnumAction::Create { labels, if_not_exists } })
}

fn check_fields(fields: &[NewColumn], constraints: &[Constraint]) -> Parsed<()> {
    if !constraints.is_empty() || fields.iter().any(|one| one.not_null || one.default.is_some()) {
        return Err(Error::syntax("a composite type has no constraints and no defaults").into());
    }
    Ok(())
}

/// Reads `[IF NOT EXISTS] name [AS] type [DEFAULT …] [NOT NULL] [CHECK (…)] …`.
pub(super) fn create_domain(p: &mut Parser<'_>) -> Parsed<Statement> {
    let (if_not_exists, name, mut constraints) = (if_not_exists(p), object_name(p)?, Vec::new());
    take(p, "AS");
    let value = column("value".to_owned(), p, &mut constraints, Spelling::Neutral)?;
    if !matches!(value.default, None | Some(NewDefault::Expression(_)))
        || constraints.iter().any(|one| !matches!(one.rule, Rule::Check(_)))
    {
        return Err(Error::syntax("a domain has only DEFAULT, NOT NULL and CHECK").into());
    }
    let table =
        Box::new(NewTable { name: name.clone(), if_not_exists, columns: vec![value], constraints });
    definition(Definition::Enum {
        names: vec![name],
        action: EnumAction::Define { table, is_domain: true },
    })
}

/// Reads RENAME VALUE, RENAME ATTRIBUTE or a list of ADD ATTRIBUTE. CASCADE is for typed tables.
fn alteration(p: &mut Parser<'_>) -> Parsed<Option<TypeAlteration>> {
    if take_all(p, &["RENAME", "VALUE"]) {
        let from = literal_string(p)?;
        expect(p, "TO")?;
        return Ok(Some(TypeAlteration::RenameValue { from, to: literal_string(p)? }));
    }
    if take_all(p, &["RENAME", "ATTRIBUTE"]) {
        let from = name(p)?;
        expect(p, "TO")?;
        let to = name(p)?;
        cascade(p);
        return Ok(Some(TypeAlteration::RenameAttribute { from, to }));
    }
    let (mut fields, mut constraints) = (Vec::new(), Vec::new());
    while take_all(p, &["ADD", "ATTRIBUTE"]) {
        fields.push(column(name(p)?, p, &mut constraints, Spelling::Neutral)?);
        cascade(p);
        if !p.consume_token(&Token::Comma) {
            check_fields(&fields, &constraints)?;
            return Ok(Some(TypeAlteration::AddAttributes(fields)));
        }
    }
    if fields.is_empty() { Ok(None) } else { Err(refused_alteration()) }
}

fn refused_alteration() -> Failure {
    let hint = "create another type, and convert columns with ALTER TABLE … TYPE … USING";
    refused("this form of ALTER TYPE or ALTER DOMAIN", hint)
}

/// Reads `name ADD VALUE [IF NOT EXISTS] 'label' [BEFORE | AFTER 'label']`, RENAME TO, OWNER TO or
/// an [`alteration`].
pub(super) fn alter(p: &mut Parser<'_>) -> Parsed<Statement> {
    let names = vec![object_name(p)?];
    if take_all(p, &["OWNER", "TO"]) {
        return name(p).and(definition(Definition::Enum { names, action: EnumAction::Owner }));
    }
    if take_all(p, &["RENAME", "TO"]) {
        return definition(Definition::Enum { names, action: EnumAction::Rename(name(p)?) });
    }
    if let Some(alteration) = alteration(p)? {
        return definition(Definition::Enum { names, action: EnumAction::Alter(alteration) });
    }
    if !take_all(p, &["ADD", "VALUE"]) {
        return Err(refused_alteration());
    }
    let (if_not_exists, label, is_after) = (if_not_exists(p), literal_string(p)?, take(p, "AFTER"));
    let beside =
        if is_after || take(p, "BEFORE") { Some((literal_string(p)?, is_after)) } else { None };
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
