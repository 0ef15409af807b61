//! The steps by which a node enters a cluster: it gets its number, opens the catalog, and registers.
//!
//! Each step waits for as long as the other nodes need, and logs what it waits for.

use std::time::Duration;

use meta::{
    Catalog, Command, LeaderSettings, MetaClient, MetaNode, NewNode, NodeRoles, Reply, Start,
};
use model::NodeId;
use replication::grpc::NodeNumber;
use tokio::time::{sleep, timeout};
use tskv::disk::Disk;

use super::identity::Identity;
use super::{FIRST, Rpc, bootstrap, lost_after, new_node, set_defaults};
use crate::catalog::FOLDER;
use crate::config::Config;

/// A pause before a cluster that does not answer is asked again.
const PAUSE: Duration = Duration::from_millis(500);
/// How long a founder waits for the other seeds, which have all just answered.
const SEEDS_TIMEOUT: Duration = Duration::from_secs(10);

/// Why a node did not enter its cluster.
pub(super) enum Failure {
    /// The cluster has removed it.
    Removed(String),
    Other(String),
}

impl From<String> for Failure {
    fn from(message: String) -> Self {
        Self::Other(message)
    }
}

impl From<meta::Error> for Failure {
    fn from(error: meta::Error) -> Self {
        match error.reason() == model::Reason::NodeRemoved {
            true => Self::Removed(error.to_string()),
            false => Self::Other(error.to_string()),
        }
    }
}

/// A node on its way into a cluster.
pub(super) struct Joiner<'a> {
    pub(super) config: &'a Config,
    pub(super) disk: &'a dyn Disk,
    pub(super) rpc: &'a Rpc,
    pub(super) identity: Identity,
    pub(super) roles: NodeRoles,
}

impl Joiner<'_> {
    /// Returns the node's number. An empty node joins a cluster for it, or decides to found one.
    pub(super) async fn take_number(&mut self) -> Result<NodeId, Failure> {
        let own_cluster = meta::cluster_number(&self.identity.identity);
        let founder = NodeNumber { cluster: own_cluster, node: FIRST };
        let mut is_founding = self.identity.is_founding;
        let number = match (self.identity.node, self.identity.cluster) {
            (Some(FIRST), 0) if self.config.cluster.join.is_empty() => founder,
            (Some(node), 0) => NodeNumber { cluster: self.first_catalog().await?.cluster(), node },
            (Some(node), cluster) => NodeNumber { cluster, node },
            (None, _) => {
                let joined = self.join_unless_chosen().await?;
                is_founding = joined.is_none();
                joined.unwrap_or(founder)
            }
        };
        self.rpc.handshaker.set_number(number);
        self.identity.update(self.disk, &self.config.data_dir, number, is_founding)?;
        self.rpc.discovery.set_member();
        Ok(number.node)
    }

    pub(super) async fn open_catalog(&self, node: NodeId) -> Result<MetaNode, Failure> {
        let network = &self.rpc.network;
        if !self.roles.meta {
            return Ok(MetaNode::follow(self.first_catalog().await?, node, network));
        }
        let settings = LeaderSettings {
            lost_after: lost_after(self.config),
            default_replicas: self.config.cluster.default_replicas,
        };
        let folder = self.config.data_dir.join(FOLDER);
        Ok(MetaNode::open_member(&folder, node, self.identity.is_founding, network, settings)
            .await?)
    }

    /// Tells the catalog where the node is now, and waits until the node has its place there.
    pub(super) async fn register(&mut self, meta: &MetaNode, node: NodeId) -> Result<(), Failure> {
        let client = meta.client();
        let registered = async {
            if self.identity.is_founding && client.catalog().tenants().next().is_none() {
                self.found(&client).await?;
            }
            self.register_here(&client, node).await
        };
        tokio::select! {
            registered = registered => registered?,
            refusal = self.register_elsewhere(&client, node) => return Err(refusal.into()),
        }
        if self.identity.is_founding {
            let number = NodeNumber { cluster: self.identity.cluster, node };
            self.identity.update(self.disk, &self.config.data_dir, number, false)?;
            self.wait_for_seeds(&client).await;
        }
        meta.wait_until_ready(node).await?;
        Ok(client.wait_until_upgraded(node).await?)
    }

    pub(super) fn new_node(&self, node: NodeId) -> NewNode {
        new_node(self.config, &self.identity, node, self.roles, self.rpc.handshaker.advertised())
    }

    /// Joins a cluster. Returns `None` if `--found` or all seeds have chosen this node to found one.
    async fn join_unless_chosen(&self) -> Result<Option<NodeNumber>, Failure> {
        loop {
            let Start::Join(addresses) = self.rpc.discovery.decide().await else {
                tracing::info!("no cluster was found: this node founds one");
                return Ok(None);
            };
            for addr in addresses {
                match self.join_through(addr).await {
                    Ok(number) => return Ok(Some(number)),
                    Err(error) if is_final(&error) => return Err(error.into()),
                    Err(error) => {
                        tracing::warn!(%error, "the cluster does not take this node in yet");
                    }
                }
            }
            sleep(PAUSE).await;
        }
    }

    async fn join_through(&self, addr: String) -> meta::Result<NodeNumber> {
        let (transport, addresses) = (&*self.rpc.network.transport, [addr]);
        let catalog = meta::fetch_catalog(transport, &addresses).await?;
        meta::check_may_join(transport, &addresses[0], &catalog).await?;
        // An address alone makes no successor, because IP addresses are reused.
        let has_name = !self.config.cluster.name.is_empty();
        let command = match has_name {
            true => Command::RegisterSuccessor(self.new_node(NodeId(0))),
            false => Command::RegisterNode(self.new_node(NodeId(0))),
        };
        let node = meta::register(transport, &addresses, command).await?;
        Ok(NodeNumber { cluster: catalog.cluster(), node })
    }

    async fn first_catalog(&self) -> Result<Catalog, Failure> {
        let mut addresses = self.config.cluster.join.clone();
        loop {
            match meta::fetch_catalog(&*self.rpc.network.transport, &addresses).await {
                Ok(catalog) => return Ok(catalog),
                Err(error) if is_final(&error) => return Err(error.into()),
                Err(error) => {
                    tracing::warn!(%error, "no node of the cluster answers yet");
                }
            }
            sleep(PAUSE).await;
            addresses = self.rpc.discovery.find_members(&[]).await;
            addresses.extend_from_slice(&self.config.cluster.join);
        }
    }

    /// Fills an empty catalog.
    async fn found(&self, client: &MetaClient) -> Result<(), String> {
        // After a crash the log may hold more than the catalog shows yet.
        while !client.catch_up().await {
            sleep(PAUSE).await;
        }
        if client.catalog().nodes().next().is_none() {
            // Before the first statement, because locks exclude only with these formats.
            set_defaults(client, self.config).await?;
        }
        bootstrap(client, self.config).await
    }

    async fn register_here(&self, client: &MetaClient, node: NodeId) -> Result<(), Failure> {
        let command = Command::RegisterNode(self.new_node(node));
        loop {
            match client.submit(&command).await {
                Ok(Reply::Node(id)) if id == node => return Ok(()),
                Ok(_) => {
                    return Err(Failure::Removed(format!(
                        "the cluster does not know node {node} any more: it was removed. Start with \
                         an empty data directory to join anew"
                    )));
                }
                Err(error @ meta::Error::Refused { .. }) => return Err(error.into()),
                Err(error) => tracing::warn!(%error, "waits for others"),
            }
        }
    }

    /// Greets the other nodes and registers through them, again and again. That is how nodes that have
    /// moved find each other, and how a node that no leader calls learns why. Returns only a refusal.
    async fn register_elsewhere(&self, client: &MetaClient, node: NodeId) -> meta::Error {
        loop {
            sleep(PAUSE).await;
            let catalog = client.catalog();
            let others = catalog.nodes().filter(|one| one.keeps_catalog() && one.id != node);
            let listed: Vec<String> =
                others.map(|one| one.addr.clone()).filter(|addr| !addr.is_empty()).collect();
            let members = self.rpc.discovery.find_members(&listed).await;
            let command = Command::RegisterNode(self.new_node(node));
            match meta::register(&*self.rpc.network.transport, &members, command).await {
                Err(refusal @ meta::Error::Refused { .. }) => return refusal,
                Err(error) => {
                    tracing::debug!(%error, "no other node registers this one")
                }
                Ok(_) => {}
            }
        }
    }

    /// Keeps a founder from serving clients alone, while its databases could get only one replica.
    async fn wait_for_seeds(&self, client: &MetaClient) {
        let (mut catalog, seeds) = (client.watch(), self.config.cluster.join.len());
        let joined = catalog.wait_for(|catalog| catalog.nodes().count() >= seeds);
        if timeout(SEEDS_TIMEOUT, joined).await.is_err() {
            tracing::warn!("some nodes of cluster.join have not joined yet");
        }
    }
}

/// Returns whether asking again would not help.
fn is_final(error: &meta::Error) -> bool {
    matches!(error, meta::Error::Refused { .. } | meta::Error::Corrupt(_))
}
