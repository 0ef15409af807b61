//! Network addresses: `inet`, `cidr` and `macaddr`.
//!
//! Queries and tables hold them as the strings that PostgreSQL prints, so equal values of one type
//! are equal strings. Only those of `macaddr` also sort as their values do.
// FORMAT: docs/formats/ordinary.md, v1

use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr};

use model::sqlstate::INVALID_TEXT_REPRESENTATION;

use crate::error::{Error, Result};
use crate::pg_type::{self as pg, CIDR, INET, MACADDR};

/// The numbers of the families in PostgreSQL's binary form.
const WIRE_IPV4: u8 = 2;
const WIRE_IPV6: u8 = 3;

/// An `inet` or a `cidr`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Address {
    /// 32 or 128.
    pub width_bits: u8,
    /// The length of the netmask, at most the width.
    pub prefix_bits: u8,
    /// The address, in the lowest bits.
    pub number: u128,
}

/// Returns whether a type is one of the three.
pub fn is_address(type_oid: i32) -> bool {
    is_ip(type_oid) || type_oid == MACADDR
}

/// Returns whether a type is `inet` or `cidr`.
pub fn is_ip(type_oid: i32) -> bool {
    matches!(type_oid, INET | CIDR)
}

/// Returns the string that is held for a value of one of the three types.
///
/// # Errors
/// 22P02.
pub fn canonical(text: &str, type_oid: i32) -> Result<String> {
    Ok(match type_oid {
        MACADDR => mac_text(parse_mac(text)?),
        CIDR => Address::parse_network(text)?.with_prefix(),
        _ => Address::parse(text)?.to_string(),
    })
}

/// Returns the binary form of a value.
///
/// # Errors
/// 22P02.
pub fn to_binary(text: &str, type_oid: i32) -> Result<Vec<u8>> {
    if type_oid == MACADDR {
        return Ok(parse_mac(text)?.to_vec());
    }
    let Address { width_bits, prefix_bits, number } = Address::parse(text)?;
    let (family, size_bytes) = if width_bits == 32 { (WIRE_IPV4, 4) } else { (WIRE_IPV6, 16) };
    let head = [family, prefix_bits, u8::from(type_oid == CIDR), size_bytes];
    Ok([&head, &number.to_be_bytes()[usize::from(16 - size_bytes)..]].concat())
}

/// Undoes [`to_binary`]; `None` if the bytes are no value of the type.
pub fn from_binary(bytes: &[u8], type_oid: i32) -> Option<String> {
    let (width_bits, prefix_bits, number) = match *bytes {
        _ if type_oid == MACADDR => return bytes.try_into().ok().map(mac_text),
        [WIRE_IPV4, prefix @ ..=32, _, 4, ref rest @ ..] => {
            (32, prefix, u32::from_be_bytes(rest.try_into().ok()?).into())
        }
        [WIRE_IPV6, prefix @ ..=128, _, 16, ref rest @ ..] => {
            (128, prefix, u128::from_be_bytes(rest.try_into().ok()?))
        }
        _ => return None,
    };
    canonical(&Address { width_bits, prefix_bits, number }.with_prefix(), type_oid).ok()
}

impl Address {
    /// Reads an `inet`, or the string that is held for a `cidr`.
    ///
    /// # Errors
    /// 22P02.
    pub fn parse(text: &str) -> Result<Self> {
        Self::read(text, INET).ok_or_else(|| invalid(text, INET))
    }

    /// Returns the bits that are not in the netmask.
    pub fn host_mask(self) -> u128 {
        u128::MAX.unbounded_shr((128 - self.width_bits + self.prefix_bits).into())
    }

    /// Returns the greatest address of the family.
    pub fn number_max(self) -> u128 {
        Self { prefix_bits: 0, ..self }.host_mask()
    }

    /// Clears the bits that are not in the netmask.
    #[must_use]
    pub fn network(self) -> Self {
        Self { number: self.number & !self.host_mask(), ..self }
    }

    /// Returns whether its network contains or equals that of another.
    pub fn contains(self, other: Self) -> bool {
        self.width_bits == other.width_bits
            && self.prefix_bits <= other.prefix_bits
            && (self.number ^ other.number) <= self.host_mask()
    }

    /// Writes the address without its prefix.
    pub fn host(self) -> String {
        let short = Ipv4Addr::from(self.number as u32);
        match self.number {
            _ if self.width_bits == 32 => short.to_string(),
            // Unlike Rust, PostgreSQL still writes IPv4-compatible addresses with dots.
            0x1_0000..=0xffff_ffff => format!("::{short}"),
            long => Ipv6Addr::from(long).to_string(),
        }
    }

    /// Writes the address with its prefix, even if that is the whole width.
    pub fn with_prefix(self) -> String {
        format!("{}/{}", self.host(), self.prefix_bits)
    }

    /// Returns a string that sorts as PostgreSQL does: by family, network, prefix and host.
    pub fn sort_key(self) -> String {
        let Self { width_bits, prefix_bits, number } = self;
        let (network, digits) = (self.network().number, usize::from(width_bits / 4));
        format!("{width_bits:02x} {network:0digits$x} {prefix_bits:02x} {number:0digits$x}")
    }

    /// Undoes [`Self::sort_key`].
    pub fn of_sort_key(key: &str) -> Option<Self> {
        let mut parts = key.split(' ');
        let width_bits = u8::from_str_radix(parts.next()?, 16).ok()?;
        let prefix_bits = u8::from_str_radix(parts.nth(1)?, 16).ok()?;
        let number = u128::from_str_radix(parts.next()?, 16).ok()?;
        (matches!(width_bits, 32 | 128) && prefix_bits <= width_bits).then_some(Self {
            width_bits,
            prefix_bits,
            number,
        })
    }

    fn parse_network(text: &str) -> Result<Self> {
        let address = Self::read(text, CIDR).ok_or_else(|| invalid(text, CIDR))?;
        if address != address.network() {
            let message = format!("invalid cidr value: \"{text}\"");
            return Err(Error::new(INVALID_TEXT_REPRESENTATION, message)
                .detail("Value has bits set to right of mask."));
        }
        Ok(address)
    }

    fn read(text: &str, type_oid: i32) -> Option<Self> {
        let (host, prefix) = match text.split_once('/') {
            Some((host, prefix)) => (host, Some(byte(prefix, 10)?)),
            None => (text, None),
        };
        if host.contains(':') {
            let (number, prefix_bits) =
                (host.parse::<Ipv6Addr>().ok()?.into(), prefix.unwrap_or(128));
            return (prefix_bits <= 128).then_some(Self { width_bits: 128, prefix_bits, number });
        }
        let (mut octets, mut count) = ([0; 4], 0_u8);
        for digits in host.split('.') {
            *octets.get_mut(usize::from(count))? = byte(digits, 10)?;
            count += 1;
        }
        let prefix_bits = match type_oid {
            CIDR => prefix.unwrap_or_else(|| classful_prefix(octets[0], count)),
            _ => Some(prefix.unwrap_or(32)).filter(|bits| bits / 8 <= count)?,
        };
        let number = u32::from_be_bytes(octets).into();
        (prefix_bits <= 32).then_some(Self { width_bits: 32, prefix_bits, number })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_host = self.prefix_bits == self.width_bits;
        f.write_str(&if is_host { self.host() } else { self.with_prefix() })
    }
}

/// Returns the prefix of a `cidr` that is written without one.
fn classful_prefix(first: u8, octets_count: u8) -> u8 {
    let of_class = match first {
        224 if octets_count == 1 => return 4,
        0..128 | 224..240 => 8,
        128..192 => 16,
        192..224 => 24,
        240.. => 32,
    };
    (octets_count * 8).max(of_class)
}

fn byte(digits: &str, radix: u32) -> Option<u8> {
    u8::from_str_radix(digits, radix).ok().filter(|_| !digits.starts_with('+'))
}

fn parse_mac(text: &str) -> Result<[u8; 6]> {
    let separator = text.chars().find(|c| ":-.".contains(*c)).unwrap_or(':');
    let groups: Vec<&str> = text.trim_ascii().splitn(7, separator).collect();
    let bytes: Option<Vec<u8>> = match (groups.len(), separator) {
        (6, ':' | '-') => groups.iter().map(|digits| byte(digits, 16)).collect(),
        (1 | 2, ':' | '-') | (3, '.' | '-')
            if groups.iter().all(|one| one.len() * groups.len() == 12) =>
        {
            let digits = groups.concat();
            (0..12).step_by(2).map(|at| byte(digits.get(at..at + 2)?, 16)).collect()
        }
        _ => None,
    };
    bytes.and_then(|bytes| bytes.try_into().ok()).ok_or_else(|| invalid(text, MACADDR))
}

fn mac_text(bytes: [u8; 6]) -> String {
    bytes.map(|byte| format!("{byte:02x}")).join(":")
}

fn invalid(text: &str, type_oid: i32) -> Error {
    let message = format!("invalid input syntax for type {}: \"{text}\"", pg::name(type_oid));
    Error::new(INVALID_TEXT_REPRESENTATION, message)
}
