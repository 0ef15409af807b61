//! The ports of clients: taken before anything slow begins, and answered while the node starts.

use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use pg::Certificates;
use tokio::net::{TcpListener, UnixListener};
use tokio::task::JoinSet;

use crate::config::Config;
use crate::node::listen;
use crate::unix_socket::{self, SocketFiles};

/// How long clients wait for the start before they are refused. Most starts take less, and a script
/// that connects as soon as the port is open relies on being served.
const START_GRACE: Duration = Duration::from_millis(800);

/// The open ports, each with its address, and their certificate.
pub(crate) struct Listeners {
    pub(crate) certificates: Option<Certificates>,
    pub(crate) pg: (TcpListener, SocketAddr),
    pub(crate) pg_socket: Option<(UnixListener, SocketFiles)>,
    pub(crate) http: (TcpListener, SocketAddr),
    pub(crate) telnet: Option<(TcpListener, SocketAddr)>,
}

/// The ports of a node that starts. If it has a status port, they answer 57P03 and 503.
pub(crate) struct StartingPorts {
    listeners: Listeners,
    refusals: JoinSet<()>,
}

impl StartingPorts {
    /// Opens the ports.
    ///
    /// # Errors
    /// An address that is taken, or not this machine's.
    pub(crate) async fn open(
        config: &Config,
        certificates: Option<Certificates>,
    ) -> Result<Self, String> {
        let telnet = match config.opentsdb_addr()? {
            Some(addr) => Some(listen(addr).await?),
            None => None,
        };
        let (pg, http) = (listen(config.pg_addr()?).await?, listen(config.http_addr()?).await?);
        let folder = Some(&config.pg.socket_dir).filter(|folder| !folder.as_os_str().is_empty());
        let pg_socket =
            folder.map(|folder| unix_socket::listen(folder, pg.1.port())).transpose()?;
        let tls = certificates.clone().map(https_acceptor);
        let mut refusals = JoinSet::new();
        // Without probes, scripts take an open port for the sign that they will be served.
        if config.status_addr()?.is_some() {
            let refuse_pg = pg::refuse_while_starting(duplicate(&pg.0)?, certificates.clone());
            refusals.spawn(after_grace(refuse_pg));
            refusals.spawn(after_grace(http::refuse_while_starting(duplicate(&http.0)?, tls)));
        }
        Ok(Self { listeners: Listeners { certificates, pg, pg_socket, http, telnet }, refusals })
    }

    /// Ends the refusals. Clients that connect from now on wait for the front ends.
    pub(crate) async fn into_listeners(mut self) -> Listeners {
        self.refusals.shutdown().await;
        self.listeners
    }
}

/// Returns what encrypts the HTTP port.
pub(crate) fn https_acceptor(certificates: Certificates) -> http::NewestTls {
    Arc::new(move || certificates.borrow().https_acceptor())
}

async fn after_grace(refuse: impl Future<Output = ()>) {
    tokio::time::sleep(START_GRACE).await;
    refuse.await;
}

fn duplicate(listener: &TcpListener) -> Result<TcpListener, String> {
    let socket = listener.as_fd().try_clone_to_owned();
    let duplicate = socket.and_then(|socket| TcpListener::from_std(socket.into()));
    duplicate.map_err(|error| format!("duplicate a listening socket: {error}"))
}
