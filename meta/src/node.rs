//! A node's part in the catalog: a member of the meta group, or a follower of one.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::{BoxFuture, FutureExt};
use model::NodeId;
use replication::transport::{CallError, NodeNetwork, Transport};
use replication::{
    Group, GroupConfig, HoldsGroup, Members, Network, Origin, Purge, RaftService, Witnesses,
};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::catalog::Catalog;
use crate::client::MetaClient;
use crate::command::{Command, Reply};
use crate::error::{Error, Result};
use crate::lease::{CACHE, CacheService};
use crate::machine::{MetaMachine, catalog_of, changed};
use crate::service::{
    COMMAND_TIMEOUT, Event, META, MetaService, Request, Response, decode, encode,
};
use crate::stewardship::{self, LeaderSettings};
use crate::store::MetaStore;
use crate::votes::{keep_votes, wait_for_seat};

/// The service that meta members speak to each other by.
const META_RAFT: &str = "meta-raft";
/// How often a member looks at the length of its log.
const ROUND: Duration = Duration::from_millis(500);
/// The log of a member is purged when it has so many entries that a snapshot does not cover.
const LOG_ENTRIES: u64 = 1_000;
/// A snapshot writes all rows. So a large catalog waits for an entry per so many rows, and a change
/// costs the same at any size.
const ROWS_PER_ENTRY: u64 = 2;
/// How long a new member may take to have the catalog.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a new member waits for its vote before it serves clients without one.
const VOTE_TIMEOUT: Duration = Duration::from_secs(10);
/// A member sends an event each second. After this long without one, another member is followed.
const EVENT_TIMEOUT: Duration = Duration::from_millis(2_500);
const WITNESS_SEARCH_PAUSE: Duration = Duration::from_secs(2);
/// A pause before another member is asked.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// A node's part in the catalog.
#[derive(Debug)]
pub struct MetaNode {
    group: Option<Arc<Group>>,
    machine: Option<Arc<MetaMachine>>,
    client: MetaClient,
    tasks: Vec<JoinHandle<()>>,
}

impl MetaNode {
    /// Opens the only member, whose data is in `folder`; it leads when this returns.
    ///
    /// # Errors
    /// A folder in use, damage.
    pub fn open_alone(folder: &Path, node: NodeId) -> BoxFuture<'_, Result<Self>> {
        Box::pin(async move {
            let origin = Origin::Founded(BTreeMap::from([(node.0, node)]));
            let (group, machine) = open_group(folder, node, &GroupConfig::alone(), &origin).await?;
            let catalog = machine.watch();
            let service = MetaService::new(node, Arc::clone(&group), &machine, None);
            let tasks = vec![tokio::spawn(keep_log_short(Arc::clone(&group), catalog.clone()))];
            let client = MetaClient::new(catalog, Some(Arc::new(service)), None);
            Ok(Self { group: Some(group), machine: Some(machine), client, tasks })
        })
    }

    /// Opens a member of several. `founds`: it began, or begins now, as the only one; others are added
    /// to it. It may not have a leader yet when this returns.
    ///
    /// # Errors
    /// A folder in use, damage.
    pub fn open_member<'a>(
        folder: &'a Path,
        node: NodeId,
        founds: bool,
        network: &'a NodeNetwork,
        settings: LeaderSettings,
    ) -> BoxFuture<'a, Result<Self>> {
        Box::pin(async move {
            let store = open_store(folder).await?;
            Self::open_member_on(store, node, founds, network, settings).await
        })
    }

    /// Does the same on a store that is open already.
    ///
    /// # Errors
    /// Damage.
    pub fn open_member_on(
        store: MetaStore,
        node: NodeId,
        founds: bool,
        network: &NodeNetwork,
        settings: LeaderSettings,
    ) -> BoxFuture<'_, Result<Self>> {
        Box::pin(async move {
            let NodeNetwork { transport, services, is_restored, .. } = network;
            let way = Network::new(Arc::clone(transport), META_RAFT, node);
            let origin = if founds {
                Origin::Founded(BTreeMap::from([(node.0, node)]))
            } else {
                Origin::Added
            };
            // Before the group opens: a member that is known may speak to others at once.
            let config = GroupConfig::distant(way.clone(), transport.round_trip())
                .restored(is_restored.then_some(Witnesses::Stored));
            let machine = Arc::new(MetaMachine::open(store.clone())?);
            let mut tasks =
                vec![tokio::spawn(keep_addresses(Arc::clone(transport), machine.watch()))];
            let group = Group::open(&config, (node.0, &origin), store, Arc::clone(&machine)).await;
            let group = Arc::new(group.map_err(|error| Error::Unavailable(error.to_string()))?);
            let member = OnlyMember { node, group: Arc::clone(&group) };
            services.offer(META_RAFT, Arc::new(RaftService::new(member, way)));
            let (catalog, transport) = (machine.watch(), || Arc::clone(transport));
            let service =
                Arc::new(MetaService::new(node, Arc::clone(&group), &machine, Some(transport())));
            services.offer(META, Arc::<MetaService>::clone(&service));
            let votes = keep_votes(Arc::clone(&service), transport(), settings.lost_after);
            tasks.push(tokio::spawn(votes));
            tasks.push(tokio::spawn(find_witnesses(Arc::clone(&group), node, transport())));
            tasks.push(tokio::spawn(keep_log_short(Arc::clone(&group), catalog.clone())));
            let client = MetaClient::new(catalog, Some(Arc::clone(&service)), Some(transport()));
            tasks.push(tokio::spawn(stewardship::run(service, client.clone(), settings)));
            tasks.push(start_lease(&client, node, network));
            Ok(Self { group: Some(group), machine: Some(machine), client, tasks })
        })
    }

    /// Follows the members that `catalog`, of this node's registration, names.
    pub fn follow(catalog: Catalog, node: NodeId, network: &NodeNetwork) -> Self {
        let transport = Arc::clone(&network.transport);
        let (sender, receiver) = watch::channel(Arc::new(catalog));
        let client = MetaClient::new(receiver, None, Some(Arc::clone(&transport)));
        let tasks = vec![
            tokio::spawn(keep_addresses(Arc::clone(&transport), client.watch())),
            tokio::spawn(follow_members(transport, sender)),
            start_lease(&client, node, network),
        ];
        Self { group: None, machine: None, client, tasks }
    }

    /// Waits until no task of this process has the catalog in `folder` open any more.
    ///
    /// # Errors
    /// It stays open, or is damaged.
    pub async fn wait_until_closed(folder: &Path) -> Result<()> {
        let deadline = tokio::time::Instant::now() + JOIN_TIMEOUT;
        loop {
            match open_store(folder).await {
                Err(Error::Unavailable(_)) if tokio::time::Instant::now() < deadline => {
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                opened => return opened.map(drop),
            }
        }
    }

    /// Returns a client of this node.
    pub fn client(&self) -> MetaClient {
        self.client.clone()
    }

    /// Waits until this node's catalog knows the node itself, and the node has its vote if it is to have one.
    /// So three nodes that are ready survive the loss of any one.
    ///
    /// # Errors
    /// `Unavailable` where that takes longer than a minute.
    pub fn wait_until_ready(&self, node: NodeId) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let mut catalog = self.client.watch();
            let known = catalog.wait_for(|catalog| catalog.node(node).is_some());
            let is_successor = tokio::time::timeout(JOIN_TIMEOUT, known).map(|known| {
                known.ok()?.ok().map(|catalog| catalog.replaced_by(node).next().is_some())
            });
            let late = || Error::Unavailable("no meta member sent the catalog in time".to_owned());
            // Once a successor is ready, the next node may be replaced.
            let patience = match is_successor.await.ok_or_else(late)? {
                true => JOIN_TIMEOUT,
                false => VOTE_TIMEOUT,
            };
            if let Some(service) = &self.client.here
                && !wait_for_seat(service, patience).await
            {
                tracing::warn!("this node has no vote in the catalog's group yet");
            }
            Ok(())
        })
    }

    /// Stops; clients get `Unavailable` from then on.
    pub fn close(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            for task in &self.tasks {
                task.abort();
            }
            if let Some(group) = self.group {
                group.close().await;
            }
            let Some(machine) = self.machine else { return };
            let flushed = tokio::task::spawn_blocking(move || machine.flush()).await;
            if let Err(error) = flushed.map_err(std::io::Error::other).and_then(|flushed| flushed) {
                tracing::warn!(%error, "the catalog's newest part stays in its log");
            }
        })
    }
}

/// Lets the leader ask for the node's cache, and then starts the task that renews its lease.
fn start_lease(client: &MetaClient, node: NodeId, network: &NodeNetwork) -> JoinHandle<()> {
    network.services.offer(CACHE, Arc::new(CacheService(client.watch())));
    tokio::spawn(client.clone().keep_lease(node))
}

async fn open_store(folder: &Path) -> Result<MetaStore> {
    let folder = folder.to_path_buf();
    let opened = tokio::task::spawn_blocking(move || MetaStore::open(&folder)).await;
    opened.map_err(|error| Error::Unavailable(error.to_string()))?
}

async fn open_group(
    folder: &Path,
    node: NodeId,
    config: &GroupConfig,
    origin: &Origin,
) -> Result<(Arc<Group>, Arc<MetaMachine>)> {
    let store = open_store(folder).await?;
    let machine = Arc::new(MetaMachine::open(store.clone())?);
    let group = Group::open(config, (node.0, origin), store, Arc::clone(&machine)).await;
    let group = group.map_err(|error| Error::Unavailable(error.to_string()))?;
    Ok((Arc::new(group), machine))
}

/// The one meta member of a node.
struct OnlyMember {
    node: NodeId,
    group: Arc<Group>,
}

impl Members for OnlyMember {
    fn member(&self, member: u64) -> BoxFuture<'_, replication::Result<Arc<dyn HoldsGroup>>> {
        let found = (member == self.node.0).then(|| Arc::clone(&self.group) as Arc<dyn HoldsGroup>);
        let missing = move || replication::Error::NotReady(format!("member {member} is not here"));
        async move { found.ok_or_else(missing) }.boxed()
    }
}

/// Tells the transport where nodes are.
async fn keep_addresses(transport: Arc<dyn Transport>, mut catalog: watch::Receiver<Arc<Catalog>>) {
    loop {
        let now = Arc::clone(&catalog.borrow_and_update());
        for node in now.nodes() {
            transport.set_address(node.id, &node.addr);
        }
        if catalog.changed().await.is_err() {
            return;
        }
    }
}

/// Tells a restored member the current voters, because those in its copy may have been replaced.
async fn find_witnesses(group: Arc<Group>, node: NodeId, transport: Arc<dyn Transport>) {
    while group.is_restoring() {
        // The leader is among them, because it calls this member.
        for addr in transport.recent_peers() {
            let Some(mut voters) = confirmed_voters(&*transport, &addr).await else { continue };
            let Ok(catalog) = fetch_catalog(&*transport, &[addr]).await else { continue };
            voters.remove(&node.0);
            for voter in catalog.nodes().filter(|listed| voters.contains(&listed.id.0)) {
                transport.set_address(voter.id, &voter.addr);
            }
            group.replace_witnesses(voters.into_iter().map(|id| (NodeId(id), id)).collect());
        }
        tokio::time::sleep(WITNESS_SEARCH_PAUSE).await;
    }
}

/// Returns the voters if the node at an address leads, and a majority confirms that.
async fn confirmed_voters(transport: &dyn Transport, addr: &str) -> Option<BTreeSet<u64>> {
    let ask = |request: Request| {
        let answer = transport.call_address(addr, META, encode(&request), EVENT_TIMEOUT);
        answer.map(|answer| decode::<Response>(&answer.ok()?).ok())
    };
    let confirmation = ask(Request::Version { passed_on: true, lease: None }).await?;
    match (confirmation, ask(Request::Voters).await?) {
        (Response::Version(_), Response::Voters(voters)) => Some(voters),
        _ => None,
    }
}

/// Purges the log of a member when it has become long.
async fn keep_log_short(group: Arc<Group>, mut catalog: watch::Receiver<Arc<Catalog>>) {
    // Commit records lengthen the log without changing the catalog.
    while !matches!(tokio::time::timeout(ROUND, catalog.changed()).await, Ok(Err(_))) {
        let rows_count = catalog.borrow().rows_count() as u64;
        if group.uncovered() >= LOG_ENTRIES.max(rows_count / ROWS_PER_ENTRY)
            && let Err(error) = group.snapshot(Purge::Replicated).await
        {
            tracing::warn!(%error, "the catalog's log is not purged for now");
        }
    }
}

/// Keeps a cache up to date by following one member after another.
async fn follow_members(transport: Arc<dyn Transport>, cache: watch::Sender<Arc<Catalog>>) {
    loop {
        let known = Arc::clone(&cache.borrow());
        for node in known.nodes().filter(|node| node.roles.meta) {
            if let Err(error) = follow_one(&*transport, node.id, &cache).await {
                tracing::debug!(node = %node.id, %error, "the catalog is followed elsewhere");
            }
            if cache.is_closed() {
                return;
            }
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

async fn follow_one(
    transport: &dyn Transport,
    node: NodeId,
    cache: &watch::Sender<Arc<Catalog>>,
) -> std::result::Result<(), CallError> {
    let damaged = |error: std::io::Error| CallError::Refused(error.to_string());
    let mut events = transport.stream(node, META, Bytes::new()).await?;
    let mut next = events.next().await;
    while let Some(event) = next {
        let fresh = match decode(&event?)? {
            Event::Alive => None,
            Event::Rows(rows) => {
                let rows: Vec<Bytes> = rows.into_iter().map(Bytes::from).collect();
                Some(catalog_of(&rows).map_err(damaged)?)
            }
            Event::Changes(rows) => Some(changed(&cache.borrow(), &rows).map_err(damaged)?),
        };
        if let Some(fresh) = fresh {
            // A member that lags behind another must not take back what is known.
            if fresh.version() < cache.borrow().version() {
                return Ok(());
            }
            cache.send_replace(Arc::new(fresh));
        }
        next = tokio::time::timeout(EVENT_TIMEOUT, events.next()).await.ok().flatten();
    }
    Ok(())
}

/// Submits a registration to a cluster whose nodes listen on `addresses`. Returns the node's id.
///
/// # Errors
/// `Refused` by the cluster; `Unavailable` where nobody answers.
pub fn register<'a>(
    transport: &'a dyn Transport,
    addresses: &'a [String],
    command: Command,
) -> BoxFuture<'a, Result<NodeId>> {
    Box::pin(async move {
        let request = encode(&Request::Submit { command, ticket: None, passed_on: false });
        let mut failed = "no address to join was given".to_owned();
        for addr in addresses {
            let asked = transport.call_address(addr, META, request.clone(), COMMAND_TIMEOUT).await;
            match asked.and_then(|answer| decode(&answer)) {
                Ok(Response::Answer(answer)) => match answer.outcome? {
                    Reply::Node(id) => return Ok(id),
                    other => failed = format!("{addr} answered {other:?}"),
                },
                Ok(other) => failed = format!("{addr} answered {other:?}"),
                Err(CallError::Unreachable { reason, .. } | CallError::Unknown { reason, .. }) => {
                    failed = reason;
                }
                Err(CallError::Refused(reason)) => failed = format!("{addr}: {reason}"),
            }
        }
        Err(Error::Unavailable(failed))
    })
}

/// Returns the catalog of a cluster, from whoever of `addresses` answers: for a node that keeps none.
///
/// # Errors
/// `Unavailable` where nobody answers.
pub fn fetch_catalog<'a>(
    transport: &'a dyn Transport,
    addresses: &'a [String],
) -> BoxFuture<'a, Result<Catalog>> {
    Box::pin(async move {
        let mut failed = "no address to join was given".to_owned();
        let request = encode(&Request::Rows);
        for addr in addresses {
            let asked = transport.call_address(addr, META, request.clone(), COMMAND_TIMEOUT).await;
            match asked.and_then(|answer| decode(&answer)) {
                Ok(Response::Rows(rows)) => {
                    let rows: Vec<Bytes> = rows.into_iter().map(Bytes::from).collect();
                    let catalog = catalog_of(&rows);
                    let catalog = catalog.map_err(|error| Error::Corrupt(error.to_string()))?;
                    if catalog.nodes().next().is_some() {
                        return Ok(catalog);
                    }
                    failed = format!("{addr} has no catalog yet");
                }
                Ok(other) => failed = format!("{addr} answered {other:?}"),
                Err(error) => failed = format!("{addr}: {error}"),
            }
        }
        Err(Error::Unavailable(failed))
    })
}
