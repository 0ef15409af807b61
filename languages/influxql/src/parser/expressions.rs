//! Parses expressions by precedence climbing.

use super::Parser;
use crate::display::quote_identifier;
use crate::error::{Result, invalid};
use crate::expression::{Call, DataType, Expr, Operator, Variable, Wildcard};
use crate::scanner::{Kind, Token};
use crate::time::parse_duration;

/// The operators that bind tighter than AND.
const OPERATORS: [Operator; 16] = [
    Operator::Add,
    Operator::Subtract,
    Operator::Multiply,
    Operator::Divide,
    Operator::Modulo,
    Operator::BitAnd,
    Operator::BitOr,
    Operator::BitXor,
    Operator::Equal,
    Operator::NotEqual,
    Operator::Matches,
    Operator::NotMatches,
    Operator::Less,
    Operator::LessOrEqual,
    Operator::Greater,
    Operator::GreaterOrEqual,
];

impl Parser<'_> {
    pub(super) fn expression(&mut self) -> Result<Expr> {
        self.nested(|parser| {
            parser.chain(Operator::Or, |parser| {
                parser.chain(Operator::And, |parser| parser.operation(0))
            })
        })
    }

    /// Parses a field, a dimension or an argument, which may also be a regular expression.
    pub(super) fn expression_or_pattern(&mut self) -> Result<Expr> {
        match self.pattern()? {
            Some(pattern) => Ok(Expr::Regex(pattern)),
            None => self.expression(),
        }
    }

    /// Parses `a.b.c`. It stops after a dot that a regular expression or `:MEASUREMENT` follows.
    pub(super) fn segments(&mut self, first: String) -> Result<Vec<String>> {
        let mut segments = vec![first];
        while self.accept_adjacent(".") {
            match self.scanner.rest().chars().next() {
                Some('/' | ':') => break,
                Some('.') => segments.push(String::new()),
                _ => segments.push(self.identifier()?),
            }
        }
        if let [leading @ .., last] = segments.as_slice()
            && leading.len() > 2
        {
            let quoted = |name: &String| match name.as_str() {
                "" => ".".to_owned(),
                name => format!("\"{name}\"."),
            };
            let leading: String = leading.iter().map(quoted).collect();
            let last = quote_identifier(last);
            return self.fail_at(0, format_args!("too many segments in {leading}{last}"));
        }
        Ok(segments)
    }

    /// Joins operands into a balanced tree, so that thousands of ORs need little stack.
    fn chain(
        &mut self,
        operator: Operator,
        operand: fn(&mut Self) -> Result<Expr>,
    ) -> Result<Expr> {
        let mut operands = vec![operand(self)?];
        while self.accept(operator.symbol()) {
            self.check_length()?;
            operands.push(operand(self)?);
        }
        Ok(balanced(operands, operator))
    }

    /// Parses operands that are joined by operators of a precedence above `floor`.
    fn operation(&mut self, floor: u8) -> Result<Expr> {
        let depth = self.depth;
        let mut left = self.operand()?;
        loop {
            let kind = self.peek().kind;
            let operator = OPERATORS.into_iter().find(|found| kind == Kind::Word(found.symbol()));
            let Some(operator) = operator.filter(|operator| operator.precedence() > floor) else {
                self.depth = depth;
                return Ok(left);
            };
            self.next();
            // The tree grows above what was parsed, so that is what counts.
            self.depth = depth + height(&left) - 1;
            self.deepen()?;
            self.depth = depth + 1;
            let right = match operator {
                Operator::Matches | Operator::NotMatches => Expr::Regex(self.required_pattern()?),
                _ => self.operation(operator.precedence())?,
            };
            left = Expr::binary(left, operator, right);
        }
    }

    fn operand(&mut self) -> Result<Expr> {
        let token = self.next();
        match token.kind {
            Kind::Word("(") => {
                let inner = self.expression()?;
                self.expect(&[")"])?;
                Ok(Expr::Paren(Box::new(inner)))
            }
            Kind::Identifier if self.accept_adjacent("(") => self.call(&token.text),
            Kind::Identifier => self.variable(token.text),
            Kind::Word("DISTINCT") => match self.adjacent() {
                Token { kind: Kind::Word("("), .. } => self.call("distinct"),
                Token { kind: Kind::Space, .. } => Ok(Expr::Distinct(self.identifier()?)),
                other => self.unexpected(&other, "(, identifier"),
            },
            Kind::Word("*") if self.accept_adjacent("::") => match self.adjacent() {
                Token { kind: Kind::Word("FIELD"), .. } => Ok(Expr::Wildcard(Wildcard::Fields)),
                Token { kind: Kind::Word("TAG"), .. } => Ok(Expr::Wildcard(Wildcard::Tags)),
                other => self.unexpected(&other, "field, tag"),
            },
            Kind::Word("*") => Ok(Expr::Wildcard(Wildcard::All)),
            Kind::Word("+") => self.signed(1),
            Kind::Word("-") => self.signed(-1),
            _ => self.literal(token),
        }
    }

    fn literal(&mut self, token: Token) -> Result<Expr> {
        match token.kind {
            Kind::Word("TRUE") => Ok(Expr::Boolean(true)),
            Kind::Word("FALSE") => Ok(Expr::Boolean(false)),
            Kind::String => Ok(Expr::String(token.text)),
            Kind::Float => match token.text.parse::<f64>() {
                Ok(value) if value.is_finite() => Ok(Expr::Float(value)),
                _ => self.fail_at(token.at, "unable to parse number"),
            },
            Kind::Integer => (token.text.parse().map(Expr::Integer))
                .or_else(|_| token.text.parse().map(Expr::Unsigned))
                .or_else(|_| self.fail_at(token.at, "unable to parse integer")),
            Kind::Duration => parse_duration(&token.text).map(Expr::Duration),
            Kind::Regex => self.compile(token).map(Expr::Regex),
            Kind::Parameter => {
                invalid(self.parameters.token(&token.text[1..]).err().unwrap_or_default())
            }
            _ => self.unexpected(&token, "identifier, string, number, bool"),
        }
    }

    fn signed(&mut self, sign: i64) -> Result<Expr> {
        let token = self.peek();
        if !matches!(
            token.kind,
            Kind::Float | Kind::Integer | Kind::Duration | Kind::Identifier | Kind::Word("(")
        ) {
            return self.unexpected(&token, "identifier, number, duration, (");
        }
        Ok(match self.operand()? {
            Expr::Float(value) => Expr::Float(value * sign as f64),
            Expr::Integer(value) => Expr::Integer(value.wrapping_mul(sign)),
            Expr::Duration(value) => Expr::Duration(value.wrapping_mul(sign)),
            Expr::Unsigned(value) if sign > 0 => Expr::Unsigned(value),
            Expr::Unsigned(value) if value == i64::MIN.unsigned_abs() => Expr::Integer(i64::MIN),
            Expr::Unsigned(value) => return invalid(format!("constant -{value} underflows int64")),
            other => Expr::binary(Expr::Integer(sign), Operator::Multiply, other),
        })
    }

    fn call(&mut self, name: &str) -> Result<Expr> {
        let mut arguments = Vec::new();
        if !self.accept(")") {
            arguments = self.separated(Self::expression_or_pattern)?;
            self.expect(&[")"])?;
        }
        Ok(Expr::Call(Call { name: name.to_lowercase(), arguments }))
    }

    fn variable(&mut self, first: String) -> Result<Expr> {
        let name = self.segments(first)?.join(".");
        if !self.accept_adjacent("::") {
            return Ok(Expr::Variable(Variable { name, data_type: DataType::Unknown }));
        }
        let token = self.adjacent();
        let data_type = match (token.kind, token.text.to_lowercase().as_str()) {
            (Kind::Word("FIELD"), _) => DataType::Field,
            (Kind::Word("TAG"), _) => DataType::Tag,
            (Kind::Identifier, "float") => DataType::Float,
            (Kind::Identifier, "integer") => DataType::Integer,
            (Kind::Identifier, "unsigned") => DataType::Unsigned,
            (Kind::Identifier, "string") => DataType::String,
            (Kind::Identifier, "boolean") => DataType::Boolean,
            (Kind::Identifier, _) => {
                let expected = "float, integer, unsigned, string, boolean, field, tag";
                return self.unexpected(&token, expected);
            }
            _ => return self.unexpected(&token, "float, integer, string, boolean, field, tag"),
        };
        Ok(Expr::Variable(Variable { name, data_type }))
    }
}

fn balanced(mut operands: Vec<Expr>, operator: Operator) -> Expr {
    if operands.len() == 1 {
        return operands.swap_remove(0);
    }
    let right = operands.split_off(operands.len().div_ceil(2));
    Expr::binary(balanced(operands, operator), operator, balanced(right, operator))
}

fn height(expr: &Expr) -> usize {
    1 + match expr {
        Expr::Binary(left, _, right) => height(left).max(height(right)),
        Expr::Paren(inner) => height(inner),
        Expr::Call(call) => call.arguments.iter().map(height).max().unwrap_or(0),
        _ => 0,
    }
}
