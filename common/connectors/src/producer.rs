//! Sends messages to a topic of Kafka or Pulsar, at least once, and in order for each key.
//! After an error the caller opens a new producer, and sends the same messages again.

use bytes::Bytes;
use tokio::time::Instant;

use crate::consumer::DISCOVER_EVERY;
use crate::kafka::producer::KafkaProducer;
use crate::pulsar::producer::PulsarProducer;
use crate::{Connection, Error, Result, System};

/// A batch of several messages stays below this size. Brokers take about twice as much by default.
const BATCH_BYTES_MAX: usize = 512 << 10;
/// About what a message takes besides its key and its value.
const OVERHEAD_BYTES: usize = 32;

/// A message whose key chooses its partition.
pub struct KeyedMessage {
    pub key: String,
    pub value: Bytes,
    /// Whether each partition gets it, because it concerns other keys too.
    pub is_for_all: bool,
}

/// An open way to the partitions of a topic.
pub struct Producer(Protocol);

enum Protocol {
    Kafka(KafkaProducer),
    Pulsar { producer: PulsarProducer, opened_at: Instant },
}

impl KeyedMessage {
    pub(crate) fn size_bytes(&self) -> usize {
        self.key.len() + self.value.len() + OVERHEAD_BYTES
    }
}

impl Producer {
    /// Connects to the brokers of a topic.
    pub async fn open(connection: &Connection, topic: &str) -> Result<Self> {
        Ok(Self(match connection.system {
            System::Kafka => {
                Protocol::Kafka(Box::pin(KafkaProducer::open(connection, topic)).await?)
            }
            System::Pulsar => {
                let producer = Box::pin(PulsarProducer::open(connection, topic)).await?;
                Protocol::Pulsar { producer, opened_at: Instant::now() }
            }
            _ => return Err(Error::invalid("messages are sent only to Kafka and Pulsar")),
        }))
    }

    /// Returns false if the topic may have other partitions now. The caller then opens a new producer.
    pub async fn is_current(&mut self) -> bool {
        match &mut self.0 {
            Protocol::Kafka(producer) => producer.is_current().await,
            Protocol::Pulsar { opened_at, .. } => opened_at.elapsed() < DISCOVER_EVERY,
        }
    }

    /// Waits until the brokers have stored the messages. Returns those that are too large for the topic.
    pub async fn send(&mut self, messages: &[KeyedMessage], now_ms: i64) -> Result<Vec<Bytes>> {
        match &mut self.0 {
            Protocol::Kafka(producer) => producer.send(messages, now_ms).await,
            Protocol::Pulsar { producer, .. } => {
                producer.send(messages, now_ms).await.map(|()| Vec::new())
            }
        }
    }
}

/// Splits messages into batches, each after the index of its partition. Those of a partition are in order.
pub(crate) fn batches(
    messages: &[KeyedMessage],
    partitions_count: usize,
    hash: fn(&str) -> u32,
) -> Vec<(usize, Vec<&KeyedMessage>)> {
    let (mut full, mut open) = (Vec::new(), vec![(0, Vec::new()); partitions_count]);
    for message in messages {
        let index = (hash(&message.key) & (u32::MAX >> 1)) as usize % partitions_count;
        for index in if message.is_for_all { 0..partitions_count } else { index..index + 1 } {
            let ((bytes, batch), more) = (&mut open[index], message.size_bytes());
            if *bytes + more > BATCH_BYTES_MAX {
                full.push((index, std::mem::take(batch)));
                *bytes = 0;
            }
            *bytes += more;
            batch.push(message);
        }
    }
    full.extend(open.into_iter().map(|(_, batch)| batch).enumerate());
    full.retain(|(_, batch)| !batch.is_empty());
    full
}
