//! `bit` and `bit varying`, held as strings of `0` and `1`, which sort as PostgreSQL sorts them.

use model::extension_type::ExtensionType;
use model::sqlstate::{INVALID_PARAMETER_VALUE, INVALID_TEXT_REPRESENTATION};

use crate::column_types::LENGTH_MAX;
use crate::error::{Error, Result};

/// The SQLSTATE of bit strings whose lengths should be equal.
pub const LENGTH_MISMATCH: &str = "22026";

/// Returns the declared length of a type.
///
/// # Errors
/// 22023 for one that no type can have.
pub fn checked_length(written: u64) -> Result<u32> {
    let length = u32::try_from(written).ok().filter(|length| (1..=LENGTH_MAX).contains(length));
    length.ok_or_else(|| {
        let message = format!("the length of a bit string must be between 1 and {LENGTH_MAX}");
        Error::new(INVALID_PARAMETER_VALUE, message)
    })
}

/// Reads binary digits, which may follow `b`, or hexadecimal ones after `x`.
///
/// # Errors
/// 22P02 for another character; 22026 or 22001 for a length that the type refuses.
pub fn parse(text: &str, ty: ExtensionType) -> Result<String> {
    let (digits, width, kind) = match text.strip_prefix(['x', 'X']) {
        Some(digits) => (digits, 4, "hexadecimal"),
        None => (text.strip_prefix(['b', 'B']).unwrap_or(text), 1, "binary"),
    };
    let mut bits = String::with_capacity(digits.len() * width);
    for digit in digits.chars() {
        let value = digit.to_digit(1 << width).ok_or_else(|| {
            let message = format!("\"{digit}\" is not a valid {kind} digit");
            Error::new(INVALID_TEXT_REPRESENTATION, message)
        })?;
        bits.extend(of_integer(value.into(), width));
    }
    match ty {
        ExtensionType::Bit(Some(length)) if bits.len() != length as usize => {
            let message = format!("bit string length {} does not match type {ty}", bits.len());
            Err(Error::new(LENGTH_MISMATCH, message))
        }
        ExtensionType::VarBit(Some(most)) if bits.len() > most as usize => {
            Err(Error::new("22001", format!("bit string too long for type {ty}")))
        }
        _ => Ok(bits),
    }
}

/// Returns the last bits of a number. Its sign fills those that it lacks.
pub fn of_integer(number: i64, length: usize) -> impl Iterator<Item = char> {
    (0..length).rev().map(move |at| if (number >> at.min(63)) & 1 == 1 { '1' } else { '0' })
}

/// Returns the number of the last 64 bits.
pub fn to_integer(bits: &[u8]) -> u64 {
    bits.iter().fold(0, |number, bit| number << 1 | u64::from(*bit == b'1'))
}

pub(crate) fn to_binary(bits: &str) -> Vec<u8> {
    let bytes = bits.as_bytes().chunks(8).map(|bits| (to_integer(bits) << (8 - bits.len())) as u8);
    (bits.len() as u32).to_be_bytes().into_iter().chain(bytes).collect()
}

pub(crate) fn from_binary(bytes: &[u8]) -> Option<String> {
    let (length, bytes) = bytes.split_first_chunk()?;
    let length = u32::from_be_bytes(*length) as usize;
    let bits = bytes.iter().flat_map(|byte| of_integer((*byte).into(), 8));
    (bytes.len() == length.div_ceil(8)).then(|| bits.take(length).collect())
}
