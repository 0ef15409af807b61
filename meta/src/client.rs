//! What the rest of the program talks to: a cached catalog, and a way to change it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use model::{NodeId, TenantId};
use replication::transport::{CallError, Transport};
use replication::{Group, GroupStatus};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::catalog::Catalog;
use crate::command::{Command, Reply};
use crate::error::{Error, Result};
use crate::lease::Lease;
use crate::limits::RateGroup;
use crate::placement::NodeLoad;
use crate::receipts::Ticket;
use crate::service::{
    COMMAND_TIMEOUT, META, MetaService, NodeReport, Request, Response, decode, encode,
};

/// How long a change of the catalog may take.
const DEADLINE: Duration = Duration::from_secs(30);
/// How long a request is sent again after its answer was lost. It outlasts a few elections.
const REPEAT_FOR: Duration = Duration::from_secs(8);
/// How long one waits for another leader before asking again.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// How often a caller that waits for a silent leader asks whether another one leads.
const LEADER_POLL: Duration = Duration::from_millis(400);
/// Asks for the version of the leader's catalog.
const VERSION: Request = Request::Version { passed_on: false, lease: None };

/// Reads and changes the catalog. Clones share one cache.
#[derive(Clone, Debug)]
pub struct MetaClient {
    pub(crate) catalog: watch::Receiver<Arc<Catalog>>,
    /// The member of this process.
    pub(crate) here: Option<Arc<MetaService>>,
    /// The way to the members of other processes.
    pub(crate) transport: Option<Arc<dyn Transport>>,
    pub(crate) lease: Arc<Lease>,
    /// Counts which member a node without one of its own asks first.
    first_asked: Arc<AtomicUsize>,
}

impl MetaClient {
    pub(crate) fn new(
        catalog: watch::Receiver<Arc<Catalog>>,
        here: Option<Arc<MetaService>>,
        transport: Option<Arc<dyn Transport>>,
    ) -> Self {
        Self { catalog, here, transport, lease: Arc::default(), first_asked: Arc::default() }
    }

    /// Returns the catalog as this process knows it; never leaves the process.
    pub fn catalog(&self) -> Arc<Catalog> {
        Arc::clone(&self.catalog.borrow())
    }

    /// Returns the catalog as it changes.
    pub fn watch(&self) -> watch::Receiver<Arc<Catalog>> {
        self.catalog.clone()
    }

    /// Changes the catalog. When this returns, the change is in this process's cache, and statements
    /// that start on other nodes see it.
    ///
    /// # Errors
    /// `Refused`: nothing changed. `Unavailable`: nobody leads. `Unknown`: an answer was lost, and
    /// no leader told the outcome in time.
    pub fn submit<'a>(&'a self, command: &'a Command) -> BoxFuture<'a, Result<Reply>> {
        Box::pin(async move {
            let deadline = Instant::now() + DEADLINE;
            let mut ticket = self.ticket_for(command);
            let mut last_attempt = deadline;
            loop {
                let request =
                    Request::Submit { command: command.clone(), ticket, passed_on: false };
                let failed = match self.ask(request).await {
                    Ok(Response::Answer(answer)) => {
                        let reply = answer.outcome?;
                        self.wait_for(answer.version, deadline).await?;
                        if command.is_published() {
                            self.publish().await;
                        }
                        return Ok(reply);
                    }
                    Ok(Response::NoLeader) => "no meta member leads".to_owned(),
                    Ok(Response::Unknown(reason)) if command.is_repeatable() => reason,
                    Ok(Response::Unknown(reason)) => {
                        let Some(ticket) = &mut ticket else { return Err(Error::Unknown(reason)) };
                        ticket.is_repeated = true;
                        last_attempt = last_attempt.min(Instant::now() + REPEAT_FOR);
                        self.ask_another_member_first();
                        reason
                    }
                    Ok(_) => return Err(Error::Corrupt("another answer was asked for".to_owned())),
                    Err(error) => error,
                };
                if Instant::now() + RETRY_DELAY >= last_attempt {
                    let may_be_done = ticket.is_some_and(|ticket| ticket.is_repeated);
                    return Err(if may_be_done {
                        Error::Unknown(failed)
                    } else {
                        Error::Unavailable(failed)
                    });
                }
                tokio::time::sleep(RETRY_DELAY).await;
            }
        })
    }

    /// Returns a ticket if the command needs one to be sent again.
    fn ticket_for(&self, command: &Command) -> Option<Ticket> {
        let catalog = self.catalog.borrow();
        let is_needed = self.transport.is_some() && !command.is_repeatable();
        // Before that, the log must stay readable for the release that wrote the directory.
        (is_needed && catalog.is_upgraded()).then(|| Ticket::new(catalog.version()))
    }

    /// Hears of what others have changed, for who did not find what may have been made this moment.
    /// Returns whether there was something. Where no member can tell, there was not.
    pub fn refresh(&self) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            if self.transport.is_none() {
                return false;
            }
            let known = self.catalog.borrow().version();
            match self.ask(VERSION).await {
                Ok(Response::Version(version)) if version > known => {
                    self.wait_for(version, Instant::now() + DEADLINE).await.is_ok()
                }
                Ok(_) => false,
                Err(error) => {
                    tracing::debug!(%error, "the catalog is as it was");
                    false
                }
            }
        })
    }

    /// Waits until a majority of the members follows a leader. Returns the version of its catalog.
    ///
    /// # Errors
    /// `Unavailable` if none does in time.
    pub fn wait_for_majority(&self) -> BoxFuture<'_, Result<u64>> {
        Box::pin(async move {
            let led = async {
                loop {
                    if let Ok(Response::Version(version)) = self.ask(VERSION).await {
                        return version;
                    }
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            };
            let led = tokio::time::timeout(COMMAND_TIMEOUT, led).await;
            led.map_err(|_| Error::Unavailable("no meta member leads".to_owned()))
        })
    }

    /// Waits for all that others have changed. Returns whether the cached catalog is known to have it.
    pub fn catch_up(&self) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            if self.transport.is_none() {
                return true;
            }
            let Ok(Response::Version(version)) = self.ask(VERSION).await else {
                return false;
            };
            self.wait_for(version, Instant::now() + DEADLINE).await.is_ok()
        })
    }

    /// Takes tokens out of the bucket that all nodes share for a tenant. Returns how many there were.
    ///
    /// # Errors
    /// `Unavailable` where no member leads.
    pub fn draw(
        &self,
        tenant: TenantId,
        group: RateGroup,
        wanted: u64,
    ) -> BoxFuture<'_, Result<u64>> {
        Box::pin(async move {
            match self.ask(Request::Draw { tenant, group, wanted, passed_on: false }).await {
                Ok(Response::Drawn(given)) => Ok(given),
                Ok(other) => Err(Error::Unavailable(format!("{other:?}"))),
                Err(error) => Err(Error::Unavailable(error)),
            }
        })
    }

    /// Gives a sign of life, with what this node carries.
    ///
    /// # Errors
    /// `Unavailable` where no member leads.
    pub fn heartbeat(&self, node: NodeId, load: NodeLoad) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            match self.ask(Request::Heartbeat { node, load, passed_on: false }).await {
                Ok(Response::Done) => Ok(()),
                Ok(other) => Err(Error::Unavailable(format!("{other:?}"))),
                Err(error) => Err(Error::Unavailable(error)),
            }
        })
    }

    /// Returns the meta member that leads, and what it knows of all nodes.
    ///
    /// # Errors
    /// `Unavailable` where no member leads.
    pub fn nodes(&self) -> BoxFuture<'_, Result<(NodeId, Vec<NodeReport>)>> {
        Box::pin(async move {
            match self.ask(Request::Nodes { passed_on: false }).await {
                Ok(Response::Nodes { leader, nodes }) => Ok((leader, nodes)),
                Ok(other) => Err(Error::Unavailable(format!("{other:?}"))),
                Err(error) => Err(Error::Unavailable(error)),
            }
        })
    }

    /// Returns what the member of this process knows of its group, and the bytes of memory its store
    /// takes; `None` where this process only follows.
    pub fn member(&self) -> Option<(GroupStatus, u64)> {
        self.here.as_ref().map(|here| here.watched())
    }

    /// Returns the term in which the member of this process leads, as far as it knows.
    pub fn leading_term(&self) -> Option<u64> {
        self.here.as_ref()?.group.leading_term()
    }

    /// Returns the member of this process in the catalog's group, if it has one.
    pub fn group(&self) -> Option<&Group> {
        self.here.as_ref().map(|here| &*here.group)
    }

    /// Returns once another node than `than` is known to lead.
    pub async fn wait_for_other_leader(&self, than: NodeId) {
        loop {
            tokio::time::sleep(LEADER_POLL).await;
            match tokio::time::timeout(LEADER_POLL, self.nodes()).await {
                Ok(Ok((leader, _))) if leader != than => return,
                Ok(_) => {}
                Err(_) => self.ask_another_member_first(),
            }
        }
    }

    /// Returns whether a majority confirms that the member of this process leads.
    pub async fn confirms_lead(&self) -> bool {
        let Some(here) = &self.here else { return false };
        here.group.read_barrier().await.is_ok()
    }

    /// Passes over the member that was asked first, because it may stand still.
    pub(crate) fn ask_another_member_first(&self) {
        self.first_asked.fetch_add(1, Ordering::Relaxed);
    }

    /// Asks the member of this process, else those of others, one after another.
    pub(crate) fn ask(
        &self,
        request: Request,
    ) -> BoxFuture<'_, std::result::Result<Response, String>> {
        Box::pin(async move {
            if let Some(here) = &self.here {
                return Ok(here.answer(request).await);
            }
            let Some(transport) = &self.transport else { return Err("no meta member".to_owned()) };
            let catalog = self.catalog();
            let request = encode(&request);
            let mut failed = "no meta member is known".to_owned();
            let mut members: Vec<_> = catalog.nodes().filter(|node| node.roles.meta).collect();
            let first = self.first_asked.load(Ordering::Relaxed) % members.len().max(1);
            members.rotate_left(first);
            for node in members {
                let asked = transport.call(node.id, META, request.clone(), COMMAND_TIMEOUT).await;
                match asked.and_then(|answer| decode(&answer)) {
                    Ok(Response::NoLeader) => failed = format!("node {} knows no leader", node.id),
                    Ok(response) => return Ok(response),
                    Err(CallError::Unknown { reason, .. }) => return Ok(Response::Unknown(reason)),
                    Err(error) => failed = error.to_string(),
                }
            }
            Err(failed)
        })
    }

    /// Waits until the cache has a version that is known to exist.
    pub async fn wait_for_version(&self, version: u64) -> Result<()> {
        self.wait_for(version, Instant::now() + COMMAND_TIMEOUT).await
    }

    pub(crate) async fn wait_for(&self, version: u64, deadline: Instant) -> Result<()> {
        let mut catalog = self.catalog.clone();
        let seen = catalog.wait_for(|catalog| catalog.version() >= version);
        let late = "it was done, but this node has not heard of it yet";
        match tokio::time::timeout_at(deadline, seen).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(Error::Unavailable(late.to_owned())),
        }
    }
}
