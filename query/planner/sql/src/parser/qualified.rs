//! What stands before names and means nothing here.
//!
//! `pg_catalog.` before functions and types, as psql, drivers and dumps write it: all of PostgreSQL's own are found
//! without it, and no other schema has any. ONLY before tables, as none inherits from another.

use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::parser::PG_CATALOG;

/// Types that a client writes with their schema.
const TYPES: [&str; 36] = [
    "bool",
    "bpchar",
    "bytea",
    "char",
    "cidr",
    "date",
    "float4",
    "float8",
    "inet",
    "int2",
    "int4",
    "int8",
    "interval",
    "json",
    "jsonb",
    "macaddr",
    "name",
    "numeric",
    "oid",
    "point",
    "regclass",
    "regnamespace",
    "regoper",
    "regoperator",
    "regproc",
    "regprocedure",
    "regrole",
    "regtype",
    "text",
    "time",
    "timestamp",
    "timestamptz",
    "timetz",
    "uuid",
    "varbit",
    "varchar",
];

/// Takes the schema away before functions and types. Tables keep it.
pub(super) fn without_schema(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    if !tokens.iter().any(is_schema) {
        return tokens;
    }
    let mut kept: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
    let mut tokens = tokens.into_iter().peekable();
    while let Some(mut token) = tokens.next() {
        if let Token::Word(word) = &token.token
            && let [.., schema, dot] = kept.as_slice()
            && dot.token == Token::Period
            && is_schema(schema)
            && (tokens.peek().is_some_and(|next| next.token == Token::LParen)
                || TYPES.contains(&word.value.to_ascii_lowercase().as_str()))
        {
            kept.truncate(kept.len() - 2);
            token.token = Token::make_word(&word.value, None);
        }
        kept.push(token);
        plain_comparison(&mut kept);
    }
    kept
}

/// Writes `OPERATOR(pg_catalog.=)` at the end of the tokens as `=`: the parser takes no other before ANY and ALL.
fn plain_comparison(tokens: &mut Vec<TokenWithSpan>) {
    use Token::{Eq, Gt, GtEq, LParen, Lt, LtEq, Neq, Period, RParen};
    if let [.., word, open, schema, dot, operator, close] = tokens.as_slice()
        && matches!((&open.token, &dot.token, &close.token), (LParen, Period, RParen))
        && matches!(operator.token, Eq | Neq | Lt | LtEq | Gt | GtEq)
        && matches!(&word.token, Token::Word(word) if word.value.eq_ignore_ascii_case("operator"))
        && is_schema(schema)
    {
        let operator = operator.clone();
        tokens.truncate(tokens.len() - 6);
        tokens.push(operator);
    }
}

/// Takes ONLY away before the names of tables.
pub(super) fn without_only(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    const BEFORE: [&str; 5] = ["UPDATE", "FROM", "JOIN", "TABLE", "EXISTS"];
    // A table may be called so.
    const BEHIND: [&str; 8] = ["AS", "GROUP", "JOIN", "LIMIT", "ORDER", "SET", "USING", "WHERE"];
    let bare = |token: &TokenWithSpan| match &token.token {
        Token::Word(word) if word.quote_style.is_none() => Some(word.value.to_ascii_uppercase()),
        _ => None,
    };
    let is_only = |token: &TokenWithSpan| matches!(&token.token, Token::Word(word) if word.value.eq_ignore_ascii_case("only"));
    if !tokens.iter().any(is_only) {
        return tokens;
    }
    let solid = tokens.iter().enumerate();
    let solid = solid.filter(|(_, token)| !matches!(token.token, Token::Whitespace(_)));
    let solid: Vec<(usize, &TokenWithSpan)> = solid.collect();
    let found = solid.windows(3).filter(|three| {
        let [(_, before), (_, only), (_, behind)] = three else { return false };
        let is_table = matches!(behind.token, Token::Word(_))
            && !bare(behind).is_some_and(|word| BEHIND.contains(&word.as_str()));
        is_table
            && bare(only).is_some_and(|word| word == "ONLY")
            && bare(before).is_some_and(|word| BEFORE.contains(&word.as_str()))
    });
    let found: Vec<_> = found.map(|three| (three[1].0, three[2].0)).collect();
    for (only, name) in found.into_iter().rev() {
        crate::partitions::mark_only(&mut tokens[name]);
        tokens.remove(only);
    }
    tokens
}

fn is_schema(token: &TokenWithSpan) -> bool {
    matches!(&token.token, Token::Word(word) if word.value.eq_ignore_ascii_case(PG_CATALOG))
}
