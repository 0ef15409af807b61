//! Decides which runs of schedules start, and when their progress is recorded in the catalog.
//! It has no clock and does no IO: the node of the leading meta member drives one for each term.
//!
//! Invariant: the runs of one schedule never overlap and start in the order in which they are due. A run starts only
//! after the schedules whose results it reads have done all runs that are due up to the same time.
//! Progress is recorded late, so the next leader repeats up to a minute of runs. A job records
//! its runs by itself, and only the catalog says when it is due.

mod order;

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{ScheduleId, TenantId};

use crate::catalog::{Catalog, Progress, Schedule, ScheduleKind};
use crate::command::Command;
use model::time::SECOND_NS;
use order::Place;

/// The most runs at once.
const RUNS_MAX: usize = 4;
/// The most backups among them. Backups are long and must leave room for the others.
const BACKUPS_MAX: usize = 1;
/// The most runs of alerts, besides those. They must not wait for long runs, and may wait for a receiver.
const ALERTS_MAX: usize = 64;
/// The most among them of one tenant, whose slow queries must not silence the others.
const TENANT_ALERTS_MAX: usize = 16;
/// The most runs of routines' jobs, besides those, and the most of policies. They may take any
/// time, so a tenant that has none may always start one.
const JOBS_MAX: usize = 16;
/// The most among them of one tenant.
const TENANT_JOBS_MAX: usize = 8;
/// Progress is recorded once the catalog is this far behind.
const LAG_NS_MAX: i64 = 60 * SECOND_NS;
/// The shortest time between two commands that record progress.
const RECORD_PAUSE_NS: i64 = 5 * SECOND_NS;
/// The longest pause before an interrupted run is tried again. Pauses double from one second.
const RETRY_PAUSE_NS_MAX: i64 = 300 * SECOND_NS;
/// Progress that is further in the future was made by a wrong clock.
const AHEAD_NS_MAX: i64 = 600 * SECOND_NS;
/// The longest error message that is kept.
const ERROR_BYTES_MAX: usize = 1_024;

/// One run of a schedule.
#[derive(Clone, Debug)]
pub struct Run {
    /// The schedule.
    pub schedule: Arc<Schedule>,
    /// When the run was due, nanoseconds: the end of the interval that it covers.
    pub due: i64,
}

/// How a run ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It succeeded.
    Done,
    /// It failed and would fail again. The schedule goes on with its next run.
    Failed(String),
    /// Something was unavailable. The run is tried again.
    Interrupted(String),
}

/// The state of all schedules on the node that runs them.
#[derive(Debug, Default)]
pub struct Timetable {
    entries: BTreeMap<ScheduleId, Entry>,
    recorded_at: Option<i64>,
}

#[derive(Debug)]
struct Entry {
    /// As the catalog has it.
    schedule: Arc<Schedule>,
    progress: Progress,
    place: Place,
    is_running: bool,
    /// After an interrupted run: when it is tried again, and the pause before that.
    retry: Option<(i64, i64)>,
}

impl Timetable {
    /// Takes over the schedules of a catalog. Returns those that were running and are gone: their runs must be cancelled.
    pub fn follow(&mut self, catalog: &Catalog) -> Vec<ScheduleId> {
        let mut before = std::mem::take(&mut self.entries);
        let timed = catalog.active_schedules().filter(|one| one.definition.kind.is_timed());
        for schedule in timed.filter(|one| !catalog.is_paused(one)) {
            let mut entry = before.remove(&schedule.id).unwrap_or_else(|| Entry {
                schedule: Arc::clone(schedule),
                progress: schedule.progress.clone(),
                place: Place::alone(&schedule.definition),
                is_running: false,
                retry: None,
            });
            entry.schedule = Arc::clone(schedule);
            // An archive takes the first backup of its schedule, and records that itself.
            entry.progress.succeeded = entry.progress.succeeded.or(schedule.progress.succeeded);
            if entry.is_job() {
                entry.progress.clone_from(&schedule.progress);
            }
            self.entries.insert(schedule.id, entry);
        }
        before.into_iter().filter(|(_, entry)| entry.is_running).map(|(id, _)| id).collect()
    }

    /// Takes over, for each schedule, the ascending list of those whose results it reads.
    pub fn order(&mut self, inputs: &BTreeMap<ScheduleId, Vec<ScheduleId>>) {
        let definitions = self.entries.iter().map(|(id, entry)| (*id, &entry.schedule.definition));
        let places = order::places(&definitions.collect(), inputs);
        for (id, place) in places {
            self.entries.entry(id).and_modify(|entry| entry.place = place);
        }
    }

    /// Returns the runs to start now, those that have waited longest first.
    pub fn start(&mut self, now: i64) -> Vec<Run> {
        for entry in self.entries.values_mut() {
            // A clock that was far ahead must not stop the schedule until that time comes.
            if entry.progress.passed.saturating_sub(now) > AHEAD_NS_MAX {
                (entry.progress.passed, entry.retry) = (now, None);
            }
            // What a reader waits for depends on which of its runs is next.
            if !entry.is_running && !entry.place.inputs.is_empty() && entry.starts_at() <= now {
                entry.skip_old_runs(now);
            }
        }
        let due = self.entries.iter().filter(|(_, entry)| entry.starts_at() <= now);
        let waiting = due.filter(|(_, entry)| self.is_ready(entry));
        let mut waiting: Vec<_> = waiting.map(|(id, entry)| (entry.starts_at(), *id)).collect();
        waiting.sort_unstable();
        let (mut load, mut runs) = (self.load(), Vec::new());
        for (_, id) in waiting {
            let entry = self.entries.get_mut(&id).filter(|entry| load.has_room_for(entry));
            let Some(entry) = entry else { continue };
            entry.skip_old_runs(now);
            entry.is_running = true;
            load.add(entry);
            runs.push(Run { schedule: Arc::clone(&entry.schedule), due: entry.next_due() });
        }
        runs
    }

    /// Notes how a run ended.
    pub fn finish(&mut self, run: &Run, outcome: Outcome, now: i64) {
        let Some(entry) = self.entries.get_mut(&run.schedule.id) else { return };
        entry.is_running = false;
        let last_pause = entry.retry.take().map(|(_, pause)| pause);
        if matches!(outcome, Outcome::Interrupted(_)) {
            let longest = RETRY_PAUSE_NS_MAX.min(run.schedule.definition.every_ns);
            let pause = last_pause.map_or(SECOND_NS, |pause| pause * 2).min(longest);
            entry.retry = Some((now.saturating_add(pause), pause));
        }
        if entry.is_job() {
            return;
        }
        let progress = &mut entry.progress;
        if entry.retry.is_none() {
            progress.passed = progress.passed.max(run.due);
        }
        progress.error = match outcome {
            Outcome::Done => {
                progress.succeeded = Some(run.due);
                None
            }
            Outcome::Failed(mut message) | Outcome::Interrupted(mut message) => {
                message.truncate(message.floor_char_boundary(ERROR_BYTES_MAX));
                Some(message)
            }
        };
    }

    /// Returns the command that records progress, if it is time for one. If it is lost, a later call returns it again.
    pub fn record(&mut self, now: i64) -> Option<Command> {
        // A clock that was set back must not hold records up.
        self.recorded_at = self.recorded_at.map(|at| at.min(now));
        if self.records_at()? > now {
            return None;
        }
        self.recorded_at = Some(now);
        self.record_all()
    }

    /// Returns the command that records all progress that the catalog lacks, if there is any.
    pub fn record_all(&self) -> Option<Command> {
        let ahead = self.entries.iter().filter(|(_, one)| one.progress != one.schedule.progress);
        let records: Vec<_> = ahead.map(|(id, entry)| (*id, entry.progress.clone())).collect();
        (!records.is_empty()).then_some(Command::RecordProgress(records))
    }

    /// Returns when there is something to start or to record, unless a run ends or the catalog changes before.
    pub fn wakes_at(&self) -> Option<i64> {
        let load = self.load();
        let waiting =
            self.entries.values().filter(|one| load.has_room_for(one) && self.is_ready(one));
        waiting.map(Entry::starts_at).chain(self.records_at()).min()
    }

    /// Returns whether the next run of a schedule waits for no other run, of its own or of its inputs.
    fn is_ready(&self, entry: &Entry) -> bool {
        let mut inputs = entry.place.inputs.iter().filter_map(|id| self.entries.get(id));
        !entry.is_running && inputs.all(|input| input.next_due() > entry.next_due())
    }

    fn records_at(&self) -> Option<i64> {
        let earliest = self.recorded_at.map_or(i64::MIN, |at| at.saturating_add(RECORD_PAUSE_NS));
        self.entries.values().any(Entry::needs_record).then_some(earliest)
    }

    fn load(&self) -> Load {
        let mut load = Load::default();
        self.entries.values().filter(|entry| entry.is_running).for_each(|entry| load.add(entry));
        load
    }
}

impl Entry {
    fn next_due(&self) -> i64 {
        match &self.schedule.job {
            Some(job) => job.due_ns(),
            None => self.schedule.definition.due_after(self.progress.passed),
        }
    }

    fn starts_at(&self) -> i64 {
        let planned = self.next_due().saturating_add(self.schedule.definition.delay_ns);
        let start = self.retry.map_or(planned, |(at, _)| at.max(planned));
        // A receiver that is down must not delay the next evaluation.
        let next = self.next_due().saturating_add(self.schedule.definition.every_ns);
        if self.is_alert() { start.min(next.saturating_add(self.place.delay_ns)) } else { start }
    }

    fn is_alert(&self) -> bool {
        self.schedule.definition.kind == ScheduleKind::Alert
    }

    fn is_job(&self) -> bool {
        self.schedule.job.is_some()
    }

    fn is_policy(&self) -> bool {
        self.schedule.job.as_ref().is_some_and(|job| job.relation().is_some())
    }

    fn skip_old_runs(&mut self, now: i64) {
        if self.is_job() {
            return;
        }
        let definition = &self.schedule.definition;
        let next = self.next_due();
        let late = now.saturating_sub(self.place.delay_ns).saturating_sub(next);
        let excess = late / definition.every_ns + 1 - self.place.catch_up_max;
        if excess > 0 {
            self.progress.passed = next + (excess - 1) * definition.every_ns;
            self.progress.skipped += excess.unsigned_abs();
        }
    }

    /// Returns whether the catalog is far off, or lacks the first success or a new error.
    fn needs_record(&self) -> bool {
        let (own, recorded) = (&self.progress, &self.schedule.progress);
        let lag_max = match self.schedule.definition.kind {
            // Repeating one is expensive.
            ScheduleKind::Backup
            | ScheduleKind::Iceberg
            | ScheduleKind::Source
            | ScheduleKind::Subscription => 1,
            ScheduleKind::Rule
            | ScheduleKind::ContinuousQuery
            | ScheduleKind::Retention
            | ScheduleKind::Refresh
            | ScheduleKind::Job
            | ScheduleKind::Alert => LAG_NS_MAX,
        };
        own.passed.abs_diff(recorded.passed) >= lag_max.unsigned_abs()
            || own.error.is_some() != recorded.error.is_some()
            || own.succeeded.is_some() != recorded.succeeded.is_some()
    }
}

/// What runs at the moment.
#[derive(Debug, Default)]
struct Load {
    runs: usize,
    backups: usize,
    /// The tenant of each alert.
    alerts: Vec<TenantId>,
    /// Whether each job is a policy, and its tenant.
    jobs: Vec<(bool, TenantId)>,
}

impl Load {
    fn has_room_for(&self, entry: &Entry) -> bool {
        if entry.is_alert() {
            let own = self.alerts.iter().filter(|it| **it == entry.schedule.definition.tenant);
            return self.alerts.len() < ALERTS_MAX && own.count() < TENANT_ALERTS_MAX;
        }
        if entry.is_job() {
            let alike = self.jobs.iter().filter(|it| it.0 == entry.is_policy());
            let own = alike.clone().filter(|it| it.1 == entry.schedule.definition.tenant).count();
            return own == 0 || (alike.count() < JOBS_MAX && own < TENANT_JOBS_MAX);
        }
        let is_backup = entry.schedule.definition.kind.runs_long();
        self.runs < RUNS_MAX && (!is_backup || self.backups < BACKUPS_MAX)
    }

    fn add(&mut self, entry: &Entry) {
        self.alerts.extend(entry.is_alert().then_some(entry.schedule.definition.tenant));
        self.jobs.extend(
            entry.is_job().then_some((entry.is_policy(), entry.schedule.definition.tenant)),
        );
        self.runs += usize::from(!entry.is_alert() && !entry.is_job());
        self.backups += usize::from(entry.schedule.definition.kind.runs_long());
    }
}
