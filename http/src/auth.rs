//! Finds the credentials of a request and checks them: a password, a token of any kind, a private
//! key, or a client certificate. A correct password is remembered for a while, because checking it
//! costs thousands of hashes.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header::AUTHORIZATION};
use base64::Engine;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use model::sqlstate;
use protocols::lines::Precision;
use query::flux::organizations;
use query::{
    CertifiedName, LoginMethod, LoginScope, PublicKey, QueryRuntime, Remembered, Session, quoting,
    user_of,
};
use serde::Deserialize;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::failure::Failure;
use crate::login::{LoginTokens, TOKEN_PREFIX};
use crate::origin::{OwnNames, is_forwarded, is_local};
use crate::write;

/// Base64 with or without padding, which the Flight clients in Go leave out.
pub(crate) const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);
/// The header that brings a private key: its PEM in base64.
const PRIVATE_KEY: &str = "x-cnosdb-privatekey";
/// How long a check that succeeded is remembered.
const REMEMBERED: Duration = Duration::from_secs(300);
/// How many are. Each device of a fleet may have its own user.
const REMEMBERED_MAX: usize = 50_000;

/// Why a write may not create its database.
const CREATION_REFUSALS: [&str; 2] =
    [sqlstate::INSUFFICIENT_PRIVILEGE, sqlstate::INVALID_PARAMETER_VALUE];

/// What a request says beside its body: where it goes, who it is from, how it is to be taken.
#[derive(Debug, Default, Deserialize)]
pub(crate) struct Parameters {
    pub(crate) tenant: Option<String>,
    /// InfluxDB 2's organization, by its name or its ID.
    org: Option<String>,
    #[serde(rename = "orgID")]
    org_id: Option<String>,
    pub(crate) db: Option<String>,
    /// InfluxDB 2's name of a database.
    pub(crate) bucket: Option<String>,
    /// InfluxDB 1's retention policy.
    rp: Option<String>,
    u: Option<String>,
    p: Option<String>,
    /// The unit of times written as numbers.
    precision: Option<String>,
    /// All lines or none, as far as that can be told before writing.
    strict: Option<bool>,
    /// InfluxDB 3's name for the opposite of `strict`.
    accept_partial: Option<bool>,
    /// What writes wait for: one, quorum or all members of a replica set.
    consistency: Option<String>,
    /// OpenTSDB's wishes to be told what became of the points.
    pub(crate) details: Option<String>,
    pub(crate) summary: Option<String>,
}

impl Parameters {
    /// Takes from headers what the URL does not say.
    pub(crate) fn complete(&mut self, header: impl Fn(&str) -> Option<String>) {
        if self.database().is_none() {
            self.db = ["database", "db", "bucket"].into_iter().find_map(&header);
        }
        self.tenant = self.tenant.take().or_else(|| header("tenant"));
        self.consistency = self.consistency.take().or_else(|| header("consistency"));
    }

    /// Returns whether nothing is to be stored if a line cannot be read.
    pub(crate) fn is_strict(&self) -> bool {
        self.strict == Some(true) || self.accept_partial == Some(false)
    }

    /// Returns the database that is named. A bucket may be `database/retention policy`.
    fn database(&self) -> Option<&str> {
        self.db.as_deref().or_else(|| self.bucket.as_deref()?.split('/').next())
    }

    /// Returns the retention policy that is named.
    pub(crate) fn policy(&self) -> Option<&str> {
        let of_bucket = || Some(self.bucket.as_deref()?.split_once('/')?.1);
        let named = if self.db.is_some() { None } else { of_bucket() };
        named.or(self.rp.as_deref()).filter(|policy| !policy.is_empty())
    }

    /// Returns the unit of times, where it is said.
    ///
    /// # Errors
    /// 400 for a name that is none.
    pub(crate) fn precision(&self) -> Result<Option<Precision>, Failure> {
        let Some(named) = &self.precision else { return Ok(None) };
        let precision = Precision::named(named).ok_or_else(|| {
            Failure::bad_request(format!(
                "precision \"{named}\" is none of ns, us, ms, s, m, h, auto"
            ))
        });
        precision.map(Some)
    }
}

/// Knows who proved to be whom a moment ago.
pub(crate) struct Authenticator {
    database: Arc<QueryRuntime>,
    pub(crate) own_names: OwnNames,
    /// The name of this server in the claim `aud` of signed tokens.
    audience: Option<String>,
    pub(crate) login_tokens: LoginTokens,
    remembered: Mutex<HashMap<Remembered, Instant>>,
}

impl Authenticator {
    pub(crate) fn new(
        database: Arc<QueryRuntime>,
        own_names: OwnNames,
        audience: Option<String>,
        login_tokens: LoginTokens,
    ) -> Self {
        Self { database, own_names, audience, login_tokens, remembered: Mutex::default() }
    }

    /// Opens a session for who asks.
    pub(crate) async fn enter(
        &self,
        head: &Parts,
        parameters: &Parameters,
        peer: SocketAddr,
    ) -> Result<Arc<Session>, Failure> {
        let user = self.user(head, parameters, peer).await?;
        let tenant =
            parameters.tenant.clone().or_else(|| self.organization(head, parameters, &user));
        let tenant = tenant.as_deref().unwrap_or("cnosdb");
        let session = Arc::new(Session::of_request(&self.database, &user, tenant)?);
        if let Some(database) = parameters.database() {
            let is_missing = use_database(&session, database).is_err()
                || session.user_database(&session.database_name()).is_err();
            // If it is refused, the write says that the database is missing.
            if is_missing
                && head.uri.path() == write::INFLUX3_PATH
                && let Err(error) = write::create_database(&session, database).await
                && !CREATION_REFUSALS.contains(&error.sqlstate)
            {
                return Err(error.into());
            }
            if is_missing {
                use_database(&session, database)?;
            }
        }
        if let Some(consistency) = parameters.consistency.as_deref().filter(|name| !name.is_empty())
        {
            session.set_initial("consistency", consistency)?;
        }
        Ok(session)
    }

    /// Returns the tenant that a request to InfluxDB 2's API names by its organization, or by the ID
    /// of its bucket. A user of one tenant need not name it.
    fn organization(&self, head: &Parts, parameters: &Parameters, user: &str) -> Option<String> {
        let route = head.uri.path().strip_prefix("/api/v2/")?;
        let catalog = self.database.catalog();
        if let Some(bucket_id) = route.strip_prefix("buckets/") {
            return organizations::tenant_of_bucket(&catalog, user, bucket_id);
        }
        let mut named = parameters.org.iter().chain(&parameters.org_id);
        let tenant = named.find_map(|one| organizations::tenant_of(&catalog, user, one));
        tenant.or_else(|| organizations::only_tenant(&catalog, user))
    }

    /// Returns who asks, proved.
    pub(crate) async fn user(
        &self,
        head: &Parts,
        parameters: &Parameters,
        peer: SocketAddr,
    ) -> Result<String, Failure> {
        let (headers, scope) = (&head.headers, LoginScope::Request(peer.ip()));
        if let Some(token) = bare_token(headers) {
            return self.user_of_token(token, peer).await;
        }
        let (user, password) = credentials(headers, parameters)?;
        // Clients of InfluxDB 1 send a token as the password, with any user name.
        if let Some(token) = password.as_deref().filter(|secret| self.database.is_token(secret)) {
            if is_basic(headers) {
                self.own_names.refuse_other_pages(headers)?;
            }
            return Ok(self.database.log_in_by_token(token, None, scope).await?);
        }
        let user = user.unwrap_or_else(|| self.certified_user(head).unwrap_or("root").to_owned());
        if self.database.login_method(&user) == LoginMethod::Certificate {
            // A browser sends its certificate by itself, whichever page asks.
            self.own_names.refuse_other_pages(headers)?;
            self.database.log_in_by_certificate(&user, head.extensions.get(), scope)?;
            return Ok(user);
        }
        match headers.get(PRIVATE_KEY) {
            Some(key) => {
                let key = key.to_str().map_err(|_| unreadable())?;
                self.check_key(&user, peer, |public| public.belongs_to(key))?;
            }
            // It is let in as it is, whatever it says of a password.
            None if self.needs_no_password(&user, headers, peer) => {
                self.own_names.refuse_strangers(headers)?;
            }
            None if password.is_none() && is_forwarded(headers) => {
                let message = "the request came through a proxy, so it needs a password or a token";
                return Err(Failure::new(
                    StatusCode::UNAUTHORIZED,
                    sqlstate::INVALID_PASSWORD,
                    message,
                ));
            }
            None => {
                if is_basic(headers) {
                    self.own_names.refuse_other_pages(headers)?;
                }
                self.check(&user, password.as_deref(), peer).await?;
            }
        }
        Ok(user)
    }

    /// Returns the `Authorization` that may replace a request's own, once that is checked. Only a
    /// password is exchanged for a login token, which would outlive a token that is dropped.
    pub(crate) fn bearer_for(&self, headers: &HeaderMap) -> Option<HeaderValue> {
        if !is_basic(headers) || headers.contains_key(PRIVATE_KEY) {
            return headers.get(AUTHORIZATION).cloned();
        }
        let (Some(user), password) = credentials(headers, &Parameters::default()).ok()? else {
            return None;
        };
        let token = password.filter(|secret| self.database.is_token(secret));
        let token = token.or_else(|| self.login_tokens.issue(&self.database, &user));
        let mut bearer =
            HeaderValue::try_from(format!("Bearer {}", token.unwrap_or(user + ":"))).ok()?;
        bearer.set_sensitive(true);
        Some(bearer)
    }

    /// Returns false for an `Authorization` with a login token that is not this user's.
    pub(crate) fn may_have(&self, user: &str, bearer: &HeaderValue) -> bool {
        let token = bearer.to_str().ok().and_then(|text| text.strip_prefix("Bearer "));
        token.and_then(|token| token.strip_prefix(TOKEN_PREFIX)).is_none_or(|token| {
            self.login_tokens.user_of(&self.database, token).is_ok_and(|owner| owner == user)
        })
    }

    /// Returns the user whom the client's certificate names, if that user logs in by certificate.
    pub(crate) fn certified_user<'a>(&self, head: &'a Parts) -> Option<&'a str> {
        let name = head.extensions.get::<CertifiedName>()?.as_str();
        (self.database.login_method(name) == LoginMethod::Certificate).then_some(name)
    }

    async fn user_of_token(&self, token: &str, peer: SocketAddr) -> Result<String, Failure> {
        let database = &self.database;
        if let Some(token) = token.strip_prefix(TOKEN_PREFIX) {
            return self.login_tokens.user_of(database, token);
        }
        let signs_itself =
            |user: &String| !database.is_token(token) && database.login_method(user).is_password();
        let Some(user) = user_of(token).filter(signs_itself) else {
            return Ok(database
                .log_in_by_token(token, None, LoginScope::Request(peer.ip()))
                .await?);
        };
        let (audience, now_ns) = (self.audience.as_deref(), database.now_ns());
        let checked = self.check_key(&user, peer, |key| key.signed(token, &user, audience, now_ns));
        let hint =
            "check the signature, exp and nbf, and that aud is the setting http.token_audience";
        checked.map_err(|failure| failure.with_hint(hint))?;
        Ok(user)
    }

    /// Lets in who has the private key to a user's public one.
    fn check_key(
        &self,
        user: &str,
        peer: SocketAddr,
        proves: impl FnOnce(&PublicKey) -> bool,
    ) -> Result<(), Failure> {
        self.database.check_login(user, peer.ip())?;
        let proved = self.database.public_key(user).is_some_and(|key| proves(&key));
        self.database.note_login(user, peer.ip(), proved);
        if proved {
            return Ok(());
        }
        let message = format!("key authentication failed for user \"{user}\"");
        Err(Failure::new(StatusCode::UNAUTHORIZED, "28000", message))
    }

    /// Checks the user and the password of a login form.
    pub(crate) async fn check_form(
        &self,
        headers: &HeaderMap,
        user: &str,
        password: &str,
        peer: SocketAddr,
    ) -> Result<(), Failure> {
        if self.needs_no_password(user, headers, peer) {
            return self.own_names.refuse_strangers(headers);
        }
        self.own_names.refuse_other_pages(headers)?;
        self.check(user, Some(password), peer).await
    }

    pub(crate) fn needs_no_password(
        &self,
        user: &str,
        headers: &HeaderMap,
        peer: SocketAddr,
    ) -> bool {
        is_local(headers, peer) && self.database.is_trusted_locally(user)
    }

    async fn check(
        &self,
        user: &str,
        password: Option<&str>,
        peer: SocketAddr,
    ) -> Result<(), Failure> {
        let refused = || {
            let message = format!("password authentication failed for user \"{user}\"");
            Failure::new(StatusCode::UNAUTHORIZED, "28P01", message)
        };
        let verifier = match self.database.verifier(user) {
            Some(Some(verifier)) => verifier,
            Some(None) | None => {
                // As one whose password is wrong: names cannot be guessed faster than passwords.
                self.database.check_login(user, peer.ip())?;
                self.database.note_login(user, peer.ip(), false);
                return Err(refused());
            }
        };
        let Some(password) = password else { return Err(refused()) };
        let proof = verifier.remember(user, password);
        if self
            .remembered
            .lock()
            .await
            .get(&proof)
            .is_some_and(|since| since.elapsed() < REMEMBERED)
        {
            return Ok(());
        }
        self.database.check_login(user, peer.ip())?;
        let password = password.to_owned();
        let checked = tokio::task::spawn_blocking(move || verifier.matches(&password)).await;
        let matched = checked.map_err(|_| refused())?;
        self.database.note_login(user, peer.ip(), matched);
        if !matched {
            return Err(refused());
        }
        let mut remembered = self.remembered.lock().await;
        let now = Instant::now();
        remembered.retain(|_, since| now - *since < REMEMBERED);
        if remembered.len() < REMEMBERED_MAX {
            remembered.insert(proof, now);
        }
        Ok(())
    }
}

/// Makes the database that a request names the session's. An empty name leaves the default.
pub(crate) fn use_database(session: &Session, name: &str) -> query::Result<()> {
    // Blanks and quotes around a name count only if there is such a database.
    let bare = name.trim().trim_matches(['"', '\'']);
    let name = if bare != name && session.user_database(name).is_err() { bare } else { name };
    if name.is_empty() {
        return Ok(());
    }
    session.set("search_path", Some(&quoting::name(name)))
}

/// Returns whether the credentials are of the kind that a browser remembers and adds by itself.
fn is_basic(headers: &HeaderMap) -> bool {
    let scheme = headers.get(AUTHORIZATION).and_then(|header| header.as_bytes().get(..6));
    scheme.is_some_and(|scheme| scheme.eq_ignore_ascii_case(b"basic "))
}

fn unreadable() -> Failure {
    Failure::new(StatusCode::UNAUTHORIZED, "28000", "the Authorization header is not readable")
}

/// Returns the token after `Bearer` or `Token`; `user:password` is none.
fn bare_token(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    let is_known = scheme.eq_ignore_ascii_case("bearer") || scheme.eq_ignore_ascii_case("token");
    Some(token.trim()).filter(|token| is_known && !token.is_empty() && !token.contains(':'))
}

/// Returns the user and the password, as far as they are given.
fn credentials(
    headers: &HeaderMap,
    parameters: &Parameters,
) -> Result<(Option<String>, Option<String>), Failure> {
    // Vector sends an empty token beside `u` and `p`.
    let has_token =
        |header: &&HeaderValue| !header.as_bytes().trim_ascii().eq_ignore_ascii_case(b"token");
    let Some(header) = headers.get(AUTHORIZATION).filter(has_token) else {
        let user = parameters.u.clone().filter(|user| !user.is_empty());
        return Ok((user, parameters.p.clone()));
    };
    let (scheme, rest) =
        header.to_str().ok().and_then(|text| text.split_once(' ')).ok_or_else(unreadable)?;
    let pair = match scheme.to_ascii_lowercase().as_str() {
        "basic" => {
            let bytes = BASE64.decode(rest.trim()).map_err(|_| unreadable())?;
            String::from_utf8(bytes).map_err(|_| unreadable())?
        }
        "token" | "bearer" => rest.trim().to_owned(),
        _ => return Err(unreadable()),
    };
    let (user, password) = pair.split_once(':').ok_or_else(unreadable)?;
    Ok((Some(user.to_owned()), (!password.is_empty()).then(|| password.to_owned())))
}
