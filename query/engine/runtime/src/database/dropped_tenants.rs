//! The task that frees what a node has cached or counted for the tenants that were dropped.

use futures::future::BoxFuture;
use values::error::{Error, Result};

use crate::database::supervisor::{Attempt, Place, Task};

/// Follows the catalog, and looks only at the tenants that have changed.
#[derive(Debug)]
pub struct ForgetTask;

impl Task for ForgetTask {
    fn key(&self) -> String {
        "dropped tenants".to_owned()
    }

    fn place(&self) -> Place {
        Place::Everywhere
    }

    fn run<'a>(&'a self, attempt: &'a Attempt) -> BoxFuture<'a, Result<()>> {
        let runtime = &attempt.runtime;
        Box::pin(attempt.until_stopped(Box::pin(async move {
            let (mut catalogs, mut known) = (runtime.meta().watch(), runtime.catalog());
            loop {
                catalogs.changed().await.map_err(Error::internal)?;
                let catalog = runtime.catalog();
                let changed = known.tenants_changed_in(&catalog);
                if changed.iter().any(|id| catalog.tenant_by_id(*id).is_none()) {
                    runtime.plans.forget_dropped(&catalog);
                    runtime.system_tables.forget_dropped(&catalog);
                    runtime.statistics.forget_dropped(&catalog);
                    runtime.quotas.forget_dropped(&catalog);
                }
                known = catalog;
            }
        })))
    }
}
