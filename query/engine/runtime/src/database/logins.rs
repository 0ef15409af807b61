//! Logins by API token, OIDC token and client certificate, for both front ends.
//!
//! None of these can be guessed, so failures cause no delay: an agent with an old token does not
//! lock out the others at its address. Invariant: each check reads the present catalog.

use std::collections::HashSet;
use std::net::IpAddr;
use std::time::Duration;

use meta::LoginMethod;
use model::sqlstate::INVALID_AUTHORIZATION_SPECIFICATION;
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::json;
use tokio::time::Instant;
use values::error::{Error, Result};

use crate::access::api_token;
use crate::access::client_certificate::CertifiedName;
use crate::access::jwt::Jwt;
use crate::database::QueryRuntime;

/// Equal requests are audited once in this time.
const AUDIT_INTERVAL: Duration = Duration::from_secs(300);
/// So many different requests are remembered for that.
const AUDITED_MAX: usize = 10_000;

/// What a login is for, and the client's address.
#[derive(Clone, Copy, Debug)]
pub enum LoginScope {
    /// A session. Each is audited.
    Session(IpAddr),
    /// One HTTP request.
    Request(IpAddr),
}

/// The successful requests of the current interval, and when it began.
#[derive(Debug, Default)]
pub(super) struct AuditedRequests(Mutex<Option<(Instant, HashSet<LoginEvent>)>>);

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
struct LoginEvent {
    /// Empty while it is not known.
    user: String,
    from: IpAddr,
    method: &'static str,
    /// The name of an API token.
    #[serde(skip_serializing_if = "Option::is_none")]
    token: Option<String>,
}

impl QueryRuntime {
    /// Returns how a user logs in. An unknown user looks like one with a password.
    pub fn login_method(&self, user: &str) -> LoginMethod {
        self.catalog().user(user).map(|user| user.login).unwrap_or_default()
    }

    /// Returns whether a secret is meant as an API token or an OIDC token, valid or not.
    pub fn is_token(&self, secret: &str) -> bool {
        api_token::looks_generated(secret)
            || api_token::find(&self.catalog(), secret).is_some()
            || self.oidc.as_ref().is_some_and(|issuer| {
                Jwt::parse(secret).is_some_and(|token| issuer.is_named_by(&token))
            })
    }

    /// Returns the user of an API token or an OIDC token, who must be `named` if that is given.
    ///
    /// # Errors
    /// 28000 with the reason; 57P03 if the issuer's keys could never be fetched.
    pub async fn log_in_by_token(
        &self,
        secret: &str,
        named: Option<&str>,
        scope: LoginScope,
    ) -> Result<String> {
        let mut event = LoginEvent::new(named.unwrap_or_default(), "token", scope);
        let outcome = self.check_token(secret, &mut event).await.and_then(|()| match named {
            Some(named) if named != event.user => {
                Err(refused(format!("the token does not belong to user \"{named}\"")))
            }
            _ => Ok(()),
        });
        self.audit_login(&event, scope, &outcome);
        outcome.map(|()| event.user)
    }

    /// Checks the certificate of a user whose login method it is.
    ///
    /// # Errors
    /// 28000 without a certificate in the user's name.
    pub fn log_in_by_certificate(
        &self,
        user: &str,
        certified: Option<&CertifiedName>,
        scope: LoginScope,
    ) -> Result<()> {
        let outcome = match certified {
            Some(name) if name.as_str() == user => Ok(()),
            _ => Err(refused(format!("certificate authentication failed for user \"{user}\""))
                .hint("send a certificate of security.client_ca_file with this common name")),
        };
        self.audit_login(&LoginEvent::new(user, "certificate", scope), scope, &outcome);
        outcome
    }

    /// Checks a token, and adds to `event` what it learns.
    async fn check_token(&self, secret: &str, event: &mut LoginEvent) -> Result<()> {
        if let Some((user, token)) = api_token::find(&self.catalog(), secret) {
            (event.user, event.token) = (user.name.clone(), Some(token.name.clone()));
            if token.is_expired(self.now_ns()) {
                return Err(refused("the token has expired"));
            }
            if user.login == LoginMethod::Certificate {
                return Err(refused("the token's user must log in with a client certificate"));
            }
            return Ok(());
        }
        let Some((issuer, token)) = self.oidc.as_ref().zip(Jwt::parse(secret)) else {
            return Err(refused("the token is unknown").hint("CREATE TOKEN makes an API token"));
        };
        event.method = "oidc";
        event.user = Box::pin(issuer.user_of(&token, self.now_ns())).await?;
        // Otherwise an account named "root" at the issuer would be root here.
        if self.login_method(&event.user) != LoginMethod::Token {
            let message = format!("there is no user \"{}\" with login = 'token'", event.user);
            return Err(refused(message));
        }
        Ok(())
    }

    fn audit_login(&self, event: &LoginEvent, scope: LoginScope, outcome: &Result<()>) {
        let may_repeat = outcome.is_ok() && matches!(scope, LoginScope::Request(_));
        if may_repeat && !self.audited_requests.insert(event) {
            return;
        }
        let mut line = json!(event);
        line["event"] = json!("login");
        line["outcome"] = json!(outcome.as_ref().err().map_or("ok", |error| error.sqlstate));
        self.audit.write(self.now_ns(), &line);
    }
}

impl LoginEvent {
    fn new(user: &str, method: &'static str, scope: LoginScope) -> Self {
        let (LoginScope::Session(from) | LoginScope::Request(from)) = scope;
        Self { user: user.to_owned(), from, method, token: None }
    }
}

impl AuditedRequests {
    /// Returns whether the event is the first of its kind in this interval.
    fn insert(&self, event: &LoginEvent) -> bool {
        let mut interval = self.0.lock();
        interval.take_if(|(start, seen)| {
            start.elapsed() >= AUDIT_INTERVAL || seen.len() >= AUDITED_MAX
        });
        let (_, seen) = interval.get_or_insert_with(|| (Instant::now(), HashSet::new()));
        !seen.contains(event) && seen.insert(event.clone())
    }
}

fn refused(message: impl Into<String>) -> Error {
    Error::new(INVALID_AUTHORIZATION_SPECIFICATION, message)
}
