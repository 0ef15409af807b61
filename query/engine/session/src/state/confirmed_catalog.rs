//! The check that a statement sees every acknowledged change of the catalog, on whichever node.

use cluster::Consistency;
use runtime::access::Need;
use values::error::Result;

use crate::state::Session;

impl Session {
    /// Waits until this node's catalog is known to be current.
    ///
    /// # Errors
    /// 57P03 if the node has lost its lease on the catalog.
    pub async fn confirm_catalog(&self) -> Result<()> {
        self.database.confirm_catalog(|| false).await
    }

    /// Does the same before a write that reads nothing. With `consistency` `any` it needs no lease.
    ///
    /// # Errors
    /// 57P03.
    pub async fn confirm_write(&self) -> Result<()> {
        self.database.confirm_catalog(|| self.consistency() == Consistency::Any).await
    }

    /// Does the same for a new session, whose statements are each checked again. Without a lease it
    /// admits administrators, and clients that ask for `consistency` `any` when they connect.
    ///
    /// # Errors
    /// 57P03.
    pub async fn confirm_login(&self) -> Result<()> {
        let is_exempt =
            || self.consistency() == Consistency::Any || self.check(Need::Administer).is_ok();
        self.database.confirm_catalog(is_exempt).await
    }
}
