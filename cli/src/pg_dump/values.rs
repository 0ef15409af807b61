//! Turns values in PostgreSQL's binary form into their text, for the types that compressed chunks may have here.

use std::net::IpAddr;

use chrono::{Datelike, NaiveDate};
use model::time::{DAY_NS, MICROSECOND_NS};

use super::file::Dump;
use super::syntax::{Name, find};

const DAY_US: i64 = DAY_NS / MICROSECOND_NS;
/// 2000-01-01, counted from 0001-01-01 as day 1.
const EPOCH_DAY: i32 = 730_120;
/// Also ends a circle of domains.
const NESTING_MAX: usize = 16;
const ARRAY_BYTES_MAX: usize = 256 << 20;

#[derive(Clone)]
pub(super) enum Type {
    Text,
    Jsonb,
    Boolean,
    /// With its number of bytes.
    Integer(usize),
    Oid,
    Real,
    Double,
    Numeric,
    Bytes,
    Uuid,
    Date,
    Time,
    Timestamp {
        has_zone: bool,
    },
    Interval,
    Address,
    Mac,
    Array(Box<Type>),
}

/// The unread bytes of a value.
pub(super) struct Input<'a>(pub(super) &'a [u8]);

pub(super) fn damaged() -> String {
    "it is damaged".to_owned()
}

impl Type {
    /// Returns the type of a column, as pg_dump declares it; `None` if its binary form is unknown.
    pub(super) fn declared(dump: &Dump, declared: &str) -> Option<Self> {
        Self::nested(dump, declared, NESTING_MAX)
    }

    fn nested(dump: &Dump, declared: &str, depth: usize) -> Option<Self> {
        let depth = depth.checked_sub(1)?;
        if let Some(element) = declared.strip_suffix("[]") {
            return Some(Self::Array(Box::new(Self::nested(dump, element, depth)?)));
        }
        if let Some((own, _)) = Name::split(declared) {
            let (_, definition) = dump.statements.iter().find_map(|statement| {
                Name::after(&statement.text, &["CREATE TYPE ", "CREATE DOMAIN "])
                    .filter(|(name, _)| *name == own)
            })?;
            let base = definition.strip_prefix(" AS ")?;
            let end = find(base, &[" DEFAULT ", " NOT NULL", " COLLATE ", "\n", ";"])
                .unwrap_or(base.len());
            return if base.starts_with("ENUM (") {
                Some(Self::Text)
            } else {
                Self::nested(dump, &base[..end], depth)
            };
        }
        let has_zone = declared.ends_with(" with time zone");
        Some(match declared.split([' ', '(']).next()?.trim_matches('"') {
            "text" | "character" | "bpchar" | "name" | "json" | "xml" => Self::Text,
            "jsonb" => Self::Jsonb,
            "boolean" => Self::Boolean,
            "smallint" => Self::Integer(2),
            "integer" => Self::Integer(4),
            "bigint" => Self::Integer(8),
            "oid" => Self::Oid,
            "real" => Self::Real,
            "double" => Self::Double,
            "numeric" => Self::Numeric,
            "bytea" => Self::Bytes,
            "uuid" => Self::Uuid,
            "date" => Self::Date,
            "time" if !has_zone => Self::Time,
            "timestamp" => Self::Timestamp { has_zone },
            "interval" => Self::Interval,
            "inet" | "cidr" => Self::Address,
            "macaddr" | "macaddr8" => Self::Mac,
            _ => return None,
        })
    }

    /// Returns the text of a value that lies in the low bytes of a word.
    pub(super) fn text_of_word(&self, word: u64) -> Result<String, String> {
        let size = match self {
            Self::Boolean => 1,
            Self::Integer(size) => *size,
            Self::Real | Self::Date => 4,
            Self::Double | Self::Timestamp { .. } => 8,
            _ => return Err(damaged()),
        };
        self.text(&word.to_be_bytes()[8 - size..])
    }

    pub(super) fn text(&self, bytes: &[u8]) -> Result<String, String> {
        let input = &mut Input(bytes);
        let text = match self {
            Self::Text => String::from_utf8(input.rest().to_vec()).map_err(|_| damaged())?,
            Self::Jsonb if input.u8()? == 1 => Self::Text.text(input.rest())?,
            Self::Jsonb => return Err(damaged()),
            Self::Boolean => (if input.u8()? == 0 { "f" } else { "t" }).to_owned(),
            Self::Integer(2) => input.i16()?.to_string(),
            Self::Integer(4) => input.i32()?.to_string(),
            Self::Integer(_) => input.i64()?.to_string(),
            Self::Oid => input.u32()?.to_string(),
            Self::Real => format!("{:e}", f32::from_bits(input.u32()?)).replace("inf", "Infinity"),
            Self::Double => {
                format!("{:e}", f64::from_bits(input.u64()?)).replace("inf", "Infinity")
            }
            Self::Numeric => numeric(input)?,
            Self::Bytes => format!("\\x{}", hex(input.rest())),
            Self::Uuid => {
                let groups = [4, 2, 2, 2, 6].into_iter().map(|size| input.take(size).map(hex));
                groups.collect::<Result<Vec<_>, _>>()?.join("-")
            }
            Self::Date => match input.i32()? {
                i32::MAX => "infinity".to_owned(),
                i32::MIN => "-infinity".to_owned(),
                days => date(days.into(), "")?,
            },
            Self::Time => clock(input.u64()?),
            Self::Timestamp { has_zone } => {
                timestamp(input.i64()?, if *has_zone { "+00" } else { "" })?
            }
            Self::Interval => {
                let (time_us, days, months) = (input.i64()?, input.i32()?, input.i32()?);
                let sign = if time_us < 0 { '-' } else { '+' };
                format!("{months:+} mons {days:+} days {sign}{}", clock(time_us.unsigned_abs()))
            }
            Self::Address => address(input)?,
            Self::Mac => input.rest().chunks(1).map(hex).collect::<Vec<_>>().join(":"),
            Self::Array(element) => array(input, element)?,
        };
        if input.0.is_empty() { Ok(text) } else { Err(damaged()) }
    }
}

impl<'a> Input<'a> {
    pub(super) fn array<const SIZE: usize>(&mut self) -> Result<[u8; SIZE], String> {
        self.take(SIZE)?.try_into().map_err(|_| damaged())
    }

    pub(super) fn u8(&mut self) -> Result<u8, String> {
        self.array().map(u8::from_be_bytes)
    }

    pub(super) fn u32(&mut self) -> Result<u32, String> {
        self.array().map(u32::from_be_bytes)
    }

    pub(super) fn u64(&mut self) -> Result<u64, String> {
        self.array().map(u64::from_be_bytes)
    }

    /// Reads bytes after their number, which is -1 for NULL.
    pub(super) fn sized(&mut self) -> Result<Option<&'a [u8]>, String> {
        match self.u32()? {
            u32::MAX => Ok(None),
            size => self.take(size as usize).map(Some),
        }
    }

    pub(super) fn until_zero(&mut self) -> Result<&'a [u8], String> {
        let bytes = self.take(self.0.iter().position(|byte| *byte == 0).ok_or_else(damaged)?)?;
        self.u8().map(|_| bytes)
    }

    fn i16(&mut self) -> Result<i16, String> {
        self.array().map(i16::from_be_bytes)
    }

    fn i32(&mut self) -> Result<i32, String> {
        self.array().map(i32::from_be_bytes)
    }

    fn i64(&mut self) -> Result<i64, String> {
        self.array().map(i64::from_be_bytes)
    }

    fn take(&mut self, size: usize) -> Result<&'a [u8], String> {
        self.0.split_off(..size).ok_or_else(damaged)
    }

    fn rest(&mut self) -> &'a [u8] {
        std::mem::take(&mut self.0)
    }
}

fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect()
}

/// Its digits are of base 10,000, and the first stands `weight` places before the last whole one.
fn numeric(input: &mut Input<'_>) -> Result<String, String> {
    let (count, weight) = (input.i16()?.cast_unsigned(), i32::from(input.i16()?));
    let (sign, scale) = (input.i16()?.cast_unsigned(), usize::from(input.i16()?.cast_unsigned()));
    let digits: Vec<_> = (0..count).map(|_| input.i16()).collect::<Result<_, _>>()?;
    let sign = match sign {
        _ if digits.iter().any(|digit| !(0..10_000).contains(digit)) => return Err(damaged()),
        0 => "",
        0x4000 => "-",
        0xC000 => return Ok("NaN".to_owned()),
        0xD000 => return Ok("Infinity".to_owned()),
        0xF000 => return Ok("-Infinity".to_owned()),
        _ => return Err(damaged()),
    };
    let group = |at: i32| {
        let digit = usize::try_from(at).ok().and_then(|at| digits.get(at));
        format!("{:04}", digit.unwrap_or(&0))
    };
    let whole: String = (0..=weight).map(group).collect();
    let fraction: String = (weight + 1..).take(scale.div_ceil(4)).map(group).collect();
    let point = if scale > 0 { "." } else { "" };
    Ok(format!("{sign}{:0>1}{point}{}", whole.trim_start_matches('0'), &fraction[..scale]))
}

/// Writes a day that is counted from 2000, with its time before its era.
fn date(days: i64, time: &str) -> Result<String, String> {
    let day = i32::try_from(days).ok().and_then(|days| days.checked_add(EPOCH_DAY));
    let day = day.and_then(NaiveDate::from_num_days_from_ce_opt).ok_or("a date is out of range")?;
    let (is_common_era, year) = day.year_ce();
    let era = if is_common_era { "" } else { " BC" };
    Ok(format!("{year:04}-{:02}-{:02}{time}{era}", day.month(), day.day()))
}

fn clock(time_us: u64) -> String {
    let (seconds, fraction) = (time_us / 1_000_000, time_us % 1_000_000);
    format!("{:02}:{:02}:{:02}.{fraction:06}", seconds / 3_600, seconds / 60 % 60, seconds % 60)
}

fn timestamp(time_us: i64, zone: &str) -> Result<String, String> {
    match time_us {
        i64::MAX => Ok("infinity".to_owned()),
        i64::MIN => Ok("-infinity".to_owned()),
        _ => {
            let time = format!(" {}{zone}", clock(time_us.rem_euclid(DAY_US).unsigned_abs()));
            date(time_us.div_euclid(DAY_US), &time)
        }
    }
}

fn address(input: &mut Input<'_>) -> Result<String, String> {
    let [_family, prefix_bits, is_network, size] = input.array()?;
    let (address, bits) = match size {
        4 => (IpAddr::from(input.array::<4>()?), 32),
        16 => (IpAddr::from(input.array::<16>()?), 128),
        _ => return Err(damaged()),
    };
    Ok(if is_network == 0 && prefix_bits == bits {
        address.to_string()
    } else {
        format!("{address}/{prefix_bits}")
    })
}

fn array(input: &mut Input<'_>, element: &Type) -> Result<String, String> {
    let (dimensions_count, _flags_and_type) = (input.u32()?, input.u64()?);
    if dimensions_count == 0 {
        return Ok("{}".to_owned());
    }
    let (count, first_index) = (input.u32()?, input.i32()?);
    if (dimensions_count, first_index) != (1, 1) {
        return Err("an array has several dimensions, or does not begin at 1".to_owned());
    }
    let mut text = "{".to_owned();
    for at in 0..count {
        text += if at > 0 { "," } else { "" };
        match input.sized()? {
            Some(bytes) => {
                text.extend([
                    "\"",
                    &element.text(bytes)?.replace('\\', "\\\\").replace('"', "\\\""),
                    "\"",
                ]);
            }
            None => text += "NULL",
        }
        if text.len() > ARRAY_BYTES_MAX {
            return Err(format!("an array exceeds {} MiB", ARRAY_BYTES_MAX >> 20));
        }
    }
    Ok(text + "}")
}
