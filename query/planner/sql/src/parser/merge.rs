//! The parts of MERGE that the parser lacks. They are written as forms that it has, and read back here.
//!
//! | written                              | parsed                                      |
//! |--------------------------------------|---------------------------------------------|
//! | `USING a JOIN b ON x ON y`           | `USING (a JOIN b ON x) ON y`                |
//! | `DO NOTHING`                         | an UPDATE or INSERT of the mark `[NOTHING]` |
//! | `INSERT DEFAULT VALUES`              | `INSERT VALUES (DEFAULT)`                   |
//! | `INSERT (a) OVERRIDING SYSTEM VALUE` | `INSERT (a, [SYSTEM])`                      |

use datafusion::sql::sqlparser::ast::{self, Expr, MergeClauseKind};
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};
use values::error::{Error, Result};

use crate::ast::{parts, template};
use crate::parser::insert::{Overriding, is};
use crate::statement::Statement;

/// No name in a statement has these quotes.
const MARK_QUOTE: char = '[';
const NOTHING: &str = "NOTHING";

/// A WHEN of MERGE.
pub struct Clause<'a> {
    pub is_matched: bool,
    pub condition: Option<&'a Expr>,
    pub action: Action<'a>,
}

/// What follows THEN.
pub enum Action<'a> {
    Nothing,
    Delete,
    Update(&'a [ast::Assignment]),
    Insert { columns: Vec<String>, overriding: Option<Overriding>, values: &'a [Expr] },
}

/// Returns the clauses of a statement.
///
/// # Errors
/// What PostgreSQL 15 does not take.
pub fn clauses(merge: &ast::Merge) -> Result<Vec<Clause<'_>>> {
    if merge.output.is_some() {
        return Err(Error::unsupported("RETURNING of MERGE"));
    }
    if merge.clauses.is_empty() {
        return Err(Error::syntax("MERGE needs a WHEN clause"));
    }
    let mut all: Vec<Clause<'_>> = Vec::new();
    for ast::MergeClause { when_token: _, clause_kind, predicate, action } in &merge.clauses {
        if *clause_kind == MergeClauseKind::NotMatchedBySource {
            return Err(
                Error::unsupported("NOT MATCHED BY SOURCE").hint("use DELETE … WHERE NOT EXISTS")
            );
        }
        let is_matched = *clause_kind == MergeClauseKind::Matched;
        if all.iter().any(|earlier| earlier.is_matched == is_matched && earlier.condition.is_none())
        {
            return Err(Error::syntax(
                "unreachable WHEN clause specified after unconditional WHEN clause",
            ));
        }
        all.push(Clause { is_matched, condition: predicate.as_ref(), action: action_of(action)? });
    }
    Ok(all)
}

fn action_of(action: &ast::MergeAction) -> Result<Action<'_>> {
    Ok(match action {
        ast::MergeAction::Delete { .. } => Action::Delete,
        ast::MergeAction::Update(update)
            if update.update_predicate.is_none() && update.delete_predicate.is_none() =>
        {
            match &update.assignments[0].target {
                ast::AssignmentTarget::ColumnName(name) if mark_of(name) == Some(NOTHING) => {
                    Action::Nothing
                }
                _ => Action::Update(&update.assignments),
            }
        }
        ast::MergeAction::Insert(ast::MergeInsertExpr {
            columns,
            kind: ast::MergeInsertKind::Values(values),
            insert_predicate: None,
            ..
        }) if values.rows.len() == 1 => {
            let overriding = match columns.last().and_then(mark_of) {
                Some(NOTHING) => return Ok(Action::Nothing),
                Some("SYSTEM") => Some(Overriding::SystemValue),
                other => other.map(|_| Overriding::UserValue),
            };
            let names = columns
                .iter()
                .filter(|name| mark_of(name).is_none())
                .map(|name| Ok(parts(name)?.join(".")));
            Action::Insert {
                columns: names.collect::<Result<_>>()?,
                overriding,
                values: &values.rows[0].content,
            }
        }
        _ => return Err(Error::syntax("an action of MERGE has no WHERE, and one row of VALUES")),
    })
}

fn mark_of(name: &ast::ObjectName) -> Option<&str> {
    let name = name.0.first()?.as_ident()?;
    (name.quote_style == Some(MARK_QUOTE)).then_some(name.value.as_str())
}

pub(super) fn statement(merge: ast::Statement) -> Statement {
    Statement::Compound(Box::new(ast::Query {
        body: Box::new(ast::SetExpr::Merge(merge)),
        ..template()
    }))
}

/// Rewrites each MERGE of a text.
pub(super) fn rewrite(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let has_merge = |tokens: &[TokenWithSpan]| {
        ["MERGE", "MATCHED"].iter().all(|word| tokens.iter().any(|token| is(token, word)))
    };
    if !has_merge(&tokens) {
        return tokens;
    }
    let rewritten = |statement: &[TokenWithSpan]| {
        let mut words = statement.to_vec();
        words.retain(|one| !matches!(one.token, Token::Whitespace(_)));
        let start = words.windows(2).position(|pair| is(&pair[0], "MERGE") && is(&pair[1], "INTO"));
        let Some(start) = start.filter(|_| has_merge(statement)) else { return statement.to_vec() };
        let mut merge = words.split_off(start);
        enclose_join(&mut merge);
        [words, with_marks(&merge)].concat()
    };
    tokens.split_inclusive(|one| one.token == Token::SemiColon).flat_map(rewritten).collect()
}

fn enclose_join(tokens: &mut Vec<TokenWithSpan>) {
    let (mut depth, mut using, mut on, mut is_join) = (0, None, None, false);
    for (at, one) in tokens.iter().enumerate() {
        depth += i32::from(one.token == Token::LParen) - i32::from(one.token == Token::RParen);
        if depth == 0 {
            using = using.or(is(one, "USING").then_some(at));
            on = is(one, "ON").then_some(at).or(on);
            is_join |= is(one, "JOIN");
        }
    }
    if let (Some(using), Some(on), true) = (using, on, is_join) {
        tokens.insert(on, TokenWithSpan::wrap(Token::RParen));
        tokens.insert(using + 1, TokenWithSpan::wrap(Token::LParen));
    }
}

fn with_marks(mut rest: &[TokenWithSpan]) -> Vec<TokenWithSpan> {
    use Token::{Comma, LParen, RParen};
    let (word, mark) = (Token::make_keyword, |text: &str| Token::make_word(text, Some(MARK_QUOTE)));
    let defaults = || vec![word("VALUES"), LParen, word("DEFAULT"), RParen];
    let (mut written, mut is_matched) = (Vec::<TokenWithSpan>::new(), false);
    while let Some(first) = rest.first() {
        let follows = |words: &[&str]| {
            rest.len() >= words.len() && rest.iter().zip(words).all(|(token, word)| is(token, word))
        };
        is_matched =
            follows(&["WHEN", "MATCHED"]) || (is_matched && !follows(&["WHEN", "NOT", "MATCHED"]));
        let (count, new) = if follows(&["DO", NOTHING]) && is_matched {
            (2, vec![word("UPDATE"), word("SET"), mark(NOTHING), Token::Eq, word("NULL")])
        } else if follows(&["DO", NOTHING]) {
            (2, [vec![word("INSERT"), LParen, mark(NOTHING), RParen], defaults()].concat())
        } else if follows(&["DEFAULT", "VALUES"]) {
            (2, defaults())
        } else if let Some(whose) =
            ["SYSTEM", "USER"].into_iter().find(|whose| follows(&["OVERRIDING", whose, "VALUE"]))
        {
            let has_list = written.pop_if(|last| last.token == RParen).is_some();
            (3, vec![if has_list { Comma } else { LParen }, mark(whose), RParen])
        } else {
            (1, vec![first.token.clone()])
        };
        written.extend(new.into_iter().map(|token| TokenWithSpan { token, span: first.span }));
        rest = &rest[count..];
    }
    written
}
