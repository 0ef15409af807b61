//! Parses a text into a tree by precedence climbing.
//!
//! Invariant: a tree is at most [`DEPTH_MAX`] deep and its types fit, so other modules may recurse and need not check.

mod cursor;
pub(crate) mod durations;
mod selectors;
mod types;

use crate::error::{Error, Result};
use crate::functions::Function;
use crate::parse::cursor::Cursor;
use crate::syntax::{
    AGGREGATORS, Aggregation, Aggregator, Binary, Expr, Grouping, Modifiers, Node, Number,
    OPERATORS, Operator, Side,
};

/// The longest text. Dashboards put long lists of values into matchers.
const TEXT_BYTES_MAX: usize = 1 << 20;
/// The deepest tree. A chain of operators counts one for each.
const DEPTH_MAX: usize = 200;
/// Functions of Prometheus that need data which is not stored.
const UNSUPPORTED: [&str; 2] = ["info", "start_timestamp"];
/// Keywords that cannot be the name of a metric.
const RESERVED: [&str; 6] = ["atan2", "bool", "group_left", "group_right", "ignoring", "on"];

struct Parser<'a> {
    cursor: Cursor<'a>,
    nesting: usize,
    selectors: usize,
    matchers: usize,
    regexes: usize,
    duration_operands: usize,
}

pub(crate) fn parse(text: &str) -> Result<Expr> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(Error::parse(
            text,
            0,
            format!("the query is longer than {TEXT_BYTES_MAX} bytes"),
        ));
    }
    let cursor = Cursor::new(text);
    if cursor.rest().is_empty() {
        let message = "unknown position: parse error: no expression found in input";
        return Err(Error::Invalid(message.to_owned()));
    }
    let mut parser =
        Parser { cursor, nesting: 0, selectors: 0, matchers: 0, regexes: 0, duration_operands: 0 };
    let expr = parser.expression(0)?;
    if parser.cursor.rest().is_empty() { Ok(expr) } else { Err(parser.cursor.unexpected("")) }
}

impl Parser<'_> {
    fn expression(&mut self, precedence_min: u8) -> Result<Expr> {
        self.nesting += 1;
        if self.nesting > DEPTH_MAX {
            return Err(self.too_deep());
        }
        let mut left = self.operand()?;
        while let Some(&(_, operator)) = OPERATORS
            .iter()
            .find(|(sign, it)| it.precedence() >= precedence_min && self.cursor.eat(sign))
        {
            left = self.binary(left, operator)?;
        }
        self.nesting -= 1;
        Ok(left)
    }

    fn too_deep(&self) -> Error {
        let message = format!("the expression is nested more than {DEPTH_MAX} levels deep");
        self.cursor.error(self.cursor.at, message)
    }

    /// Makes an expression of a node that ends at the cursor.
    fn checked(&self, node: Node, start: usize) -> Result<Expr> {
        let depth = 1 + node.children().iter().map(|child| child.depth).max().unwrap_or(0);
        if depth > DEPTH_MAX {
            return Err(self.too_deep());
        }
        let value_type = types::type_of(&node, start)
            .map_err(|(offset, message)| self.cursor.error(offset, message))?;
        Ok(Expr { node, value_type, span: start..self.cursor.end, depth })
    }

    fn binary(&mut self, left: Expr, operator: Operator) -> Result<Expr> {
        let (start, modifiers) = (left.span.start, self.modifiers()?);
        let right = self.expression(operator.right_precedence())?;
        self.checked(Node::Binary(Box::new(Binary { operator, modifiers, left, right })), start)
    }

    fn modifiers(&mut self) -> Result<Modifiers> {
        let returns_bool = self.cursor.eat("bool");
        let matching = self.grouping("on", "ignoring")?;
        let mut many = None;
        for (keyword, side) in [("group_left", Side::Left), ("group_right", Side::Right)] {
            if matching.is_some() && many.is_none() && self.cursor.eat(keyword) {
                many =
                    Some((side, if self.cursor.sees("(") { self.labels()? } else { Vec::new() }));
            }
        }
        let (mut fill_left, mut fill_right) = (None, None);
        loop {
            if fill_left.or(fill_right).is_none() && self.cursor.eat_call("fill") {
                fill_left = Some(self.cursor.signed_number("fill")?);
                fill_right = fill_left;
            } else if fill_left.is_none() && self.cursor.eat_call("fill_left") {
                fill_left = Some(self.cursor.signed_number("fill_left")?);
            } else if fill_right.is_none() && self.cursor.eat_call("fill_right") {
                fill_right = Some(self.cursor.signed_number("fill_right")?);
            } else {
                break;
            }
            self.cursor.expect(")", "fill modifier")?;
        }
        let matching = matching.unwrap_or(Grouping { names: Vec::new(), excludes: true });
        Ok(Modifiers { returns_bool, matching, many, fill_left, fill_right })
    }

    fn grouping(&mut self, including: &str, excluding: &str) -> Result<Option<Grouping>> {
        let excludes = self.cursor.eat(excluding);
        if !excludes && !self.cursor.eat(including) {
            return Ok(None);
        }
        Ok(Some(Grouping { names: self.labels()?, excludes }))
    }

    fn operand(&mut self) -> Result<Expr> {
        let start = self.cursor.at;
        let node = if self.cursor.eat("-") {
            self.signed(Operator::Subtract)?
        } else if self.cursor.eat("+") {
            self.signed(Operator::Add)?
        } else if self.cursor.eat("(") {
            self.parenthesized()?
        } else if let Some(number) = self.cursor.number()? {
            Node::Number(number)
        } else if let Some(text) = self.cursor.string()? {
            Node::Text(text)
        } else if self.cursor.sees("{") {
            self.selector(None, start)?
        } else {
            self.named(start)?
        };
        self.suffixes(self.checked(node, start)?)
    }

    fn signed(&mut self, sign: Operator) -> Result<Node> {
        let inner = self.expression(Operator::Power.precedence())?;
        Ok(match inner.node {
            Node::Number(number) if sign == Operator::Add => Node::Number(number),
            Node::Number(number) => Node::Number(Number { value: -number.value, ..number }),
            _ => Node::Signed(sign, Box::new(inner)),
        })
    }

    fn parenthesized(&mut self) -> Result<Node> {
        let inner = self.expression(0)?;
        self.close("")?;
        Ok(Node::Parenthesized(Box::new(inner)))
    }

    fn close(&mut self, detail: &str) -> Result<()> {
        if self.cursor.rest().is_empty() {
            return Err(self.cursor.error(self.cursor.at, "unclosed left parenthesis"));
        }
        if self.cursor.eat(")") { Ok(()) } else { Err(self.cursor.unexpected(detail)) }
    }

    /// Parses what begins with an identifier: an aggregation, a call or a selector.
    fn named(&mut self, start: usize) -> Result<Node> {
        let word = self.cursor.word();
        if word.is_empty() || RESERVED.iter().any(|it| word.eq_ignore_ascii_case(it)) {
            return Err(self.cursor.unexpected(""));
        }
        self.cursor.advance(word.len());
        if let Some((_, aggregator)) = AGGREGATORS.iter().find(|it| word.eq_ignore_ascii_case(it.0))
        {
            let grouping = self.grouping("by", "without")?;
            if grouping.is_some() || self.cursor.sees("(") {
                return self.aggregation(*aggregator, grouping, start);
            }
        }
        if !self.cursor.sees("(") {
            return self.selector(Some(word), start);
        }
        match Function::named(word) {
            Some(function) => Ok(Node::Call(function, self.arguments("function call")?)),
            None if UNSUPPORTED.contains(&word) => {
                Err(self.cursor.error(start, format!("function \"{word}\" is not supported")))
            }
            None => Err(self.cursor.error(start, format!("unknown function with name \"{word}\""))),
        }
    }

    fn arguments(&mut self, place: &str) -> Result<Vec<Expr>> {
        self.cursor.expect("(", place)?;
        let mut arguments = Vec::new();
        let mut has_more = !self.cursor.sees(")") && !self.cursor.rest().is_empty();
        while has_more {
            arguments.push(self.expression(0)?);
            has_more = self.cursor.eat(",");
            if has_more && self.cursor.sees(")") {
                let message = "trailing commas not allowed in function call args";
                return Err(self.cursor.error(self.cursor.end - 1, message));
            }
        }
        self.close(&format!(" in {place}"))?;
        Ok(arguments)
    }

    fn aggregation(
        &mut self,
        aggregator: Aggregator,
        grouping: Option<Grouping>,
        start: usize,
    ) -> Result<Node> {
        let mut arguments = self.arguments("aggregation")?;
        let grouping = match grouping {
            Some(grouping) => grouping,
            None => self.grouping("by", "without")?.unwrap_or_default(),
        };
        let wanted = if matches!(aggregator, Aggregator::Reduce(_)) { 1 } else { 2 };
        let count = arguments.len();
        let Some(operand) = arguments.pop().filter(|_| count == wanted) else {
            let message = format!(
                "wrong number of arguments for aggregate expression provided, expected {wanted}, \
                 got {count}"
            );
            return Err(self.cursor.error(start, message));
        };
        let parameter = arguments.pop();
        Ok(Node::Aggregation(Box::new(Aggregation { aggregator, grouping, parameter, operand })))
    }
}
