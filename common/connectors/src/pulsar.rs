//! Reads topics of Pulsar through an exclusive, durable subscription.
//!
//! Entries are acknowledged after their commit. Those that come again after a crash between the two
//! are at or before the position, and are left out. A batch never ends within an entry.

mod entries;
mod link;
mod wire;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, poll_fn};
use tokio::time::{Instant, timeout_at};

use self::entries::{Chunks, Entry};
use self::link::Link;
use self::wire::{
    Acknowledge, BacklogRequest, Command, ConsumerRequest, Delivery, Empty, EntryId, Flow,
    Subscribe,
};
use crate::consumer::{
    BATCH_BYTES, DISCOVER_EVERY, IDLE_WAIT, LINGER, MESSAGE_BYTES_MAX, REQUEST_TIMEOUT, silent,
};
use crate::{Batch, Connection, Consumer, Error, Result, Topics};

const EXCLUSIVE: i32 = 0;
/// The messages that a broker may send ahead for each partition. They wait in the socket, not in memory.
const PERMITS: u32 = 10_000;
/// How often the brokers are pinged and asked for the backlog.
const PROBE_EVERY: Duration = Duration::from_secs(5);
/// A batch grows up to this size while it waits for chunks.
const CHUNKED_BATCH_BYTES_MAX: usize = BATCH_BYTES + 2 * MESSAGE_BYTES_MAX;

/// The ledger and the number of the last entry of each partition, and the latest time of publication.
// FORMAT: docs/formats/sources.md, v1
type Position = BTreeMap<String, (u64, u64, u64)>;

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
}

struct Partition {
    name: Arc<str>,
    link: usize,
    /// The permits that the broker has to get back.
    used_permits: u32,
    unacknowledged: Option<EntryId>,
    backlog: Option<u64>,
}

impl Consumer for PulsarConsumer {
    fn poll(&mut self) -> BoxFuture<'_, Result<Batch>> {
        Box::pin(async move {
            if self.discovered_at.is_none_or(|at| at.elapsed() >= DISCOVER_EVERY) {
                Box::pin(self.subscribe()).await?;
            }
            self.probe().await?;
            let (mut batch, mut chunks, mut end) =
                (Batch::default(), Chunks::default(), Instant::now() + IDLE_WAIT);
            while batch.bytes
                < if chunks.is_empty() { BATCH_BYTES } else { CHUNKED_BATCH_BYTES_MAX }
            {
                let deadline = if chunks.is_empty() { end } else { end + REQUEST_TIMEOUT };
                let Some((delivery, bytes)) = self.receive(deadline).await? else {
                    self.check_heard()?;
                    break;
                };
                if let Some(entry) = self.take(delivery, bytes)? {
                    chunks.add(entry, &mut batch);
                }
                end = end.min(Instant::now() + LINGER);
            }
            self.give_permits().await?;
            chunks.give_up(&mut batch);
            let lag =
                self.partitions.iter().try_fold(0_u64, |sum, it| sum.checked_add(it.backlog?));
            Ok(Batch { position: serde_json::json!(self.position).to_string(), lag, ..batch })
        })
    }

    fn acknowledge(&mut self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            for (consumer, partition) in (0..).zip(&mut self.partitions) {
                if let Some(id) = partition.unacknowledged.take() {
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
                    starts_at_earliest: has_begun || !self.topics.starts_at_end,
                };
                self.links[link]
                    .ask(|request| Command::Subscribe(Subscribe { request, ..subscribe }))
                    .await?;
                self.partitions.push(Partition {
                    name: name.into(),
                    link,
                    used_permits: PERMITS,
                    unacknowledged: None,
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

    /// Moves the position to an entry. Returns it unless it was read before.
    fn take(&mut self, Delivery { consumer, id }: Delivery, bytes: Bytes) -> Result<Option<Entry>> {
        let partition = self
            .partitions
            .get_mut(consumer as usize)
            .ok_or_else(|| self.links[self.turn].unexpected())?;
        let (entry, place) =
            (Entry::read(&partition.name, id.clone(), bytes)?, (id.ledger, id.entry));
        partition.used_permits = partition.used_permits.saturating_add(entry.permits());
        partition.unacknowledged = Some(id);
        let last = self.position.get(&*partition.name).copied();
        let is_new = last.is_none_or(|(ledger, number, _)| (ledger, number) < place);
        let latest_ms = last.map_or(0, |(.., latest_ms)| latest_ms);
        if is_new {
            self.position.insert(
                partition.name.to_string(),
                (place.0, place.1, latest_ms.max(entry.publish_ms())),
            );
        } else if entry.publish_ms() > latest_ms {
            // It cannot be a repeat, so the broker numbers its ledgers anew.
            let message = format!(
                "\"{}\" has new messages before the position: drop the source and create it again",
                partition.name
            );
            return Err(Error::new(model::sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        Ok(is_new.then_some(entry))
    }
}

fn full_name(topic: &str) -> String {
    match topic {
        _ if topic.contains("://") => topic.to_owned(),
        _ if topic.contains('/') => format!("persistent://{topic}"),
        _ => format!("persistent://public/default/{topic}"),
    }
}
