//! Casts of literals to types the planner does not know, or reads otherwise than PostgreSQL.
//!
//! | written                       | planned                                       |
//! |-------------------------------|-----------------------------------------------|
//! | `'{1,2}'::bigint[]`           | `ARRAY[1::bigint, 2::bigint]`                 |
//! | `'\x00ff'::bytea`             | `decode('00ff', 'hex')`                       |
//! | `12.50::numeric(9, 2)`        | `'12.50'::numeric(9, 2)`: by way of no double |
//! | `1e-3::numeric`               | `'0.001'::numeric(4, 3)`                      |
//! | `x::varchar(2)`, `x::char(2)` | `left(x::text, 2)`                            |
//! | `x::uuid`                     | the text in the spelling that is stored       |
//! | `x::json`, `x::jsonb`         | x, once it is known to be JSON                |
//! | `x::regclass`, `x::oid` …     | a call: its result is no plain number         |

use datafusion::sql::sqlparser::ast::{self, DataType, Expr, Value};
use expressions::functions::{json, objects};
use values::array::parse_nested;
use values::declared::uuid;
use values::error::{Error, Result};

use crate::ast::cast_to;
use crate::desugar::{function, literal_text, text};
use crate::parser::fold;

fn is_hex(text: &str) -> bool {
    text.len().is_multiple_of(2) && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Rewrites a cast.
pub(super) fn cast(expr: &mut Expr) -> Result<()> {
    let Expr::Cast { expr: inner, data_type, .. } = expr else { return Ok(()) };
    let rewritten = match data_type {
        DataType::JSON => function(json::CHECKED, vec![inner.as_ref().clone()]),
        DataType::JSONB => function(json::BINARY, vec![inner.as_ref().clone()]),
        DataType::Array(element) => {
            let (Some(literal), Some(element)) = (literal_text(inner), element_type(element))
            else {
                return Ok(());
            };
            array(literal, element)?
        }
        DataType::Bytea => match literal_text(inner).and_then(|text| text.strip_prefix("\\x")) {
            Some(hex) if is_hex(hex) => function("decode", vec![text(hex), text("hex")]),
            Some(hex) => {
                let message = format!("invalid hexadecimal data: \"{hex}\"");
                return Err(Error::new("22P02", message));
            }
            None => match literal_text(inner) {
                Some(text) if text.contains('\\') => bytes_of(text)?,
                _ => return Ok(()),
            },
        },
        DataType::Char(None) | DataType::Character(None) => function(
            "left",
            vec![cast_to(inner.as_ref().clone(), DataType::Text), crate::desugar::number(1)],
        ),
        DataType::Char(length)
        | DataType::Character(length)
        | DataType::Varchar(length)
        | DataType::CharacterVarying(length)
        | DataType::CharVarying(length) => {
            let Some(ast::CharacterLength::IntegerLength { length, .. }) = length else {
                return Ok(());
            };
            let whole = cast_to(inner.as_ref().clone(), DataType::Text);
            function("left", vec![whole, crate::desugar::number(*length)])
        }
        DataType::Uuid => return spell_as_uuid(inner),
        DataType::Numeric(digits) | DataType::Decimal(digits) | DataType::Dec(digits) => {
            exact(inner)?;
            if let (ast::ExactNumberInfo::None, Some((all, behind))) = (&*digits, digits_of(inner))
            {
                *digits = ast::ExactNumberInfo::PrecisionAndScale(all, behind);
            }
            return Ok(());
        }
        DataType::Regclass => function("__regclass", vec![inner.as_ref().clone()]),
        DataType::Custom(name, arguments) if arguments.is_empty() => {
            let name = name.0.last().and_then(|part| part.as_ident()).map(fold);
            match name.as_deref().and_then(objects::cast_function) {
                Some(called) => function(called, vec![inner.as_ref().clone()]),
                None => return Ok(()),
            }
        }
        _ => return Ok(()),
    };
    *expr = rewritten;
    Ok(())
}

fn spell_as_uuid(value: &mut Expr) -> Result<()> {
    *value = match literal_text(value) {
        Some(written) => text(&uuid(written)?),
        // NULL, or a parameter that takes its type from the cast.
        None if matches!(value, Expr::Value(_)) => return Ok(()),
        None => function("__uuid", vec![cast_to(value.clone(), DataType::Text)]),
    };
    Ok(())
}

/// Returns the type of the elements that an array is declared of.
pub fn element_type(element: &ast::ArrayElemTypeDef) -> Option<&DataType> {
    match element {
        ast::ArrayElemTypeDef::SquareBracket(element, _)
        | ast::ArrayElemTypeDef::AngleBracket(element)
        | ast::ArrayElemTypeDef::Parenthesis(element) => Some(element),
        ast::ArrayElemTypeDef::None => None,
    }
}

/// As in PostgreSQL, the text decides how many dimensions there are, not the type.
fn array(literal: &str, of: &DataType) -> Result<Expr> {
    if let DataType::Array(inner) = of
        && let Some(inner) = element_type(inner)
    {
        return array(literal, inner);
    }
    let read = parse_nested(literal)?;
    let element = |element: Option<String>| {
        cast_to(element.map_or_else(|| Expr::value(Value::Null), |one| text(&one)), of.clone())
    };
    let brackets = |elem: Vec<Expr>| Expr::Array(ast::Array { elem, named: true });
    let mut elements: Vec<Expr> = read.elements.into_iter().map(element).collect();
    if elements.is_empty() {
        let of = ast::ArrayElemTypeDef::SquareBracket(Box::new(of.clone()), None);
        return Ok(cast_to(brackets(elements), DataType::Array(of)));
    }
    for length in read.lengths[1..].iter().rev() {
        elements = elements.chunks(*length).map(|row| brackets(row.to_vec())).collect();
    }
    Ok(brackets(elements))
}

/// Makes bytes of a text with escapes: `\\` and three octal digits.
fn bytes_of(literal: &str) -> Result<Expr> {
    let malformed = || Error::new("22P02", "invalid input syntax for type bytea");
    let (mut hex, mut left) = (String::new(), literal.as_bytes());
    while let Some((first, rest)) = left.split_first() {
        let byte = match (first, rest) {
            (b'\\', [b'\\', after @ ..]) => {
                left = after;
                b'\\'
            }
            (b'\\', [a @ b'0'..=b'3', b @ b'0'..=b'7', c @ b'0'..=b'7', after @ ..]) => {
                left = after;
                (a - b'0') * 64 + (b - b'0') * 8 + (c - b'0')
            }
            (b'\\', _) => return Err(malformed()),
            (byte, after) => {
                left = after;
                *byte
            }
        };
        hex.push_str(&format!("{byte:02x}"));
    }
    Ok(function("decode", vec![text(&hex), text("hex")]))
}

/// Makes a text of a number with a fraction, or of more digits than a whole number has.
fn exact(inner: &mut Expr) -> Result<()> {
    let number = match &*inner {
        Expr::UnaryOp { op: ast::UnaryOperator::Minus, expr } => plain_number(expr, "-"),
        other => plain_number(other, ""),
    };
    let written = literal_text(inner).and_then(without_exponent);
    if let Some(number) = number.or(written) {
        *inner = text(&number);
    }
    Ok(())
}

/// Writes a number with an exponent without one; `None` where it has none, or none that fits.
fn without_exponent(literal: &str) -> Option<String> {
    let (mantissa, exponent) = literal.trim().split_once(['e', 'E'])?;
    let exponent: i32 = exponent.parse().ok().filter(|exponent| (-76..=76).contains(exponent))?;
    let (sign, mantissa) = match mantissa.strip_prefix('-') {
        Some(rest) => ("-", rest),
        None => ("", mantissa.strip_prefix('+').unwrap_or(mantissa)),
    };
    let (whole, behind) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    if whole.len() + behind.len() == 0
        || !(whole.bytes().chain(behind.bytes())).all(|b| b.is_ascii_digit())
    {
        return None;
    }
    let digits = format!("{whole}{behind}");
    let point = whole.len() as i32 + exponent;
    Some(if point <= 0 {
        format!("{sign}0.{}{digits}", "0".repeat(point.unsigned_abs() as usize))
    } else if point as usize >= digits.len() {
        format!("{sign}{digits}{}", "0".repeat(point as usize - digits.len()))
    } else {
        format!("{sign}{}.{}", &digits[..point as usize], &digits[point as usize..])
    })
}

/// Returns how many digits a number in quotes has, and how many of them behind the point.
fn digits_of(literal: &Expr) -> Option<(u64, i64)> {
    let digits = literal_text(literal)?.trim().trim_start_matches(['+', '-']);
    let (whole, behind) = digits.split_once('.').unwrap_or((digits, ""));
    let is_number =
        !digits.is_empty() && whole.bytes().chain(behind.bytes()).all(|byte| byte.is_ascii_digit());
    let all = (whole.len() + behind.len()).max(1);
    (is_number && all <= 38).then_some((all as u64, behind.len() as i64))
}

fn plain_number(expr: &Expr, sign: &str) -> Option<String> {
    let Expr::Value(value) = expr else { return None };
    let Value::Number(number, _) = &value.value else { return None };
    let is_plain = number.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    is_plain.then(|| format!("{sign}{number}"))
}
