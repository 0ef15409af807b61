//! Reports the stored offsets of a source to a consumer group, so that Kafka's tools show its lag.
//!
//! The source never joins the group, and never reads these offsets. A report that fails costs no message.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::FutureExt;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    ApiKey, DeleteGroupsRequest, DeleteGroupsResponse, FindCoordinatorRequest,
    FindCoordinatorResponse, GroupId, OffsetCommitRequest, OffsetCommitResponse,
};
use tokio::time::{Instant, timeout};

use super::TopicPosition;
use super::broker::{Broker, Request, refusal, topic_name};
use crate::consumer::{decode, first_answer};
use crate::{Address, Connection, Error, Result};

const REPORT_EVERY: Duration = Duration::from_secs(1);
/// Kafka forgets offsets some days after their last report.
const REPEAT_EVERY: Duration = Duration::from_secs(600);
/// How long a report may hold the source up.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);
/// The pause after a failure doubles so many times.
const DOUBLINGS_MAX: u32 = 6;
/// Fewer failures in a row are a move of the coordinator, and are not shown.
const QUIET_FAILURES: u32 = 3;

impl Request for FindCoordinatorRequest {
    const KEY: i16 = ApiKey::FindCoordinator as i16;
    type Response = FindCoordinatorResponse;
}

impl Request for OffsetCommitRequest {
    const KEY: i16 = ApiKey::OffsetCommit as i16;
    type Response = OffsetCommitResponse;
}

impl Request for DeleteGroupsRequest {
    const KEY: i16 = ApiKey::DeleteGroups as i16;
    type Response = DeleteGroupsResponse;
}

/// The consumer group of one source.
pub(crate) struct Group {
    name: String,
    coordinator: Option<Broker>,
    reported_position: String,
    tried_at: Option<Instant>,
    failures: u32,
    last_error: Option<Error>,
}

impl Group {
    pub(crate) fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            coordinator: None,
            reported_position: String::new(),
            tried_at: None,
            failures: 0,
            last_error: None,
        }
    }

    /// Removes the group, whose lag would otherwise grow for days.
    pub(crate) async fn delete(self, connection: &Connection) -> Result<()> {
        let request = DeleteGroupsRequest::default().with_groups_names(vec![self.id()]);
        let answer = self.find_coordinator(connection).await?.ask(&request, 0..=2).await?;
        let codes = answer.results.iter().map(|result| result.error_code);
        self.check(codes.filter(|code| *code != ResponseError::GroupIdNotFound.code()))
    }

    /// Returns why reports keep failing.
    pub(super) fn trouble(&self) -> Option<Error> {
        self.last_error.clone().filter(|_| self.failures >= QUIET_FAILURES)
    }

    /// Reports a stored position, if a report is due.
    pub(super) async fn report(&mut self, connection: &Connection, position: &str) {
        let pause = match self.failures {
            0 if position == self.reported_position => REPEAT_EVERY,
            failures => REPORT_EVERY * (1 << failures.min(DOUBLINGS_MAX)),
        };
        if self.tried_at.is_some_and(|at| at.elapsed() < pause) {
            return;
        }
        let outcome = timeout(REPORT_TIMEOUT, self.commit(connection, position).boxed()).await;
        let late = |_| Err(Error::unavailable("the coordinator does not answer"));
        self.last_error = outcome
            .unwrap_or_else(late)
            .err()
            .map(|error| Error::new(error.sqlstate, format!("offsets are not reported: {error}")));
        self.failures = if self.last_error.is_some() { self.failures.saturating_add(1) } else { 0 };
        self.tried_at = Some(Instant::now());
        position.clone_into(&mut self.reported_position);
    }

    async fn commit(&mut self, connection: &Connection, position: &str) -> Result<()> {
        let topics: BTreeMap<String, TopicPosition> = decode(position)?;
        let topics = topics.iter().map(|(name, topic)| {
            let partitions = topic.offsets.iter().map(|(index, offset)| {
                OffsetCommitRequestPartition::default()
                    .with_partition_index(*index)
                    .with_committed_offset(*offset)
            });
            OffsetCommitRequestTopic::default()
                .with_name(topic_name(name))
                .with_partitions(partitions.collect())
        });
        let request =
            OffsetCommitRequest::default().with_group_id(self.id()).with_topics(topics.collect());
        let mut coordinator = match self.coordinator.take().filter(|broker| !broker.has_expired()) {
            Some(coordinator) => coordinator,
            None => self.find_coordinator(connection).await?,
        };
        let answer = coordinator.ask(&request, 2..=8).await?;
        let codes = answer
            .topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .map(|partition| partition.error_code);
        // A position keeps the topics that were deleted.
        self.check(codes.filter(|code| *code != ResponseError::UnknownTopicOrPartition.code()))?;
        self.coordinator = Some(coordinator);
        Ok(())
    }

    async fn find_coordinator(&self, connection: &Connection) -> Result<Broker> {
        let name = self.name.as_str();
        let request = &FindCoordinatorRequest::default().with_key(self.id().0);
        let found = first_answer(&connection.addresses, |address| {
            async move { Broker::open(connection, address, name).await?.ask(request, 0..=3).await }
                .boxed()
        })
        .await?;
        self.check([found.error_code].into_iter())?;
        let address = Address { host: found.host.to_string(), port: found.port as u16 };
        Broker::open(connection, &address, name).await
    }

    fn id(&self) -> GroupId {
        GroupId(self.name.clone().into())
    }

    fn check(&self, mut codes: impl Iterator<Item = i16>) -> Result<()> {
        let subject = format!("group \"{}\"", self.name);
        codes.find_map(|code| refusal(code, &subject)).map_or(Ok(()), Err)
    }
}
