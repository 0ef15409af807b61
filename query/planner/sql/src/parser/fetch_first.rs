//! `FETCH FIRST (expression) ROWS`, of which the parser reads only a bare number or parameter.
//!
//! With ONLY it becomes `LIMIT (expression)`. WITH TIES takes a number or a parameter in the
//! parentheses, which may be cast to an integer type.

use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace};

use super::spellings::keyword;

pub(super) fn rewrite(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    for at in 0..tokens.len() {
        if keyword(&tokens[at].token) == Keyword::FETCH {
            for (place, token) in replacements(&tokens, at).unwrap_or_default() {
                tokens[place].token = token;
            }
        }
    }
    tokens
}

/// Returns the changes of the clause that begins at a position; `None` if it has another form.
fn replacements(tokens: &[TokenWithSpan], fetch: usize) -> Option<Vec<(usize, Token)>> {
    use Keyword as K;
    let (token, word) = (|at: usize| &tokens[at].token, |at: usize| keyword(&tokens[at].token));
    let mut places =
        (fetch + 1..tokens.len()).filter(|at| !matches!(token(*at), Token::Whitespace(_)));
    let first = places.next().filter(|at| matches!(word(*at), K::FIRST | K::NEXT))?;
    let open = places.next().filter(|at| *token(*at) == Token::LParen)?;
    let (mut count, mut depth) = (vec![open], 1_usize);
    while depth > 0 {
        let at = places.next()?;
        depth += usize::from(*token(at) == Token::LParen);
        depth -= usize::from(*token(at) == Token::RParen);
        count.push(at);
    }
    let rows = places.next().filter(|at| matches!(word(*at), K::ROW | K::ROWS))?;
    let last = places.next()?;
    let blank = |at: usize| (at, Token::Whitespace(Whitespace::Space));
    if word(last) == K::ONLY {
        let limit = (fetch, Token::make_keyword("LIMIT"));
        return Some(vec![limit, blank(first), blank(rows), blank(last)]);
    }
    let is_value = match count[..] {
        [_, _, _] => true,
        [_, _, cast, ty, _] => {
            *token(cast) == Token::DoubleColon
                && matches!(word(ty), K::SMALLINT | K::INT | K::INTEGER | K::BIGINT)
        }
        _ => false,
    };
    is_value.then(|| count.iter().copied().filter(|at| *at != count[1]).map(blank).collect())
}
