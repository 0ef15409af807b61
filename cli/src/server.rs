//! The address of one server, and the socket to it: by TCP, with or without TLS, or a Unix socket.

use std::process::Command;
use std::time::Duration;
use std::{fmt, io};

use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::timeout;

use crate::target::Target;
use crate::target::parameters::Parameters;
use crate::tls::Encryption;

pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);

/// Where a server listens.
#[derive(Clone)]
pub(crate) struct Server {
    /// A name, or the folder of a socket.
    pub(crate) host: String,
    /// Whether no host was given.
    pub(crate) is_default_host: bool,
    /// Takes the place of a lookup of the name.
    pub(crate) address: Option<String>,
    pub(crate) port: u16,
}

/// A TCP or Unix socket.
pub(crate) trait Socket: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Socket for T {}

/// An open socket, and the outcome of its handshake.
pub(crate) struct Channel {
    pub(crate) socket: Box<dyn Socket>,
    pub(crate) is_encrypted: bool,
    /// The hash of the server's certificate, which a login can be bound to.
    pub(crate) end_point: Option<Vec<u8>>,
    pub(crate) has_sent_certificate: bool,
}

/// Why there is no channel.
pub(crate) enum ConnectError {
    /// The server is not reached, or does not meet a demand.
    Unusable(String),
    /// TLS has failed, and plain text might work.
    Handshake(String),
}

impl Server {
    /// Connects to the host, or to the socket in the folder, which is never encrypted.
    pub(crate) async fn connect(
        &self,
        target: &Target,
        encryption: Encryption,
    ) -> Result<Channel, ConnectError> {
        let (address, port) = (self.address.as_deref().unwrap_or(&self.host), self.port);
        if address.starts_with('/') {
            let socket = UnixStream::connect(format!("{address}/.s.PGSQL.{port}")).await?;
            if let Some(user) = target.parameters.get("requirepeer") {
                check_peer(&socket, user)?;
            }
            return Ok(Channel::plain(socket));
        }
        let socket = timeout(CONNECT_TIMEOUT, TcpStream::connect((address, port))).await;
        let socket = socket.map_err(io::Error::from)??;
        socket.set_nodelay(true)?;
        detect_silence(&socket, &target.parameters)?;
        Box::pin(target.tls.start(socket, &self.host, encryption)).await
    }
}

impl Channel {
    pub(crate) fn plain(socket: impl Socket + 'static) -> Self {
        let socket = Box::new(socket);
        Self { socket, is_encrypted: false, end_point: None, has_sent_certificate: false }
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

impl fmt::Display for ConnectError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Unusable(reason) | Self::Handshake(reason)) = self;
        f.write_str(reason)
    }
}

impl From<io::Error> for ConnectError {
    fn from(error: io::Error) -> Self {
        Self::Unusable(error.to_string())
    }
}

/// Refuses a Unix socket whose server runs as another user of the system.
fn check_peer(socket: &UnixStream, user: &str) -> io::Result<()> {
    let id = Command::new("id").args(["-u", "--", user]).output()?.stdout;
    if String::from_utf8_lossy(&id).trim().parse() == Ok(socket.peer_cred()?.uid()) {
        return Ok(());
    }
    Err(io::Error::other(format!("the server does not run as \"{user}\", which requirepeer names")))
}

/// Applies `keepalives…` and `tcp_user_timeout`. Zero stands for the system's default.
fn detect_silence(socket: &TcpStream, parameters: &Parameters) -> io::Result<()> {
    let number = |name| {
        let parsed = parameters.get(name).map_or(Ok(0), str::parse::<i32>);
        let parsed = parsed.map_err(|_| io::Error::other(format!("{name} must be a number")))?;
        io::Result::Ok((parsed > 0).then_some(parsed.unsigned_abs()))
    };
    if parameters.get("keepalives").is_some() && number("keepalives")?.is_none() {
        return Ok(());
    }
    let (socket, mut keepalive) = (SockRef::from(socket), TcpKeepalive::new());
    if let Some(seconds) = number("keepalives_idle")? {
        keepalive = keepalive.with_time(Duration::from_secs(seconds.into()));
    }
    if let Some(seconds) = number("keepalives_interval")? {
        keepalive = keepalive.with_interval(Duration::from_secs(seconds.into()));
    }
    if let Some(count) = number("keepalives_count")? {
        keepalive = keepalive.with_retries(count);
    }
    #[cfg(target_os = "linux")]
    if let Some(milliseconds) = number("tcp_user_timeout")? {
        socket.set_tcp_user_timeout(Some(Duration::from_millis(milliseconds.into())))?;
    }
    socket.set_tcp_keepalive(&keepalive)
}
