//! The secrets of API tokens, and the hashes that the catalog keeps of them.
//!
//! A secret is too long to guess, so a plain SHA-256 protects it, and a check needs no cache.

use meta::{ApiToken, Catalog, User};
use ring::digest::{SHA256, SHA256_OUTPUT_LEN, digest};
use ring::rand::{SecureRandom, SystemRandom};
use values::error::{Error, Result};

/// Lets people and secret scanners recognize a token.
const PREFIX: &str = "cnosdb_";
const RANDOM_BYTES: usize = 32;
/// A shorter secret, imported by its hash, could be guessed.
const SECRET_BYTES_MIN: usize = 32;

/// Returns a new secret.
pub fn generate() -> Result<String> {
    let mut random = [0; RANDOM_BYTES];
    SystemRandom::new().fill(&mut random).map_err(|_| Error::internal("no randomness"))?;
    Ok(format!("{PREFIX}{}", hex(&random)))
}

/// Returns what the catalog keeps of a secret.
pub fn hash(secret: &str) -> String {
    hex(digest(&SHA256, secret.as_bytes()).as_ref())
}

/// Returns whether a string is a SHA-256 in hexadecimal.
pub fn is_hash(text: &str) -> bool {
    is_hex(text, SHA256_OUTPUT_LEN)
}

/// Returns whether a string has the form of a generated secret, valid or not.
pub(crate) fn looks_generated(text: &str) -> bool {
    text.strip_prefix(PREFIX).is_some_and(|rest| is_hex(rest, RANDOM_BYTES))
}

/// Returns the token with a secret, also an expired one, and its user.
pub(crate) fn find<'a>(catalog: &'a Catalog, secret: &str) -> Option<(&'a User, &'a ApiToken)> {
    (secret.len() >= SECRET_BYTES_MIN).then(|| catalog.token_by_hash(&hash(secret)))?
}

fn is_hex(text: &str, size_bytes: usize) -> bool {
    text.len() == 2 * size_bytes && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect()
}
