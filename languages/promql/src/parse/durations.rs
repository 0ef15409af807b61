//! Durations such as `1h30m`, and arithmetic on them in brackets and after `offset`.

use crate::error::Result;
use crate::parse::Parser;
use crate::syntax::{Duration, Number, OPERATORS, Operator};

/// The units in the order in which they must be written, in milliseconds.
pub(crate) const UNITS: [(&str, i64); 7] = [
    ("y", 365 * 86_400_000),
    ("w", 7 * 86_400_000),
    ("d", 86_400_000),
    ("h", 3_600_000),
    ("m", 60_000),
    ("s", 1_000),
    ("ms", 1),
];
/// The longest duration, 292 years, as in Go.
pub(crate) const DURATION_MS_MAX: i64 = i64::MAX / 1_000_000;
/// The most operands in a duration, which also limits the depth of its tree.
const OPERANDS_MAX: usize = 100;

/// Returns the milliseconds of a duration such as `1h30m`.
pub fn parse_duration(text: &str) -> Option<i64> {
    let (mut rest, mut units, mut total_ms) = (text, UNITS.iter(), 0_i64);
    loop {
        let (count, after) = rest.split_at(rest.find(|letter: char| !letter.is_ascii_digit())?);
        let end = after.find(|letter: char| letter.is_ascii_digit()).unwrap_or(after.len());
        let (_, unit_ms) = units.find(|(unit, _)| *unit == &after[..end])?;
        total_ms = total_ms.checked_add(count.parse::<i64>().ok()?.checked_mul(*unit_ms)?)?;
        rest = &after[end..];
        if rest.is_empty() {
            return (total_ms <= DURATION_MS_MAX).then_some(total_ms);
        }
    }
}

impl Parser<'_> {
    /// Parses a range or a step.
    pub(super) fn duration(&mut self) -> Result<Duration> {
        let start = self.cursor.at;
        self.duration_operands = 0;
        match self.arithmetic(0)? {
            Duration::Number(Number { value: ..=0.0, .. }) => {
                Err(self.cursor.error(start, "duration must be greater than 0"))
            }
            duration => Ok(duration),
        }
    }

    /// Parses an offset. Operators belong to it only within parentheses.
    pub(super) fn offset(&mut self) -> Result<Duration> {
        self.duration_operands = 0;
        let is_negative = !self.cursor.eat("+") && self.cursor.eat("-");
        let operand = self.duration_operand()?;
        Ok(if is_negative { negated(operand) } else { operand })
    }

    fn arithmetic(&mut self, precedence_min: u8) -> Result<Duration> {
        let mut left = self.duration_operand()?;
        loop {
            let is_next = |(sign, operator): &&(&str, Operator)| {
                let is_allowed = operator.precedence() > 3 && *operator != Operator::Atan2;
                is_allowed && operator.precedence() >= precedence_min && self.cursor.sees(sign)
            };
            let Some(&(sign, operator)) = OPERATORS.iter().find(is_next) else { return Ok(left) };
            self.cursor.advance(sign.len());
            let right = self.arithmetic(operator.right_precedence())?;
            left = Duration::Binary(operator, Box::new([left, right]));
        }
    }

    fn duration_operand(&mut self) -> Result<Duration> {
        self.duration_operands += 1;
        if self.duration_operands > OPERANDS_MAX {
            let message = format!("a duration has more than {OPERANDS_MAX} parts");
            return Err(self.cursor.error(self.cursor.at, message));
        }
        if self.cursor.eat("-") {
            return self.arithmetic(Operator::Power.precedence()).map(negated);
        }
        if self.cursor.eat("+") {
            return self.arithmetic(Operator::Power.precedence());
        }
        if let Some(number) = self.cursor.number()? {
            return Ok(Duration::Number(number));
        }
        let duration = if self.cursor.eat("(") {
            Duration::Parenthesized(Box::new(self.arithmetic(0)?))
        } else if self.cursor.eat_call("step") {
            Duration::Step
        } else if self.cursor.eat_call("range") {
            Duration::Range
        } else if self.cursor.eat_call("min_of") {
            Duration::Min(self.two_durations()?)
        } else if self.cursor.eat_call("max_of") {
            Duration::Max(self.two_durations()?)
        } else {
            return Err(self.cursor.unexpected(", expected a duration such as 5m"));
        };
        self.cursor.expect(")", "duration")?;
        Ok(duration)
    }

    fn two_durations(&mut self) -> Result<Box<[Duration; 2]>> {
        let first = self.arithmetic(0)?;
        self.cursor.expect(",", "duration")?;
        Ok(Box::new([first, self.arithmetic(0)?]))
    }
}

fn negated(duration: Duration) -> Duration {
    match duration {
        Duration::Number(number) => Duration::Number(Number { value: -number.value, ..number }),
        other => Duration::Negated(Box::new(other)),
    }
}
