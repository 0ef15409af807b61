//! The called end of a multiplexed stream. Each call runs in a task of its own, so a slow one delays
//! no other. The tasks are aborted when the stream ends.

use std::collections::HashMap;
use std::future::{Ready, ready};
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::{FutureExt, Stream, StreamExt};
use model::wire::{Decoded, malformed};
use tokio::task::{AbortHandle, JoinSet};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tonic::server::StreamingService;
use tonic::{Request, Response, Status, Streaming};

use super::{CALLS_MAX, Frame};
use crate::transport::Services;

/// Accepts a multiplexed stream.
pub(in crate::grpc) struct MultiplexService {
    pub(in crate::grpc) services: Services,
    /// Cancelled when the port closes.
    pub(in crate::grpc) stop: CancellationToken,
}

/// The frames to the caller. Polling it also reads the caller's frames, so no call is begun while
/// the caller does not take its replies.
pub(in crate::grpc) struct ReplyFrames {
    requests: Streaming<Bytes>,
    services: Services,
    /// `None` once the caller was told that this node is stopping.
    stop: Option<Pin<Box<WaitForCancellationFutureOwned>>>,
    /// Each task yields the id of its call and the reply.
    tasks: JoinSet<(u64, Bytes)>,
    /// The calls that are neither answered nor cancelled.
    running: HashMap<u64, AbortHandle>,
    /// The last call that was begun.
    last_id: u64,
}

impl StreamingService<Bytes> for MultiplexService {
    type Response = Bytes;
    type ResponseStream = ReplyFrames;
    type Future = Ready<Result<Response<ReplyFrames>, Status>>;

    fn call(&mut self, request: Request<Streaming<Bytes>>) -> Self::Future {
        ready(Ok(Response::new(ReplyFrames {
            requests: request.into_inner(),
            services: self.services.clone(),
            stop: Some(Box::pin(self.stop.clone().cancelled_owned())),
            tasks: JoinSet::new(),
            running: HashMap::new(),
            last_id: 0,
        })))
    }
}

impl ReplyFrames {
    fn receive(&mut self, bytes: &Bytes) -> Decoded<()> {
        match Frame::decode(bytes)? {
            Frame::Call { .. } if self.stop.is_none() => {}
            Frame::Call { id, .. } if id <= self.last_id || self.running.len() >= CALLS_MAX => {
                return malformed(format!("call {id} is out of order, or one too many"));
            }
            Frame::Call { id, service, request } => {
                let (services, request) = (self.services.clone(), bytes.slice_ref(request));
                let task = self.tasks.spawn(answer(services, service.to_owned(), id, request));
                self.running.insert(id, task);
                self.last_id = id;
            }
            Frame::Cancel { id } => {
                if let Some(task) = self.running.remove(&id) {
                    task.abort();
                }
            }
            _ => return malformed("the caller has sent a reply"),
        }
        Ok(())
    }
}

impl Stream for ReplyFrames {
    type Item = Result<Bytes, Status>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        if this.stop.as_mut().is_some_and(|stop| stop.as_mut().poll(context).is_ready()) {
            this.stop = None;
            return Poll::Ready(Some(Ok(Frame::Stopping { last_id: this.last_id }.encode())));
        }
        while let Poll::Ready(request) = this.requests.poll_next_unpin(context) {
            // A caller ends its frames only when it waits for no reply.
            let Some(Ok(request)) = request else { return Poll::Ready(request) };
            if let Err(error) = this.receive(&request) {
                return Poll::Ready(Some(Err(Status::invalid_argument(error.to_string()))));
            }
        }
        while let Poll::Ready(Some(ended)) = this.tasks.poll_join_next(context) {
            if let Ok((id, reply)) = ended
                && this.running.remove(&id).is_some()
            {
                return Poll::Ready(Some(Ok(reply)));
            }
        }
        let is_drained = this.stop.is_none() && this.running.is_empty();
        if is_drained { Poll::Ready(None) } else { Poll::Pending }
    }
}

/// Runs one call. Returns its id and its reply.
async fn answer(services: Services, service: String, id: u64, request: Bytes) -> (u64, Bytes) {
    let outcome = AssertUnwindSafe(services.call(&service, request)).catch_unwind().await;
    let reply = match outcome {
        Ok(Ok(body)) => Frame::Answer { id, body: &body }.encode(),
        Ok(Err(error)) => Frame::Refusal { id, reason: &error.to_string() }.encode(),
        Err(_) => Frame::Failure { id }.encode(),
    };
    (id, reply)
}
