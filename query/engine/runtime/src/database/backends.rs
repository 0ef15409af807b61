//! The connections of this node by process id, and how they are cancelled and terminated.
//!
//! The upper bits of a process id name the node, so that it is unique in the cluster and a signal finds its way.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};

use meta::Catalog;
use model::NodeId;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;
use values::error::{Error, Result};
use values::token::StatementToken;

use crate::access::{Identity, may_signal, may_watch};

/// How many process ids each node has, and after how many node ids their ranges repeat.
const PIDS_OF_NODE: i32 = 1 << 20;
const PID_RANGES: u64 = 1 << 11;

/// What is done to a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Signal {
    /// Nothing: the answer says whether it exists.
    Probe,
    Cancel,
    Terminate,
}

/// What became of a signal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Signalled {
    Sent,
    NotFound,
    Denied,
}

/// Stops what a session runs.
#[derive(Clone, Debug, Default)]
pub struct CancelHandle(Arc<Mutex<Weak<StatementToken>>>);

impl CancelHandle {
    /// Ends the running statement with 57014; does nothing where none runs.
    pub fn cancel(&self) {
        self.token().inspect(|token| token.cancel());
    }

    /// Returns the token that it cancels.
    pub fn token(&self) -> Option<Arc<StatementToken>> {
        self.0.lock().upgrade()
    }

    /// Cancels another token from now on, and returns the previous one.
    pub fn replace(&self, token: Weak<StatementToken>) -> Weak<StatementToken> {
        std::mem::replace(&mut self.0.lock(), token)
    }
}

/// A session as other sessions see it.
#[derive(Debug)]
pub struct Backend {
    pub who: Identity,
    /// Unset if the session has no connection of its own, as over HTTP.
    registered: OnceLock<(i32, Arc<Backends>)>,
    /// Cancels the statement that runs.
    pub running: CancelHandle,
    reason: OnceLock<Error>,
    terminated: CancellationToken,
}

impl Backend {
    pub fn new(who: Identity) -> Self {
        let (registered, running, reason, terminated) = Default::default();
        Self { who, registered, running, reason, terminated }
    }

    /// Returns the process id; 0 without a connection.
    pub fn pid(&self) -> i32 {
        self.registered.get().map_or(0, |(pid, _)| *pid)
    }

    /// Cancels the running statement and refuses all later ones.
    pub(crate) fn terminate(&self, reason: Error) {
        self.reason.get_or_init(|| reason);
        self.terminated.cancel();
        self.running.cancel();
    }

    /// Fails with the reason if the session was terminated.
    pub fn check(&self) -> Result<()> {
        self.reason.get().cloned().map_or(Ok(()), Err)
    }

    pub async fn terminated(&self) {
        self.terminated.cancelled().await;
    }
}

impl Drop for Backend {
    fn drop(&mut self) {
        if let Some((pid, all)) = self.registered.get() {
            all.0.lock().by_pid.remove(pid);
        }
    }
}

/// The connections of this node.
#[derive(Debug, Default)]
pub struct Backends(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    last_number: i32,
    by_pid: BTreeMap<i32, Weak<Backend>>,
}

impl Backends {
    /// Gives a session its process id.
    ///
    /// # Errors
    /// 53300 if all are in use.
    pub fn register(self: &Arc<Self>, backend: &Arc<Backend>, node: NodeId) -> Result<i32> {
        let mut state = self.0.lock();
        let mut numbers = (state.last_number + 1..PIDS_OF_NODE).chain(1..=state.last_number);
        let free = numbers.find(|number| !state.by_pid.contains_key(&(pid_base(node) + number)));
        state.last_number =
            free.ok_or_else(|| Error::new("53300", "sorry, too many clients already"))?;
        let (pid, _) = backend
            .registered
            .get_or_init(|| (pid_base(node) + state.last_number, Arc::clone(self)));
        state.by_pid.insert(*pid, Arc::downgrade(backend));
        Ok(*pid)
    }

    /// Returns the connections that a user may see.
    pub fn visible(&self, catalog: &Catalog, who: Identity) -> Vec<Arc<Backend>> {
        let mut all = self.all();
        all.retain(|one| may_watch(catalog, who, one.who));
        all
    }

    /// Returns all connections. The caller filters them outside of the lock, which a backend takes when it is dropped.
    pub fn all(&self) -> Vec<Arc<Backend>> {
        self.0.lock().by_pid.values().filter_map(Weak::upgrade).collect()
    }

    /// Signals a connection of the sender's tenant, or of its instance.
    pub fn signal(&self, catalog: &Catalog, from: Identity, pid: i32, signal: Signal) -> Signalled {
        let found = self.0.lock().by_pid.get(&pid).and_then(Weak::upgrade);
        let Some(backend) = found
            .filter(|found| catalog.quota_id(found.who.tenant) == catalog.quota_id(from.tenant))
        else {
            return Signalled::NotFound;
        };
        if !may_signal(catalog, from, backend.who) {
            return Signalled::Denied;
        }
        match signal {
            Signal::Probe => {}
            Signal::Cancel => backend.running.cancel(),
            Signal::Terminate => {
                let message = "terminating connection due to administrator command";
                backend.terminate(Error::new("57P01", message));
            }
        }
        Signalled::Sent
    }
}

/// Returns whether a process id lies in the range of a node.
pub(crate) fn is_of_node(pid: i32, node: NodeId) -> bool {
    pid > 0 && pid - pid % PIDS_OF_NODE == pid_base(node)
}

fn pid_base(node: NodeId) -> i32 {
    (node.0.saturating_sub(1) % PID_RANGES) as i32 * PIDS_OF_NODE
}
