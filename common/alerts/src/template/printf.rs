//! Go's `print`, `println` and `printf`. As there, a verb that does not fit its argument is no
//! error: it prints as `%!d(float64=1.5)`.

use super::value::Value;
use super::{Fallible, check_length, numbers};

/// The largest width and precision.
const WIDTH_MAX: usize = 1_000;
const DECIMALS_DEFAULT: usize = 6;

/// What stands between `%` and the verb.
struct Style<'a> {
    flags: &'a str,
    width: usize,
    precision: Option<usize>,
}

/// Joins values, with a blank between two of which neither is a string.
pub(super) fn print(values: &[Value]) -> Fallible<String> {
    let (mut text, mut follows_string) = (String::new(), true);
    for value in values {
        let is_string = matches!(value, Value::String(_));
        if !is_string && !follows_string {
            text.push(' ');
        }
        text.push_str(&value.text()?);
        follows_string = is_string;
    }
    Ok(text)
}

pub(super) fn println(values: &[Value]) -> Fallible<String> {
    Ok(values.iter().map(Value::text).collect::<Fallible<Vec<_>>>()?.join(" ") + "\n")
}

pub(super) fn printf(format: &str, values: &[Value]) -> Fallible<String> {
    let (mut text, mut rest, mut values) = (String::new(), format, values.iter());
    while let Some((before, after)) = rest.split_once('%') {
        let (style, after) = Style::read(after)?;
        let mut chars = after.chars();
        text.push_str(before);
        text.push_str(&match chars.next() {
            None => "%!(NOVERB)".to_owned(),
            Some('%') => "%".to_owned(),
            Some(sign @ ('[' | '*' | '#')) => return Err(format!("\"{sign}\" is not supported")),
            Some(verb) => match values.next() {
                Some(value) => style.write(verb, value)?,
                None => format!("%!{verb}(MISSING)"),
            },
        });
        check_length(text.len())?;
        rest = chars.as_str();
    }
    text.push_str(rest);
    let extra = values.map(|it| it.text().map(|text| format!("{}={text}", it.type_name())));
    let extra = extra.collect::<Fallible<Vec<_>>>()?;
    Ok(if extra.is_empty() { text } else { format!("{text}%!(EXTRA {})", extra.join(", ")) })
}

impl<'a> Style<'a> {
    /// Reads it from behind the `%`, and returns the rest.
    fn read(text: &'a str) -> Fallible<(Self, &'a str)> {
        let rest = text.trim_start_matches(['+', '-', ' ', '0']);
        let flags = &text[..text.len() - rest.len()];
        let (width, rest) = read_width(rest)?;
        let (precision, rest) = match rest.strip_prefix('.') {
            Some(rest) => read_width(rest).map(|(digits, rest)| (Some(digits), rest))?,
            None => (None, rest),
        };
        Ok((Self { flags, width, precision }, rest))
    }

    fn write(&self, verb: char, value: &Value) -> Fallible<String> {
        Ok(match (verb, value) {
            ('v' | 'f' | 'F' | 'e' | 'E' | 'g' | 'G', Value::Float(it)) => self.float(verb, *it),
            ('v' | 'd' | 'x' | 'X' | 'o' | 'b', Value::Integer(it)) => self.integer(verb, *it),
            ('v' | 's', Value::String(it)) => self.padded(&self.shortened(it)),
            ('q', Value::String(it)) => self.padded(&quoted(&self.shortened(it))),
            ('v', _) | ('t', Value::Bool(_)) | ('s', Value::Labels(_)) => {
                self.padded(&value.text()?)
            }
            ('T', _) => self.padded(value.type_name()),
            _ => format!("%!{verb}({}={})", value.type_name(), self.write('v', value)?),
        })
    }

    fn float(&self, verb: char, value: f64) -> String {
        if value.is_infinite() {
            return self.padded(&numbers::fixed(value, 0));
        }
        let (size, decimals) = (value.abs(), self.precision.unwrap_or(DECIMALS_DEFAULT));
        let digits = match (verb, self.precision) {
            ('f' | 'F', _) => numbers::fixed(size, decimals),
            ('e' | 'E', _) => numbers::scientific(size, decimals),
            (_, Some(digits)) => numbers::significant(size, digits),
            (_, None) => numbers::shortest(size),
        };
        let digits = if verb.is_uppercase() { digits.replace('e', "E") } else { digits };
        self.signed(value.is_sign_negative() && !value.is_nan(), &digits, !value.is_nan())
    }

    fn integer(&self, verb: char, value: i64) -> String {
        let (size, count) = (value.unsigned_abs(), self.precision.unwrap_or(0));
        let digits = match verb {
            'x' => format!("{size:0count$x}"),
            'X' => format!("{size:0count$X}"),
            'o' => format!("{size:0count$o}"),
            'b' => format!("{size:0count$b}"),
            _ => format!("{size:0count$}"),
        };
        self.signed(value < 0, &digits, self.precision.is_none())
    }

    fn signed(&self, is_negative: bool, digits: &str, takes_zeros: bool) -> String {
        let asked = ["+", " "].into_iter().find(|sign| self.flags.contains(sign));
        let sign = if is_negative { "-" } else { asked.unwrap_or("") };
        let has_zeros = takes_zeros && self.flags.contains('0') && !self.flags.contains('-');
        let count = if has_zeros { self.width.saturating_sub(sign.len()) } else { 0 };
        self.padded(&format!("{sign}{digits:0>count$}"))
    }

    fn shortened(&self, text: &str) -> String {
        text.chars().take(self.precision.unwrap_or(usize::MAX)).collect()
    }

    fn padded(&self, text: &str) -> String {
        let width = self.width;
        if self.flags.contains('-') { format!("{text:<width$}") } else { format!("{text:>width$}") }
    }
}

/// Reads the digits with which a text begins. None are 0.
fn read_width(text: &str) -> Fallible<(usize, &str)> {
    let rest = text.trim_start_matches(|it: char| it.is_ascii_digit());
    let digits = &text[..text.len() - rest.len()];
    match if digits.is_empty() { Ok(0) } else { digits.parse::<usize>() } {
        Ok(width) if width <= WIDTH_MAX => Ok((width, rest)),
        _ => Err(format!("a width or precision is at most {WIDTH_MAX}")),
    }
}

fn quoted(text: &str) -> String {
    let escaped = |it: char| match it {
        '"' | '\\' | '\n' | '\r' | '\t' => it.escape_default().to_string(),
        _ if it.is_ascii_control() => format!("\\x{:02x}", u32::from(it)),
        _ => it.to_string(),
    };
    format!("\"{}\"", text.chars().map(escaped).collect::<String>())
}
