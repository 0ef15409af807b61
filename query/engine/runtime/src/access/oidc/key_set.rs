//! The public keys of an issuer (RFC 7517), for signatures by RSA, ECDSA (RFC 7518) and
//! Ed25519 (RFC 8037).
//!
//! Invariant: the key decides the algorithm. A token cannot choose another one.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::{
    self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm,
};
use serde_json::Value;

use crate::access::jwt::Jwt;

/// Bounds the work for a token that names no key.
const KEYS_TRIED_MAX: usize = 16;
/// The first byte of a point with both coordinates (SEC 1, 2.3.3).
const UNCOMPRESSED: u8 = 4;
/// The first is that of a key which names none.
static RSA_ALGORITHMS: [(&str, &RsaParameters); 6] = [
    ("RS256", &signature::RSA_PKCS1_2048_8192_SHA256),
    ("RS384", &signature::RSA_PKCS1_2048_8192_SHA384),
    ("RS512", &signature::RSA_PKCS1_2048_8192_SHA512),
    ("PS256", &signature::RSA_PSS_2048_8192_SHA256),
    ("PS384", &signature::RSA_PSS_2048_8192_SHA384),
    ("PS512", &signature::RSA_PSS_2048_8192_SHA512),
];

#[derive(Debug)]
pub(super) struct KeySet(Vec<Key>);

#[derive(Debug)]
struct Key {
    id: Option<String>,
    algorithm: &'static str,
    numbers: KeyNumbers,
}

#[derive(Debug)]
enum KeyNumbers {
    Rsa(&'static RsaParameters, RsaPublicKeyComponents<Vec<u8>>),
    Point(&'static dyn VerificationAlgorithm, Vec<u8>),
}

impl KeySet {
    /// Reads a key set, and skips keys for other algorithms or uses.
    pub(super) fn parse(json: &[u8]) -> Result<Self, String> {
        let json = json.strip_prefix("\u{feff}".as_bytes()).unwrap_or(json);
        let set: Value = serde_json::from_slice(json).unwrap_or_default();
        let keys = set["keys"].as_array().ok_or(
            "it is not JSON with a list \"keys\"; use what \"jwks_uri\" names in the issuer's \
             /.well-known/openid-configuration",
        )?;
        Ok(Self(keys.iter().filter_map(Key::parse).collect()))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn has_key_of(&self, token: &Jwt<'_>) -> bool {
        self.0.iter().any(|key| key.fits(token))
    }

    pub(super) fn has_signed(&self, token: &Jwt<'_>) -> bool {
        let mut keys = self.0.iter().filter(|key| key.fits(token)).take(KEYS_TRIED_MAX);
        keys.any(|key| key.has_signed(token))
    }
}

impl Key {
    fn parse(key: &Value) -> Option<Self> {
        let bytes =
            |name: &str| URL_SAFE_NO_PAD.decode(key[name].as_str()?.trim_end_matches('=')).ok();
        // Some issuers write a sign byte, which ring refuses.
        let integer = |name: &str| -> Option<Vec<u8>> {
            Some(bytes(name)?.into_iter().skip_while(|byte| *byte == 0).collect())
        };
        let allows = |name: &str, wanted: &str| key[name].is_null() || key[name] == wanted;
        let point = || Some([vec![UNCOMPRESSED], bytes("x")?, bytes("y")?].concat());
        let (algorithm, numbers) = match (key["kty"].as_str()?, key["crv"].as_str()) {
            ("RSA", _) => {
                let (name, padding) = *RSA_ALGORITHMS.iter().find(|one| allows("alg", one.0))?;
                let (n, e) = (integer("n")?, integer("e")?);
                (name, KeyNumbers::Rsa(padding, RsaPublicKeyComponents { n, e }))
            }
            ("EC", Some("P-256")) => {
                ("ES256", KeyNumbers::Point(&signature::ECDSA_P256_SHA256_FIXED, point()?))
            }
            ("EC", Some("P-384")) => {
                ("ES384", KeyNumbers::Point(&signature::ECDSA_P384_SHA384_FIXED, point()?))
            }
            ("OKP", Some("Ed25519")) => {
                ("EdDSA", KeyNumbers::Point(&signature::ED25519, bytes("x")?))
            }
            _ => return None,
        };
        let id = key["kid"].as_str().map(str::to_owned);
        (allows("use", "sig") && allows("alg", algorithm)).then_some(Self {
            id,
            algorithm,
            numbers,
        })
    }

    fn fits(&self, token: &Jwt<'_>) -> bool {
        token.algorithm() == Some(self.algorithm)
            && token.key_id().zip(self.id.as_deref()).is_none_or(|(named, own)| named == own)
    }

    fn has_signed(&self, token: &Jwt<'_>) -> bool {
        let (message, signature) = (token.message, &token.signature);
        let verified = match &self.numbers {
            KeyNumbers::Rsa(padding, key) => key.verify(padding, message, signature),
            KeyNumbers::Point(curve, point) => {
                UnparsedPublicKey::new(*curve, point).verify(message, signature)
            }
        };
        verified.is_ok()
    }
}
