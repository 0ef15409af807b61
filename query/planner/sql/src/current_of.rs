//! `WHERE CURRENT OF cursor`, which the parser lacks. It is read as the call of a mark, whose
//! argument PL/pgSQL replaces as it does any variable.

use datafusion::sql::sqlparser::ast::Expr;
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::parser::fold;
use crate::statement::Statement;

const MARK: &str = "CURRENT OF";
/// No name in a statement has these quotes.
const MARK_QUOTE: char = '[';

/// Returns the expression that names the cursor, if a condition is `CURRENT OF`.
pub fn cursor_in(condition: &Expr) -> Option<&Expr> {
    let Expr::Function(call) = condition else { return None };
    let name = call.name.0.first()?.as_ident()?;
    let is_mark = name.quote_style == Some(MARK_QUOTE) && name.value == MARK;
    is_mark.then(|| crate::ast::call(call)?.1.pop()).flatten()
}

/// Does [`cursor_in`] for the WHERE of an UPDATE or DELETE.
pub fn cursor_of(statement: &Statement) -> Option<&Expr> {
    match statement {
        Statement::Update(update) => cursor_in(update.selection.as_ref()?),
        Statement::Delete(delete) => cursor_in(delete.selection.as_ref()?),
        _ => None,
    }
}

/// Returns the names of the cursors in all such clauses among some tokens.
pub fn cursor_names(tokens: &[TokenWithSpan]) -> Vec<String> {
    find_clauses(tokens).into_iter().map(|(_, name)| name).collect()
}

pub(crate) fn rewrite(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    for ([current, of, position], name) in find_clauses(&tokens).into_iter().rev() {
        tokens[current].token = Token::make_word(MARK, Some(MARK_QUOTE));
        tokens[of].token = Token::LParen;
        tokens[position].token = Token::make_word(&name, Some('"'));
        let end = TokenWithSpan { token: Token::RParen, span: tokens[position].span };
        tokens.insert(position + 1, end);
    }
    tokens
}

/// Returns for each clause the positions of CURRENT, OF and the name, and that name.
fn find_clauses(tokens: &[TokenWithSpan]) -> Vec<([usize; 3], String)> {
    let is = |at: usize, keyword: Keyword| matches!(&tokens[at].token, Token::Word(word) if word.keyword == keyword);
    let is_significant = |at: &usize| !matches!(tokens[*at].token, Token::Whitespace(_));
    let ends_clause = |at: usize| {
        matches!(tokens[at].token, Token::SemiColon | Token::RParen | Token::EOF)
            || is(at, Keyword::RETURNING)
    };
    let clause = |current: usize| {
        (0..current).rfind(is_significant).filter(|at| is(*at, Keyword::WHERE))?;
        let mut rest = (current + 1..tokens.len()).filter(is_significant);
        let (of, position) = (rest.next().filter(|at| is(*at, Keyword::OF))?, rest.next()?);
        let Token::Word(word) = &tokens[position].token else { return None };
        let name = fold(&word.to_ident(tokens[position].span));
        rest.next().is_none_or(ends_clause).then_some(([current, of, position], name))
    };
    (0..tokens.len()).filter(|at| is(*at, Keyword::CURRENT)).filter_map(clause).collect()
}
