//! A client of PostgreSQL's simple protocol, with the COPY BOTH that tokio-postgres lacks.

use bytes::{Buf, Bytes, BytesMut};
use connectors::Stream;
use futures::future::BoxFuture;
use model::sqlstate;
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{
    ChannelBinding, SCRAM_SHA_256, SCRAM_SHA_256_PLUS, ScramSha256,
};
use postgres_protocol::message::frontend;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use values::error::{Error, Result};

use crate::endpoint::{
    Demand, Endpoint, LOGIN_TIMEOUT, MESSAGE_BYTES_MAX, SILENCE_MAX, connector_error, within,
};
use crate::load::Load;
use crate::target::Row;

const READ_BYTES: usize = 64 << 10;
/// Values get one exact spelling, no user's function can stand in for a built-in one, and a policy
/// that would hide rows is an error.
const SETTINGS: &str = "SET DateStyle = ISO; SET IntervalStyle = postgres; SET TimeZone = UTC; \
    SET extra_float_digits = 3; SET bytea_output = hex; SET standard_conforming_strings = on; \
    SET search_path = ''; SET row_security = off; SET statement_timeout = 0; SET jit = off; \
    SET idle_in_transaction_session_timeout = 0; \
    SELECT set_config(name, '0', false) FROM pg_settings \
    WHERE name IN ('transaction_timeout', 'idle_session_timeout')";
/// The codes that are passed on. Others would read as faults of the user's own statement.
const KEPT_CODES: [&str; 5] = [
    sqlstate::INVALID_PASSWORD,
    sqlstate::INVALID_AUTHORIZATION_SPECIFICATION,
    sqlstate::INSUFFICIENT_PRIVILEGE,
    sqlstate::OBJECT_IN_USE,
    sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
];

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Mode {
    Queries,
    /// Queries, and the commands of logical replication.
    Replication,
}

/// A connection. It is of no use after an error.
pub(crate) struct Client {
    stream: Stream,
    received: BytesMut,
}

/// A socket before the login.
struct Channel {
    stream: Stream,
    is_encrypted: bool,
    /// The hash of the server's certificate, if the login may be bound to it.
    end_point: Option<Vec<u8>>,
}

/// The unread fields of a message.
pub(crate) struct Fields(Bytes);

impl Client {
    pub(crate) fn connect(endpoint: &Endpoint, mode: Mode) -> BoxFuture<'_, Result<Self>> {
        let connect = async move {
            let (channel, is_fallback_useful) = match Box::pin(open(endpoint)).await? {
                Some(channel) if channel.is_encrypted => (channel, endpoint.tls == Demand::Prefer),
                Some(channel) => (channel, false),
                None => return Self::start_plain(endpoint, mode).await,
            };
            match Self::start(endpoint, mode, channel).await {
                // pg_hba.conf may admit the user only without TLS. If not, the first error counts.
                Err(error)
                    if is_fallback_useful
                        && error.sqlstate == sqlstate::INVALID_AUTHORIZATION_SPECIFICATION =>
                {
                    Self::start_plain(endpoint, mode).await.map_err(|_| error)
                }
                outcome => outcome,
            }
        };
        Box::pin(async move { within(LOGIN_TIMEOUT, connect).await? })
    }

    async fn start_plain(endpoint: &Endpoint, mode: Mode) -> Result<Self> {
        let socket = endpoint.connection.tcp(&endpoint.address).await.map_err(connector_error)?;
        Self::start(endpoint, mode, Channel::plain(socket)).await
    }

    async fn start(endpoint: &Endpoint, mode: Mode, channel: Channel) -> Result<Self> {
        let mut client = Self { stream: channel.stream, received: BytesMut::new() };
        let mut parameters = vec![
            ("user", endpoint.user.as_str()),
            ("database", &endpoint.database),
            ("client_encoding", "UTF8"),
            ("application_name", "cnosdb"),
        ];
        parameters.extend((mode == Mode::Replication).then_some(("replication", "database")));
        client.send(|out| frontend::startup_message(parameters, out)).await?;
        client.log_in(endpoint, channel.end_point).await?;
        client.rows().await?;
        client.query(SETTINGS).await?;
        Ok(client)
    }

    async fn log_in(&mut self, endpoint: &Endpoint, mut end_point: Option<Vec<u8>>) -> Result<()> {
        let mut awaits_binding = endpoint.channel_binding == Demand::Require;
        let password = || {
            let missing = || {
                Error::new(sqlstate::INVALID_PASSWORD, "PostgreSQL asks for a password").hint(
                    "give it as CONNECTION = (password = '…'), or in the connection's keys_file",
                )
            };
            endpoint.password.as_deref().map(str::as_bytes).ok_or_else(missing)
        };
        let mut scram: Option<ScramSha256> = None;
        loop {
            let (b'R', mut fields) = self.receive().await? else { return Err(malformed()) };
            match (fields.u32()?, &mut scram) {
                (0 | 3 | 5, None) if awaits_binding => return Err(unbound()),
                (0, None) => return Ok(()),
                (3, None) => {
                    let password = password()?;
                    self.send(|out| frontend::password_message(password, out)).await?;
                }
                (5, None) => {
                    let hash = md5_hash(
                        endpoint.user.as_bytes(),
                        password()?,
                        fields.u32()?.to_be_bytes(),
                    );
                    self.send(|out| frontend::password_message(hash.as_bytes(), out)).await?;
                }
                (10, None) => {
                    let mut offered = fields.0.split(|byte| *byte == 0);
                    let can_bind = offered.any(|name| name == SCRAM_SHA_256_PLUS.as_bytes());
                    let (mechanism, binding) = match end_point.take() {
                        Some(hash) if can_bind => {
                            (SCRAM_SHA_256_PLUS, ChannelBinding::tls_server_end_point(hash))
                        }
                        _ if awaits_binding => return Err(unbound()),
                        Some(_) => (SCRAM_SHA_256, ChannelBinding::unrequested()),
                        None => (SCRAM_SHA_256, ChannelBinding::unsupported()),
                    };
                    awaits_binding = false;
                    let exchange = scram.insert(ScramSha256::new(password()?, binding));
                    self.send(|out| {
                        frontend::sasl_initial_response(mechanism, exchange.message(), out)
                    })
                    .await?;
                }
                (11, Some(exchange)) => {
                    exchange.update(&fields.0).map_err(connector_error)?;
                    self.send(|out| frontend::sasl_response(exchange.message(), out)).await?;
                }
                (12, Some(exchange)) => {
                    exchange.finish(&fields.0).map_err(connector_error)?;
                    scram = None;
                }
                _ => {
                    return Err(Error::unsupported("this method of logging in to PostgreSQL")
                        .hint("use scram-sha-256, md5, password or cert in pg_hba.conf"));
                }
            }
        }
    }

    pub(crate) async fn query(&mut self, query: &str) -> Result<Vec<Row>> {
        self.send(|out| frontend::query(query, out)).await?;
        self.rows().await
    }

    /// Returns the first value that is not NULL.
    pub(crate) async fn value(&mut self, query: &str) -> Result<Option<String>> {
        Ok(self.query(query).await?.into_iter().flatten().flatten().next())
    }

    /// Reads rows into structs, by the names of the columns.
    pub(crate) async fn records<T: DeserializeOwned>(&mut self, query: &str) -> Result<Vec<T>> {
        let rows = self.query(&format!("SELECT to_json(record) FROM ({query}) record")).await?;
        let unknown = |error| {
            Error::new(
                sqlstate::PROTOCOL_VIOLATION,
                format!("read the catalog of PostgreSQL: {error}"),
            )
        };
        rows.iter()
            .flatten()
            .flatten()
            .map(|json| serde_json::from_str(json).map_err(unknown))
            .collect()
    }

    async fn rows(&mut self) -> Result<Vec<Row>> {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while bytes < MESSAGE_BYTES_MAX {
            match self.receive().await? {
                (b'D', mut fields) => {
                    bytes += fields.0.len() + size_of::<Row>();
                    rows.push((0..fields.u16()?).map(|_| fields.value()).collect::<Result<_>>()?);
                }
                (b'Z', _) => return Ok(rows),
                _ => {}
            }
        }
        Err(too_large())
    }

    /// Sends a query for `finish_copy`, and waits until it is planned.
    pub(crate) async fn start_copy(&mut self, query: &str) -> Result<()> {
        self.send(|out| frontend::query(&format!("COPY ({query}) TO STDOUT"), out)).await?;
        if self.receive().await?.0 == b'H' { Ok(()) } else { Err(malformed()) }
    }

    pub(crate) async fn finish_copy(&mut self, load: &mut Load) -> Result<()> {
        loop {
            match self.receive().await? {
                (b'd', row) => {
                    load.part.extend_from_slice(&row.0);
                    load.end_row().await?;
                }
                (b'Z', _) => return Ok(()),
                _ => {}
            }
        }
    }

    pub(crate) async fn start_stream(&mut self, command: &str) -> Result<()> {
        self.send(|out| frontend::query(command, out)).await?;
        if self.receive().await?.0 == b'W' { Ok(()) } else { Err(malformed()) }
    }

    /// Returns the next message of a stream. Cancelling it loses nothing.
    pub(crate) async fn read_stream(&mut self) -> Result<Fields> {
        match self.receive().await? {
            (b'd', fields) => Ok(fields),
            _ => Err(closed()),
        }
    }

    pub(crate) async fn write_stream(&mut self, message: &[u8]) -> Result<()> {
        self.send(|out| frontend::CopyData::new(message).map(|data| data.write(out))).await
    }

    /// Says goodbye, so that the server logs no error. It does not matter whether it hears.
    pub(crate) async fn close(mut self) {
        let goodbye = |out: &mut BytesMut| {
            frontend::terminate(out);
            Ok(())
        };
        drop(self.send(goodbye).await);
    }

    async fn send(
        &mut self,
        write: impl FnOnce(&mut BytesMut) -> std::io::Result<()>,
    ) -> Result<()> {
        let mut message = BytesMut::new();
        let sent = async {
            write(&mut message)?;
            self.stream.write_all(&message).await?;
            self.stream.flush().await
        };
        within(SILENCE_MAX, sent).await?.map_err(connector_error)
    }

    async fn receive(&mut self) -> Result<(u8, Fields)> {
        loop {
            if let Some(&[tag, a, b, c, d]) = self.received.first_chunk() {
                let size = (u32::from_be_bytes([a, b, c, d]) as usize)
                    .checked_sub(4)
                    .ok_or_else(malformed)?;
                if size > MESSAGE_BYTES_MAX {
                    return Err(if tag == b'd' { too_large() } else { malformed() });
                }
                if self.received.len() >= 5 + size {
                    self.received.advance(5);
                    let fields = Fields(self.received.split_to(size).freeze());
                    match tag {
                        b'E' => return Err(server_error(&fields.0)),
                        b'N' | b'S' => continue,
                        _ => return Ok((tag, fields)),
                    }
                }
            }
            self.received.reserve(READ_BYTES);
            if within(SILENCE_MAX, self.stream.read_buf(&mut self.received))
                .await?
                .map_err(connector_error)?
                == 0
            {
                return Err(closed());
            }
        }
    }
}

fn unbound() -> Error {
    let message = "channel_binding=require needs a login by scram-sha-256, and a certificate that is signed by RSA or ECDSA";
    Error::new(sqlstate::INVALID_AUTHORIZATION_SPECIFICATION, message)
}

/// Opens a socket and negotiates TLS. Returns `None` if TLS is only preferred and has failed.
async fn open(endpoint: &Endpoint) -> Result<Option<Channel>> {
    let Endpoint { connection, address, .. } = endpoint;
    let mut socket = connection.tcp(address).await.map_err(connector_error)?;
    if endpoint.tls == Demand::Disable {
        return Ok(Some(Channel::plain(socket)));
    }
    let mut request = BytesMut::new();
    frontend::ssl_request(&mut request);
    socket.write_all(&request).await.map_err(connector_error)?;
    let stream = match (socket.read_u8().await.map_err(connector_error)?, endpoint.tls) {
        (b'S', Demand::Require) => {
            connection.secure(socket, &address.host).await.map_err(connector_error)?
        }
        (_, Demand::Require) => {
            let message = format!("PostgreSQL at {address} offers no TLS");
            return Err(Error::new(sqlstate::CONNECTION_FAILURE, message));
        }
        (b'S', _) => match connectors::encrypt_unverified(socket, &address.host).await {
            Ok(stream) => stream,
            Err(_) => return Ok(None),
        },
        (b'N', _) => return Ok(Some(Channel::plain(socket))),
        _ => return Ok(None),
    };
    let end_point = connectors::server_end_point(stream.get_ref().1)
        .filter(|_| endpoint.channel_binding != Demand::Disable);
    Ok(Some(Channel { stream: Box::new(stream), is_encrypted: true, end_point }))
}

impl Channel {
    fn plain(socket: TcpStream) -> Self {
        Self { stream: Box::new(socket), is_encrypted: false, end_point: None }
    }
}

impl Fields {
    pub(crate) fn u8(&mut self) -> Result<u8> {
        self.0.try_get_u8().map_err(|_| malformed())
    }

    pub(crate) fn u16(&mut self) -> Result<u16> {
        self.0.try_get_u16().map_err(|_| malformed())
    }

    pub(crate) fn u32(&mut self) -> Result<u32> {
        self.0.try_get_u32().map_err(|_| malformed())
    }

    pub(crate) fn u64(&mut self) -> Result<u64> {
        self.0.try_get_u64().map_err(|_| malformed())
    }

    /// Reads a string that ends with a zero.
    pub(crate) fn name(&mut self) -> Result<String> {
        let name = self.string(self.0.iter().position(|byte| *byte == 0).ok_or_else(malformed)?)?;
        self.u8().map(|_| name)
    }

    /// Reads a string after its length.
    pub(crate) fn value(&mut self) -> Result<Option<String>> {
        match self.u32()? {
            u32::MAX => Ok(None),
            size => self.string(size as usize).map(Some),
        }
    }

    fn string(&mut self, size: usize) -> Result<String> {
        let bytes = self.0.get(..size).ok_or_else(malformed)?.to_vec();
        self.0.advance(size);
        String::from_utf8(bytes).map_err(|_| malformed())
    }
}

fn server_error(fields: &[u8]) -> Error {
    let fields = String::from_utf8_lossy(fields);
    let field = |tag: char| fields.split('\0').find_map(|field| field.strip_prefix(tag));
    let code = KEPT_CODES.into_iter().find(|code| Some(*code) == field('C'));
    let message = format!("PostgreSQL says: {}", field('M').unwrap_or_default());
    let mut error = Error::new(code.unwrap_or(sqlstate::CONNECTION_FAILURE), message);
    error.hint = field('H').map(str::to_owned);
    error
}

pub(crate) fn malformed() -> Error {
    Error::new(
        sqlstate::PROTOCOL_VIOLATION,
        "the other server does not follow PostgreSQL's protocol",
    )
}

fn closed() -> Error {
    Error::new(sqlstate::CONNECTION_FAILURE, "PostgreSQL has closed the connection")
}

fn too_large() -> Error {
    let message =
        format!("a row or the catalog of PostgreSQL exceeds {} MiB", MESSAGE_BYTES_MAX >> 20);
    Error::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message)
        .hint("choose tables with the option tables")
}
