//! Turns the payloads of messages into documents of JSON, whatever their encoding is.
//!
//! Bytes become `\x…`, and floats that are not finite become strings, as SQL reads both.
//! Invariant: an error of class 22 is the fault of one message, and leaves the decoder usable.

mod avro;
mod packed;
mod protobuf;
mod senml;
mod sparkplug;

use std::fmt::Display;
use std::sync::Arc;

use arrow::temporal_conversions::timestamp_us_to_datetime;
use bytes::Bytes;
use model::sqlstate;
use serde_json::Value;

use self::avro::Avro;
use self::protobuf::Protobuf;
use self::sparkplug::Sparkplug;
use crate::compression::Codec;
use crate::consumer::MESSAGE_BYTES_MAX;
use crate::{Connection, Error, Message, Result};

/// How deeply the values of a binary message may be nested.
const DEPTH_MAX: usize = 64;
/// The most bytes of a message that a library reads into a tree, which is many times larger.
const TREE_BYTES_MAX: usize = 1 << 20;
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

/// How payloads are written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// They are passed on as they are.
    Plain,
    Cbor,
    MessagePack,
    Senml,
    Sparkplug(SparkplugOptions),
    /// The descriptor is a `FileDescriptorSet` in Base64.
    Protobuf {
        descriptor: String,
        message_type: String,
    },
    /// Without a schema, each message names one of a registry.
    Avro {
        schema: Option<String>,
    },
}

/// How Sparkplug is read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SparkplugOptions {
    pub asks_for_rebirths: bool,
    /// Whether documents have `is_historical` and `is_transient`.
    pub gives_flags: bool,
}

/// Reads the messages of one source, in their order.
pub struct Decoder {
    reader: Reader,
    unpacks_gzip: bool,
}

/// What the messages of Sparkplug ask of their reader, besides storing their rows.
#[derive(Default)]
pub struct Effects {
    /// The births that have changed, by their topics; `None` after a death. They are committed
    /// with the rows, and given to [`Decoder::recall`] in the next run.
    pub births: std::collections::BTreeMap<String, Option<Bytes>>,
    /// The topics and payloads to publish.
    pub commands: Vec<(String, Bytes)>,
}

/// What a decoder of Sparkplug must know of its source.
#[derive(Clone, Copy, Debug, Default)]
pub struct SourceContext {
    /// The table refuses rows from before this time.
    pub oldest_ns: Option<i64>,
    /// The memory of queries, which the room for births follows.
    pub memory_bytes: usize,
    /// Whether an earlier run may have stored deaths.
    pub is_resumed: bool,
}

enum Reader {
    Plain,
    Stateless(fn(&[u8], i64) -> Result<Documents>),
    Sparkplug(Box<Sparkplug>),
    Protobuf(Protobuf),
    Avro(Avro),
}

/// Documents of JSON, one on each line.
#[derive(Default)]
struct Documents(String);

impl Decoder {
    /// Checks a schema or a descriptor. Opens no socket.
    pub fn new(
        encoding: &Encoding,
        registry: Option<Arc<Connection>>,
        unpacks_gzip: bool,
    ) -> Result<Self> {
        let reader = match encoding {
            Encoding::Plain => Reader::Plain,
            Encoding::Cbor => Reader::Stateless(|bytes, _| packed::cbor(bytes)),
            Encoding::MessagePack => Reader::Stateless(|bytes, _| packed::message_pack(bytes)),
            Encoding::Senml => Reader::Stateless(senml::resolve),
            Encoding::Sparkplug(options) => Reader::Sparkplug(Box::new(Sparkplug::new(*options))),
            Encoding::Protobuf { descriptor, message_type } => {
                Reader::Protobuf(Protobuf::new(descriptor, message_type)?)
            }
            Encoding::Avro { schema } => Reader::Avro(Avro::new(schema.as_deref(), registry)?),
        };
        Ok(Self { reader, unpacks_gzip })
    }

    /// Returns the documents of a message, one on each line. An empty message has none.
    pub async fn decode(&mut self, message: &Message, now_ns: i64) -> Result<Bytes> {
        if let Some(fault) = &message.fault {
            return Err(Error::new(sqlstate::DATA_EXCEPTION, fault));
        }
        let is_packed = self.unpacks_gzip && message.payload.starts_with(&GZIP_MAGIC);
        let codec = if is_packed { Codec::Gzip } else { Codec::None };
        let bytes = codec.unpack(&message.payload).map_err(malformed)?;
        check_size(bytes.len(), MESSAGE_BYTES_MAX)?;
        let documents = match &mut self.reader {
            Reader::Plain => return Ok(bytes),
            _ if bytes.is_empty() => return Ok(bytes),
            Reader::Stateless(read) => read(&bytes, message.time_ns.unwrap_or(now_ns)),
            Reader::Sparkplug(nodes) => {
                nodes.read(&message.topic, bytes, message.time_ns.unwrap_or(now_ns))
            }
            Reader::Protobuf(reader) => reader.read(&bytes),
            Reader::Avro(reader) => Box::pin(reader.read(&bytes)).await,
        };
        Ok(documents?.0.into())
    }

    /// Sets the context of the next messages.
    pub fn set_context(&mut self, context: SourceContext) {
        if let Reader::Sparkplug(nodes) = &mut self.reader {
            nodes.context = context;
        }
    }

    /// Returns whether a document may be stored although another of its message is rejected.
    pub fn has_independent_documents(&self) -> bool {
        matches!(self.reader, Reader::Sparkplug(_))
    }

    /// Returns why a part of the last message was left out, if any was.
    pub fn take_partial_fault(&mut self) -> Option<Error> {
        match &mut self.reader {
            Reader::Sparkplug(nodes) => nodes.partial_fault.take(),
            _ => None,
        }
    }

    /// Takes in a birth that an earlier run has stored.
    pub fn recall(&mut self, topic: &str, birth: &[u8]) -> Result<()> {
        match &mut self.reader {
            Reader::Sparkplug(nodes) => nodes.recall(topic, birth),
            _ => Ok(()),
        }
    }

    /// Returns the effects of the messages since the last call.
    pub fn take_effects(&mut self) -> Effects {
        match &mut self.reader {
            Reader::Sparkplug(nodes) => std::mem::take(&mut nodes.effects),
            _ => Effects::default(),
        }
    }
}

impl Documents {
    fn push(&mut self, document: &dyn Display) -> Result<()> {
        self.0.extend((!self.0.is_empty()).then_some('\n'));
        self.0 += &document.to_string();
        check_size(self.0.len(), MESSAGE_BYTES_MAX)
    }
}

/// Writes bytes as SQL reads a `bytea`.
pub fn bytea_text(bytes: &[u8]) -> String {
    let digits = bytes
        .iter()
        .flat_map(|byte| [byte >> 4, byte & 15])
        .filter_map(|digit| char::from_digit(digit.into(), 16));
    r"\x".chars().chain(digits).collect()
}

pub(crate) fn malformed(reason: impl Display) -> Error {
    Error::new(
        sqlstate::INVALID_BINARY_REPRESENTATION,
        format!("the message cannot be decoded: {reason}"),
    )
}

fn check_size(bytes: usize, bytes_max: usize) -> Result<()> {
    if bytes > bytes_max {
        return Err(malformed(format!("it takes more than {} MiB", bytes_max >> 20)));
    }
    Ok(())
}

fn double(value: f64) -> Value {
    match value {
        f64::INFINITY => "Infinity".into(),
        f64::NEG_INFINITY => "-Infinity".into(),
        _ if value.is_nan() => "NaN".into(),
        _ => value.into(),
    }
}

/// Keeps the shortest digits, so that 0.1 does not become 0.10000000149.
fn float(value: f32) -> Value {
    double(value.to_string().parse().unwrap_or(value.into()))
}

fn timestamp(us: i64) -> Result<Value> {
    let time = timestamp_us_to_datetime(us).ok_or_else(|| malformed("a time is out of range"))?;
    Ok(format!("{time:?}Z").into())
}
