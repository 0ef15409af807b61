//! TimescaleDB's catalog: hypertables, continuous aggregates and jobs, and what a publication needs.

use postgres_protocol::escape::escape_literal;
use serde::Deserialize;
use serde_json::Value;
use values::error::{Error, Result};
use values::quoting::{name, text};

use crate::options::Series;
use crate::plan::{Step, Table};
use crate::postgres::client::Client;
use crate::postgres::name_array;
use crate::times::TimeColumn;

/// Unlike `regclass`, this needs no privilege on the schema.
const NAMES: &str = "WITH names AS (SELECT c.oid::bigint, nspname, relname
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace)";
const HYPERTABLES: &str = "SELECT oid, column_name AS time, integer_now_func AS integer_now,
      coalesce(time_interval::text, integer_interval::text) AS chunk_interval,
      ARRAY(SELECT attname FROM timescaledb_information.compression_settings s
        WHERE (s.hypertable_schema, s.hypertable_name) = (d.hypertable_schema, d.hypertable_name)
          AND segmentby_column_index IS NOT NULL ORDER BY segmentby_column_index) AS tags
    FROM timescaledb_information.dimensions d
    JOIN names ON (nspname, relname) = (hypertable_schema, hypertable_name) WHERE dimension_number = 1";
/// An aggregate is younger than the one that it reads.
const AGGREGATES: &str = "SELECT own.oid, direct.oid AS query_oid, stored.oid AS stored_oid,
      source.oid AS source_oid, own.relname AS name,
      has_table_privilege(own.oid::oid, 'SELECT') AND has_schema_privilege(own.nspname, 'USAGE') AS is_readable
    FROM _timescaledb_catalog.continuous_agg
    JOIN names own ON (own.nspname, own.relname) = (user_view_schema, user_view_name)
    JOIN names direct ON (direct.nspname, direct.relname) = (direct_view_schema, direct_view_name)
    JOIN _timescaledb_catalog.hypertable mat ON mat.id = mat_hypertable_id
    JOIN names stored ON (stored.nspname, stored.relname) = (mat.schema_name, mat.table_name)
    JOIN _timescaledb_catalog.hypertable raw ON raw.id = raw_hypertable_id
    JOIN names source ON (source.nspname, source.relname) = (raw.schema_name, raw.table_name)
    ORDER BY mat_hypertable_id";
/// The view of jobs lacks their zones. Their table has changed its schema.
const JOB_TABLE: &str =
    "SELECT c.oid::regclass FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
    WHERE relname = 'bgw_job' AND nspname IN ('_timescaledb_catalog', '_timescaledb_config')
      AND has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT')";
/// `$1` is a job's zone.
const JOBS: &str = "SELECT j.*, config::text AS config_text, $1 AS zone, names.oid AS relation_oid,
      CASE WHEN isfinite(next_start) THEN next_start::text END AS first_start,
      (SELECT rolname FROM pg_roles WHERE j.owner::text IN (rolname, quote_ident(rolname))) AS role
    FROM timescaledb_information.jobs j
    LEFT JOIN names ON (nspname, relname) = (hypertable_schema, hypertable_name) ORDER BY job_id";
const WITHOUT_IDENTITY: &str = "SELECT c.oid::bigint, format('%I.%I', nspname, relname) AS qualified,
      nspname ~ '^_timescaledb_' AS is_internal, inhparent::bigint AS parent
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace LEFT JOIN pg_inherits ON inhrelid = c.oid
    WHERE relkind = 'r' AND relpersistence = 'p' AND nspname !~ '^(pg_|information_schema$)'
      AND (relreplident = 'n' OR relreplident = 'd'
        AND NOT EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisprimary)) ORDER BY 2";

/// Empty in a database without the extension.
#[derive(Default)]
pub(crate) struct Catalog {
    /// With those that store the windows of aggregates.
    hypertables: Vec<Hypertable>,
    pub(super) aggregates: Vec<Aggregate>,
    pub(super) jobs: Vec<Job>,
}

#[derive(Deserialize)]
pub(super) struct Hypertable {
    oid: u32,
    pub(super) integer_now: Option<String>,
    #[serde(flatten)]
    series: Series,
}

#[derive(Deserialize)]
pub(super) struct Aggregate {
    pub(super) oid: u32,
    /// The view that computes it from rows.
    pub(super) query_oid: u32,
    /// The hypertable of its windows.
    pub(super) stored_oid: u32,
    /// The hypertable that it reads, which may be that of another aggregate's windows.
    pub(super) source_oid: u32,
    pub(super) name: String,
    pub(super) is_readable: bool,
}

#[derive(Deserialize)]
pub(super) struct Job {
    pub(super) application_name: String,
    pub(super) proc_schema: String,
    pub(super) proc_name: String,
    pub(super) role: Option<String>,
    job_id: i32,
    schedule_interval: String,
    max_runtime: String,
    max_retries: i32,
    retry_period: String,
    scheduled: bool,
    /// As a parsed value it would lose digits.
    config_text: Option<String>,
    first_start: Option<String>,
    /// This and the next two are missing before version 2.9.
    fixed_schedule: Option<bool>,
    zone: Option<String>,
    check_name: Option<String>,
    relation_oid: Option<u32>,
}

#[derive(Deserialize)]
struct WithoutIdentity {
    oid: u32,
    qualified: String,
    is_internal: bool,
    parent: Option<u32>,
}

/// What a publication of all tables breaks in the publisher, each with its remedy.
#[derive(Default)]
pub(crate) struct Preparation {
    pub(crate) of_aggregates: Vec<String>,
    pub(crate) of_tables: Vec<String>,
}

impl Catalog {
    pub(crate) async fn read(client: &mut Client) -> Result<Self> {
        if client.value("SELECT to_regclass('timescaledb_information.dimensions')").await?.is_none()
        {
            return Ok(Self::default());
        }
        let zone = client.value(JOB_TABLE).await?.map_or_else(
            || "NULL".to_owned(),
            |table| format!("(SELECT to_json(b) ->> 'timezone' FROM {table} b WHERE id = job_id)"),
        );
        Ok(Self {
            hypertables: client.records(&format!("{NAMES} {HYPERTABLES}")).await?,
            aggregates: client.records(&format!("{NAMES} {AGGREGATES}")).await?,
            jobs: client.records(&format!("{NAMES} {}", JOBS.replace("$1", &zone))).await?,
        })
    }

    pub(super) fn hypertable(&self, oid: u32) -> Option<&Hypertable> {
        self.hypertables.iter().find(|one| one.oid == oid)
    }

    /// Returns the step that repeats the retention policy of a table or a view, or why none does.
    /// By its version, TimescaleDB lists that of an aggregate under the view or its hypertable.
    pub(super) fn retention(
        &self,
        oids: &[u32],
        relation: &str,
    ) -> Option<std::result::Result<Step, String>> {
        let job = self.jobs.iter().find(|job| {
            job.is_internal()
                && job.proc_name == "policy_retention"
                && job.relation_oid.is_some_and(|oid| oids.contains(&oid))
        })?;
        let subject = format!("the retention policy of {}", name(relation));
        if !job.scheduled {
            return Some(Err(format!("{subject} is left out: it is paused")));
        }
        let config: Value = serde_json::from_str(job.config_text.as_deref().unwrap_or_default())
            .unwrap_or_default();
        let age = match (&config["drop_after"], &config["drop_created_before"]) {
            (Value::String(age), _) => format!("drop_after => INTERVAL {}", text(age)),
            (Value::Number(age), _) => format!("drop_after => {age}"),
            // All chunks here are new, so they would stay for that age again.
            _ => return Some(Err(format!("{subject} is left out: it has no drop_after"))),
        };
        let relation = text(&name(relation));
        let call = format!("SELECT add_retention_policy({relation}, {age}, if_not_exists => true)");
        Some(Ok(Step::optional(subject, call)))
    }

    /// Finds the tables whose updates and deletes fail once they are published.
    pub(crate) async fn preparation(&self, client: &mut Client) -> Result<Preparation> {
        let mut preparation = Preparation::default();
        for table in client.records::<WithoutIdentity>(WITHOUT_IDENTITY).await? {
            let remedy =
                format!("run there: ALTER TABLE {} REPLICA IDENTITY FULL", table.qualified);
            let is_chunk = table.parent.is_some_and(|parent| self.hypertable(parent).is_some());
            if let Some(aggregate) = self.aggregates.iter().find(|one| one.stored_oid == table.oid)
            {
                let view = name(&aggregate.name);
                preparation.of_aggregates.push(format!(
                    "TimescaleDB cannot refresh {view} while all tables are published; {remedy}"
                ));
            } else if !table.is_internal && !is_chunk {
                preparation.of_tables.push(format!(
                    "PostgreSQL refuses UPDATE and DELETE of {} while it is published; if you need them, {remedy}",
                    table.qualified
                ));
            }
        }
        Ok(preparation)
    }
}

impl Hypertable {
    /// Gives a table the same time, chunks and segments, unless the user has chosen others.
    pub(super) fn describe(&self, table: &mut Table) {
        let time = table.columns.iter().find(|column| column.name == self.series.time);
        table.time = time.and_then(TimeColumn::of);
        table.is_hypertable = true;
        table.series.get_or_insert_with(|| Series { is_optional: true, ..self.series.clone() });
    }
}

impl Job {
    pub(super) fn is_internal(&self) -> bool {
        self.proc_schema.starts_with("_timescaledb_")
    }

    /// Returns the call that creates it.
    pub(super) fn call(&self) -> String {
        let (procedure, every) = (text(&name(&self.proc_name)), text(&self.schedule_interval));
        let mut call =
            format!("add_job({procedure}, INTERVAL {every}, scheduled => {}", self.scheduled);
        let own_name = self.application_name.strip_suffix(&format!(" [{}]", self.job_id));
        let check = self.check_name.as_deref().map(name);
        for (argument, value, cast) in [
            ("config", self.config_text.as_deref(), "::jsonb"),
            ("initial_start", self.first_start.as_deref(), "::timestamptz"),
            ("timezone", self.zone.as_deref(), ""),
            ("check_config", check.as_deref(), ""),
            ("job_name", Some(own_name.unwrap_or(&self.application_name)), ""),
        ] {
            call.extend(value.map(|value| format!(", {argument} => {}{cast}", text(value))));
        }
        call.extend(self.fixed_schedule.map(|is_fixed| format!(", fixed_schedule => {is_fixed}")));
        format!(
            "SELECT alter_job({call}), max_runtime => INTERVAL {}, max_retries => {}, retry_period => INTERVAL {})",
            text(&self.max_runtime),
            self.max_retries,
            text(&self.retry_period)
        )
    }
}

/// Refuses a hypertable whose chunks, also the future ones, are not all in some publications.
pub(super) async fn check_published(
    client: &mut Client,
    table: &Table,
    publications: &[String],
) -> Result<()> {
    let (oid, names) = (table.oid, name_array(publications));
    let query = format!(
        "SELECT 1 FROM (SELECT {oid}::oid UNION SELECT inhrelid FROM pg_inherits WHERE inhparent = {oid}) parts (part)
         WHERE current_setting('timescaledb.enable_chunk_auto_publication', true) IS DISTINCT FROM 'on'
           OR NOT EXISTS (SELECT FROM pg_publication_rel JOIN pg_publication p ON p.oid = prpubid
             WHERE prrelid = part AND pubname = ANY ({names})) LIMIT 1"
    );
    if client.value(&query).await?.is_none() {
        return Ok(());
    }
    let what = format!("following hypertable {} without its new chunks", table.qualified);
    Err(Error::unsupported(what).hint(
        "publish FOR ALL TABLES, and choose with the option tables; or turn \
         timescaledb.enable_chunk_auto_publication on there before you publish FOR TABLE",
    ))
}

/// Returns the hypertable of a chunk. One that was dropped or merged since is known by its name.
pub(crate) async fn hypertable_of(
    client: &mut Client,
    oid: u32,
    [schema, chunk]: &[String; 2],
) -> Result<Option<u32>> {
    let (schema, chunk) = (escape_literal(schema), escape_literal(chunk));
    let query = format!(
        "{NAMES} SELECT oid FROM _timescaledb_catalog.hypertable JOIN names ON (nspname, relname) = (schema_name, table_name)
         WHERE oid IN (SELECT inhparent::bigint FROM pg_inherits WHERE inhrelid = {oid})
           OR NOT EXISTS (SELECT FROM pg_class gone WHERE gone.oid = {oid}) AND associated_schema_name = {schema}
             AND associated_table_prefix = substring({chunk} FROM '^(.*)_[0-9]+_chunk$')"
    );
    Ok(client.value(&query).await?.and_then(|parent| parent.parse().ok()))
}
