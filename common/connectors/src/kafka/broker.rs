//! A socket to one broker of Kafka: versions, the login, and one request at a time.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::{SinkExt, StreamExt};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::offset_for_leader_epoch_response::EpochEndOffset;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    ApiKey, ApiVersionsRequest, ApiVersionsResponse, BrokerId, FetchRequest, FetchResponse,
    ListOffsetsRequest, ListOffsetsResponse, MetadataRequest, MetadataResponse,
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, ProduceRequest, ProduceResponse,
    RequestHeader, ResponseHeader, SaslAuthenticateRequest, SaslAuthenticateResponse,
    SaslHandshakeRequest, SaslHandshakeResponse, TopicName,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, StrBytes};
use tokio::time::Instant;
use tokio_util::codec::{Framed, LengthDelimitedCodec};

use super::scram::Scram;
use super::{Leader, Partition};
use crate::consumer::{closed, in_time};
use crate::{Address, Connection, Error, Result, Sasl, Stream};

/// A broker sends the first record batch whole, whatever was asked for. By default it takes no larger request.
const RESPONSE_BYTES_MAX: usize = 100 << 20;
/// The first version of the metadata with the ids of topics.
const TOPIC_IDS_VERSION: i16 = 10;
/// The first version of the metadata whose leader epochs can be trusted (KAFKA-9212).
const EPOCHS_VERSION: i16 = 9;
/// From this version on, a consumer may ask where an epoch ends.
const EPOCH_ENDS_VERSION: i16 = 3;
const NO_EPOCH: i32 = -1;
const READ_COMMITTED: i8 = 1;
const ALL_IN_SYNC_REPLICAS: i16 = -1;
const PRODUCE_TIMEOUT_MS: i32 = 20_000;
const NO_REPLICA: BrokerId = BrokerId(-1);

/// A place in a partition.
#[derive(Clone, Copy)]
pub(super) enum Edge {
    Start,
    End,
    /// The first record from a time on. Its offset is negative if there is none.
    Time {
        ms: i64,
    },
}

/// Where a fetch of a partition begins.
pub(super) struct FetchFrom {
    pub(super) partition: Partition,
    pub(super) offset: i64,
    /// A leader of another epoch refuses the fetch.
    pub(super) leader_epoch: Option<i32>,
}

pub(super) struct Broker {
    address: Address,
    frames: Framed<Stream, LengthDelimitedCodec>,
    client_id: StrBytes,
    versions: Vec<ApiVersion>,
    requests_count: i32,
    /// Halfway to the end of the login, if the broker limits it.
    expires_at: Option<Instant>,
}

/// The library has such a trait only together with the code for brokers, which doubles its size.
pub(super) trait Request: Encodable + HeaderVersion {
    const KEY: i16;
    type Response: Decodable + HeaderVersion;
}

impl Request for ApiVersionsRequest {
    const KEY: i16 = ApiKey::ApiVersions as i16;
    type Response = ApiVersionsResponse;
}

impl Request for MetadataRequest {
    const KEY: i16 = ApiKey::Metadata as i16;
    type Response = MetadataResponse;
}

impl Request for ListOffsetsRequest {
    const KEY: i16 = ApiKey::ListOffsets as i16;
    type Response = ListOffsetsResponse;
}

impl Request for OffsetForLeaderEpochRequest {
    const KEY: i16 = ApiKey::OffsetForLeaderEpoch as i16;
    type Response = OffsetForLeaderEpochResponse;
}

impl Request for ProduceRequest {
    const KEY: i16 = ApiKey::Produce as i16;
    type Response = ProduceResponse;
}

impl Request for FetchRequest {
    const KEY: i16 = ApiKey::Fetch as i16;
    type Response = FetchResponse;
}

impl Request for SaslHandshakeRequest {
    const KEY: i16 = ApiKey::SaslHandshake as i16;
    type Response = SaslHandshakeResponse;
}

impl Request for SaslAuthenticateRequest {
    const KEY: i16 = ApiKey::SaslAuthenticate as i16;
    type Response = SaslAuthenticateResponse;
}

impl Broker {
    pub(super) async fn open(
        connection: &Connection,
        address: &Address,
        client_id: &str,
    ) -> Result<Self> {
        let stream = connection.open(address).await?;
        let mut broker = Self {
            address: address.clone(),
            frames: LengthDelimitedCodec::builder()
                .max_frame_length(RESPONSE_BYTES_MAX)
                .new_framed(stream),
            client_id: client_id.to_owned().into(),
            versions: Vec::new(),
            requests_count: 0,
            expires_at: None,
        };
        let versions =
            broker.exchange(&ApiVersionsRequest::default(), 0).await.map_err(|error| {
                Error::unavailable(format!(
                    "{error}: check that {address} is Kafka, and the setting tls"
                ))
            })?;
        broker.versions = versions.api_keys;
        if let Some(mechanism) = connection.config.sasl {
            Box::pin(broker.log_in(connection, mechanism)).await?;
        }
        Ok(broker)
    }

    pub(super) fn has_expired(&self) -> bool {
        self.expires_at.is_some_and(|at| at <= Instant::now())
    }

    /// Returns whether it can tell that a log was cut.
    pub(super) fn has_epochs(&self) -> bool {
        self.offers::<MetadataRequest>(EPOCHS_VERSION)
            && self.offers::<OffsetForLeaderEpochRequest>(EPOCH_ENDS_VERSION)
    }

    fn offers<R: Request>(&self, version_min: i16) -> bool {
        self.versions.iter().any(|api| api.api_key == R::KEY && api.max_version >= version_min)
    }

    /// Describes some topics, or all if none is named.
    pub(super) async fn metadata(&mut self, topics: &[String]) -> Result<MetadataResponse> {
        let named = topics
            .iter()
            .map(|name| MetadataRequestTopic::default().with_name(Some(topic_name(name))))
            .collect();
        let request = MetadataRequest::default()
            .with_topics((!topics.is_empty()).then_some(named))
            .with_allow_auto_topic_creation(false);
        self.ask(&request, 4..=12).await
    }

    /// Describes the topics for which a fetch has given records or errors, if topics have ids.
    pub(super) async fn describe_fetched(
        &mut self,
        partitions: &[(Partition, PartitionData)],
    ) -> Result<Vec<MetadataResponseTopic>> {
        let names: BTreeSet<_> = partitions
            .iter()
            .filter(|(_, data)| {
                data.error_code != 0 || data.records.as_ref().is_some_and(|bytes| !bytes.is_empty())
            })
            .map(|(partition, _)| partition.topic.to_string())
            .collect();
        if names.is_empty() || !self.offers::<MetadataRequest>(TOPIC_IDS_VERSION) {
            return Ok(Vec::new());
        }
        Ok(self.metadata(&Vec::from_iter(names)).await?.topics)
    }

    pub(super) async fn edge(&mut self, partition: &Partition, edge: Edge) -> Result<i64> {
        let asked = ListOffsetsPartition::default()
            .with_partition_index(partition.index)
            .with_timestamp(match edge {
                Edge::Start => -2,
                Edge::End => -1,
                Edge::Time { ms } => ms.max(0),
            });
        let topic = ListOffsetsTopic::default()
            .with_name(topic_name(&partition.topic))
            .with_partitions(vec![asked]);
        let request = ListOffsetsRequest::default()
            .with_replica_id(NO_REPLICA)
            .with_isolation_level(READ_COMMITTED)
            .with_topics(vec![topic]);
        let answer = self.ask(&request, 2..=5).await?;
        let found = answer.topics.first().and_then(|topic| topic.partitions.first());
        let found = found
            .ok_or_else(|| Error::protocol(format!("Kafka names no offset of {partition}")))?;
        refusal(found.error_code, partition).map_or(Ok(found.offset), Err)
    }

    /// Asks a leader where an epoch ends in its log.
    pub(super) async fn epoch_end(
        &mut self,
        partition: &Partition,
        read_epoch: i32,
        leader: &Leader,
    ) -> Result<EpochEndOffset> {
        let asked = OffsetForLeaderPartition::default()
            .with_partition(partition.index)
            .with_current_leader_epoch(leader.epoch.unwrap_or(NO_EPOCH))
            .with_leader_epoch(read_epoch);
        let topic = OffsetForLeaderTopic::default()
            .with_topic(topic_name(&partition.topic))
            .with_partitions(vec![asked]);
        let request = OffsetForLeaderEpochRequest::default()
            .with_replica_id(NO_REPLICA)
            .with_topics(vec![topic]);
        let answer = self.ask(&request, EPOCH_ENDS_VERSION..=4).await?;
        let found = answer.topics.into_iter().flat_map(|topic| topic.partitions).next();
        found.ok_or_else(|| Error::protocol(format!("Kafka names no epoch of {partition}")))
    }

    pub(super) async fn fetch(
        &mut self,
        offsets: &[FetchFrom],
        bytes: RangeInclusive<usize>,
        wait: Duration,
    ) -> Result<Vec<(Partition, PartitionData)>> {
        let (bytes_min, bytes_max) = bytes.into_inner();
        let mut request = FetchRequest::default()
            .with_isolation_level(READ_COMMITTED)
            .with_max_wait_ms(wait.as_millis() as i32)
            .with_min_bytes(bytes_min as i32)
            .with_max_bytes(bytes_max as i32);
        for of_topic in offsets.chunk_by(|a, b| a.partition.topic == b.partition.topic) {
            let partitions = of_topic.iter().map(|from| {
                FetchPartition::default()
                    .with_partition(from.partition.index)
                    .with_current_leader_epoch(from.leader_epoch.unwrap_or(NO_EPOCH))
                    .with_fetch_offset(from.offset)
                    .with_partition_max_bytes(bytes_max as i32)
            });
            let topic = FetchTopic::default().with_topic(topic_name(&of_topic[0].partition.topic));
            request.topics.push(topic.with_partitions(partitions.collect()));
        }
        let answer = self.ask(&request, 4..=11).await?;
        refusal(answer.error_code, &"a fetch").map_or(Ok(()), Err)?;
        let partitions = answer.responses.into_iter().flat_map(|found| {
            let topic: Arc<str> = found.topic.as_str().into();
            found.partitions.into_iter().map(move |data| {
                (Partition { topic: Arc::clone(&topic), index: data.partition_index }, data)
            })
        });
        Ok(partitions.collect())
    }

    /// Returns the error code of the partition.
    pub(super) async fn produce(&mut self, partition: &Partition, batch: Bytes) -> Result<i16> {
        let records =
            PartitionProduceData::default().with_index(partition.index).with_records(Some(batch));
        let topic = TopicProduceData::default()
            .with_name(topic_name(&partition.topic))
            .with_partition_data(vec![records]);
        let request = ProduceRequest::default()
            .with_acks(ALL_IN_SYNC_REPLICAS)
            .with_timeout_ms(PRODUCE_TIMEOUT_MS)
            .with_topic_data(vec![topic]);
        let answer = self.ask(&request, 3..=7).await?;
        let found = answer.responses.first().and_then(|topic| topic.partition_responses.first());
        let found =
            found.ok_or_else(|| Error::protocol(format!("Kafka says nothing of {partition}")))?;
        Ok(found.error_code)
    }

    async fn log_in(&mut self, connection: &Connection, mechanism: Sasl) -> Result<()> {
        let keys = connection.credentials().await?;
        let (user, password) = keys.user.zip(keys.password).ok_or_else(|| {
            Error::invalid("a login to Kafka needs user and password in keys_file")
        })?;
        let name = match mechanism {
            Sasl::Plain => "PLAIN",
            Sasl::ScramSha256 => "SCRAM-SHA-256",
            Sasl::ScramSha512 => "SCRAM-SHA-512",
        };
        let offered =
            self.ask(&SaslHandshakeRequest::default().with_mechanism(name.into()), 1..=1).await?;
        if offered.error_code != 0 {
            return Err(Error::denied(format!(
                "{} does not take {name}; it offers {:?}",
                self.address, offered.mechanisms
            )));
        }
        if mechanism == Sasl::Plain {
            return self.authenticate(format!("\0{user}\0{password}")).await.map(drop);
        }
        let scram = Scram::new(mechanism, &user)?;
        let challenge = self.authenticate(scram.first()).await?;
        let (proof, expected) = scram.answer(&String::from_utf8_lossy(&challenge), &password)?;
        if !self.authenticate(proof).await?.starts_with(expected.as_bytes()) {
            return Err(Error::denied(format!(
                "{} does not prove that it knows the password",
                self.address
            )));
        }
        Ok(())
    }

    async fn authenticate(&mut self, message: String) -> Result<Bytes> {
        let answer = self
            .ask(&SaslAuthenticateRequest::default().with_auth_bytes(message.into()), 0..=1)
            .await?;
        // The broker's own message may quote what was sent.
        refusal(answer.error_code, &"the login").map_or(Ok(()), Err)?;
        if let Ok(lifetime_ms @ 1..) = u64::try_from(answer.session_lifetime_ms) {
            self.expires_at = Instant::now().checked_add(Duration::from_millis(lifetime_ms / 2));
        }
        Ok(answer.auth_bytes)
    }

    /// Sends a request in the newest version that both sides know.
    pub(super) async fn ask<R: Request>(
        &mut self,
        request: &R,
        known: RangeInclusive<i16>,
    ) -> Result<R::Response> {
        let offered = self.versions.iter().find(|api| api.api_key == R::KEY);
        let version = offered.and_then(|api| {
            known.rev().find(|it| (api.min_version..=api.max_version).contains(it))
        });
        let version = version.ok_or_else(|| {
            Error::protocol(format!(
                "{} takes no known version of request {}: Kafka 1.0 or later is needed",
                self.address,
                R::KEY
            ))
        })?;
        self.exchange(request, version).await
    }

    async fn exchange<R: Request>(&mut self, request: &R, version: i16) -> Result<R::Response> {
        self.requests_count = self.requests_count.wrapping_add(1) & i32::MAX;
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_correlation_id(self.requests_count)
            .with_client_id(Some(self.client_id.clone()));
        let mut frame = BytesMut::new();
        header
            .encode(&mut frame, R::header_version(version))
            .and_then(|()| request.encode(&mut frame, version))
            .map_err(Error::invalid)?;
        let (address, frames) = (&self.address, &mut self.frames);
        let mut answer = in_time(address, async {
            frames.send(frame.freeze()).await?;
            Ok(frames.next().await.ok_or_else(|| closed(address))??.freeze())
        })
        .await?;
        let malformed = |error| {
            Error::protocol(format!("the answer of {address} to request {}: {error}", R::KEY))
        };
        let header = ResponseHeader::decode(&mut answer, R::Response::header_version(version))
            .map_err(malformed)?;
        if header.correlation_id != self.requests_count {
            return Err(Error::protocol(format!("{address} answers another request")));
        }
        R::Response::decode(&mut answer, version).map_err(malformed)
    }
}

/// Returns the error that a code stands for, if any.
pub(super) fn refusal(code: i16, subject: &dyn Display) -> Option<Error> {
    let error = ResponseError::try_from_code(code)?;
    let message = format!("Kafka refuses {subject}: {error}");
    Some(match error {
        ResponseError::TopicAuthorizationFailed
        | ResponseError::GroupAuthorizationFailed
        | ResponseError::SaslAuthenticationFailed => Error::denied(message),
        ResponseError::UnknownTopicOrPartition => {
            Error::new(model::sqlstate::UNDEFINED_OBJECT, format!("{subject} does not exist"))
        }
        _ => Error::unavailable(message),
    })
}

pub(super) fn topic_name(name: &str) -> TopicName {
    TopicName(name.to_owned().into())
}
