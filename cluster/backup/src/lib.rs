//! Backups in a folder or an object store, and restores from there. It knows no SQL and checks no rights.
//!
//! | module     | holds                                                            |
//! |------------|------------------------------------------------------------------|
//! | `store`    | durable objects in a folder or a cloud                           |
//! | `chunks`   | bytes under the name of their checksum                           |
//! | `lease`    | one backup or removal at a time in a store                       |
//! | `list`     | the object that makes a backup; names of backups                 |
//! | `contents` | the catalog and the files of a backup; its verification          |
//! | `take`     | a backup of a running cluster                                    |
//! | `remove`   | lists first, then the chunks that none names                     |
//! | `restore`  | files taken over; `restore/table` copies rows                    |
//! | `log`      | the archived change log: recovery to a time, and the standby     |
//! | `progress` | how far a statement is                                           |
//!
//! Invariants: a list is written after all that it names, and removed before. A restore changes the catalog once, at its
//! end. Every future here may be dropped: what it leaves is unseen, and is cleaned up.
//! Change a stored byte: also touch docs/formats/backup.md and the fixture in tests.

mod chunks;
mod contents;
mod error;
mod lease;
mod list;
mod log;
mod progress;
mod remove;
mod restore;
mod store;
mod take;

use std::collections::BTreeSet;
use std::sync::Arc;

pub use contents::{Backup, Choice};
pub use error::{Error, Result};
pub use list::{List, Scope, list_names, read_list};
pub use log::archive::Archive;
pub use log::ranges::{RangeEnd, RestorePoint, RestoreRange, restore_ranges};
pub use log::recovery::{Recovery, Target};
pub use log::standby::{StandbyStart, end_log, follow, note_standby_error, stage_standby};
pub use progress::Progress;
pub use remove::{Removed, remove, remove_old};
pub use restore::table::NewTable;
pub use restore::tenant::TenantCopy;
pub use restore::{Restore, skip_cuts};
pub use store::Store;
pub use take::{Wanted, take};

/// Replica sets that are worked on at once.
const SETS_AT_ONCE: usize = 4;

/// The node that runs a statement, and where the statement says how far it is.
#[derive(Clone, Debug)]
pub struct Job {
    /// The way to the data.
    pub cluster: Arc<cluster::Cluster>,
    /// The way to the catalog.
    pub meta: meta::MetaClient,
    /// The way to cold stores. Without it, all files are restored to the disks.
    pub cold: Option<Arc<cold::ColdTier>>,
    /// How far it is.
    pub progress: Arc<Progress>,
}

impl Job {
    /// Returns the identity of the cluster, and for a primary those of the clusters that it has replaced.
    ///
    /// # Errors
    /// The catalog has no leader.
    pub async fn own_identities(&self) -> Result<BTreeSet<u64>> {
        let (catalog, mut forks) = (self.meta.catalog(), Vec::new());
        if catalog.is_successor() {
            forks = self.meta.readers().await?.forks;
        }
        Ok(forks.iter().map(|fork| fork.cluster).chain([catalog.identity()]).collect())
    }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(Error::internal)
}
