//! Makes vectors of documents, and queries of what people type, by the rules of a language.

use values::error::{Error, Result};
use values::text_search::{
    Join, Node, OPERATORS, Occurrence, Query, Term, Vector, check_node_count, is_space,
};

use crate::english;
use crate::tokens::{self, Kind, Token, span};

/// PostgreSQL keeps so many occurrences of a word in a document.
const OCCURRENCES_MAX: usize = 255;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Configuration {
    Simple,
    English,
}

/// A part of a query without its stop words, which still count in the distances of a phrase.
#[derive(Default)]
struct Normalized {
    node: Option<Node>,
    /// The positions that were dropped on each side. Without a node, both are its width.
    before: i64,
    after: i64,
}

impl Configuration {
    pub(crate) fn named(name: &str) -> Result<Self> {
        match name.to_lowercase().trim_start_matches("pg_catalog.").trim_matches('"') {
            "simple" => Ok(Self::Simple),
            "english" => Ok(Self::English),
            _ => Err(Error::unsupported(format!("text search configuration \"{name}\""))
                .hint("use english, or simple for any other language")),
        }
    }

    /// Returns the lexeme of a token, if it has one. A stop word only advances the position.
    pub(crate) fn lexeme(self, token: Token<'_>, position: &mut usize) -> Option<String> {
        if matches!(token.kind, Kind::Blank | Kind::Tag | Kind::Markup) {
            return None;
        }
        *position += 1;
        let lower: String = token.text.chars().filter_map(|c| c.to_lowercase().next()).collect();
        let is_stemmed = self == Self::English
            && matches!(token.kind, Kind::Word | Kind::Hyphenated)
            && !lower.contains(|c: char| c.is_ascii_digit());
        if is_stemmed { english::stem(&lower) } else { Some(lower) }
    }

    /// Returns the vector of some strings. No phrase reaches from one into the next.
    pub(crate) fn vector(self, texts: &[&str]) -> Result<Vector> {
        let (mut vector, mut position) = (Vector::default(), 0);
        for text in texts {
            let mut has_lexeme = false;
            tokens::split(text, |token| {
                if let Some(lexeme) = self.lexeme(token, &mut position) {
                    vector.add(lexeme, [Occurrence::new(position, 0)]);
                    has_lexeme = true;
                }
            })?;
            position += usize::from(has_lexeme);
        }
        vector.0.values_mut().for_each(|all| all.truncate(OCCURRENCES_MAX));
        Ok(vector)
    }

    /// Replaces each term of a query by its lexemes, with an operator between them.
    pub(crate) fn query(self, written: Option<Node>, between: Join) -> Result<Query> {
        let root = written.map(|root| self.normalize(root, between, &mut 0)).transpose()?;
        Ok(Query(root.and_then(|root| root.node)))
    }

    fn normalize(self, node: Node, between: Join, count: &mut usize) -> Result<Normalized> {
        match node {
            Node::Term(term) => Ok(Normalized {
                node: self.lexemes(&term, between, count)?,
                ..Normalized::default()
            }),
            Node::Not(inner) => {
                let inner = self.normalize(*inner, between, count)?;
                Ok(Normalized { node: inner.node.map(|node| Node::Not(node.into())), ..inner })
            }
            Node::Pair(left, join, right) => {
                let left = self.normalize(*left, between, count)?;
                left.joined(join, self.normalize(*right, between, count)?)
            }
        }
    }

    fn lexemes(self, term: &Term, between: Join, count: &mut usize) -> Result<Option<Node>> {
        let (mut found, mut position) = (Vec::new(), 0);
        tokens::split(&term.lexeme, |token| {
            found.extend(self.lexeme(token, &mut position).map(|lexeme| (lexeme, position as i64)));
        })?;
        *count += found.len();
        check_node_count(*count)?;
        let (mut all, mut last) = (None, 0);
        for (lexeme, position) in found {
            let join = if between == Join::And { between } else { Join::phrase(position - last)? };
            (all, last) = (join.of(all, Some(Node::Term(Term { lexeme, ..*term }))), position);
        }
        Ok(all)
    }
}

impl Normalized {
    fn joined(self, join: Join, right: Self) -> Result<Self> {
        let Join::Phrase(distance) = join else {
            return Ok(match (self.node.is_some(), right.node.is_some()) {
                (true, true) => Self { node: join.of(self.node, right.node), ..Self::default() },
                _ => std::cmp::max_by_key(self, right, |own| (own.node.is_some(), own.before)),
            });
        };
        let gap = self.after + i64::from(distance) + right.before;
        Ok(Self {
            before: if self.node.is_some() { self.before } else { gap },
            after: if right.node.is_some() { right.after } else { gap },
            node: Join::phrase(gap)?.of(self.node, right.node),
        })
    }
}

pub(crate) fn term(text: &str) -> Node {
    Node::Term(Term { lexeme: text.to_owned(), ..Term::default() })
}

/// Reads the input of a search box: `"a phrase" or word -unwanted`.
pub(crate) fn web_search(mut rest: &str) -> Result<Option<Node>> {
    let is_between = |c: char| is_space(c) || OPERATORS.contains(&c);
    let (mut any, mut all, mut count) = (None, None, 0);
    loop {
        let lead = span(rest, |c| is_between(c) || c == '-');
        let negations = rest[..lead].matches('-').count();
        rest = &rest[lead..];
        let (text, after) = match rest.chars().next() {
            None => return Ok(Join::Or.of(any, all)),
            Some('"') => rest[1..].split_once('"').unwrap_or((&rest[1..], "")),
            Some(first) => {
                let tail = &rest[first.len_utf8()..];
                rest.split_at(
                    first.len_utf8() + span(tail, |c| !is_between(c) && !"\":".contains(c)),
                )
            }
        };
        count += 1 + negations;
        check_node_count(count)?;
        let operand = (0..negations).fold(term(text), |inner, _| Node::Not(inner.into()));
        all = Join::And.of(all, Some(operand));
        rest = after.trim_start_matches(is_between);
        let (word, after) = rest.split_at(span(rest, |c| c.is_alphanumeric() || "-_".contains(c)));
        if word.eq_ignore_ascii_case("or") && after.chars().skip(1).any(|c| !is_space(c)) {
            (any, rest) = (Join::Or.of(any, all.take()), after);
        }
    }
}
