//! Reads the text of a template, by recursive descent.

use super::syntax::{
    Action, Arm, Call, Expression, LABELS_SLOT, Node, PREDEFINED, Range, Template, Uses, VALUE_SLOT,
};
use super::value::Value;
use super::{Fallible, check_length, constants, functions};
use crate::Error;

/// How deep blocks and parentheses may be nested, together.
const DEPTH_MAX: usize = 32;
/// What a trim marker removes.
const BLANKS: [char; 4] = [' ', '\t', '\r', '\n'];

struct Parser<'a> {
    rest: &'a str,
    /// The visible variables and their slots, the innermost last.
    scope: Vec<(&'a str, usize)>,
    slot_count: usize,
    depth: usize,
    loop_depth: usize,
    uses: Uses<'a>,
}

/// What ends a list of nodes. The parser then stands behind the keyword.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ending {
    Text,
    Else,
    End,
}

impl<'a> Template<'a> {
    pub(crate) fn parse(text: &'a str) -> Result<Self, Error> {
        check_length(text.len()).map_err(|it| Error::Invalid(format!("invalid template: {it}")))?;
        let mut parser = Parser {
            rest: text,
            scope: PREDEFINED.into_iter().zip(0..).collect(),
            slot_count: PREDEFINED.len(),
            depth: 0,
            loop_depth: 0,
            uses: Uses::default(),
        };
        let problem = match parser.nodes() {
            Ok((nodes, Ending::Text)) => {
                return Ok(Self { nodes, slot_count: parser.slot_count, uses: parser.uses });
            }
            Ok((_, Ending::Else)) => "unexpected {{ else }}".to_owned(),
            Ok((_, Ending::End)) => "unexpected {{ end }}".to_owned(),
            Err(problem) => problem,
        };
        Err(Error::Invalid(format!("invalid template \"{text:.200}\": {problem}")))
    }
}

impl<'a> Parser<'a> {
    fn nodes(&mut self) -> Fallible<(Vec<Node<'a>>, Ending)> {
        let mut nodes = Vec::new();
        while let Some((before, after)) = self.rest.split_once("{{") {
            let marked = after.strip_prefix('-').filter(|it| it.starts_with(BLANKS));
            nodes.push(Node::Text(marked.map_or(before, |_| before.trim_end_matches(BLANKS))));
            self.rest = marked.unwrap_or(after);
            if marked.is_none()
                && let Some(expression) = self.placeholder()
            {
                nodes.push(Node::Action(Action { slots: Vec::new(), expression }));
                continue;
            }
            if self.eat("/*") {
                self.rest = self.rest.split_once("*/").ok_or("unclosed comment")?.1;
                self.close()?;
            } else if self.eat_word("else") {
                return Ok((nodes, Ending::Else));
            } else if self.eat_word("end") {
                return self.close().map(|()| (nodes, Ending::End));
            } else {
                nodes.push(self.node()?);
            }
        }
        nodes.push(Node::Text(std::mem::take(&mut self.rest)));
        Ok((nodes, Ending::Text))
    }

    /// Reads an action that is only `$value` or a label. Unlike in Go, the name of that label may
    /// have dots and other signs, as those of columns and of OTLP's attributes do.
    fn placeholder(&mut self) -> Option<Expression<'a>> {
        let (action, after) = self.rest.split_once("}}")?;
        let action = action.trim();
        let is_name = |name: &&str| {
            !name.is_empty() && !name.contains(|it: char| it.is_whitespace() || it == '|')
        };
        let expression = match action.strip_prefix("$labels.").filter(is_name) {
            Some(name) => {
                let labels = self.variable("$labels").ok()?;
                self.fields(labels, vec![name])
            }
            None if action == "$value" => self.variable(action).ok()?,
            None => return None,
        };
        self.rest = after;
        Some(expression)
    }

    fn node(&mut self) -> Fallible<Node<'a>> {
        let word = self.next_word();
        let node = match word {
            "if" | "with" => return self.nested(Self::choice),
            "range" => return self.nested(Self::range),
            "define" | "template" | "block" => return Err(format!("\"{word}\" is not supported")),
            "break" | "continue" if self.loop_depth == 0 => {
                return Err(format!("\"{word}\" outside of a range"));
            }
            _ if self.eat_word("break") => Node::Break,
            _ if self.eat_word("continue") => Node::Continue,
            _ => Node::Action(self.action(1)?),
        };
        self.close().map(|()| node)
    }

    /// Reads something one level deeper. Its variables end with it.
    fn nested<T>(&mut self, read: fn(&mut Self) -> Fallible<T>) -> Fallible<T> {
        if self.depth == DEPTH_MAX {
            return Err(format!("it is nested more than {DEPTH_MAX} levels deep"));
        }
        let visible_count = self.scope.len();
        self.depth += 1;
        let found = read(self)?;
        self.depth -= 1;
        self.scope.truncate(visible_count);
        Ok(found)
    }

    fn choice(&mut self) -> Fallible<Node<'a>> {
        let (mut arms, mut ending) = (Vec::new(), Ending::Else);
        while ending == Ending::Else {
            let is_with = self.eat_word("with");
            if !is_with && !self.eat_word("if") {
                break;
            }
            let condition = self.action(1)?;
            self.close()?;
            let (body, next) = self.nodes()?;
            arms.push(Arm { is_with, condition, body });
            ending = next;
        }
        Ok(Node::Choice(arms, self.otherwise(ending)?))
    }

    fn range(&mut self) -> Fallible<Node<'a>> {
        self.eat_word("range");
        let over = self.action(2)?;
        self.close()?;
        let rest_bytes = self.rest.len();
        self.loop_depth += 1;
        let (body, ending) = self.nodes()?;
        self.loop_depth -= 1;
        let body_bytes = rest_bytes - self.rest.len();
        let otherwise = self.otherwise(ending)?;
        Ok(Node::Range(Box::new(Range { over, body, body_bytes, otherwise })))
    }

    /// Reads the part after `else`, if the block has one.
    fn otherwise(&mut self, ending: Ending) -> Fallible<Vec<Node<'a>>> {
        let (nodes, ending) = match ending {
            Ending::Else => self.close().and_then(|()| self.nodes())?,
            _ => (Vec::new(), ending),
        };
        if ending == Ending::End { Ok(nodes) } else { Err("{{ end }} is missing".to_owned()) }
    }

    /// Reads a pipeline, which may begin with `$a :=`, `$a =` or `$a, $b :=`.
    fn action(&mut self, variables_max: usize) -> Fallible<Action<'a>> {
        let (start, mut names) = (self.rest, Vec::new());
        while names.len() < variables_max && (names.is_empty() || self.eat(",")) {
            let Some(name) = self.variable_name() else { break };
            names.push(name);
        }
        let is_declared = !names.is_empty() && self.eat(":=");
        if !is_declared && (names.is_empty() || !self.eat("=")) {
            self.rest = start;
            names.clear();
        }
        let expression = self.pipeline()?;
        let mut slots = Vec::new();
        for name in names {
            if is_declared {
                self.scope.push((name, self.slot_count));
                self.slot_count += 1;
            }
            slots.push(self.slot(name)?);
        }
        Ok(Action { slots, expression })
    }

    fn pipeline(&mut self) -> Fallible<Expression<'a>> {
        let first =
            if self.sees_function() { Expression::Call(self.call()?) } else { self.operand()? };
        let mut calls = Vec::new();
        while self.eat("|") {
            if !self.sees_function() {
                return Err(self.expected("a function"));
            }
            calls.push(self.call()?);
        }
        Ok(if calls.is_empty() { first } else { Expression::Pipeline(Box::new(first), calls) })
    }

    fn call(&mut self) -> Fallible<Call<'a>> {
        let mut call = self.function()?;
        while !["|", ")", "}}", "-}}"].iter().any(|end| self.rest.trim_start().starts_with(end)) {
            call.arguments.push(self.operand()?);
        }
        Ok(call)
    }

    /// Reads the name of a function, as a call without arguments.
    fn function(&mut self) -> Fallible<Call<'a>> {
        let function = self.next_word();
        if !functions::NAMES.contains(&function) {
            return Err(format!("the function \"{function}\" is not supported"));
        }
        self.eat(function);
        self.uses.has_query |= function == "query";
        Ok(Call { function, arguments: Vec::new() })
    }

    fn operand(&mut self) -> Fallible<Expression<'a>> {
        self.rest = self.rest.trim_start();
        let subject = if let Some(name) = self.variable_name() {
            self.variable(name)?
        } else if self.eat("(") {
            let inner = self.nested(Self::pipeline)?;
            if !self.eat(")") {
                return Err(self.expected("\")\""));
            }
            inner
        } else if let Some((value, rest)) = constants::read(self.rest)? {
            self.rest = rest;
            return Ok(Expression::Constant(value));
        } else if self.sees_function() {
            Expression::Call(self.function()?)
        } else if self.eat_word("true") {
            Expression::Constant(Value::Bool(true))
        } else if self.eat_word("false") {
            Expression::Constant(Value::Bool(false))
        } else if self.next_field().is_some() || self.eat(".") {
            Expression::Dot
        } else {
            return Err(self.expected("a value"));
        };
        let mut names = Vec::new();
        while let Some(name) = self.next_field() {
            self.rest = &self.rest[1 + name.len()..];
            names.push(name);
        }
        Ok(if names.is_empty() { subject } else { self.fields(subject, names) })
    }

    fn fields(&mut self, subject: Expression<'a>, names: Vec<&'a str>) -> Expression<'a> {
        match subject {
            Expression::Variable(LABELS_SLOT) => self.uses.labels.extend(names.first().copied()),
            _ => self.uses.has_value |= names.first() == Some(&"Value"),
        }
        Expression::Fields(Box::new(subject), names)
    }

    fn variable(&mut self, name: &str) -> Fallible<Expression<'a>> {
        let slot = self.slot(name)?;
        self.uses.has_value |= slot == VALUE_SLOT;
        Ok(Expression::Variable(slot))
    }

    fn slot(&self, name: &str) -> Fallible<usize> {
        let found = self.scope.iter().rev().find(|(known, _)| *known == name);
        found.map(|(_, slot)| *slot).ok_or_else(|| format!("undefined variable \"{name}\""))
    }

    fn variable_name(&mut self) -> Option<&'a str> {
        let start = self.rest.trim_start();
        let (name, rest) = start.split_at(1 + word_at(start.strip_prefix('$')?).len());
        self.rest = rest;
        Some(name)
    }

    /// Reads the end of an action.
    fn close(&mut self) -> Fallible<()> {
        if self.eat("-}}") {
            self.rest = self.rest.trim_start_matches(BLANKS);
        } else if !self.eat("}}") {
            return Err(self.expected("}}"));
        }
        Ok(())
    }

    fn next_word(&self) -> &'a str {
        word_at(self.rest.trim_start())
    }

    fn next_field(&self) -> Option<&'a str> {
        self.rest.strip_prefix('.').map(word_at).filter(|name| !name.is_empty())
    }

    fn sees_function(&self) -> bool {
        let word = self.next_word();
        word.starts_with(char::is_alphabetic) && word != "true" && word != "false"
    }

    fn eat(&mut self, sign: &str) -> bool {
        let after = self.rest.trim_start().strip_prefix(sign);
        self.rest = after.unwrap_or(self.rest);
        after.is_some()
    }

    fn eat_word(&mut self, word: &str) -> bool {
        self.next_word() == word && self.eat(word)
    }

    fn expected(&self, what: &str) -> String {
        match self.rest.trim_start() {
            "" => format!("expected {what} at the end"),
            rest => format!("expected {what} at \"{rest:.20}\""),
        }
    }
}

/// Returns the letters, digits and underscores with which a text begins.
fn word_at(text: &str) -> &str {
    &text[..text.find(|it: char| !it.is_alphanumeric() && it != '_').unwrap_or(text.len())]
}
