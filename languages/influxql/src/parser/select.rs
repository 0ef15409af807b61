//! Parses SELECT, and the clauses that SHOW and DELETE share with it.

use super::Parser;
use crate::error::{Result, invalid};
use crate::expression::{Expr, Operator};
use crate::scanner::Kind;
use crate::statement::{Field, Fill, Measurement, Order, Select, Source};
use crate::time::Zone;
use crate::value::Value;

impl Parser<'_> {
    /// Parses what follows the word SELECT.
    pub(super) fn select(&mut self) -> Result<Select> {
        let fields = self.fields()?;
        let target = self.after("INTO", Self::target)?;
        self.select_from(fields, target)
    }

    pub(super) fn fields(&mut self) -> Result<Vec<Field>> {
        self.separated(|parser| {
            let at = parser.peek().at;
            let expr = parser.expression_or_pattern()?;
            if let Some(operator) = logical_operator(&expr) {
                return invalid(format!(
                    "invalid operator {} in SELECT clause at {}; operator is intended for WHERE clause",
                    operator.symbol(),
                    parser.scanner.position(at)
                ));
            }
            Ok(Field { expr, alias: parser.name_after("AS")? })
        })
    }

    pub(super) fn select_from(
        &mut self,
        fields: Vec<Field>,
        target: Option<Measurement>,
    ) -> Result<Select> {
        self.expect(&["FROM"])?;
        Ok(Select {
            fields,
            target,
            sources: self.separated(Self::source)?,
            condition: self.condition()?,
            dimensions: self.dimensions()?,
            fill: self.fill()?,
            order: self.order()?,
            limit: self.count_after("LIMIT")?,
            offset: self.count_after("OFFSET")?,
            series_limit: self.count_after("SLIMIT")?,
            series_offset: self.count_after("SOFFSET")?,
            zone: self.zone()?,
        })
    }

    pub(super) fn target(&mut self) -> Result<Measurement> {
        let first = self.identifier()?;
        let mut segments = self.segments(first)?;
        if segments.len() < 3 && self.accept_adjacent(":") {
            self.expect(&["MEASUREMENT"])?;
            segments.push(String::new());
        }
        Ok(qualified(segments))
    }

    fn source(&mut self) -> Result<Source> {
        if !self.accept("(") {
            return self.measurement().map(Source::Measurement);
        }
        self.expect(&["SELECT"])?;
        let select = self.nested(Self::select)?;
        self.expect(&[")"])?;
        Ok(Source::Subquery(Box::new(select)))
    }

    pub(super) fn measurement(&mut self) -> Result<Measurement> {
        if let Some(pattern) = self.pattern()? {
            return Ok(Measurement { pattern: Some(pattern), ..Measurement::default() });
        }
        let first = self.identifier()?;
        let mut segments = self.segments(first)?;
        let pattern = if segments.len() < 3 { self.pattern()? } else { None };
        segments.extend(pattern.as_ref().map(|_| String::new()));
        Ok(Measurement { pattern, ..qualified(segments) })
    }

    pub(super) fn condition(&mut self) -> Result<Option<Expr>> {
        self.after("WHERE", Self::expression)
    }

    pub(super) fn dimensions(&mut self) -> Result<Vec<Expr>> {
        if !self.accept("GROUP") {
            return Ok(Vec::new());
        }
        self.expect(&["BY"])?;
        self.separated(Self::expression_or_pattern)
    }

    pub(super) fn order(&mut self) -> Result<Option<Order>> {
        if !self.accept("ORDER") {
            return Ok(None);
        }
        self.expect(&["BY"])?;
        let token = self.next();
        let order = match token.kind {
            Kind::Word(word @ ("ASC" | "DESC")) => {
                Order { names_time: false, ascending: word == "ASC" }
            }
            Kind::Identifier => {
                Order { names_time: true, ascending: self.accept("ASC") || !self.accept("DESC") }
            }
            _ => return self.unexpected(&token, "identifier, ASC, DESC"),
        };
        if order.names_time && token.text != "time" || self.after(",", Self::identifier)?.is_some()
        {
            return invalid("only ORDER BY time supported at this time");
        }
        Ok(Some(order))
    }

    /// Returns the arguments of a clause that is written as a call.
    fn clause_call(&mut self, name: &str) -> Result<Option<Vec<Expr>>> {
        let token = self.peek();
        if token.kind != Kind::Identifier || !token.text.eq_ignore_ascii_case(name) {
            return Ok(None);
        }
        match self.expression()? {
            Expr::Call(call) => Ok(Some(call.arguments)),
            _ => invalid(format!("{name} must be a function call")),
        }
    }

    fn fill(&mut self) -> Result<Fill> {
        match self.clause_call("fill")?.as_deref() {
            None => Ok(Fill::Null),
            Some([Expr::Integer(value)]) => Ok(Fill::Number(Value::Integer(*value))),
            Some([Expr::Float(value)]) => Ok(Fill::Number(Value::Float(*value))),
            Some([other]) => match other.to_string().as_str() {
                "null" => Ok(Fill::Null),
                "none" => Ok(Fill::None),
                "previous" => Ok(Fill::Previous),
                "linear" => Ok(Fill::Linear),
                _ => invalid("expected number argument in fill()"),
            },
            Some(_) => invalid("fill requires an argument, e.g.: 0, null, none, previous, linear"),
        }
    }

    fn zone(&mut self) -> Result<Option<Zone>> {
        match self.clause_call("tz")?.as_deref() {
            None => Ok(None),
            Some([Expr::String(name)]) => Zone::named(name).map(Some),
            Some([_]) => invalid("expected string argument in tz()"),
            Some(_) => invalid("tz requires exactly one argument"),
        }
    }
}

fn qualified(mut segments: Vec<String>) -> Measurement {
    let mut last = || segments.pop().unwrap_or_default();
    Measurement { name: last(), policy: last(), database: last(), pattern: None }
}

/// Returns the last of the outermost operators that belong in a condition.
fn logical_operator(expr: &Expr) -> Option<Operator> {
    match expr {
        Expr::Binary(_, operator, _) if operator.is_logical() => Some(*operator),
        Expr::Binary(left, _, right) => logical_operator(right).or_else(|| logical_operator(left)),
        Expr::Paren(inner) => logical_operator(inner),
        Expr::Call(call) => call.arguments.iter().rev().find_map(logical_operator),
        _ => None,
    }
}
