//! The client's side of SCRAM (RFC 5802), as Kafka has it: without channel binding and SASLprep.

use std::num::NonZeroU32;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::rand::SystemRandom;
use ring::{digest, hmac, pbkdf2};

use crate::{Error, Result, Sasl};

/// Kafka stores credentials with 4,096 to 16,384 iterations.
const ITERATIONS: std::ops::RangeInclusive<u32> = 4_096..=65_536;

pub(super) struct Scram {
    mechanism: Sasl,
    user: String,
    nonce: String,
}

impl Scram {
    pub(super) fn new(mechanism: Sasl, user: &str) -> Result<Self> {
        let random =
            ring::rand::generate::<[u8; 16]>(&SystemRandom::new()).map_err(Error::unavailable)?;
        let nonce = format!("{:x}", u128::from_le_bytes(random.expose()));
        Ok(Self { mechanism, user: user.replace('=', "=3D").replace(',', "=2C"), nonce })
    }

    pub(super) fn first(&self) -> String {
        format!("n,,n={},r={}", self.user, self.nonce)
    }

    /// Returns the final message, and the one that the server must send then.
    pub(super) fn answer(&self, challenge: &str, password: &str) -> Result<(String, String)> {
        let attribute = |name| challenge.split(',').find_map(|part| part.strip_prefix(name));
        let nonce = attribute("r=").filter(|nonce| nonce.starts_with(&self.nonce));
        let salt = attribute("s=").and_then(|salt| STANDARD.decode(salt).ok());
        let count = attribute("i=").and_then(|count| count.parse::<NonZeroU32>().ok());
        let (Some(nonce), Some(salt), Some(count)) =
            (nonce, salt, count.filter(|it| ITERATIONS.contains(&it.get())))
        else {
            return Err(Error::protocol("the broker's SCRAM challenge is invalid"));
        };
        let (derivation, mac) = match self.mechanism {
            Sasl::ScramSha512 => (pbkdf2::PBKDF2_HMAC_SHA512, hmac::HMAC_SHA512),
            Sasl::ScramSha256 | Sasl::Plain => (pbkdf2::PBKDF2_HMAC_SHA256, hmac::HMAC_SHA256),
        };
        let sign = |key: &[u8], text: &str| hmac::sign(&hmac::Key::new(mac, key), text.as_bytes());
        let mut salted = vec![0; mac.digest_algorithm().output_len()];
        pbkdf2::derive(derivation, count, &salt, password.as_bytes(), &mut salted);
        let unproved = format!("c=biws,r={nonce}");
        let exchange = format!("n={},r={},{challenge},{unproved}", self.user, self.nonce);
        let client_key = sign(&salted, "Client Key");
        let signature =
            sign(digest::digest(mac.digest_algorithm(), client_key.as_ref()).as_ref(), &exchange);
        let proof: Vec<u8> =
            client_key.as_ref().iter().zip(signature.as_ref()).map(|(a, b)| a ^ b).collect();
        let expected = sign(sign(&salted, "Server Key").as_ref(), &exchange);
        Ok((
            format!("{unproved},p={}", STANDARD.encode(proof)),
            format!("v={}", STANDARD.encode(expected)),
        ))
    }
}
