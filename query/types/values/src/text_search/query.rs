//! `tsquery`: lexemes joined by `&`, `|`, `!` and `<->`.

use std::fmt;

use model::sqlstate::{INVALID_PARAMETER_VALUE, STATEMENT_TOO_COMPLEX};

use super::{Scanner, WEIGHTS, check_lexeme, quoted, take_bytes, take_lexeme};
use crate::error::{Error, Result};

/// The characters that end a lexeme without quotes.
pub const OPERATORS: [char; 6] = ['!', '&', '|', '(', ')', '<'];
/// The most lexemes and operators of a query: it is read and matched by recursion.
const NODES_MAX: usize = 2_000;
const DISTANCE_MAX: u16 = 1 << 14;
/// How tightly `!` binds, beside [`Join::binding`].
const NOT_BINDING: u8 = 3;

/// A query. One without lexemes matches nothing.
#[derive(Debug)]
pub struct Query(pub Option<Node>);

/// A part of a query.
#[derive(Debug)]
pub enum Node {
    /// A lexeme.
    Term(Term),
    /// `!`.
    Not(Box<Node>),
    /// An operator between two parts.
    Pair(Box<Node>, Join, Box<Node>),
}

/// An operator between two parts of a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Join {
    /// `|`.
    Or,
    /// `&`.
    And,
    /// `<2>`: the right part follows so many words later.
    Phrase(u16),
}

/// A lexeme that a query looks for.
#[derive(Debug, Default)]
pub struct Term {
    /// The lexeme, or its start.
    pub lexeme: String,
    /// A bit for each weight that counts; 0 admits all.
    pub weights: u8,
    /// Whether it is written with `:*`.
    pub is_prefix: bool,
}

/// Refuses a query of too many lexemes and operators.
pub fn check_node_count(count: usize) -> Result<()> {
    if count > NODES_MAX {
        let message = format!("a tsquery has more than {NODES_MAX} lexemes and operators");
        return Err(Error::new(STATEMENT_TOO_COMPLEX, message));
    }
    Ok(())
}

impl Term {
    /// Returns whether it stands for a lexeme.
    pub fn names(&self, lexeme: &str) -> bool {
        if self.is_prefix { lexeme.starts_with(&self.lexeme) } else { lexeme == self.lexeme }
    }

    /// Returns whether an occurrence of a weight counts.
    pub fn admits(&self, weight: u8) -> bool {
        self.weights == 0 || self.weights & (1 << weight) != 0
    }
}

impl Join {
    /// Makes the operator of a phrase, if its distance is in range.
    pub fn phrase(distance: i64) -> Result<Self> {
        let distance = u16::try_from(distance).ok().filter(|own| *own <= DISTANCE_MAX);
        distance.map(Self::Phrase).ok_or_else(|| {
            let message = format!("distance in phrase operator must be from 0 to {DISTANCE_MAX}");
            Error::new(INVALID_PARAMETER_VALUE, message)
        })
    }

    /// Joins two parts, or returns the one that is there.
    pub fn of(self, left: Option<Node>, right: Option<Node>) -> Option<Node> {
        match (left, right) {
            (Some(left), Some(right)) => Some(Node::Pair(left.into(), self, right.into())),
            (left, right) => left.or(right),
        }
    }

    fn binding(self) -> u8 {
        match self {
            Self::Or => 0,
            Self::And => 1,
            Self::Phrase(_) => 2,
        }
    }
}

impl Query {
    /// Reads `fat & !(cat:A | rat:*)`.
    pub fn parse(text: &str) -> Result<Self> {
        let mut scanner = Scanner { type_name: "tsquery", text, rest: text };
        let root = scanner.has_more().then(|| scanner.node(0, 0, &mut 0)).transpose()?;
        if scanner.has_more() { Err(scanner.invalid()) } else { Ok(Self(root)) }
    }

    /// Returns its parts as the binary form lists them: an operator, its right part, its left part.
    pub fn nodes(&self) -> impl Iterator<Item = &Node> {
        let mut pending = Vec::from_iter(&self.0);
        std::iter::from_fn(move || {
            let node = pending.pop()?;
            match node {
                Node::Term(_) => {}
                Node::Not(inner) => pending.push(inner),
                Node::Pair(left, _, right) => pending.extend([&**left, &**right]),
            }
            Some(node)
        })
    }

    /// Returns its terms, in the order of [`Self::nodes`].
    pub fn terms(&self) -> impl Iterator<Item = &Term> {
        self.nodes().filter_map(|node| if let Node::Term(term) = node { Some(term) } else { None })
    }

    /// Returns its string.
    ///
    /// # Errors
    /// 54000 and 54001 if it is too large.
    pub fn stored(&self) -> Result<String> {
        check_node_count(self.nodes().count())?;
        self.terms().try_for_each(|term| check_lexeme(&term.lexeme))?;
        Ok(self.0.as_ref().map(Node::to_string).unwrap_or_default())
    }

    pub(crate) fn to_binary(&self) -> Vec<u8> {
        let mut bytes = (self.nodes().count() as u32).to_be_bytes().to_vec();
        for node in self.nodes() {
            match node {
                Node::Term(term) => {
                    bytes.extend([1, term.weights, term.is_prefix.into()]);
                    bytes.extend(term.lexeme.bytes().chain([0]));
                }
                Node::Not(_) => bytes.extend([2, 1]),
                Node::Pair(_, Join::And, _) => bytes.extend([2, 2]),
                Node::Pair(_, Join::Or, _) => bytes.extend([2, 3]),
                Node::Pair(_, Join::Phrase(distance), _) => {
                    bytes.extend([[2, 4], distance.to_be_bytes()].concat())
                }
            }
        }
        bytes
    }

    pub(crate) fn from_binary(mut rest: &[u8]) -> Option<Self> {
        let mut count = u32::from_be_bytes(take_bytes(&mut rest)?) as usize;
        check_node_count(count).ok()?;
        let root = if count == 0 { None } else { Some(take_node(&mut rest, &mut count)?) };
        (count == 0 && rest.is_empty()).then_some(Self(root))
    }
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let operand = |f: &mut fmt::Formatter<'_>, node: &Self, binding| match node {
            Self::Pair(_, join, _) if join.binding() < binding => write!(f, "( {node} )"),
            _ => fmt::Display::fmt(node, f),
        };
        match self {
            Self::Term(term) => {
                let weights = (0..4).rev().filter(|at| term.weights & (1 << at) != 0);
                let star = term.is_prefix.then_some('*').into_iter();
                let marks: String = star.chain(weights.map(|at: usize| WEIGHTS[at])).collect();
                let colon = if marks.is_empty() { "" } else { ":" };
                write!(f, "{}{colon}{marks}", quoted(&term.lexeme))
            }
            Self::Not(inner) => f.write_str("!").and_then(|()| operand(f, inner, NOT_BINDING)),
            Self::Pair(left, join, right) => {
                operand(f, left, join.binding())?;
                match join {
                    Join::Or => f.write_str(" | ")?,
                    Join::And => f.write_str(" & ")?,
                    Join::Phrase(1) => f.write_str(" <-> ")?,
                    Join::Phrase(distance) => write!(f, " <{distance}> ")?,
                }
                operand(f, right, join.binding() + u8::from(matches!(join, Join::Phrase(_))))
            }
        }
    }
}

impl Scanner<'_> {
    /// Reads operands as long as their operators have at least some binding.
    fn node(&mut self, binding: u8, depth: usize, count: &mut usize) -> Result<Node> {
        check_node_count(depth.max(*count))?;
        let mut left = if self.has_more() && self.take('(') {
            let inner = self.node(0, depth + 1, count)?;
            self.take(')').then_some(inner).ok_or_else(|| self.invalid())?
        } else {
            *count += 1;
            match self.take('!') {
                true => Node::Not(self.node(NOT_BINDING, depth, count)?.into()),
                false => Node::Term(self.term()?),
            }
        };
        while self.has_more() {
            let before = self.rest;
            let Some(join) = self.join()?.filter(|join| join.binding() >= binding) else {
                self.rest = before;
                break;
            };
            *count += 1;
            let right = self.node(join.binding() + 1, depth, count)?;
            left = Node::Pair(left.into(), join, right.into());
        }
        Ok(left)
    }

    fn join(&mut self) -> Result<Option<Join>> {
        Ok(match self.next_if(|_| true) {
            Some('|') => Some(Join::Or),
            Some('&') => Some(Join::And),
            Some('<') => {
                let join = Join::phrase(if self.take('-') { 1 } else { self.number()?.into() })?;
                self.take('>').then_some(join)
            }
            _ => None,
        })
    }

    fn term(&mut self) -> Result<Term> {
        if self.take(':') {
            return Err(self.invalid());
        }
        let mut term = Term { lexeme: self.lexeme(&OPERATORS)?, ..Term::default() };
        if !self.take(':') {
            return Ok(term);
        }
        loop {
            match self.weight() {
                Some(weight) => term.weights |= 1 << weight,
                None if self.take('*') => term.is_prefix = true,
                None => return Ok(term),
            }
        }
    }
}

/// Takes a part of a binary form that has `count` nodes left.
fn take_node(rest: &mut &[u8], count: &mut usize) -> Option<Node> {
    *count = count.checked_sub(1)?;
    let join = match take_bytes(rest)? {
        [1, weights @ ..16] => {
            let is_prefix = take_bytes(rest)? != [0];
            return Some(Node::Term(Term { lexeme: take_lexeme(rest)?, weights, is_prefix }));
        }
        [2, 1] => return Some(Node::Not(take_node(rest, count)?.into())),
        [2, 2] => Join::And,
        [2, 3] => Join::Or,
        [2, 4] => Join::phrase(u16::from_be_bytes(take_bytes(rest)?).into()).ok()?,
        _ => return None,
    };
    let right = take_node(rest, count)?;
    Some(Node::Pair(take_node(rest, count)?.into(), join, right.into()))
}
