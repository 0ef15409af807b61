//! `EXCLUDE` of a window's frame. The syntax tree has no place for it, so it travels in the name of the window that
//! the definition extends: `(w ROWS 1 PRECEDING EXCLUDE TIES)` is read as `("EXCLUDE TIES w" ROWS 1 PRECEDING)`.

use datafusion::sql::sqlparser::ast::Ident;
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::parser::fold;

/// The rows that a frame leaves out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exclusion {
    CurrentRow,
    /// The row and its peers.
    Group,
    /// Its peers.
    Ties,
}

impl Exclusion {
    /// Returns the exclusion in the name of a window, and the name that was written.
    pub fn in_name(name: &Ident) -> Option<(Self, Option<Ident>)> {
        [Self::CurrentRow, Self::Group, Self::Ties].into_iter().find_map(|exclusion| {
            let rest = name.value.strip_prefix(exclusion.words())?.strip_prefix(' ');
            Some((exclusion, rest.map(|own| Ident::with_quote_and_span('"', name.span, own))))
        })
    }

    /// Returns the clause as SQL.
    pub fn words(self) -> &'static str {
        match self {
            Self::CurrentRow => "EXCLUDE CURRENT ROW",
            Self::Group => "EXCLUDE GROUP",
            Self::Ties => "EXCLUDE TIES",
        }
    }
}

fn keyword(token: &TokenWithSpan) -> Keyword {
    if let Token::Word(word) = &token.token { word.keyword } else { Keyword::NoKeyword }
}

fn is_blank(token: &TokenWithSpan) -> bool {
    matches!(token.token, Token::Whitespace(_))
}

/// Moves each exclusion to the start of its parentheses.
pub(crate) fn rewrite(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    if tokens.iter().all(|token| keyword(token) != Keyword::EXCLUDE) {
        return tokens;
    }
    let mut open = Vec::new();
    for at in 0..tokens.len() {
        if tokens[at].token == Token::LParen {
            open.push(at + 1);
        } else if tokens[at].token == Token::RParen
            && let Some(start) = open.pop()
        {
            move_to_start(&mut tokens[start..at]);
        }
    }
    tokens
}

fn move_to_start(window: &mut [TokenWithSpan]) {
    use Keyword::{CURRENT, EXCLUDE, FOLLOWING, GROUP, NoKeyword, PRECEDING, ROW, TIES};
    let mut backwards = window.iter().rev().filter(|token| !is_blank(token)).map(keyword);
    let (exclusion, count) = match [(); 4].map(|()| backwards.next().unwrap_or(NoKeyword)) {
        [ROW, CURRENT, EXCLUDE, FOLLOWING | PRECEDING | ROW] => (Exclusion::CurrentRow, 3),
        [GROUP, EXCLUDE, FOLLOWING | PRECEDING | ROW, _] => (Exclusion::Group, 2),
        [TIES, EXCLUDE, FOLLOWING | PRECEDING | ROW, _] => (Exclusion::Ties, 2),
        _ => return,
    };
    let blank = || Token::Whitespace(datafusion::sql::sqlparser::tokenizer::Whitespace::Space);
    window
        .iter_mut()
        .rev()
        .filter(|token| !is_blank(token))
        .take(count)
        .for_each(|token| token.token = blank());
    let mut name = exclusion.words().to_owned();
    if let Some(first) = window.iter_mut().find(|token| !is_blank(token))
        && let Token::Word(word) = &first.token
        && word.keyword == NoKeyword
    {
        name = format!("{name} {}", fold(&word.clone().into_ident(first.span)));
        first.token = blank();
    }
    window.rotate_right(1);
    window[0] = TokenWithSpan { token: Token::make_word(&name, Some('"')), span: window[1].span };
}
