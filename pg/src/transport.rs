//! The two ways by which clients come: TCP, which may be encrypted, and a Unix socket.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::fd::{AsFd, BorrowedFd};

use pgwire::api::{ClientInfo, DefaultClient, PgWireConnectionState};
use pgwire::tokio::TlsAcceptor;
use pgwire::tokio::server::{MaybeTls, PgWireMessageServerCodec, negotiate_tls};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio_util::codec::Framed;

/// The address that a client of the Unix socket counts as.
const LOCAL_PEER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

pub(crate) struct Listener {
    pub(crate) tcp: TcpListener,
    pub(crate) unix: Option<UnixListener>,
}

pub(crate) enum Stream {
    Tcp(TcpStream),
    Unix(UnixStream),
}

impl Listener {
    pub(crate) async fn accept(&self) -> io::Result<(Stream, SocketAddr)> {
        let unix = async { Some(self.unix.as_ref()?.accept().await) };
        tokio::select! {
            accepted = self.tcp.accept() => accepted.map(|(tcp, peer)| {
                // On `[::]`, a client of IPv4 comes as `::ffff:127.0.0.1`.
                (Stream::Tcp(tcp), SocketAddr::new(peer.ip().to_canonical(), peer.port()))
            }),
            Some(accepted) = unix => accepted.map(|(unix, _)| (Stream::Unix(unix), LOCAL_PEER)),
        }
    }
}

impl AsFd for Stream {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match self {
            Self::Tcp(tcp) => tcp.as_fd(),
            Self::Unix(unix) => unix.as_fd(),
        }
    }
}

impl Stream {
    /// Starts TLS if a client of TCP asks for it. Returns `None` if the connection must end.
    pub(crate) async fn negotiate<S>(
        self,
        tls: Option<TlsAcceptor>,
    ) -> io::Result<Option<Framed<MaybeTls, PgWireMessageServerCodec<S>>>> {
        let mut unix = match self {
            Self::Tcp(tcp) => return negotiate_tls(tcp, tls).await,
            Self::Unix(unix) => unix,
        };
        let mut start = [0; 8];
        unix.read_exact(&mut start).await?;
        // SSLRequest and GSSENCRequest, which some drivers also send here.
        while matches!(start, [0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f | 0x30]) {
            unix.write_all(b"N").await?;
            unix.read_exact(&mut start).await?;
        }
        let codec = PgWireMessageServerCodec::new(DefaultClient::new(LOCAL_PEER, false));
        let mut socket = Framed::new(MaybeTls::Unix(unix), codec);
        socket.read_buffer_mut().extend_from_slice(&start);
        socket.set_state(PgWireConnectionState::AwaitingStartup);
        Ok(Some(socket))
    }
}
