//! The jobs of a tenant as users see them, and their rows in `timescaledb_information`.
//!
//! A retention policy without a job of its own is listed too. The schedule `retention` of its
//! database applies it, and counts no runs.

use datafusion::common::ScalarValue;
use meta::{
    Catalog, JobInterval, JobPolicy, JobRun, JobSettings, JobState, JobWork, Progress, Schedule,
    ScheduleKind, ScheduledJob, Securable,
};
use model::time::{DAY_NS, HOUR_NS, MINUTE_NS, SECOND_NS};
use model::{DatabaseId, TableSchema, TenantId, UserId};
use runtime::access::postgres::Actor;
use runtime::access::{Identity, Need, check};
use serde_json::Value;
use sql::dump_notes::Note;

use super::RETENTION;
use super::views::{Row, interval, timestamp, user_name};
use crate::SystemCatalog;
use crate::pg_catalog::routines::Function;

/// The member of a retention policy's config that has its age.
pub const DROP_AFTER: &str = "drop_after";
/// The inputs of the routine of a job.
pub const JOB_INPUTS: &[&str] = &["integer", "jsonb"];
/// The next start of a restored job until `timescaledb_post_restore`. It is shown as infinite.
pub const AFTER_RESTORE_NS: i64 = i64::MAX - 1;
/// The schema in which TimescaleDB has the routines of policies.
const POLICY_SCHEMA: &str = "_timescaledb_functions";

/// A job with its place.
pub struct ListedJob {
    /// The job.
    pub job: ScheduledJob,
    /// The database of its routine or its relation.
    pub database: DatabaseId,
    /// The user that it runs as.
    pub owner: UserId,
    /// Whether it only stands for a retention policy that the database's schedule applies.
    pub is_shared: bool,
    progress: Progress,
}

/// Returns the settings with which TimescaleDB creates a policy, or else the job of a routine.
pub fn default_settings(policy: Option<JobPolicy>) -> JobSettings {
    let (name, every, retry_ns) = match policy {
        None => ("User-Defined Action", (0, 1, 0), 5 * MINUTE_NS),
        Some(JobPolicy::Retention) => ("Retention Policy", (0, 1, 0), 5 * MINUTE_NS),
        Some(JobPolicy::Refresh) => ("Refresh Continuous Aggregate Policy", (0, 1, 0), HOUR_NS),
        Some(JobPolicy::Compression) => ("Columnstore Policy", (0, 0, 12 * HOUR_NS), HOUR_NS),
        Some(JobPolicy::Reorder) => ("Reorder Policy", (0, 0, 84 * HOUR_NS), 5 * MINUTE_NS),
    };
    JobSettings {
        name: name.to_owned(),
        every,
        runtime_max: (0, 0, 0),
        retries_max: -1,
        retry_period: (0, 0, retry_ns),
        is_scheduled: true,
        is_fixed: policy.is_none(),
        initial_start_ns: None,
        zone: None,
        config: None,
        check: None,
        dialect: meta::StoredDialect::default(),
    }
}

/// Returns the jobs of a tenant.
pub fn listed_jobs(catalog: &Catalog, tenant: TenantId) -> impl Iterator<Item = ListedJob> {
    let tables = catalog.databases(tenant).flat_map(|database| catalog.tables(database.id));
    let own = catalog.jobs_of_tenant(tenant).filter(move |(one, _)| is_of(catalog, one, tenant));
    let own = own.filter_map(|(schedule, job)| ListedJob::of(schedule, job.clone()));
    own.chain(tables.filter_map(|table| shared_retention(catalog, table)))
}

/// Returns the job of a tenant that has a number.
pub fn find_job(catalog: &Catalog, tenant: TenantId, number: i32) -> Option<ListedJob> {
    let id = ScheduledJob::id_of(number)?;
    let Some((schedule, job)) = catalog.scheduled_job(id) else {
        let table = catalog.table_by_id(id)?;
        catalog.database_by_id(table.database).filter(|one| one.tenant == tenant)?;
        return shared_retention(catalog, table);
    };
    ListedJob::of(schedule, job.clone()).filter(|_| is_of(catalog, schedule, tenant))
}

fn is_of(catalog: &Catalog, schedule: &Schedule, tenant: TenantId) -> bool {
    let database = schedule.definition.database.and_then(|id| catalog.database_by_id(id));
    database.is_some_and(|one| one.tenant == tenant && one.drop_at.is_none())
}

/// Returns the retention policy of a table, if the schedule of its database applies it.
pub fn shared_retention(catalog: &Catalog, table: &TableSchema) -> Option<ListedJob> {
    table.drop_after()?;
    let tenant = catalog.database_by_id(table.database)?.tenant;
    let schedule =
        catalog.schedule(tenant, Some(table.database), ScheduleKind::Retention, RETENTION)?;
    if catalog.policy_jobs(JobPolicy::Retention, table.id).next().is_some() {
        return None;
    }
    let next_start_ns = Some(schedule.definition.due_after(schedule.progress.passed));
    let job = ScheduledJob {
        id: table.id,
        work: JobWork::Policy(JobPolicy::Retention, table.id),
        settings: JobSettings {
            every: (0, 0, schedule.definition.every_ns),
            ..default_settings(Some(JobPolicy::Retention))
        },
        state: JobState { next_start_ns, ..JobState::default() },
    };
    ListedJob::of(schedule, job)
}

/// Returns the age of a retention policy: the option of its table, or while it is paused its config.
pub fn retention_age(table: &TableSchema, settings: &JobSettings) -> Option<String> {
    table.drop_after().map(str::to_owned).or_else(|| age_in(settings.config.as_deref()?))
}

/// Returns the age in the config of a retention policy.
pub fn age_in(config: &str) -> Option<String> {
    match serde_json::from_str::<Value>(config).ok()?.get(DROP_AFTER)? {
        Value::String(age) => Some(age.clone()),
        Value::Number(age) => Some(age.to_string()),
        _ => None,
    }
}

/// Returns an argument of a policy as a member of its config.
pub fn config_value(text: &str) -> Value {
    text.parse::<i64>().map_or(text.into(), Value::from)
}

/// Writes an interval without negative parts as PostgreSQL does.
pub fn interval_text((months, days, ns): JobInterval) -> String {
    let parts = [(months / 12, "year"), (months % 12, "mon"), (days, "day")];
    let counted =
        |(count, unit): (i32, &str)| format!("{count} {unit}{}", if count == 1 { "" } else { "s" });
    let mut words: Vec<_> =
        parts.into_iter().filter(|(count, _)| *count != 0).map(counted).collect();
    if ns != 0 || words.is_empty() {
        let (hours, minutes, seconds) = (ns / HOUR_NS, ns / MINUTE_NS % 60, ns / SECOND_NS % 60);
        let fraction = format!(".{:06}", ns % SECOND_NS / 1_000);
        let fraction = fraction.trim_end_matches('0').trim_end_matches('.');
        words.push(format!("{hours:02}:{minutes:02}:{seconds:02}{fraction}"));
    }
    words.join(" ")
}

/// Returns whether a time of a job will ever be reached, or ever was.
pub fn is_finite(ns: i64) -> bool {
    (i64::MIN + 1..AFTER_RESTORE_NS).contains(&ns)
}

/// Returns the comment by which `pg_dump` carries the jobs of a routine: the owner and the settings of each.
pub(crate) fn dump_note(system: &SystemCatalog, function: &Function) -> String {
    let Securable::Function(database, _) = function.object else { return String::new() };
    if !system.settings.is_dumping() || function.defined.input_types() != JOB_INPUTS {
        return String::new();
    }
    let (catalog, work) = (system.catalog(), JobWork::Routine(function.defined.name.clone()));
    let own = catalog.scheduled_jobs().filter(|(_, job)| job.work == work);
    let own = own.filter_map(|(schedule, job)| ListedJob::of(schedule, job.clone()));
    let noted = |ListedJob { mut job, owner, .. }: ListedJob| {
        job.settings.is_scheduled &= job.state.next_start_ns != Some(i64::MAX);
        serde_json::json!([catalog.user_by_id(owner).map_or("", |user| &user.name), job.settings])
    };
    let all: Vec<_> = own.filter(|one| one.database == database).map(noted).collect();
    if all.is_empty() {
        String::new()
    } else {
        Note::Jobs.written(&Value::from(all).to_string()) + " "
    }
}

/// Writes a time of a job in UTC.
pub fn time_text(ns: i64) -> String {
    match ns {
        AFTER_RESTORE_NS.. => "infinity".to_owned(),
        i64::MIN => "-infinity".to_owned(),
        _ => format!("{}+00", crate::descriptions::time_text(ns - ns % 1_000)),
    }
}

impl ListedJob {
    fn of(schedule: &Schedule, job: ScheduledJob) -> Option<Self> {
        let (database, owner) = (schedule.definition.database?, schedule.definition.owner);
        let (is_shared, progress) = (schedule.job.is_none(), schedule.progress.clone());
        Some(Self { job, database, owner, is_shared, progress })
    }

    /// Returns its name with its number.
    pub fn application_name(&self) -> String {
        format!("{} [{}]", self.job.settings.name, self.job.number())
    }

    /// Returns its config. That of a policy names the relation by its object id.
    pub fn config(&self, catalog: &Catalog) -> Option<String> {
        let settings = &self.job.settings;
        let JobWork::Policy(policy, id) = self.job.work else { return settings.config.clone() };
        let stored = settings.config.as_deref().and_then(|text| serde_json::from_str(text).ok());
        let mut config: serde_json::Map<String, Value> = stored.unwrap_or_default();
        let table = catalog.table_by_id(id).filter(|_| policy == JobPolicy::Retention);
        let age = table.and_then(|table| retention_age(table, settings));
        config.extend(age.map(|age| (DROP_AFTER.to_owned(), config_value(&age))));
        let member =
            if policy == JobPolicy::Refresh { "mat_hypertable_id" } else { "hypertable_id" };
        config.insert(member.to_owned(), catalog.object_id(id).0.into());
        Some(Value::Object(config).to_string())
    }

    /// A policy belongs to the owner of its relation.
    fn listed_owner(&self, catalog: &Catalog) -> UserId {
        self.job.relation().map_or(self.owner, |id| catalog.acl(Securable::Relation(id)).owner)
    }

    /// Returns its rows in one of the views of jobs.
    pub(super) fn rows(&self, view: &str, catalog: &Catalog, who: Identity) -> Vec<Row> {
        let (names, owner) = (self.names(catalog), self.listed_owner(catalog));
        let own = match view {
            "jobs" => vec![self.settings_row(catalog)],
            "job_stats" => vec![self.statistics_row()],
            // An error may tell of rows.
            _ if owner == who.user
                || catalog
                    .instance(who.tenant)
                    .is_some_and(|all| Actor::of(all, who.user).inherits(owner))
                || check(catalog, who, Need::Govern).is_ok() =>
            {
                let runs = self.job.state.history.iter();
                runs.filter(|run| view == "job_history" || run.error.is_some())
                    .map(run_row)
                    .collect()
            }
            _ => Vec::new(),
        };
        own.into_iter().map(|row| [row, names.clone()].concat()).collect()
    }

    fn names(&self, catalog: &Catalog) -> Row {
        let schema = catalog.database_by_id(self.database).map_or("", |one| &one.name);
        let mut row: Row = vec![
            ("job_id", self.job.number().into()),
            ("proc_name", self.job.work.routine_name().into()),
            ("proc_schema", self.job.relation().map_or(schema, |_| POLICY_SCHEMA).into()),
        ];
        if let Some(id) = self.job.relation() {
            let table = catalog.table_by_id(id);
            let id = table.and_then(|table| catalog.view_kept_in(table)).map_or(id, |view| view.id);
            let name = catalog.relation_name(id).map(|(_, name)| name);
            row.extend([("hypertable_schema", schema.into()), ("hypertable_name", name.into())]);
        }
        row
    }

    fn settings_row(&self, catalog: &Catalog) -> Row {
        let ScheduledJob { settings, state, .. } = &self.job;
        let check =
            |part: usize| ScalarValue::Utf8(settings.check.as_ref().map(|name| name[part].clone()));
        vec![
            ("application_name", self.application_name().into()),
            ("schedule_interval", interval(settings.every)),
            ("max_runtime", interval(settings.runtime_max)),
            ("max_retries", settings.retries_max.into()),
            ("retry_period", interval(settings.retry_period)),
            ("owner", user_name(catalog, self.listed_owner(catalog))),
            ("scheduled", settings.is_scheduled.into()),
            ("fixed_schedule", settings.is_fixed.into()),
            ("config", ScalarValue::Utf8(self.config(catalog))),
            ("next_start", job_time(state.next_start_ns)),
            ("initial_start", job_time(settings.initial_start_ns)),
            ("check_schema", check(0)),
            ("check_name", check(1)),
        ]
    }

    fn statistics_row(&self) -> Row {
        let (ScheduledJob { settings, state, .. }, progress) = (&self.job, &self.progress);
        let status = match (state.running_since_ns, settings.is_scheduled) {
            (Some(_), _) => "Running",
            (None, true) => "Scheduled",
            (None, false) => "Paused",
        };
        let outcome =
            progress.error.as_ref().map(|_| "Failed").or(progress.succeeded.map(|_| "Success"));
        let success = state.history.iter().rfind(|run| run.error.is_none());
        let mut row = vec![
            (
                "last_successful_finish",
                job_time(success.map(|run| run.finished_ns).or(progress.succeeded)),
            ),
            ("last_run_status", outcome.filter(|_| state.running_since_ns.is_none()).into()),
            ("job_status", status.into()),
            ("next_start", job_time(state.next_start_ns.filter(|_| settings.is_scheduled))),
        ];
        if self.is_shared {
            return row;
        }
        let last = state.history.last().filter(|_| state.running_since_ns.is_none());
        let (successes, failures) =
            (i64::from(state.successes_count), i64::from(state.failures_count));
        row.extend([
            (
                "last_run_started_at",
                job_time(state.running_since_ns.or(last.map(|run| run.started_ns))),
            ),
            (
                "total_runs",
                (successes + failures + i64::from(state.running_since_ns.is_some())).into(),
            ),
            ("total_successes", successes.into()),
            ("total_failures", failures.into()),
        ]);
        let duration_ns =
            last.map(|run| (run.finished_ns / 1_000 - run.started_ns / 1_000) * 1_000);
        row.extend(duration_ns.map(|ns| ("last_run_duration", interval(in_days(ns)))));
        row
    }
}

/// Returns a length as days and the rest.
pub(super) fn in_days(ns: i64) -> JobInterval {
    (0, i32::try_from(ns / DAY_NS).unwrap_or(i32::MAX), ns % DAY_NS)
}

/// Returns a time in microseconds; NULL if it is infinite.
fn job_time(ns: Option<i64>) -> ScalarValue {
    timestamp(ns.filter(|ns| is_finite(*ns)).map(|ns| ns - ns % 1_000))
}

fn run_row(run: &JobRun) -> Row {
    let (sqlstate, message) = run.error.clone().unzip();
    vec![
        ("id", run.number.cast_signed().into()),
        ("succeeded", run.error.is_none().into()),
        ("pid", ScalarValue::Int32(run.pid)),
        ("start_time", job_time(Some(run.started_ns))),
        ("finish_time", job_time(Some(run.finished_ns))),
        ("config", ScalarValue::Utf8(run.config.clone())),
        ("sqlerrcode", ScalarValue::Utf8(sqlstate)),
        ("err_message", ScalarValue::Utf8(message)),
    ]
}
