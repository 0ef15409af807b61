//! Casts, functions and operators of network addresses.
//!
//! All take the strings of `values::address`. The analyzer gives arguments and results their types.

use datafusion::arrow::datatypes::DataType;
use model::sqlstate::{INVALID_PARAMETER_VALUE, NUMERIC_VALUE_OUT_OF_RANGE};
use values::address::{Address, canonical};
use values::error::{Error, Result};
use values::pg_type as pg;

use crate::functions::by_row::{Definition, Make, Row, Takes};

pub(super) static ALL: [Definition; 26] = [
    of_one("__inet", Make::Text(|row| canonical(row.text(0), pg::INET).map(Some))),
    of_one("__cidr", Make::Text(|row| canonical(row.text(0), pg::CIDR).map(Some))),
    of_one("__macaddr", Make::Text(|row| canonical(row.text(0), pg::MACADDR).map(Some))),
    of_one("__inet_key", Make::Text(|row| one(row, Address::sort_key))),
    of_one(
        "__inet_of_key",
        Make::Text(|row| Ok(Address::of_sort_key(row.text(0)).map(|ip| ip.to_string()))),
    ),
    of_one("__inet_text", Make::Text(|row| one(row, Address::with_prefix))),
    of_one("__inet_host", Make::Text(|row| one(row, Address::host))),
    of_one("__inet_masklen", Make::Integer(|row| one(row, |ip| ip.prefix_bits.into()))),
    of_one(
        "__inet_family",
        Make::Integer(|row| one(row, |ip| if ip.width_bits == 32 { 4 } else { 6 })),
    ),
    of_one("__inet_network", Make::Text(|row| one(row, |ip| ip.network().with_prefix()))),
    of_one(
        "__inet_broadcast",
        Make::Text(|row| {
            one(row, |ip| Address { number: ip.number | ip.host_mask(), ..ip }.to_string())
        }),
    ),
    of_one(
        "__inet_netmask",
        Make::Text(|row| {
            one(row, |ip| Address { number: ip.number_max() ^ ip.host_mask(), ..ip }.host())
        }),
    ),
    of_one(
        "__inet_hostmask",
        Make::Text(|row| one(row, |ip| Address { number: ip.host_mask(), ..ip }.host())),
    ),
    of_one(
        "__inet_not",
        Make::Text(|row| {
            one(row, |ip| Address { number: ip.number_max() ^ ip.number, ..ip }.to_string())
        }),
    ),
    of_one("__cidr_abbrev", Make::Text(abbreviate)),
    of_two("__inet_contains", Make::Bool(|row| two(row, Address::contains))),
    of_two(
        "__inet_contains_strictly",
        Make::Bool(|row| two(row, |a, b| a.contains(b) && a.prefix_bits < b.prefix_bits)),
    ),
    of_two("__inet_overlaps", Make::Bool(|row| two(row, |a, b| a.contains(b) || b.contains(a)))),
    of_two("__inet_same_family", Make::Bool(|row| two(row, |a, b| a.width_bits == b.width_bits))),
    of_two("__inet_merge", Make::Text(merge)),
    of_two("__inet_and", Make::Text(|row| bitwise(row, |a, b| a & b))),
    of_two("__inet_or", Make::Text(|row| bitwise(row, |a, b| a | b))),
    of_two("__inet_difference", Make::BigInt(difference)),
    with_integer("__inet_plus", Make::Text(|row| add(row, 1))),
    with_integer("__inet_minus", Make::Text(|row| add(row, -1))),
    with_integer("__inet_set_masklen", Make::Text(set_prefix)),
];

const fn of_one(name: &'static str, make: Make) -> Definition {
    Definition { name, takes: Takes::Texts(1, 1), make }
}

const fn of_two(name: &'static str, make: Make) -> Definition {
    Definition { name, takes: Takes::Texts(2, 2), make }
}

const fn with_integer(name: &'static str, make: Make) -> Definition {
    const TAKES: Takes = Takes::Types(&[DataType::Utf8, DataType::Int64], 2);
    Definition { name, takes: TAKES, make }
}

fn one<T>(row: &Row<'_>, make: fn(Address) -> T) -> Result<Option<T>> {
    Ok(Some(make(Address::parse(row.text(0))?)))
}

fn two(row: &Row<'_>, test: fn(Address, Address) -> bool) -> Result<Option<bool>> {
    Ok(Some(test(Address::parse(row.text(0))?, Address::parse(row.text(1))?)))
}

fn of_one_family(row: &Row<'_>) -> Result<[Address; 2]> {
    let (left, right) = (Address::parse(row.text(0))?, Address::parse(row.text(1))?);
    if left.width_bits != right.width_bits {
        let message = format!("addresses {left} and {right} are of different families");
        return Err(Error::new(INVALID_PARAMETER_VALUE, message));
    }
    Ok([left, right])
}

fn abbreviate(row: &Row<'_>) -> Result<Option<String>> {
    let network = Address::parse(row.text(0))?;
    if network.width_bits != 32 {
        return Err(Error::unsupported("abbrev of an IPv6 cidr").hint("cast it to inet"));
    }
    let (host, count) = (network.host(), network.prefix_bits.div_ceil(8).max(1));
    let octets: Vec<&str> = host.split('.').take(count.into()).collect();
    Ok(Some(format!("{}/{}", octets.join("."), network.prefix_bits)))
}

fn merge(row: &Row<'_>) -> Result<Option<String>> {
    let [left, right] = of_one_family(row)?;
    let common_bits = (left.number ^ right.number).leading_zeros() as u8 - (128 - left.width_bits);
    let prefix_bits = common_bits.min(left.prefix_bits).min(right.prefix_bits);
    Ok(Some(Address { prefix_bits, ..left }.network().with_prefix()))
}

fn bitwise(row: &Row<'_>, combine: fn(u128, u128) -> u128) -> Result<Option<String>> {
    let [left, right] = of_one_family(row)?;
    let prefix_bits = left.prefix_bits.max(right.prefix_bits);
    Ok(Some(
        Address { prefix_bits, number: combine(left.number, right.number), ..left }.to_string(),
    ))
}

fn difference(row: &Row<'_>) -> Result<Option<i64>> {
    let [left, right] = of_one_family(row)?;
    // PostgreSQL wraps around 128 bits too.
    let difference = left.number.wrapping_sub(right.number).cast_signed();
    i64::try_from(difference).map(Some).map_err(|_| out_of_range())
}

fn add(row: &Row<'_>, sign: i128) -> Result<Option<String>> {
    let address = Address::parse(row.text(0))?;
    let sum =
        address.number.checked_add_signed(sign * i128::from(row.whole(1).unwrap_or_default()));
    let number = sum.filter(|sum| *sum <= address.number_max()).ok_or_else(out_of_range)?;
    Ok(Some(Address { number, ..address }.to_string()))
}

fn set_prefix(row: &Row<'_>) -> Result<Option<String>> {
    let address = Address::parse(row.text(0))?;
    let prefix_bits = match row.whole(1).unwrap_or_default() {
        -1 => address.width_bits,
        bits if (0..=address.width_bits.into()).contains(&bits) => bits as u8,
        bits => {
            return Err(Error::new(
                INVALID_PARAMETER_VALUE,
                format!("invalid mask length: {bits}"),
            ));
        }
    };
    Ok(Some(Address { prefix_bits, ..address }.to_string()))
}

fn out_of_range() -> Error {
    Error::new(NUMERIC_VALUE_OUT_OF_RANGE, "result is out of range")
}
