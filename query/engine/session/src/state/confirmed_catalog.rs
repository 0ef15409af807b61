//! The check that a statement sees every acknowledged change of the catalog, on whichever node.

use runtime::database::StaleCatalog;
use values::error::{Error, Result};

use crate::state::Session;
use crate::state::notice::Notice;

/// What clients are told about an answer from a catalog that could not be confirmed.
const STALE_CATALOG: &str = "this node cannot reach a leader of the catalog: it may miss new rows, \
    and changes of tables, views and privileges";

impl Session {
    /// Waits until this node's catalog is known to be current. If it cannot be, the session is warned.
    ///
    /// # Errors
    /// 57P03 instead of the warning, if the server is set to refuse.
    pub async fn confirm_catalog(&self) -> Result<()> {
        if self.database.meta().confirm().await {
            return Ok(());
        }
        if self.database.stale_catalog() == StaleCatalog::Refuse {
            return Err(
                Error::new("57P03", STALE_CATALOG).hint("use another node, or look at SHOW NODES")
            );
        }
        self.notice(Notice::warning("01000", STALE_CATALOG));
        Ok(())
    }
}
