//! `/api/v1/login`: exchanges a password for a token that a page sends as `Bearer`, and tells who is asking.
//!
//! A token is `PREFIX user . end . signature`. Nothing is stored: the signature covers the user's id and password
//! verifier, so a new password or DROP USER ends the login. There are no cookies, because they ignore ports.

use std::sync::Arc;

use axum::extract::{Extension, Request, State};
use axum::http::header::{AUTHORIZATION, CACHE_CONTROL, WWW_AUTHENTICATE};
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use model::sqlstate;
use model::time::{HOUR_NS, SECOND_NS};
use query::{LoginScope, Profile, QueryRuntime};
use ring::hmac;
use serde::Deserialize;
use serde_json::json;

use crate::auth::Parameters;
use crate::call::{PeerAddr, Shared};
use crate::failure::Failure;
use crate::form::json_response;

/// Tells these tokens from all others.
pub(crate) const TOKEN_PREFIX: &str = "cnosdb-login.";
const TOKEN_LIFETIME_NS: i64 = 8 * HOUR_NS;
/// Anybody may send this body, so it is small.
const BODY_BYTES_MAX: usize = 16 << 10;
const BODY_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(10);

/// Returns the secrets that all nodes share now. The first signs tokens, and all of them are accepted.
pub type LoginSecrets = Arc<dyn Fn() -> Vec<Vec<u8>> + Send + Sync>;

/// Signs and checks the tokens of logins.
pub(crate) struct LoginTokens(LoginSecrets);

impl LoginTokens {
    pub(crate) fn new(secrets: Option<LoginSecrets>) -> Self {
        let own: [u8; 32] = rand::random();
        Self(secrets.unwrap_or_else(|| Arc::new(move || vec![own.to_vec()])))
    }

    /// Returns keys that say nothing about the secrets, which have other uses too.
    fn keys(&self) -> Vec<hmac::Key> {
        let label = hmac::Key::new(hmac::HMAC_SHA256, b"cnosdb login tokens");
        let derive = |secret: &Vec<u8>| {
            hmac::Key::new(hmac::HMAC_SHA256, hmac::sign(&label, secret).as_ref())
        };
        self.0().iter().map(derive).collect()
    }

    /// Returns the user of a token, given without its prefix.
    ///
    /// # Errors
    /// 401 for a token that is forged, has expired, or is older than the user's password.
    pub(crate) fn user_of(&self, database: &QueryRuntime, token: &str) -> Result<String, Failure> {
        let verified = || {
            let (user, rest) = token.split_once('.')?;
            let (end_s, signature) = rest.split_once('.')?;
            let user = String::from_utf8(BASE64.decode(user).ok()?).ok()?;
            let end_s: i64 = end_s.parse().ok()?;
            let message = signed_message(database, &user, end_s)?;
            let signature = BASE64.decode(signature).ok()?;
            self.keys()
                .iter()
                .find(|key| hmac::verify(key, message.as_bytes(), &signature).is_ok())?;
            (database.now_ns() / SECOND_NS < end_s).then_some(user)
        };
        verified().ok_or_else(|| {
            let code = sqlstate::INVALID_AUTHORIZATION_SPECIFICATION;
            Failure::new(StatusCode::UNAUTHORIZED, code, "the login has ended: sign in again")
        })
    }

    /// Returns a token, unless the user has no password.
    pub(crate) fn issue(&self, database: &QueryRuntime, user: &str) -> Option<String> {
        let end_s = (database.now_ns() + TOKEN_LIFETIME_NS) / SECOND_NS;
        let signature =
            hmac::sign(self.keys().first()?, signed_message(database, user, end_s)?.as_bytes());
        Some(format!("{TOKEN_PREFIX}{}.{end_s}.{}", BASE64.encode(user), BASE64.encode(signature)))
    }
}

fn signed_message(database: &QueryRuntime, user: &str, end_s: i64) -> Option<String> {
    let catalog = database.catalog();
    let user = catalog.user(user).filter(|user| user.login.is_password())?;
    Some(format!("{} {end_s} {}", user.id, user.verifier.as_deref()?))
}

#[derive(Deserialize)]
struct Credentials {
    user: String,
    #[serde(default)]
    password: String,
}

/// Checks a password, with the delays and the audit of all logins.
pub(crate) async fn sign_in(
    State(shared): State<Arc<Shared>>,
    Extension(peer): Extension<PeerAddr>,
    request: Request,
) -> Result<Response, Failure> {
    let (head, body) = request.into_parts();
    let body = tokio::time::timeout(BODY_TIMEOUT, axum::body::to_bytes(body, BODY_BYTES_MAX)).await;
    let credentials =
        body.ok().and_then(Result::ok).and_then(|body| serde_json::from_slice(&body).ok());
    let Some(Credentials { user, password }) = credentials else {
        return Err(Failure::bad_request(r#"the body must be {"user": "…", "password": "…"}"#));
    };
    shared.database.meta().confirm().await;
    // The page keeps the given token, so the login ends when that is dropped or expires.
    if shared.database.is_token(&password) {
        let scope = LoginScope::Session(peer.0.ip());
        let user = shared.database.log_in_by_token(&password, None, scope).await?;
        shared.database.confirm_login(&user).await?;
        return Ok(describe(&shared, Some(&user), Some(&password)));
    }
    // Signed first: if the password changes during the check, the token is that of the old one.
    let token = shared.doorkeeper.login_tokens.issue(&shared.database, &user);
    shared.doorkeeper.check_form(&head.headers, &user, &password, peer.0).await?;
    shared.database.confirm_login(&user).await?;
    Ok(describe(&shared, Some(&user), token.as_deref()))
}

/// Tells who is asking. That a request without credentials is nobody's is an answer here, not an error.
pub(crate) async fn identify(
    State(shared): State<Arc<Shared>>,
    Extension(peer): Extension<PeerAddr>,
    head: Parts,
) -> Result<Response, Failure> {
    shared.database.meta().confirm().await;
    let doorkeeper = &shared.doorkeeper;
    let has_credentials =
        head.headers.contains_key(AUTHORIZATION) || doorkeeper.certified_user(&head).is_some();
    if !has_credentials && !doorkeeper.needs_no_password("root", &head.headers, peer.0) {
        return Ok(describe(&shared, None, None));
    }
    let user = doorkeeper.user(&head, &Parameters::default(), peer.0).await?;
    shared.database.confirm_login(&user).await?;
    Ok(describe(&shared, Some(&user), None))
}

fn describe(shared: &Shared, user: Option<&str>, token: Option<&str>) -> Response {
    let catalog = shared.database.catalog();
    let body = match user.and_then(|user| Profile::of(&catalog, user)) {
        None => json!({ "user": null }),
        Some(profile) => json!({
            "server": {
                "version": env!("CARGO_PKG_VERSION"),
                "node_id": shared.database.cluster().node(),
                "pg_port": shared.console.pg_port,
                "root_has_password": profile.is_admin.then(|| matches!(shared.database.verifier("root"), Some(Some(_)))),
            },
            "user": profile,
            "token": token,
        }),
    };
    let mut response = json_response(&body);
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

/// Leaves the challenge out of a 401 for scripts, because a browser would open its own dialog.
pub(crate) async fn omit_challenge(request: Request, next: Next) -> Response {
    let is_of_script = request.headers().contains_key("x-requested-with");
    let mut response = next.run(request).await;
    if is_of_script {
        response.headers_mut().remove(WWW_AUTHENTICATE);
    }
    response
}
