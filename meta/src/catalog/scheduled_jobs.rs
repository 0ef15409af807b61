//! Scheduled jobs: the schedules that TimescaleDB's `add_job` and policies create.
//!
//! Unlike other schedules, a job has each run recorded before it starts, so no leader repeats it.
// FORMAT: docs/formats/meta.md, version 6

use std::collections::BTreeMap;

use model::{TableId, TenantId};
use serde::{Deserialize, Serialize};

use super::{Catalog, Schedule, StoredDialect};

/// TimescaleDB keeps lower numbers for itself.
const FIRST_NUMBER: i32 = 1_000;

/// What a schedule of the kind `Job` runs, when it does, and how its runs went.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduledJob {
    /// A reserved id; for a retention policy, the one that its table had then.
    pub id: TableId,
    /// What it runs.
    pub work: JobWork,
    /// What `alter_job` changes.
    pub settings: JobSettings,
    /// What its runs change.
    pub state: JobState,
}

/// What a job runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobWork {
    /// The function or procedure of this name in the schedule's database.
    Routine(String),
    /// A policy of a table or a materialized view.
    Policy(JobPolicy, TableId),
}

/// A kind of policy of TimescaleDB.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobPolicy {
    /// Drops old chunks.
    Retention,
    /// Waits for the store of a materialized view.
    Refresh,
    /// Has nothing to do, because all rows are compressed.
    Compression,
    /// Has nothing to do, because all rows are in the order of time.
    Reorder,
}

/// An interval of SQL: months, days and nanoseconds.
pub type JobInterval = (i32, i32, i64);

/// The settings of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobSettings {
    /// Its name, without its number.
    pub name: String,
    /// The interval between its runs.
    pub every: JobInterval,
    /// How long a run may take; zero for any time.
    pub runtime_max: JobInterval,
    /// After so many failures in a row it is paused. A negative number means never.
    pub retries_max: i32,
    /// The pause after a first failure.
    pub retry_period: JobInterval,
    /// Whether it runs by itself.
    pub is_scheduled: bool,
    /// Whether runs are due at multiples of the interval after the initial start, or else one
    /// interval after the last has ended.
    pub is_fixed: bool,
    /// When the first run is due.
    pub initial_start_ns: Option<i64>,
    /// The time zone in which days and months are added.
    pub zone: Option<String>,
    /// The JSON that its routine gets.
    pub config: Option<String>,
    /// The database and the name of the routine that checks a new config.
    pub check: Option<[String; 2]>,
    /// Only a node of 0.5.0 acts on it, and requires it.
    pub dialect: StoredDialect,
}

/// How far a job has run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobState {
    /// When the next run is due. During a run it is `None`, unless `alter_job` has set it.
    pub next_start_ns: Option<i64>,
    /// When the run began that has not ended yet.
    pub running_since_ns: Option<i64>,
    /// How many runs have succeeded.
    pub successes_count: u32,
    /// How many have failed.
    pub failures_count: u32,
    /// How many have failed since the last success.
    pub recent_failures_count: u32,
    /// The latest runs, the oldest first.
    pub history: Vec<JobRun>,
}

/// A run that has ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobRun {
    /// Tells it from all other runs. The catalog chooses it.
    pub number: u64,
    /// When it began.
    pub started_ns: i64,
    /// When it ended, or was found to be lost.
    pub finished_ns: i64,
    /// The process id of its session.
    pub pid: Option<i32>,
    /// The config that it got, unless that is long.
    pub config: Option<String>,
    /// The SQLSTATE and the message of its error.
    pub error: Option<(String, String)>,
}

impl ScheduledJob {
    /// Returns the number by which users know it.
    pub fn number(&self) -> i32 {
        FIRST_NUMBER.saturating_add_unsigned(self.id.0)
    }

    /// Returns the id of the job that has a number.
    pub fn id_of(number: i32) -> Option<TableId> {
        u32::try_from(number.checked_sub(FIRST_NUMBER)?).ok().map(TableId)
    }

    /// Returns the name of its schedule.
    pub(crate) fn schedule_name(&self) -> String {
        format!("job_{}", self.number())
    }

    /// Returns the relation whose policy it is.
    pub fn relation(&self) -> Option<TableId> {
        if let JobWork::Policy(_, id) = self.work { Some(id) } else { None }
    }

    /// Returns when the leader has to attend to it. A run that another leader began is due at once.
    pub fn due_ns(&self) -> i64 {
        let next = self.state.next_start_ns.filter(|_| self.settings.is_scheduled);
        if self.state.running_since_ns.is_some() { 0 } else { next.unwrap_or(i64::MAX).max(0) }
    }
}

impl JobWork {
    /// Returns the name of its routine, as TimescaleDB lists it.
    pub fn routine_name(&self) -> &str {
        match self {
            Self::Routine(name) => name,
            Self::Policy(JobPolicy::Retention, _) => "policy_retention",
            Self::Policy(JobPolicy::Refresh, _) => "policy_refresh_continuous_aggregate",
            Self::Policy(JobPolicy::Compression, _) => "policy_compression",
            Self::Policy(JobPolicy::Reorder, _) => "policy_reorder",
        }
    }
}

impl Schedule {
    /// Replaces the ids in its job. Returns false if one has no replacement.
    pub(crate) fn renumber_job(&mut self, ids: &BTreeMap<TableId, TableId>) -> bool {
        let Some(job) = self.job.as_deref_mut() else { return true };
        let relation = if let JobWork::Policy(_, id) = &mut job.work { Some(id) } else { None };
        let renumber = |id: &mut TableId| ids.get(id).map(|new| *id = *new).is_some();
        let is_whole = relation.is_none_or(renumber) && renumber(&mut job.id);
        self.definition.name = job.schedule_name();
        is_whole
    }
}

impl Catalog {
    /// Returns the jobs of all tenants, each with its schedule.
    pub fn scheduled_jobs(&self) -> impl Iterator<Item = (&Schedule, &ScheduledJob)> {
        self.schedules().filter_map(|schedule| schedule.with_job())
    }

    /// Returns those of one tenant.
    pub fn jobs_of_tenant(
        &self,
        tenant: TenantId,
    ) -> impl Iterator<Item = (&Schedule, &ScheduledJob)> {
        self.schedules_of(tenant).filter_map(|schedule| schedule.with_job())
    }

    /// Returns the jobs that are one kind of policy of a relation.
    pub fn policy_jobs(
        &self,
        policy: JobPolicy,
        relation: TableId,
    ) -> impl Iterator<Item = &ScheduledJob> {
        let work = JobWork::Policy(policy, relation);
        self.jobs_of_relation(relation).map(|(_, job)| job).filter(move |job| job.work == work)
    }
}
