//! Reads any broker in batches of bounded size. The caller stores a batch together with its position,
//! and only then acknowledges it. After an error it opens a new consumer at the stored position.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use serde::de::DeserializeOwned;

use crate::kafka::KafkaConsumer;
use crate::kafka::group::Group;
use crate::mqtt::MqttConsumer;
use crate::payloads::{bytea_text, malformed};
use crate::pulsar::PulsarConsumer;
use crate::{Address, Connection, Error, Result, System};

/// A larger message is rejected.
pub(crate) const MESSAGE_BYTES_MAX: usize = 16 << 20;
/// How long the first message of a batch waits for others.
pub(crate) const LINGER: Duration = Duration::from_millis(200);
/// An empty batch is returned after this long.
pub(crate) const IDLE_WAIT: Duration = Duration::from_secs(1);
/// How long a broker may take to answer.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// How often a consumer looks for new partitions.
pub(crate) const DISCOVER_EVERY: Duration = Duration::from_secs(30);

/// What to read.
#[derive(Clone, Debug)]
pub struct Topics {
    /// Their names; for MQTT, filters.
    pub names: Vec<String>,
    /// Kafka's and MQTT's client id, and Pulsar's subscription.
    pub client_id: String,
    /// Kafka's topics whose whole names match are read instead of `names`.
    pub pattern: Option<regex::Regex>,
    pub start: Start,
    /// Whether Kafka is read on if an offset is gone.
    pub skips_gaps: bool,
    /// Whether the stored offsets go to the consumer group of Kafka that `client_id` names.
    pub reports_offsets: bool,
    /// The id under which it tells the nodes of Sparkplug whether it is online.
    pub primary_host: Option<String>,
    /// Whether MQTT 3.1.1 is spoken instead of 5.
    pub is_mqtt_3: bool,
}

/// Where a topic without a position starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Start {
    Earliest,
    /// With the messages that are yet to come.
    Latest,
    Time {
        ms: i64,
    },
    /// By Kafka's partition. The others are read whole.
    Offsets(BTreeMap<i32, i64>),
}

/// Kafka's headers, Pulsar's properties, or the user properties of MQTT 5.
#[derive(Clone, Debug)]
pub enum Headers {
    /// As the record has them, because most sources never ask.
    Kafka(Bytes),
    Pairs(Vec<(Bytes, Bytes)>),
}

/// Where a message stands in its topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MessageId {
    Kafka { partition: i32, offset: i64 },
    Pulsar { ledger: u64, entry: u64, index: u32 },
    None,
}

/// A message, or a report of messages that cannot be had.
#[derive(Clone, Debug)]
pub struct Message {
    pub topic: Arc<str>,
    pub id: MessageId,
    /// The time that the producer or the broker gave it.
    pub time_ns: Option<i64>,
    pub payload: Bytes,
    /// Empty if there is none.
    pub key: Bytes,
    pub headers: Option<Box<Headers>>,
    /// Why it must be rejected unread.
    pub fault: Option<Box<str>>,
}

/// Messages that are committed together.
#[derive(Debug, Default)]
pub struct Batch {
    pub messages: Vec<Message>,
    /// The memory that they take.
    pub bytes: usize,
    /// The memory that the consumer keeps for later batches: decompressed messages, and chunks.
    pub held_bytes: usize,
    /// The position after them. It can move without any message.
    pub position: String,
    /// How much waits at the broker, if it says so.
    pub lag: Option<u64>,
    /// Why some partitions cannot be read, while the others go on.
    pub trouble: Option<Error>,
    pub(crate) bytes_max: usize,
}

/// An open reading of a broker.
pub trait Consumer: Send {
    /// Returns the next messages, or none after about a second. The batch ends once it takes `bytes_max`.
    fn poll(&mut self, bytes_max: usize) -> BoxFuture<'_, Result<Batch>>;
    /// Tells the broker that the batch with this position is stored. It is the last one that was
    /// polled, unless the consumer reads ahead.
    fn acknowledge<'a>(&'a mut self, position: &'a str) -> BoxFuture<'a, Result<()>>;
    /// Publishes a message to MQTT, at most once.
    fn publish(&mut self, _topic: String, _payload: Bytes) -> BoxFuture<'_, Result<()>> {
        async { Err(Error::invalid("a source publishes only to MQTT")) }.boxed()
    }
    /// Returns whether the next batch may be polled before the last one is stored.
    fn reads_ahead(&self) -> bool;
}

impl Topics {
    /// Compiles a pattern of topics.
    pub fn pattern(text: &str) -> Result<regex::Regex> {
        regex::Regex::new(text)
            .and_then(|_| regex::Regex::new(&format!("^(?:{text})$")))
            .map_err(|error| Error::invalid(format!("topic_pattern: {error}")))
    }

    /// Starts to read after a position, which is empty at first.
    pub fn open<'a>(
        &'a self,
        connection: &'a Arc<Connection>,
        position: &'a str,
        now_ns: i64,
    ) -> BoxFuture<'a, Result<Box<dyn Consumer>>> {
        Box::pin(async move {
            let consumer: Box<dyn Consumer> = match connection.system {
                System::Kafka => Box::new(KafkaConsumer::new(connection, self, decode(position)?)),
                System::Pulsar => {
                    Box::new(PulsarConsumer::new(connection, self, decode(position)?))
                }
                System::Mqtt => {
                    Box::new(MqttConsumer::open(connection, self, decode(position)?, now_ns).await?)
                }
                System::Postgres | System::Mysql | System::Cnosdb | System::Http => {
                    return Err(Error::invalid("a database has no topics"));
                }
            };
            Ok(consumer)
        })
    }

    /// Ends the subscription, session or group that the broker keeps for it.
    pub fn release<'a>(&'a self, connection: &'a Arc<Connection>) -> BoxFuture<'a, Result<()>> {
        match connection.system {
            System::Pulsar => {
                PulsarConsumer::new(connection, self, Default::default()).unsubscribe().boxed()
            }
            System::Mqtt => crate::mqtt::end_session(connection, self).boxed(),
            System::Kafka if self.reports_offsets => {
                Group::new(&self.client_id).delete(connection).boxed()
            }
            System::Kafka | System::Postgres | System::Mysql | System::Cnosdb | System::Http => {
                async { Ok(()) }.boxed()
            }
        }
    }
}

impl Headers {
    pub(crate) fn of(pairs: Vec<(Bytes, Bytes)>) -> Option<Box<Self>> {
        (!pairs.is_empty()).then(|| Box::new(Self::Pairs(pairs)))
    }

    /// Returns an object of JSON. Of equal names the last counts; a binary value is `\x…`.
    pub fn to_json(&self) -> Result<String> {
        let pairs = match self {
            Self::Kafka(bytes) => &crate::kafka::records::headers(bytes).map_err(malformed)?,
            Self::Pairs(pairs) => pairs,
        };
        let text = |bytes: &[u8]| match str::from_utf8(bytes) {
            Ok(text) if !text.contains('\0') => text.to_owned(),
            _ => bytea_text(bytes),
        };
        let members = pairs.iter().map(|(name, value)| (text(name), text(value)));
        Ok(members.collect::<serde_json::Value>().to_string())
    }
}

impl Message {
    /// Returns a message that has nothing but its topic and its payload.
    pub fn new(topic: Arc<str>, payload: Bytes) -> Self {
        Self {
            topic,
            id: MessageId::None,
            time_ns: None,
            payload,
            key: Bytes::new(),
            headers: None,
            fault: None,
        }
    }

    pub(crate) fn faulty(
        topic: &Arc<str>,
        id: MessageId,
        payload: Bytes,
        fault: impl ToString,
    ) -> Self {
        Self { id, fault: Some(fault.to_string().into()), ..Self::new(Arc::clone(topic), payload) }
    }
}

impl Batch {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { bytes_max, ..Self::default() }
    }

    pub(crate) fn push(&mut self, mut message: Message) {
        if message.payload.len() > MESSAGE_BYTES_MAX {
            message.fault.get_or_insert_with(too_large);
        }
        self.bytes += size_of::<Message>() + message.payload.len();
        if let Some(Headers::Pairs(pairs)) = message.headers.as_deref() {
            self.bytes +=
                pairs.iter().map(|it| size_of_val(it) + it.0.len() + it.1.len()).sum::<usize>();
        }
        self.messages.push(message);
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes >= self.bytes_max
    }
}

impl fmt::Display for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kafka { partition, offset } => write!(f, "{partition}:{offset}"),
            Self::Pulsar { ledger, entry, index } => write!(f, "{ledger}:{entry}:{index}"),
            Self::None => Ok(()),
        }
    }
}

pub(crate) fn too_large() -> Box<str> {
    format!("the message has more than {} MiB", MESSAGE_BYTES_MAX >> 20).into()
}

/// Converts a broker's milliseconds, which are not positive if there is no time.
pub(crate) fn time_of(ms: i64) -> Option<i64> {
    ms.checked_mul(model::time::MILLISECOND_NS).filter(|ns| *ns > 0)
}

pub(crate) fn silent(address: &Address) -> Error {
    Error::unavailable(format!("{address} has not answered for {} s", REQUEST_TIMEOUT.as_secs()))
}

pub(crate) fn closed(address: &Address) -> Error {
    Error::unavailable(format!("{address} has closed the connection"))
}

/// Bounds an exchange with a broker.
pub(crate) async fn in_time<T>(
    address: &Address,
    exchange: impl Future<Output = Result<T>>,
) -> Result<T> {
    tokio::time::timeout(REQUEST_TIMEOUT, exchange).await.map_err(|_| silent(address))?
}

/// Tries addresses in turn. Returns the first success, or else the first error.
pub(crate) async fn first_answer<'a, T>(
    addresses: &'a [Address],
    ask: impl Fn(&'a Address) -> BoxFuture<'a, Result<T>>,
) -> Result<T> {
    let mut first_error = None;
    for address in addresses {
        match ask(address).await {
            Ok(answer) => return Ok(answer),
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    Err(first_error.expect("a connection has an address"))
}

pub(crate) fn decode<T: DeserializeOwned + Default>(position: &str) -> Result<T> {
    if position.is_empty() {
        return Ok(T::default());
    }
    serde_json::from_str(position).map_err(|error| {
        Error::invalid(format!("the stored position is not one of this broker: {error}"))
    })
}
