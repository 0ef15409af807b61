//! Parses function literals, and finds the names that they capture.

use std::collections::{BTreeMap, HashSet};
use std::rc::Rc;

use super::Parser;
use crate::error::{Error, Result};
use crate::scanner::Token::{Name, Symbol};
use crate::syntax::{Expr, ExprKind, Lambda, Parameter, Position, Statement};
use crate::value::Text;

impl Parser<'_> {
    /// Returns whether the `(` that comes next opens parameters.
    pub(super) fn is_at_function(&self) -> bool {
        matches!(
            [self.peek(1), self.peek(2), self.peek(3)],
            [Symbol(")"), ..]
                | [Name(_), Symbol("," | "="), _]
                | [Name(_), Symbol(")"), Symbol("=>")]
        )
    }

    pub(super) fn function(&mut self) -> Result<ExprKind> {
        let position = self.position();
        self.expect("(")?;
        let parameters = self.list(")", Self::parameter)?;
        if parameters.iter().filter(|parameter| parameter.is_piped).count() > 1 {
            return Err(Error::invalid("only one parameter can be piped").at(position));
        }
        self.expect("=>")?;
        let (is_block, mut statements) = (self.eat("{"), Vec::new());
        while is_block && !self.eat("return") {
            if matches!(self.peek(0), Symbol("}" | ":" | ",")) {
                return self.unexpected("`return`, or parentheses around the record");
            }
            statements.push(self.statement()?);
        }
        let result = self.expression()?;
        if is_block {
            self.expect("}")?;
        }
        let free_names = free_names(&parameters, &statements, &result);
        self.memory.grow(size_of_val(&free_names[..]))?;
        Ok(ExprKind::Function(Rc::new(Lambda { parameters, statements, result, free_names })))
    }

    fn parameter(&mut self) -> Result<Parameter> {
        let (name, has_value) = (self.name()?, self.eat("="));
        let is_piped = has_value && self.eat("<-");
        let default = (has_value && !is_piped).then(|| self.expression()).transpose()?;
        Ok(Parameter { name, default, is_piped })
    }
}

fn free_names(
    parameters: &[Parameter],
    statements: &[Statement],
    result: &Expr,
) -> Vec<(Text, Position)> {
    let mut names = Names::default();
    parameters
        .iter()
        .filter_map(|parameter| parameter.default.as_ref())
        .for_each(|default| names.visit(default));
    names.bound.extend(parameters.iter().map(|parameter| &parameter.name));
    for statement in statements {
        if let Some(expr) = statement.expr() {
            names.visit(expr);
        }
        if let Statement::Assign(name, _) = statement {
            names.bound.insert(name);
        }
    }
    names.visit(result);
    names.free.into_iter().collect()
}

#[derive(Default)]
struct Names<'a> {
    bound: HashSet<&'a Text>,
    free: BTreeMap<Text, Position>,
}

impl Names<'_> {
    fn visit(&mut self, expr: &Expr) {
        match &expr.kind {
            ExprKind::Name(name) => self.add(name, expr.position),
            ExprKind::Function(lambda) => {
                lambda.free_names.iter().for_each(|(name, position)| self.add(name, *position))
            }
            _ => expr.children().into_iter().for_each(|child| self.visit(child)),
        }
    }

    fn add(&mut self, name: &Text, position: Position) {
        if !self.bound.contains(name) {
            self.free.entry(Text::clone(name)).or_insert(position);
        }
    }
}
