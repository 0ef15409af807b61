//! A regular expression as a tree. The library still decides which characters a class or an escape means.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::rc::Rc;

use regex::Regex;

use super::widths::{descending, divides_alike};
use super::{Options, Reader, compiled, escaped, invalid};
use crate::error::Result;

/// The most atoms of a pattern, and how deep its groups nest: it is read and matched by recursion.
const ATOMS_MAX: usize = 1_000;
const DEPTH_MAX: usize = 50;
/// The greatest bound of a quantifier, as in PostgreSQL.
const COUNT_MAX: usize = 255;

pub(super) enum Node {
    Character(Rc<Class>),
    Edge(Edge),
    Look {
        is_ahead: bool,
        is_negated: bool,
        inner: Box<Node>,
    },
    Group(usize, Rc<Node>),
    /// With the expression of its group.
    BackReference(usize, Rc<Node>),
    Sequence(Vec<Node>),
    Alternatives(Vec<Node>),
    Repeat(Box<Node>, Counts),
}

#[derive(Clone, Copy)]
pub(super) enum Edge {
    TextStart,
    TextEnd,
    LineStart,
    LineEnd,
    WordStart,
    WordEnd,
    Word,
    NoWord,
}

#[derive(Clone, Copy)]
pub(super) struct Counts {
    pub(super) min: usize,
    pub(super) max: usize,
    /// `None` for `{n}`, which has the preference of its atom.
    pub(super) is_lazy: Option<bool>,
}

pub(super) struct Class {
    ascii: [bool; 128],
    others: Regex,
    /// Its only character, if it is a plain one of ASCII.
    pub(super) only: Option<char>,
}

pub(super) struct Tree {
    pub(super) root: Node,
    pub(super) group_count: usize,
    pub(super) ignores_case: bool,
    /// Whether the library, which takes the first way that matches, may find another match than PostgreSQL.
    pub(super) is_ambiguous: bool,
    /// Whether the library has the right groups wherever it finds the longest match.
    pub(super) divides_alike: bool,
}

impl Class {
    pub(super) fn contains(&self, c: char) -> bool {
        self.ascii
            .get(c as usize)
            .copied()
            .unwrap_or_else(|| self.others.is_match(c.encode_utf8(&mut [0; 4])))
    }
}

impl Node {
    /// Returns whether it prefers its shortest match; `None` if it has no preference.
    pub(super) fn is_lazy(&self) -> Option<bool> {
        match self {
            Self::Group(_, inner) => inner.is_lazy(),
            Self::Sequence(parts) => parts.iter().find_map(Self::is_lazy),
            Self::Alternatives(_) => Some(false),
            Self::Repeat(inner, counts) => counts.is_lazy.or_else(|| inner.is_lazy()),
            _ => None,
        }
    }

    pub(super) fn any(&self, test: &mut impl FnMut(&Self) -> bool) -> bool {
        test(self)
            || match self {
                Self::Group(_, inner) => inner.any(test),
                Self::Sequence(parts) | Self::Alternatives(parts) => {
                    parts.iter().any(|part| part.any(test))
                }
                Self::Repeat(inner, _) => inner.any(test),
                _ => false,
            }
    }
}

impl Tree {
    pub(super) fn parse(pattern: &str, options: &Options) -> Result<Self> {
        let mut parser = Parser {
            reader: Reader::new(pattern, options),
            options,
            groups: Vec::new(),
            classes: HashMap::new(),
            atom_count: 0,
            is_in_look: false,
        };
        let root = parser.alternatives(0)?;
        if parser.reader.rest.peek().is_some() {
            return Err(invalid("parentheses () not balanced"));
        }
        let has_repeat = |is_lazy| {
            root.any(&mut |node| matches!(node, Node::Repeat(_, counts) if counts.is_lazy == Some(is_lazy)))
        };
        let is_ambiguous = (has_repeat(true) && has_repeat(false))
            || root.any(&mut |node| match node {
                Node::Repeat(inner, _) => !matches!(**inner, Node::Character(_)),
                other => matches!(other, Node::Alternatives(_)),
            });
        Ok(Self {
            // The translation takes `{2}?` for lazy, and counts the blanks of words.
            divides_alike: !options.is_expanded && !pattern.contains("}?") && divides_alike(&root),
            root,
            group_count: parser.groups.len(),
            ignores_case: options.ignores_case,
            is_ambiguous,
        })
    }
}

/// Makes one part of each run of parts that have no groups and agree in their preference.
/// PostgreSQL chooses the length of such a run as a whole. That of the last one is no choice.
fn in_runs(parts: Vec<Node>) -> Vec<Node> {
    let (mut all, mut run, mut preference) = (Vec::new(), Vec::new(), None);
    for part in parts {
        let ends_run = part.any(&mut |node| {
            matches!(node, Node::Group(..) | Node::BackReference(..))
                || node.is_lazy().is_some_and(|own| *preference.get_or_insert(own) != own)
        });
        if !ends_run {
            run.push(part);
            continue;
        }
        if !run.is_empty() {
            all.push(Node::Sequence(std::mem::take(&mut run)));
        }
        all.push(part);
        preference = None;
    }
    all.append(&mut run);
    all
}

struct Parser<'a> {
    reader: Reader<'a>,
    options: &'a Options,
    /// `None` for a group that is still open.
    groups: Vec<Option<Rc<Node>>>,
    classes: HashMap<String, Rc<Class>>,
    atom_count: usize,
    is_in_look: bool,
}

impl Parser<'_> {
    fn takes(&mut self, c: char) -> bool {
        self.reader.rest.next_if_eq(&c).is_some()
    }

    fn number(&mut self) -> Option<usize> {
        let digits = std::iter::from_fn(|| self.reader.rest.next_if(char::is_ascii_digit));
        digits
            .map(|digit| digit as usize - '0' as usize)
            .reduce(|all, digit| all.saturating_mul(10).saturating_add(digit))
    }

    fn skip_comments(&mut self) {
        let rest = &mut self.reader.rest;
        while let Some(first) =
            rest.next_if(|c| self.options.is_expanded && (c.is_whitespace() || *c == '#'))
        {
            while rest.next_if(|c| first == '#' && *c != '\n').is_some() {}
        }
    }

    fn alternatives(&mut self, depth: usize) -> Result<Node> {
        let are_words = self.reader.words_ahead().is_some();
        let mut branches = vec![self.sequence(depth)?];
        while self.takes('|') {
            branches.push(self.sequence(depth)?);
        }
        if are_words {
            // The library gets them in this order.
            branches.sort_by_key(|word| Reverse(descending(word).map(|widths| widths.min)));
        }
        Ok(if branches.len() == 1 { branches.remove(0) } else { Node::Alternatives(branches) })
    }

    fn sequence(&mut self, depth: usize) -> Result<Node> {
        let mut parts = Vec::new();
        loop {
            self.atom_count += 1;
            if self.atom_count > ATOMS_MAX || depth > DEPTH_MAX {
                return Err(invalid("regular expression is too complex"));
            }
            self.skip_comments();
            let Some(first) = self.reader.rest.next_if(|c| !matches!(c, '|' | ')')) else {
                return Ok(Node::Sequence(in_runs(parts)));
            };
            let atom = self.atom(first, depth)?;
            self.skip_comments();
            parts.push(match self.counts()? {
                Some(_) if matches!(atom, Node::Edge(_) | Node::Look { .. }) => {
                    return Err(invalid("quantifier operand invalid"));
                }
                Some(counts) => Node::Repeat(Box::new(atom), counts),
                None => atom,
            });
        }
    }

    fn counts(&mut self) -> Result<Option<Counts>> {
        let has_digit = self.reader.rest.clone().nth(1).is_some_and(|c| c.is_ascii_digit());
        let (min, max) =
            match self.reader.rest.next_if(|c| "*+?".contains(*c) || (*c == '{' && has_digit)) {
                None => return Ok(None),
                Some('*') => (0, Some(usize::MAX)),
                Some('+') => (1, Some(usize::MAX)),
                Some('?') => (0, Some(1)),
                Some(_) => {
                    let min = self.number().unwrap_or(0);
                    let max = self.takes(',').then(|| self.number());
                    if !self.takes('}')
                        || !(min..=COUNT_MAX).contains(&max.flatten().unwrap_or(min))
                    {
                        return Err(invalid("invalid repetition count(s)"));
                    }
                    (min, max.map(|max| max.unwrap_or(usize::MAX)))
                }
            };
        let is_lazy = self.takes('?');
        Ok(Some(Counts { min, max: max.unwrap_or(min), is_lazy: max.map(|_| is_lazy) }))
    }

    fn atom(&mut self, first: char, depth: usize) -> Result<Node> {
        match first {
            '(' => return self.group(depth + 1),
            '*' | '+' | '?' => return Err(invalid("quantifier operand invalid")),
            '\\' if matches!(self.reader.rest.peek(), Some('1'..='9')) => {
                let number = self.number().unwrap_or(1);
                let group =
                    self.groups.get(number - 1).cloned().flatten().filter(|_| !self.is_in_look);
                return Ok(Node::BackReference(
                    number,
                    group.ok_or_else(|| invalid("invalid backreference number"))?,
                ));
            }
            '\\' => self.reader.escape()?,
            '[' => self.reader.class(),
            '.' | '^' | '$' => self.reader.made.push(first),
            other => self.reader.made = escaped(&other.to_string()),
        }
        Ok(Node::Edge(match std::mem::take(&mut self.reader.made).as_str() {
            "^" if self.options.has_lines => Edge::LineStart,
            "$" if self.options.has_lines => Edge::LineEnd,
            "^" | r"\A" => Edge::TextStart,
            "$" | r"\z" => Edge::TextEnd,
            r"\b{start}" | "[[:<:]]" => Edge::WordStart,
            r"\b{end}" | "[[:>:]]" => Edge::WordEnd,
            r"\b" => Edge::Word,
            r"\B" => Edge::NoWord,
            "." if !self.options.dot_stops => return self.character("(?s)."),
            class => return self.character(class),
        }))
    }

    fn character(&mut self, class: &str) -> Result<Node> {
        if !self.classes.contains_key(class) {
            let others = compiled(&format!(
                "{}{class}",
                if self.options.ignores_case { "(?i)" } else { "" }
            ))?;
            let ascii = std::array::from_fn(|code| {
                others.is_match(char::from(code as u8).encode_utf8(&mut [0; 4]))
            });
            let only = match *class.as_bytes() {
                [one] if one != b'.' => Some(char::from(one)),
                [b'\\', one] if one.is_ascii_punctuation() => Some(char::from(one)),
                _ => None,
            };
            let only = only.filter(|one| !(self.options.ignores_case && one.is_alphabetic()));
            self.classes.insert(class.to_owned(), Rc::new(Class { ascii, others, only }));
        }
        Ok(Node::Character(Rc::clone(&self.classes[class])))
    }

    fn group(&mut self, depth: usize) -> Result<Node> {
        let is_special = self.takes('?');
        let node = if is_special && !self.takes(':') {
            let (is_ahead, is_negated) = (!self.takes('<'), self.takes('!'));
            if !is_negated && !self.takes('=') {
                return Err(invalid("quantifier operand invalid"));
            }
            let was_in_look = std::mem::replace(&mut self.is_in_look, true);
            let inner = Box::new(self.alternatives(depth)?);
            self.is_in_look = was_in_look;
            Node::Look { is_ahead, is_negated, inner }
        } else if is_special || self.is_in_look {
            self.alternatives(depth)?
        } else {
            self.groups.push(None);
            let (number, inner) = (self.groups.len(), Rc::new(self.alternatives(depth)?));
            self.groups[number - 1] = Some(Rc::clone(&inner));
            Node::Group(number, inner)
        };
        if self.takes(')') { Ok(node) } else { Err(invalid("parentheses () not balanced")) }
    }
}
