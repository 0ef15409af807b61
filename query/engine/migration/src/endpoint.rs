//! Where another database is, and how to log in to it. No error repeats a URL or a password.

use std::sync::Arc;
use std::time::Duration;

use connectors::{Address, Connection, ConnectionConfig, System};
use model::sqlstate::{CONNECTION_FAILURE, INSUFFICIENT_PRIVILEGE};
use url::form_urlencoded;
use values::error::{Error, Result};

use crate::options::invalid;

pub(crate) const LOGIN_TIMEOUT: Duration = Duration::from_secs(20);
/// How long the other server may be silent, as when it waits for a lock.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(600);
/// The largest row or description that the other server may send.
pub(crate) const MESSAGE_BYTES_MAX: usize = 64 << 20;
const SCHEMES: [&str; 3] = ["postgres", "mysql", "mariadb"];

/// A database of PostgreSQL or MySQL. It has no `Debug`, so that no log can show the password.
pub struct Endpoint {
    pub(crate) connection: Arc<Connection>,
    pub(crate) address: Address,
    pub(crate) database: String,
    pub(crate) user: String,
    pub(crate) password: Option<String>,
    pub(crate) tls: Demand,
    /// Whether the login is bound to the server's certificate.
    pub(crate) channel_binding: Demand,
}

/// How much a protection is wanted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Demand {
    Disable,
    /// It is used if the server offers it. TLS then takes any certificate, as in libpq.
    Prefer,
    /// The connection fails without it. TLS then needs a trusted certificate.
    Require,
}

impl Endpoint {
    /// Returns whether a URL is meant for a database, also in the spelling of some driver.
    pub fn is_url(url: &str) -> bool {
        match url.to_ascii_lowercase().split_once("://") {
            Some((scheme, _)) => SCHEMES.iter().any(|known| scheme.contains(known)),
            None => url.contains("password="),
        }
    }

    /// Returns a URL of a database without the parts that might hold a password.
    pub fn redacted(url: &str) -> String {
        let (scheme, rest) = url.split_once("://").unwrap_or_default();
        let place = match rest.split_once('?') {
            Some((_, query)) if query.contains('@') => "",
            Some((place, _)) => place,
            None => rest,
        };
        format!("{scheme}://{}", place.rsplit('@').next().unwrap_or_default())
    }

    /// Takes a connection of the settings.
    pub async fn of_connection(connection: Arc<Connection>) -> Result<Self> {
        let credentials = connection.credentials().await.map_err(connector_error)?;
        let [address] = connection.addresses.as_slice() else {
            return Err(invalid("the URL of a database takes one host"));
        };
        let url = url::Url::parse(&connection.config.url);
        let url = url.map_err(|error| invalid(format!("the URL of the database: {error}")))?;
        let (mut tls, mut channel_binding) = (Demand::Prefer, Demand::Prefer);
        let mut needs_tls = connection.uses_tls();
        for (name, value) in url.query_pairs() {
            match (name.as_ref(), value.as_ref()) {
                ("sslmode", "require" | "verify-ca" | "verify-full") => needs_tls = true,
                ("sslmode", "disable") => tls = Demand::Disable,
                ("channel_binding", "require") if connection.system == System::Postgres => {
                    (needs_tls, channel_binding) = (true, Demand::Require);
                }
                ("channel_binding", "disable") => channel_binding = Demand::Disable,
                ("sslmode", "prefer" | "allow") | ("channel_binding", "prefer") => {}
                _ => {
                    return Err(invalid(
                        "the URL takes only sslmode and channel_binding, with the values of libpq",
                    ));
                }
            }
        }
        let path = format!("={}", url.path().trim_start_matches('/'));
        let path = path.replace('+', "%2B").replace('&', "%26");
        let database: String = form_urlencoded::parse(path.as_bytes()).map(|pair| pair.1).collect();
        if database.is_empty() {
            return Err(invalid("the URL names no database").hint("end it with /DATABASE"));
        }
        let (user, password) = (credentials.user.unwrap_or_default(), credentials.password);
        Ok(Self {
            address: address.clone(),
            connection,
            database,
            user,
            password,
            tls: if needs_tls { Demand::Require } else { tls },
            channel_binding,
        })
    }

    /// Takes the URL and the `CONNECTION` of a statement. `allowed` is the setting `files.urls`.
    pub async fn of_url(url: &str, login: &[(String, String)], allowed: &[String]) -> Result<Self> {
        let config = ConnectionConfig { url: url.to_owned(), ..ConnectionConfig::default() };
        let connection = Connection::new(Self::redacted(url), config).map_err(|_| {
            invalid(
                "the URL must have the form SCHEME://USER@HOST:PORT/DATABASE, without a password",
            )
            .hint("give a password as CONNECTION = (password = '…')")
        })?;
        let mut endpoint = Self::of_connection(Arc::new(connection)).await?;
        let is_postgres = endpoint.connection.system == System::Postgres;
        let server =
            format!("{}://{}", if is_postgres { "postgres" } else { "mysql" }, endpoint.address);
        let database = format!("{server}/{}", endpoint.database);
        let mut allowed = allowed.iter().map(|one| one.trim_end_matches('/'));
        if !allowed.any(|one| one == server || one == database) {
            let error =
                Error::new(INSUFFICIENT_PRIVILEGE, format!("\"{database}\" is not allowed"));
            return Err(error.hint(format!(
                "add \"{server}\" to the setting files.urls, or name a connection"
            )));
        }
        for (name, value) in login {
            match name.as_str() {
                "user" => endpoint.user.clone_from(value),
                "password" => endpoint.password = Some(value.clone()),
                _ => {
                    return Err(invalid(format!("unknown option of CONNECTION: {name}"))
                        .hint("options are user and password"));
                }
            }
        }
        Ok(endpoint)
    }
}

pub(crate) fn connector_error(error: impl Into<connectors::Error>) -> Error {
    let error = error.into();
    Error::new(error.sqlstate, error.message)
}

pub(crate) fn silent_for(time: Duration) -> Error {
    let message = format!("the other database has not answered for {} s", time.as_secs());
    Error::new(CONNECTION_FAILURE, message)
}

/// Waits for the other server.
pub(crate) async fn within<T>(limit: Duration, work: impl Future<Output = T>) -> Result<T> {
    tokio::time::timeout(limit, work).await.map_err(|_| silent_for(limit))
}
