//! Selectors, lists of labels, and what may follow an operand: a range, a subquery, `offset` and `@`.

use crate::error::Result;
use crate::labels::{NAME, quoted};
use crate::matcher::{Matcher, Test};
use crate::parse::Parser;
use crate::steps::TIME_MS_MAX;
use crate::syntax::{At, Expr, Node, Selector, Shift, Subquery};

/// The most selectors and the most matchers of a query.
const SELECTORS_MAX: usize = 1_000;
const MATCHERS_MAX: usize = 5_000;
/// Compiled regular expressions of a query: each may take megabytes.
const REGEXES_MAX: usize = 256;

impl Parser<'_> {
    /// Parses the matchers in braces, if any, after an optional name.
    pub(super) fn selector(&mut self, name: Option<&str>, start: usize) -> Result<Node> {
        let mut matchers = Vec::from_iter(name.map(|name| Matcher::equal(NAME, name)));
        if self.cursor.eat("{") {
            while !self.cursor.eat("}") {
                matchers.push(self.matcher()?);
                if !self.cursor.eat(",") && !self.cursor.sees("}") {
                    return Err(self
                        .cursor
                        .unexpected(" in label matching, expected \",\" or \"}\""));
                }
            }
        }
        let second_name = matchers.iter().skip(1).find(|matcher| matcher.name == NAME);
        let problem = if let Some((name, second)) = name.zip(second_name) {
            let (name, second) = (quoted(name), quoted(&second.written));
            format!("metric name must not be set twice: {name} or {second}")
        } else if matchers.iter().all(|matcher| matcher.matches("")) {
            "vector selector must contain at least one non-empty matcher".to_owned()
        } else if self.selectors == SELECTORS_MAX {
            format!("the query has more than {SELECTORS_MAX} selectors")
        } else {
            let (index, is_named, shift) = (self.selectors, name.is_some(), Shift::default());
            self.selectors += 1;
            let selector = Selector { index, is_named, matchers, range: None, shift };
            return Ok(Node::Selector(Box::new(selector)));
        };
        Err(self.cursor.error(start, problem))
    }

    fn matcher(&mut self) -> Result<Matcher> {
        self.matchers += 1;
        if self.matchers > MATCHERS_MAX {
            let message = format!("the query has more than {MATCHERS_MAX} label matchers");
            return Err(self.cursor.error(self.cursor.at, message));
        }
        let (start, is_quoted) = (self.cursor.at, self.cursor.word().is_empty());
        let name = self.label("label matching")?;
        let Some(operator) = ["=~", "!~", "!=", "="].into_iter().find(|sign| self.cursor.eat(sign))
        else {
            if is_quoted {
                return Ok(Matcher::equal(NAME, &name));
            }
            let detail = " in label matching, expected label matching operator";
            return Err(self.cursor.unexpected(detail));
        };
        let Some(value) = self.cursor.string()? else {
            return Err(self.cursor.unexpected(" in label matching, expected string"));
        };
        let matcher = match operator.ends_with('~') {
            true => Matcher::regex(&name, &value).map_err(|why| self.cursor.error(start, why))?,
            false => Matcher::equal(&name, &value),
        };
        self.regexes += usize::from(matches!(matcher.test, Test::Matches(_)));
        if self.regexes > REGEXES_MAX {
            let message = format!("the query has more than {REGEXES_MAX} regular expressions");
            return Err(self.cursor.error(start, message));
        }
        Ok(Matcher { is_negated: operator.starts_with('!'), ..matcher })
    }

    fn label(&mut self, place: &str) -> Result<String> {
        if let Some(name) = self.cursor.string()? {
            return Ok(name);
        }
        let word = self.cursor.word();
        if word.is_empty() || word.contains(':') {
            return Err(self.cursor.unexpected(&format!(" in {place}, expected label")));
        }
        self.cursor.advance(word.len());
        Ok(word.to_owned())
    }

    /// Parses names of labels in parentheses.
    pub(super) fn labels(&mut self) -> Result<Vec<String>> {
        self.cursor.expect("(", "grouping opts")?;
        let mut names = Vec::new();
        while !self.cursor.eat(")") {
            names.push(self.label("grouping opts")?);
            if !self.cursor.eat(",") && !self.cursor.sees(")") {
                return Err(self.cursor.unexpected(" in grouping opts, expected \",\" or \")\""));
            }
        }
        Ok(names)
    }

    /// Parses what follows an operand and binds more tightly than any operator.
    pub(super) fn suffixes(&mut self, mut expr: Expr) -> Result<Expr> {
        loop {
            let (start, at) = (expr.span.start, self.cursor.at);
            let node = if self.cursor.eat("[") {
                self.brackets(expr, at)?
            } else if self.cursor.eat("offset") {
                let offset = self.offset()?;
                if self.shift(&mut expr, "offset")?.offset.replace(offset).is_some() {
                    return Err(self.cursor.error(start, "offset may not be set multiple times"));
                }
                expr.node
            } else if self.cursor.eat("@") {
                let time = self.at()?;
                if self.shift(&mut expr, "@")?.at.replace(time).is_some() {
                    let message = "@ <timestamp> may not be set multiple times";
                    return Err(self.cursor.error(start, message));
                }
                expr.node
            } else if self.cursor.eat("anchored") || self.cursor.eat("smoothed") {
                let message = "the modifiers anchored and smoothed are not supported";
                return Err(self.cursor.error(at, message));
            } else {
                return Ok(expr);
            };
            expr = self.checked(node, start)?;
        }
    }

    fn brackets(&mut self, expr: Expr, at: usize) -> Result<Node> {
        let range = self.duration()?;
        if self.cursor.eat(":") {
            let step = if self.cursor.sees("]") { None } else { Some(self.duration()?) };
            self.cursor.expect("]", "subquery selector")?;
            let subquery = Subquery { inner: expr, range, step, shift: Shift::default() };
            return Ok(Node::Subquery(Box::new(subquery)));
        }
        self.cursor.expect("]", "subquery or range")?;
        let problem = match expr.node {
            Node::Selector(it) if it.shift.offset.is_some() => {
                "no offset modifiers allowed before range"
            }
            Node::Selector(it) if it.shift.at.is_some() => "no @ modifiers allowed before range",
            Node::Selector(mut selector) if selector.range.is_none() => {
                selector.range = Some(range);
                return Ok(Node::Selector(selector));
            }
            _ => "ranges only allowed for vector selectors",
        };
        Err(self.cursor.error(at, problem))
    }

    fn shift<'a>(&self, expr: &'a mut Expr, modifier: &str) -> Result<&'a mut Shift> {
        match &mut expr.node {
            Node::Selector(selector) => Ok(&mut selector.shift),
            Node::Subquery(subquery) => Ok(&mut subquery.shift),
            _ => {
                let message = format!(
                    "{modifier} modifier must be preceded by an instant vector selector or range \
                     vector selector or a subquery"
                );
                Err(self.cursor.error(expr.span.start, message))
            }
        }
    }

    fn at(&mut self) -> Result<At> {
        for (name, at) in [("start", At::Start), ("end", At::End)] {
            if self.cursor.eat_call(name) {
                self.cursor.expect(")", "@")?;
                return Ok(at);
            }
        }
        let start = self.cursor.at;
        let time_ms = (self.cursor.signed_number("@")? * 1e3).round();
        if time_ms.abs() <= TIME_MS_MAX as f64 {
            return Ok(At::TimeMs(time_ms as i64));
        }
        Err(self.cursor.error(start, "timestamp out of bounds for @ modifier"))
    }
}
