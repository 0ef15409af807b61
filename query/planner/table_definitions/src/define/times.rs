//! Whether the value of an expression may depend on the clock or the time zone of its writer.
//!
//! An instant, a `timestamptz`, is the same in all zones, but most that is computed of it is not. So an index or a
//! generated column may use one only in the ways that are listed here.

use std::ptr;

use datafusion::sql::sqlparser::ast::{self, BinaryOperator, Expr};
use model::ordinary::ColumnType;
use sql::ast::{cast_to, literal_text};

use super::draft::Table;
use super::expressions::{arguments, column_named, each_part, function_name, unnested};

/// The instants within expressions over a table.
pub(super) struct Instants<'a> {
    pub(super) table: &'a Table,
}

impl Instants<'_> {
    /// Returns the parts of an expression that must not be instants; only the planner knows their types.
    /// `keeps_instant` says whether the whole value may be one.
    pub(super) fn doubtful_parts(&self, expression: &Expr, keeps_instant: bool) -> Vec<Expr> {
        use Expr::{AtTimeZone, Cast, Function, TypedString};
        let mut safe = Vec::new();
        let mut allow = |operands: Vec<&Expr>| {
            safe.extend(self.all_fixed(operands).into_iter().flatten().map(ptr::from_ref));
        };
        if keeps_instant {
            allow(vec![expression]);
        }
        each_part(expression, &mut |part| allow(self.operands_without_zone(part)));
        let mut parts = Vec::new();
        each_part(expression, &mut |part| {
            let may_be_instant = self.column_type(part).is_some_and(is_instant)
                || matches!(part, AtTimeZone { .. } | Cast { .. } | Function(_) | TypedString(_));
            if may_be_instant && !safe.contains(&ptr::from_ref(part)) {
                parts.push(part.clone());
            }
        });
        parts
    }

    /// Returns whether a doubtful part is AT TIME ZONE of a value that is not a known instant.
    pub(super) fn converts_local_time(&self, part: &Expr) -> bool {
        converted(part).is_some_and(|time| self.fixed(time).is_none())
    }

    /// Returns the operands of an operation that needs no zone if all of them are instants.
    fn operands_without_zone<'e>(&self, part: &'e Expr) -> Vec<&'e Expr> {
        use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, Minus, NotEq};
        match part {
            Expr::IsNull(only) | Expr::IsNotNull(only) => vec![only],
            Expr::BinaryOp { left, op: Eq | NotEq | Lt | LtEq | Gt | GtEq, right }
            | Expr::IsDistinctFrom(left, right)
            | Expr::IsNotDistinctFrom(left, right) => vec![left, right],
            // A literal without a type might be an interval.
            Expr::BinaryOp { left, op: Minus, right }
                if literal_text(unnested(right)).is_none() =>
            {
                vec![left, right]
            }
            Expr::Between { expr, low, high, .. } => vec![expr, low, high],
            Expr::Function(call) if function_name(call) == "tstzrange" => {
                let is_null = |bound: &Expr| matches!(bound, Expr::Value(own) if own.value == ast::Value::Null);
                arguments(call)
                    .into_iter()
                    .flatten()
                    .take(2)
                    .filter(|bound| !is_null(bound))
                    .collect()
            }
            _ => Vec::from_iter(converted(part)),
        }
    }

    fn all_fixed<'e>(&self, parts: Vec<&'e Expr>) -> Option<Vec<&'e Expr>> {
        let each: Option<Vec<_>> = parts.into_iter().map(|part| self.fixed(part)).collect();
        Some(each?.concat())
    }

    /// If an expression is one instant in all zones, returns it and the instants from which it is chosen.
    fn fixed<'e>(&self, part: &'e Expr) -> Option<Vec<&'e Expr>> {
        let part = unnested(part);
        let is_local = |time| {
            self.column_type(unnested(time))
                .is_some_and(|own| own.narrow() == ColumnType::Timestamp)
        };
        let choices = match part {
            _ if is_absolute(part) || self.column_type(part).is_some_and(is_instant) => Vec::new(),
            _ if converted(part).is_some_and(is_local) => Vec::new(),
            Expr::Function(call) => {
                match (function_name(call).as_str(), arguments(call)?.as_slice()) {
                    // A literal at the front might give the call another type.
                    ("coalesce" | "greatest" | "least" | "nullif", choices @ [first, ..])
                        if !is_absolute(first) =>
                    {
                        choices.to_vec()
                    }
                    ("time_bucket", [_, time]) => vec![*time],
                    ("time_bucket", [_, time, zone]) if literal_text(zone).is_some() => vec![*time],
                    ("uuid_timestamp" | "uuid_timestamp_micros", [_]) => Vec::new(),
                    ("lower" | "upper", [range])
                        if self
                            .column_type(range)
                            .is_some_and(|own| own.extension_type().is_some()) =>
                    {
                        Vec::new()
                    }
                    ("to_timestamp", [seconds]) if self.is_number(seconds) => Vec::new(),
                    _ => return None,
                }
            }
            _ => return None,
        };
        Some([self.all_fixed(choices)?, vec![part]].concat())
    }

    fn is_number(&self, part: &Expr) -> bool {
        use BinaryOperator::{Divide, Minus, Modulo, Multiply, Plus};
        use ColumnType::{F32, F64, FreeNumeric, I16, I32, I64, Numeric};
        match unnested(part) {
            Expr::Value(literal) => matches!(literal.value, ast::Value::Number(..)),
            Expr::BinaryOp { left, op: Plus | Minus | Multiply | Divide | Modulo, right } => {
                self.is_number(left) && self.is_number(right)
            }
            Expr::Cast { data_type, .. } => {
                use ast::DataType as Sql;
                matches!(
                    data_type,
                    Sql::Int(_)
                        | Sql::Integer(_)
                        | Sql::Int4(_)
                        | Sql::BigInt(_)
                        | Sql::Int8(_)
                        | Sql::Float(_)
                        | Sql::Float8
                        | Sql::DoublePrecision
                        | Sql::Numeric(_)
                )
            }
            other => matches!(
                self.column_type(other),
                Some(I16 | I32 | I64 | F32 | F64 | Numeric(_) | FreeNumeric(_))
            ),
        }
    }

    fn column_type(&self, part: &Expr) -> Option<&ColumnType> {
        Some(&self.table.definition.column(&column_named(part)?)?.1.column_type)
    }
}

/// Returns the time of AT TIME ZONE, or of its other spelling.
fn converted(part: &Expr) -> Option<&Expr> {
    match part {
        Expr::AtTimeZone { timestamp, .. } => Some(timestamp),
        Expr::Function(call) if function_name(call) == "timezone" => arguments(call)?.pop(),
        _ => None,
    }
}

/// Returns whether a type is `timestamptz` or an array of it.
pub(super) fn is_instant(column_type: &ColumnType) -> bool {
    column_type.element().narrow() == ColumnType::TimestampTz
}

/// Returns whether an expression is a literal that is one instant in all zones: an infinity, or a time with an offset.
fn is_absolute(part: &Expr) -> bool {
    use ast::TimezoneInfo::{Tz, WithTimeZone};
    let has_offset = |text: &str| {
        let time = text.split_once(':').map_or("", |(_, rest)| rest);
        let offset = time.trim_start_matches(|c: char| c.is_ascii_digit() || ":. ".contains(c));
        !text.contains('{') && (offset.starts_with(['+', '-']) || matches!(offset, "Z" | "UTC"))
    };
    let is_infinite = |text: &str| values::infinity::infinity(text).is_some();
    match unnested(part) {
        Expr::Cast { expr, data_type: ast::DataType::Timestamp(_, Tz | WithTimeZone), .. } => {
            is_absolute(expr)
        }
        Expr::Cast {
            expr, data_type: ast::DataType::Date | ast::DataType::Timestamp(..), ..
        } => literal_text(unnested(expr)).is_some_and(is_infinite),
        Expr::TypedString(typed) => {
            is_absolute(&cast_to(Expr::Value(typed.value.clone()), typed.data_type.clone()))
        }
        other => literal_text(other).is_some_and(|text| is_infinite(text) || has_offset(text)),
    }
}

/// Returns whether a word such as 'today' may be read as a time.
pub(super) fn depends_on_clock(table: &Table, expression: &Expr) -> bool {
    use ColumnType::{Date, Time, Timestamp, TimestampTz};
    use ast::DataType as Sql;
    let (mut has_word, mut has_time) = (false, false);
    each_part(expression, &mut |part| {
        let text = match part {
            Expr::TypedString(typed) => typed.value.clone().into_string(),
            _ => literal_text(part).map(str::to_owned),
        };
        let text = text.unwrap_or_default().to_lowercase();
        let mut words = text.split_whitespace();
        has_word |= words.any(|word| ["now", "today", "tomorrow", "yesterday"].contains(&word));
        let column = column_named(part).and_then(|name| table.definition.column(&name));
        has_time |= column.is_some_and(|(_, one)| {
            matches!(one.column_type.narrow(), Date | Time | Timestamp | TimestampTz)
        });
        has_time |= match part {
            Expr::Cast { data_type, .. } => {
                matches!(data_type, Sql::Date | Sql::Time(..) | Sql::Timestamp(..))
            }
            _ => matches!(part, Expr::TypedString(_)),
        };
    });
    has_word && has_time
}
