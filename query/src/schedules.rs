//! The task that runs the catalog's schedules on its leader. `meta::Timetable` decides what runs when.

mod inputs;
mod rules;
pub(crate) mod tasks;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use meta::{Catalog, Command, Outcome, Run, Timetable};
use model::{DatabaseId, ScheduleId};
use runtime::database::QueryRuntime;
use runtime::database::supervisor::{Attempt, Place, Task};
use tokio::task::{AbortHandle, JoinSet};
use values::error::Result;

/// How often a node checks whether it still leads, and its longest sleep: the clock may be set meanwhile.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// How long a node that stops waits for its progress to be recorded.
const LAST_RECORD_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the task, if the catalog has schedules.
pub(crate) fn due(catalog: &Catalog) -> Option<Arc<dyn Task>> {
    catalog.schedules().next().map(|_| Arc::new(Schedules) as _)
}

struct Schedules;

impl Task for Schedules {
    fn key(&self) -> String {
        "schedules".to_owned()
    }

    fn place(&self) -> Place {
        Place::Leader
    }

    fn pause_max(&self) -> Duration {
        LOOK_EVERY
    }

    fn run<'a>(&'a self, attempt: &'a Attempt) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let database = &attempt.runtime;
            let Some(term) = database.meta().leading_term() else { return Ok(()) };
            let mut leader = Leader {
                database: Arc::clone(database),
                timetable: Timetable::default(),
                runs: JoinSet::new(),
                handles: HashMap::new(),
                ordered_for: (Vec::new(), Vec::new()),
            };
            let led = attempt.until_stopped(Box::pin(async {
                // Once that is confirmed, the catalog has the progress that the leader before recorded.
                if database.meta().confirms_lead().await {
                    leader.lead(term).await;
                }
                Ok(())
            }));
            let led = led.await;
            leader.runs.shutdown().await;
            database.alert_states().retain(|_| false);
            if database.meta().leading_term() == Some(term)
                && let Some(command) = leader.timetable.record_all()
                && tokio::time::timeout(LAST_RECORD_TIMEOUT, record(database, &command))
                    .await
                    .is_err()
            {
                tracing::debug!("the next leader repeats the latest runs of schedules");
            }
            led
        })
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
    /// Runs schedules until the term ends.
    async fn lead(&mut self, term: u64) {
        let database = Arc::clone(&self.database);
        let (mut catalogs, mut followed) = (database.meta().watch(), Arc::<Catalog>::default());
        while database.meta().leading_term() == Some(term) {
            let catalog = Arc::clone(&catalogs.borrow_and_update());
            let older = std::mem::replace(&mut followed, Arc::clone(&catalog));
            if concerns_schedules(&older, &catalog) {
                let gone = self.timetable.follow(&catalog);
                gone.iter().filter_map(|id| self.handles.remove(id)).for_each(|run| run.abort());
                database.alert_states().retain(|id| catalog.schedule_by_id(id).is_some());
                self.order(&catalog);
            }
            // Each turn looks at all schedules, so it serves all runs that have ended.
            while let Some(Ok((run, outcome))) = self.runs.try_join_next() {
                self.finish(&run, outcome);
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
        let running = catalog.active_schedules().filter(|one| !catalog.is_paused(one));
        let schedules = running.map(|schedule| schedule.id).collect();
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

/// Returns whether a tenant has changed that has schedules, or had some.
fn concerns_schedules(older: &Catalog, newer: &Catalog) -> bool {
    let has_schedules =
        |tenant| older.schedules_of(tenant).chain(newer.schedules_of(tenant)).next().is_some();
    older.tenants_changed_in(newer).into_iter().any(has_schedules)
}

async fn record(database: &QueryRuntime, command: &Command) {
    if let Err(error) = database.meta().submit(command).await {
        tracing::debug!(%error, "the progress of schedules is recorded later");
    }
}
