//! Takes the constants out of the conditions of a query: what is left is one text for all queries of a kind.
//!
//! Only what a column is compared with is taken, for nothing but the rows that are read may depend on it.

use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast::{self, Visitor, VisitorMut};
use datafusion::sql::sqlparser::tokenizer::Location;
use values::moment::Moment;
use values::parameter::{PARAMETERS_MAX, placeholder};
use values::time_zone::{Zone, parse_zoned_timestamp};

use crate::statement::Statement;
use crate::visit::{SyntaxNode, visit, visit_mut};

/// Texts that are another time whenever they are read.
const MOVING: [&str; 4] = ["now", "today", "tomorrow", "yesterday"];

/// A constant, as it was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Constant {
    /// A number, with its sign.
    Number(String),
    /// A text.
    Text(String),
}

impl Constant {
    /// Returns the constant as a value of a type; `None` where it is not exactly one.
    pub fn value(&self, data_type: &DataType, zone: &Zone, now_ns: i64) -> Option<ScalarValue> {
        let now_ns = zone.now_ns().unwrap_or(now_ns);
        let instant = |ns, zone: &Arc<str>| {
            ScalarValue::TimestampNanosecond(Some(ns), Some(Arc::clone(zone)))
        };
        match (self, data_type) {
            (Self::Number(number), DataType::Int16) => Some(number.parse::<i16>().ok()?.into()),
            (Self::Number(number), DataType::Int32) => Some(number.parse::<i32>().ok()?.into()),
            (Self::Number(number), DataType::Int64) => Some(number.parse::<i64>().ok()?.into()),
            (Self::Number(number), DataType::UInt64) => Some(number.parse::<u64>().ok()?.into()),
            (Self::Number(number), DataType::Float64) => {
                // A whole number is one before it is a double: -0 is 0.
                let whole = number.parse::<i64>().map(|whole| whole as f64);
                let double = whole.or_else(|_| number.parse::<f64>()).ok()?;
                let is_zero = number.bytes().all(|byte| b"-.0".contains(&byte));
                (double.is_normal() || is_zero).then(|| double.into())
            }
            (Self::Text(digits), DataType::Int16 | DataType::Int32 | DataType::Int64) => {
                Self::Number(digits.clone()).value(data_type, zone, now_ns)
            }
            (Self::Text(text), DataType::Utf8) => Some(text.as_str().into()),
            (Self::Text(text), DataType::Timestamp(TimeUnit::Nanosecond, Some(of))) => {
                Some(instant(parse_zoned_timestamp(text, zone, now_ns)?, of))
            }
            (Self::Text(text), DataType::Timestamp(TimeUnit::Microsecond, Some(_))) => {
                Moment::parse(text, data_type, zone, now_ns).ok()?.scalar(data_type).ok()
            }
            _ => None,
        }
    }
}

/// A query without its constants: parameters stand for them, numbered after those it has.
#[derive(Debug)]
pub struct NormalizedQuery {
    pub query: DfStatement,
    /// How many parameters it has.
    pub parameters: usize,
    pub constants: Vec<Constant>,
}

/// A constant that has become a parameter.
#[derive(Debug)]
pub struct LiftedConstant {
    pub constant: Constant,
    /// Where its token begins, behind any sign.
    pub start: Location,
    /// Whether it is the whole value of a column that is written.
    pub is_assigned: bool,
}

/// Does [`normalize`] for a query or a write without parameters. A write also loses the constants
/// that it assigns, and those that it adds to a column.
pub fn lift_constants(statement: &mut Statement) -> Option<Vec<LiftedConstant>> {
    let mut taking = Taking { parameters: 0, lifted: Vec::new() };
    match statement {
        Statement::Query(_) => {}
        Statement::Insert(insert) => {
            let source = insert.source.as_mut()?;
            let is_whole = source.order_by.is_none()
                && source.limit_clause.is_none()
                && source.fetch.is_none();
            let (ast::SetExpr::Values(values), true) = (source.body.as_mut(), is_whole) else {
                return None;
            };
            values
                .rows
                .iter_mut()
                .flat_map(|row| &mut row.content)
                .for_each(|value| taking.assigned(value));
        }
        Statement::Update(update) => {
            update.assignments.iter_mut().for_each(|assignment| taking.assignment(assignment));
            update.selection.iter_mut().for_each(|condition| taking.condition(condition));
        }
        Statement::Delete(delete) => {
            delete.selection.iter_mut().for_each(|condition| taking.condition(condition))
        }
        _ => return None,
    }
    visit_mut(statement, &mut taking).is_continue().then_some(taking.lifted)
}

/// Takes the constants out of a query. `None` where the rest is not the same at all times, or no query.
pub fn normalize(query: &DfStatement) -> Option<NormalizedQuery> {
    let DfStatement::Statement(statement) = query else { return None };
    if !matches!(statement.as_ref(), ast::Statement::Query(_)) {
        return None;
    }
    let mut statement = statement.clone();
    let mut numbered = Parameters(0);
    let mut still = visit(statement.as_ref(), &mut numbered).is_continue();
    let parameters = numbered.0;
    let mut taking = Taking { parameters, lifted: Vec::new() };
    still &= visit_mut(statement.as_mut(), &mut taking).is_continue();
    let constants = Vec::from_iter(taking.lifted.into_iter().map(|lifted| lifted.constant));
    let query = DfStatement::Statement(statement);
    (still && parameters + constants.len() <= PARAMETERS_MAX).then_some(NormalizedQuery {
        query,
        parameters,
        constants,
    })
}

/// The highest number of a parameter.
struct Parameters(usize);

impl Visitor for Parameters {
    type Break = ();

    fn pre_visit_value(&mut self, value: &ast::ValueWithSpan) -> ControlFlow<()> {
        if let ast::Value::Placeholder(name) = &value.value {
            self.0 = self.0.max(placeholder(name).unwrap_or(0));
        }
        ControlFlow::Continue(())
    }
}

struct Taking {
    parameters: usize,
    lifted: Vec<LiftedConstant>,
}

impl VisitorMut for Taking {
    type Break = ();

    /// Sees only the values that stay: those of a SELECT are taken before they are visited.
    fn pre_visit_value(&mut self, value: &mut ast::ValueWithSpan) -> ControlFlow<()> {
        Still.pre_visit_value(value)
    }

    fn pre_visit_select(&mut self, select: &mut ast::Select) -> ControlFlow<()> {
        for join in select.from.iter_mut().flat_map(|table| &mut table.joins) {
            if let ast::JoinOperator::Join(on) | ast::JoinOperator::Inner(on) =
                &mut join.join_operator
                && let ast::JoinConstraint::On(condition) = on
            {
                self.condition(condition);
            }
        }
        if let Some(condition) = &mut select.selection {
            self.condition(condition);
        }
        ControlFlow::Continue(())
    }
}

impl Taking {
    fn condition(&mut self, condition: &mut ast::Expr) {
        use ast::BinaryOperator::{And, Eq, Gt, GtEq, Lt, LtEq, NotEq, Or};
        match condition {
            ast::Expr::BinaryOp { left, op: And | Or, right } => {
                self.condition(left);
                self.condition(right);
            }
            ast::Expr::BinaryOp { left, op: Eq | NotEq | Lt | LtEq | Gt | GtEq, right } => {
                if is_column(left) {
                    self.compared(right);
                } else if is_column(right) {
                    self.compared(left);
                }
            }
            ast::Expr::Nested(inner)
            | ast::Expr::UnaryOp { op: ast::UnaryOperator::Not, expr: inner } => {
                self.condition(inner);
            }
            ast::Expr::Between { expr, low, high, .. } if is_column(expr) => {
                self.compared(low);
                self.compared(high);
            }
            ast::Expr::InList { expr, list, .. } if is_column(expr) => {
                list.iter_mut().for_each(|one| self.compared(one));
            }
            _ => {}
        }
    }

    /// Takes what a column is compared with, where that is a constant.
    fn compared(&mut self, expr: &mut ast::Expr) {
        match expr {
            ast::Expr::Nested(inner) => self.compared(inner),
            ast::Expr::Cast { expr: inner, data_type, .. } if is_instant(data_type) => {
                if matches!(constant(inner), Some(Constant::Text(_))) {
                    self.lift(inner);
                }
            }
            _ => {
                self.lift(expr);
            }
        }
    }

    fn assignment(&mut self, assignment: &mut ast::Assignment) {
        use ast::BinaryOperator::{Minus, Plus};
        let ast::AssignmentTarget::ColumnName(name) = &assignment.target else { return };
        let [ast::ObjectNamePart::Identifier(column)] = name.0.as_slice() else { return };
        match &mut assignment.value {
            // The sum must fit the column, in however many bits it is computed.
            ast::Expr::BinaryOp { left, op: Plus | Minus, right }
                if matches!(&**left, ast::Expr::Identifier(own) if own == column)
                    && matches!(constant(right), Some(Constant::Number(_))) =>
            {
                self.lift(right);
            }
            value => self.assigned(value),
        }
    }

    fn assigned(&mut self, value: &mut ast::Expr) {
        if let Some(lifted) = self.lift(value) {
            lifted.is_assigned = true;
        }
    }

    /// Makes the next parameter of an expression that is a constant.
    fn lift(&mut self, expr: &mut ast::Expr) -> Option<&mut LiftedConstant> {
        let constant = constant(expr)?;
        let unsigned = if let ast::Expr::UnaryOp { expr, .. } = &*expr { &**expr } else { &*expr };
        let ast::Expr::Value(literal) = unsigned else { return None };
        self.lifted.push(LiftedConstant {
            constant,
            start: literal.span.start,
            is_assigned: false,
        });
        let name = format!("${}", self.parameters + self.lifted.len());
        *expr = ast::Expr::Value(ast::Value::Placeholder(name).with_empty_span());
        self.lifted.last_mut()
    }
}

fn is_column(expr: &ast::Expr) -> bool {
    matches!(expr, ast::Expr::Identifier(_) | ast::Expr::CompoundIdentifier(_))
}

/// Returns whether a type is `timestamptz` without a precision.
pub fn is_instant(data_type: &ast::DataType) -> bool {
    use ast::TimezoneInfo::{Tz, WithTimeZone};
    matches!(data_type, ast::DataType::Timestamp(None, Tz | WithTimeZone))
}

/// Returns the number or the string that an expression is.
pub fn constant(expr: &ast::Expr) -> Option<Constant> {
    match expr {
        ast::Expr::Value(value) => match &value.value {
            ast::Value::Number(number, false) => Some(Constant::Number(number.clone())),
            ast::Value::SingleQuotedString(text) => Some(Constant::Text(text.clone())),
            _ => None,
        },
        ast::Expr::UnaryOp { op: ast::UnaryOperator::Minus, expr } => match constant(expr)? {
            Constant::Number(number) if !number.starts_with('-') => {
                Some(Constant::Number(format!("-{number}")))
            }
            _ => None,
        },
        _ => None,
    }
}

/// Returns whether a string may mean another time whenever it is read.
pub fn is_moving(text: &str) -> bool {
    let mut words = text.as_bytes().split(|byte| !byte.is_ascii_alphabetic());
    words.any(|word| {
        !word.is_empty() && MOVING.iter().any(|moving| word.eq_ignore_ascii_case(moving.as_bytes()))
    })
}

/// Returns whether no string of a node [`is_moving`].
pub fn is_still(node: &impl SyntaxNode) -> bool {
    visit(node, &mut Still).is_continue()
}

/// Stops at a text that means another time whenever it is read.
struct Still;

impl Visitor for Still {
    type Break = ();

    fn pre_visit_value(&mut self, value: &ast::ValueWithSpan) -> ControlFlow<()> {
        let moves = value.value.clone().into_string().is_some_and(|text| is_moving(&text));
        if moves { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parser::parse_one;

    fn taken(sql: &str) -> Option<(String, Vec<Constant>)> {
        let Ok(Some(Statement::Query(query))) = parse_one(sql) else { panic!("{sql}") };
        normalize(&query).map(|taken| (taken.query.to_string(), taken.constants))
    }

    #[test]
    fn what_columns_are_compared_with_is_taken_and_nothing_else() {
        let (text, constants) = taken(
            "SELECT usage + 1, 'x' FROM cpu WHERE host IN ('a', 'b') AND time >= '2016-01-01' \
             AND (time < now() - INTERVAL '1 hour' OR usage > -90.5) AND 1 = 1 LIMIT 5",
        )
        .expect("it is the same at all times");
        assert_eq!(
            text,
            "SELECT usage + 1, 'x' FROM cpu WHERE host IN ($1, $2) AND time >= $3 AND \
             (time < now() - INTERVAL '1 hour' OR usage > $4) \
             AND 1 = 1 LIMIT 5"
        );
        let text = |text: &str| Constant::Text(text.to_owned());
        let number = Constant::Number("-90.5".to_owned());
        let expected = [text("a"), text("b"), text("2016-01-01"), number];
        assert_eq!(constants, expected);
    }

    #[test]
    fn a_text_that_means_another_time_each_day_stays_out() {
        assert!(taken("SELECT 'today'::timestamptz FROM cpu WHERE usage > 1").is_none());
        assert!(taken("SELECT 1 FROM cpu WHERE time > 'today'").is_some(), "it is a constant");
    }

    #[test]
    fn a_constant_is_a_value_of_a_type_only_where_it_is_exactly_that() {
        let number = |text: &str| Constant::Number(text.to_owned());
        let of = |constant: Constant, of| constant.value(&of, &Zone::default(), 7);
        assert_eq!(of(number("5"), DataType::Int64), Some(5_i64.into()));
        assert_eq!(of(number("5.5"), DataType::Int64), None);
        assert_eq!(of(number("-0"), DataType::Float64), Some(0.0_f64.into()));
        assert_eq!(of(number("-5"), DataType::UInt64), None);
        assert_eq!(of(number("5"), DataType::Utf8), None);
        assert_eq!(of(Constant::Text("5".to_owned()), DataType::Int64), Some(5_i64.into()));
        assert_eq!(of(Constant::Text("5.5".to_owned()), DataType::Int64), None);
        let instant = DataType::Timestamp(TimeUnit::Nanosecond, Some("+00:00".into()));
        let now = ScalarValue::TimestampNanosecond(Some(7), Some("+00:00".into()));
        assert_eq!(of(Constant::Text("now".to_owned()), instant), Some(now));
    }
}
