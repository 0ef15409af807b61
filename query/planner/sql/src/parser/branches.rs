//! Puts the branches of long `OR` and `CASE` expressions into parentheses, so that their trees are
//! wide instead of deep. Programs write one branch for each row of a batch.
//!
//! `a OR b OR c OR d` becomes `a OR ((b) OR (c)) OR d`, with larger groups. The first and the last
//! branch stay, because only the parser knows where they begin and end.
//!
//! Invariant: the limits are checked on the result, so no guess here lets a deep tree through.

use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};

use super::limits::BRANCHES_MAX;

/// The branches in a group of each level. Each is a multiple of the one before.
const GROUP_SIZES: [usize; 3] = [1, 32, 1_024];

/// The inside of parentheses, of brackets or of a CASE.
#[derive(Default)]
struct Level {
    is_case: bool,
    /// The positions of the ORs of its present expression.
    ors: Vec<usize>,
    /// The position of its last WHEN, THEN or ELSE.
    part: Option<usize>,
}

/// For each token, how many groups end before it and how many begin after it.
struct Groups(Vec<(usize, usize)>);

impl Groups {
    fn add_between(&mut self, before: usize, after: usize) {
        self.0[before].1 += 1;
        self.0[after].0 += 1;
    }

    fn end_expression(&mut self, level: &mut Level) {
        let ors = std::mem::take(&mut level.ors);
        for size in GROUP_SIZES.into_iter().filter(|_| ors.len() <= BRANCHES_MAX) {
            for group in ors.windows(size + 1).step_by(size) {
                self.add_between(group[0], group[size]);
            }
        }
    }
}

pub(super) fn group_branches(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let (Groups(groups), mut grouped) = (find_groups(&tokens), Vec::with_capacity(tokens.len()));
    for (token, (ending, beginning)) in tokens.into_iter().zip(groups) {
        let span = token.span;
        grouped.extend(std::iter::repeat_n(TokenWithSpan::new(Token::RParen, span), ending));
        grouped.push(token);
        grouped.extend(std::iter::repeat_n(TokenWithSpan::new(Token::LParen, span), beginning));
    }
    grouped
}

fn find_groups(tokens: &[TokenWithSpan]) -> Groups {
    use Keyword as K;
    let mut groups = Groups(vec![(0, 0); tokens.len()]);
    let (mut level, mut around, mut previous) = (Level::default(), Vec::new(), &Token::EOF);
    for (at, TokenWithSpan { token, .. }) in tokens.iter().enumerate() {
        let keyword = match (previous, token) {
            (_, Token::Whitespace(_)) => continue,
            (Token::Period, _) => K::NoKeyword,
            (Token::Word(first), Token::Word(word))
                if (first.keyword, word.keyword) == (K::DISTINCT, K::FROM) =>
            {
                K::NoKeyword
            }
            (_, Token::Word(word)) => word.keyword,
            _ => K::NoKeyword,
        };
        previous = token;
        let ends_level = matches!(token, Token::RParen | Token::RBracket)
            || (level.is_case && keyword == K::END);
        if matches!(token, Token::LParen | Token::LBracket) || keyword == K::CASE {
            around.push(std::mem::take(&mut level));
            level.is_case = keyword == K::CASE;
        } else if keyword == K::OR {
            level.ors.push(at);
        } else if ends_level
            || matches!(token, Token::Comma | Token::SemiColon)
            || begins_clause(keyword)
        {
            groups.end_expression(&mut level);
        }
        if level.is_case
            && matches!(keyword, K::WHEN | K::THEN | K::ELSE | K::END)
            && let Some(start) = level.part.replace(at)
        {
            groups.add_between(start, at);
        }
        if ends_level {
            level = around.pop().unwrap_or_default();
        }
    }
    groups.end_expression(&mut level);
    groups
}

fn begins_clause(keyword: Keyword) -> bool {
    use Keyword as K;
    matches!(keyword, K::SELECT | K::FROM | K::ON | K::WHERE | K::BY | K::HAVING | K::QUALIFY)
        || matches!(keyword, K::SET | K::RETURNING | K::RETURN | K::WHEN | K::THEN | K::ELSE)
}
