//! The refusal of a node whose lease on the catalog has run out.
//!
//! Such a node may have missed a dropped user, a revoked privilege or a new bucket.

use model::sqlstate::CANNOT_CONNECT_NOW;
use values::error::{Error, Result};

use crate::database::QueryRuntime;

impl QueryRuntime {
    /// Waits until this node's catalog is known to be current. If it cannot be, `is_exempt` decides
    /// whether the request runs all the same.
    ///
    /// # Errors
    /// 57P03.
    pub async fn confirm_catalog(&self, is_exempt: impl FnOnce() -> bool) -> Result<()> {
        let meta = self.meta();
        if meta.confirm().await || is_exempt() || Box::pin(meta.confirm_again()).await {
            return Ok(());
        }
        let message = "this node cannot reach a leader of the catalog, so it may have missed new \
            rows, and changes of users, privileges and tables";
        let hint = "use another node. Here, writes with consistency 'any' work, and an \
            administrator can run SHOW NODES, or read with read_from = 'unconfirmed'";
        Err(Error::new(CANNOT_CONNECT_NOW, message).hint(hint))
    }

    /// Does the same for a login, from which only an administrator is exempt.
    ///
    /// # Errors
    /// 57P03.
    pub async fn confirm_login(&self, user: &str) -> Result<()> {
        self.confirm_catalog(|| self.catalog().user(user).is_some_and(|user| user.admin)).await
    }
}
