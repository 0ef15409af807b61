//! Literals of intervals, with the fields that may follow them: `INTERVAL '1:30' MINUTE TO SECOND`.

use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast::{self, DateTimeField, IntervalFields};
use model::time::{HOUR_NS, MINUTE_NS};
use values::error::{Error, Result};
use values::interval::parse;
use values::pg_type::INTERVAL;

use crate::analyzer::Analyzer;
use crate::errors::refuse;
use crate::typed::Typed;

fn is_number(text: &str) -> bool {
    text.trim().parse::<f64>().is_ok_and(f64::is_finite)
}

/// Returns the text that follows INTERVAL, which may be a number without quotes.
fn text_of(tree: &ast::Expr) -> Result<String> {
    let text = match tree {
        ast::Expr::Value(ast::ValueWithSpan { value: ast::Value::Number(digits, _), span: _ }) => {
            Some(digits.clone())
        }
        ast::Expr::Value(value) => value.value.clone().into_string(),
        ast::Expr::UnaryOp { op: ast::UnaryOperator::Minus, expr } => {
            Some(format!("-{}", text_of(expr)?))
        }
        ast::Expr::UnaryOp { op: ast::UnaryOperator::Plus, expr } => Some(text_of(expr)?),
        _ => None,
    };
    text.ok_or_else(|| {
        Error::syntax("INTERVAL needs a literal").hint("cast the value, as in $1::interval")
    })
}

/// Returns an operand whose first number has become an interval, as in `INTERVAL -1 * n`.
fn signed_literal(sign: ast::UnaryOperator, operand: &ast::Expr) -> Option<ast::Expr> {
    match operand {
        ast::Expr::BinaryOp { left, op, right } => Some(ast::Expr::BinaryOp {
            left: Box::new(signed_literal(sign, left)?),
            op: op.clone(),
            right: right.clone(),
        }),
        ast::Expr::Value(_) if text_of(operand).is_ok() => {
            Some(ast::Expr::Interval(ast::Interval {
                value: Box::new(ast::Expr::UnaryOp { op: sign, expr: Box::new(operand.clone()) }),
                leading_field: None,
                leading_precision: None,
                last_field: None,
                fractional_seconds_precision: None,
            }))
        }
        _ => None,
    }
}

/// Returns PostgreSQL's fields for the first and the last one that are written.
fn fields(first: &DateTimeField, last: Option<&DateTimeField>) -> Option<IntervalFields> {
    use DateTimeField::{Day, Hour, Minute, Month, Second, Year};
    Some(match (first, last) {
        (Year, None) => IntervalFields::Year,
        (Month, None) => IntervalFields::Month,
        (Day, None) => IntervalFields::Day,
        (Hour, None) => IntervalFields::Hour,
        (Minute, None) => IntervalFields::Minute,
        (Second, None) => IntervalFields::Second,
        (Year, Some(Month)) => IntervalFields::YearToMonth,
        (Day, Some(Hour)) => IntervalFields::DayToHour,
        (Day, Some(Minute)) => IntervalFields::DayToMinute,
        (Day, Some(Second)) => IntervalFields::DayToSecond,
        (Hour, Some(Minute)) => IntervalFields::HourToMinute,
        (Hour, Some(Second)) => IntervalFields::HourToSecond,
        (Minute, Some(Second)) => IntervalFields::MinuteToSecond,
        _ => return None,
    })
}

/// Returns the smallest unit of some fields.
fn last_unit(fields: Option<IntervalFields>) -> &'static str {
    match fields {
        Some(IntervalFields::Year) => "year",
        Some(IntervalFields::Month | IntervalFields::YearToMonth) => "month",
        Some(IntervalFields::Day) => "day",
        Some(IntervalFields::Hour | IntervalFields::DayToHour) => "hour",
        Some(
            IntervalFields::Minute | IntervalFields::DayToMinute | IntervalFields::HourToMinute,
        ) => "minute",
        Some(
            IntervalFields::Second
            | IntervalFields::DayToSecond
            | IntervalFields::HourToSecond
            | IntervalFields::MinuteToSecond,
        )
        | None => "second",
    }
}

/// Writes out what some fields make of a text: its last number has their smallest unit.
fn in_full(text: &str, fields: Option<IntervalFields>) -> String {
    let words: Vec<&str> = text.split_whitespace().collect();
    match (words.as_slice(), fields) {
        ([days, hours], Some(IntervalFields::DayToHour)) if is_number(days) && is_number(hours) => {
            format!("{days} day {hours} hour")
        }
        ([before @ .., clock], Some(IntervalFields::MinuteToSecond))
            if clock.matches(':').count() == 1 =>
        {
            let (minutes, seconds) = clock.split_once(':').unwrap_or_default();
            let sign = if minutes.starts_with('-') { "-" } else { "" };
            let days = if matches!(before, [days] if is_number(days)) { " day" } else { "" };
            format!("{}{days} {minutes} minute {sign}{seconds} second", before.join(" "))
        }
        ([.., last], _) if is_number(last) => format!("{text} {}", last_unit(fields)),
        _ => text.to_owned(),
    }
}

impl Analyzer<'_> {
    /// Returns `… INTERVAL -1` with the literal that it is where no column is named `interval`. The parser cannot
    /// know that, and has made a sum or a difference of it.
    pub(super) fn with_signed_interval(
        &self,
        left: &ast::Expr,
        op: &ast::BinaryOperator,
        right: &ast::Expr,
    ) -> Option<ast::Expr> {
        let sign = match op {
            ast::BinaryOperator::Minus => ast::UnaryOperator::Minus,
            ast::BinaryOperator::Plus => ast::UnaryOperator::Plus,
            _ => return None,
        };
        match left {
            ast::Expr::BinaryOp { left, op: outer, right: last } => {
                let last = Box::new(self.with_signed_interval(last, op, right)?);
                Some(ast::Expr::BinaryOp { left: left.clone(), op: outer.clone(), right: last })
            }
            ast::Expr::Identifier(name)
                if name.quote_style.is_none()
                    && name.value.eq_ignore_ascii_case("interval")
                    && matches!(self.unqualified(name), Ok(None)) =>
            {
                signed_literal(sign, right)
            }
            _ => None,
        }
    }

    pub(super) fn interval(&mut self, interval: &ast::Interval) -> Result<Typed> {
        let ast::Interval {
            value,
            leading_field,
            leading_precision,
            last_field,
            fractional_seconds_precision,
        } = interval;
        let text = text_of(value)?;
        let Some(first) = leading_field else { return self.input(&text, &self.usual(INTERVAL)) };
        let is_second = *first == DateTimeField::Second;
        refuse(&[(
            leading_precision.is_some() && !is_second,
            "the precision of the first field of an interval",
        )])?;
        let digits = fractional_seconds_precision.or(*leading_precision);
        match fields(first, last_field.as_ref()) {
            Some(fields) => self.interval_with_fields(&text, Some(fields), digits),
            None if last_field.is_none() => {
                self.input(&format!("{text} {first}"), &self.usual(INTERVAL))
            }
            None => Err(Error::syntax("invalid fields of an interval")),
        }
    }

    /// Drops what is smaller than some fields from a computed interval, and rounds its seconds.
    pub(super) fn cut_to_fields(
        &mut self,
        span: Typed,
        fields: Option<IntervalFields>,
        digits: Option<u64>,
    ) -> Result<Typed> {
        const ROUNDED: &str = "date_trunc('minute', $1)
        + make_interval(secs => round(extract(second FROM $1)::numeric, $2)::float8)";
        match (last_unit(fields), digits) {
            ("second", None) => Ok(span),
            ("second", Some(digits)) => {
                self.expand(ROUNDED, vec![span, Typed::literal(digits.min(9) as i32)])
            }
            (unit, _) => self.function("date_trunc", vec![Typed::literal(unit), span]),
        }
    }

    /// Reads an interval, drops what is smaller than its fields, and rounds it to some digits of a second.
    pub(super) fn interval_with_fields(
        &mut self,
        text: &str,
        fields: Option<IntervalFields>,
        digits: Option<u64>,
    ) -> Result<Typed> {
        let Some((months, days, ns)) = parse(&in_full(text, fields)) else {
            return self.input(text, &self.usual(INTERVAL));
        };
        let (months, days, ns) = match last_unit(fields) {
            "year" => (months / 12 * 12, 0, 0),
            "month" => (months, 0, 0),
            "day" => (months, days, 0),
            "hour" => (months, days, ns / HOUR_NS * HOUR_NS),
            "minute" => (months, days, ns / MINUTE_NS * MINUTE_NS),
            _ => {
                let unit = 10_i64.pow(9 - digits.map_or(9, |digits| digits.min(9) as u32));
                (months, days, ns.saturating_add(ns.signum() * (unit / 2)) / unit * unit)
            }
        };
        Ok(Typed::literal(ScalarValue::new_interval_mdn(months, days, ns)))
    }
}
