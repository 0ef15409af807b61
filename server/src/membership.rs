//! This node among others: how it founds or joins a cluster, and its part in the catalog.

mod credentials;
pub(crate) mod fingerprint;
pub(crate) mod identity;
mod joining;
mod query_node;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use meta::{Command, Discovery, Formats, MetaClient, MetaNode, NewNode, Newcomer, NodeRoles};
use model::NodeId;
use query::{QueryRuntime, StageNetwork};
use replication::grpc::{GrpcTransport, Handshaker, Mounts, NodeNumber, RpcServer};
use replication::transport::{NodeNetwork, Services};
use tokio::task::{AbortHandle, JoinSet};
use tskv::disk::Disk;

use crate::catalog::FOLDER;
use crate::config::Config;
use crate::node::listen;
use credentials::Credentials;
use fingerprint::Fingerprint;
use identity::Identity;
use joining::{Failure, Joiner};

/// The id of a node that is alone or founds a cluster.
const FIRST: NodeId = NodeId(1);

/// This node among others.
pub(crate) struct Membership {
    node: NodeId,
    meta: MetaNode,
    rpc: Option<Rpc>,
    /// `None` on a single server, which has no other replicas to catch up with.
    fingerprint: Option<Arc<Fingerprint>>,
    /// What runs beside the port for nodes; it ends when this is dropped.
    _tasks: JoinSet<()>,
    /// The one of these tasks that keeps a query node listed.
    relisting: Option<AbortHandle>,
}

/// The port for other nodes.
struct Rpc {
    network: NodeNetwork,
    transport: Arc<GrpcTransport>,
    handshaker: Arc<Handshaker>,
    discovery: Arc<Discovery>,
    mounts: Mounts,
    server: parking_lot::Mutex<Option<RpcServer>>,
    addr: SocketAddr,
}

impl Membership {
    /// Takes the node's place, alone or among others; the catalog can be read and changed on return.
    ///
    /// # Errors
    /// One line that says what is wrong.
    pub(crate) async fn start(config: &Config, disk: &dyn Disk) -> Result<Self, String> {
        if config.cluster.default_replicas == 1 {
            tracing::warn!(
                "cluster.default_replicas = 1 gives new databases one replica, also on three nodes. \
                 Write REPLICA 1 to save space. Remove default_replicas = 1 from a generated \
                 configuration file"
            );
        }
        if !config.cluster.is_joined() {
            return Self::start_alone(config, disk).await;
        }
        let joined = match Box::pin(Self::join(config, disk)).await {
            Err(Failure::Removed(_)) if config.cluster.rejoin => {
                let data_dir = &config.data_dir;
                let closed = MetaNode::wait_until_closed(&data_dir.join(FOLDER)).await;
                closed.map_err(|error| error.to_string())?;
                let aside = identity::put_aside(disk, data_dir);
                let aside = aside.map_err(|error| format!("{}: {error}", data_dir.display()))?;
                tracing::warn!(
                    old_data = %aside.display(),
                    "this node was removed from the cluster, and joins as a new one"
                );
                Box::pin(Self::join(config, disk)).await
            }
            joined => joined,
        };
        joined.map_err(|failure| match failure {
            Failure::Removed(message) => format!("{message}. cluster.rejoin = true does that"),
            Failure::Other(message) => message,
        })
    }

    async fn start_alone(config: &Config, disk: &dyn Disk) -> Result<Self, String> {
        let mut identity = Identity::of(disk, &config.data_dir)?;
        let node = identity.node.unwrap_or(FIRST);
        if node != FIRST {
            return Err(format!("the data directory is of node {node} of a cluster: set rpc_addr"));
        }
        let meta = MetaNode::open_alone(&config.data_dir.join(FOLDER), node).await;
        let meta = meta.map_err(|error| error.to_string())?;
        let client = meta.client();
        // Its databases must be able to follow the cluster that it may become.
        set_defaults(&client, config).await?;
        bootstrap(&client, config).await?;
        let roles = NodeRoles { meta: true, data: true, query: true };
        submit(&client, Command::RegisterNode(new_node(config, &identity, FIRST, roles, "")))
            .await?;
        let cluster = client.catalog().cluster();
        identity.update(disk, &config.data_dir, NodeNumber { cluster, node }, false)?;
        Ok(Self {
            node,
            meta,
            rpc: None,
            fingerprint: None,
            _tasks: JoinSet::new(),
            relisting: None,
        })
    }

    async fn join(config: &Config, disk: &dyn Disk) -> Result<Self, Failure> {
        let identity = Identity::of(disk, &config.data_dir)?;
        if identity.node.is_none() && config.cluster.join.is_empty() && !config.cluster.founds {
            return Err(Failure::Other(format!(
                "{} belongs to no cluster, and this node has no --join. Give all nodes the same \
                 --join; or, to begin a new cluster with this node alone, start it once with --found",
                config.data_dir.display()
            )));
        }
        let roles = config.cluster.roles()?;
        let mut tasks = JoinSet::new();
        let mut rpc = Rpc::open(config, &identity, roles, &mut tasks).await?;
        let fingerprint = Fingerprint::check(&config.data_dir, identity.node)
            .map_err(|error| format!("{}: {error}", config.data_dir.display()))?;
        rpc.network.is_restored = fingerprint.is_copy();
        let mut joiner = Joiner { config, disk, rpc: &rpc, identity, roles };
        let node = joiner.take_number().await?;
        let meta = joiner.open_catalog(node).await?;
        let (own, client) = (joiner.new_node(node), meta.client());
        if let Err(failure) = joiner.register(&meta, node).await {
            rpc.close().await;
            meta.close().await;
            return Err(failure);
        }
        let relisting = roles
            .is_query_only()
            .then(|| tasks.spawn(query_node::stay_listed(client, own, lost_after(config))));
        let fingerprint = Some(Arc::new(fingerprint));
        Ok(Self { node, meta, rpc: Some(rpc), fingerprint, _tasks: tasks, relisting })
    }

    /// Returns the node's id.
    pub(crate) fn node(&self) -> NodeId {
        self.node
    }

    /// Returns the fingerprint of the data directory, where there may be other nodes.
    pub(crate) fn fingerprint(&self) -> Option<Arc<Fingerprint>> {
        self.fingerprint.clone()
    }

    /// Returns a client of the catalog.
    pub(crate) fn client(&self) -> MetaClient {
        self.meta.client()
    }

    /// Returns the way to other nodes, where there may be some.
    pub(crate) fn network(&self) -> Option<NodeNetwork> {
        self.rpc.as_ref().map(|rpc| rpc.network.clone())
    }

    /// Returns how the stages of queries reach other nodes, where there may be some.
    pub(crate) fn stage_network(&self) -> Option<StageNetwork> {
        let transport = Arc::clone(&self.rpc.as_ref()?.transport);
        let channel = move |node| transport.peer(node).map_err(|error| error.to_string());
        Some(StageNetwork { node: self.node, channel: Arc::new(channel) })
    }

    /// Lets other nodes send stages of queries here.
    pub(crate) fn mount_stages(&self, database: &QueryRuntime) {
        if let Some((rpc, service)) = self.rpc.as_ref().zip(database.stage_service()) {
            rpc.mounts.mount(query::STAGE_SERVICE, service);
        }
    }

    /// Returns where other nodes connect.
    pub(crate) fn rpc_addr(&self) -> Option<SocketAddr> {
        self.rpc.as_ref().map(|rpc| rpc.addr)
    }

    /// Answers other nodes no more. A node that only serves clients leaves the cluster first.
    pub(crate) async fn stop_serving(&self) {
        if let Some(relisting) = &self.relisting {
            relisting.abort();
            query_node::leave(&self.client(), self.node).await;
        }
        if let Some(rpc) = &self.rpc {
            rpc.close().await;
        }
    }

    /// Lets go of the catalog.
    pub(crate) async fn close(self) {
        self.meta.close().await;
        if let Some(fingerprint) = self.fingerprint {
            fingerprint.renew_in_background().await;
        }
    }
}

impl Rpc {
    async fn open(
        config: &Config,
        identity: &Identity,
        roles: NodeRoles,
        tasks: &mut JoinSet<()>,
    ) -> Result<Self, String> {
        let (listener, addr) = listen(config.rpc_addr()?).await?;
        let advertised = match config.cluster.advertised_addr.as_str() {
            "" => addr.to_string(),
            given => given.to_owned(),
        };
        let credentials = Credentials::read(&config.cluster, advertised.clone())?;
        let handshaker = credentials.handshaker();
        tasks.spawn(credentials.keep_current());
        let node = identity.node.unwrap_or_default();
        handshaker.set_number(NodeNumber { cluster: identity.cluster, node });
        let transport = Arc::new(GrpcTransport::new(Arc::clone(&handshaker)));
        let (services, mounts) = (Services::default(), Mounts::default());
        let offered = (services.clone(), mounts.clone());
        let network = NodeNetwork::new(Arc::<GrpcTransport>::clone(&transport), services);
        let newcomer = Newcomer {
            identity: identity.identity.clone(),
            addr: advertised,
            seeds: config.cluster.join.clone(),
            keeps_catalog: roles.meta,
            is_member: identity.node.is_some(),
        };
        let discovery = Discovery::offer(&network, newcomer);
        let server = RpcServer::start(listener, Arc::clone(&handshaker), offered);
        let server = parking_lot::Mutex::new(Some(server));
        Ok(Self { network, transport, handshaker, discovery, mounts, server, addr })
    }

    async fn close(&self) {
        self.network.services.withdraw_all();
        self.mounts.withdraw_all();
        let server = self.server.lock().take();
        if let Some(server) = server {
            server.close().await;
        }
    }
}

/// Returns the node that a data directory is of.
///
/// # Errors
/// A directory of none.
pub(crate) fn node_of(disk: &dyn Disk, data_dir: &Path) -> Result<NodeId, String> {
    let node = Identity::read(disk, data_dir)?.and_then(|identity| identity.node);
    node.ok_or_else(|| format!("{}: no node of a cluster", data_dir.display()))
}

fn new_node(
    config: &Config,
    identity: &Identity,
    node: NodeId,
    roles: NodeRoles,
    addr: &str,
) -> NewNode {
    let name = match config.cluster.name.as_str() {
        "" => format!("node-{node}"),
        name => name.to_owned(),
    };
    NewNode {
        identity: identity.identity.clone(),
        known_as: (node.0 > 0).then_some(node),
        addr: addr.to_owned(),
        name,
        zone: config.cluster.zone.clone(),
        roles,
        reads: Formats::OWN,
    }
}

/// Returns after how long a silence a node counts as lost.
fn lost_after(config: &Config) -> Duration {
    let seconds = config.cluster.silence_seconds.saturating_add(config.cluster.rebuild_seconds);
    Duration::from_secs(seconds.min(u32::MAX.into()))
}

async fn submit(client: &MetaClient, command: Command) -> Result<(), String> {
    client.submit(&command).await.map(drop).map_err(|error| error.to_string())
}

/// Turns on this release's formats and records `cluster.default_replicas`, while no other node exists.
async fn set_defaults(client: &MetaClient, config: &Config) -> Result<(), String> {
    let (catalog, replicas) = (client.catalog(), config.cluster.default_replicas);
    if catalog.nodes().count() < 2 && !catalog.uses_formats(Formats::OWN.catalog) {
        submit(client, Command::EnableFormats(Formats::OWN.catalog)).await?;
    }
    if !client.catalog().is_upgraded() {
        return Err("the data directory is of a cluster that is not upgraded yet: set rpc_addr, \
                    and start all of its nodes"
            .to_owned());
    }
    if catalog.configured_replicas() != replicas {
        submit(client, Command::SetDefaultReplicas(replicas)).await?;
    }
    Ok(())
}

async fn bootstrap(client: &MetaClient, config: &Config) -> Result<(), String> {
    if client.catalog().tenants().next().is_some() {
        return Ok(());
    }
    let verifier = crate::config::root_password()?.as_deref().map(query::make_verifier).transpose();
    let verifier = verifier.map_err(|error| error.to_string())?;
    let founder = if config.postgres { &config.postgres_user } else { meta::FIRST_USER };
    let postgres = Command::Instance(meta::InstanceCommand::Found(founder.to_owned()));
    submit(client, Command::All(vec![Command::Bootstrap { verifier }, postgres])).await
}
