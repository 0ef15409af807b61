//! Tables that a statement fills outside of its transaction, and that must go unless it puts them to use.

use cluster::Cluster;
use meta::{Command, MetaClient};
use model::{TableId, TableSchema};

/// Putting a copy to use changes its version.
const FIRST_VERSION: u32 = 1;

/// Drops a table after an error or a cancel.
#[derive(Debug)]
pub struct Unfinished {
    meta: MetaClient,
    table: TableId,
    version: u32,
}

impl Unfinished {
    /// Guards a table that is about to be created.
    pub(crate) fn new(meta: &MetaClient, table: TableId) -> Self {
        Self { meta: meta.clone(), table, version: FIRST_VERSION }
    }

    /// Guards a table until it is altered.
    pub fn of(meta: &MetaClient, table: &TableSchema) -> Self {
        Self { meta: meta.clone(), table: table.id, version: table.version }
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        let (meta, table, version) = (self.meta.clone(), self.table, self.version);
        if meta.catalog().table_by_id(table).is_some_and(|now| now.version == version) {
            tokio::spawn(async move { drop_unchanged(&meta, table, version).await });
        }
    }
}

/// Returns the commands that drop a table unless it has been altered.
pub fn drop_at_version(table: TableId, version: u32) -> Vec<Command> {
    vec![Command::ExpectTable { table, version }, Command::DropTable { table }]
}

/// If the table was put to use after all, the catalog refuses this.
async fn drop_unchanged(meta: &MetaClient, table: TableId, version: u32) {
    let commands = drop_at_version(table, version);
    if let Err(error) = meta.submit(&Command::All(commands)).await {
        tracing::warn!(%error, %table, "the unfinished copy of a table was not dropped");
    }
}

/// Returns the name of a copy that this node makes.
pub(crate) fn copy_name(cluster: &Cluster, id: TableId) -> String {
    TableSchema::copy_name(id, cluster.node(), cluster.row_session())
}

/// Drops the copies that an earlier start of this node has left, or a node that was removed.
pub async fn drop_abandoned_copies(meta: &MetaClient, cluster: &Cluster) {
    meta.refresh().await;
    let catalog = meta.catalog();
    let databases = catalog.tenants().flat_map(|tenant| catalog.databases(tenant.id));
    let tables = databases.flat_map(|database| catalog.relations_and_copies(database.id));
    let abandoned = tables.filter(|table| {
        table.copied_by().is_some_and(|node| match node == cluster.node() {
            true => table.name != copy_name(cluster, table.id),
            false => catalog.nodes().all(|other| other.id != node),
        })
    });
    for table in abandoned.map(|table| table.id).collect::<Vec<_>>() {
        drop_unchanged(meta, table, FIRST_VERSION).await;
    }
}
