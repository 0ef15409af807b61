//! Accepts connections, limits how many there are, and stops them.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pgwire::api::RandomPidSecretKeyGenerator;
use query::{CancelHandle, QueryRuntime};
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, UnixListener};
use tokio::task::{JoinHandle, JoinSet};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::certificate::Certificates;
use crate::connection::{Connection, serve};
use crate::places::Places;
use crate::plaintext::Plaintext;
use crate::transport::{Listener, Stream};

/// Sockets that are open at once, logged in or not.
const SOCKETS_OVER_SESSIONS: usize = 64;
/// How long connections may take to end when the server stops.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);
/// How long to wait when the system gives no socket.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// A client that has vanished loses its session and locks after two minutes.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(60))
    .with_interval(Duration::from_secs(10))
    .with_retries(6);

/// Settings of the front end.
#[derive(Clone)]
pub struct PgConfig {
    /// Sessions at once.
    pub sessions_max: usize,
    /// Further sessions that only administrators get.
    pub admin_sessions: usize,
    /// Sessions at once of the members of one tenant.
    pub tenant_sessions_max: usize,
    /// Encrypts connections whose clients ask for it.
    pub certificates: Option<Certificates>,
    /// Which clients may connect without TLS.
    pub plaintext: Plaintext,
    /// Secret of this installation, so that unknown users look like known ones.
    pub mock_secret: [u8; 32],
}

/// What all connections share.
pub(crate) struct Shared {
    pub(crate) database: Arc<QueryRuntime>,
    pub(crate) cancels: Mutex<HashMap<(i32, Vec<u8>), CancelHandle>>,
    pub(crate) pids: RandomPidSecretKeyGenerator,
    pub(crate) mock_secret: [u8; 32],
    pub(crate) certificates: Option<Certificates>,
    pub(crate) plaintext: Plaintext,
    pub(crate) places: Places,
    /// Has a token for each session.
    pub(crate) open_sessions: TaskTracker,
    /// Refuses logins, and ends each session once it is idle outside of a transaction.
    pub(crate) drain: CancellationToken,
    /// Ends each session that waits for its client.
    pub(crate) stop: CancellationToken,
}

/// The running front end.
pub struct PgServer {
    shared: Arc<Shared>,
    accepting: JoinHandle<()>,
}

impl PgServer {
    /// Serves clients of the listeners until it is closed.
    pub fn start(
        tcp: TcpListener,
        unix: Option<UnixListener>,
        database: Arc<QueryRuntime>,
        config: PgConfig,
    ) -> Self {
        let shared = Arc::new(Shared {
            places: Places::new(&config),
            database,
            cancels: Mutex::default(),
            pids: RandomPidSecretKeyGenerator::default(),
            mock_secret: config.mock_secret,
            certificates: config.certificates,
            plaintext: config.plaintext,
            open_sessions: TaskTracker::new(),
            drain: CancellationToken::new(),
            stop: CancellationToken::new(),
        });
        let (own, sockets_max) = (
            Arc::clone(&shared),
            config.sessions_max + config.admin_sessions + SOCKETS_OVER_SESSIONS,
        );
        let accepting = tokio::spawn(async move {
            let serve = |stream, peer| serve_client(stream, peer, Arc::clone(&own));
            accept(Listener { tcp, unix }, sockets_max, &own.stop, serve).await;
        });
        Self { shared, accepting }
    }

    /// Refuses new sessions, and returns once the others have ended. Each ends as soon as it is idle
    /// outside of a transaction. Cancel requests are still served.
    pub async fn drain(&self) {
        self.shared.drain.cancel();
        self.shared.open_sessions.close();
        self.shared.open_sessions.wait().await;
    }

    /// Ends all connections.
    pub async fn close(self) {
        self.shared.stop.cancel();
        if let Err(error) = self.accepting.await {
            tracing::error!(%error, "the pg front end panicked");
        }
    }
}

async fn serve_client(stream: Stream, peer: SocketAddr, shared: Arc<Shared>) {
    if let Stream::Tcp(tcp) = &stream
        && let Err(error) = SockRef::from(tcp).set_tcp_keepalive(&KEEPALIVE)
    {
        tracing::warn!(%peer, %error, "a connection has no TCP keepalive");
    }
    let connection = Arc::new(Connection::new(shared, peer));
    if let Err(error) = serve(stream, Arc::clone(&connection)).await {
        tracing::debug!(%peer, %error, "connection ended");
    }
    connection.close().await;
}

/// Serves each client in a task of its own, until `stop` is cancelled or the future is dropped.
pub(crate) async fn accept<F: Future<Output = ()> + Send + 'static>(
    listener: Listener,
    sockets_max: usize,
    stop: &CancellationToken,
    serve: impl Fn(Stream, SocketAddr) -> F,
) {
    let mut connections = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            // Connections that have ended do not count against the limit.
            biased;
            () = stop.cancelled() => break,
            Some(ended) = connections.join_next() => {
                if let Err(error) = ended {
                    tracing::error!(%error, "a connection panicked");
                }
                continue;
            }
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((stream, peer)) if connections.len() < sockets_max => {
                connections.spawn(serve(stream, peer));
            }
            Ok((_, peer)) => tracing::warn!(%peer, "too many connections"),
            Err(error) => {
                tracing::warn!(%error, "accept failed");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
    let ended = async { while connections.join_next().await.is_some() {} };
    if tokio::time::timeout(STOP_TIMEOUT, ended).await.is_err() {
        connections.abort_all();
    }
}
