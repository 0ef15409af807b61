//! Makes statements of tokens, by recursive descent. Line breaks have no meaning.

mod expressions;
mod functions;

use crate::context::DEPTH_MAX;
use crate::error::{Error, ErrorKind, Result, over_limit};
use crate::meter::Reservation;
use crate::scanner::{Token, scan};
use crate::syntax::{Expr, ExprKind, Position, Statement};
use crate::value::{Text, Value};

/// The length of a script.
pub const TEXT_BYTES_MAX: usize = 1 << 20;
/// How deep brackets, functions and signs may be nested.
pub const NESTING_MAX: usize = 100;

pub(crate) fn parse(text: &str, memory: &Reservation) -> Result<Vec<Statement>> {
    if text.len() > TEXT_BYTES_MAX {
        return over_limit(format!("the script is longer than {TEXT_BYTES_MAX} bytes"));
    }
    let mut parser = Parser { tokens: scan(text, memory)?, next: 0, nesting: 0, memory };
    let mut statements = Vec::new();
    while *parser.peek(0) != Token::End {
        if parser.eat("@") {
            parser.attribute()?;
        } else if statements.is_empty() && parser.eat("package") {
            parser.name()?;
        } else {
            statements.push(parser.top_statement()?);
        }
    }
    Ok(statements)
}

struct Parser<'a> {
    tokens: Vec<(Token<'a>, Position)>,
    next: usize,
    nesting: usize,
    memory: &'a Reservation,
}

impl<'a> Parser<'a> {
    fn attribute(&mut self) -> Result<()> {
        self.name()?;
        if self.eat("(") {
            self.list(")", Self::expression)?;
        }
        Ok(())
    }

    fn top_statement(&mut self) -> Result<Statement> {
        let position = self.position();
        if self.eat("import") {
            let alias = self.name().ok();
            let path = self.string()?;
            let name = alias.unwrap_or_else(|| path.rsplit('/').next().unwrap_or_default().into());
            return Ok(Statement::Import { name, path, position });
        }
        if self.eat("option") {
            let mut name = self.name()?;
            if self.eat(".") {
                name = format!("{name}.{}", self.name()?).into();
            }
            self.expect("=")?;
            return Ok(Statement::Option(name, self.expression()?));
        }
        if let Token::Symbol(word @ ("builtin" | "testcase")) = self.peek(0) {
            return Err(Error::invalid(format!(
                "{word} is for Flux's own library and tests; define a function instead"
            ))
            .at(position));
        }
        self.statement()
    }

    fn statement(&mut self) -> Result<Statement> {
        if !matches!((self.peek(0), self.peek(1)), (Token::Name(_), Token::Symbol("="))) {
            return self.expression().map(Statement::Expr);
        }
        let name = self.name()?;
        self.expect("=")?;
        Ok(Statement::Assign(name, self.expression()?))
    }

    fn peek(&self, ahead: usize) -> &Token<'a> {
        &self.tokens[(self.next + ahead).min(self.tokens.len() - 1)].0
    }

    fn position(&self) -> Position {
        self.tokens[self.next].1
    }

    fn eat(&mut self, symbol: &str) -> bool {
        let is_next = *self.peek(0) == Token::Symbol(symbol);
        self.next += usize::from(is_next);
        is_next
    }

    fn expect(&mut self, symbol: &str) -> Result<()> {
        if self.eat(symbol) { Ok(()) } else { self.unexpected(&format!("`{symbol}`")) }
    }

    fn unexpected<T>(&self, expected: &str) -> Result<T> {
        let found = match self.peek(0) {
            Token::Name(text) | Token::Symbol(text) => format!("`{text}`"),
            Token::Literal(value) => format!("a literal of type {}", value.type_name()),
            Token::StringPart(_) => "a string with ${…}".to_owned(),
            Token::End => "the end of the script".to_owned(),
        };
        Err(Error::invalid(format!("expected {expected}, found {found}")).at(self.position()))
    }

    fn name(&mut self) -> Result<Text> {
        let Token::Name(name) = *self.peek(0) else { return self.unexpected("a name") };
        self.next += 1;
        Ok(name.into())
    }

    fn string(&mut self) -> Result<Text> {
        let Token::Literal(Value::String(text)) = self.peek(0).clone() else {
            return self.unexpected("a string");
        };
        self.next += 1;
        Ok(text)
    }

    /// Reads items and the closing bracket. A comma may follow the last item.
    fn list<T>(
        &mut self,
        close: &str,
        mut item: impl FnMut(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        let mut items = Vec::new();
        while !self.eat(close) {
            items.push(item(self)?);
            if !self.eat(",") && *self.peek(0) != Token::Symbol(close) {
                return self.unexpected(&format!("`,` or `{close}`"));
            }
        }
        Ok(items)
    }

    fn nested(&mut self, inner: fn(&mut Self) -> Result<Expr>) -> Result<Expr> {
        if self.nesting > NESTING_MAX {
            let message = format!("expressions are nested more than {NESTING_MAX} deep");
            return Err(Error::new(ErrorKind::Limit, message).at(self.position()));
        }
        self.nesting += 1;
        let expr = inner(self);
        self.nesting -= 1;
        expr
    }
}

fn node(kind: ExprKind, position: Position) -> Result<Expr> {
    let mut expr = Expr { kind, position, height: 0 };
    let mut children = expr.children();
    if let ExprKind::Function(lambda) = &expr.kind {
        children
            .extend(lambda.parameters.iter().filter_map(|parameter| parameter.default.as_ref()));
        children
            .extend(lambda.statements.iter().filter_map(Statement::expr).chain([&lambda.result]));
    }
    expr.height = 1 + children.iter().map(|child| child.height).max().unwrap_or(0);
    if expr.height > DEPTH_MAX {
        let message = format!("an expression chains more than {DEPTH_MAX} operators or steps");
        return Err(Error::new(ErrorKind::Limit, message).at(position));
    }
    Ok(expr)
}
