//! The task that records what unbound definitions use: those of earlier versions and of restores,
//! and those whose objects were replaced. Until then, each reader resolves their names.

use std::time::Duration;

use futures::future::BoxFuture;
use runtime::database::supervisor::{Attempt, Place, Task};
use session::Session;
use session::planning::uses::record;
use values::error::{Error, Result};

/// The pause between two rounds. Each analyzes the broken views again.
const ROUND_PAUSE: Duration = Duration::from_secs(2);

/// Does a round after each change of the catalog.
#[derive(Debug)]
pub struct BindTask;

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
            loop {
                catalogs.mark_unchanged();
                let catalog = attempt.runtime.catalog();
                let all: Vec<_> = catalog.tenants().flat_map(|it| catalog.unbound(it.id)).collect();
                let is_due = !all.is_empty()
                    && attempt.runtime.cluster().enable_formats(meta::Formats::USES).await;
                for dependent in if is_due { all } else { Vec::new() } {
                    if let Some(home) = catalog.home_of(dependent)
                        && let Ok(session) = Session::of_administrator(&attempt.runtime, home.id)
                        && let Some(command) = record(&session, &session.catalog(), dependent).await
                    {
                        session.submit_all(vec![command]).await?;
                    }
                }
                catalogs.changed().await.map_err(Error::internal)?;
                tokio::time::sleep(ROUND_PAUSE).await;
            }
        })))
    }
}
