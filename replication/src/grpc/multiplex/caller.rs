//! The calling end of a multiplexed stream.
//!
//! Calls wait in a table. HTTP/2 takes their frames from it whenever it can write, and a task reads
//! the replies. The table knows which calls were taken, so when the stream breaks only those have
//! an unknown outcome.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::Stream;
use futures::task::AtomicWaker;
use model::NodeId;
use model::wire::{Decoded, malformed};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio_util::task::AbortOnDropHandle;
use tonic::Request;
use tonic::transport::Channel;

use super::{CALLS_MAX, Frame, METHOD, REQUEST_BYTES_MAX};
use crate::grpc::BytesCodec;
use crate::grpc::client::{grpc, path, root_cause};
use crate::transport::{Answer, CallError};

const STREAM_ENDED: &str = "the stream to it has ended";

/// The multiplexed stream to one node, if there is one. Dropping it ends the stream.
pub(in crate::grpc) struct Multiplexer {
    node: NodeId,
    channel: Channel,
    runtime: Handle,
    stream: Mutex<Option<RunningStream>>,
}

struct RunningStream {
    table: Arc<CallTable>,
    _reader: AbortOnDropHandle<()>,
}

/// The calls of one stream.
#[derive(Default)]
struct CallTable {
    state: Mutex<TableState>,
    /// The task of HTTP/2 that takes frames.
    writer: AtomicWaker,
}

#[derive(Default)]
struct TableState {
    phase: Phase,
    waiting: BTreeMap<u64, WaitingCall>,
    /// The last call that was added.
    last_id: u64,
    /// The last call that HTTP/2 has taken.
    sent_id: u64,
    /// Cancellations that are not sent yet. They go before further calls, which bounds their number.
    cancelled: Vec<u64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Opening,
    /// The only phase in which calls are added.
    Open,
    /// The callee is stopping.
    Draining,
    Closed,
}

struct WaitingCall {
    service: &'static str,
    request: Bytes,
    outcome: oneshot::Sender<Outcome>,
}

#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    Answered(Bytes),
    Refused(String),
    Unknown(String),
    NotBegun,
}

/// A call in a table. Dropping it cancels the call.
struct CallHandle {
    table: Arc<CallTable>,
    id: u64,
    outcome: oneshot::Receiver<Outcome>,
}

/// The frames to the callee.
struct RequestFrames(Arc<CallTable>);

/// Closes a table when its reader ends or is aborted.
struct CloseOnDrop(Arc<CallTable>);

impl Multiplexer {
    /// Makes a multiplexer without a stream. Its task will run on `runtime`.
    pub(in crate::grpc) fn new(node: NodeId, channel: Channel, runtime: Handle) -> Self {
        Self { node, channel, runtime, stream: Mutex::new(None) }
    }

    /// Returns the connection of the stream.
    pub(in crate::grpc) fn channel(&self) -> Channel {
        self.channel.clone()
    }

    /// Begins to open a stream, unless there is one.
    pub(in crate::grpc) fn open(&self) {
        let mut stream = self.stream.lock();
        if stream.as_ref().is_some_and(|stream| stream.table.state.lock().phase != Phase::Closed) {
            return;
        }
        let table = Arc::<CallTable>::default();
        let reader = run_stream(self.node, self.channel(), CloseOnDrop(Arc::clone(&table)));
        let reader = AbortOnDropHandle::new(self.runtime.spawn(reader));
        *stream = Some(RunningStream { table, _reader: reader });
    }

    /// Makes a call over the stream. Returns `None` if the node has not begun it and never will: no
    /// stream is open, it is full, the request is large, or the stream has ended before the call.
    pub(in crate::grpc) async fn call(
        &self,
        service: &'static str,
        request: Bytes,
    ) -> Option<Answer> {
        let mut call = self.table()?.add(service, request)?;
        let outcome = (&mut call.outcome).await;
        match outcome.unwrap_or_else(|_| Outcome::Unknown(STREAM_ENDED.to_owned())) {
            Outcome::Answered(body) => Some(Ok(body)),
            Outcome::Refused(reason) => Some(Err(CallError::Refused(reason))),
            Outcome::Unknown(reason) => Some(Err(CallError::Unknown { node: self.node, reason })),
            Outcome::NotBegun => None,
        }
    }

    fn table(&self) -> Option<Arc<CallTable>> {
        self.stream.lock().as_ref().map(|stream| Arc::clone(&stream.table))
    }
}

async fn run_stream(node: NodeId, channel: Channel, table: CloseOnDrop) {
    if let Err(reason) = Box::pin(read_replies(channel, Arc::clone(&table.0))).await {
        tracing::debug!(%node, %reason, "the multiplexed stream to a node has broken");
        table.0.close(&reason);
    }
}

/// Opens the stream, and passes on its replies until it ends. The error is the reason of a break.
async fn read_replies(channel: Channel, table: Arc<CallTable>) -> Result<(), String> {
    let path = path("node", METHOD).map_err(|error| error.to_string())?;
    let mut client = grpc(channel);
    client.ready().await.map_err(|error| error.to_string())?;
    let requests = Request::new(RequestFrames(Arc::clone(&table)));
    let opened = client.streaming(requests, path, BytesCodec).await;
    let mut replies = opened.map_err(|status| root_cause(&status))?.into_inner();
    table.state.lock().phase = Phase::Open;
    loop {
        let reply = replies.message().await.map_err(|status| root_cause(&status))?;
        let Some(reply) = reply else { return Ok(()) };
        table.receive(&reply).map_err(|error| error.to_string())?;
    }
}

impl CallTable {
    fn add(self: Arc<Self>, service: &'static str, request: Bytes) -> Option<CallHandle> {
        let mut state = self.state.lock();
        let has_room = request.len() <= REQUEST_BYTES_MAX && state.waiting.len() < CALLS_MAX;
        if state.phase != Phase::Open || !has_room {
            return None;
        }
        let (id, (sender, outcome)) = (state.last_id + 1, oneshot::channel());
        state.last_id = id;
        state.waiting.insert(id, WaitingCall { service, request, outcome: sender });
        drop(state);
        self.writer.wake();
        Some(CallHandle { table: self, id, outcome })
    }

    fn receive(&self, bytes: &Bytes) -> Decoded<()> {
        let (id, outcome) = match Frame::decode(bytes)? {
            Frame::Answer { id, body } => (id, Outcome::Answered(bytes.slice_ref(body))),
            Frame::Refusal { id, reason } => (id, Outcome::Refused(reason.to_owned())),
            Frame::Failure { id } => (id, Outcome::Unknown("its service has panicked".to_owned())),
            Frame::Stopping { last_id } => {
                let mut state = self.state.lock();
                state.phase = Phase::Draining;
                state.hand_back_after(last_id);
                return Ok(());
            }
            Frame::Call { .. } | Frame::Cancel { .. } => {
                return malformed("the callee has sent a request");
            }
        };
        let call = self.state.lock().waiting.remove(&id);
        if let Some(call) = call {
            call.finish(outcome);
        }
        Ok(())
    }

    /// Ends all calls, and the frames to the callee.
    fn close(&self, reason: &str) {
        let mut state = self.state.lock();
        state.phase = Phase::Closed;
        let sent_id = state.sent_id;
        state.hand_back_after(sent_id);
        for call in std::mem::take(&mut state.waiting).into_values() {
            call.finish(Outcome::Unknown(reason.to_owned()));
        }
        drop(state);
        self.writer.wake();
    }
}

impl TableState {
    fn take_frame(&mut self) -> Option<Bytes> {
        if let Some(id) = self.cancelled.pop() {
            return Some(Frame::Cancel { id }.encode());
        }
        let (&id, call) = self.waiting.range(self.sent_id + 1..).next()?;
        self.sent_id = id;
        Some(Frame::Call { id, service: call.service, request: &call.request }.encode())
    }

    fn hand_back_after(&mut self, id: u64) {
        for call in self.waiting.split_off(&id.saturating_add(1)).into_values() {
            call.finish(Outcome::NotBegun);
        }
    }
}

impl WaitingCall {
    fn finish(self, outcome: Outcome) {
        if self.outcome.send(outcome).is_err() {
            tracing::trace!("a call was cancelled while its reply arrived");
        }
    }
}

impl Stream for RequestFrames {
    type Item = Bytes;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Bytes>> {
        self.0.writer.register(context.waker());
        let mut state = self.0.state.lock();
        if state.phase == Phase::Closed {
            return Poll::Ready(None);
        }
        state.take_frame().map_or(Poll::Pending, |frame| Poll::Ready(Some(frame)))
    }
}

impl Drop for CallHandle {
    fn drop(&mut self) {
        let mut state = self.table.state.lock();
        // A call that was not sent just leaves the table.
        if state.waiting.remove(&self.id).is_some() && self.id <= state.sent_id {
            state.cancelled.push(self.id);
            drop(state);
            self.table.writer.wake();
        }
    }
}

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.0.close(STREAM_ENDED);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open_table() -> Arc<CallTable> {
        let table = Arc::<CallTable>::default();
        table.state.lock().phase = Phase::Open;
        table
    }

    fn add(table: &Arc<CallTable>) -> Option<CallHandle> {
        Arc::clone(table).add("echo", Bytes::new())
    }

    fn take_frames(table: &CallTable) -> Vec<Bytes> {
        std::iter::from_fn(|| table.state.lock().take_frame()).collect()
    }

    fn call_frame(id: u64) -> Bytes {
        Frame::Call { id, service: "echo", request: &[] }.encode()
    }

    #[test]
    fn a_break_leaves_only_the_sent_calls_in_doubt() {
        let table = open_table();
        let mut sent = add(&table).unwrap();
        assert_eq!(take_frames(&table), [call_frame(1)]);
        let mut unsent = add(&table).unwrap();
        table.close("reset");
        assert_eq!(sent.outcome.try_recv().unwrap(), Outcome::Unknown("reset".to_owned()));
        assert_eq!(unsent.outcome.try_recv().unwrap(), Outcome::NotBegun);
        assert!(add(&table).is_none());
    }

    #[test]
    fn a_stopping_callee_hands_back_the_calls_after_its_last() {
        let table = open_table();
        let (mut begun, mut late) = (add(&table).unwrap(), add(&table).unwrap());
        assert_eq!(take_frames(&table), [call_frame(1), call_frame(2)]);
        table.receive(&Frame::Stopping { last_id: 1 }.encode()).unwrap();
        assert_eq!(late.outcome.try_recv().unwrap(), Outcome::NotBegun);
        assert!(add(&table).is_none());
        table.receive(&Frame::Answer { id: 1, body: &[7] }.encode()).unwrap();
        assert_eq!(begun.outcome.try_recv().unwrap(), Outcome::Answered(vec![7_u8].into()));
    }

    #[test]
    fn a_dropped_call_is_cancelled_before_later_calls_or_never_sent() {
        let table = open_table();
        let sent = add(&table).unwrap();
        assert_eq!(take_frames(&table), [call_frame(1)]);
        let (unsent, _later) = (add(&table).unwrap(), add(&table).unwrap());
        drop((sent, unsent));
        assert_eq!(take_frames(&table), [Frame::Cancel { id: 1 }.encode(), call_frame(3)]);
    }

    #[test]
    fn a_table_takes_neither_a_large_request_nor_too_many() {
        let table = open_table();
        let large = Bytes::from(vec![0_u8; REQUEST_BYTES_MAX + 1]);
        assert!(Arc::clone(&table).add("echo", large).is_none());
        let mut calls: Vec<CallHandle> = std::iter::from_fn(|| add(&table)).collect();
        assert_eq!(calls.len(), CALLS_MAX);
        calls.clear();
        assert!(add(&table).is_some());
    }
}
