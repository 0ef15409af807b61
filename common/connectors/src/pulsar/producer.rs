//! Writes to the partitions of a topic of Pulsar. A key goes where Java's client sends it.
//! An entry holds the messages of one key, because `Key_Shared` subscriptions route whole entries.

use bytes::BufMut;
use prost::Message;

use super::full_name;
use super::link::Link;
use super::wire::{Command, NewBatchedHeader, NewEntryHeader, Produce, Publish};
use crate::producer::batches;
use crate::{Connection, KeyedMessage, Result};

const CHECKSUM_MAGIC: u16 = 0x0e01;
/// The most entries that wait for their receipts.
const PENDING_MAX: usize = 500;

pub(crate) struct PulsarProducer {
    links: Vec<Link>,
    /// The index of each is its producer id.
    partitions: Vec<Partition>,
    sequence: u64,
}

struct Partition {
    link: usize,
    /// What the broker calls the producer.
    producer: String,
}

impl PulsarProducer {
    pub(crate) async fn open(connection: &Connection, topic: &str) -> Result<Self> {
        let mut service = Link::to_service(connection).await?;
        let (mut links, mut partitions) = (Vec::<Link>::new(), Vec::new());
        for (producer, topic) in (0..).zip(service.partitions(&full_name(topic)).await?) {
            let route = service.find_owner(connection, &topic).await?;
            let link = links.iter().position(|link| link.route == route).unwrap_or(links.len());
            if link == links.len() {
                links.push(Link::open(connection, route).await?);
            }
            match links[link]
                .ask(|request| Command::Produce(Produce { topic, producer, request }))
                .await?
            {
                Command::Producing(answer) => {
                    partitions.push(Partition { link, producer: answer.name })
                }
                _ => return Err(links[link].unexpected()),
            }
        }
        Ok(Self { links, partitions, sequence: 0 })
    }

    pub(crate) async fn send(&mut self, messages: &[KeyedMessage], now_ms: i64) -> Result<()> {
        for (index, mut batch) in batches(messages, self.partitions.len(), java_hash) {
            batch
                .split_mut(|message| message.is_for_all)
                .for_each(|run| run.sort_by(|a, b| a.key.cmp(&b.key)));
            let entries: Vec<_> = batch.chunk_by(|a, b| a.key == b.key).collect();
            for pending in entries.chunks(PENDING_MAX) {
                self.publish(index, pending, now_ms).await?;
            }
        }
        Ok(())
    }

    async fn publish(
        &mut self,
        index: usize,
        entries: &[&[&KeyedMessage]],
        now_ms: i64,
    ) -> Result<()> {
        let (partition, producer) = (&self.partitions[index], index as u64);
        let (link, mut sequences) = (&mut self.links[partition.link], Vec::new());
        for messages in entries {
            let (sequence, count) = (self.sequence, messages.len() as i32);
            let header = NewEntryHeader {
                producer: partition.producer.clone(),
                sequence,
                publish_ms: now_ms.unsigned_abs(),
                key: messages[0].key.clone(),
                unpacked_bytes: 0,
                batch_count: count,
            };
            link.send_with(
                Command::Publish(Publish { producer, sequence, count }),
                &entry(header, messages),
            )
            .await?;
            sequences.push(sequence);
            self.sequence += messages.len() as u64;
        }
        for sequence in sequences {
            match link.answer().await? {
                Command::Receipt(it) if (it.producer, it.sequence) == (producer, sequence) => {}
                _ => return Err(link.unexpected()),
            }
        }
        Ok(())
    }
}

fn entry(header: NewEntryHeader, messages: &[&KeyedMessage]) -> Vec<u8> {
    let (mut payload, mut checked, mut entry) = (Vec::new(), Vec::new(), Vec::new());
    for KeyedMessage { key, value, .. } in messages {
        put_sized(
            &NewBatchedHeader { key: key.clone(), payload_bytes: value.len() as u32 },
            &mut payload,
        );
        payload.extend_from_slice(value);
    }
    put_sized(&NewEntryHeader { unpacked_bytes: payload.len() as u32, ..header }, &mut checked);
    checked.extend(payload);
    entry.put_u16(CHECKSUM_MAGIC);
    entry.put_u32(crc32c::crc32c(&checked));
    entry.extend(checked);
    entry
}

fn put_sized(message: &impl Message, out: &mut Vec<u8>) {
    out.put_u32(message.encoded_len() as u32);
    out.extend(message.encode_to_vec());
}

/// Computes Java's `String.hashCode`.
fn java_hash(key: &str) -> u32 {
    key.encode_utf16().fold(0, |hash, unit| hash.wrapping_mul(31).wrapping_add(unit.into()))
}
