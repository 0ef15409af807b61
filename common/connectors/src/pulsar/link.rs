//! A socket to one broker or proxy of Pulsar, and the search for the broker that owns a topic.

use std::task::{Context, Poll, ready};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::future::poll_fn;
use futures::{FutureExt, SinkExt, StreamExt};
use prost::Message;
use tokio::time::Instant;
use tokio_util::codec::{Framed, LengthDelimitedCodec};

use super::wire::{Command, Connect, Empty, Envelope, TopicRequest};
use crate::consumer::{MESSAGE_BYTES_MAX, closed, first_answer, in_time};
use crate::{Address, Connection, Error, Result, Stream};

/// That of Pulsar 2.0. Later ones add nothing that is used here.
const PROTOCOL_VERSION: i32 = 12;
const FRAME_BYTES_MAX: usize = 4 * MESSAGE_BYTES_MAX;
const REDIRECTS_MAX: usize = 20;
/// The outcomes of a lookup.
const REDIRECT: i32 = 0;
const CONNECT: i32 = 1;
/// The codes of a failed login and of a missing permission.
const DENIALS: [i32; 2] = [3, 4];

/// The way to a broker.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Route {
    pub(super) address: Address,
    /// The broker, if the address is that of a proxy.
    behind: Option<Address>,
}

pub(super) struct Link {
    pub(super) route: Route,
    /// When a ping was sent, if nothing has come since.
    pub(super) pinged_at: Option<Instant>,
    frames: Framed<Stream, LengthDelimitedCodec>,
    requests_count: u64,
}

impl Link {
    /// Connects to an address of the settings.
    pub(super) async fn to_service(connection: &Connection) -> Result<Self> {
        first_answer(&connection.addresses, |address| {
            Self::open(connection, Route { address: address.clone(), behind: None }).boxed()
        })
        .await
    }

    pub(super) async fn open(connection: &Connection, route: Route) -> Result<Self> {
        let token = connection.credentials().await?.token;
        let connect = Connect {
            client_version: concat!("CnosDB-", env!("CARGO_PKG_VERSION")).to_owned(),
            auth_method: token
                .as_ref()
                .map(|_| "token")
                .or(connection.config.cert_file.as_ref().map(|_| "tls"))
                .map(str::to_owned),
            token,
            protocol_version: PROTOCOL_VERSION,
            proxy_to: route.behind.as_ref().map(Address::to_string),
        };
        let stream = connection.open(&route.address).await?;
        let frames =
            LengthDelimitedCodec::builder().max_frame_length(FRAME_BYTES_MAX).new_framed(stream);
        let mut link = Self { route, pinged_at: None, frames, requests_count: 0 };
        let Command::Connected(_) = link.ask(|_| Command::Connect(connect)).await? else {
            return Err(link.unexpected());
        };
        Ok(link)
    }

    /// Returns the names of a topic's partitions, or its own if it has none.
    pub(super) async fn partitions(&mut self, topic: &str) -> Result<Vec<String>> {
        let ask = |request| {
            Command::CountPartitions(TopicRequest {
                topic: topic.to_owned(),
                request,
                is_authoritative: false,
            })
        };
        match self.ask(ask).await? {
            Command::Partitions(found) if found.has_failed => {
                Err(refusal(found.code, &found.message))
            }
            Command::Partitions(found) if found.count == 0 => Ok(vec![topic.to_owned()]),
            Command::Partitions(found) if found.count <= u16::MAX.into() => {
                Ok((0..found.count).map(|index| format!("{topic}-partition-{index}")).collect())
            }
            _ => Err(self.unexpected()),
        }
    }

    pub(super) async fn find_owner(
        &mut self,
        connection: &Connection,
        topic: &str,
    ) -> Result<Route> {
        let (service, mut redirected, mut is_authoritative) =
            (self.route.address.clone(), None, false);
        for _ in 0..REDIRECTS_MAX {
            let link = redirected.as_mut().unwrap_or(&mut *self);
            let ask = |request| {
                Command::Lookup(TopicRequest { topic: topic.to_owned(), request, is_authoritative })
            };
            let Command::Owner(owner) = link.ask(ask).await? else { return Err(link.unexpected()) };
            if ![REDIRECT, CONNECT].contains(&owner.outcome) {
                return Err(refusal(owner.code, &owner.message));
            }
            let url = if connection.uses_tls() { &owner.tls_url } else { &owner.url };
            let address =
                url.split_once("://").and_then(|(_, host)| Address::parse(host, service.port));
            let address = address.ok_or_else(|| {
                Error::protocol(format!(
                    "the broker of \"{topic}\" has no address that fits the setting tls"
                ))
            })?;
            let route = match owner.is_behind_proxy {
                true => Route { address: service.clone(), behind: Some(address) },
                false => Route { address, behind: None },
            };
            if owner.outcome == CONNECT {
                return Ok(route);
            }
            (redirected, is_authoritative) =
                (Some(Self::open(connection, route).await?), owner.is_authoritative);
        }
        Err(Error::unavailable(format!(
            "no broker owns \"{topic}\" after {REDIRECTS_MAX} redirects"
        )))
    }

    /// Sends a command with the next request id, and returns the answer. No consumer may have permits yet.
    pub(super) async fn ask(&mut self, command: impl FnOnce(u64) -> Command) -> Result<Command> {
        self.requests_count += 1;
        self.send(command(self.requests_count)).await?;
        self.answer().await
    }

    /// Waits for the next answer.
    pub(super) async fn answer(&mut self) -> Result<Command> {
        in_time(&self.route.address.clone(), async {
            loop {
                match poll_fn(|context| self.poll_receive(context)).await?.0 {
                    Command::Ping(_) => self.send(Command::Pong(Empty {})).await?,
                    Command::Failure(failure) => {
                        return Err(refusal(failure.code, &failure.message));
                    }
                    Command::PublishFailure(failure) => {
                        return Err(refusal(failure.code, &failure.message));
                    }
                    Command::CloseConsumer(_) | Command::CloseProducer(_) => {
                        return Err(Error::unavailable("a topic moves to another broker"));
                    }
                    answer => return Ok(answer),
                }
            }
        })
        .await
    }

    pub(super) async fn send(&mut self, command: Command) -> Result<()> {
        self.send_with(command, &[]).await
    }

    /// Sends a command that an entry follows.
    pub(super) async fn send_with(&mut self, command: Command, entry: &[u8]) -> Result<()> {
        let mut field = Vec::new();
        command.encode(&mut field);
        let (kind, _) = prost::encoding::decode_key(&mut &field[..]).map_err(Error::protocol)?;
        let envelope = Envelope { kind, command: Some(command) }.encode_to_vec();
        let mut frame = BytesMut::new();
        frame.put_u32(envelope.len() as u32);
        frame.put_slice(&envelope);
        frame.put_slice(entry);
        in_time(&self.route.address, async { Ok(self.frames.send(frame.freeze()).await?) }).await
    }

    /// Returns the next command of a known kind, and the bytes after it.
    pub(super) fn poll_receive(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Result<(Command, Bytes)>> {
        loop {
            let frame = ready!(self.frames.poll_next_unpin(context));
            let mut frame = frame.ok_or_else(|| closed(&self.route.address))??.freeze();
            self.pinged_at = None;
            if let Some(command) =
                take_sized::<Envelope>(&mut frame).ok_or_else(|| self.unexpected())?.command
            {
                return Poll::Ready(Ok((command, frame)));
            }
        }
    }

    pub(super) fn unexpected(&self) -> Error {
        Error::protocol(format!("{} does not answer as a broker of Pulsar", self.route.address))
    }
}

/// Takes a message of Protobuf that follows its length.
pub(super) fn take_sized<M: Message + Default>(bytes: &mut Bytes) -> Option<M> {
    let len = bytes.try_get_u32().ok()? as usize;
    M::decode((len <= bytes.len()).then(|| bytes.split_to(len))?).ok()
}

fn refusal(code: i32, message: &str) -> Error {
    let message = format!("Pulsar refuses: {message}");
    if DENIALS.contains(&code) { Error::denied(message) } else { Error::unavailable(message) }
}
