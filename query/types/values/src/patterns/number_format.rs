//! Numbers written by the patterns of `to_char`, as PostgreSQL 15 documents them (functions-formatting).

use crate::error::{Error, Result};
use crate::numeric::Numeric;
use crate::patterns::datetime_format::unquoted;

/// The digits that `RN` has room for.
const ROMAN_WIDTH: usize = 15;
/// The longest pattern.
const PATTERN_BYTES_MAX: usize = 1_000;

/// A number that is to be written.
#[derive(Clone, Debug, PartialEq)]
pub enum Number {
    /// In decimal digits; halves are rounded away from zero.
    Exact(String),
    /// Halves are rounded to the even neighbour.
    Double(f64),
    /// The same with six significant digits.
    Real(f32),
}

/// A piece of a pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Token {
    /// `9`, or `0`, which is written even where the number has no digit.
    Digit {
        is_zero: bool,
    },
    Point,
    /// Between groups of digits.
    Group,
    Currency,
    /// `MI`: a minus.
    Minus,
    /// `PL`: a plus.
    Plus,
    /// `SG`: either.
    Sign,
    /// `S`: either, next to the number.
    Anchored,
    /// `TH` or `th`.
    Ordinal(&'static str),
    Text(String),
}

#[derive(Debug, Default)]
struct Pattern {
    tokens: Vec<Token>,
    /// How many digits stand before and behind the point.
    whole: usize,
    behind: usize,
    /// How many digits the number is moved to the left.
    shift: usize,
    /// Whether blanks and zeros are left out that only fill.
    is_short: bool,
    has_brackets: bool,
    is_scientific: bool,
    /// `RN` or `rn`.
    roman: Option<&'static str>,
    has_point: bool,
}

/// Writes a number by a pattern.
///
/// # Errors
/// A pattern that contradicts itself.
pub fn by_pattern(number: &Number, pattern: &str) -> Result<String> {
    let mut pattern = Pattern::parse(pattern)?;
    if let Some(case) = pattern.roman {
        return Ok(pattern.roman(number, case));
    }
    if pattern.is_scientific {
        return Ok(pattern.scientific(number));
    }
    if !matches!(number, Number::Exact(_)) {
        let significant = if matches!(number, Number::Real(_)) { f32::DIGITS } else { f64::DIGITS };
        let whole = format!("{:.0}", number.value().abs()).replace("inf", "Infinity").len();
        pattern.behind = pattern.behind.min((significant as usize).saturating_sub(whole));
    }
    let fixed = match number.finite() {
        true => number.fixed(pattern.shift, pattern.behind),
        false => return Ok(pattern.special(number)),
    };
    let (is_negative, digits) = match fixed.strip_prefix('-') {
        Some(digits) => (digits.bytes().any(|digit| matches!(digit, b'1'..=b'9')), digits),
        None => (false, fixed.as_str()),
    };
    let (whole, behind) = digits.split_once('.').unwrap_or((digits, ""));
    let whole = whole.trim_start_matches('0');
    if whole.len().max(1) > pattern.whole {
        let (whole, behind) = ("#".repeat(pattern.whole), "#".repeat(pattern.behind));
        return Ok(Writer::new(&pattern, is_negative, &whole, &behind).write());
    }
    Ok(Writer::new(&pattern, is_negative, whole, behind).write())
}

/// Returns the digits that a pattern finds in a text, as a numeric is written. Each piece takes one character.
///
/// # Errors
/// A pattern that contradicts itself, or that only writes.
pub fn read(text: &str, pattern: &str) -> Result<Option<String>> {
    if pattern.is_empty() {
        return Ok(None);
    }
    let pattern = Pattern::parse(pattern)?;
    if pattern.roman.is_some() || pattern.is_scientific {
        return Err(Error::unsupported("RN or EEEE for input"));
    }
    let has = |token| pattern.tokens.contains(&token);
    let (mut rest, mut digits, mut sign) = (text.chars().peekable(), String::new(), None);
    let is_sign = |c: &char| matches!(c, '+' | '-');
    let is_filler = |c: &char| !"0123456789.,+-".contains(*c);
    for token in &pattern.tokens {
        match token {
            Token::Digit { .. } | Token::Point => {
                rest.next_if_eq(&' ');
                if matches!(digits.as_str(), "" | ".") {
                    sign = sign.or_else(|| {
                        rest.next_if(|c| is_sign(c) || (*c == '<' && pattern.has_brackets))
                    });
                }
                let behind = digits.split_once('.').map(|(_, behind)| behind.len());
                match rest.next() {
                    Some(digit @ '0'..='9') if behind != Some(pattern.behind) => digits.push(digit),
                    Some('.') if pattern.has_point && behind.is_none() => digits.push('.'),
                    other if has(Token::Minus) || has(Token::Plus) || has(Token::Sign) => {
                        sign = sign.or(other.filter(is_sign))
                    }
                    _ => {}
                }
                sign = sign.or_else(|| rest.next_if(|c| is_sign(c) && has(Token::Anchored)));
            }
            Token::Minus | Token::Plus | Token::Sign => {
                sign = rest.next_if(|c| is_sign(c) || is_filler(c)).filter(is_sign).or(sign)
            }
            Token::Group => {
                rest.next_if_eq(&',');
            }
            Token::Currency => {
                rest.next_if(is_filler);
            }
            Token::Ordinal(_) => {
                rest.next_if(is_filler);
                rest.next_if(is_filler);
            }
            Token::Text(words) => rest.by_ref().take(words.chars().count()).for_each(drop),
            Token::Anchored => {}
        }
    }
    let sign = if matches!(sign, Some('-' | '<')) { "-" } else { "" };
    Ok(Some(if pattern.shift == 0 {
        format!("{sign}{digits}")
    } else {
        format!("{sign}{digits}e-{}", pattern.shift)
    }))
}

impl Number {
    fn finite(&self) -> bool {
        match self {
            Self::Exact(text) => text.ends_with(|c: char| c.is_ascii_digit()),
            Self::Double(_) | Self::Real(_) => self.value().is_finite(),
        }
    }

    fn value(&self) -> f64 {
        match self {
            Self::Exact(text) => text.parse().unwrap_or(f64::NAN),
            Self::Double(value) => *value,
            Self::Real(value) => (*value).into(),
        }
    }

    /// Writes the number times a power of ten with so many digits behind the point.
    fn fixed(&self, shift: usize, behind: usize) -> String {
        let Self::Exact(text) = self else {
            return format!("{:.behind$}", self.value() * 10_f64.powi(shift as i32));
        };
        let (sign, digits) = text.strip_prefix('-').map_or(("", text.as_str()), |rest| ("-", rest));
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        let point = whole.len() + shift;
        let mut digits: Vec<u8> = whole.bytes().chain(fraction.bytes()).collect();
        digits.resize(digits.len().max(point + behind + 1), b'0');
        let rounds_up = digits[point + behind] >= b'5';
        digits.truncate(point + behind);
        digits.insert(0, b'0');
        if rounds_up {
            for digit in digits.iter_mut().rev() {
                if *digit < b'9' {
                    *digit += 1;
                    break;
                }
                *digit = b'0';
            }
        }
        let digits: String = digits.into_iter().map(char::from).collect();
        let (whole, fraction) = digits.split_at(point + 1);
        let point = if behind > 0 { "." } else { "" };
        format!("{sign}{whole}{point}{fraction}")
    }
}

impl Pattern {
    fn parse(pattern: &str) -> Result<Self> {
        if pattern.len() > PATTERN_BYTES_MAX {
            return Err(Error::new("54000", "requested length too large"));
        }
        let (mut parsed, mut rest, mut has_shift) = (Self::default(), pattern, false);
        while let Some(first) = rest.chars().next() {
            if let Some(quoted) = rest.strip_prefix('"') {
                let (pieces, after) = unquoted(quoted);
                parsed.tokens.push(Token::Text(pieces.concat()));
                rest = after;
                continue;
            }
            let begins = |word: &str| {
                rest.get(..word.len()).is_some_and(|begin| begin.eq_ignore_ascii_case(word))
            };
            const WORDS: [&str; 18] = [
                "EEEE", "FM", "MI", "PL", "PR", "RN", "SG", "TH", "9", "0", ".", "D", ",", "G",
                "L", "S", "V", "\\\"",
            ];
            let Some(word) = WORDS.into_iter().find(|word| begins(word)) else {
                parsed.tokens.push(Token::Text(first.to_string()));
                rest = &rest[first.len_utf8()..];
                continue;
            };
            let written = &rest[..word.len()];
            rest = &rest[word.len()..];
            match word {
                "\\\"" => parsed.tokens.push(Token::Text("\"".to_owned())),
                "V" => has_shift = true,
                _ => parsed.add(word, written, has_shift)?,
            }
        }
        let signs = [Token::Anchored, Token::Minus, Token::Plus, Token::Sign];
        let has = signs.map(|sign| parsed.tokens.contains(&sign));
        let others = has[1..].contains(&true);
        if (has[0] && (others || parsed.has_brackets)) || (parsed.has_brackets && others) {
            let message = "cannot use \"S\" or \"PR\" and another sign together";
            return Err(Error::new("42601", message));
        }
        Ok(parsed)
    }

    fn add(&mut self, word: &str, written: &str, has_shift: bool) -> Result<()> {
        let is_small = written.bytes().all(|byte| byte.is_ascii_lowercase());
        let refused = |message: &str| Err(Error::new("42601", message.to_owned()));
        self.tokens.push(match word {
            "9" | "0" => {
                if self.has_point && !has_shift {
                    self.behind += 1;
                } else {
                    self.whole += 1;
                    self.shift += usize::from(has_shift);
                }
                Token::Digit { is_zero: word == "0" }
            }
            "." | "D" if self.has_point => return refused("multiple decimal points"),
            "." | "D" if has_shift => {
                return refused("cannot use \"V\" and decimal point together");
            }
            "." | "D" => {
                self.has_point = true;
                Token::Point
            }
            "," | "G" => Token::Group,
            "L" => Token::Currency,
            "MI" => Token::Minus,
            "PL" => Token::Plus,
            "SG" => Token::Sign,
            "S" if self.tokens.contains(&Token::Anchored) => {
                return refused("cannot use \"S\" twice");
            }
            "S" => Token::Anchored,
            "TH" => Token::Ordinal(if is_small { "th" } else { "TH" }),
            "FM" => {
                self.is_short = true;
                return Ok(());
            }
            "PR" => {
                self.has_brackets = true;
                return Ok(());
            }
            "RN" => {
                self.roman = Some(if is_small { "rn" } else { "RN" });
                return Ok(());
            }
            _ => {
                self.is_scientific = true;
                return Ok(());
            }
        });
        Ok(())
    }

    fn roman(&self, number: &Number, case: &str) -> String {
        const DIGITS: [(u32, &str); 13] = [
            (1000, "M"),
            (900, "CM"),
            (500, "D"),
            (400, "CD"),
            (100, "C"),
            (90, "XC"),
            (50, "L"),
            (40, "XL"),
            (10, "X"),
            (9, "IX"),
            (5, "V"),
            (4, "IV"),
            (1, "I"),
        ];
        let value = number.value().round_ties_even();
        if !(1.0..4_000.0).contains(&value) {
            return "#".repeat(ROMAN_WIDTH);
        }
        let (mut rest, mut text) = (value as u32, String::new());
        for (digit, letters) in DIGITS {
            while rest >= digit {
                text.push_str(letters);
                rest -= digit;
            }
        }
        let text = if case == "rn" { text.to_lowercase() } else { text };
        if self.is_short { text } else { format!("{text:>ROMAN_WIDTH$}") }
    }

    fn scientific(&self, number: &Number) -> String {
        let value = number.value();
        if !number.finite() {
            let point = if self.has_point { "." } else { "" };
            return format!(" {}{point}{}", "#".repeat(self.whole), "#".repeat(self.behind + 4));
        }
        let exact = match number {
            Number::Exact(text) => {
                Numeric::parse(text).ok().and_then(|exact| exact.scientific(self.behind))
            }
            Number::Double(_) | Number::Real(_) => None,
        };
        let text = exact.unwrap_or_else(|| format!("{value:.*e}", self.behind));
        let (mantissa, exponent) = text.split_once('e').unwrap_or((&text, "0"));
        let exponent: i32 = exponent.parse().unwrap_or(0);
        let blank = if mantissa.starts_with('-') { "" } else { " " };
        let direction = if exponent < 0 { '-' } else { '+' };
        format!("{blank}{mantissa}e{direction}{:02}", exponent.abs())
    }

    /// Writes what is no number at the places of its digits.
    fn special(&self, number: &Number) -> String {
        let value = number.value();
        let (name, is_negative) =
            if value.is_nan() { ("NaN", false) } else { ("Infinity", value < 0.0) };
        let whole: String =
            if name.len() > self.whole { "#".repeat(self.whole) } else { name.to_owned() };
        let behind = if whole == name { String::new() } else { "#".repeat(self.behind) };
        Writer::new(self, is_negative, &whole, &behind).write()
    }
}

/// Writes the digits of a number into a pattern.
struct Writer<'a> {
    pattern: &'a Pattern,
    is_negative: bool,
    whole: &'a [u8],
    behind: &'a [u8],
    text: String,
    /// Whether the first digit was written, or the point.
    has_begun: bool,
    /// How many digits of the pattern were passed, before and behind the point.
    passed: (usize, usize),
    /// The first digit before the point that is written in any case.
    first_zero: usize,
    /// How many digits behind the point are written.
    needed: usize,
}

impl<'a> Writer<'a> {
    fn new(pattern: &'a Pattern, is_negative: bool, whole: &'a str, behind: &'a str) -> Self {
        let (whole, behind) = (whole.as_bytes(), behind.as_bytes());
        let digits = pattern.tokens.iter().filter_map(|token| match token {
            Token::Digit { is_zero } => Some(*is_zero),
            _ => None,
        });
        let digits: Vec<bool> = digits.collect();
        let (before, after) = digits.split_at(pattern.whole.min(digits.len()));
        let first_zero = before.iter().position(|is_zero| *is_zero).unwrap_or(usize::MAX);
        let last_zero = after.iter().rposition(|is_zero| *is_zero).map_or(0, |at| at + 1);
        let last_digit = behind.iter().rposition(|digit| *digit != b'0').map_or(0, |at| at + 1);
        let needed = if pattern.is_short { last_zero.max(last_digit) } else { behind.len() };
        Self {
            pattern,
            is_negative,
            whole,
            behind,
            text: String::new(),
            has_begun: false,
            passed: (0, 0),
            first_zero,
            needed,
        }
    }

    fn write(mut self) -> String {
        let last = self
            .pattern
            .tokens
            .iter()
            .rposition(|token| matches!(token, Token::Digit { .. } | Token::Point));
        for (at, token) in self.pattern.tokens.iter().enumerate() {
            match token {
                Token::Digit { .. } if self.passed.0 < self.pattern.whole => self.put_whole(),
                Token::Digit { .. } => {
                    let place = self.passed.1;
                    self.passed.1 += 1;
                    if place < self.needed {
                        self.text.extend(self.behind.get(place).map(|digit| char::from(*digit)));
                    }
                }
                Token::Point if self.behind.is_empty() && !self.is_full() => {}
                Token::Point => {
                    self.begin();
                    self.text.push('.');
                }
                Token::Group if self.has_begun => self.text.push(','),
                Token::Group => self.put_blank(),
                Token::Currency => self.text.push(' '),
                Token::Minus => self.put_or_blank(self.is_negative, '-'),
                Token::Plus => self.put_or_blank(!self.is_negative, '+'),
                Token::Sign => self.text.push(if self.is_negative { '-' } else { '+' }),
                // It is written with the first digit, or behind the last.
                Token::Anchored => {}
                Token::Ordinal(case) => self.put_ordinal(case),
                Token::Text(text) => self.text.push_str(text),
            }
            if Some(at) == last {
                self.end();
            }
        }
        self.text
    }

    /// Returns whether the pattern has too few digits for the number.
    fn is_full(&self) -> bool {
        self.whole.first() == Some(&b'#')
    }

    fn put_blank(&mut self) {
        if !self.pattern.is_short {
            self.text.push(' ');
        }
    }

    fn put_or_blank(&mut self, is_written: bool, sign: char) {
        if is_written { self.text.push(sign) } else { self.put_blank() }
    }

    /// Writes the next digit before the point.
    fn put_whole(&mut self) {
        let place = self.passed.0;
        self.passed.0 += 1;
        let missing = self.pattern.whole - self.whole.len();
        let is_last = self.passed.0 == self.pattern.whole;
        // Of 0.5 the zero is written only where the pattern has one, of 0 also where nothing else is.
        let has_behind = self.pattern.behind > 0;
        let is_alone = is_last && (!has_behind || (self.pattern.is_short && self.needed == 0));
        let digit = match place.checked_sub(missing) {
            Some(at) => char::from(self.whole[at]),
            None if place >= self.first_zero || is_alone => '0',
            None => return self.put_blank(),
        };
        self.begin();
        self.text.push(digit);
    }

    /// Writes the sign before the first digit.
    fn begin(&mut self) {
        if self.has_begun {
            return;
        }
        self.has_begun = true;
        let has = |token: &Token| self.pattern.tokens.contains(token);
        if self.pattern.has_brackets {
            self.put_or_blank(self.is_negative, '<');
        } else if has(&Token::Anchored) {
            if !self.is_anchored_behind() {
                self.text.push(if self.is_negative { '-' } else { '+' });
            }
        } else if !has(&Token::Minus) && !has(&Token::Sign) {
            self.put_or_blank(self.is_negative, '-');
        }
    }

    /// Writes the sign behind the last digit.
    fn end(&mut self) {
        if self.pattern.has_brackets {
            self.put_or_blank(self.is_negative, '>');
        } else if self.is_anchored_behind() {
            self.text.push(if self.is_negative { '-' } else { '+' });
        }
    }

    fn is_anchored_behind(&self) -> bool {
        let tokens = &self.pattern.tokens;
        let at = |wanted: fn(&Token) -> bool| tokens.iter().position(wanted);
        let sign = at(|token| *token == Token::Anchored);
        sign.is_some_and(|sign| {
            at(|token| matches!(token, Token::Digit { .. })).is_some_and(|first| first < sign)
        })
    }

    fn put_ordinal(&mut self, case: &str) {
        if self.is_negative || self.pattern.has_point || self.is_full() {
            return;
        }
        let digits: Vec<u8> = self.whole.iter().rev().take(2).copied().collect();
        let suffix = match digits.as_slice() {
            [_, b'1'] => "th",
            [b'1', ..] => "st",
            [b'2', ..] => "nd",
            [b'3', ..] => "rd",
            _ => "th",
        };
        self.text.push_str(&if case == "TH" { suffix.to_uppercase() } else { suffix.to_owned() });
    }
}
