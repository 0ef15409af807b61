//! Parses expressions, from the operator that binds least to the operands.

use std::collections::HashMap;

use super::{Parser, node};
use crate::error::{Error, ErrorKind, Result};
use crate::scanner::Token;
use crate::syntax::{Expr, ExprKind, Operator, Properties, Unary};
use crate::table::COLUMNS_MAX;
use crate::value::{Text, Value};

impl Parser<'_> {
    pub(super) fn expression(&mut self) -> Result<Expr> {
        self.nested(Self::conditional)
    }

    fn conditional(&mut self) -> Result<Expr> {
        let (position, mut branches) = (self.position(), Vec::new());
        while self.eat("if") {
            let test = self.expression()?;
            self.expect("then")?;
            branches.push((test, self.expression()?));
            self.expect("else")?;
        }
        let last = self.chain("or", ExprKind::Or, |parser| {
            parser.chain("and", ExprKind::And, Self::negation)
        })?;
        if branches.is_empty() {
            return Ok(last);
        }
        node(ExprKind::If { branches, otherwise: Box::new(last) }, position)
    }

    fn chain(
        &mut self,
        word: &str,
        kind: fn(Vec<Expr>) -> ExprKind,
        operand: fn(&mut Self) -> Result<Expr>,
    ) -> Result<Expr> {
        let position = self.position();
        let mut operands = vec![operand(self)?];
        while self.eat(word) {
            operands.push(operand(self)?);
        }
        if operands.len() == 1 { Ok(operands.remove(0)) } else { node(kind(operands), position) }
    }

    fn negation(&mut self) -> Result<Expr> {
        match self.peek(0) {
            Token::Symbol("not") => self.unary(Unary::Not, Self::negation),
            Token::Symbol("exists") => self.unary(Unary::Exists, Self::negation),
            _ => self.binary(0),
        }
    }

    fn unary(&mut self, operator: Unary, operand: fn(&mut Self) -> Result<Expr>) -> Result<Expr> {
        let position = self.position();
        self.next += 1;
        node(ExprKind::Unary(operator, Box::new(self.nested(operand)?)), position)
    }

    fn binary(&mut self, precedence_min: u8) -> Result<Expr> {
        let mut left = self.pipe()?;
        while let Some(&(_, operator)) =
            Operator::SYMBOLS.iter().find(|(symbol, _)| *self.peek(0) == Token::Symbol(symbol))
            && precedence(operator) >= precedence_min
        {
            let position = self.position();
            self.next += 1;
            let right = self.binary(precedence(operator) + 1)?;
            left = node(ExprKind::Binary(operator, Box::new(left), Box::new(right)), position)?;
        }
        Ok(left)
    }

    fn pipe(&mut self) -> Result<Expr> {
        let mut input = self.signed()?;
        while self.eat("|>") {
            let Expr { kind, position, .. } = self.signed()?;
            let ExprKind::Call { callee, arguments, piped: None } = kind else {
                return Err(Error::invalid("a call must follow |>").at(position));
            };
            input =
                node(ExprKind::Call { callee, arguments, piped: Some(Box::new(input)) }, position)?;
        }
        Ok(input)
    }

    fn signed(&mut self) -> Result<Expr> {
        match self.peek(0) {
            Token::Symbol("-") => self.unary(Unary::Minus, Self::signed),
            Token::Symbol("+") => self.unary(Unary::Plus, Self::signed),
            _ => self.postfix(),
        }
    }

    fn postfix(&mut self) -> Result<Expr> {
        let position = self.position();
        let mut expr = self.operand()?;
        loop {
            let kind = if self.eat(".") {
                ExprKind::Member(Box::new(expr), self.name()?)
            } else if self.eat("(") {
                ExprKind::Call {
                    callee: Box::new(expr),
                    arguments: self.properties(")")?,
                    piped: None,
                }
            } else if self.eat("[") {
                let index = self.expression()?;
                self.expect("]")?;
                match index.kind {
                    ExprKind::Literal(Value::String(name)) => {
                        ExprKind::Member(Box::new(expr), name)
                    }
                    _ => ExprKind::Index(Box::new(expr), Box::new(index)),
                }
            } else {
                return Ok(expr);
            };
            expr = node(kind, position)?;
        }
    }

    fn operand(&mut self) -> Result<Expr> {
        let position = self.position();
        let kind = match self.peek(0).clone() {
            Token::Name(_) => ExprKind::Name(self.name()?),
            Token::Literal(value) => {
                self.next += 1;
                ExprKind::Literal(value)
            }
            Token::StringPart(_) => self.interpolation()?,
            Token::Symbol("[") => self.array_or_dictionary()?,
            Token::Symbol(".") => {
                // A label, such as `.name`, stands for its text.
                self.next += 1;
                ExprKind::Literal(Value::String(self.string().or_else(|_| self.name())?))
            }
            Token::Symbol("{") => self.record()?,
            Token::Symbol("(") if self.is_at_function() => self.function()?,
            Token::Symbol("(") => {
                self.next += 1;
                let inner = self.expression()?;
                return self.expect(")").map(|()| inner);
            }
            _ => return self.unexpected("an expression"),
        };
        node(kind, position)
    }

    fn interpolation(&mut self) -> Result<ExprKind> {
        let position = self.position();
        let literal = |text| node(ExprKind::Literal(Value::String(text)), position);
        let mut parts = Vec::new();
        while let Token::StringPart(text) = self.peek(0).clone() {
            self.next += 1;
            parts.extend([literal(text)?, self.expression()?]);
            self.expect("}")?;
        }
        parts.push(literal(self.string()?)?);
        Ok(ExprKind::Interpolation(parts))
    }

    fn array_or_dictionary(&mut self) -> Result<ExprKind> {
        self.expect("[")?;
        if self.eat(":") {
            return self.expect("]").map(|()| ExprKind::Dictionary(Vec::new()));
        }
        let (mut elements, mut entries) = (Vec::new(), Vec::new());
        self.list("]", |parser| {
            let first = parser.expression()?;
            if elements.is_empty() && parser.eat(":") {
                entries.push((first, parser.expression()?));
            } else if entries.is_empty() {
                elements.push(first);
            } else {
                return parser.unexpected("`:`");
            }
            Ok(())
        })?;
        Ok(if entries.is_empty() {
            ExprKind::Array(elements)
        } else {
            ExprKind::Dictionary(entries)
        })
    }

    fn record(&mut self) -> Result<ExprKind> {
        self.expect("{")?;
        let mut base = None;
        if matches!((self.peek(0), self.peek(1)), (Token::Name(_), Token::Name("with"))) {
            base = Some(Box::new(self.operand()?));
            self.next += 1;
        }
        Ok(ExprKind::Record { base, properties: self.properties("}")? })
    }

    /// Of two properties with one name, the second counts.
    fn properties(&mut self, close: &str) -> Result<Properties> {
        let (mut names, mut values, mut indexes) = (Vec::new(), Vec::new(), HashMap::new());
        for (name, value) in self.list(close, Self::property)? {
            let index = *indexes.entry(Text::clone(&name)).or_insert(names.len());
            if index < names.len() {
                values[index] = value;
            } else {
                names.push(name);
                values.push(value);
            }
        }
        if names.len() > COLUMNS_MAX {
            return Err(Error::new(
                ErrorKind::Limit,
                format!("a record has more than {COLUMNS_MAX} properties"),
            )
            .at(self.position()));
        }
        Ok(Properties { names: names.into(), values })
    }

    fn property(&mut self) -> Result<(Text, Expr)> {
        let position = self.position();
        let name = match (self.peek(0), self.peek(1)) {
            (Token::Name(_), _) => self.name()?,
            (Token::Literal(_), Token::Symbol(":")) => self.string()?,
            _ => return self.unexpected("`name: value`"),
        };
        let value = if self.eat(":") {
            self.expression()
        } else {
            node(ExprKind::Name(Text::clone(&name)), position)
        };
        Ok((name, value?))
    }
}

fn precedence(operator: Operator) -> u8 {
    match operator {
        Operator::Power => 3,
        Operator::Multiply | Operator::Divide | Operator::Modulo => 2,
        Operator::Add | Operator::Subtract => 1,
        _ => 0,
    }
}
