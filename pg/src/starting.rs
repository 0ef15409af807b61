//! Answers clients with 57P03 while the node starts, as PostgreSQL does during recovery.

use std::time::Duration;

use model::sqlstate::CANNOT_CONNECT_NOW;
use query::Encoding;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use crate::certificate::Certificates;
use crate::connection::{STARTUP_BYTES_MAX, close_fatally, fatal, open_socket};
use crate::inbox::Inbox;
use crate::server::ACCEPT_PAUSE;

/// Clients that are answered at once. Further ones are closed.
const CLIENTS_MAX: usize = 256;
/// How long a client may take to send its first message.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(5);

/// Refuses every client of `listener`, until the future is dropped.
pub async fn refuse_while_starting(listener: TcpListener, certificates: Option<Certificates>) {
    let mut clients = JoinSet::new();
    loop {
        let accepted = listener.accept().await;
        while clients.try_join_next().is_some() {}
        match accepted {
            Ok((tcp, _)) if clients.len() < CLIENTS_MAX => {
                let refused = refuse(tcp, certificates.clone());
                clients.spawn(tokio::time::timeout(CLIENT_TIMEOUT, refused));
            }
            Ok((_, peer)) => tracing::warn!(%peer, "too many connections"),
            Err(error) => {
                tracing::warn!(%error, "accept failed");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

async fn refuse(tcp: TcpStream, certificates: Option<Certificates>) {
    let tls = certificates.map(|current| current.borrow().acceptor());
    let Ok(Some(mut socket)) = open_socket(tcp, tls).await else { return };
    let mut inbox = Inbox::new(&mut socket);
    if inbox.next(&mut socket, STARTUP_BYTES_MAX, Encoding::Utf8).await.is_some() {
        let error = fatal(CANNOT_CONNECT_NOW, "the database system is starting up");
        close_fatally(&mut socket, error).await;
    }
}
