//! Divides the functions of filters into a condition for storage, and terms that run on the rows.
//!
//! A missing tag is null in Flux, but empty to InfluxDB's storage, which gets the simple terms of the first
//! filters. Dashboards rely on that, so the same terms have that meaning here, with or without pushdown.

use std::rc::Rc;

use influxql::{Operator as Comparison, TagTest, Value as Stored};

use super::condition::{Condition, START, STOP, TIME, VALUE};
use crate::context::Context;
use crate::error::Result;
use crate::interpret::Scope;
use crate::syntax::{Expr, ExprKind, Operator, Unary};
use crate::table::Table;
use crate::tables::rows::filter_table;
use crate::value::{Closure, Value};

const ROW: &str = "r";

/// The filters that follow `from`.
#[derive(Default)]
pub(super) struct Filters {
    conditions: Vec<Condition>,
    /// Functions, each with the places of its terms that are no conditions.
    rest: Vec<(Rc<Closure>, Vec<usize>)>,
    /// Whether InfluxDB would run one of them on rows. It then does so with all that follow.
    pub has_left_storage: bool,
}

/// What a missing tag is in a comparison.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Missing {
    Empty,
    Null,
}

pub(super) struct Translator<'a> {
    pub ctx: &'a Rc<Context>,
    pub function: &'a Closure,
}

/// Returns whether a function is one expression of the row.
pub(super) fn is_plain(function: &Closure) -> bool {
    let lambda = &function.lambda;
    lambda.statements.is_empty() && matches!(&lambda.parameters[..], [row] if *row.name == *ROW)
}

/// Returns the expressions that `and` joins.
pub(super) fn terms(expr: &Expr) -> Vec<&Expr> {
    match &expr.kind {
        ExprKind::And(all) => all.iter().flat_map(terms).collect(),
        _ => vec![expr],
    }
}

impl Filters {
    pub(super) fn add(&mut self, ctx: &Rc<Context>, function: &Rc<Closure>) -> Result<()> {
        let (translator, had_left, mut rest) =
            (Translator { ctx, function }, self.has_left_storage, Vec::new());
        for (place, term) in terms(&function.lambda.result).into_iter().enumerate() {
            let is_simple = !had_left && translator.is_simple(term);
            // InfluxDB's planner removes a filter that is only `true`.
            self.has_left_storage |= !is_simple && !is_literal(&function.lambda.result);
            match translator.condition(
                term,
                true,
                if is_simple { Missing::Empty } else { Missing::Null },
            ) {
                Some(condition) => self.conditions.push(condition),
                None => {
                    // The translation may have ended because the script has to stop.
                    ctx.meter.work(usize::MAX)?;
                    self.conditions
                        .extend((is_simple && matches_value(term)).then_some(Condition::IsString));
                    rest.push(place);
                }
            }
        }
        if !rest.is_empty() {
            self.rest.push((Rc::clone(function), rest));
        }
        Ok(())
    }

    pub(super) fn condition(&self) -> Condition {
        Condition::All(self.conditions.clone())
    }

    pub(super) fn has_rest(&self) -> bool {
        !self.rest.is_empty()
    }

    /// Returns whether the terms that are left read only the group key.
    pub(super) fn leaves_whole_series(&self) -> bool {
        let mut members = self.rest().flat_map(|(_, terms)| terms).map(|term| term.members_of(ROW));
        members.all(|names| {
            names.is_some_and(|names| names.iter().all(|name| ![TIME, VALUE].contains(&&**name)))
        })
    }

    /// Runs the terms that are left. Returns the rows that pass, if there are any.
    pub(super) fn apply(&self, ctx: &Rc<Context>, mut table: Table) -> Result<Option<Table>> {
        for (function, terms) in self.rest() {
            table = filter_table(ctx, function, &terms, &table)?;
            if table.rows == 0 {
                return Ok(None);
            }
        }
        Ok(Some(table))
    }

    fn rest(&self) -> impl Iterator<Item = (&Rc<Closure>, Vec<&Expr>)> {
        self.rest.iter().map(|(function, places)| {
            let all = terms(&function.lambda.result);
            (function, places.iter().map(|place| all[*place]).collect())
        })
    }
}

impl Translator<'_> {
    /// Returns the parts of a comparison of a column with a constant that a field can have.
    pub(super) fn value_test<'e>(&self, expr: &'e Expr) -> Option<(&'e str, Comparison, Stored)> {
        let ExprKind::Binary(operator, left, right) = &expr.kind else { return None };
        let (column, comparison) = (
            column(left)?,
            match operator {
                Operator::Equal => Comparison::Equal,
                Operator::NotEqual => Comparison::NotEqual,
                Operator::Less => Comparison::Less,
                Operator::LessOrEqual => Comparison::LessOrEqual,
                Operator::Greater => Comparison::Greater,
                Operator::GreaterOrEqual => Comparison::GreaterOrEqual,
                _ => return None,
            },
        );
        let is_equality = matches!(operator, Operator::Equal | Operator::NotEqual);
        let value = match self.constant(right)? {
            Value::Float(value) if value.is_finite() => Stored::Float(value),
            Value::Int(value) => Stored::Integer(value),
            Value::Bool(value) if is_equality => Stored::Boolean(value),
            Value::String(text) if is_equality => Stored::from(&*text),
            _ => return None,
        };
        Some((column, comparison, value))
    }

    /// Returns whether InfluxDB gives a term to its storage.
    fn is_simple(&self, expr: &Expr) -> bool {
        match &expr.kind {
            ExprKind::And(all) | ExprKind::Or(all) => all.iter().all(|one| self.is_simple(one)),
            ExprKind::Unary(Unary::Not, inner) => {
                matches!(inner.kind, ExprKind::Unary(..)) && self.is_simple(inner)
            }
            ExprKind::Unary(Unary::Exists, inner) => tag(inner).is_some(),
            ExprKind::Binary(operator, left, right) if is_literal(right) => match operator {
                _ if column(left) == Some(VALUE) => true,
                Operator::Equal => tag(left).is_some() && self.constant(right) != Some("".into()),
                Operator::NotEqual | Operator::Matches | Operator::NotMatches => {
                    tag(left).is_some()
                }
                _ => false,
            },
            _ => false,
        }
    }

    /// Returns the condition under which an expression is `wanted`, and so not null.
    fn condition(&self, expr: &Expr, wanted: bool, missing: Missing) -> Option<Condition> {
        let (name, test, negated) = match &expr.kind {
            ExprKind::And(all) | ExprKind::Or(all) => {
                let parts = all
                    .iter()
                    .map(|one| self.condition(one, wanted, missing))
                    .collect::<Option<_>>()?;
                let needs_all = matches!(expr.kind, ExprKind::And(_)) == wanted;
                return Some(if needs_all { Condition::All(parts) } else { Condition::Any(parts) });
            }
            _ if is_constant(expr) => {
                return Some(Condition::constant(self.truth(expr)? == wanted));
            }
            ExprKind::Unary(Unary::Not, inner) => return self.condition(inner, !wanted, missing),
            ExprKind::Unary(Unary::Exists, inner) if column(inner) == Some(VALUE) => {
                return Some(Condition::constant(wanted));
            }
            ExprKind::Unary(Unary::Exists, inner) => return Some(exists(tag(inner)?, wanted)),
            ExprKind::If { branches, otherwise } => {
                for (test, value) in branches {
                    if self.truth(test)? {
                        return self.condition(value, wanted, missing);
                    }
                }
                return self.condition(otherwise, wanted, missing);
            }
            ExprKind::Binary(_, left, _) if wanted && column(left) == Some(VALUE) => {
                return self
                    .value_test(expr)
                    .map(|(_, comparison, value)| Condition::Value(comparison, value));
            }
            ExprKind::Binary(operator, left, right) => {
                let (name, test) = self.tag_test(*operator, left, right)?;
                (
                    name,
                    test,
                    matches!(operator, Operator::NotEqual | Operator::NotMatches) == wanted,
                )
            }
            ExprKind::Call { .. } if wanted => {
                self.membership(expr).map(|(name, test)| (name, test, false))?
            }
            _ => return None,
        };
        let must_exist = missing == Missing::Null && test.passes("") != negated;
        let test = Condition::Tag { name: name.to_owned(), test, negated };
        Some(if must_exist { Condition::All(vec![test, exists(name, true)]) } else { test })
    }

    fn tag_test<'e>(
        &self,
        operator: Operator,
        left: &'e Expr,
        right: &'e Expr,
    ) -> Option<(&'e str, TagTest)> {
        let is_equality = matches!(operator, Operator::Equal | Operator::NotEqual);
        let (left, right) =
            if is_equality && tag(right).is_some() { (right, left) } else { (left, right) };
        let name = tag(left)?;
        let test = match self.constant(right)? {
            Value::String(text) if is_equality => TagTest::OneOf(vec![text.to_string()]),
            Value::Regex(pattern)
                if matches!(operator, Operator::Matches | Operator::NotMatches) =>
            {
                pattern.alternatives().map_or(TagTest::Matches(pattern), TagTest::OneOf)
            }
            _ => return None,
        };
        Some((name, test))
    }

    /// Reads `contains(value: r.tag, set: constant)`.
    fn membership<'e>(&self, call: &'e Expr) -> Option<(&'e str, TagTest)> {
        let ExprKind::Call { callee, arguments, piped: None } = &call.kind else { return None };
        let argument = |name: &str| {
            Some(&arguments.values[arguments.names.iter().position(|one| **one == *name)?])
        };
        let is_contains =
            matches!(self.constant(callee)?, Value::Builtin(builtin) if builtin.name == "contains");
        let name =
            tag(argument("value")?).filter(|_| is_contains && arguments.values.len() == 2)?;
        let Value::Array(set) = self.constant(argument("set")?)? else { return None };
        let text = |value: &Value| {
            if let Value::String(text) = value { Some(text.to_string()) } else { None }
        };
        Some((name, TagTest::OneOf(set.values.iter().map(text).collect::<Option<_>>()?)))
    }

    fn truth(&self, expr: &Expr) -> Option<bool> {
        if let Value::Bool(truth) = self.constant(expr)? { Some(truth) } else { None }
    }

    /// An expression that fails is left to the rows, where its error is reported if it is reached.
    fn constant(&self, expr: &Expr) -> Option<Value> {
        let evaluate = || Scope::new(self.ctx, &self.function.captured).evaluate(expr).ok();
        let value = is_constant(expr).then(evaluate)??;
        // Conditions copy their strings.
        let bytes = match &value {
            Value::Array(array) => array.values.iter().map(Value::bytes).sum(),
            other => other.bytes(),
        };
        self.ctx.values.grow(bytes).ok().map(|()| value)
    }
}

/// Storage skips the fields that a regular expression cannot test. On rows, they are an error.
fn matches_value(expr: &Expr) -> bool {
    let ExprKind::Binary(Operator::Matches | Operator::NotMatches, left, _) = &expr.kind else {
        return false;
    };
    column(left) == Some(VALUE)
}

fn is_constant(expr: &Expr) -> bool {
    expr.members_of(ROW).is_some_and(|members| members.is_empty())
}

/// InfluxDB replaces variables and their members by their values before it plans.
fn is_literal(expr: &Expr) -> bool {
    match &expr.kind {
        ExprKind::Literal(_) | ExprKind::Name(_) => !expr.is_name(ROW),
        ExprKind::Member(inner, _) => is_literal(inner),
        _ => false,
    }
}

fn column(expr: &Expr) -> Option<&str> {
    match &expr.kind {
        ExprKind::Member(record, name) if record.is_name(ROW) => Some(name),
        _ => None,
    }
}

fn tag(expr: &Expr) -> Option<&str> {
    column(expr)
        .filter(|name| ![START, STOP, TIME, VALUE].contains(name) && !name.ends_with("::tag"))
}

fn exists(name: &str, wanted: bool) -> Condition {
    Condition::Tag {
        name: name.to_owned(),
        test: TagTest::OneOf(vec![String::new()]),
        negated: wanted,
    }
}
