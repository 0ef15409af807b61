//! Texts as UUIDs and as addresses of rows, in the spelling that columns of these types hold. UUIDs of version 7.

use datafusion::arrow::datatypes::DataType;
use model::sqlstate::{DATETIME_FIELD_OVERFLOW, INVALID_PARAMETER_VALUE};
use values::error::{Error, Result};
use values::tid::Tid;

use crate::functions::by_row::{Definition, Make, Row, Takes, function};

static UUID: Definition = Definition {
    name: "__uuid",
    takes: Takes::Texts(1, 1),
    make: Make::Text(|row| values::declared::uuid(row.text(0)).map(Some)),
};

static TID: Definition = Definition {
    name: "__tid",
    takes: Takes::Texts(1, 1),
    make: Make::Text(|row| Ok(Some(Tid::parse(row.text(0))?.sortable()))),
};

/// The 12 bits behind the version divide a millisecond (RFC 9562, section 6.2).
const FRACTIONS: i64 = 1 << 12;

/// Times are microseconds since 1970.
static OF_VERSION_7: [Definition; 5] = [
    Definition {
        name: "__uuid_of_time",
        takes: Takes::Types(&[DataType::Int64, DataType::Utf8], 2),
        make: Make::Text(of_time),
    },
    Definition {
        name: "__uuid_version",
        takes: Takes::Texts(1, 1),
        make: Make::Integer(|row| Ok(version(bits(row.text(0))?))),
    },
    Definition {
        name: "__uuid_millisecond",
        takes: Takes::Texts(1, 1),
        make: Make::BigInt(|row| Ok(time_of(row)?.map(|(whole_us, _)| whole_us))),
    },
    Definition {
        name: "__uuid_microsecond",
        takes: Takes::Texts(1, 1),
        make: Make::BigInt(|row| Ok(time_of(row)?.map(|(whole_us, rest_us)| whole_us + rest_us))),
    },
    Definition {
        name: "__uuid_required_millisecond",
        takes: Takes::Texts(1, 1),
        make: Make::BigInt(|row| {
            let message = || format!("not a version 7 UUID: {}", row.text(0));
            let time = time_of(row)?.ok_or_else(|| Error::new(INVALID_PARAMETER_VALUE, message()));
            Ok(Some(time?.0))
        }),
    },
];

pub(super) fn scalars() -> impl Iterator<Item = std::sync::Arc<datafusion::logical_expr::ScalarUDF>>
{
    [&UUID, &TID].into_iter().chain(&OF_VERSION_7).map(function)
}

fn bits(text: &str) -> Result<u128> {
    let digits = values::declared::uuid(text)?.replace('-', "");
    u128::from_str_radix(&digits, 16).map_err(Error::internal)
}

/// Returns `None` for another variant than that of RFC 9562.
fn version(uuid: u128) -> Option<i32> {
    ((uuid >> 62) & 0b11 == 0b10).then_some(((uuid >> 76) & 0xf) as i32)
}

/// Returns the millisecond of a UUID of version 7, and the microseconds within it.
fn time_of(row: &Row<'_>) -> Result<Option<(i64, i64)>> {
    let uuid = bits(row.text(0))?;
    let (millisecond, fraction) = ((uuid >> 80) as i64, ((uuid >> 64) & 0xfff) as i64);
    let time = (millisecond * 1_000, (fraction + 1) * 1_000 / FRACTIONS);
    Ok((version(uuid) == Some(7)).then_some(time))
}

/// Makes a UUID of version 7 from a time and the last 62 bits of another UUID.
fn of_time(row: &Row<'_>) -> Result<Option<String>> {
    let time_us = row.whole(0).filter(|us| (0..1_000 << 48).contains(us)).ok_or_else(|| {
        Error::new(DATETIME_FIELD_OVERFLOW, "timestamp out of range")
            .hint("a UUID of version 7 holds the years 1970 to 10888")
    })?;
    let first = ((time_us / 1_000).unsigned_abs() << 16)
        | 0x7000
        | (time_us % 1_000 * FRACTIONS / 1_000).unsigned_abs();
    let last = (1 << 63) | (bits(row.text(1))? as u64 & (u64::MAX >> 2));
    values::declared::uuid(&format!("{first:016x}{last:016x}")).map(Some)
}
