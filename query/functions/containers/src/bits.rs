//! The casts, operators and functions of bit strings that differ from those of their texts.

use expressions::overloads::Make::{BigInt, Integer, Text};
use expressions::overloads::{Function, Row, function};
use model::sqlstate::INVALID_PARAMETER_VALUE;
use values::bits::{LENGTH_MISMATCH, of_integer, to_integer};
use values::error::{Error, Result};
use values::pg_type::{BIT, INT8, TEXT, VARBIT};

const ONE: &[i32] = &[TEXT];
const TWO: &[i32] = &[TEXT, TEXT];
const WITH_NUMBER: &[i32] = &[TEXT, INT8];

#[rustfmt::skip]
pub(crate) static ALL: &[Function] = &[
    function(&["__bits_of_integer"], &[INT8, INT8], Text(BIT, |row| Ok(Some(of_integer(row.integer(0), length(row)).collect())))),
    function(&["__bits_integer"], ONE, Integer(|row| Ok(Some(number(row, 32, "integer")? as i32)))),
    function(&["__bits_bigint"], ONE, BigInt(|row| Ok(Some(number(row, 64, "bigint")?.cast_signed())))),
    function(&["__bits_fit_bit"], WITH_NUMBER, Text(BIT, |row| Ok(Some(part(row.text(0), 0, length(row)))))),
    function(&["__bits_fit_varbit"], WITH_NUMBER, Text(VARBIT, |row| Ok(Some(row.text(0).chars().take(length(row)).collect())))),
    function(&["__bits_and", "__bits_&"], TWO, Text(BIT, |row| combined(row, "AND", |left, right| left & right))),
    function(&["__bits_or", "__bits_|"], TWO, Text(BIT, |row| combined(row, "OR", |left, right| left | right))),
    function(&["__bits_xor", "__bits_#"], TWO, Text(BIT, |row| combined(row, "XOR", |left, right| left ^ right))),
    function(&["__bits_not"], ONE, Text(BIT, |row| Ok(Some(bits(row, 0).map(|bit| digit(!bit)).collect())))),
    function(&["__bits_left", "__bits_<<"], WITH_NUMBER, Text(BIT, |row| Ok(Some(part(row.text(0), row.integer(1), row.text(0).len()))))),
    function(&["__bits_right", "__bits_>>"], WITH_NUMBER, Text(BIT, |row| Ok(Some(part(row.text(0), row.integer(1).saturating_neg(), row.text(0).len()))))),
    function(&["__bits_concat", "__bits_||"], TWO, Text(VARBIT, |row| Ok(Some([row.text(0), row.text(1)].concat())))),
    function(&["__bits_bit_length"], ONE, Integer(|row| Ok(Some(row.text(0).len() as i32)))),
    function(&["__bits_octet_length"], ONE, Integer(|row| Ok(Some(row.text(0).len().div_ceil(8) as i32)))),
    function(&["__bits_bit_count"], ONE, BigInt(|row| Ok(Some(bits(row, 0).filter(|bit| *bit).count() as i64)))),
    function(&["__bits_get_bit"], WITH_NUMBER, Integer(|row| Ok(bits(row, 0).nth(index(row)?).map(i32::from)))),
    function(&["__bits_set_bit"], &[TEXT, INT8, INT8], Text(BIT, set_bit)),
];

fn bits<'a>(row: &Row<'a>, at: usize) -> impl Iterator<Item = bool> + use<'a> {
    row.text(at).bytes().map(|digit| digit == b'1')
}

fn digit(bit: bool) -> char {
    if bit { '1' } else { '0' }
}

/// Returns the declared length of a cast.
fn length(row: &Row<'_>) -> usize {
    row.integer(1).clamp(0, values::column_types::LENGTH_MAX.into()) as usize
}

fn number(row: &Row<'_>, bits_max: usize, type_name: &str) -> Result<u64> {
    if row.text(0).len() > bits_max {
        return Err(Error::new("22003", format!("{type_name} out of range")));
    }
    Ok(to_integer(row.text(0).as_bytes()))
}

/// Returns some bits from a position on. Those outside of the string are 0.
fn part(bits: &str, start: i64, length: usize) -> String {
    let bit = |at: usize| {
        let at = usize::try_from(start.saturating_add(at as i64)).ok();
        digit(at.and_then(|at| bits.as_bytes().get(at)) == Some(&b'1'))
    };
    (0..length).map(bit).collect()
}

fn combined(row: &Row<'_>, name: &str, combine: fn(bool, bool) -> bool) -> Result<Option<String>> {
    if row.text(0).len() != row.text(1).len() {
        let message = format!("cannot {name} bit strings of different sizes");
        return Err(Error::new(LENGTH_MISMATCH, message));
    }
    let pairs = bits(row, 0).zip(bits(row, 1));
    Ok(Some(pairs.map(|(left, right)| digit(combine(left, right))).collect()))
}

fn index(row: &Row<'_>) -> Result<usize> {
    let (given, length) = (row.integer(1), row.text(0).len());
    usize::try_from(given).ok().filter(|at| *at < length).ok_or_else(|| {
        let last = length as i64 - 1;
        Error::new("2202E", format!("bit index {given} out of valid range (0..{last})"))
    })
}

fn set_bit(row: &Row<'_>) -> Result<Option<String>> {
    let (index, new) = (index(row)?, row.integer(2));
    if !matches!(new, 0 | 1) {
        return Err(Error::new(INVALID_PARAMETER_VALUE, "new bit must be 0 or 1"));
    }
    let changed =
        bits(row, 0).enumerate().map(|(at, old)| if at == index { new == 1 } else { old });
    Ok(Some(changed.map(digit).collect()))
}
