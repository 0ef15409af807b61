//! Keeps the routes of a subscription with destinations running. One that fails holds up no other.

use std::sync::Arc;
use std::time::Duration;

use changes::sender::{self, record_error};
use feeds::definition::{Route, Subscription};
use futures::FutureExt;
use futures::future::join_all;
use meta::{Formats, Schedule};
use runtime::database::QueryRuntime;
use runtime::database::threads::caught;
use tokio::time::{Instant, sleep};

use super::{PAUSE_MAX, PAUSE_MIN, task_session};

const ORPHANS_EVERY: Duration = Duration::from_secs(300);

pub(super) async fn keep_sending(runtime: &Arc<QueryRuntime>, record: &Schedule) {
    let routes = Subscription::of(&record.definition)
        .map(|it| it.routes(&record.definition))
        .unwrap_or_default();
    join_all(routes.into_iter().map(|route| keep_route(runtime, record, route).boxed())).await;
}

/// Drops the readers that nothing owns, from time to time.
pub(super) async fn drop_orphans(runtime: &QueryRuntime) {
    loop {
        if runtime.catalog().uses_formats(Formats::CHANGES)
            && let Err(error) = sender::drop_orphans(runtime).await
        {
            tracing::debug!(%error, "readers without an owner are dropped later");
        }
        sleep(ORPHANS_EVERY).await;
    }
}

async fn keep_route(runtime: &Arc<QueryRuntime>, record: &Schedule, route: Route) {
    let mut pause = PAUSE_MIN;
    loop {
        let start = Instant::now();
        let outcome =
            caught(async { sender::run(task_session(runtime, record)?, record, &route).await })
                .await;
        record_error(runtime, &route, outcome.as_ref().err()).await;
        pause = if start.elapsed() > PAUSE_MAX { PAUSE_MIN } else { PAUSE_MAX.min(2 * pause) };
        sleep(pause).await;
    }
}
