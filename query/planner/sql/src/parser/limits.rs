//! Limits on statements, checked on tokens: DataFusion and the parser build trees whose depth these
//! bound, and a tree too deep ends the process when it is dropped.

use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};
use model::sqlstate::STATEMENT_TOO_COMPLEX;
use values::error::{Error, Result};

/// The longest statement, in bytes; COPY data and parameters do not count.
pub(crate) const SQL_BYTES_MAX: usize = 1 << 20;
/// The longest INSERT, in bytes.
pub(crate) const INSERT_BYTES_MAX: usize = 64 << 20;
/// The deepest nesting of parentheses.
const DEPTH_MAX: usize = 128;
/// The longest chain of operators, set operations or joins on one level.
const CHAIN_MAX: usize = 500;
/// The most branches of one `OR` or `CASE`.
pub(super) const BRANCHES_MAX: usize = 16_384;
/// The greatest height of a tree, whichever tokens make it. The stacks of threads have room for it.
const HEIGHT_MAX: usize = 5_000;
/// The most elements of a list; longer ones belong into a table.
const LIST_MAX: usize = 100_000;

/// The most BETWEEN SYMMETRIC: each copies its operands, those of others too.
const SYMMETRIC_MAX: usize = 12;

fn check_symmetric(tokens: &[TokenWithSpan]) -> Result<()> {
    let is_symmetric = |token: &&TokenWithSpan| matches!(&token.token, Token::Word(word) if word.keyword == Keyword::SYMMETRIC);
    if tokens.iter().filter(is_symmetric).count() > SYMMETRIC_MAX {
        return Err(Error::new("54001", format!("more than {SYMMETRIC_MAX} BETWEEN SYMMETRIC")));
    }
    Ok(())
}

/// Checks the tokens of one statement.
pub fn check(tokens: &[TokenWithSpan]) -> Result<()> {
    check_symmetric(tokens)?;
    check_height(tokens)?;
    let is_insert = tokens.iter().find_map(|token| match &token.token {
        Token::Word(word) => Some(word.keyword == Keyword::INSERT),
        Token::Whitespace(_) => None,
        _ => Some(false),
    });
    let is_insert = is_insert.unwrap_or(false);
    let (mut chains, mut lists) = (vec![0_usize], vec![0_usize]);
    // Whether the commas of a level join relations: each is a level of the plan.
    let mut relations = vec![false];
    for token in without_case_branches(tokens) {
        match &token.token {
            Token::LParen | Token::LBracket => {
                chains.push(0);
                lists.push(0);
                relations.push(false);
                if chains.len() > DEPTH_MAX {
                    return Err(Error::new("54001", "statement is nested too deeply"));
                }
            }
            Token::RParen | Token::RBracket if chains.len() > 1 => {
                chains.pop();
                lists.pop();
                relations.pop();
            }
            Token::Comma if relations.last() == Some(&true) => {
                bump(&mut chains);
                check_chain(&chains)?;
            }
            Token::Comma => {
                bump(&mut lists);
                if let Some(chain) = chains.last_mut() {
                    *chain = 0;
                }
                if !is_insert && lists.last().is_some_and(|length| *length > LIST_MAX) {
                    return Err(Error::new(
                        "54000",
                        format!("a list has more than {LIST_MAX} elements"),
                    ));
                }
            }
            token if links(token) => {
                bump(&mut chains);
                check_chain(&chains)?;
            }
            Token::Word(word) => {
                if let Some(relations) = relations.last_mut() {
                    *relations = match word.keyword {
                        Keyword::FROM => true,
                        Keyword::SELECT
                        | Keyword::WHERE
                        | Keyword::GROUP
                        | Keyword::ORDER
                        | Keyword::HAVING
                        | Keyword::VALUES => false,
                        _ => *relations,
                    };
                }
            }
            _ => {}
        }
    }
    Ok(())
}

/// Leaves out the word of each `) WHEN (`, which adds no level, up to a limit for each CASE.
fn without_case_branches(tokens: &[TokenWithSpan]) -> impl Iterator<Item = &TokenWithSpan> {
    let is_shown = |token: &&TokenWithSpan| !matches!(token.token, Token::Whitespace(_));
    let (mut around, mut count) = (Vec::new(), 0);
    let kept = tokens.iter().enumerate().filter(move |(at, token)| {
        match &token.token {
            Token::LParen => around.push(std::mem::take(&mut count)),
            Token::RParen => count = around.pop().unwrap_or(count),
            Token::Comma | Token::SemiColon => count = 0,
            Token::Word(word) if word.keyword == Keyword::WHEN && count < BRANCHES_MAX => {
                count += 1;
                let neighbours = tokens[..*at]
                    .iter()
                    .rfind(is_shown)
                    .zip(tokens[at + 1..].iter().find(is_shown));
                return !neighbours.is_some_and(|(before, after)| {
                    *before == Token::RParen && *after == Token::LParen
                });
            }
            _ => {}
        }
        true
    });
    kept.map(|(_, token)| token)
}

/// An upper bound of the height of the tree between two parentheses or brackets.
#[derive(Default)]
struct Height {
    /// They chain across commas.
    set_operations: usize,
    /// That of the highest element of the list so far.
    finished: usize,
    /// The tokens of the present element that may add a level, and its highest part in parentheses.
    links: usize,
    inner: usize,
    /// Whether commas join relations.
    is_in_from: bool,
}

impl Height {
    fn total(&self) -> usize {
        self.set_operations + self.finished.max(self.links + self.inner)
    }

    fn end_element(&mut self) {
        self.finished = self.finished.max(self.links + self.inner);
        (self.links, self.inner) = (0, 0);
    }

    /// Counts every token that is not known to leave the height alone.
    fn add(&mut self, token: &Token, previous: Keyword) {
        use Keyword as K;
        match token {
            Token::Comma if !self.is_in_from => self.end_element(),
            Token::SemiColon => {
                *self = Self { finished: self.total(), ..Self::default() };
            }
            Token::Number(..) | Token::SingleQuotedString(_) | Token::Placeholder(_) => {}
            Token::Word(word) => match word.keyword {
                K::UNION | K::INTERSECT | K::EXCEPT | K::MINUS => self.set_operations += 1,
                K::SELECT => {
                    self.is_in_from = false;
                    // Elsewhere the parser may take the word for a name within an expression.
                    if matches!(previous, K::UNION | K::INTERSECT | K::EXCEPT | K::ALL) {
                        self.end_element();
                    }
                }
                K::FROM => self.is_in_from = previous != K::DISTINCT,
                K::WHERE | K::GROUP | K::ORDER | K::HAVING | K::VALUES | K::RETURNING => {
                    self.is_in_from = false;
                }
                K::NoKeyword | K::AS | K::THEN | K::ELSE | K::END | K::TRUE | K::FALSE => {}
                _ => self.links += 1,
            },
            _ => self.links += 1,
        }
    }
}

fn check_height(tokens: &[TokenWithSpan]) -> Result<()> {
    // No token adds more than one level.
    if tokens.len() <= HEIGHT_MAX {
        return Ok(());
    }
    let (mut around, mut height) = (Vec::new(), Height::default());
    let mut previous = Keyword::NoKeyword;
    for TokenWithSpan { token, .. } in without_case_branches(tokens) {
        match token {
            Token::Whitespace(_) => continue,
            // `check` refuses more.
            Token::LParen | Token::LBracket if around.len() < DEPTH_MAX => {
                height.links += usize::from(*token == Token::LBracket);
                around.push(std::mem::take(&mut height));
            }
            Token::RParen | Token::RBracket => {
                let inner = height.total();
                height = around.pop().unwrap_or(height);
                height.inner = height.inner.max(inner);
            }
            _ => height.add(token, previous),
        }
        if height.total() > HEIGHT_MAX {
            let message = format!("statement is nested more than {HEIGHT_MAX} levels deep");
            let hint = "compute long chains of operators in several steps, or use an aggregate";
            return Err(Error::new(STATEMENT_TOO_COMPLEX, message).hint(hint));
        }
        previous = if let Token::Word(word) = token { word.keyword } else { Keyword::NoKeyword };
    }
    Ok(())
}

/// Refuses a text whose tokens would not fit into memory, before they are made.
pub(crate) fn check_room(text: &str) -> Result<()> {
    // Each rewriting holds the tokens twice. The tree takes more, but the parser can be stopped.
    const TOKEN_BYTES: usize = 2 * size_of::<TokenWithSpan>();
    if text.len() < SQL_BYTES_MAX / 16 {
        return Ok(());
    }
    let outside_strings = text.split('\'').step_by(2).flat_map(str::bytes);
    let separators = outside_strings.filter(|byte| b" \t\n(),+-".contains(byte)).count();
    values::token::check_room(separators * TOKEN_BYTES + 2 * text.len())
        .map_err(|error| error.hint("send fewer rows in one statement, or use COPY"))
}

fn check_chain(chains: &[usize]) -> Result<()> {
    if chains.last().is_none_or(|length| *length <= CHAIN_MAX) {
        return Ok(());
    }
    let message = format!("an expression has more than {CHAIN_MAX} operators");
    let hint = "use IN, = ANY(...) or a join with a table instead";
    Err(Error::new("54001", message).hint(hint))
}

fn bump(counts: &mut [usize]) {
    if let Some(count) = counts.last_mut() {
        *count += 1;
    }
}

/// Returns whether the token is one of the common operators, whose chains are slow to plan.
fn links(token: &Token) -> bool {
    match token {
        Token::Word(word) => matches!(
            word.keyword,
            Keyword::AND
                | Keyword::OR
                | Keyword::NOT
                | Keyword::UNION
                | Keyword::INTERSECT
                | Keyword::EXCEPT
                | Keyword::JOIN
                | Keyword::PIVOT
                | Keyword::UNPIVOT
                | Keyword::IS
                | Keyword::LIKE
                | Keyword::CASE
                | Keyword::WHEN
        ),
        Token::Plus
        | Token::Minus
        | Token::Mul
        | Token::Div
        | Token::Mod
        | Token::StringConcat
        | Token::DoubleColon
        | Token::Eq
        | Token::Neq
        | Token::Lt
        | Token::Gt
        | Token::LtEq
        | Token::GtEq => true,
        _ => false,
    }
}
