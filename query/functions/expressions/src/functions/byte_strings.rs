//! The functions of texts that `bytea` has too, its bits, and numbers as bytes or as a `pg_lsn`.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType::{Binary, Boolean, Float64, Int64};
use datafusion::logical_expr::ScalarUDF;
use model::sqlstate::INVALID_PARAMETER_VALUE;
use values::error::{Error, Result};

use crate::functions::by_row::{Definition, Make, Row, Takes, function};

static ALL: [Definition; 7] = [
    Definition { name: "__lsn_of", takes: Takes::Texts(1, 1), make: Make::Text(log_position) },
    Definition {
        name: "__float_bytes",
        takes: Takes::Types(&[Float64, Int64], 2),
        make: Make::Bytes(|row| {
            Ok(Some(match row.whole(1) {
                Some(4) => (row.number(0) as f32).to_be_bytes().into(),
                _ => row.number(0).to_be_bytes().into(),
            }))
        }),
    },
    Definition {
        name: "__bytes_length",
        takes: Takes::Types(&[Binary], 1),
        make: Make::Integer(|row| Ok(Some(row.bytes(0).len() as i32))),
    },
    Definition {
        name: "__bytes_part",
        takes: Takes::Types(&[Binary, Int64, Int64], 2),
        make: Make::Bytes(part),
    },
    Definition {
        name: "__bytes_trim",
        takes: Takes::Types(&[Binary, Binary, Boolean, Boolean], 4),
        make: Make::Bytes(|row| Ok(Some(trim(row)))),
    },
    Definition {
        name: "get_bit",
        takes: Takes::Types(&[Binary, Int64], 2),
        make: Make::Integer(|row| {
            bit(row).map(|at| Some((row.bytes(0)[at / 8] >> (at % 8) & 1).into()))
        }),
    },
    Definition {
        name: "set_bit",
        takes: Takes::Types(&[Binary, Int64, Int64], 3),
        make: Make::Bytes(set_bit),
    },
];

pub(super) fn scalar() -> impl Iterator<Item = Arc<ScalarUDF>> {
    ALL.iter().map(function)
}

fn log_position(row: &Row<'_>) -> Result<Option<String>> {
    let outside = |_| Error::new(INVALID_PARAMETER_VALUE, "pg_lsn out of range");
    let bytes: u64 = row.text(0).parse().map_err(outside)?;
    Ok(Some(format!("{:X}/{:X}", bytes >> 32, bytes as u32)))
}

fn part(row: &Row<'_>) -> Result<Option<Vec<u8>>> {
    let (bytes, start) = (row.bytes(0), row.whole(1).unwrap_or(1).saturating_sub(1));
    let end = row.whole(2).map_or(i64::MAX, |length| start.saturating_add(length));
    if end < start {
        return Err(Error::new("22011", "negative substring length not allowed"));
    }
    let within = |at: i64| at.clamp(0, bytes.len() as i64) as usize;
    Ok(Some(bytes[within(start)..within(end)].to_vec()))
}

/// The flags say whether the start and the end are trimmed.
fn trim(row: &Row<'_>) -> Vec<u8> {
    let mut is_listed = [false; 256];
    row.bytes(1).iter().for_each(|byte| is_listed[usize::from(*byte)] = true);
    let goes = |side: usize, byte: u8| row.flag(side, true) && is_listed[usize::from(byte)];
    let mut kept: Vec<u8> =
        row.bytes(0).iter().copied().skip_while(|byte| goes(2, *byte)).collect();
    while kept.pop_if(|byte| goes(3, *byte)).is_some() {}
    kept
}

fn bit(row: &Row<'_>) -> Result<usize> {
    let (at, count) = (row.whole(1).unwrap_or_default(), row.bytes(0).len() as i64 * 8);
    let outside =
        || Error::new("2202E", format!("index {at} out of valid range, 0..{}", count - 1));
    (0..count).contains(&at).then_some(at as usize).ok_or_else(outside)
}

fn set_bit(row: &Row<'_>) -> Result<Option<Vec<u8>>> {
    let (mut bytes, at) = (row.bytes(0).to_vec(), bit(row)?);
    match row.whole(2) {
        Some(0) => bytes[at / 8] &= !(1 << (at % 8)),
        Some(1) => bytes[at / 8] |= 1 << (at % 8),
        _ => return Err(Error::new("22023", "new bit must be 0 or 1")),
    }
    Ok(Some(bytes))
}
