//! The connections of a node's settings: addresses, TLS and credentials.
//! Files are read for each new socket, so renewed keys and certificates need no restart.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use serde::Deserialize;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::tls::{tls_config, unverified_tls_config};
use crate::{Error, Result};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// A section `[connections.NAME]`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ConnectionConfig {
    pub url: String,
    pub keys_file: Option<PathBuf>,
    /// Those that may use it; `*` stands for all.
    pub tenants: Vec<String>,
    pub tls: bool,
    pub ca_file: Option<PathBuf>,
    pub cert_file: Option<PathBuf>,
    pub key_file: Option<PathBuf>,
    pub sasl: Option<Sasl>,
    /// Whether HTTP goes through the proxy of `HTTPS_PROXY` or `HTTP_PROXY`.
    pub use_proxy: bool,
}

/// How a client logs in to Kafka.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub enum Sasl {
    #[serde(rename = "PLAIN", alias = "plain")]
    Plain,
    #[serde(rename = "SCRAM-SHA-256", alias = "scram-sha-256")]
    ScramSha256,
    #[serde(rename = "SCRAM-SHA-512", alias = "scram-sha-512")]
    ScramSha512,
}

/// What is at the other end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum System {
    Kafka,
    Pulsar,
    Mqtt,
    Postgres,
    Mysql,
    Cnosdb,
    /// A receiver of line protocol, or a schema registry.
    Http,
}

/// A host and a port.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    pub host: String,
    pub port: u16,
}

/// The contents of a `keys_file`. It has no `Debug`, so that no log can show it.
#[derive(Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Credentials {
    pub user: Option<String>,
    pub password: Option<String>,
    pub token: Option<String>,
    /// For HTTP, where `token` goes by InfluxDB's scheme.
    pub bearer_token: Option<String>,
}

/// A socket with or without TLS.
pub trait Socket: AsyncRead + AsyncWrite + Send + Sync + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Socket for T {}

/// An open socket.
pub type Stream = Box<dyn Socket>;

/// A checked connection of the settings.
#[derive(Debug)]
pub struct Connection {
    pub name: String,
    pub system: System,
    pub config: ConnectionConfig,
    /// At least one.
    pub addresses: Vec<Address>,
    user: Option<String>,
}

/// The connections of a node.
#[derive(Debug, Default)]
pub struct Connections(BTreeMap<String, Arc<Connection>>);

impl ConnectionConfig {
    /// Returns whether the certificate must name the host. `sslmode=verify-ca` waives that, but
    /// not for public authorities, which sign for anybody.
    pub fn verifies_name(&self) -> bool {
        self.ca_file.is_none() || !self.url.split(['?', '&']).any(|it| it == "sslmode=verify-ca")
    }
}

impl Connections {
    /// Checks the settings. Opens neither files nor sockets.
    pub fn new(configs: &BTreeMap<String, ConnectionConfig>) -> Result<Self> {
        let all = configs.iter().map(|(name, config)| {
            Ok((name.clone(), Arc::new(Connection::new(name, config.clone())?)))
        });
        all.collect::<Result<_>>().map(Self)
    }

    /// Returns a connection by its name.
    pub fn get(&self, name: &str) -> Option<&Arc<Connection>> {
        self.0.get(name)
    }
}

impl Address {
    /// Reads `host[:port]`.
    pub(crate) fn parse(text: &str, default_port: u16) -> Option<Self> {
        let url = url::Url::parse(&format!("tcp://{}", text.trim())).ok()?;
        let host = url.host_str()?.trim_matches(['[', ']']).to_owned();
        Some(Self { host, port: url.port().unwrap_or(default_port) })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

impl Connection {
    /// Checks one connection. Errors do not repeat its URL, which may hold a password.
    pub fn new(name: impl Into<String>, mut config: ConnectionConfig) -> Result<Self> {
        let name = name.into();
        let wrong = |reason: &str| Error::invalid(format!("connections.{name}: {reason}"));
        let (scheme, rest) = config.url.split_once("://").unwrap_or_default();
        config.tls |= matches!(scheme, "mqtts" | "wss" | "pulsar+ssl" | "https")
            || config.ca_file.is_some()
            || config.cert_file.is_some();
        let (system, port) = match scheme {
            "kafka" => (System::Kafka, 9092),
            "pulsar" | "pulsar+ssl" => (System::Pulsar, if config.tls { 6651 } else { 6650 }),
            "mqtt" | "mqtts" => (System::Mqtt, if config.tls { 8883 } else { 1883 }),
            "ws" | "wss" => (System::Mqtt, if config.tls { 443 } else { 80 }),
            "postgres" | "postgresql" => (System::Postgres, 5432),
            "mysql" | "mariadb" => (System::Mysql, 3306),
            "cnosdb" => (System::Cnosdb, 8902),
            "http" | "https" => (System::Http, if config.tls { 443 } else { 80 }),
            _ => {
                return Err(wrong(
                    "url must begin with kafka://, pulsar://, mqtt://, ws(s)://, postgres://, mysql://, cnosdb:// or http(s)://",
                ));
            }
        };
        let (user, rest) =
            rest.rsplit_once('@').map_or((None, rest), |(user, rest)| (Some(user), rest));
        if user.is_some_and(|user| user.contains(':')) || config.url.contains("password=") {
            return Err(wrong("url has a password: put it into keys_file"));
        }
        let hosts = rest.split(['/', '?']).next().unwrap_or_default().split(',');
        let addresses = hosts.map(|host| Address::parse(host, port)).collect::<Option<_>>();
        let addresses = addresses
            .ok_or_else(|| wrong("url needs host or host:port, with commas between several"))?;
        if config.cert_file.is_some() != config.key_file.is_some() {
            return Err(wrong("cert_file and key_file belong together"));
        }
        if (system == System::Kafka && config.keys_file.is_some()) != config.sasl.is_some() {
            return Err(wrong(
                "a login to Kafka needs both sasl and keys_file; other systems take no sasl",
            ));
        }
        if config.use_proxy && !matches!(system, System::Cnosdb | System::Http) {
            return Err(wrong("use_proxy applies only to cnosdb:// and http(s)://"));
        }
        let user = user.and_then(|user| {
            let escaped = user.replace('+', "%2B").replace('&', "%26").replace('=', "%3D");
            url::form_urlencoded::parse(escaped.as_bytes())
                .next()
                .map(|(user, _)| user.into_owned())
        });
        Ok(Self { name, system, config, addresses, user })
    }

    /// Returns whether the members of a tenant may use it.
    pub fn is_open_to(&self, tenant: &str) -> bool {
        self.config.tenants.iter().any(|allowed| allowed == tenant || allowed == "*")
    }

    /// Returns whether the settings ask for TLS.
    pub fn uses_tls(&self) -> bool {
        self.config.tls
    }

    /// Returns what follows the hosts, if the URL is that of a WebSocket.
    pub(crate) fn websocket_path(&self) -> Option<&str> {
        let url = &self.config.url;
        url.starts_with("ws").then(|| url.splitn(4, '/').nth(3).unwrap_or("mqtt"))
    }

    /// Reads its `keys_file`. The user defaults to that of the URL.
    pub async fn credentials(&self) -> Result<Credentials> {
        let mut credentials = Credentials::default();
        if let Some(path) = &self.config.keys_file {
            let text =
                tokio::fs::read_to_string(path).await.map_err(|error| unreadable(path, error))?;
            // The parser's own error quotes the line.
            credentials = toml::from_str(&text).map_err(|_| {
                unreadable(
                    path,
                    r#"it must have lines like user = "…", password = "…" or token = "…""#,
                )
            })?;
        }
        Ok(Credentials { user: credentials.user.or_else(|| self.user.clone()), ..credentials })
    }

    /// Opens a socket without TLS.
    pub async fn tcp(&self, address: &Address) -> Result<TcpStream> {
        let opened =
            timeout(CONNECT_TIMEOUT, TcpStream::connect((address.host.as_str(), address.port)))
                .await;
        let socket = opened.unwrap_or_else(|late| Err(late.into())).map_err(|error| {
            Error::unavailable(format!(
                "connection \"{}\" does not reach {address}: {error}",
                self.name
            ))
        })?;
        socket.set_nodelay(true)?;
        Ok(socket)
    }

    /// Starts TLS on a socket, and verifies that the certificate is that of `host`.
    pub async fn secure(&self, socket: TcpStream, host: &str) -> Result<TlsStream<TcpStream>> {
        let config = self.config.clone();
        let config = tokio::task::spawn_blocking(move || tls_config(&config))
            .await
            .map_err(Error::unavailable)??;
        start_tls(config, socket, host).await
    }

    /// Opens a socket, with TLS from the first byte if the settings ask for it.
    pub async fn open(&self, address: &Address) -> Result<Stream> {
        let socket = self.tcp(address).await?;
        if self.uses_tls() {
            Ok(Box::new(Box::pin(self.secure(socket, &address.host)).await?))
        } else {
            Ok(Box::new(socket))
        }
    }
}

/// Starts TLS on a socket, and takes any certificate. It only hides the traffic from eavesdroppers.
pub async fn encrypt_unverified(socket: TcpStream, host: &str) -> Result<TlsStream<TcpStream>> {
    start_tls(unverified_tls_config(), socket, host).await
}

async fn start_tls(
    config: ClientConfig,
    socket: TcpStream,
    host: &str,
) -> Result<TlsStream<TcpStream>> {
    let name = ServerName::try_from(host.to_owned()).map_err(Error::invalid)?;
    let secured =
        timeout(CONNECT_TIMEOUT, TlsConnector::from(Arc::new(config)).connect(name, socket)).await;
    secured
        .unwrap_or_else(|late| Err(late.into()))
        .map_err(|error| Error::unavailable(format!("TLS with {host} has failed: {error}")))
}

pub(crate) fn unreadable(path: &Path, reason: impl fmt::Display) -> Error {
    Error::invalid(format!("read {}: {reason}", path.display()))
}
