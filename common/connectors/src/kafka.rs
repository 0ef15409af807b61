//! Reads all partitions of some topics of Kafka from their leaders, with `read_committed`.
//!
//! It joins no consumer group: the offsets are the source's position.
//! Invariant: an offset moves only past records that are in a batch, or that no consumer may see.
//!
//! An unclean election cuts a log, and other records then take the same offsets. So each new leader
//! is asked where the epoch of the last record that was read ends, and fetches name its epoch (KIP-320).

mod broker;
pub(crate) mod group;
pub(crate) mod producer;
pub(crate) mod records;
mod scram;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use model::sqlstate;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use self::broker::{Broker, Edge, FetchFrom, refusal};
use self::group::Group;
use self::records::Fetched;
use crate::consumer::{DISCOVER_EVERY, LINGER, first_answer};
use crate::{
    Address, Batch, Connection, Consumer, Error, Message, MessageId, Result, Start, Topics,
};

/// Fewer failed rounds in a row are an election, and are not reported.
const QUIET_FAILURES: u32 = 3;
/// The pause after a failed round grows up to so many times [`LINGER`].
const PAUSE_STEPS_MAX: u32 = 25;
/// How long a broker may take for the first byte of a backlog. Before 3.8 it cancels a read of
/// tiered storage after that time.
const BACKLOG_WAIT: Duration = Duration::from_secs(5);

/// How far a topic is read.
// FORMAT: docs/formats/sources.md, v3
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct TopicPosition {
    /// Tells it from an earlier topic of its name. Brokers before 2.8 have none.
    id: Option<String>,
    /// The next offset of each partition.
    offsets: BTreeMap<i32, i64>,
    /// The leader epoch of the record before that offset, or else of the leader that had the offset.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    epochs: BTreeMap<i32, i32>,
}

#[derive(Clone, PartialEq, Eq)]
struct Leader {
    address: Address,
    /// Brokers before 2.4 have none that can be used.
    epoch: Option<i32>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Partition {
    topic: Arc<str>,
    index: i32,
}

pub(crate) struct KafkaConsumer {
    connection: Arc<Connection>,
    topics: Topics,
    position: BTreeMap<String, TopicPosition>,
    /// The topics that start at their end, until all their partitions have an offset.
    unstarted: BTreeSet<String>,
    /// Those whose logs have the records that were read.
    leaders: BTreeMap<Partition, Leader>,
    discovered_at: Option<Instant>,
    brokers: BTreeMap<Address, Broker>,
    /// The last stable offset of each partition.
    ends: BTreeMap<Partition, i64>,
    /// Still compressed. Nothing is fetched while any is left.
    fetched: VecDeque<Fetched>,
    rounds: usize,
    trouble: Option<Error>,
    failures: u32,
    group: Option<Group>,
}

impl Consumer for KafkaConsumer {
    fn poll(&mut self, bytes_max: usize) -> BoxFuture<'_, Result<Batch>> {
        Box::pin(async move {
            let (mut batch, start) = (Batch::new(bytes_max), Instant::now());
            loop {
                if self.fetched.is_empty() {
                    self.round(&mut batch).await?;
                }
                self.decode(&mut batch)?;
                if batch.is_full() || self.lag() == 0 || start.elapsed() >= LINGER {
                    break;
                }
            }
            let trouble = self.trouble.clone().filter(|_| self.failures >= QUIET_FAILURES);
            let trouble = trouble.or_else(|| self.group.as_ref()?.trouble());
            let position = serde_json::json!(self.position).to_string();
            let lag = self.leaders.keys().all(|it| self.ends.contains_key(it)).then(|| self.lag());
            let held_bytes = self.fetched.front().map_or(0, Fetched::unpacked_bytes);
            Ok(Batch { held_bytes, position, lag, trouble, ..batch })
        })
    }

    fn acknowledge<'a>(&'a mut self, position: &'a str) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            if let Some(group) = &mut self.group {
                group.report(&self.connection, position).await;
            }
            Ok(())
        })
    }

    fn reads_ahead(&self) -> bool {
        true
    }
}

impl KafkaConsumer {
    pub(crate) fn new(
        connection: &Arc<Connection>,
        topics: &Topics,
        position: BTreeMap<String, TopicPosition>,
    ) -> Self {
        let is_new =
            |name: &&String| position.get(*name).is_none_or(|topic| topic.offsets.is_empty());
        Self {
            connection: Arc::clone(connection),
            topics: topics.clone(),
            unstarted: topics
                .names
                .iter()
                .filter(|name| topics.start == Start::Latest && is_new(name))
                .cloned()
                .collect(),
            position,
            leaders: BTreeMap::new(),
            discovered_at: None,
            brokers: BTreeMap::new(),
            ends: BTreeMap::new(),
            fetched: VecDeque::new(),
            rounds: 0,
            trouble: None,
            failures: 0,
            group: topics.reports_offsets.then(|| Group::new(&topics.client_id)),
        }
    }

    fn offset(&self, partition: &Partition) -> Option<i64> {
        self.position.get(&*partition.topic)?.offsets.get(&partition.index).copied()
    }

    fn read_epoch(&self, partition: &Partition) -> Option<i32> {
        self.position.get(&*partition.topic)?.epochs.get(&partition.index).copied()
    }

    fn set_offset(&mut self, partition: &Partition, offset: i64, epoch: Option<i32>) {
        let topic = self.position.entry(partition.topic.to_string()).or_default();
        topic.offsets.insert(partition.index, offset);
        match epoch {
            Some(epoch) => topic.epochs.insert(partition.index, epoch),
            None => topic.epochs.remove(&partition.index),
        };
    }

    fn lag(&self) -> u64 {
        let behind = |(partition, end): (_, &i64)| {
            u64::try_from(end.checked_sub(self.offset(partition)?)?).ok()
        };
        self.ends.iter().filter_map(behind).fold(0, u64::saturating_add)
    }

    fn decode(&mut self, batch: &mut Batch) -> Result<()> {
        while !batch.is_full()
            && let Some(mut fetched) = self.fetched.pop_front()
        {
            fetched.fill(batch)?;
            if self.offset(&fetched.partition) != Some(fetched.next_offset) {
                let has_epochs =
                    self.leaders.get(&fetched.partition).is_some_and(|it| it.epoch.is_some());
                self.set_offset(
                    &fetched.partition,
                    fetched.next_offset,
                    fetched.epoch.filter(|_| has_epochs),
                );
            }
            if batch.is_full() {
                self.fetched.push_front(fetched);
            }
        }
        Ok(())
    }

    /// Fetches once from each leader. A partition that fails holds up no other.
    async fn round(&mut self, batch: &mut Batch) -> Result<()> {
        if self.trouble.take().is_some()
            || self.discovered_at.is_none_or(|at| at.elapsed() >= DISCOVER_EVERY)
        {
            self.discover(batch).boxed().await?;
        }
        for (partition, data) in self.fetch(batch.bytes_max).await {
            self.receive(partition, data, batch).boxed().await?;
        }
        self.failures = if self.trouble.is_some() { self.failures.saturating_add(1) } else { 0 };
        // A broker that throttles answers at once, without records.
        if self.fetched.is_empty() && (self.failures > 0 || self.lag() > 0) {
            sleep(LINGER * self.failures.clamp(1, PAUSE_STEPS_MAX)).await;
        }
        Ok(())
    }

    /// Finds the partitions and their leaders, and gives new partitions their first offset.
    async fn discover(&mut self, batch: &mut Batch) -> Result<()> {
        let known =
            self.brokers.keys().chain(&self.connection.addresses).cloned().collect::<Vec<_>>();
        let (connection, topics) = (&self.connection, &self.topics);
        let (mut metadata, has_epochs) = first_answer(&known, |address| {
            async move {
                let mut broker = Broker::open(connection, address, &topics.client_id).await?;
                Ok((broker.metadata(&topics.names).await?, broker.has_epochs()))
            }
            .boxed()
        })
        .await?;
        let earlier_leaders = std::mem::take(&mut self.leaders);
        // Each attempt to reach one of these would hold the others up until its timeout.
        let mut silent = BTreeSet::new();
        self.keep_matching(&mut metadata.topics)?;
        for topic in &metadata.topics {
            let name: Arc<str> = topic.name.as_ref().map_or("", |name| name.as_str()).into();
            if let Some(error) = refusal(topic.error_code, &format!("topic \"{name}\"")) {
                self.trouble = Some(error);
                continue;
            }
            self.check_identity(&name, topic, batch)?;
            for found in &topic.partitions {
                let partition =
                    Partition { topic: Arc::clone(&name), index: found.partition_index };
                let Some(leader) = Leader::of(found, &metadata.brokers, has_epochs) else {
                    self.trouble = Some(Error::unavailable(format!("{partition} has no leader")));
                    continue;
                };
                if earlier_leaders.get(&partition) == Some(&leader)
                    && self.offset(&partition).is_some()
                {
                    self.leaders.insert(partition, leader);
                } else if !silent.contains(&leader.address) {
                    let (address, is_asked) = (
                        leader.address.clone(),
                        self.read_epoch(&partition).and(leader.epoch).is_some(),
                    );
                    self.add_leader(partition, leader, batch).boxed().await?;
                    if is_asked && !self.brokers.contains_key(&address) {
                        silent.insert(address);
                    }
                }
            }
            if self
                .position
                .get(&*name)
                .is_some_and(|it| it.offsets.len() >= topic.partitions.len())
            {
                self.unstarted.remove(&*name);
            }
        }
        self.discovered_at = Some(Instant::now());
        if self.leaders.is_empty() {
            return Err(self
                .trouble
                .take()
                .unwrap_or_else(|| Error::unavailable("the topics have no partitions")));
        }
        Ok(())
    }

    /// Leaves out the topics that a pattern does not mean.
    fn keep_matching(&mut self, topics: &mut Vec<MetadataResponseTopic>) -> Result<()> {
        let Some(pattern) = &self.topics.pattern else { return Ok(()) };
        topics.retain(|it| {
            !it.is_internal && it.name.as_ref().is_some_and(|name| pattern.is_match(name))
        });
        let names: BTreeSet<_> =
            topics.iter().flat_map(|it| &it.name).map(|name| name.to_string()).collect();
        if names.is_empty() {
            return Err(Error::new(sqlstate::UNDEFINED_OBJECT, "no topic matches topic_pattern"));
        }
        self.ends.retain(|partition, _| names.contains(&*partition.topic));
        // A topic that appears later is new, so it is read whole.
        if self.position.is_empty() && self.topics.start == Start::Latest {
            self.unstarted = names;
        }
        Ok(())
    }

    fn check_identity(
        &mut self,
        name: &Arc<str>,
        topic: &MetadataResponseTopic,
        batch: &mut Batch,
    ) -> Result<()> {
        if topic.topic_id.is_nil() {
            return Ok(());
        }
        let (position, id) =
            (self.position.entry(name.to_string()).or_default(), topic.topic_id.to_string());
        if position.id.replace(id.clone()).is_some_and(|old| old != id) {
            position.offsets.clear();
            position.epochs.clear();
            // The offsets of the options meant the earlier topic.
            if matches!(self.topics.start, Start::Offsets(_)) {
                self.topics.start = Start::Earliest;
            }
            self.ends.retain(|partition, _| partition.topic != *name);
            batch.push(self.gap(
                name,
                MessageId::None,
                format!("topic \"{name}\" was deleted and created again"),
            )?);
        }
        Ok(())
    }

    /// Fails only at a gap. A leader that does not answer is left out.
    async fn add_leader(
        &mut self,
        partition: Partition,
        leader: Leader,
        batch: &mut Batch,
    ) -> Result<()> {
        let offset = self.offset(&partition);
        let found = match offset {
            Some(offset) => self.common_end(&leader, &partition, offset).await,
            None => self
                .first_offset(&leader.address, &partition)
                .await
                .map(|first| (first, leader.epoch)),
        };
        match found {
            Ok((next, epoch)) => {
                if let Some(offset) = offset.filter(|offset| next < *offset) {
                    let reason = format!(
                        "{partition} was cut to offset {next} after it was read up to {offset}"
                    );
                    batch.push(self.gap(&partition.topic, partition.id(next), reason)?);
                }
                self.set_offset(&partition, next, epoch);
                self.leaders.insert(partition, leader);
            }
            Err(error) => self.trouble = Some(error),
        }
        Ok(())
    }

    /// Returns the offset up to which a leader has the records that were read, and the epoch of the last.
    async fn common_end(
        &mut self,
        leader: &Leader,
        partition: &Partition,
        offset: i64,
    ) -> Result<(i64, Option<i32>)> {
        let Some(epoch) = self.read_epoch(partition).filter(|_| leader.epoch.is_some()) else {
            return Ok((offset, leader.epoch));
        };
        let mut broker = self.take_broker(&leader.address).await?;
        let end = broker.epoch_end(partition, epoch, leader).await?;
        self.brokers.insert(leader.address.clone(), broker);
        refusal(end.error_code, partition).map_or(Ok(()), Err)?;
        Ok(match (0..offset).contains(&end.end_offset) {
            true => (end.end_offset, Some(end.leader_epoch).filter(|epoch| *epoch >= 0)),
            false => (offset, Some(epoch)),
        })
    }

    async fn first_offset(&mut self, leader: &Address, partition: &Partition) -> Result<i64> {
        match &self.topics.start {
            Start::Offsets(offsets) => {
                if let Some(offset) = offsets.get(&partition.index) {
                    return Ok(*offset);
                }
            }
            &Start::Time { ms } => {
                // The end is asked first, so that a record between the two requests is not skipped.
                let end = self.edge(leader, partition, Edge::End).await?;
                let found = self.edge(leader, partition, Edge::Time { ms }).await?;
                return Ok(if found < 0 { end } else { found });
            }
            Start::Earliest | Start::Latest => {}
        }
        let edge = if self.unstarted.contains(&*partition.topic) { Edge::End } else { Edge::Start };
        self.edge(leader, partition, edge).await
    }

    async fn edge(&mut self, leader: &Address, partition: &Partition, edge: Edge) -> Result<i64> {
        let mut broker = self.take_broker(leader).await?;
        let offset = broker.edge(partition, edge).await?;
        self.brokers.insert(leader.clone(), broker);
        Ok(offset)
    }

    /// Returns the socket of a broker. It is put back only after a request has succeeded.
    fn take_broker(&mut self, address: &Address) -> BoxFuture<'static, Result<Broker>> {
        let open = self.brokers.remove(address).filter(|broker| !broker.has_expired());
        let (connection, address, client_id) =
            (Arc::clone(&self.connection), address.clone(), self.topics.client_id.clone());
        Box::pin(async move {
            match open {
                Some(broker) => Ok(broker),
                None => Broker::open(&connection, &address, &client_id).await,
            }
        })
    }

    async fn fetch(&mut self, bytes_max: usize) -> Vec<(Partition, PartitionData)> {
        let mut wanted: BTreeMap<Address, Vec<FetchFrom>> = BTreeMap::new();
        for (partition, leader) in &self.leaders {
            if let Some(offset) = self.offset(partition) {
                let from =
                    FetchFrom { partition: partition.clone(), offset, leader_epoch: leader.epoch };
                wanted.entry(leader.address.clone()).or_default().push(from);
            }
        }
        self.brokers.retain(|address, _| wanted.contains_key(address));
        self.rounds += 1;
        let is_any_behind = self.lag() > 0;
        let (bytes_max, mut requests) = (bytes_max / wanted.len().max(1), Vec::new());
        for (leader, mut offsets) in wanted {
            // A broker serves the partitions in this order until its answer is full.
            let first = self.rounds % offsets.len();
            offsets.rotate_left(first);
            let is_behind = |from: &FetchFrom| {
                self.ends.get(&from.partition).is_some_and(|end| *end > from.offset)
            };
            let (bytes_min, wait) = match offsets.iter().any(is_behind) {
                true => (1, BACKLOG_WAIT),
                false if is_any_behind => (1, Duration::ZERO),
                false => (bytes_max / 4, LINGER),
            };
            let broker = self.take_broker(&leader);
            requests.push(async move {
                let mut broker = broker.await?;
                let partitions = broker.fetch(&offsets, bytes_min..=bytes_max, wait).await?;
                let topics = broker.describe_fetched(&partitions).await?;
                Ok::<_, Error>((leader, broker, partitions, topics))
            });
        }
        let mut all = Vec::new();
        for answer in join_all(requests).await {
            match answer {
                Ok((leader, broker, mut partitions, topics)) => {
                    self.discard_replaced(&mut partitions, &topics);
                    self.brokers.insert(leader, broker);
                    all.extend(partitions);
                }
                Err(error) => self.trouble = Some(error),
            }
        }
        all
    }

    /// Drops what was fetched from another topic than the offsets belong to. A fetch goes by name, but
    /// an id never returns: if it is the known one after the fetch, it was so during the fetch.
    fn discard_replaced(
        &mut self,
        partitions: &mut Vec<(Partition, PartitionData)>,
        topics: &[MetadataResponseTopic],
    ) {
        for topic in topics {
            let name = topic.name.as_ref().map_or("", |name| name.as_str());
            let Some(id) = self.position.get(name).and_then(|it| it.id.as_ref()) else { continue };
            let is_replaced = !topic.topic_id.is_nil() && *id != topic.topic_id.to_string();
            let subject = format!("topic \"{name}\"");
            let replaced =
                is_replaced.then(|| Error::unavailable(format!("{subject} has another id")));
            if let Some(error) = refusal(topic.error_code, &subject).or(replaced) {
                partitions.retain(|(partition, _)| *partition.topic != *name);
                // The next round begins with a discovery, which reports the gap.
                self.trouble = Some(error);
            }
        }
    }

    async fn receive(
        &mut self,
        partition: Partition,
        data: PartitionData,
        batch: &mut Batch,
    ) -> Result<()> {
        let Some((offset, leader)) =
            self.offset(&partition).zip(self.leaders.get(&partition).map(|it| it.address.clone()))
        else {
            return Err(Error::protocol(format!("Kafka sends {partition} unasked")));
        };
        if data.error_code == ResponseError::OffsetOutOfRange.code() {
            let start = self.edge(&leader, &partition, Edge::Start).await?;
            let nearest = offset.min(self.edge(&leader, &partition, Edge::End).await?).max(start);
            // A new leader may have been behind for a moment.
            if nearest != offset {
                let reason =
                    format!("offset {offset} of {partition} is gone, and the nearest is {nearest}");
                batch.push(self.gap(&partition.topic, partition.id(offset), reason)?);
                let epoch = self.leaders.get(&partition).and_then(|leader| leader.epoch);
                self.set_offset(&partition, nearest, epoch);
                return Ok(());
            }
        }
        if let Some(error) = refusal(data.error_code, &partition) {
            self.trouble = Some(error);
            return Ok(());
        }
        let end =
            if data.last_stable_offset < 0 { data.high_watermark } else { data.last_stable_offset };
        self.ends.insert(partition.clone(), end);
        self.fetched.extend(Fetched::new(partition, offset, data));
        Ok(())
    }

    /// Returns the report of a gap, if the source may go on.
    fn gap(&self, topic: &Arc<str>, id: MessageId, reason: String) -> Result<Message> {
        if !self.topics.skips_gaps {
            let message = format!("{reason}: set the option on_gap = 'skip' to go on");
            return Err(Error::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        Ok(Message::faulty(topic, id, Bytes::new(), reason))
    }
}

impl Leader {
    fn of(
        partition: &MetadataResponsePartition,
        brokers: &[MetadataResponseBroker],
        has_epochs: bool,
    ) -> Option<Self> {
        let broker = brokers.iter().find(|broker| broker.node_id == partition.leader_id)?;
        Some(Self {
            address: Address { host: broker.host.to_string(), port: broker.port as u16 },
            epoch: Some(partition.leader_epoch).filter(|epoch| has_epochs && *epoch >= 0),
        })
    }
}

impl Partition {
    fn id(&self, offset: i64) -> MessageId {
        MessageId::Kafka { partition: self.index, offset }
    }
}

impl std::fmt::Display for Partition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "partition {} of topic \"{}\"", self.index, self.topic)
    }
}
