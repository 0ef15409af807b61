//! Runs the background tasks that the catalog asks for, each on its node, and starts them again after errors.
//!
//! Each node computes the same assignment. While two disagree a task runs twice, so it must claim its work itself.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use meta::Catalog;
use model::series_key::hash_bytes;
use model::{Backoff, NodeId};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;
use values::error::{Error, Result};

use crate::database::QueryRuntime;
use crate::database::threads::caught;

/// How often a node checks whether it leads the catalog.
const LEAD_INTERVAL: Duration = Duration::from_millis(250);
/// The same for a leader that no other node could replace.
const LONE_LEAD_INTERVAL: Duration = Duration::from_secs(5);
/// How often it asks which nodes live.
const NODES_INTERVAL: Duration = Duration::from_secs(1);
/// The tasks of a node that is silent for this long move to the others.
const SILENCE_MAX: Duration = Duration::from_secs(5);
const PAUSE_MIN: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Where a task runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Place {
    /// On each node.
    Everywhere,
    /// On the node that leads the catalog.
    Leader,
    /// On one of the living nodes that serve queries, and on its query threads. This text chooses the node.
    OneNode(String),
}

/// Work that goes on as long as the catalog asks for it.
pub trait Task: Send + Sync {
    /// Returns what tells it from the others. A task that changes its key is stopped, and started anew.
    fn key(&self) -> String;

    /// Returns where it runs.
    fn place(&self) -> Place;

    /// Returns the longest pause before it starts again.
    fn pause_max(&self) -> Duration {
        PAUSE_MAX
    }

    /// Runs until it fails, or until the attempt is stopped.
    fn run<'a>(&'a self, attempt: &'a Attempt) -> BoxFuture<'a, Result<()>>;

    /// Tells users how an attempt has ended.
    fn report<'a>(&'a self, _: &'a QueryRuntime, error: Option<&'a Error>) -> BoxFuture<'a, ()> {
        if let Some(error) = error {
            tracing::debug!(task = self.key(), %error, "a task starts again");
        }
        Box::pin(async {})
    }

    /// Frees what it has kept on this node, once it no longer runs there.
    fn forget(&self, _: &QueryRuntime) {}
}

/// Returns the tasks that a catalog asks for.
pub type DueTasks = Box<dyn Fn(&Catalog) -> Vec<Arc<dyn Task>> + Send + Sync>;

/// One run of a task.
pub struct Attempt {
    pub runtime: Arc<QueryRuntime>,
    stop: CancellationToken,
    has_progressed: AtomicBool,
}

impl Attempt {
    /// Runs work until it ends, or until the task has to stop.
    ///
    /// # Errors
    /// That of the work, also of a panic.
    pub async fn until_stopped(&self, work: BoxFuture<'_, Result<()>>) -> Result<()> {
        self.stop.run_until_cancelled(caught(work)).await.unwrap_or(Ok(()))
    }

    /// Notes that it has done some of its work, so that the next pause is short.
    pub fn note_progress(&self) {
        self.has_progressed.store(true, Ordering::Relaxed);
    }
}

/// Keeps the tasks of this node running.
#[derive(Debug)]
pub struct Supervisor {
    stop: CancellationToken,
    task: JoinHandle<()>,
}

impl Supervisor {
    /// Starts the tasks that are due here, now and whenever the catalog or its leader changes.
    pub fn start(runtime: Arc<QueryRuntime>, due: DueTasks) -> Self {
        let stop = CancellationToken::new();
        let stopped = stop.clone();
        let task = tokio::spawn(async move {
            let tasks = TaskTracker::new();
            let ((needs_nodes, are_needed), (nodes, living)) =
                (watch::channel(false), watch::channel(Vec::new()));
            let both = futures::future::join(
                assign(&runtime, &due, &tasks, &needs_nodes, living),
                follow_nodes(&runtime, are_needed, &nodes),
            );
            stopped.run_until_cancelled(both).await;
            tasks.close();
            tasks.wait().await;
        });
        Self { stop, task }
    }

    /// Stops all tasks, and waits until they have ended.
    pub async fn close(self) {
        self.stop.cancel();
        if let Err(error) = self.task.await {
            tracing::error!(%error, "the supervisor of background tasks failed");
        }
    }
}

/// Starts and stops tasks. Dropping it stops all.
async fn assign(
    runtime: &Arc<QueryRuntime>,
    due: &DueTasks,
    tasks: &TaskTracker,
    needs_nodes: &watch::Sender<bool>,
    mut living: watch::Receiver<Vec<NodeId>>,
) {
    let (mut catalogs, mut running) =
        (runtime.meta().watch(), BTreeMap::<String, DropGuard>::new());
    loop {
        let catalog = Arc::clone(&catalogs.borrow_and_update());
        let (all, nodes) = (due(&catalog), living.borrow_and_update().clone());
        let leads = runtime.meta().leading_term().is_some();
        let (mut before, mut needs_leader, mut has_moving) =
            (std::mem::take(&mut running), false, false);
        for task in all {
            let place = task.place();
            needs_leader |= place == Place::Leader;
            has_moving |= matches!(place, Place::OneNode(_));
            let is_here = match &place {
                Place::Everywhere => true,
                Place::Leader => leads,
                Place::OneNode(text) => node_of(text, &nodes) == Some(runtime.cluster().node()),
            };
            if is_here {
                let key = task.key();
                let guard = before.remove(&key).unwrap_or_else(|| start(runtime, tasks, task));
                running.insert(key, guard);
            }
        }
        drop(before);
        needs_nodes.send_if_modified(|known| std::mem::replace(known, has_moving) != has_moving);
        let is_lone_leader = leads && catalog.nodes().count() == 1;
        let lead_has_changed = async {
            while runtime.meta().leading_term().is_some() == leads {
                sleep(if is_lone_leader { LONE_LEAD_INTERVAL } else { LEAD_INTERVAL }).await;
            }
        };
        tokio::select! {
            changed = catalogs.changed() => if changed.is_err() { return },
            Ok(()) = living.changed() => {}
            () = lead_has_changed, if needs_leader => {}
        }
    }
}

fn start(runtime: &Arc<QueryRuntime>, tasks: &TaskTracker, task: Arc<dyn Task>) -> DropGuard {
    let (stop, computes) = (CancellationToken::new(), matches!(task.place(), Place::OneNode(_)));
    let work = keep_running(Arc::clone(runtime), task, stop.clone());
    drop(if computes { tasks.spawn_on(work, runtime.query_threads()) } else { tasks.spawn(work) });
    stop.drop_guard()
}

async fn keep_running(runtime: Arc<QueryRuntime>, task: Arc<dyn Task>, stop: CancellationToken) {
    let attempt = Attempt { runtime, stop, has_progressed: AtomicBool::new(false) };
    let mut backoff = Backoff::new(PAUSE_MIN, task.pause_max());
    while !attempt.stop.is_cancelled() {
        let begun = Instant::now();
        let outcome = caught(task.run(&attempt)).await;
        if attempt.has_progressed.swap(false, Ordering::Relaxed) || begun.elapsed() > 2 * PAUSE_MAX
        {
            backoff.reset();
        }
        let pause = async {
            task.report(&attempt.runtime, outcome.as_ref().err()).await;
            sleep(backoff.next_pause()).await;
        };
        attempt.stop.run_until_cancelled(pause).await;
    }
    task.forget(&attempt.runtime);
}

/// Keeps the list of the nodes that can run tasks, while some task needs it.
async fn follow_nodes(
    runtime: &QueryRuntime,
    mut are_needed: watch::Receiver<bool>,
    nodes: &watch::Sender<Vec<NodeId>>,
) {
    while are_needed.wait_for(|needed| *needed).await.is_ok() {
        if let Some(living) = living_nodes(runtime).await
            && living != *nodes.borrow()
        {
            nodes.send_replace(living);
        }
        sleep(NODES_INTERVAL).await;
    }
}

/// Returns the nodes that can run tasks; `None` while the catalog has no leader that knows.
async fn living_nodes(runtime: &QueryRuntime) -> Option<Vec<NodeId>> {
    let catalog = runtime.catalog();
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

/// Chooses by rendezvous hashing, so a node that comes or goes moves only its own tasks.
fn node_of(text: &str, nodes: &[NodeId]) -> Option<NodeId> {
    nodes.iter().copied().max_by_key(|node| hash_bytes(format!("{text} {node}").as_bytes()))
}
