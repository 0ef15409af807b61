//! Reads MQTT with a lasting session and QoS 1. The broker repeats what was not acknowledged, so a
//! message arrives at least once. The position holds only the filters that the session has.

mod codec;
mod websocket;

use std::num::{NonZeroU16, NonZeroU32};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, SinkExt, StreamExt};
use model::time::MILLISECOND_NS;
use tokio::time::{Instant, timeout};
use tokio_util::codec::Framed;

use self::codec::{Codec, Incoming, Outgoing, Retained};
use crate::consumer::{
    IDLE_WAIT, LINGER, REQUEST_TIMEOUT, closed, first_answer, in_time, silent, too_large,
};
use crate::{
    Address, Batch, Connection, Consumer, Error, Headers, Message, MessageId, Result, Start,
    Stream, Topics,
};

/// A batch ends after this silence, because the broker may be waiting for acknowledgements.
const SILENCE: Duration = Duration::from_millis(5);
const PING_EVERY: Duration = Duration::from_secs(10);

pub(crate) struct MqttConsumer {
    link: Link,
    topics: Topics,
    /// The filters that the broker has confirmed.
    // FORMAT: docs/formats/sources.md, v1
    subscribed: Vec<String>,
    /// The filters whose retained messages were read before. MQTT 3.1.1 sends them at each subscription.
    repeating: Vec<String>,
    /// The report that the broker has forgotten the session.
    gap: Option<Message>,
    unacknowledged: Vec<NonZeroU16>,
    /// The last message, and the numbers of the filters that have brought it.
    last: Option<(Message, Vec<NonZeroU32>)>,
    pinged_at: Instant,
    is_answer_due: bool,
}

#[derive(Clone, Copy)]
enum Session {
    /// It ends with the connection.
    Clean,
    Lasting {
        connected_ns: i64,
    },
}

struct Link {
    address: Address,
    packets: Framed<Stream, Codec>,
    has_session: bool,
    /// Whether the broker can say which filter a message has matched.
    marks_copies: bool,
    ping_every: Duration,
}

/// Returns what the wildcards of a filter of MQTT stand for, if the topic matches it.
pub fn wildcard_values<'a>(filter: &str, topic: &'a str) -> Option<Vec<&'a str>> {
    let (mut values, mut rest) = (Vec::new(), Some(topic));
    for wanted in levels(filter) {
        if wanted == "#" {
            values.push(rest.unwrap_or_default());
            return Some(values);
        }
        let level;
        (level, rest) =
            rest?.split_once('/').map_or((rest?, None), |(level, rest)| (level, Some(rest)));
        match wanted {
            "+" => values.push(level),
            _ if wanted == level => {}
            _ => return None,
        }
    }
    rest.is_none().then_some(values)
}

/// Returns two different filters of MQTT that match one topic, if there are such.
pub fn overlapping_filters(filters: &[String]) -> Option<[&str; 2]> {
    let overlap = |[one, other]: &[&str; 2]| {
        let (mut one, mut other) = (levels(one), levels(other));
        loop {
            match (one.next(), other.next()) {
                (Some("#"), _) | (_, Some("#")) | (None, None) => return true,
                (Some(a), Some(b)) if a == b || a == "+" || b == "+" => {}
                _ => return false,
            }
        }
    };
    let pairs = filters.iter().enumerate().flat_map(|(at, one)| {
        filters[at + 1..].iter().map(move |other| [one.as_str(), other.as_str()])
    });
    pairs.filter(|[one, other]| one != other).find(overlap)
}

/// Returns the levels of a filter, without the group of a shared one.
fn levels(filter: &str) -> std::str::Split<'_, char> {
    let shared = filter.strip_prefix("$share/").and_then(|rest| rest.split_once('/'));
    shared.map_or(filter, |(_, filter)| filter).split('/')
}

/// Has the broker forget a source's session.
pub(crate) async fn end_session(connection: &Connection, topics: &Topics) -> Result<()> {
    let open = |address| Link::open(connection, address, topics, Session::Clean).boxed();
    first_answer(&connection.addresses, open).await?.send(vec![Outgoing::Disconnect]).await
}

/// Returns the `STATE` of a host of Sparkplug. Nodes pair its birth and its will by the time.
fn host_state(host: &str, is_online: bool, connected_ns: i64) -> Retained {
    let state =
        serde_json::json!({"online": is_online, "timestamp": connected_ns / MILLISECOND_NS});
    Retained { topic: format!("spBv1.0/STATE/{host}"), payload: state.to_string().into() }
}

impl Consumer for MqttConsumer {
    fn poll(&mut self, bytes_max: usize) -> BoxFuture<'_, Result<Batch>> {
        Box::pin(async move {
            let (mut batch, mut first_at) = (Batch::new(bytes_max), None::<Instant>);
            batch.messages.extend(self.gap.take());
            if !self.is_answer_due && self.pinged_at.elapsed() >= self.link.ping_every {
                self.link.send(vec![Outgoing::Ping]).await?;
                (self.pinged_at, self.is_answer_due) = (Instant::now(), true);
            }
            while !batch.is_full() && first_at.is_none_or(|at| at.elapsed() < LINGER) {
                let wait = if first_at.is_some() { SILENCE } else { IDLE_WAIT };
                let Ok(packet) = timeout(wait, self.link.receive()).await else { break };
                first_at.get_or_insert_with(Instant::now);
                self.is_answer_due = false;
                self.take(packet?, &mut batch)?;
            }
            if self.is_answer_due && self.pinged_at.elapsed() >= REQUEST_TIMEOUT {
                return Err(silent(&self.link.address));
            }
            Ok(Batch { position: serde_json::json!(self.subscribed).to_string(), ..batch })
        })
    }

    fn acknowledge<'a>(&'a mut self, _position: &'a str) -> BoxFuture<'a, Result<()>> {
        self.link.send(self.unacknowledged.drain(..).map(Outgoing::Acknowledge).collect()).boxed()
    }

    fn publish(&mut self, topic: String, payload: Bytes) -> BoxFuture<'_, Result<()>> {
        self.link.send(vec![Outgoing::Publish { topic, payload }]).boxed()
    }

    fn reads_ahead(&self) -> bool {
        false
    }
}

impl MqttConsumer {
    pub(crate) async fn open(
        connection: &Connection,
        topics: &Topics,
        mut subscribed: Vec<String>,
        now_ns: i64,
    ) -> Result<Self> {
        let session = Session::Lasting { connected_ns: now_ns };
        let open = |address| Link::open(connection, address, topics, session).boxed();
        let (mut link, mut gap) = (first_answer(&connection.addresses, open).await?, None);
        if !link.has_session && !subscribed.is_empty() {
            let fault = "the broker has lost the session: messages that it held for this source are missing";
            gap = Some(Message::faulty(
                &subscribed.join(", ").into(),
                MessageId::None,
                Bytes::new(),
                fault,
            ));
            subscribed.clear();
        }
        let unwanted: Vec<_> =
            subscribed.iter().filter(|it| !topics.names.contains(it)).cloned().collect();
        if !unwanted.is_empty() {
            link.send(vec![Outgoing::Unsubscribe(unwanted)]).await?;
        }
        // Always, because a session may have been made anew by a run that ended before it subscribed.
        link.subscribe(&topics.names).await?;
        if let Some(host) = &topics.primary_host {
            link.send(vec![Outgoing::Retain(host_state(host, true, now_ns))]).await?;
        }
        let repeating = if topics.is_mqtt_3 { subscribed.clone() } else { Vec::new() };
        Ok(Self {
            link,
            topics: topics.clone(),
            subscribed,
            repeating,
            gap,
            unacknowledged: Vec::new(),
            last: None,
            pinged_at: Instant::now(),
            is_answer_due: true,
        })
    }

    fn skips_retained(&self, topic: &str) -> bool {
        self.topics.start == Start::Latest
            || self.repeating.iter().any(|filter| wildcard_values(filter, topic).is_some())
    }

    /// Returns whether a message is the last one again, for other filters. No filter's copies are
    /// dropped outright, because some brokers send a single copy, and name only one filter.
    fn is_copy(&mut self, message: &Message, filters: Vec<NonZeroU32>) -> bool {
        if let Some((last, seen)) = &mut self.last
            && filters.first().is_some_and(|filter| !seen.contains(filter))
            && (&last.topic, &last.payload) == (&message.topic, &message.payload)
        {
            seen.extend(filters);
            return true;
        }
        self.last = (!filters.is_empty()).then(|| (message.clone(), filters));
        false
    }

    fn take(&mut self, packet: Incoming, batch: &mut Batch) -> Result<()> {
        match packet {
            Incoming::Publish { publish, is_cut } => {
                self.unacknowledged.extend(publish.packet_id);
                // A duplicate was sent before and never acknowledged.
                if !(publish.retain && !publish.dup && self.skips_retained(&publish.topic)) {
                    batch.bytes += publish.topic.len();
                    let properties = publish.properties.unwrap_or_default();
                    let pairs = properties
                        .user_properties
                        .into_iter()
                        .map(|(name, value)| (name.into_bytes(), value.into_bytes()));
                    let message = Message {
                        headers: Headers::of(pairs.collect()),
                        fault: is_cut.then(too_large),
                        ..Message::new((*publish.topic).into(), publish.payload)
                    };
                    if !self.is_copy(&message, properties.subscription_ids) {
                        batch.push(message);
                    }
                }
            }
            Incoming::Subscribed { first_refused: Some(index) } => {
                let filter = self.topics.names.get(index).map_or("", String::as_str);
                return Err(Error::denied(format!(
                    "the broker does not grant QoS 1 for \"{filter}\""
                )));
            }
            Incoming::Subscribed { first_refused: None } => {
                self.subscribed.clone_from(&self.topics.names)
            }
            Incoming::Connected { .. } | Incoming::Other => {}
        }
        Ok(())
    }
}

impl Link {
    async fn open(
        connection: &Connection,
        address: &Address,
        topics: &Topics,
        session: Session,
    ) -> Result<Self> {
        let keys = connection.credentials().await?;
        let mut socket = connection.open(address).await?;
        if let Some(path) = connection.websocket_path() {
            socket = in_time(address, websocket::upgrade(socket, address, path).boxed()).await?;
        }
        let packets = Framed::new(socket, Codec::new(topics));
        let mut link = Self {
            address: address.clone(),
            packets,
            has_session: false,
            marks_copies: false,
            ping_every: PING_EVERY,
        };
        let will = match (session, &topics.primary_host) {
            (Session::Lasting { connected_ns }, Some(host)) => {
                Some(host_state(host, false, connected_ns))
            }
            _ => None,
        };
        link.send(vec![Outgoing::Connect {
            client_id: topics.client_id.clone(),
            keys: Box::new(keys),
            is_lasting: matches!(session, Session::Lasting { .. }),
            will,
        }])
        .await?;
        let Incoming::Connected { has_session, keep_alive, marks_copies } =
            in_time(address, link.receive()).await?
        else {
            return Err(Error::protocol(format!("{address} does not answer as a broker of MQTT")));
        };
        Ok(Self {
            has_session,
            marks_copies,
            ping_every: keep_alive.map_or(PING_EVERY, |limit| PING_EVERY.min(limit / 2)),
            ..link
        })
    }

    async fn subscribe(&mut self, filters: &[String]) -> Result<()> {
        let is_marked = self.marks_copies
            && filters.len() < u16::MAX.into()
            && overlapping_filters(filters).is_some();
        let groups = filters.chunks(if is_marked { 1 } else { usize::MAX });
        let numbers = (1..u16::MAX).filter_map(NonZeroU16::new);
        let packets = groups
            .zip(numbers)
            .map(|(group, number)| Outgoing::Subscribe {
                filters: group.to_vec(),
                number,
                is_marked,
            })
            .collect();
        self.send(packets).await
    }

    async fn send(&mut self, all: Vec<Outgoing>) -> Result<()> {
        in_time(&self.address, async {
            for packet in all {
                self.packets.feed(packet).await?;
            }
            self.packets.flush().await
        })
        .await
    }

    async fn receive(&mut self) -> Result<Incoming> {
        self.packets.next().await.ok_or_else(|| closed(&self.address))?
    }
}
