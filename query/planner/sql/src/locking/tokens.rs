//! The spellings of locking clauses that the parser does not read.
//!
//! | written | read |
//! |---|---|
//! | `FOR NO KEY UPDATE`, `FOR KEY SHARE` | `FOR UPDATE`, `FOR SHARE`, each twice: the tree has only two strengths |
//! | `FOR UPDATE FOR UPDATE` | `FOR UPDATE` |
//! | `FOR UPDATE OF a, b NOWAIT` | `FOR UPDATE OF a NOWAIT FOR UPDATE OF b NOWAIT` |
//! | `FOR UPDATE SKIP LOCKED LIMIT 1` | `LIMIT 1 FOR UPDATE SKIP LOCKED` |

use std::collections::HashSet;

use datafusion::sql::sqlparser::keywords::Keyword::{
    self, FETCH, FOR, KEY, LIMIT, LOCKED, NO, NOWAIT, OF, OFFSET, ON, RETURNING, SHARE, SKIP,
    UPDATE,
};
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};

/// Rewrites the locking clauses of a text.
pub(crate) fn rewrite(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    if !tokens.iter().any(|token| is(token, &[FOR])) {
        return tokens;
    }
    let mut rewritten = Vec::with_capacity(tokens.len());
    // Clauses that wait for the end of their LIMIT, each with the depth of its query.
    let mut moved: Vec<(usize, Vec<TokenWithSpan>)> = Vec::new();
    let (mut reader, mut depth) = (Reader(&tokens), 0_usize);
    loop {
        let mut clauses = Vec::new();
        while let Some(clause) = reader.clause() {
            clauses.extend(clause);
        }
        let clauses = spell(&clauses);
        if !clauses.is_empty() && reader.clone().take(&[LIMIT, OFFSET, FETCH]).is_some() {
            moved.push((depth, clauses));
        } else {
            rewritten.extend(clauses);
        }
        let Some((token, rest)) = reader.0.split_first() else { break };
        if matches!(token.token, Token::RParen | Token::SemiColon) || is(token, &[ON, RETURNING]) {
            let ended = moved.pop_if(|(own, _)| *own == depth);
            rewritten.extend(ended.into_iter().flat_map(|(_, clauses)| clauses));
        }
        match token.token {
            Token::LParen => depth += 1,
            Token::RParen => depth = depth.saturating_sub(1),
            _ => {}
        }
        rewritten.push(token.clone());
        reader.0 = rest;
    }
    rewritten.extend(moved.into_iter().flat_map(|(_, clauses)| clauses));
    rewritten
}

/// A locking clause for one table or for all, without the words NO and KEY.
struct Clause {
    tokens: Vec<TokenWithSpan>,
    is_weaker: bool,
}

/// Writes each clause of a query once, or twice if all its occurrences are of the weaker strength.
fn spell(clauses: &[Clause]) -> Vec<TokenWithSpan> {
    let word = |token: &TokenWithSpan| match &token.token {
        Token::Word(word) if word.quote_style.is_none() => word.value.to_lowercase(),
        other => other.to_string(),
    };
    let words = |clause: &Clause| clause.tokens.iter().map(word).collect::<Vec<_>>();
    let strong: HashSet<_> = clauses.iter().filter(|clause| !clause.is_weaker).map(words).collect();
    let (mut seen, mut tokens) = (HashSet::new(), Vec::new());
    for clause in clauses.iter().filter(|clause| seen.insert(words(clause))) {
        tokens.extend_from_slice(&clause.tokens);
        if !strong.contains(&words(clause)) {
            tokens.extend_from_slice(&clause.tokens);
        }
    }
    tokens
}

fn is(token: &TokenWithSpan, keywords: &[Keyword]) -> bool {
    matches!(&token.token, Token::Word(word) if keywords.contains(&word.keyword))
}

#[derive(Clone)]
struct Reader<'a>(&'a [TokenWithSpan]);

impl Reader<'_> {
    /// Reads one clause, if the very next token begins one. Returns it once for each of its tables.
    fn clause(&mut self) -> Option<Vec<Clause>> {
        self.0.first().filter(|token| is(token, &[FOR]))?;
        let mut ahead = self.clone();
        let start = ahead.take(&[FOR])?;
        let weaker = (ahead.take(&[NO]).is_some(), ahead.take(&[KEY]).is_some());
        let modes: &[Keyword] = match weaker {
            (false, false) => &[UPDATE, SHARE],
            (true, true) => &[UPDATE],
            (false, true) => &[SHARE],
            (true, false) => return None,
        };
        let head = [start, ahead.take(modes)?];
        let mut targets = vec![Vec::new()];
        if let Some(of) = ahead.take(&[OF]) {
            targets =
                ahead.names()?.into_iter().map(|name| [vec![of.clone()], name].concat()).collect();
        }
        let waiting = match ahead.take(&[SKIP]) {
            Some(skip) => vec![skip, ahead.take(&[LOCKED])?],
            None => Vec::from_iter(ahead.take(&[NOWAIT])),
        };
        ahead.skip_blanks();
        *self = ahead;
        let clause = |of: &Vec<_>| Clause {
            tokens: [&head[..], of, &waiting].concat(),
            is_weaker: weaker.1,
        };
        Some(targets.iter().map(clause).collect())
    }

    /// Reads dotted names with commas between them.
    fn names(&mut self) -> Option<Vec<Vec<TokenWithSpan>>> {
        let mut names = vec![Vec::new()];
        loop {
            let word = self.take_if(|token| matches!(token.token, Token::Word(_)))?;
            names.last_mut()?.push(word);
            match self.take_if(|token| matches!(token.token, Token::Period | Token::Comma)) {
                Some(comma) if comma.token == Token::Comma => names.push(Vec::new()),
                Some(period) => names.last_mut()?.push(period),
                None => return Some(names),
            }
        }
    }

    fn take(&mut self, keywords: &[Keyword]) -> Option<TokenWithSpan> {
        self.take_if(|token| is(token, keywords))
    }

    fn take_if(&mut self, is_wanted: impl Fn(&TokenWithSpan) -> bool) -> Option<TokenWithSpan> {
        self.skip_blanks();
        let (token, rest) = self.0.split_first().filter(|(token, _)| is_wanted(token))?;
        self.0 = rest;
        Some(token.clone())
    }

    fn skip_blanks(&mut self) {
        while let [TokenWithSpan { token: Token::Whitespace(_), .. }, rest @ ..] = self.0 {
            self.0 = rest;
        }
    }
}
