//! Reads JSON Web Tokens (RFC 7519). The caller checks the signature before it trusts a claim.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::time::SECOND_NS;
use serde::Deserialize;
use serde_json::{Map, Value};

/// The longest token that is read.
pub const TOKEN_BYTES_MAX: usize = 16 << 10;
/// How far the clock of a token's issuer may be ahead (RFC 7519, 4.1.5).
const LEEWAY_SECONDS: f64 = 30.0;

/// A token whose signature is not checked yet.
pub(crate) struct Jwt<'a> {
    header: Header,
    claims: Map<String, Value>,
    /// The bytes that the signature covers.
    pub(crate) message: &'a [u8],
    pub(crate) signature: Vec<u8>,
}

#[derive(Deserialize)]
struct Header {
    alg: String,
    #[serde(default)]
    kid: Value,
    /// Extensions that must be understood: none is.
    crit: Option<Value>,
}

impl<'a> Jwt<'a> {
    pub(crate) fn parse(token: &'a str) -> Option<Self> {
        if token.len() > TOKEN_BYTES_MAX {
            return None;
        }
        let (message, signature) = token.rsplit_once('.')?;
        let (header, claims) = message.split_once('.')?;
        let decode = |part: &str| URL_SAFE_NO_PAD.decode(part).ok();
        Some(Self {
            header: serde_json::from_slice(&decode(header)?).ok()?,
            claims: serde_json::from_slice(&decode(claims)?).ok()?,
            message: message.as_bytes(),
            signature: decode(signature)?,
        })
    }

    /// Returns the algorithm of the signature, unless an extension changes its meaning.
    pub(crate) fn algorithm(&self) -> Option<&str> {
        self.header.crit.is_none().then_some(&self.header.alg)
    }

    pub(crate) fn key_id(&self) -> Option<&str> {
        self.header.kid.as_str()
    }

    /// Returns a claim; a missing one is null.
    pub(crate) fn claim(&self, name: &str) -> &Value {
        self.claims.get(name).unwrap_or(&Value::Null)
    }

    /// Returns how long the token is still valid, or why it is not.
    pub(crate) fn seconds_left(&self, now_ns: i64) -> Result<f64, &'static str> {
        let now = now_ns as f64 / SECOND_NS as f64;
        let start = self.claim("nbf");
        if !start.is_null() && start.as_f64().is_none_or(|start| start - now > LEEWAY_SECONDS) {
            return Err("the token is not valid yet");
        }
        let end = self.claim("exp").as_f64().ok_or("the token has no claim \"exp\"")?;
        if now < end { Ok(end - now) } else { Err("the token has expired") }
    }

    pub(crate) fn names_audience(&self, claim: &str, audience: &str) -> bool {
        match self.claim(claim) {
            Value::Array(all) => all.iter().any(|one| one == audience),
            one => one == audience,
        }
    }
}
