//! Converts between the binary and the text format, so that one parser checks the values of both.

use bytes::BytesMut;
use model::sqlstate::{INVALID_BINARY_REPRESENTATION, PROGRAM_LIMIT_EXCEEDED};

use super::{Codec, WireType};
use crate::array::{DIMENSIONS_MAX, ELEMENTS_MAX};
use crate::bytes::numeric_text;
use crate::declared::uuid;
use crate::error::{Error, Result};
use crate::moment::Moment;
use crate::text::put_moment;
use crate::tid::Tid;
use crate::time_zone::Zone;
use crate::{address, extension_types, pg_type as pg, record};

/// The byte that precedes the text of a `jsonb`.
const JSONB_VERSION: u8 = 1;
const SECOND_US: i64 = 1_000_000;
/// The longest text of an array or a record. Eight bytes of a `numeric` can stand for 140 KiB.
const TEXT_BYTES_MAX: usize = 128 << 20;

/// Reads the bytes of a string in the client's encoding.
pub type TextDecoder<'a> = &'a dyn Fn(&[u8]) -> Result<String>;

/// An array in the binary format, split into its elements.
pub struct BinaryArray<'a> {
    pub element_type: WireType,
    /// The length of each dimension, the outermost first.
    pub lengths: Vec<usize>,
    pub elements: Vec<Option<&'a [u8]>>,
}

/// Returns the error of bytes that are no value of their type.
pub fn malformed() -> Error {
    Error::new(INVALID_BINARY_REPRESENTATION, "incorrect binary data format")
}

impl WireType {
    /// Returns the text of a binary value.
    ///
    /// # Errors
    /// 22P03 for bytes that are no value of the type, and the errors of `decode`.
    pub fn binary_to_text(&self, bytes: &[u8], decode: TextDecoder<'_>) -> Result<String> {
        let long = || fixed(bytes).map(i64::from_be_bytes);
        Ok(match (&self.codec, self.length) {
            (Codec::Bool, _) => (fixed::<1>(bytes)? != [0]).to_string(),
            (Codec::Integer, 2) => i16::from_be_bytes(fixed(bytes)?).to_string(),
            (Codec::Integer, 4) => i32::from_be_bytes(fixed(bytes)?).to_string(),
            (Codec::Integer, _) => long()?.to_string(),
            (Codec::Oid, _) => u32::from_be_bytes(fixed(bytes)?).to_string(),
            (Codec::Float, 4) => format!("{:e}", f32::from_be_bytes(fixed(bytes)?)),
            (Codec::Float, _) => format!("{:e}", f64::from_be_bytes(fixed(bytes)?)),
            (Codec::Numeric, _) => numeric_text(bytes).ok_or_else(malformed)?,
            (Codec::Jsonb, _) => {
                decode(bytes.strip_prefix(&[JSONB_VERSION]).ok_or_else(malformed)?)?
            }
            (Codec::Uuid, _) => uuid(&format!("{:032x}", u128::from_be_bytes(fixed(bytes)?)))?,
            (Codec::Tid, _) => {
                let [block @ .., high, low] = fixed::<6>(bytes)?;
                let offset = u16::from_be_bytes([high, low]);
                Tid { block: u32::from_be_bytes(block), offset }.to_string()
            }
            (Codec::Address, _) => address::from_binary(bytes, self.oid).ok_or_else(malformed)?,
            (Codec::Extension(ty), _) => {
                extension_types::from_binary(bytes, *ty).ok_or_else(malformed)?
            }
            (Codec::Bytes, _) => {
                let halves = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
                let digits = halves.filter_map(|half| char::from_digit(half.into(), 16));
                "\\x".chars().chain(digits).collect()
            }
            (Codec::Date, _) => {
                self.time_text(i32::from_be_bytes(fixed(bytes)?).into()).replace(" 00:00:00", "")
            }
            (Codec::Timestamp, _) => self.time_text(long()?),
            (Codec::Time, _) => {
                let (seconds, us) = (long()? / SECOND_US, long()? % SECOND_US);
                let (hours, minutes) = (seconds / 3_600, seconds / 60 % 60);
                format!("{hours:02}:{minutes:02}:{:02}.{us:06}", seconds % 60)
            }
            (Codec::Interval, _) => interval_text(&fixed(bytes)?)?,
            (Codec::Array(element), _) => BinaryArray::parse(bytes, element)?.text(decode)?,
            // Releases up to 0.5.0 sent the text of a record.
            (Codec::Record(fields), _) if bytes.starts_with(&[0]) => {
                record_text(bytes, fields, decode)?
            }
            (Codec::Text | Codec::Record(_), _) => decode(bytes)?,
        })
    }

    /// Returns the binary format of a scalar that is held as its text. Strings stay UTF-8.
    ///
    /// # Errors
    /// A text that is no value of the type.
    pub fn text_to_binary(&self, text: &str) -> Result<Vec<u8>> {
        Ok(match self.codec {
            Codec::Jsonb => [&[JSONB_VERSION], text.as_bytes()].concat(),
            Codec::Uuid => {
                let number = u128::from_str_radix(&uuid(text)?.replace('-', ""), 16);
                number.map_err(Error::internal)?.to_be_bytes().into()
            }
            Codec::Tid => {
                let Tid { block, offset } = Tid::parse(text)?;
                [&block.to_be_bytes()[..], &offset.to_be_bytes()].concat()
            }
            Codec::Address => address::to_binary(text, self.oid)?,
            Codec::Extension(ty) => extension_types::to_binary(text, ty)?,
            _ => text.into(),
        })
    }

    fn time_text(&self, count: i64) -> String {
        let (mut text, zone) = (BytesMut::new(), (self.oid == pg::TIMESTAMPTZ).then(Zone::default));
        put_moment(Moment::of_wire(count, &self.widest_form()), zone.as_ref(), &mut text);
        String::from_utf8_lossy(&text).into_owned()
    }
}

impl<'a> BinaryArray<'a> {
    /// Reads the number of dimensions, a flag, the type of the elements, the length and the lower
    /// bound of each dimension, and the elements. They have the `expected` type unless the bytes
    /// name a built-in one.
    ///
    /// # Errors
    /// 22P03; 54000 for too many elements.
    pub fn parse(mut rest: &'a [u8], expected: &WireType) -> Result<Self> {
        let (dimensions, _has_nulls) = (take_count(&mut rest)?, take_integer(&mut rest)?);
        let element_type =
            scalar_type(take_integer(&mut rest)?).unwrap_or_else(|| expected.clone());
        if dimensions > DIMENSIONS_MAX {
            return Err(malformed());
        }
        let mut lengths = Vec::new();
        for _ in 0..dimensions {
            lengths.push(take_count(&mut rest)?);
            take_integer(&mut rest)?;
        }
        let count = lengths.iter().copied().reduce(usize::saturating_mul).unwrap_or(0);
        if count > rest.len() / 4 {
            return Err(malformed());
        }
        if count > ELEMENTS_MAX {
            let message = format!("an array of more than {ELEMENTS_MAX} elements");
            return Err(Error::new(PROGRAM_LIMIT_EXCEEDED, message));
        }
        let elements = (0..count).map(|_| take_value(&mut rest)).collect::<Result<_>>()?;
        let lengths = if count == 0 { vec![0] } else { lengths };
        rest.is_empty().then_some(Self { element_type, lengths, elements }).ok_or_else(malformed)
    }

    /// Returns it in the text format.
    ///
    /// # Errors
    /// As [`WireType::binary_to_text`].
    pub fn text(&self, decode: TextDecoder<'_>) -> Result<String> {
        let (mut items, mut size_bytes) = (Vec::new(), 0);
        for element in &self.elements {
            let text = part_text(*element, &self.element_type, decode, &mut size_bytes)?;
            items.push(match text {
                Some(text) => format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\"")),
                None => "NULL".to_owned(),
            });
        }
        let braced = |items: &[String]| format!("{{{}}}", items.join(","));
        for length in self.lengths.iter().skip(1).rev() {
            items = items.chunks(*length).map(braced).collect();
        }
        Ok(braced(&items))
    }
}

/// Finds a type that a value names. It has no parts, so that no input nests without an end.
fn scalar_type(oid: i32) -> Option<WireType> {
    WireType::built_in(oid).filter(|ty| !matches!(ty.codec, Codec::Array(_) | Codec::Record(_)))
}

/// Reads the number of fields, then the type and the value of each.
fn record_text(mut rest: &[u8], fields: &[WireType], decode: TextDecoder<'_>) -> Result<String> {
    let (count, mut texts, mut size_bytes) = (take_count(&mut rest)?, Vec::new(), 0);
    if !fields.is_empty() && count != fields.len() {
        return Err(malformed());
    }
    for position in 0..count {
        let ty = scalar_type(take_integer(&mut rest)?).or_else(|| fields.get(position).cloned());
        let ty = ty.ok_or_else(malformed)?;
        texts.push(part_text(take_value(&mut rest)?, &ty, decode, &mut size_bytes)?);
    }
    let text = record::joined(texts.iter().map(Option::as_deref));
    rest.is_empty().then(|| format!("({text})")).ok_or_else(malformed)
}

/// Returns the text of an element or a field, and adds its length to that of the earlier ones.
fn part_text(
    bytes: Option<&[u8]>,
    ty: &WireType,
    decode: TextDecoder<'_>,
    size_bytes: &mut usize,
) -> Result<Option<String>> {
    let text = bytes.map(|bytes| ty.binary_to_text(bytes, decode)).transpose()?;
    *size_bytes += text.as_ref().map_or(0, String::len);
    if *size_bytes > TEXT_BYTES_MAX {
        let message = format!("an array or a record of more than {} MiB", TEXT_BYTES_MAX >> 20);
        return Err(Error::new(PROGRAM_LIMIT_EXCEEDED, message).hint("send it in parts"));
    }
    Ok(text)
}

fn interval_text(bytes: &[u8; 16]) -> Result<String> {
    let (us, mut rest) = (i64::from_be_bytes(fixed(&bytes[..8])?), &bytes[8..]);
    let (days, months) = (take_integer(&mut rest)?, take_integer(&mut rest)?);
    let (seconds, us) = (us / SECOND_US, us % SECOND_US);
    Ok(format!("{months} mons {days} days {seconds} seconds {us} microseconds"))
}

fn fixed<const N: usize>(bytes: &[u8]) -> Result<[u8; N]> {
    bytes.try_into().map_err(|_| malformed())
}

fn take_integer(rest: &mut &[u8]) -> Result<i32> {
    fixed(rest.split_off(..4).ok_or_else(malformed)?).map(i32::from_be_bytes)
}

fn take_count(rest: &mut &[u8]) -> Result<usize> {
    take_integer(rest)?.try_into().map_err(|_| malformed())
}

/// Takes a value behind its length, which is negative for NULL.
fn take_value<'a>(rest: &mut &'a [u8]) -> Result<Option<&'a [u8]>> {
    let length = usize::try_from(take_integer(rest)?).ok();
    length.map(|length| rest.split_off(..length).ok_or_else(malformed)).transpose()
}
