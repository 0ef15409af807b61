//! Gives each request of the service `rows` to the subsystem that has a request of its name.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, StreamExt};
use model::wire::Reader;
use replication::transport::{Answer, Answers, CallError, Service};
use serde::de::{self, DeserializeOwned, Deserializer, Visitor};

use crate::Cluster;
use crate::rpc::{Answered, Request, decode, encode_response, failed};

/// A request that this node answers.
pub(crate) trait Handler: Request {
    /// Does what the request asks for.
    fn answer(
        self,
        cluster: &Arc<Cluster>,
        payload: Bytes,
    ) -> impl Future<Output = Answered<Self::Reply>> + Send;
}

type Route = fn(Arc<Cluster>, Bytes) -> BoxFuture<'static, Answer>;
type StreamRoute = fn(&Cluster, &Bytes) -> Result<Answers, CallError>;

/// The cluster as a service. It does not keep the cluster alive.
pub(crate) struct RowsService {
    cluster: Weak<Cluster>,
    routes: BTreeMap<&'static str, Route>,
    stream: StreamRoute,
}

impl RowsService {
    pub(crate) fn new(cluster: Weak<Cluster>, stream: StreamRoute) -> Self {
        Self { cluster, routes: BTreeMap::new(), stream }
    }

    /// Adds the requests of a subsystem.
    pub(crate) fn with<R: Handler>(mut self) -> Self {
        for &name in variant_names::<R>() {
            let earlier = self.routes.insert(name, serve::<R>);
            assert!(earlier.is_none(), "two subsystems have a request {name}");
        }
        self
    }

    fn route(&self, message: &[u8]) -> Result<Route, CallError> {
        let head = Reader::new(message).bytes();
        let head = head.map_err(|error| CallError::Refused(error.to_string()))?;
        // A head is `"Name"` or `{"Name":…}`.
        let name = head.split(|byte| *byte == b'"').nth(1).unwrap_or_default();
        let name = String::from_utf8_lossy(name);
        let unknown = || CallError::Refused(format!("request: unknown variant `{name}`"));
        self.routes.get(&*name).copied().ok_or_else(unknown)
    }

    fn cluster(&self) -> Result<Arc<Cluster>, CallError> {
        self.cluster.upgrade().ok_or_else(|| CallError::Refused("the node is stopping".to_owned()))
    }
}

impl Service for RowsService {
    fn call(self: Arc<Self>, request: Bytes) -> BoxFuture<'static, Answer> {
        Box::pin(async move {
            let (cluster, route) = (self.cluster()?, self.route(&request)?);
            route(cluster, request).await
        })
    }

    fn stream(self: Arc<Self>, request: Bytes) -> Answers {
        let answers = self.cluster().and_then(|cluster| (self.stream)(&cluster, &request));
        answers.unwrap_or_else(|error| stream::once(async { Err(error) }).boxed())
    }
}

fn serve<R: Handler>(cluster: Arc<Cluster>, message: Bytes) -> BoxFuture<'static, Answer> {
    Box::pin(async move {
        let (request, payload) = decode::<R>(&message)?;
        let answer = request.answer(&cluster, payload).await;
        let (response, payload) = answer.unwrap_or_else(|error| (failed(&error), Bytes::new()));
        Ok(encode_response(&response, &payload))
    })
}

/// Returns the names of an enum's variants, which serde passes to any deserializer.
fn variant_names<T: DeserializeOwned>() -> &'static [&'static str] {
    let mut recorder = NameRecorder(&[]);
    drop(T::deserialize(&mut recorder));
    recorder.0
}

/// A deserializer that records those names, and yields no value.
struct NameRecorder(&'static [&'static str]);

impl<'de> Deserializer<'de> for &mut NameRecorder {
    type Error = de::value::Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Self::Error> {
        Err(de::Error::custom("only the names are read"))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Self::Error> {
        self.0 = variants;
        self.deserialize_any(visitor)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit
        unit_struct newtype_struct seq tuple tuple_struct map struct identifier ignored_any
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use model::wire::Write;

    use super::*;
    use crate::backup::BackupEnvelope;
    use crate::census::CensusEnvelope;
    use crate::change_log::host::LogEnvelope;
    use crate::maintenance::messages::MaintenanceRequest;
    use crate::read::messages::ReadRequest;
    use crate::replicas::messages::ReplicaRequest;
    use crate::rpc::{Response, decode_response, encode};
    use crate::transaction::messages::TransactionRequest;
    use crate::write::messages::WriteRequest;

    const MESSAGES: &str = include_str!("../../tests/fixtures/rows_0.4.0.txt");
    const PAYLOAD: &[u8] = b"\"payload\"";

    fn messages(kind: &str) -> Vec<Bytes> {
        let lines = MESSAGES.lines().filter_map(|line| line.strip_prefix(kind));
        let framed = lines.map(|head| {
            let mut message = Vec::new();
            message.put_bytes(head.trim_start().as_bytes());
            message.extend_from_slice(PAYLOAD);
            Bytes::from(message)
        });
        framed.collect()
    }

    fn check_subsystem<R: Request>(subsystem: &str) -> usize {
        let service = crate::rows_service(Weak::new());
        let mut names = BTreeSet::new();
        for message in messages(&format!("{subsystem} asks")) {
            assert!(service.route(&message).is_ok(), "{message:?}");
            let (request, payload) = decode::<R>(&message).unwrap();
            assert_eq!(encode(&request, &payload), message);
            let head = Reader::new(&message).bytes().unwrap();
            names.insert(head.split(|byte| *byte == b'"').nth(1).unwrap().to_vec());
        }
        for (kind, is_own) in [(subsystem, true), ("any", false)] {
            for message in messages(&format!("{kind} answers")) {
                let (response, payload) = decode_response::<R::Reply>(&message).unwrap();
                assert_eq!(matches!(response, Response::Reply(_)), is_own, "{message:?}");
                assert_eq!(encode_response(&response, &payload), message);
            }
        }
        names.len()
    }

    #[test]
    fn all_messages_of_0_4_0_are_read_and_written_byte_for_byte() {
        let requests = [
            check_subsystem::<WriteRequest>("write"),
            check_subsystem::<ReadRequest>("read"),
            check_subsystem::<TransactionRequest>("transaction"),
            check_subsystem::<ReplicaRequest>("replicas"),
            check_subsystem::<MaintenanceRequest>("maintenance"),
            check_subsystem::<CensusEnvelope>("census"),
            check_subsystem::<LogEnvelope>("change_log"),
            check_subsystem::<BackupEnvelope>("backup"),
        ];
        assert_eq!(requests.iter().sum::<usize>(), 29);
    }

    #[test]
    fn an_unknown_or_broken_request_is_refused() {
        let service = crate::rows_service(Weak::new());
        for message in [&b"\x07\"Later\""[..], b"\x09\"Files\"", b"\x02{}", b""] {
            assert!(matches!(service.route(message), Err(CallError::Refused(_))), "{message:?}");
        }
    }
}
