//! The task that records what unbound definitions use: those of earlier versions and of restores,
//! and those whose objects were replaced. Until then, each reader resolves their names.
//! It first has the texts of old releases rewritten, once no node of such a release is left.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use meta::{Catalog, Dependent, Formats};
use model::TenantId;
use runtime::database::supervisor::{Attempt, Place, Task};
use session::Session;
use session::planning::uses::record;
use values::error::{Error, Result};

use crate::upgrade;

/// The pause between two rounds. Each analyzes the broken views again.
const ROUND_PAUSE: Duration = Duration::from_secs(2);

/// Does a round after each change of the catalog, for the tenants that have changed or have work left.
#[derive(Debug)]
pub struct BindTask;

/// Returns the unbound definitions of a tenant that can get a record. Policies never do.
fn to_record(catalog: &Catalog, tenant: TenantId) -> impl Iterator<Item = Dependent> {
    catalog.unbound(tenant).filter(|dependent| !matches!(dependent, Dependent::Policies(_)))
}

impl Task for BindTask {
    fn key(&self) -> String {
        "unbound definitions".to_owned()
    }

    fn place(&self) -> Place {
        Place::Leader
    }

    fn run<'a>(&'a self, attempt: &'a Attempt) -> BoxFuture<'a, Result<()>> {
        Box::pin(attempt.until_stopped(Box::pin(async move {
            let mut catalogs = attempt.runtime.meta().watch();
            let (mut known, mut tenants) = (Arc::<Catalog>::default(), BTreeSet::new());
            let mut to_upgrade = BTreeSet::new();
            loop {
                catalogs.mark_unchanged();
                let catalog = attempt.runtime.catalog();
                let changed = Vec::from_iter(known.tenants_changed_in(&catalog));
                tenants.extend(changed.iter().copied());
                to_upgrade.extend(changed);
                known = catalog;
                let mut is_retry_due = false;
                if known.uses_formats(Formats::OWN.catalog) {
                    for tenant in std::mem::take(&mut to_upgrade) {
                        if !Box::pin(upgrade::store_all(&attempt.runtime, tenant)).await? {
                            to_upgrade.insert(tenant);
                            is_retry_due = true;
                        }
                    }
                }
                let catalog = attempt.runtime.catalog();
                tenants.retain(|tenant| to_record(&catalog, *tenant).next().is_some());
                let all: Vec<_> = tenants.iter().flat_map(|id| to_record(&catalog, *id)).collect();
                for dependent in all {
                    if let Some(home) = catalog.home_of(dependent)
                        && let Ok(session) = Session::of_administrator(&attempt.runtime, home.id)
                        && let Some(command) = record(&session, &session.catalog(), dependent).await
                    {
                        session.submit_all(vec![command]).await?;
                    }
                }
                if !is_retry_due {
                    catalogs.changed().await.map_err(Error::internal)?;
                }
                tokio::time::sleep(ROUND_PAUSE).await;
            }
        })))
    }
}
