//! The tasks of subscriptions with destinations: one for each route, so that one that fails holds up no other.

use std::sync::Arc;
use std::time::Duration;

use changes::sender::{self, record_error};
use feeds::definition::{Route, Subscription};
use futures::FutureExt;
use futures::future::BoxFuture;
use meta::{Catalog, Schedule};
use runtime::database::QueryRuntime;
use runtime::database::supervisor::{Attempt, Place, Task};
use tokio::time::sleep;
use values::error::{Error, Result};

use super::task_session;

const ORPHANS_EVERY: Duration = Duration::from_secs(300);

/// Returns the tasks of a subscription.
pub(super) fn routes(
    record: &Arc<Schedule>,
    subscription: &Subscription,
    place: &Place,
) -> Vec<Arc<dyn Task>> {
    let task = |(number, route)| {
        Arc::new(RouteTask { record: Arc::clone(record), number, route, place: place.clone() }) as _
    };
    subscription.routes(&record.definition).into_iter().enumerate().map(task).collect()
}

/// Returns the task that drops the readers which nothing owns, from time to time.
pub(super) fn orphans(catalog: &Catalog) -> Option<Arc<dyn Task>> {
    // The readers of a standby are those of its primary.
    catalog.standby().is_none().then(|| Arc::new(Orphans) as _)
}

struct RouteTask {
    record: Arc<Schedule>,
    /// Its place among the routes of the subscription.
    number: usize,
    route: Route,
    place: Place,
}

impl Task for RouteTask {
    fn key(&self) -> String {
        format!("subscription {} route {}", self.record.id, self.number)
    }

    fn place(&self) -> Place {
        self.place.clone()
    }

    fn run<'a>(&'a self, attempt: &'a Attempt) -> BoxFuture<'a, Result<()>> {
        let sending = async {
            let session = task_session(&attempt.runtime, &self.record)?;
            sender::run(session, &self.record, &self.route).await
        };
        attempt.until_stopped(sending.boxed()).boxed()
    }

    fn report<'a>(
        &'a self,
        runtime: &'a QueryRuntime,
        error: Option<&'a Error>,
    ) -> BoxFuture<'a, ()> {
        record_error(runtime, &self.route, error).boxed()
    }
}

struct Orphans;

impl Task for Orphans {
    fn key(&self) -> String {
        "readers without an owner".to_owned()
    }

    fn place(&self) -> Place {
        Place::Everywhere
    }

    fn run<'a>(&'a self, attempt: &'a Attempt) -> BoxFuture<'a, Result<()>> {
        let dropping = async {
            loop {
                sender::drop_orphans(&attempt.runtime).await?;
                sleep(ORPHANS_EVERY).await;
            }
        };
        attempt.until_stopped(dropping.boxed()).boxed()
    }
}
