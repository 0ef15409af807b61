//! The passes over the tokens of a text before it is parsed, in their order, and those too short for a module.

use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::ParserError;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace};
use values::error::{Error, Result};
use values::quoting;

use super::{
    elements, fetch_first, from_items, insert, inserted_parts, latest_on, limits, merge, qualified,
    spellings, tolerance, traversals,
};

pub(super) fn rewritten(tokens: Vec<TokenWithSpan>, text: &str) -> Result<Vec<TokenWithSpan>> {
    let tokens = crate::dump_notes::applied(tokens)?;
    let tokens = match limits::check(&tokens) {
        Ok(()) => tokens,
        Err(error) if text.len() > limits::SQL_BYTES_MAX => return Err(error),
        Err(_) => {
            let grouped = super::branches::group_branches(tokens);
            limits::check(&grouped).map(|()| grouped)?
        }
    };
    let mut tokens = joined_texts(tokens, text)?;
    inserted_parts::mark(&mut tokens);
    let tokens = qualified::without_only(spellings::rewrite(signs_apart(tokens)));
    let tokens = complete_bare_selects(tokens);
    values::token::check()?;
    let tokens = fetch_first::rewrite(names_alone(qualified::without_schema(tokens)));
    let tokens = traversals::rewrite(crate::locking::tokens::rewrite(tokens));
    values::token::check()?;
    let tokens = insert::rewrite(from_items::rewrite(merge::rewrite(elements::rewrite(tokens))));
    tolerance::rewrite(latest_on::rewrite(crate::current_of::rewrite(tokens))?)
}

/// Joins texts with a line end between them to one, as SQL has it, and refuses others side by side: the second would be
/// taken for a name.
fn joined_texts(mut tokens: Vec<TokenWithSpan>, text: &str) -> Result<Vec<TokenWithSpan>> {
    // From the end, so that the places before stay as they are. Most statements have none.
    let found = neighbours(&tokens);
    // `OPTIONS ('name' 'value')` has pairs.
    let is_options = |token: &TokenWithSpan| matches!(&token.token, Token::Word(word) if word.value.eq_ignore_ascii_case("options"));
    if found.is_empty() || tokens.iter().any(is_options) {
        return Ok(tokens);
    }
    for (first, second, has_line_end) in found.into_iter().rev() {
        let Token::SingleQuotedString(next) = tokens[second].token.clone() else { continue };
        if !has_line_end {
            let near = format!("at or near \"{}\"", quoting::text(&next));
            let place = tokens[second].span.start;
            return Err(Error::parser(&ParserError::ParserError(format!("{near}{place}")), text));
        }
        if let Token::SingleQuotedString(joined) | Token::EscapedStringLiteral(joined) =
            &mut tokens[first].token
        {
            joined.push_str(&next);
        }
        tokens.drain(first + 1..=second);
    }
    Ok(tokens)
}

/// Returns the places of texts with nothing but blanks between them, and whether a line ends there.
fn neighbours(tokens: &[TokenWithSpan]) -> Vec<(usize, usize, bool)> {
    let mut found = Vec::new();
    let mut last: Option<(usize, bool)> = None;
    for (at, token) in tokens.iter().enumerate() {
        match (&token.token, &mut last) {
            (
                Token::Whitespace(Whitespace::Newline | Whitespace::SingleLineComment { .. }),
                Some((_, has_line_end)),
            ) => *has_line_end = true,
            (Token::Whitespace(_), _) => {}
            (Token::SingleQuotedString(_), _) => {
                if let Some((first, has_line_end)) = last {
                    found.push((first, at, has_line_end));
                }
                last = Some((at, false));
            }
            (Token::EscapedStringLiteral(_), _) => last = Some((at, false)),
            _ => last = None,
        }
    }
    found
}

/// Takes signs off the ends of operators: `a>-1` compares with -1. As in PostgreSQL an operator ends in a sign
/// only where it has one of `~!@#%^&|`?` (Lexical structure, 4.1.3).
fn signs_apart(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let mut apart = Vec::with_capacity(tokens.len());
    for token in tokens {
        let Token::CustomBinaryOperator(operator) = &token.token else {
            apart.push(token);
            continue;
        };
        let bare = operator.trim_end_matches(['+', '-']);
        let known = match bare {
            "<" => Some(Token::Lt),
            ">" => Some(Token::Gt),
            "<=" => Some(Token::LtEq),
            ">=" => Some(Token::GtEq),
            "<>" => Some(Token::Neq),
            "=" => Some(Token::Eq),
            "*" => Some(Token::Mul),
            "/" => Some(Token::Div),
            "->" => Some(Token::Arrow),
            "->>" => Some(Token::LongArrow),
            _ => None,
        };
        let Some(known) = known else {
            apart.push(token);
            continue;
        };
        let signs = operator[bare.len()..].chars().map(|sign| match sign {
            '+' => Token::Plus,
            _ => Token::Minus,
        });
        let all = std::iter::once(known).chain(signs);
        apart.extend(all.map(|sign| TokenWithSpan { token: sign, span: token.span }));
    }
    apart
}

/// Reads a `SELECT` with neither columns nor tables as `SELECT FROM (SELECT 1) AS one_row`, because
/// the parser takes an empty list only before `FROM`.
fn complete_bare_selects(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    if !(0..tokens.len()).any(|position| is_bare_select(&tokens, position)) {
        return tokens;
    }
    let mut completed = Vec::with_capacity(tokens.len());
    for (position, written) in tokens.iter().enumerate() {
        completed.push(written.clone());
        if !is_bare_select(&tokens, position) {
            continue;
        }
        let source = [
            Token::make_keyword("FROM"),
            Token::LParen,
            Token::make_keyword("SELECT"),
            Token::Number("1".to_owned(), false),
            Token::RParen,
            Token::make_keyword("AS"),
            Token::make_word("one_row", None),
        ];
        completed.extend(source.map(|token| TokenWithSpan { token, span: written.span }));
    }
    completed
}

/// Returns whether a token is the `SELECT` of such a query. In a grant or a policy, that word
/// follows another word or a comma.
fn is_bare_select(tokens: &[TokenWithSpan], position: usize) -> bool {
    if spellings::keyword(&tokens[position].token) != Keyword::SELECT {
        return false;
    }
    let is_significant = |token: &&Token| !matches!(token, Token::Whitespace(_));
    let before = tokens[..position].iter().map(|one| &one.token).rfind(is_significant);
    let after = tokens[position + 1..].iter().map(|one| &one.token).find(is_significant);
    before.is_none_or(|token| matches!(token, Token::LParen | Token::SemiColon))
        && after.is_none_or(|token| {
            matches!(token, Token::RParen | Token::SemiColon | Token::EOF)
                || spellings::keyword(token) == Keyword::WHERE
        })
}

/// Takes the parentheses away behind names that PostgreSQL writes without any: `current_user()`.
fn names_alone(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    const NAMES: [&str; 3] = ["current_user", "session_user", "current_catalog"];
    let mut kept: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
    for token in tokens {
        kept.push(token);
        if let [.., name, open, close] = kept.as_slice()
            && let Token::Word(word) = &name.token
            && open.token == Token::LParen
            && close.token == Token::RParen
            && NAMES.iter().any(|name| word.value.eq_ignore_ascii_case(name))
        {
            kept.truncate(kept.len() - 2);
        }
    }
    kept
}
