//! Calls and parts of instants that PostgreSQL knows, written as others.
//!
//! | written                                                  | planned                                         |
//! |----------------------------------------------------------|-------------------------------------------------|
//! | `array_remove(a, x)`, `array_replace(…)`                 | those of DataFusion that take all               |
//! | `array_length(a, 1)`, `array_ndims(a)`                   | NULL of an empty array                          |
//! | `cardinality(a)`, `array_position(a, x)` …               | an integer                                      |
//! | `trim_array(a, n)`, `array_fill(x, ARRAY[n])`            | a slice, a repetition                           |
//! | `date_trunc('decade', t)` and longer                     | the year, less the years since the decade began |
//! | `date_trunc(unit, t, zone)`                              | cut where that zone's clocks show it            |
//! | `extract(century FROM t)`, `date_part('julian', t)` …    | what the year or the epoch tells                |
//! | `make_timestamptz(…)`                                    | `make_timestamp(…)` in a zone                   |
//! | `substring(s FROM p)`                                    | a part of `regexp_match`                        |
//! | `mode() WITHIN GROUP (ORDER BY x)`                       | `mode(x)`                                       |
//! | `percentile_disc(p) WITHIN GROUP (…)`, `percentile_cont` | functions of the values in order                |
//! | `encode(b, 'base64')`, `encode(b, 'escape')`             | with the signs that fill it up, a function      |
//! | `x LIKE p ESCAPE e`                                      | the pattern with backslashes                    |

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{self, ArrayElemTypeDef, BinaryOperator, DataType, Expr};
use expressions::functions::arrays::WITHOUT;
use expressions::functions::epoch::EPOCH_OF;
use expressions::functions::percentiles::{CONTINUOUS, DISCRETE};
use expressions::functions::postgres::ZONE_SECONDS;
use expressions::functions::texts::{ESCAPED, LIKE_OF};
use expressions::rules::timestamps::TIMEZONE;
use values::regex::of_like;

use crate::ast::cast_to;
use crate::desugar::integers::is_int4;
use crate::desugar::operators::{binary, case};
use crate::desugar::{call, fraction, function, literal_text, number, quoted, text};
use crate::visit::visit_expressions;

const INTEGER: DataType = DataType::Integer(None);

/// Returns what a call is planned as.
pub(super) fn respelt(written: &ast::Function) -> Option<Expr> {
    if let Some(ordered) = within_group(written) {
        return Some(ordered);
    }
    let (name, args) = call(written)?;
    let args: Vec<Expr> = args.into_iter().cloned().collect();
    let of = |name: &str| Some(function(name, args.clone()));
    match (name.as_str(), args.as_slice()) {
        ("array_remove", [_, _]) => of(WITHOUT),
        ("array_replace", [_, _, _]) => of("array_replace_all"),
        ("array_length", [array, one]) if is_one(one) => {
            let length = function(&name, vec![array.clone()]);
            Some(integer(function("nullif", vec![length, number(0)])))
        }
        ("array_length" | "array_position" | "cardinality", _) => Some(integer(of(&name)?)),
        ("array_positions", _) => {
            let of_integers = ArrayElemTypeDef::SquareBracket(Box::new(INTEGER), None);
            Some(cast_to(of(&name)?, DataType::Array(of_integers)))
        }
        ("array_ndims", [array]) => Some(of_elements(array, integer(of(&name)?))),
        ("array_dims", [array]) => {
            let lengths = vec![of(&name)?, text("][1:")];
            let parts = vec![text("[1:"), function("array_to_string", lengths), text("]")];
            Some(of_elements(array, function("concat", parts)))
        }
        ("trim_array", [array, count]) => {
            let length = function("cardinality", vec![array.clone()]);
            let length = cast_to(length, DataType::BigInt(None));
            let end = binary(length, BinaryOperator::Minus, nested(count));
            Some(function("array_slice", vec![array.clone(), number(1), end]))
        }
        ("array_fill", [value, Expr::Array(lengths)]) => match lengths.elem.as_slice() {
            [length] => Some(function("array_repeat", vec![value.clone(), length.clone()])),
            _ => None,
        },
        ("date_trunc", [unit, instant]) => truncated(literal_text(unit)?, instant),
        ("date_trunc", [unit, instant, zone]) => {
            let unit = literal_text(unit)?;
            let wall = function(TIMEZONE, vec![zone.clone(), instant.clone()]);
            let cut = truncated(unit, &wall);
            let cut = cut.unwrap_or_else(|| function("date_trunc", vec![text(unit), wall]));
            Some(function(TIMEZONE, vec![zone.clone(), cut]))
        }
        ("date_part", [field, instant]) => part(literal_text(field)?, instant),
        ("make_timestamptz", [parts @ .., zone]) if parts.len() == 6 => {
            let wall = function("make_timestamp", parts.to_vec());
            Some(function(TIMEZONE, vec![zone.clone(), wall]))
        }
        ("make_timestamptz", _) => {
            let instant = DataType::Timestamp(None, ast::TimezoneInfo::Tz);
            Some(cast_to(of("make_timestamp")?, instant))
        }
        ("age", [later, earlier]) if args.iter().any(|arg| literal_text(arg).is_some()) => {
            let instant = |time: &Expr| {
                cast_to(time.clone(), DataType::Timestamp(None, ast::TimezoneInfo::Tz))
            };
            Some(function("age", vec![instant(later), instant(earlier)]))
        }
        ("date", [time]) => Some(cast_to(time.clone(), DataType::Date)),
        ("encode", [bytes, form]) => Some(encoded(bytes, form)),
        ("decode", [bytes, form]) if literal_text(form) == Some("escape") => {
            Some(cast_to(bytes.clone(), DataType::Bytea))
        }
        ("pg_typeof", [value]) if is_int4(value) => {
            Some(function(&name, vec![integer(value.clone())]))
        }
        ("isfinite", [time]) => {
            Some(Expr::Nested(Box::new(binary(nested(time), BinaryOperator::Eq, nested(time)))))
        }
        _ => None,
    }
}

/// Writes `x LIKE ANY (ARRAY[a, b])` as `x LIKE a OR x LIKE b`.
pub(super) fn like_any(expr: &mut Expr) {
    /// A longer chain would be too deep.
    const PATTERNS_MAX: usize = 100;
    let (Expr::Like { any: true, expr: text, pattern, .. }
    | Expr::ILike { any: true, expr: text, pattern, .. }) = &*expr
    else {
        return;
    };
    let mut array = pattern.as_ref();
    while let Expr::Nested(inner) = array {
        array = inner;
    }
    let Expr::Array(patterns) = array else { return };
    // The text is repeated: nested calls would multiply.
    let is_like = |part: &Expr| match part {
        Expr::Like { .. } | Expr::ILike { .. } => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    };
    if patterns.elem.len() > PATTERNS_MAX || visit_expressions(text.as_ref(), is_like).is_break() {
        return;
    }
    let like = |one: &Expr| {
        let mut like = expr.clone();
        if let Expr::Like { any, pattern, .. } | Expr::ILike { any, pattern, .. } = &mut like {
            (*any, **pattern) = (false, one.clone());
        }
        like
    };
    let all =
        patterns.elem.iter().map(like).reduce(|all, one| binary(all, BinaryOperator::Or, one));
    if let Some(all) = all {
        *expr = Expr::Nested(Box::new(all));
    }
}

fn encoded(bytes: &Expr, form: &Expr) -> Expr {
    // A literal is read as bytes.
    let bytes = match literal_text(bytes) {
        Some(_) => cast_to(bytes.clone(), DataType::Bytea),
        None => bytes.clone(),
    };
    match literal_text(form) {
        Some("escape") => function(ESCAPED, vec![bytes]),
        Some("base64") => function("encode", vec![bytes, text("base64pad")]),
        _ => function("encode", vec![bytes, form.clone()]),
    }
}

/// Returns what is planned where a part of an instant or a span is taken, `None` where the planner knows it.
pub(super) fn part(field: &str, of: &Expr) -> Option<Expr> {
    let year = || function("date_part", vec![text("year"), of.clone()]);
    let years = |before: u64, count: u64| {
        let shifted = Expr::Nested(Box::new(binary(year(), BinaryOperator::Plus, number(before))));
        Expr::Nested(Box::new(binary(shifted, BinaryOperator::Divide, number(count))))
    };
    let epoch = || function(EPOCH_OF, vec![of.clone()]);
    let of_zone = |unit: u64, within: Option<u64>| {
        let seconds = function(ZONE_SECONDS, vec![of.clone()]);
        let units = Expr::Nested(Box::new(binary(seconds, BinaryOperator::Divide, number(unit))));
        let Some(within) = within else { return units };
        Expr::Nested(Box::new(binary(units, BinaryOperator::Modulo, number(within))))
    };
    Some(match field.to_ascii_lowercase().as_str() {
        "second" | "seconds" => fraction(of.clone(), "1e9"),
        "millisecond" | "milliseconds" => fraction(of.clone(), "1e6"),
        "microsecond" | "microseconds" => fraction(of.clone(), "1e3"),
        "epoch" => epoch(),
        "timezone" => function(ZONE_SECONDS, vec![of.clone()]),
        "timezone_hour" => of_zone(3_600, None),
        "timezone_minute" => of_zone(60, Some(60)),
        "decade" | "decades" => years(0, 10),
        "century" | "centuries" => years(99, 100),
        "millennium" | "millennia" => years(999, 1000),
        // The Julian day that begins at midnight.
        "julian" => {
            let days = binary(epoch(), BinaryOperator::Divide, number(86_400));
            Expr::Nested(Box::new(binary(days, BinaryOperator::Plus, number(2_440_588))))
        }
        _ => return None,
    })
}

/// Returns `substring(text FROM pattern)` as what it matches.
pub(super) fn substring(expr: &Expr) -> Option<Expr> {
    let Expr::Substring { expr: of, substring_from: Some(from), substring_for: None, .. } = expr
    else {
        return None;
    };
    literal_text(from)?;
    Some(first_match(of.as_ref().clone(), from.as_ref().clone()))
}

/// Writes a pattern that has another escape than a backslash with backslashes.
pub(super) fn escaped(expr: &mut Expr) {
    let (Expr::Like { pattern, escape_char, .. } | Expr::ILike { pattern, escape_char, .. }) = expr
    else {
        return;
    };
    let Some(escape) = escape_char.as_ref().and_then(|escape| quoted(&escape.value)) else {
        return;
    };
    if escape == "\\" {
        return;
    }
    **pattern = match literal_text(pattern).and_then(|literal| of_like(literal, escape).ok()) {
        Some(written) => text(&written),
        None => function(LIKE_OF, vec![pattern.as_ref().clone(), text(escape)]),
    };
    *escape_char = None;
}

/// Makes PostgreSQL's integer of a count, which has no sign in DataFusion.
fn integer(count: Expr) -> Expr {
    cast_to(count, INTEGER)
}

fn nested(expr: &Expr) -> Expr {
    Expr::Nested(Box::new(expr.clone()))
}

fn is_one(expr: &Expr) -> bool {
    expr.to_string() == "1"
}

/// Returns NULL where an array is NULL or has no elements.
fn of_elements(array: &Expr, value: Expr) -> Expr {
    let count = function("cardinality", vec![array.clone()]);
    let has_elements = binary(count, BinaryOperator::Gt, number(0));
    let null = Expr::Value(ast::Value::Null.with_empty_span());
    case(vec![(has_elements, value)], null)
}

/// The first group of the first match, or the match.
fn first_match(of: Expr, pattern: Expr) -> Expr {
    function("array_element", vec![function("regexp_match", vec![of, pattern]), number(1)])
}

/// Cuts an instant where DataFusion does not know the unit, or knows it by another name.
fn truncated(unit: &str, instant: &Expr) -> Option<Expr> {
    let unit = unit.to_ascii_lowercase();
    let cut = |unit: &str| function("date_trunc", vec![text(unit), instant.clone()]);
    let year = || function("date_part", vec![text("year"), instant.clone()]);
    // How many years it is since the decade, the century, the millennium began.
    let since = |first: u64, length: u64| {
        let years = Expr::Nested(Box::new(binary(year(), BinaryOperator::Minus, number(first))));
        let years = binary(years, BinaryOperator::Modulo, number(length));
        let span = function("make_interval", vec![years]);
        Expr::Nested(Box::new(binary(cut("year"), BinaryOperator::Minus, span)))
    };
    Some(match unit.as_str() {
        "milliseconds" | "microseconds" | "seconds" | "minutes" | "hours" | "days" | "weeks"
        | "months" | "quarters" | "years" => cut(unit.trim_end_matches('s')),
        "decade" | "decades" => since(0, 10),
        "century" | "centuries" => since(1, 100),
        "millennium" | "millennia" => since(1, 1000),
        _ => return None,
    })
}

/// Writes aggregates of values in order that DataFusion does not know so.
fn within_group(written: &ast::Function) -> Option<Expr> {
    let [ordered] = written.within_group.as_slice() else { return None };
    let ast::FunctionArguments::List(list) = &written.args else { return None };
    let value = &ordered.expr;
    let name = written.name.to_string().to_lowercase();
    let mut plain = written.clone();
    plain.within_group = Vec::new();
    let unnamed = |expr: &Expr| ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(expr.clone()));
    match (name.as_str(), list.args.as_slice()) {
        ("mode", []) => {
            plain.args = ast::FunctionArguments::List(ast::FunctionArgumentList {
                args: vec![unnamed(value)],
                ..list.clone()
            });
            Some(Expr::Function(plain))
        }
        (
            "percentile_disc" | "percentile_cont",
            [ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(share))],
        ) => {
            let known = Expr::IsNotNull(Box::new(nested(value)));
            let filter = match plain.filter.take() {
                Some(filter) => binary(nested(&filter), BinaryOperator::And, known),
                None => known,
            };
            plain.filter = Some(Box::new(filter));
            plain.args = ast::FunctionArguments::List(ast::FunctionArgumentList {
                args: vec![unnamed(value)],
                ..list.clone()
            });
            plain.name = ast::ObjectName::from(vec![ast::Ident::new("array_agg")]);
            let kind = if name == "percentile_cont" { CONTINUOUS } else { DISCRETE };
            let descends = Expr::value(ast::Value::Boolean(ordered.options.asc == Some(false)));
            Some(function(kind, vec![Expr::Function(plain), share.clone(), descends]))
        }
        _ => None,
    }
}
