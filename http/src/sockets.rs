//! A port: accepts connections, so many at once, until it is closed.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use query::QueryRuntime;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::Instant;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::slots::{Slot, Slots};

/// How often a full port is logged.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);
/// How long to wait when the system gives no socket.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Returns what encrypts the next connection, with the newest certificates.
pub type NewestTls = Arc<dyn Fn() -> TlsAcceptor + Send + Sync>;

/// A port that is served.
pub(crate) struct Port {
    stop: CancellationToken,
    serving: AbortOnDropHandle<()>,
}

impl Port {
    /// Begins to serve; `serve` ends soon after the token it is given is cancelled.
    pub(crate) fn open<F>(serve: impl FnOnce(CancellationToken) -> F) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let stop = CancellationToken::new();
        let serving = AbortOnDropHandle::new(tokio::spawn(serve(stop.clone())));
        Self { stop, serving }
    }

    /// Takes nothing more, and waits for what was begun. The caller limits the wait.
    pub(crate) async fn close(self) {
        self.stop.cancel();
        if let Err(error) = self.serving.await {
            tracing::error!(%error, "the task of a port panicked");
        }
    }
}

/// How many clients a port takes.
pub(crate) struct Admission {
    pub(crate) connections_max: usize,
    /// How long one client too many waits for a slot, before it is closed.
    pub(crate) wait_max: Duration,
    /// Lists such a refusal in `problems`.
    pub(crate) runtime: Option<Arc<QueryRuntime>>,
}

/// Accepts until `stop` is cancelled, and serves each connection beside the others: a slow client holds up
/// nobody.
pub(crate) async fn accept<F>(
    listener: TcpListener,
    Admission { connections_max, wait_max, runtime }: Admission,
    stop: &CancellationToken,
    mut serve: impl FnMut(TcpStream, SocketAddr, &Arc<Slot>) -> F,
) where
    F: Future<Output = ()> + Send + 'static,
{
    let (mut slots, mut next_warning) = (Slots::new(connections_max, stop.clone()), Instant::now());
    loop {
        let accepted = tokio::select! {
            () = stop.cancelled() => return,
            accepted = listener.accept() => accepted,
        };
        let (tcp, peer) = match accepted {
            // On `[::]`, a client of IPv4 comes as `::ffff:127.0.0.1`.
            Ok((tcp, peer)) => (tcp, SocketAddr::new(peer.ip().to_canonical(), peer.port())),
            Err(error) => {
                tracing::warn!(%error, "accept failed");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        if slots.are_all_taken() && Instant::now() >= next_warning {
            let local = listener.local_addr().ok();
            tracing::warn!(%peer, ?local, connections_max, "too many connections");
            next_warning = Instant::now() + WARNING_INTERVAL;
        }
        let Some(slot) = stop.run_until_cancelled(slots.acquire(wait_max)).await else { return };
        let Some(slot) = slot else {
            if let Some(runtime) = &runtime {
                runtime.cluster().health.note_refused_client();
            }
            continue;
        };
        // Otherwise the end of a streamed answer waits 40 ms for the client's delayed ACK.
        if let Err(error) = tcp.set_nodelay(true) {
            tracing::debug!(%peer, %error, "a connection ended early");
            continue;
        }
        let served = Box::pin(serve(tcp, peer, &slot));
        tokio::spawn(async move {
            let _slot = slot;
            served.await;
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn small_writes_to_a_client_are_not_held_back() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let _client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (stop, mut is_immediate) = (CancellationToken::new(), false);
        let admission = Admission { connections_max: 1, wait_max: Duration::ZERO, runtime: None };
        accept(listener, admission, &stop, |tcp, _, _| {
            is_immediate = tcp.nodelay().unwrap();
            stop.cancel();
            async {}
        })
        .await;
        assert!(is_immediate);
    }
}
