//! Writes record batches (version 2) to the leaders of a topic. A key goes where Java's client sends it.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes};
use futures::FutureExt;
use futures::future::try_join_all;
use kafka_protocol::ResponseError;
use tokio::time::Instant;

use super::Partition;
use super::broker::{Broker, refusal};
use crate::consumer::first_answer;
use crate::producer::batches;
use crate::{Address, Connection, Error, KeyedMessage, Result};

const CLIENT_ID: &str = "cnosdb";
const PLAIN: i16 = 0;
const SNAPPY: i16 = 2;
/// How a broker refuses a codec. The second is the answer of Azure Event Hubs.
const CODEC_REFUSALS: [ResponseError; 2] =
    [ResponseError::UnsupportedCompressionType, ResponseError::UnsupportedForMessageFormat];
const SIZE_REFUSALS: [ResponseError; 2] =
    [ResponseError::MessageTooLarge, ResponseError::RecordListTooLarge];
/// How long the number of partitions is trusted.
const METADATA_AGE_MAX: Duration = Duration::from_secs(1);
const VERSION: u8 = 2;
/// The leader's epoch, the version and the checksum.
const UNCHECKED_BYTES: usize = 9;

pub(crate) struct KafkaProducer {
    topic: Arc<str>,
    /// By the index of the partition.
    leaders: Vec<Address>,
    brokers: BTreeMap<Address, Leader>,
    checked_at: Instant,
}

/// A broker, with the codec and the size of batches that it takes.
struct Leader {
    broker: Broker,
    codec: i16,
    batch_bytes_max: usize,
}

impl KafkaProducer {
    pub(crate) async fn open(connection: &Connection, topic: &str) -> Result<Self> {
        let metadata = first_answer(&connection.addresses, |address| {
            async move {
                Broker::open(connection, address, CLIENT_ID)
                    .await?
                    .metadata(&[topic.to_owned()])
                    .await
            }
            .boxed()
        })
        .await?;
        let subject = format!("topic \"{topic}\"");
        let leaderless = || Error::unavailable(format!("a partition of {subject} has no leader"));
        let found = metadata.topics.first().ok_or_else(leaderless)?;
        refusal(found.error_code, &subject).map_or(Ok(()), Err)?;
        let (mut leaders, mut brokers) = (Vec::new(), BTreeMap::new());
        for index in 0..found.partitions.len().max(1) as i32 {
            let partition = found
                .partitions
                .iter()
                .find(|one| one.partition_index == index)
                .ok_or_else(leaderless)?;
            let leader = metadata
                .brokers
                .iter()
                .find(|one| one.node_id == partition.leader_id)
                .ok_or_else(leaderless)?;
            let address = Address { host: leader.host.to_string(), port: leader.port as u16 };
            if let Entry::Vacant(entry) = brokers.entry(address.clone()) {
                let broker = Broker::open(connection, &address, CLIENT_ID).await?;
                entry.insert(Leader { broker, codec: SNAPPY, batch_bytes_max: usize::MAX });
            }
            leaders.push(address);
        }
        Ok(Self { topic: topic.into(), leaders, brokers, checked_at: Instant::now() })
    }

    /// Returns whether the logins still hold, and the topic has as many partitions as before.
    pub(crate) async fn is_current(&mut self) -> bool {
        if self.brokers.values().any(|leader| leader.broker.has_expired()) {
            return false;
        }
        if self.checked_at.elapsed() < METADATA_AGE_MAX {
            return true;
        }
        self.checked_at = Instant::now();
        let Some(leader) = self.brokers.values_mut().next() else { return false };
        leader.broker.metadata(&[self.topic.to_string()]).await.is_ok_and(|metadata| {
            metadata
                .topics
                .first()
                .is_some_and(|topic| topic.partitions.len() == self.leaders.len())
        })
    }

    pub(crate) async fn send(
        &mut self,
        messages: &[KeyedMessage],
        now_ms: i64,
    ) -> Result<Vec<Bytes>> {
        let (topic, leaders) = (&self.topic, &self.leaders);
        let (batches, mut sending) = (&batches(messages, leaders.len(), murmur2), Vec::new());
        for (address, leader) in &mut self.brokers {
            sending.push(async move {
                let mut too_large = Vec::new();
                for (index, batch) in batches {
                    if leaders[*index] == *address {
                        let partition =
                            Partition { topic: Arc::clone(topic), index: *index as i32 };
                        too_large.extend(leader.send(&partition, batch, now_ms).await?);
                    }
                }
                Ok::<_, Error>(too_large)
            });
        }
        Ok(try_join_all(sending).await?.concat())
    }
}

impl Leader {
    /// Sends messages in order, and halves its batches until the topic takes them. Returns the
    /// messages that are too large by themselves.
    async fn send(
        &mut self,
        partition: &Partition,
        mut messages: &[&KeyedMessage],
        now_ms: i64,
    ) -> Result<Vec<Bytes>> {
        let mut too_large = Vec::new();
        while let Some(first) = messages.first() {
            let (mut count, mut bytes) = (1, first.size_bytes());
            while let Some(next) = messages.get(count)
                && bytes + next.size_bytes() <= self.batch_bytes_max
            {
                (count, bytes) = (count + 1, bytes + next.size_bytes());
            }
            let batch = record_batch(&messages[..count], self.codec, now_ms)?;
            let code = self.broker.produce(partition, batch).await?;
            match ResponseError::try_from_code(code) {
                Some(error) if CODEC_REFUSALS.contains(&error) && self.codec != PLAIN => {
                    self.codec = PLAIN;
                    continue;
                }
                Some(error) if SIZE_REFUSALS.contains(&error) && count > 1 => {
                    self.batch_bytes_max = bytes / 2;
                    continue;
                }
                Some(error) if SIZE_REFUSALS.contains(&error) => {
                    too_large.push(first.value.clone())
                }
                _ => refusal(code, partition).map_or(Ok(()), Err)?,
            }
            messages = &messages[count..];
        }
        Ok(too_large)
    }
}

fn record_batch(messages: &[&KeyedMessage], codec: i16, now_ms: i64) -> Result<Bytes> {
    let (mut records, mut record) = (Vec::new(), Vec::new());
    for (offset, message) in messages.iter().enumerate() {
        record.clear();
        // No attributes, and the time of the batch.
        record.extend([0, 0]);
        put_varint(offset, &mut record);
        put_bytes(message.key.as_bytes(), &mut record);
        put_bytes(&message.value, &mut record);
        // No headers.
        record.push(0);
        put_bytes(&record, &mut records);
    }
    let (mut checked, count) = (Vec::new(), messages.len() as i32);
    checked.put_i16(codec);
    checked.put_i32(count - 1);
    checked.put_i64(now_ms);
    checked.put_i64(now_ms);
    // No producer id, epoch or sequence.
    checked.put_i64(-1);
    checked.put_i16(-1);
    checked.put_i32(-1);
    checked.put_i32(count);
    if codec == SNAPPY {
        records = snap::raw::Encoder::new().compress_vec(&records).map_err(Error::invalid)?;
    }
    checked.extend(records);
    let mut batch = Vec::new();
    batch.put_i64(0);
    batch.put_u32((UNCHECKED_BYTES + checked.len()) as u32);
    batch.put_i32(-1);
    batch.put_u8(VERSION);
    batch.put_u32(crc32c::crc32c(&checked));
    batch.extend(checked);
    Ok(batch.into())
}

fn put_varint(number: usize, out: &mut Vec<u8>) {
    prost::encoding::encode_varint((number as u64) << 1, out);
}

fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    put_varint(bytes.len(), out);
    out.extend_from_slice(bytes);
}

/// Computes Austin Appleby's MurmurHash2 with Kafka's seed.
fn murmur2(key: &str) -> u32 {
    const SEED: u32 = 0x9747_b28c;
    let scramble = |value: u32| value.wrapping_mul(0x5bd1_e995);
    let (words, rest) = key.as_bytes().as_chunks::<4>();
    let mut hash = words.iter().fold(SEED ^ key.len() as u32, |hash, word| {
        let word = scramble(u32::from_le_bytes(*word));
        scramble(hash) ^ scramble(word ^ (word >> 24))
    });
    if !rest.is_empty() {
        hash =
            scramble(hash ^ rest.iter().rev().fold(0, |word, byte| (word << 8) | u32::from(*byte)));
    }
    hash = scramble(hash ^ (hash >> 13));
    hash ^ (hash >> 15)
}
