//! Floats with the fewer digits that `extra_float_digits` asks for when it is 0 or less.

use query::{Session, TypedColumn};

/// Smaller numbers are written with an exponent.
const PLAIN_EXPONENT_MIN: i32 = -4;

/// Returns the setting if it rounds.
pub(crate) fn of(session: &Session) -> Option<i32> {
    session.setting("extra_float_digits").ok()?.parse().ok().filter(|extra| *extra <= 0)
}

/// Replaces a column of floats by their rounded texts.
pub(crate) fn round(column: &mut TypedColumn, extra_digits: i32) {
    let text = |value, usual: u32| rounded(value, (usual.cast_signed() + extra_digits).max(1));
    *column = TypedColumn::Text(match column {
        TypedColumn::F32(all) => all.iter().map(|it| Some(text(it?.into(), f32::DIGITS))).collect(),
        TypedColumn::F64(all) => all.iter().map(|it| Some(text(it?, f64::DIGITS))).collect(),
        _ => return,
    });
}

/// Writes some significant digits as C's `%g` does.
fn rounded(value: f64, digits: i32) -> String {
    let scientific = format!("{value:.*e}", digits as usize - 1);
    match scientific.split_once('e').map(|(mantissa, exponent)| (mantissa, exponent.parse())) {
        Some((_, Ok(exponent @ PLAIN_EXPONENT_MIN..))) if exponent < digits => {
            trimmed(&format!("{value:.*}", (digits - 1 - exponent) as usize)).to_owned()
        }
        Some((mantissa, Ok(exponent))) => format!("{}e{exponent:+03}", trimmed(mantissa)),
        _ => scientific.replace("inf", "Infinity"),
    }
}

fn trimmed(number: &str) -> &str {
    if number.contains('.') { number.trim_end_matches('0').trim_end_matches('.') } else { number }
}
