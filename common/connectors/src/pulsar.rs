//! Reads topics of Pulsar through an exclusive, durable subscription.
//!
//! Entries are acknowledged after their commit. Those that come again after a crash between the two
//! are at or before the position, and are left out. A batch may end within an entry, or between the
//! chunks of a message. Neither is acknowledged before it is stored whole, so both come again.

mod chunks;
mod entries;
mod link;
pub(crate) mod producer;
mod wire;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, poll_fn};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout_at};

use self::chunks::{Assembly, Chunks};
use self::entries::{Entry, OpenEntry};
use self::link::Link;
use self::wire::{
    Acknowledge, BacklogRequest, Command, ConsumerRequest, Delivery, Empty, EntryId, Flow,
    Subscribe,
};
use crate::consumer::{
    DISCOVER_EVERY, IDLE_WAIT, LINGER, MESSAGE_BYTES_MAX, REQUEST_TIMEOUT, silent,
};
use crate::{Batch, Connection, Consumer, Error, Result, Start, Topics};

const EXCLUSIVE: i32 = 0;
/// The messages that a broker may send ahead for each partition. They wait in the socket, not in memory.
const PERMITS: u32 = 10_000;
/// How often the brokers are pinged and asked for the backlog.
const PROBE_EVERY: Duration = Duration::from_secs(5);
/// The most memory for chunks of all partitions.
const CHUNKS_BYTES_MAX: usize = 4 * MESSAGE_BYTES_MAX;

type Position = BTreeMap<String, PartitionPosition>;

/// The last entry that was read of a partition.
// FORMAT: docs/formats/sources.md, v1
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct PartitionPosition {
    ledger: u64,
    entry: u64,
    /// The latest time of publication up to it.
    latest_ms: u64,
    /// How many of its messages were read, unless all were.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    messages: Option<u32>,
}

pub(crate) struct PulsarConsumer {
    connection: Arc<Connection>,
    topics: Topics,
    position: Position,
    links: Vec<Link>,
    /// The index of each is its consumer id.
    partitions: Vec<Partition>,
    discovered_at: Option<Instant>,
    probed_at: Instant,
    /// The link that is read first, in turn.
    turn: usize,
    /// The entry within which the last batch has ended, after the index of its partition.
    open: Option<(usize, OpenEntry)>,
}

struct Partition {
    name: Arc<str>,
    link: usize,
    /// The permits that the broker has to get back.
    used_permits: u32,
    chunks: Chunks,
    /// The last entry that is read whole, until it is acknowledged.
    last_read: Option<EntryId>,
    backlog: Option<u64>,
}

impl Consumer for PulsarConsumer {
    fn poll(&mut self, bytes_max: usize) -> BoxFuture<'_, Result<Batch>> {
        Box::pin(async move {
            if self.discovered_at.is_none_or(|at| at.elapsed() >= DISCOVER_EVERY) {
                Box::pin(self.subscribe()).await?;
            }
            self.probe().await?;
            let (mut batch, mut end) = (Batch::new(bytes_max), Instant::now() + IDLE_WAIT);
            while !batch.is_full() {
                if let Some((index, open)) = self.open.take() {
                    self.read_on(index, open, &mut batch);
                } else if let Some((delivery, bytes)) = self.receive(end).await? {
                    self.take(delivery, bytes, &mut batch)?;
                } else {
                    self.check_heard()?;
                    self.partitions
                        .iter_mut()
                        .for_each(|partition| partition.chunks.expire(&mut batch));
                    break;
                }
                end = end.min(Instant::now() + LINGER);
            }
            self.give_permits().await?;
            let lag =
                self.partitions.iter().try_fold(0_u64, |sum, it| sum.checked_add(it.backlog?));
            let held_bytes =
                self.chunks_bytes() + self.open.as_ref().map_or(0, |(_, open)| open.bytes);
            Ok(Batch {
                held_bytes,
                position: serde_json::json!(self.position).to_string(),
                lag,
                ..batch
            })
        })
    }

    fn acknowledge<'a>(&'a mut self, _position: &'a str) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            for (consumer, partition) in (0..).zip(&mut self.partitions) {
                if let Some(id) = partition.chunks.take_finished(&mut partition.last_read) {
                    self.links[partition.link]
                        .send(Command::Acknowledge(Acknowledge {
                            consumer,
                            is_cumulative: true,
                            id,
                        }))
                        .await?;
                }
            }
            Ok(())
        })
    }

    fn reads_ahead(&self) -> bool {
        false
    }
}

impl PulsarConsumer {
    pub(crate) fn new(connection: &Arc<Connection>, topics: &Topics, position: Position) -> Self {
        Self {
            connection: Arc::clone(connection),
            topics: topics.clone(),
            position,
            links: Vec::new(),
            partitions: Vec::new(),
            discovered_at: None,
            probed_at: Instant::now(),
            turn: 0,
            open: None,
        }
    }

    pub(crate) async fn unsubscribe(mut self) -> Result<()> {
        self.subscribe().await?;
        for (consumer, partition) in (0..).zip(&self.partitions) {
            self.links[partition.link]
                .ask(|request| Command::Unsubscribe(ConsumerRequest { consumer, request }))
                .await?;
        }
        Ok(())
    }

    /// Subscribes to the partitions that are new, over new sockets: on the others, entries are under way.
    async fn subscribe(&mut self) -> Result<()> {
        let (mut service, first_new) =
            (Link::to_service(&self.connection).await?, self.links.len());
        for topic in &self.topics.names {
            let names = service.partitions(&full_name(topic)).await?;
            let has_begun = self.discovered_at.is_some()
                || names.iter().any(|it| self.position.contains_key(it));
            for name in names {
                if self.partitions.iter().any(|known| *known.name == name) {
                    continue;
                }
                let route = service.find_owner(&self.connection, &name).await?;
                let link = (first_new..self.links.len())
                    .find(|at| self.links[*at].route == route)
                    .unwrap_or(self.links.len());
                if link == self.links.len() {
                    self.links.push(Link::open(&self.connection, route).await?);
                }
                let subscribe = Subscribe {
                    topic: name.clone(),
                    subscription: self.topics.client_id.clone(),
                    sharing: EXCLUSIVE,
                    consumer: self.partitions.len() as u64,
                    request: 0,
                    starts_at_earliest: has_begun || self.topics.start != Start::Latest,
                };
                self.links[link]
                    .ask(|request| Command::Subscribe(Subscribe { request, ..subscribe }))
                    .await?;
                self.partitions.push(Partition {
                    name: name.into(),
                    link,
                    used_permits: PERMITS,
                    chunks: Chunks::default(),
                    last_read: None,
                    backlog: None,
                });
            }
        }
        self.discovered_at = Some(Instant::now());
        Ok(())
    }

    /// Returns the next entry. Before it waits for one, the brokers get their permits back.
    async fn receive(&mut self, deadline: Instant) -> Result<Option<(Delivery, Bytes)>> {
        if let Some(ready) = self.next_delivery().now_or_never() {
            return ready.map(Some);
        }
        self.give_permits().await?;
        timeout_at(deadline, self.next_delivery()).await.ok().transpose()
    }

    async fn give_permits(&mut self) -> Result<()> {
        for (consumer, partition) in (0..).zip(&mut self.partitions) {
            if let permits @ 1.. = std::mem::take(&mut partition.used_permits) {
                self.links[partition.link].send(Command::Flow(Flow { consumer, permits })).await?;
            }
        }
        Ok(())
    }

    async fn probe(&mut self) -> Result<()> {
        if self.probed_at.elapsed() < PROBE_EVERY {
            return Ok(());
        }
        self.probed_at = Instant::now();
        for link in &mut self.links {
            link.pinged_at.get_or_insert(self.probed_at);
            link.send(Command::Ping(Empty {})).await?;
        }
        for (consumer, partition) in (0..).zip(&self.partitions) {
            self.links[partition.link]
                .send(Command::AskBacklog(BacklogRequest { request: consumer, consumer }))
                .await?;
        }
        Ok(())
    }

    fn check_heard(&self) -> Result<()> {
        let is_silent =
            |link: &&Link| link.pinged_at.is_some_and(|at| at.elapsed() >= REQUEST_TIMEOUT);
        self.links.iter().find(is_silent).map_or(Ok(()), |link| Err(silent(&link.route.address)))
    }

    /// Waits for an entry from any broker. No entry is lost if this is cancelled.
    async fn next_delivery(&mut self) -> Result<(Delivery, Bytes)> {
        loop {
            let received = poll_fn(|context| {
                for _ in 0..self.links.len() {
                    self.turn = (self.turn + 1) % self.links.len();
                    if let ready @ Poll::Ready(_) = self.links[self.turn].poll_receive(context) {
                        return ready;
                    }
                }
                Poll::Pending
            })
            .await?;
            match received {
                (Command::Delivery(delivery), bytes) => return Ok((delivery, bytes)),
                (Command::Ping(_), _) => {
                    self.links[self.turn].send(Command::Pong(Empty {})).await?
                }
                (Command::CloseConsumer(_), _) => {
                    return Err(Error::unavailable("a topic moves to another broker"));
                }
                (Command::Backlog(backlog), _) => {
                    if let Some(partition) = self.partitions.get_mut(backlog.request as usize) {
                        partition.backlog = backlog.entries;
                    }
                }
                _ => {}
            }
        }
    }

    /// Adds those messages of an entry to a batch that were not read before, as far as they fit.
    fn take(
        &mut self,
        Delivery { consumer, id }: Delivery,
        bytes: Bytes,
        batch: &mut Batch,
    ) -> Result<()> {
        let index = consumer as usize;
        let partition =
            self.partitions.get_mut(index).ok_or_else(|| self.links[self.turn].unexpected())?;
        let entry = Entry::read(&partition.name, id.clone(), bytes)?;
        partition.used_permits = partition.used_permits.saturating_add(entry.permits());
        let is_early = matches!(self.topics.start, Start::Time { ms } if entry.publish_ms().cast_signed() < ms);
        let stored_count = advance(&mut self.position, &entry)?.filter(|_| !is_early);
        // Repeats too, because the last chunk of their message may be new.
        match (partition.chunks.add(entry, &mut partition.last_read), stored_count) {
            (Assembly::Whole(entry), Some(stored_count)) => {
                if let Some(open) = entry.open(stored_count, batch) {
                    self.read_on(index, open, batch);
                    return Ok(());
                }
            }
            (Assembly::Orphan(chunk), Some(_)) => {
                chunk.reject("the earlier chunks of the message are missing", batch)
            }
            (Assembly::Incomplete, _) => self.limit_chunks(batch),
            (_, None) => {}
        }
        self.partitions[index].last_read = Some(id);
        Ok(())
    }

    fn read_on(&mut self, index: usize, mut open: OpenEntry, batch: &mut Batch) {
        let read_count = open.fill(batch);
        if let Some(last) = self.position.get_mut(&*open.entry.topic) {
            last.messages = read_count;
        }
        match read_count {
            Some(_) => self.open = Some((index, open)),
            None => self.partitions[index].last_read = Some(open.entry.id),
        }
    }

    fn chunks_bytes(&self) -> usize {
        self.partitions.iter().map(|partition| partition.chunks.bytes()).sum()
    }

    fn limit_chunks(&mut self, batch: &mut Batch) {
        while self.chunks_bytes() > CHUNKS_BYTES_MAX {
            let waiting = self
                .partitions
                .iter_mut()
                .map(|it| &mut it.chunks)
                .filter(|it| it.oldest_grown_at().is_some());
            let Some(chunks) = waiting.min_by_key(|it| it.oldest_grown_at()) else { break };
            let fault =
                format!("the chunks of incomplete messages exceed {} MiB", CHUNKS_BYTES_MAX >> 20);
            chunks.reject_oldest(&fault, batch);
        }
    }
}

/// Moves the position past an entry. Returns how many of its messages were read before, unless all were.
fn advance(position: &mut Position, entry: &Entry) -> Result<Option<u32>> {
    let EntryId { ledger, entry: number, .. } = entry.id;
    let next =
        PartitionPosition { ledger, entry: number, latest_ms: entry.publish_ms(), messages: None };
    let Some(last) = position.get_mut(&*entry.topic) else {
        position.insert(entry.topic.to_string(), next);
        return Ok(Some(0));
    };
    let order = (ledger, number).cmp(&(last.ledger, last.entry));
    if order.is_gt() {
        *last = PartitionPosition { latest_ms: next.latest_ms.max(last.latest_ms), ..next };
        return Ok(Some(0));
    }
    if next.latest_ms > last.latest_ms {
        // It cannot be a repeat, so the broker numbers its ledgers anew.
        let message = format!(
            "\"{}\" has new messages before the position: drop the source and create it again",
            entry.topic
        );
        return Err(Error::new(model::sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    }
    Ok(if order.is_eq() { last.messages.take() } else { None })
}

fn full_name(topic: &str) -> String {
    match topic {
        _ if topic.contains("://") => topic.to_owned(),
        _ if topic.contains('/') => format!("persistent://{topic}"),
        _ => format!("persistent://public/default/{topic}"),
    }
}
