//! The integer of a string of bits, by which programs turn a hash into the key of an advisory lock.

use datafusion::arrow::datatypes::DataType::{Int64, Utf8};
use model::sqlstate::INVALID_TEXT_REPRESENTATION;
use values::error::{Error, Result};

use super::by_row::{Definition, Make, Row, Takes};

/// Takes the string, how many of its first bits count, and the width of the signed result.
pub(super) static INTEGER: Definition = Definition {
    name: "__integer_of_bits",
    takes: Takes::Types(&[Utf8, Int64, Int64], 3),
    make: Make::BigInt(integer),
};

fn integer(row: &Row<'_>) -> Result<Option<i64>> {
    let text = row.text(0);
    let (digits, bits_of_digit, kind) = match text.strip_prefix(['x', 'X']) {
        Some(digits) => (digits, 4, "hexadecimal"),
        None => (text.strip_prefix(['b', 'B']).unwrap_or(text), 1, "binary"),
    };
    let (mut first, mut free) = (0_u64, u64::BITS);
    for digit in digits.chars() {
        let invalid = || {
            Error::new(
                INVALID_TEXT_REPRESENTATION,
                format!("\"{digit}\" is not a valid {kind} digit"),
            )
        };
        let value = digit.to_digit(1 << bits_of_digit).ok_or_else(invalid)?;
        if free > 0 {
            free -= bits_of_digit;
            first |= u64::from(value) << free;
        }
    }
    let [cut, unused] = [1, 2].map(|at| 64 - row.whole(at).unwrap_or(64).clamp(1, 64));
    Ok(Some(((first >> cut) << unused).cast_signed() >> unused))
}
