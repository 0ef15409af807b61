//! The way from this node to the keeper of locks, which is the leading meta member.

use std::sync::Arc;
use std::time::Duration;

use model::NodeId;
use parking_lot::Mutex;
use replication::transport::Transport;
use tokio::time::{sleep, timeout};

use crate::coordination::keeper::{Keeper, LOCKS, Request, Response};
use crate::error::{Error, Result};
use crate::rpc::{decode, encode};

/// How long one request to the keeper may take.
pub(super) const TIMEOUT: Duration = Duration::from_secs(3);
/// How long a statement waits for a keeper, and the pause between its attempts.
pub(super) const DEADLINE: Duration = Duration::from_secs(30);
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct KeeperLink {
    pub(super) here: Arc<Keeper>,
    /// `None` for a single server.
    pub(super) transport: Option<Arc<dyn Transport>>,
    /// The node that last answered as keeper.
    keeper: Mutex<Option<NodeId>>,
}

impl KeeperLink {
    pub(super) fn new(here: Arc<Keeper>, transport: Option<Arc<dyn Transport>>) -> Self {
        Self { here, transport, keeper: Mutex::default() }
    }

    pub(super) fn knows_keeper(&self) -> bool {
        self.keeper.lock().is_some()
    }

    /// Asks the keeper once. Returns `None` if none answers.
    pub(super) async fn ask(&self, request: &Request) -> Option<Response> {
        let answered = timeout(TIMEOUT, self.ask_leader(request)).await.ok().flatten();
        let answered = answered.filter(|(_, response)| !matches!(response, Response::NotLeader));
        let (keeper, response) = answered.unzip();
        *self.keeper.lock() = keeper;
        response
    }

    async fn ask_leader(&self, request: &Request) -> Option<(NodeId, Response)> {
        let known = *self.keeper.lock();
        let leader = match known {
            Some(leader) => leader,
            None => self.here.meta.nodes().await.ok()?.0,
        };
        let Some(transport) = self.transport.as_ref().filter(|_| leader != self.here.node) else {
            return Some((leader, self.here.answer(request).await));
        };
        let call = match request.has_small_reply() {
            true => transport.call_small(leader, LOCKS, encode(request, &[]), TIMEOUT),
            false => transport.call(leader, LOCKS, encode(request, &[]), TIMEOUT),
        };
        let answer = tokio::select! {
            answer = call => answer,
            // The keeper may be cut off, or stand still.
            () = Box::pin(self.here.meta.wait_for_other_leader(leader)) => return None,
        };
        let answer = answer.and_then(|answer| decode(&answer));
        let logged = answer.inspect_err(|error| tracing::debug!(%error, "no answer about locks"));
        Some((leader, logged.ok()?.0))
    }
}

/// Returns the error of a statement that has waited in vain for a keeper of `what`.
pub(super) fn no_keeper(what: &str) -> Error {
    Error::Unanswered(format!("{what} are unavailable: no leader of the catalog answers for them"))
}

pub(super) async fn until_answered<T, F: Future<Output = Option<T>>>(
    attempt: impl Fn() -> F,
) -> Result<T> {
    let attempts = async {
        loop {
            match attempt().await {
                Some(answer) => return answer,
                None => sleep(RETRY_DELAY).await,
            }
        }
    };
    timeout(DEADLINE, attempts).await.map_err(|_| no_keeper("advisory locks"))
}
