//! Runs the sources and subscriptions that fall to this node, and starts them again after errors.
//!
//! Each node computes the same assignment from the nodes that the catalog's leader has heard. While two
//! disagree, the claim of the position lets only one commit.

mod broker;
mod clock;
mod debezium;
mod lines;
mod rows;
mod subscriptions;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use connectors::{Source, System};
use feeds::definition::Subscription;
use futures::FutureExt;
use futures::future::BoxFuture;
use meta::{Catalog, Schedule, ScheduleKind};
use model::series_key::hash_bytes;
use model::{Dialect, NodeId, ScheduleId};
use runtime::database::QueryRuntime;
use runtime::database::threads::caught;
use session::Session;
use statements::sources::run::{SourceRun, record_error};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;
use values::error::Result;

use crate::schedules::tasks::owner_session;

const ASSIGN_EVERY: Duration = Duration::from_secs(1);
/// The sources of a node that is silent for this long move to the others.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// The pause after an error doubles between these.
const PAUSE_MIN: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// The task that runs sources.
#[derive(Debug)]
pub struct SourceRunner {
    stop: CancellationToken,
    task: JoinHandle<()>,
}

impl SourceRunner {
    /// Starts the task. Without sources it only waits for the catalog.
    pub fn start(runtime: Arc<QueryRuntime>) -> Self {
        let stop = CancellationToken::new();
        let stopped = stop.clone();
        let task = tokio::spawn(async move {
            let tasks = TaskTracker::new();
            stopped
                .run_until_cancelled(futures::future::join(
                    assign(&runtime, &tasks),
                    subscriptions::drop_orphans(&runtime),
                ))
                .await;
            tasks.close();
            tasks.wait().await;
        });
        Self { stop, task }
    }

    /// Stops all sources. What they have not committed is read again.
    pub async fn close(self) {
        self.stop.cancel();
        if let Err(error) = self.task.await {
            tracing::error!(%error, "the task that runs sources failed");
        }
    }
}

async fn assign(runtime: &Arc<QueryRuntime>, tasks: &TaskTracker) {
    let (mut catalogs, mut nodes) = (runtime.meta().watch(), Vec::new());
    let (mut running, mut asked_at) = (BTreeMap::<ScheduleId, DropGuard>::new(), None::<Instant>);
    loop {
        let catalog = Arc::clone(&catalogs.borrow_and_update());
        let all = || catalog.sources().chain(catalog.subscriptions());
        let has_sources = all().next().is_some();
        if has_sources && asked_at.is_none_or(|at| at.elapsed() >= ASSIGN_EVERY) {
            nodes = living_nodes(runtime, &catalog).await.unwrap_or(nodes);
            asked_at = Some(Instant::now());
        }
        let mut before = std::mem::take(&mut running);
        for source in all().filter(|it| node_of(it, &nodes) == Some(runtime.cluster().node())) {
            let guard = before.remove(&source.id).unwrap_or_else(|| {
                let stop = CancellationToken::new();
                tasks.spawn_on(
                    keep_running(Arc::clone(runtime), Arc::clone(source), stop.clone()),
                    runtime.query_threads(),
                );
                stop.drop_guard()
            });
            running.insert(source.id, guard);
        }
        drop(before);
        tokio::select! {
            Ok(()) = catalogs.changed() => {}
            () = sleep(ASSIGN_EVERY), if has_sources => {}
            else => return,
        }
    }
}

/// Returns the nodes that can run sources; `None` while the catalog has no leader that knows.
async fn living_nodes(runtime: &QueryRuntime, catalog: &Catalog) -> Option<Vec<NodeId>> {
    if catalog.nodes().count() < 2 {
        return Some(vec![runtime.cluster().node()]);
    }
    let (_, reports) = timeout(SILENCE_MAX, runtime.meta().nodes()).await.ok()?.ok()?;
    let heard = reports
        .iter()
        .filter(|report| report.was_heard_within(SILENCE_MAX))
        .map(|report| report.node);
    let nodes: Vec<_> =
        heard.filter(|id| catalog.node(*id).is_some_and(|node| node.roles.query)).collect();
    (!nodes.is_empty()).then_some(nodes)
}

/// Chooses by rendezvous hashing, so a node that comes or goes moves only its own sources.
fn node_of(record: &Schedule, nodes: &[NodeId]) -> Option<NodeId> {
    let number = match record.definition.kind {
        ScheduleKind::Subscription => Subscription::of(&record.definition)
            .ok()
            .filter(Subscription::is_enabled)?
            .id
            .cast_signed(),
        _ => {
            Source::decode(&record.definition.text)
                .ok()
                .filter(|source| source.is_enabled)?
                .created_ns
        }
    };
    let weight = |node: &NodeId| {
        hash_bytes(format!("{} {number} {node}", record.definition.name).as_bytes())
    };
    nodes.iter().copied().max_by_key(weight)
}

async fn keep_running(runtime: Arc<QueryRuntime>, record: Arc<Schedule>, stop: CancellationToken) {
    if record.definition.kind == ScheduleKind::Subscription {
        stop.run_until_cancelled(subscriptions::keep_sending(&runtime, &record)).await;
        return;
    }
    let mut pause = PAUSE_MIN;
    while !stop.is_cancelled() {
        let (start, mut claimed) = (Instant::now(), None);
        let attempt = async {
            let session = task_session(&runtime, &record)?;
            read(claimed.insert(SourceRun::claim(session, &record).await?), &record).await
        };
        let outcome = stop.run_until_cancelled(caught(attempt.boxed())).await;
        if let Some(run) = claimed {
            run.session.roll_back().await;
            if run.has_stored() || start.elapsed() > 2 * PAUSE_MAX {
                pause = PAUSE_MIN;
            }
        }
        stop.run_until_cancelled(async {
            record_error(&runtime, record.id, outcome.and_then(Result::err).as_ref()).await;
            sleep(pause).await;
        })
        .await;
        pause = PAUSE_MAX.min(2 * pause);
    }
    runtime.sources().forget(record.id);
}

fn task_session(runtime: &Arc<QueryRuntime>, record: &Schedule) -> Result<Arc<Session>> {
    let session = Arc::new(owner_session(runtime, &record.definition)?);
    session.set("statement_timeout", Some("0"))?;
    session.set(Dialect::SETTING, Some(Dialect::Cnosdb.name()))?;
    Ok(session)
}

/// Reads until something fails.
fn read<'a>(run: &'a SourceRun, record: &'a Schedule) -> BoxFuture<'a, Result<()>> {
    match run.connection.system {
        System::Postgres => statements::moving_in::follow(run),
        _ => broker::read(run, record).boxed(),
    }
}
