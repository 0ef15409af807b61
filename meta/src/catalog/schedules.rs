//! Schedules: tasks that run at fixed intervals, and how far each has come.

use std::sync::Arc;

use model::{DatabaseId, ScheduleId, TableSchema, TenantId, UserId};
use serde::{Deserialize, Serialize};

use super::{Catalog, ScheduledJob};

/// A task that runs at fixed intervals.
// FORMAT: docs/formats/meta.md, v1
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    /// Its id.
    pub id: ScheduleId,
    /// What it runs, and when.
    pub definition: ScheduleDefinition,
    /// How far it has run. The node that runs it may be up to a minute ahead.
    pub progress: Progress,
    /// Present for the kind `Job`. It decides when runs are due.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<Box<ScheduledJob>>,
}

/// What a schedule runs, and when.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleDefinition {
    /// Its name, unique among the schedules of its tenant, database and kind.
    pub name: String,
    /// Its tenant.
    pub tenant: TenantId,
    /// Its database, if it belongs to one.
    pub database: Option<DatabaseId>,
    /// The user whose rights it runs with.
    pub owner: UserId,
    /// The kind of task.
    pub kind: ScheduleKind,
    /// The task, in a form that its kind defines.
    pub text: String,
    /// The interval, nanoseconds. Runs are due at its multiples since 1970, plus the offset.
    pub every_ns: i64,
    /// Shifts the times at which runs are due, nanoseconds.
    pub offset_ns: i64,
    /// How long after it is due a run starts, so that late rows can arrive; nanoseconds.
    pub delay_ns: i64,
    /// The names in its text that renames have taken away.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missed: Vec<MissedName>,
}

/// The former name of a relation, or of one of its columns.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissedName {
    /// The name of the relation.
    pub table: String,
    /// The name of the column, if that was renamed.
    pub column: Option<String>,
}

/// The kind of task that a schedule runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ScheduleKind {
    /// A recording rule. Its text is a PromQL expression.
    Rule,
    /// A continuous query of InfluxQL.
    ContinuousQuery,
    /// A backup.
    Backup,
    /// An Iceberg copy. Its text is the COPY INTO statement.
    Iceberg,
    /// Applies the retention policies of a database's hypertables.
    Retention,
    /// An alert. Its text is JSON: see docs/formats/alerts.md.
    Alert,
    /// A source. It runs all the time, outside of the timetable. Its text is JSON: see docs/formats/sources.md.
    Source,
    /// A subscription with destinations. It runs as a source does. Its text is JSON: see docs/formats/feeds.md.
    Subscription,
    /// Refreshes the snapshot of its name. It has no text.
    Refresh,
    /// A routine or a policy, as TimescaleDB schedules them. Its text only describes it.
    Job,
}

/// How far a schedule has run. Times are those at which runs were due, in nanoseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// No run that was due at or before this time is left to do.
    pub passed: i64,
    /// The last run that succeeded.
    pub succeeded: Option<i64>,
    /// Why the last run failed, if it did.
    pub error: Option<String>,
    /// How many runs were left out because they were too old to catch up on.
    pub skipped: u64,
    /// Whether it is left to the cluster that this one is a copy of.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_paused: bool,
}

impl Schedule {
    /// The schedules that a standby creates have the ids from here on, which its primary never uses.
    pub(crate) const FIRST_LOCAL_ID: ScheduleId = ScheduleId(1 << 31);

    /// Returns whether it stays with this cluster in any role, and enters no log or backup.
    pub fn is_local(&self) -> bool {
        self.id >= Self::FIRST_LOCAL_ID
    }

    pub(super) fn with_job(&self) -> Option<(&Self, &ScheduledJob)> {
        Some((self, self.job.as_deref()?))
    }
}

impl ScheduleKind {
    /// Returns the name that people read.
    pub fn name(self) -> &'static str {
        match self {
            Self::Rule => "rule",
            Self::ContinuousQuery => "continuous query",
            Self::Backup => "backup",
            Self::Iceberg => "iceberg",
            Self::Retention => "retention",
            Self::Alert => "alert",
            Self::Source => "source",
            Self::Subscription => "subscription",
            Self::Refresh => "refresh",
            Self::Job => "job",
        }
    }

    /// Returns whether it has runs, instead of running all the time.
    pub fn is_timed(self) -> bool {
        !matches!(self, Self::Source | Self::Subscription)
    }

    /// Returns whether it affects other systems, so that only one cluster may run it.
    pub fn reaches_out(self) -> bool {
        !matches!(
            self,
            Self::Rule | Self::ContinuousQuery | Self::Retention | Self::Refresh | Self::Job
        )
    }

    /// Returns whether a run may take hours.
    pub fn runs_long(self) -> bool {
        matches!(self, Self::Backup | Self::Iceberg)
    }

    /// Returns how many of the latest due runs are still done after a pause.
    pub(crate) fn catch_up_max(self) -> i64 {
        match self {
            Self::Rule | Self::ContinuousQuery => 60,
            // These work on the present, whenever they were due.
            Self::Backup
            | Self::Iceberg
            | Self::Retention
            | Self::Refresh
            | Self::Job
            | Self::Alert
            | Self::Source
            | Self::Subscription => 1,
        }
    }
}

impl ScheduleDefinition {
    /// Returns the first time after `time` at which a run is due.
    pub fn due_after(&self, time: i64) -> i64 {
        let every = i128::from(self.every_ns.max(1));
        let into_interval = (i128::from(time) - i128::from(self.offset_ns)).rem_euclid(every);
        i64::try_from(i128::from(time) - into_interval + every).unwrap_or(i64::MAX)
    }
}

impl Catalog {
    /// Returns the schedules of all tenants, by id.
    pub fn schedules(&self) -> impl Iterator<Item = &Arc<Schedule>> {
        self.schedules.values()
    }

    /// Returns the schedules that run: those whose tenant and database do not wait to be dropped.
    /// A read-only cluster runs only local ones.
    pub fn active_schedules(&self) -> impl Iterator<Item = &Arc<Schedule>> {
        self.schedules().filter(|schedule| self.is_active(schedule))
    }

    pub(super) fn is_active(&self, schedule: &Schedule) -> bool {
        let ScheduleDefinition { tenant, database, .. } = schedule.definition;
        let is_there = |id| self.database_by_id(id).is_some_and(|one| one.drop_at.is_none());
        self.tenant_by_id(tenant).is_some_and(|tenant| tenant.drop_at.is_none())
            && database.is_none_or(is_there)
            && (!self.is_read_only() || schedule.is_local())
    }

    /// Returns the sources among the active schedules.
    pub fn sources(&self) -> impl Iterator<Item = &Arc<Schedule>> {
        self.schedules_of_kind(ScheduleKind::Source).filter(|one| self.is_active(one))
    }

    /// Returns the subscriptions with destinations among the active schedules.
    pub fn subscriptions(&self) -> impl Iterator<Item = &Arc<Schedule>> {
        self.schedules_of_kind(ScheduleKind::Subscription).filter(|one| self.is_active(one))
    }

    /// Returns the first name that a schedule has missed, and that nothing has again.
    pub fn missed_name<'a>(&self, schedule: &'a ScheduleDefinition) -> Option<&'a MissedName> {
        let database = schedule.database?;
        let has_column = |table: &TableSchema, column: &str| match table.definition() {
            Some(definition) => definition.column(column).is_some(),
            None => table.column(column).is_some(),
        };
        // PromQL and InfluxQL read neither views nor ordinary tables.
        let needs_series =
            !matches!(schedule.kind, ScheduleKind::Source | ScheduleKind::Subscription);
        let is_taken = |missed: &MissedName| match self.relation(database, &missed.table) {
            Some(table) if needs_series && !table.is_series() => false,
            Some(table) => missed.column.as_ref().is_none_or(|column| has_column(table, column)),
            None => !needs_series && self.view(database, &missed.table).is_some(),
        };
        schedule.missed.iter().find(|missed| !is_taken(missed))
    }

    /// Returns a schedule by id.
    pub fn schedule_by_id(&self, id: ScheduleId) -> Option<&Arc<Schedule>> {
        self.schedules.get(&id)
    }

    /// Returns a schedule by name.
    pub fn schedule(
        &self,
        tenant: TenantId,
        database: Option<DatabaseId>,
        kind: ScheduleKind,
        name: &str,
    ) -> Option<&Arc<Schedule>> {
        self.schedules_of(tenant).find(|schedule| {
            let one = &schedule.definition;
            (one.database, one.kind) == (database, kind) && one.name == name
        })
    }
}
