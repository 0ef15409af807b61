//! Spellings of PostgreSQL that the parser lacks, rewritten on tokens to others that mean the same.
//!
//! | written                            | read as                            |
//! |------------------------------------|------------------------------------|
//! | `ORDER BY x USING >`               | `ORDER BY x DESC`                  |
//! | `trim(LEADING FROM x)`             | `trim(LEADING ' ' FROM x)`         |
//! | `substring(x SIMILAR p ESCAPE e)`  | `substring(x FROM p FOR e)`        |
//! | `'1 day'::interval PRECEDING`      | `('1 day')::interval PRECEDING`    |
//! | `EXCLUDE NO OTHERS`                | nothing                            |
//! | `(record).*`                       | `(record)."*"`                     |
//! | `EXISTS (SELECT)`                  | `EXISTS (SELECT 1)`                |
//! | `SELECT top`                       | a name, not the clause `TOP n`     |
//! | `INSERT INTO local`, `directory`   | a name, not a clause of Hive       |
//! | `GROUP BY cube`, `rollup`          | a name, unless a list follows      |
//! | `GROUP BY ALL x`                   | `GROUP BY x`                       |
//! | `ESCAPE '!'::text`                 | `ESCAPE '!'`                       |
//! | `t.*::text`                        | `coalesce(t.*)::text`              |
//! | `x LIKE SOME (a)`                  | `x LIKE ANY (a)`                   |
//! | `x LIKE ALL (a)`                   | `x ~~ ALL (a)`                     |
//! | `$1.*`                             | `"$1".*`                           |

use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Word};

/// The most tokens that a spelling is recognized by.
const WINDOW: usize = 4;

pub(crate) fn keyword(token: &Token) -> Keyword {
    if let Token::Word(word) = token { word.keyword } else { Keyword::NoKeyword }
}

pub(super) fn rewrite(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    use Keyword::{
        ALL, CUBE, DIRECTORY, ESCAPE, EXCLUDE, EXISTS, FOLLOWING, LOCAL, PRECEDING, ROLLUP, SOME,
        TOP, TRIM, USING,
    };
    let has_fields = tokens.windows(2).any(|pair| {
        matches!(
            (&pair[0].token, &pair[1].token),
            (Token::RParen | Token::Placeholder(_), Token::Period)
                | (Token::Mul, Token::DoubleColon)
        )
    });
    if !has_fields
        && !tokens.iter().any(|one| {
            matches!(
                keyword(&one.token),
                ALL | CUBE
                    | DIRECTORY
                    | ESCAPE
                    | EXCLUDE
                    | EXISTS
                    | FOLLOWING
                    | LOCAL
                    | PRECEDING
                    | ROLLUP
                    | SOME
                    | TOP
                    | TRIM
                    | USING
            )
        })
    {
        return tokens;
    }
    let (mut rest, mut written) = (tokens.as_slice(), Vec::with_capacity(tokens.len()));
    // For each open parenthesis, whether it is that of `substring`.
    let (mut calls, mut before) = (Vec::new(), Keyword::NoKeyword);
    while let [first, ..] = rest {
        let mut taken = 1;
        if matches!(first.token, Token::Whitespace(_)) {
            written.push(first.clone());
        } else {
            let mut places = rest
                .iter()
                .enumerate()
                .filter(|(_, one)| !matches!(one.token, Token::Whitespace(_)));
            let next: [_; WINDOW] = std::array::from_fn(|_| {
                places.next().map_or((0, &Token::EOF), |(at, one)| (at, &one.token))
            });
            match first.token {
                Token::LParen => calls.push(before == Keyword::SUBSTRING),
                Token::RParen => calls.truncate(calls.len().saturating_sub(1)),
                _ => {}
            }
            let found = replacement(next.map(|(_, token)| token), calls.last() == Some(&true));
            let (count, tokens) = found.unwrap_or_else(|| (1, vec![first.token.clone()]));
            written
                .extend(tokens.into_iter().map(|token| TokenWithSpan { token, span: first.span }));
            (taken, before) = (next[count - 1].0 + 1, keyword(&first.token));
        }
        rest = &rest[taken..];
    }
    crate::exclusion::rewrite(written)
}

/// Returns how many of the next tokens are replaced, and by what.
fn replacement(next: [&Token; WINDOW], is_in_substring: bool) -> Option<(usize, Vec<Token>)> {
    use Keyword as K;
    let word = |text| vec![Token::make_keyword(text)];
    let is_text = |token: &Token| {
        matches!(token, Token::SingleQuotedString(_) | Token::EscapedStringLiteral(_))
            || keyword(token) == K::NULL
    };
    Some(match (next.map(keyword), next) {
        (_, [Token::RParen, Token::Period, Token::Mul, _]) => {
            (3, vec![Token::RParen, Token::Period, Token::make_word("*", Some('"'))])
        }
        ([K::EXISTS, _, K::SELECT, after], [exists, Token::LParen, select, last])
            if after == K::WHERE || *last == Token::RParen =>
        {
            (
                3,
                vec![
                    exists.clone(),
                    Token::LParen,
                    select.clone(),
                    Token::Number("1".to_owned(), false),
                ],
            )
        }
        ([K::ESCAPE, _, _, K::TEXT | K::BYTEA], [escape, text, Token::DoubleColon, _])
            if is_text(text) =>
        {
            (4, vec![escape.clone(), text.clone()])
        }
        (_, [name @ Token::Word(_), Token::Period, Token::Mul, Token::DoubleColon]) => (
            3,
            vec![
                Token::make_keyword("coalesce"),
                Token::LParen,
                name.clone(),
                Token::Period,
                Token::Mul,
                Token::RParen,
            ],
        ),
        ([K::GROUP, K::BY, K::ALL, _], [group, by, _, key]) if super::group_by::begins_key(key) => {
            (3, vec![group.clone(), by.clone()])
        }
        ([K::USING, ..], [_, Token::Lt, ..]) => (2, word("ASC")),
        ([K::USING, ..], [_, Token::Gt, ..]) => (2, word("DESC")),
        ([_, K::LEADING | K::TRAILING | K::BOTH, K::FROM, _], [Token::LParen, side, ..]) => {
            (2, vec![Token::LParen, side.clone(), Token::SingleQuotedString(" ".to_owned())])
        }
        ([K::SIMILAR, _, K::ESCAPE, _], [_, pattern, ..])
            if is_in_substring && is_text(pattern) =>
        {
            (3, [word("FROM"), vec![pattern.clone()], word("FOR")].concat())
        }
        (
            [.., K::PRECEDING | K::FOLLOWING],
            [text @ Token::SingleQuotedString(_), Token::DoubleColon, ..],
        ) => (1, vec![Token::LParen, text.clone(), Token::RParen]),
        ([K::EXCLUDE, K::NO, ..], [_, _, Token::Word(last), _])
            if last.value.eq_ignore_ascii_case("others") =>
        {
            (3, Vec::new())
        }
        (_, [Token::Placeholder(name), Token::Period, Token::Mul, _]) => {
            (1, vec![Token::make_word(name, Some('"'))])
        }
        _ => return keyword_as_name(next).or_else(|| quantified_like(next)),
    })
}

fn keyword_as_name(next: [&Token; WINDOW]) -> Option<(usize, Vec<Token>)> {
    use Keyword as K;
    let plain = |name: &Word| Token::Word(Word { keyword: K::NoKeyword, ..name.clone() });
    match (next.map(keyword), next) {
        ([K::TOP | K::CUBE | K::ROLLUP, ..], [Token::Word(name), after, ..])
            if !matches!(after, Token::Number(..) | Token::LParen) =>
        {
            Some((1, vec![plain(name)]))
        }
        (
            [K::INSERT, K::INTO, K::LOCAL | K::DIRECTORY, _],
            [insert, into, Token::Word(name), _],
        ) => Some((3, vec![insert.clone(), into.clone(), plain(name)])),
        _ => None,
    }
}

fn quantified_like(next: [&Token; WINDOW]) -> Option<(usize, Vec<Token>)> {
    use Keyword as K;
    Some(match (next.map(keyword), next) {
        ([K::LIKE | K::ILIKE, K::SOME, ..], [like, _, Token::LParen, _]) => {
            (2, vec![like.clone(), Token::make_keyword("ANY")])
        }
        ([K::LIKE, K::ALL, ..], [_, _, Token::LParen, _]) => (1, vec![Token::DoubleTilde]),
        ([K::ILIKE, K::ALL, ..], [_, _, Token::LParen, _]) => (1, vec![Token::DoubleTildeAsterisk]),
        ([K::NOT, K::LIKE, K::ALL, _], [.., Token::LParen]) => {
            (2, vec![Token::ExclamationMarkDoubleTilde])
        }
        ([K::NOT, K::ILIKE, K::ALL, _], [.., Token::LParen]) => {
            (2, vec![Token::ExclamationMarkDoubleTildeAsterisk])
        }
        _ => return None,
    })
}
