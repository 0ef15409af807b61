//! Checks the tokens of an OpenID Connect issuer, and caches its keys.
//!
//! Invariant: keys come only from the file or URL of the settings, never from a place that a token
//! names. A key set that cannot be read never replaces one that could.

mod key_set;
mod source;

use std::sync::Arc;
use std::time::Duration;

use model::sqlstate::{CANNOT_CONNECT_NOW, INVALID_AUTHORIZATION_SPECIFICATION};
use serde::Deserialize;
use tokio::time::Instant;
use values::error::{Error, Result};

use crate::access::jwt::Jwt;
use key_set::KeySet;
use source::KeySource;

/// Tokens with unknown keys cause at most one fetch in this time.
const UNKNOWN_KEY_PAUSE: Duration = Duration::from_secs(60);
/// The pause after a fetch that failed.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// The settings `[oidc]`. An empty string is a setting that is not given.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OidcConfig {
    /// What `iss` must be.
    pub issuer: String,
    /// What the claim of the audience must name.
    pub audience: String,
    /// That claim.
    pub audience_claim: String,
    /// The claim that holds the user's name.
    pub user_claim: String,
    /// A file with the issuer's keys.
    pub jwks_file: String,
    /// The URL of the issuer's keys.
    pub jwks_url: String,
    /// A PEM file of the only authorities that are trusted for that URL.
    pub ca_file: String,
}

/// The issuer whose tokens are accepted.
#[derive(Debug)]
pub struct OidcIssuer {
    config: OidcConfig,
    source: KeySource,
    keys: parking_lot::Mutex<Option<Arc<KeySet>>>,
    /// Locked during a fetch.
    next_fetch: tokio::sync::Mutex<NextFetch>,
}

/// The earliest times of the next fetch, by its cause.
#[derive(Debug, Default)]
struct NextFetch {
    for_age: Option<Instant>,
    for_unknown_key: Option<Instant>,
}

impl OidcIssuer {
    /// Checks the settings and their files, but fetches no URL. Returns `None` if OIDC is off.
    ///
    /// # Errors
    /// One line that names the wrong setting.
    pub fn new(config: &OidcConfig) -> std::result::Result<Option<Self>, String> {
        let OidcConfig {
            issuer,
            audience,
            audience_claim,
            user_claim,
            jwks_file,
            jwks_url,
            ca_file,
        } = config;
        if [issuer, audience, jwks_file, jwks_url, ca_file].iter().all(|one| one.is_empty()) {
            return Ok(None);
        }
        let required = [
            ("issuer", issuer),
            ("audience", audience),
            ("audience_claim", audience_claim),
            ("user_claim", user_claim),
        ];
        if let Some((name, _)) = required.iter().find(|(_, value)| value.is_empty()) {
            return Err(format!("oidc.{name} is empty: set it, or remove all of [oidc]"));
        }
        let source = KeySource::new(config)?;
        let keys = parking_lot::Mutex::new(source.first_keys()?.map(Arc::new));
        Ok(Some(Self { config: config.clone(), source, keys, next_fetch: Default::default() }))
    }

    /// Returns whether a token claims to come from this issuer.
    pub(crate) fn is_named_by(&self, token: &Jwt<'_>) -> bool {
        token.claim("iss").as_str() == Some(&self.config.issuer)
    }

    /// Returns the user's name in a valid token.
    pub(crate) async fn user_of(&self, token: &Jwt<'_>, now_ns: i64) -> Result<String> {
        let refused = |why: &str| Error::new(INVALID_AUTHORIZATION_SPECIFICATION, why);
        if !self.is_named_by(token) {
            return Err(refused("the token's claim \"iss\" is not oidc.issuer"));
        }
        let Some(keys) = self.keys_for(token).await else {
            let error =
                Error::new(CANNOT_CONNECT_NOW, "the keys of the OIDC issuer are unavailable");
            return Err(error.hint("the server's log has the reason"));
        };
        if !keys.has_signed(token) {
            return Err(refused("the token has no signature by a key of the issuer"));
        }
        token.seconds_left(now_ns).map_err(refused)?;
        let claim = &self.config.audience_claim;
        if !token.names_audience(claim, &self.config.audience) {
            return Err(refused(&format!(
                "the token's claim \"{claim}\" does not name oidc.audience"
            )));
        }
        let (claim, verified) = (&self.config.user_claim, token.claim("email_verified"));
        // Some issuers write the boolean as a string.
        if claim == "email" && (verified.as_bool() == Some(false) || verified == "false") {
            return Err(refused("the token's email address is not verified"));
        }
        let user = token.claim(claim).as_str().map(str::to_owned);
        user.ok_or_else(|| refused(&format!("the token has no string in the claim \"{claim}\"")))
    }

    async fn keys_for(&self, token: &Jwt<'_>) -> Option<Arc<KeySet>> {
        let cached = || self.keys.lock().clone();
        let is_known = || cached().is_some_and(|keys| keys.has_key_of(token));
        let mut next = match self.next_fetch.try_lock() {
            Ok(next) => next,
            // A slow issuer holds up one request, not all.
            Err(_) if is_known() => return cached(),
            Err(_) => self.next_fetch.lock().await,
        };
        let now = Instant::now();
        let is_due = |at: Option<Instant>| at.is_none_or(|at| at <= now);
        if !is_due(next.for_age) {
            if is_known() || !is_due(next.for_unknown_key) {
                return cached();
            }
            next.for_unknown_key = Some(now + UNKNOWN_KEY_PAUSE);
        }
        // Set before the fetch too, because a client that leaves cancels it.
        next.for_age = Some(now + RETRY_PAUSE);
        let pause = match self.source.fetch().await {
            Ok(keys) => {
                *self.keys.lock() = Some(Arc::new(keys));
                self.source.age_max()
            }
            Err(error) => {
                tracing::error!(error, "the keys of the OIDC issuer were not renewed");
                RETRY_PAUSE
            }
        };
        next.for_age = Some(Instant::now() + pause);
        cached()
    }
}
