//! Calls the HTTP API of a connection, with its TLS and its login. Redirects are not followed.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use reqwest::Method;
use reqwest::header::{AUTHORIZATION, HeaderValue};
use reqwest::redirect::Policy;
use url::Url;

use crate::consumer::{REQUEST_TIMEOUT, first_answer};
use crate::tls::tls_config;
use crate::{Address, Connection, Error, Result};

/// A request gets a second more for each so many bytes.
const BYTES_PER_SECOND_MIN: u64 = 2 << 10;
/// How long the receiver may take to store a body.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(120);
const ANSWER_BYTES_MAX: usize = 256 << 10;

/// A client of one connection.
pub struct HttpClient {
    connection: Arc<Connection>,
    client: reqwest::Client,
    /// The path of the connection's URL, without slashes at its ends.
    pub path: String,
    /// The parameters of each request; at first those of the URL.
    pub parameters: Vec<(String, String)>,
}

/// The status of an answer, and the start of its body.
pub struct HttpAnswer {
    pub status: u16,
    pub text: String,
}

impl HttpClient {
    /// Reads the connection's certificates. Opens no socket.
    pub async fn new(connection: Arc<Connection>) -> Result<Self> {
        let config = connection.config.clone();
        let tls = tokio::task::spawn_blocking(move || tls_config(&config))
            .await
            .map_err(Error::unavailable)??;
        let builder =
            reqwest::Client::builder().use_preconfigured_tls(tls).redirect(Policy::none());
        let builder = if connection.config.use_proxy { builder } else { builder.no_proxy() };
        let client = builder
            .connect_timeout(REQUEST_TIMEOUT)
            .tcp_keepalive(REQUEST_TIMEOUT)
            .build()
            .map_err(Error::invalid)?;
        let url = connection.config.url.as_str();
        let (place, query) = url.split_once('?').unwrap_or((url, ""));
        let path = place.splitn(4, '/').nth(3).unwrap_or_default().trim_matches('/').to_owned();
        let parameters = url::form_urlencoded::parse(query.as_bytes()).into_owned().collect();
        Ok(Self { connection, client, path, parameters })
    }

    /// Adds a parameter, unless the URL has it.
    pub fn set_default(&mut self, name: &str, value: &str) {
        if self.parameters.iter().all(|(other, _)| other != name) {
            self.parameters.push((name.to_owned(), value.to_owned()));
        }
    }

    /// Posts a body to the first address that answers without an error of its own.
    pub async fn post(&self, body: &Bytes) -> Result<HttpAnswer> {
        first_answer(&self.connection.addresses, |address| {
            Box::pin(self.send(address, Method::POST, &self.path, body.clone()))
        })
        .await
    }

    /// Gets a resource below the connection's path.
    pub(crate) async fn get(&self, resource: &str) -> Result<HttpAnswer> {
        let path = format!("{}/{resource}", self.path);
        first_answer(&self.connection.addresses, |address| {
            Box::pin(self.send(address, Method::GET, path.trim_start_matches('/'), Bytes::new()))
        })
        .await
    }

    async fn send(
        &self,
        address: &Address,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<HttpAnswer> {
        let scheme = if self.connection.uses_tls() { "https" } else { "http" };
        let url = Url::parse_with_params(&format!("{scheme}://{address}/{path}"), &self.parameters);
        let limit = ANSWER_TIMEOUT + Duration::from_secs(body.len() as u64 / BYTES_PER_SECOND_MIN);
        let mut request =
            self.client.request(method, url.map_err(Error::invalid)?).timeout(limit).body(body);
        let keys = self.connection.credentials().await?;
        let bearer = keys.bearer_token.map(|token| format!("Bearer {token}"));
        if let Some(login) = bearer.or(keys.token.map(|token| format!("Token {token}"))) {
            let mut value = HeaderValue::try_from(login).map_err(Error::invalid)?;
            value.set_sensitive(true);
            request = request.header(AUTHORIZATION, value);
        } else if let Some(user) = keys.user {
            request = request.basic_auth(user, keys.password);
        }
        let mut response = request.send().await.map_err(|error| failure(address, error))?;
        let mut bytes = Vec::new();
        while bytes.len() < ANSWER_BYTES_MAX
            && let Some(piece) = response.chunk().await.map_err(|error| failure(address, error))?
        {
            bytes.extend_from_slice(&piece);
        }
        let answer = HttpAnswer {
            status: response.status().as_u16(),
            text: String::from_utf8_lossy(&bytes).into_owned(),
        };
        if response.status().is_server_error() { Err(answer.refusal()) } else { Ok(answer) }
    }
}

impl HttpAnswer {
    /// Returns it as an error.
    pub fn refusal(&self) -> Error {
        let message = format!("the destination answers {}: {}", self.status, self.text.trim());
        match self.status {
            401 | 403 => Error::denied(message),
            _ => Error::unavailable(message),
        }
    }
}

fn failure(address: &Address, error: reqwest::Error) -> Error {
    let error = error.without_url();
    let mut cause: &dyn std::error::Error = &error;
    while let Some(deeper) = cause.source() {
        cause = deeper;
    }
    Error::unavailable(format!("{address} does not answer: {cause}"))
}
