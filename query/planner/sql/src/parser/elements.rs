//! Assignments to a part of an array or a document, which the parser lacks.
//!
//! `SET a[i] = v` is parsed as `SET [PART] = (t.a)[i], a = v`. [`whole_columns`] then makes one
//! assignment of all that name parts of a column.

use std::borrow::Cow;

use datafusion::sql::sqlparser::ast::{Assignment, AssignmentTarget, Expr};
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};
use values::error::{Error, Result};

use crate::ast::{parts, quoted};
use crate::parser::insert::{is, significant};

/// The prefix of `(a[i], v)`, which is `a` with another part.
pub const WITH_PART: &str = "?with part?";
/// No name in a statement has these quotes.
pub(super) const MARK_QUOTE: char = '[';
/// The most parts that a statement assigns. Each is one level of an expression.
const PARTS_MAX: usize = 64;

/// Returns assignments that all name whole columns.
///
/// # Errors
/// 0A000 for DEFAULT, 54001 for too many parts.
pub fn whole_columns(written: &[Assignment]) -> Result<Cow<'_, [Assignment]>> {
    let is_mark = |one: &Assignment| matches!(&one.target, AssignmentTarget::ColumnName(name) if name.0[0].as_ident().is_some_and(|name| name.quote_style == Some(MARK_QUOTE)));
    match written.iter().filter(|one| is_mark(one)).count() {
        0 => return Ok(written.into()),
        count => check_part_count(count)?,
    }
    let column = |one: &Assignment| match &one.target {
        AssignmentTarget::ColumnName(name) => parts(name).ok(),
        AssignmentTarget::Tuple(_) => None,
    };
    let (mut all, mut rest) = (Vec::<Assignment>::new(), written.iter().cloned());
    while let Some(mut first) = rest.next() {
        let Some(own) = is_mark(&first).then(|| rest.next()).flatten() else {
            all.push(first);
            continue;
        };
        if own.value.to_string().eq_ignore_ascii_case("default") {
            return Err(Error::unsupported("DEFAULT for an element"));
        }
        let earlier = all.iter().position(|one| {
            column(one) == column(&own) && matches!(one.value, Expr::Prefixed { .. })
        });
        if let (Some(at), Expr::CompoundFieldAccess { root, .. }) = (earlier, &mut first.value) {
            **root = all.remove(at).value;
        }
        let value = Box::new(Expr::Tuple(vec![first.value, own.value]));
        all.push(Assignment {
            target: own.target,
            value: Expr::Prefixed { prefix: quoted(WITH_PART), value },
        });
    }
    Ok(all.into())
}

pub(super) fn rewrite(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    if !(tokens.iter().any(|one| one.token == Token::LBracket)
        && tokens.iter().any(|one| is(one, "SET")))
    {
        return tokens;
    }
    let words: Vec<_> = significant(&tokens).collect();
    let (mut written, mut copied) = (Vec::new(), 0);
    // What the changed table is called, and the depth of the list of SET.
    let (mut table, mut list, mut depth) = (None, None, 0);
    for at in 1..words.len() {
        let (before, (place, one)) = (words[at - 1].1, words[at]);
        depth += nesting(one);
        let ends_list = is(one, "RETURNING")
            || (is(one, "FROM") && !is(before, "DISTINCT"))
            || one.token == Token::SemiColon;
        list.take_if(|own| depth < *own || (depth == *own && ends_list));
        if is(before, "INTO") {
            table = alias_at(&words[at..]);
        } else if is(one, "SET") && list.is_none() {
            (table, list) = (if is(before, "UPDATE") { table } else { Some(before) }, Some(depth));
        } else if let Some(table) = table
            && place >= copied
            && list == Some(depth)
            && (is(before, "SET") || before.token == Token::Comma)
            && let Some(end) = subscripts_end(&words[at + 1..])
        {
            let spanned = |token| TokenWithSpan { token, span: one.span };
            written.extend_from_slice(&tokens[copied..place]);
            written.extend(
                [
                    Token::make_word("PART", Some(MARK_QUOTE)),
                    Token::Eq,
                    Token::LParen,
                    table.token.clone(),
                    Token::Period,
                    one.token.clone(),
                    Token::RParen,
                ]
                .map(spanned),
            );
            written.extend_from_slice(&tokens[place + 1..end]);
            written.extend([spanned(Token::Comma), one.clone()]);
            copied = end;
        }
    }
    [&written[..], &tokens[copied..]].concat()
}

pub(super) fn check_part_count(count: usize) -> Result<()> {
    if count > PARTS_MAX {
        return Err(Error::new("54001", format!("more than {PARTS_MAX} elements are assigned")));
    }
    Ok(())
}

pub(super) fn nesting(one: &TokenWithSpan) -> i32 {
    i32::from(matches!(one.token, Token::LParen | Token::LBracket))
        - i32::from(matches!(one.token, Token::RParen | Token::RBracket))
}

/// Returns the alias of the table behind INTO, or the last part of its name.
fn alias_at<'a>(mut words: &[(usize, &'a TokenWithSpan)]) -> Option<&'a TokenWithSpan> {
    while let [_, (_, next), rest @ ..] = words
        && (next.token == Token::Period || is(next, "AS"))
    {
        words = rest;
    }
    match words {
        [_, (_, alias), (_, next), ..] if is(next, "USING") => Some(alias),
        _ => words.first().map(|(_, name)| *name),
    }
}

/// Returns the place of the `=` behind subscripts, if these come next.
fn subscripts_end(words: &[(usize, &TokenWithSpan)]) -> Option<usize> {
    let (mut depth, mut is_field) = (0, false);
    let at = words.iter().position(|(_, one)| {
        let is_outside =
            depth <= 0 && !is_field && !matches!(one.token, Token::LBracket | Token::Period);
        is_field = one.token == Token::Period;
        depth += nesting(one);
        is_outside || is(one, "SET")
    })?;
    let has_subscript = words[..at].iter().any(|(_, one)| one.token == Token::LBracket);
    (has_subscript && words[at].1.token == Token::Eq).then_some(words[at].0)
}
