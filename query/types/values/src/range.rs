//! Ranges of integers, numerics, dates and timestamps.
//!
//! A bound is a *cut* just before or just after a value, so lower and upper bounds have one order.
//! Invariant: a range that is not empty has its lower cut before its upper one, and one of integers
//! or dates cuts only before finite values.

use std::num::IntErrorKind::{NegOverflow, PosOverflow};

use bytes::BytesMut;
use datafusion::arrow::datatypes::DataType;
use model::extension_type::RangeKind;
use model::sqlstate::{DATA_EXCEPTION, INVALID_TEXT_REPRESENTATION, NUMERIC_VALUE_OUT_OF_RANGE};

use crate::bytes::{numeric_text, put_numeric_text};
use crate::error::{Error, Result};
use crate::extension_types::{put_part, take_part};
use crate::moment::{Moment, out_of_range, wide_form, wire_count};
use crate::numeric::Numeric;
use crate::text::{put_date, put_era, put_moment};
use crate::time_zone::{Zone, parse_any_date};
use crate::{pg_type as pg, record};

/// The flags of the binary form; those in pairs are of the lower and of the upper bound.
const EMPTY: u8 = 1;
const INCLUSIVE: [u8; 2] = [2, 4];
const UNBOUNDED: [u8; 2] = [8, 16];

/// An element of a range.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Element {
    /// An integer, or the days or microseconds since 1970.
    Count(i64),
    Number(Numeric),
}

/// A place between elements.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cut {
    Start,
    At { element: Element, is_after: bool },
    End,
}

#[derive(Clone)]
pub struct Range {
    kind: RangeKind,
    cuts: Option<[Cut; 2]>,
}

/// Returns the OID of the elements.
pub fn element_oid(kind: RangeKind) -> i32 {
    match kind {
        RangeKind::Int4 => pg::INT4,
        RangeKind::Int8 => pg::INT8,
        RangeKind::Numeric => pg::NUMERIC,
        RangeKind::Date => pg::DATE,
        RangeKind::Timestamp => pg::TIMESTAMP,
        RangeKind::TimestampTz => pg::TIMESTAMPTZ,
    }
}

/// Returns a kind that reads the stored string of a range of any kind, and keeps its order.
pub fn kind_of_stored(text: &str) -> RangeKind {
    let has_date = text.as_bytes().windows(2).any(|two| two[0].is_ascii_digit() && two[1] == b'-');
    // That of a numeric begins with a capital.
    if has_date || text.contains("infinity") { RangeKind::Timestamp } else { RangeKind::Numeric }
}

impl Range {
    /// Makes one of its lower and upper bound, and of whether it includes each.
    pub fn new(kind: RangeKind, bounds: [Option<Element>; 2], includes: [bool; 2]) -> Result<Self> {
        if matches!(&bounds, [Some(lower), Some(upper)] if lower > upper) {
            let message = "range lower bound must be less than or equal to range upper bound";
            return Err(Error::new(DATA_EXCEPTION, message));
        }
        let [lower, upper] = bounds;
        let lower = lower.map_or(Cut::Start, |element| Cut::At { element, is_after: !includes[0] });
        let upper = upper.map_or(Cut::End, |element| Cut::At { element, is_after: includes[1] });
        let empty = Self::empty(kind);
        Ok(if lower < upper {
            empty.between(&lower.canonical(kind)?, &upper.canonical(kind)?)
        } else {
            empty
        })
    }

    pub fn empty(kind: RangeKind) -> Self {
        Self { kind, cuts: None }
    }

    /// Reads one, with times as the clocks of a zone show them.
    pub fn parse(text: &str, kind: RangeKind, zone: &Zone) -> Result<Self> {
        let text = text.trim_ascii();
        if text.eq_ignore_ascii_case("empty") {
            return Ok(Self::empty(kind));
        }
        let inner = text.strip_prefix(['[', '(']).and_then(|rest| rest.strip_suffix([']', ')']));
        let bounds = inner
            .and_then(|inner| record::parse(&format!("({inner})"), 2).ok())
            .ok_or_else(|| {
                Error::new(
                    INVALID_TEXT_REPRESENTATION,
                    format!("malformed range literal: \"{text}\""),
                )
                .hint("write [lower,upper), or empty")
            })?;
        let bound = |at: usize| {
            bounds[at].as_ref().map(|text| Element::parse(text, kind, zone)).transpose()
        };
        Self::new(kind, [bound(0)?, bound(1)?], [text.starts_with('['), text.ends_with(']')])
    }

    pub fn of_stored(text: &str, kind: RangeKind) -> Result<Self> {
        Self::parse(text, kind, &Zone::default().with_now(Some(0)))
    }

    /// Returns a range of the same kind between two of its cuts, or of those of another.
    #[must_use]
    pub fn between(&self, lower: &Cut, upper: &Cut) -> Self {
        Self { kind: self.kind, cuts: (lower < upper).then(|| [lower.clone(), upper.clone()]) }
    }

    /// Returns its lower and its upper cut, unless it is empty.
    pub fn cuts(&self) -> Option<&[Cut; 2]> {
        self.cuts.as_ref()
    }

    /// Returns whether it has the element that follows a cut.
    pub fn has_cut(&self, cut: &Cut) -> bool {
        self.cuts().is_some_and(|[lower, upper]| (lower..upper).contains(&cut))
    }

    /// Returns its lower bound for 0 and its upper one for 1, and whether it includes that.
    pub fn bound(&self, side: usize) -> Option<(&Element, bool)> {
        let Cut::At { element, is_after } = &self.cuts()?[side] else { return None };
        Some((element, *is_after == (side == 1)))
    }

    pub fn includes(&self, side: usize) -> bool {
        self.bound(side).is_some_and(|(_, is_included)| is_included)
    }

    /// Returns bytes that sort as its cuts do, and of which none begin others.
    // FORMAT: docs/formats/ordinary.md, v3
    pub fn keys(&self) -> Option<[Vec<u8>; 2]> {
        Some(self.cuts()?.each_ref().map(|cut| match cut {
            Cut::Start => vec![0],
            Cut::At { element, is_after } => {
                [vec![1], element.key(), vec![u8::from(*is_after)]].concat()
            }
            Cut::End => vec![2],
        }))
    }

    pub fn stored(&self) -> String {
        self.text(&Zone::default())
    }

    pub fn text(&self, zone: &Zone) -> String {
        if self.cuts.is_none() {
            return "empty".to_owned();
        }
        let bounds = [0, 1].map(|side| Some(self.bound(side)?.0.text(self.kind, zone)));
        let open = if self.includes(0) { '[' } else { '(' };
        let close = if self.includes(1) { ']' } else { ')' };
        format!("{open}{}{close}", record::joined(bounds.iter().map(Option::as_deref)))
    }

    pub(crate) fn to_binary(&self) -> Vec<u8> {
        if self.cuts.is_none() {
            return vec![EMPTY];
        }
        let mut bytes = vec![0];
        for side in [0, 1] {
            match self.bound(side) {
                None => bytes[0] |= UNBOUNDED[side],
                Some((element, is_included)) => {
                    bytes[0] |= if is_included { INCLUSIVE[side] } else { 0 };
                    put_part(Some(&element.to_binary(self.kind)), &mut bytes);
                }
            }
        }
        bytes
    }

    pub(crate) fn from_binary(bytes: &[u8], kind: RangeKind) -> Option<Self> {
        let ((flags, mut rest), mut bounds) = (bytes.split_first()?, [None, None]);
        if flags & EMPTY != 0 {
            return rest.is_empty().then_some(Self::empty(kind));
        }
        for (bound, unbounded) in bounds.iter_mut().zip(UNBOUNDED) {
            if flags & unbounded == 0 {
                *bound = Some(Element::from_binary(take_part(&mut rest)?, kind)?);
            }
        }
        Self::new(kind, bounds, INCLUSIVE.map(|flag| flags & flag != 0))
            .ok()
            .filter(|_| rest.is_empty())
    }
}

impl Cut {
    /// Moves a cut after an integer or a date before the next one.
    fn canonical(self, kind: RangeKind) -> Result<Self> {
        let Self::At { element: Element::Count(count), is_after: true } = self else {
            return Ok(self);
        };
        let next = match kind {
            RangeKind::Int4 | RangeKind::Int8 => Element::of_integer(count.checked_add(1), kind)?,
            RangeKind::Date if Moment::of_count(count, &form(kind)).is_finite() => {
                Element::of_moment(Moment::at(count.saturating_add(1), 0), kind)?
            }
            _ => return Ok(self),
        };
        Ok(Self::At { element: next, is_after: false })
    }
}

impl Element {
    /// Undoes [`Self::digits`].
    pub fn of_digits(digits: &str, kind: RangeKind) -> Result<Self> {
        if kind == RangeKind::Numeric {
            return Numeric::parse(digits).map(Self::Number);
        }
        match digits.trim_ascii().parse::<i64>() {
            Err(error) if !matches!(error.kind(), PosOverflow | NegOverflow) => {
                let message = format!(
                    "invalid input syntax for type {}: \"{digits}\"",
                    pg::name(element_oid(kind))
                );
                Err(Error::new(INVALID_TEXT_REPRESENTATION, message))
            }
            Ok(count) if form(kind).is_temporal() => {
                Self::of_moment(Moment::of_count(count, &form(kind)), kind)
            }
            count => Self::of_integer(count.ok(), kind),
        }
    }

    /// Returns its number or its count, as which the functions of ranges take and give it.
    pub fn digits(&self) -> String {
        match self {
            Self::Count(count) => count.to_string(),
            Self::Number(number) => number.to_string(),
        }
    }

    /// Returns it as PostgreSQL prints it.
    pub fn text(&self, kind: RangeKind, zone: &Zone) -> String {
        let (Self::Count(count), true) = (self, form(kind).is_temporal()) else {
            return self.digits();
        };
        let (moment, mut text) = (Moment::of_count(*count, &form(kind)), BytesMut::new());
        if kind == RangeKind::Date && moment.is_finite() {
            put_date(*count, &mut text);
            put_era(*count, &mut text);
        } else {
            put_moment(moment, (kind == RangeKind::TimestampTz).then_some(zone), &mut text);
        }
        String::from_utf8_lossy(&text).into_owned()
    }

    fn parse(text: &str, kind: RangeKind, zone: &Zone) -> Result<Self> {
        match kind {
            RangeKind::Int4 | RangeKind::Int8 | RangeKind::Numeric => Self::of_digits(text, kind),
            RangeKind::Date => parse_any_date(text, zone, zone.present_ns())
                .map(|days| Self::Count(days.into()))
                .map_err(|fault| fault.error(text, "date")),
            RangeKind::Timestamp | RangeKind::TimestampTz => {
                Self::of_moment(Moment::parse(text, &form(kind), zone, zone.present_ns())?, kind)
            }
        }
    }

    fn of_integer(count: Option<i64>, kind: RangeKind) -> Result<Self> {
        let fits = |count: &i64| kind != RangeKind::Int4 || i32::try_from(*count).is_ok();
        count.filter(fits).map(Self::Count).ok_or_else(|| {
            Error::new(
                NUMERIC_VALUE_OUT_OF_RANGE,
                format!("{} out of range", pg::name(element_oid(kind))),
            )
        })
    }

    fn of_moment(moment: Moment, kind: RangeKind) -> Result<Self> {
        moment.count(&form(kind)).map(Self::Count).ok_or_else(|| out_of_range(&form(kind)))
    }

    fn key(&self) -> Vec<u8> {
        match self {
            Self::Count(count) => (count ^ i64::MIN).to_be_bytes().to_vec(),
            Self::Number(number) => number.key(),
        }
    }

    fn to_binary(&self, kind: RangeKind) -> Vec<u8> {
        let Self::Count(count) = *self else {
            let mut bytes = BytesMut::new();
            put_numeric_text(&self.digits(), &mut bytes);
            return bytes.to_vec();
        };
        let count = if form(kind).is_temporal() { wire_count(count, &form(kind)) } else { count };
        match kind {
            RangeKind::Int4 | RangeKind::Date => (count as i32).to_be_bytes().to_vec(),
            _ => count.to_be_bytes().to_vec(),
        }
    }

    fn from_binary(bytes: &[u8], kind: RangeKind) -> Option<Self> {
        let count = match kind {
            RangeKind::Numeric => return Self::of_digits(&numeric_text(bytes)?, kind).ok(),
            RangeKind::Int4 | RangeKind::Date => i32::from_be_bytes(bytes.try_into().ok()?).into(),
            _ => i64::from_be_bytes(bytes.try_into().ok()?),
        };
        match form(kind) {
            form if form.is_temporal() => Self::of_moment(Moment::of_wire(count, &form), kind).ok(),
            _ => Some(Self::Count(count)),
        }
    }
}

fn form(kind: RangeKind) -> DataType {
    wide_form(&pg::arrow_type(element_oid(kind)))
}

#[cfg(test)]
mod tests {
    use super::{Range, kind_of_stored};

    #[test]
    fn stored_cuts_keep_their_bytes() {
        let text = r#"(,"1970-01-01 00:00:00.000002+00"]"#;
        let keys = Range::of_stored(text, kind_of_stored(text)).unwrap().keys();
        assert_eq!(keys, Some([vec![0], vec![1, 128, 0, 0, 0, 0, 0, 0, 2, 1]]));
    }
}
