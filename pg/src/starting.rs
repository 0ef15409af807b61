//! Answers clients with 57P03 while the node starts, as PostgreSQL does during recovery.

use std::time::Duration;

use futures::FutureExt;
use model::sqlstate::CANNOT_CONNECT_NOW;
use query::Encoding;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::certificate::Certificates;
use crate::connection::{STARTUP_BYTES_MAX, close_fatally, fatal, open_socket};
use crate::inbox::Inbox;
use crate::server::accept;
use crate::transport::{Listener, Stream};

/// Clients that are answered at once. Further ones are closed.
const CLIENTS_MAX: usize = 256;
/// How long a client may take to send its first message.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(5);

/// Refuses every client of `listener`, until the future is dropped.
pub async fn refuse_while_starting(listener: TcpListener, certificates: Option<Certificates>) {
    let serve =
        |tcp, _| tokio::time::timeout(CLIENT_TIMEOUT, refuse(tcp, certificates.clone())).map(drop);
    accept(Listener { tcp: listener, unix: None }, CLIENTS_MAX, &CancellationToken::new(), serve)
        .await;
}

async fn refuse(tcp: Stream, certificates: Option<Certificates>) {
    let tls = certificates.map(|current| current.borrow().acceptor());
    let Ok(Some(mut socket)) = open_socket(tcp, tls).await else { return };
    let mut inbox = Inbox::new(&mut socket);
    if inbox.next(&mut socket, STARTUP_BYTES_MAX, Encoding::Utf8).await.is_some() {
        let error = fatal(CANNOT_CONNECT_NOW, "the database system is starting up");
        close_fatally(&mut socket, error).await;
    }
}
