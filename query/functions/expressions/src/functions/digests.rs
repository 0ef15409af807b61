//! The hashes of pgcrypto and uuid-ossp that DataFusion lacks: SHA-1, HMAC, and UUIDs of names.

use datafusion::arrow::datatypes::DataType::{Binary, Int64, Utf8};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use ring::hmac;
use values::error::{Error, Result};

use crate::functions::by_row::{Definition, Make, Row, Takes};

pub(super) static ALL: [Definition; 3] = [
    Definition {
        name: "__sha1",
        takes: Takes::Types(&[Binary], 1),
        make: Make::Bytes(|row| {
            Ok(Some(digest(&SHA1_FOR_LEGACY_USE_ONLY, row.bytes(0)).as_ref().to_vec()))
        }),
    },
    Definition {
        name: "__hmac",
        takes: Takes::Types(&[Binary, Binary, Utf8], 3),
        make: Make::Bytes(sign),
    },
    Definition {
        name: "__uuid_of_hash",
        takes: Takes::Types(&[Binary, Int64], 2),
        make: Make::Text(uuid_of_hash),
    },
];

fn sign(row: &Row<'_>) -> Result<Option<Vec<u8>>> {
    let algorithm = match row.text(2).to_ascii_lowercase().as_str() {
        "sha1" => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
        "sha256" => hmac::HMAC_SHA256,
        "sha384" => hmac::HMAC_SHA384,
        "sha512" => hmac::HMAC_SHA512,
        other => {
            return Err(Error::unsupported(format!("hmac with \"{other}\""))
                .hint("use sha1, sha256, sha384 or sha512"));
        }
    };
    Ok(Some(hmac::sign(&hmac::Key::new(algorithm, row.bytes(1)), row.bytes(0)).as_ref().to_vec()))
}

/// Puts a version and the variant into the first 16 bytes of a hash.
fn uuid_of_hash(row: &Row<'_>) -> Result<Option<String>> {
    let Some(mut bytes) = row.bytes(0).first_chunk::<16>().copied() else { return Ok(None) };
    bytes[6] = (bytes[6] & 0x0f) | ((row.whole(1).unwrap_or_default() as u8) << 4);
    bytes[8] = (bytes[8] & 0x3f) | 0x80;
    values::declared::uuid(&format!("{:032x}", u128::from_be_bytes(bytes))).map(Some)
}
