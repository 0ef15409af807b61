//! Runs the catalog's schedules on the node of the leading meta member. `meta::Timetable` decides what runs when.
//!
//! The task first removes what a crash has left of rewrites. Without schedules it then only waits for the catalog.

mod inputs;
mod rules;
pub(crate) mod tasks;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use meta::{Catalog, Command, Outcome, Run, Timetable};
use model::{DatabaseId, ScheduleId};
use runtime::database::QueryRuntime;
use session::state::unfinished::drop_abandoned_copies;
use tokio::sync::Notify;
use tokio::task::{AbortHandle, JoinHandle, JoinSet};
use tokio_util::sync::CancellationToken;

/// How often a node checks whether it leads, and the longest sleep of one that does: the clock may be set meanwhile.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// How long a node that stops waits for its progress to be recorded.
const LAST_RECORD_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a node that starts keeps clients waiting for the rebuild of outdated indexes.
const REBUILD_WAIT_MAX: Duration = Duration::from_secs(10);

/// The task that runs schedules.
#[derive(Debug)]
pub struct Scheduler {
    stop: CancellationToken,
    task: JoinHandle<()>,
}

impl Scheduler {
    /// Starts the task. It returns once the indexes of an earlier version are rebuilt, unless that takes long.
    pub async fn start(database: Arc<QueryRuntime>) -> Self {
        let (stop, rebuilt) = (CancellationToken::new(), Arc::new(Notify::new()));
        let task = tokio::spawn(run(database, stop.clone(), Arc::clone(&rebuilt)));
        if tokio::time::timeout(REBUILD_WAIT_MAX, rebuilt.notified()).await.is_err() {
            tracing::info!(
                "the indexes of an earlier version are rebuilt while clients are served"
            );
        }
        Self { stop, task }
    }

    /// Cancels what runs, and records how far the schedules have come.
    pub async fn close(self) {
        self.stop.cancel();
        if let Err(error) = self.task.await {
            tracing::error!(%error, "the task that runs schedules failed");
        }
    }
}

/// Archives, the follower of a standby and the rebuild of indexes run all the time, beside the timetable.
async fn run(database: Arc<QueryRuntime>, stop: CancellationToken, rebuilt: Arc<Notify>) {
    let mut tasks = JoinSet::new();
    let log = stop
        .run_until_cancelled(Box::pin(statements::backups::log_tasks::run(&database, &mut tasks)));
    let indexes = stop.run_until_cancelled(statements::outdated_indexes::watch(&database, rebuilt));
    tokio::join!(log, indexes, Box::pin(watch(Arc::clone(&database), stop.clone())));
    tasks.shutdown().await;
}

async fn watch(database: Arc<QueryRuntime>, stop: CancellationToken) {
    stop.run_until_cancelled(drop_abandoned_copies(database.meta(), database.cluster())).await;
    while let Some(Some(term)) = stop.run_until_cancelled(next_term(&database)).await {
        let mut leader = Leader {
            database: Arc::clone(&database),
            timetable: Timetable::default(),
            runs: JoinSet::new(),
            handles: HashMap::new(),
            ordered_for: (Vec::new(), Vec::new()),
        };
        let was_stopped = stop.run_until_cancelled(leader.lead(term)).await.is_none();
        leader.runs.shutdown().await;
        database.alert_states().retain(|_| false);
        if was_stopped
            && let Some(command) = leader.timetable.record_all()
            && tokio::time::timeout(LAST_RECORD_TIMEOUT, record(&database, &command)).await.is_err()
        {
            tracing::debug!("the next leader repeats the latest runs of schedules");
        }
    }
}

/// Waits until there are schedules and this node leads. Returns its term; `None` if the catalog is closed.
async fn next_term(database: &QueryRuntime) -> Option<u64> {
    let meta = database.meta();
    loop {
        meta.watch().wait_for(|catalog| catalog.schedules().next().is_some()).await.ok()?;
        // Once that is confirmed, the catalog has the progress that the leader before recorded.
        if let Some(term) = meta.leading_term()
            && meta.confirms_lead().await
        {
            return Some(term);
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// What runs in one term.
struct Leader {
    database: Arc<QueryRuntime>,
    timetable: Timetable,
    runs: JoinSet<(Run, Outcome)>,
    handles: HashMap<ScheduleId, AbortHandle>,
    /// The schedules and databases that the timetable's order was found for.
    ordered_for: (Vec<ScheduleId>, Vec<DatabaseId>),
}

impl Leader {
    /// Runs schedules until the term ends or none is left.
    async fn lead(&mut self, term: u64) {
        let database = Arc::clone(&self.database);
        let (mut catalogs, mut followed) = (database.meta().watch(), None);
        while database.meta().leading_term() == Some(term) {
            let catalog = Arc::clone(&catalogs.borrow_and_update());
            if catalog.schedules().next().is_none() {
                return;
            }
            if followed.replace(catalog.version()) != Some(catalog.version()) {
                let gone = self.timetable.follow(&catalog);
                gone.iter().filter_map(|id| self.handles.remove(id)).for_each(|run| run.abort());
                database.alert_states().retain(|id| catalog.schedule_by_id(id).is_some());
                self.order(&catalog);
            }
            self.start_runs();
            if let Some(command) = self.timetable.record(database.now_ns()) {
                record(&database, &command).await;
                continue;
            }
            let pause = self.pause();
            tokio::select! {
                // A run that was aborted has no outcome, and none panics.
                Some(Ok((run, outcome))) = self.runs.join_next() => self.finish(&run, outcome),
                Ok(()) = catalogs.changed() => {}
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    /// Finds the order of the schedules again, unless the catalog has changed in nothing that it depends on.
    fn order(&mut self, catalog: &Catalog) {
        let schedules = catalog.active_schedules().map(|schedule| schedule.id).collect();
        let present = (schedules, catalog.all_databases().map(|database| database.id).collect());
        if present != self.ordered_for {
            self.timetable.order(&inputs::of(catalog));
            self.ordered_for = present;
        }
    }

    fn start_runs(&mut self) {
        for run in self.timetable.start(self.database.now_ns()) {
            let (id, database) = (run.schedule.id, Arc::clone(&self.database));
            let task = async move {
                let outcome = tasks::outcome_of(&database, &run).await;
                (run, outcome)
            };
            self.handles.insert(id, self.runs.spawn_on(task, self.database.query_threads()));
        }
    }

    fn finish(&mut self, run: &Run, outcome: Outcome) {
        let definition = &run.schedule.definition;
        if let Outcome::Failed(error) | Outcome::Interrupted(error) = &outcome
            && run.schedule.progress.error.is_none()
        {
            let (kind, name) = (definition.kind.name(), &definition.name);
            tracing::warn!(kind, name, error, "a run of a schedule failed");
        }
        self.handles.remove(&run.schedule.id);
        self.timetable.finish(run, outcome, self.database.now_ns());
    }

    fn pause(&self) -> Duration {
        let now = self.database.now_ns();
        let until = |at: i64| Duration::from_nanos(at.saturating_sub(now).max(0).unsigned_abs());
        self.timetable.wakes_at().map_or(LOOK_EVERY, until).min(LOOK_EVERY)
    }
}

async fn record(database: &QueryRuntime, command: &Command) {
    if let Err(error) = database.meta().submit(command).await {
        tracing::debug!(%error, "the progress of schedules is recorded later");
    }
}
