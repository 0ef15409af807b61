//! Parts and casts of times, and window frames of times.

use datafusion::arrow::datatypes::DataType;
use datafusion::sql::sqlparser::ast::{
    self, BinaryOperator, Expr, WindowFrameBound, WindowFrameUnits, WindowType,
};
use sql::ast::literal_text;
use values::pg_type as pg;

use crate::Rewriter;
use crate::tree::{called, cast, digits_of, fill, is_choice, is_null, operands, with_operands};

/// The beginnings of the units whose values were doubles. The others were integers.
const INEXACT_UNITS: [&str; 8] =
    ["epoch", "julian", "micros", "millis", "ms", "nanos", "sec", "us"];
/// The abbreviations that had summer time, each with a zone that has it.
const ZONES: [(&str, &str); 4] = [
    ("CET", "Europe/Brussels"),
    ("EET", "Europe/Athens"),
    ("MET", "Europe/Brussels"),
    ("WET", "Europe/Lisbon"),
];

impl Rewriter<'_> {
    pub(crate) fn of_times(&mut self, node: &Expr) -> Option<Expr> {
        match node {
            Expr::Extract { field, expr, .. } => {
                let unit = field.to_string().trim_matches('\'').to_lowercase();
                Some(self.part_of(&unit, expr))
            }
            Expr::AtTimeZone { timestamp, time_zone } => {
                let written = literal_text(time_zone)?;
                let (_, zone) =
                    ZONES.iter().find(|(short, _)| short.eq_ignore_ascii_case(written))?;
                let time_zone = Box::new(sql::ast::text(zone));
                Some(Expr::AtTimeZone { timestamp: timestamp.clone(), time_zone })
            }
            // A unit behind the string kept its fraction.
            Expr::Interval(ast::Interval {
                value,
                leading_field: Some(unit),
                last_field: None,
                ..
            }) => {
                let count = literal_text(value)
                    .filter(|it| it.contains('.') && it.parse::<f64>().is_ok())?;
                Some(fill(&format!("INTERVAL '{count} {unit}'"), &[]))
            }
            Expr::Cast { expr, data_type, .. } => self.cast_to_time(node, expr, data_type),
            Expr::BinaryOp { left, op: BinaryOperator::Minus, .. } => {
                let counts_days =
                    self.type_of(left).is(pg::DATE) && self.type_of(node).is(pg::INT4);
                counts_days.then(|| cast(node, "bigint"))
            }
            _ if is_choice(node) => {
                let types: Vec<_> = operands(node).iter().map(|it| self.type_of(it)).collect();
                let has = |oid| types.iter().any(|ty| ty.is(oid));
                (has(pg::DATE) && has(pg::TIMESTAMPTZ)).then(|| cast(node, "timestamp"))
            }
            _ => match (called(node)?.as_str(), operands(node).as_slice()) {
                ("date_part" | "datepart", [unit, time]) => {
                    Some(self.part_of(&literal_text(unit)?.to_lowercase(), time))
                }
                ("date", [days]) => self.cast_to_time(node, days, &ast::DataType::Date),
                ("age", [_, _]) => with_operands(node, |_, time| {
                    let is_zoned = self.type_of(time).is(pg::TIMESTAMPTZ);
                    is_zoned.then(|| fill("$1 AT TIME ZONE 'UTC'", &[time]))
                }),
                _ => None,
            },
        }
    }

    fn part_of(&mut self, unit: &str, time: &Expr) -> Expr {
        let is_untyped =
            literal_text(time).is_some() || is_null(time) || self.type_of(time).is(pg::TEXT);
        let time = if is_untyped { &cast(time, "timestamp") } else { time };
        let part = fill("date_part($1, $2)", &[&sql::ast::text(unit), time]);
        let is_inexact = unit == "s" || INEXACT_UNITS.iter().any(|start| unit.starts_with(start));
        if is_inexact { part } else { cast(&part, "integer") }
    }

    fn cast_to_time(&mut self, node: &Expr, operand: &Expr, to: &ast::DataType) -> Option<Expr> {
        match to {
            ast::DataType::Date if self.type_of(operand).form.is_integer() => {
                Some(fill("(DATE '1970-01-01' + $1::integer)", &[operand]))
            }
            // A literal counted seconds, as a bigint does.
            ast::DataType::Timestamp(None, _) => {
                with_operands(node, |_, count| digits_of(count).map(|_| cast(count, "bigint")))
            }
            ast::DataType::Timestamp(Some(digits @ (0 | 3 | 6)), zone) => {
                let ty = self.type_of(operand);
                let to = ast::DataType::Timestamp(None, *zone).to_string();
                if ty.is_number() {
                    let seconds = format!("($1::float8 / {})", 10_u32.pow(*digits as u32));
                    return Some(cast(&fill(&seconds, &[operand]), &to));
                }
                let unit = ["second", "milliseconds", "microseconds"][*digits as usize / 3];
                Some(fill(&format!("date_trunc('{unit}', $1::{to})"), &[operand]))
            }
            _ => None,
        }
    }

    /// Writes the offset of a `RANGE` of times as an interval. A bare number counted months.
    pub(crate) fn frame_in_months(&mut self, node: &mut Expr) {
        let Expr::Function(ast::Function { over: Some(WindowType::WindowSpec(window)), .. }) = node
        else {
            return;
        };
        let (Some(frame), [key]) = (&mut window.window_frame, window.order_by.as_slice()) else {
            return;
        };
        if frame.units != WindowFrameUnits::Range
            || !matches!(self.type_of(&key.expr).form, DataType::Timestamp(..) | DataType::Date32)
        {
            return;
        }
        for bound in [&mut frame.start_bound].into_iter().chain(&mut frame.end_bound) {
            if let WindowFrameBound::Preceding(Some(offset))
            | WindowFrameBound::Following(Some(offset)) = bound
                && let Some(count) = digits_of(offset)
            {
                **offset = fill(&format!("INTERVAL '{count} months'"), &[]);
            }
        }
    }
}
