//! TimescaleDB's catalog, as the rows of a dump have it. Columns are read by name, because each
//! version has others.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::COPY_INSTEAD;
use super::batches::{Batches, COUNT_COLUMN};
use super::file::{Dump, Rows};
use super::syntax::{Name, elements, field, find, identifier, is_in_word, unquoted};
use crate::quoting;

/// The functions that a dump names with the schema of the extension.
const FUNCTIONS: [&str; 7] =
    ["first", "histogram", "interpolate", "last", "locf", "time_bucket", "time_bucket_gapfill"];

#[derive(Default)]
pub(super) struct Catalog {
    /// Whether jobs and integer times come along. Scripts of 0.3.0 rely on their absence.
    pub(super) everything: bool,
    /// The schema of the extension.
    schema: Option<String>,
    pub(super) hypertables: BTreeMap<Name, Hypertable>,
    pub(super) aggregates: BTreeMap<Name, Aggregate>,
    /// The calls that create retention policies and users' jobs.
    pub(super) job_calls: Vec<String>,
    /// The names of those that have no call, with the reason.
    pub(super) other_jobs: Vec<(String, &'static str)>,
    /// The hypertable of each compressed chunk.
    compressed: BTreeMap<Name, Name>,
}

pub(super) struct Hypertable {
    time: String,
    pub(super) time_type: String,
    /// In microseconds, or in the unit of an integer time.
    chunk_length: String,
    segment_by: Vec<String>,
    integer_now: Option<Name>,
}

/// A continuous aggregate.
pub(super) struct Aggregate {
    pub(super) create: String,
    /// The hypertable of its windows.
    pub(super) stored: Name,
}

/// A row of the catalog. NULL and missing columns are empty strings.
struct Row(BTreeMap<String, String>);

impl Catalog {
    pub(super) fn of(dump: &Dump, everything: bool) -> Result<Self, String> {
        let schema = dump.statements.iter().find_map(|statement| {
            let (name, rest) =
                identifier(statement.text.strip_prefix("CREATE EXTENSION IF NOT EXISTS ")?)?;
            Some(
                identifier(rest.strip_prefix(" WITH SCHEMA ").filter(|_| name == "timescaledb")?)?
                    .0,
            )
        });
        // CnosDB lists the extension, but has no such catalog.
        let schema = schema.filter(|_| !dump.is_of_cnosdb);
        let mut catalog = Self { everything, schema, ..Self::default() };
        let named = |row: &Row| (row.get("id").to_owned(), row.name("schema_name", "table_name"));
        let mut names: BTreeMap<_, _> = rows(dump, "hypertable")?.iter().map(named).collect();
        catalog.check_rows(dump, &names.values().collect())?;
        catalog.read_hypertables(dump, &names)?;
        for row in rows(dump, "continuous_agg")? {
            let view = row.name("user_view_schema", "user_view_name");
            let direct = dump.views.get(&row.name("direct_view_schema", "direct_view_name"));
            let query = direct.and_then(|text| Some(&text[find(text, &[" AS"])?..]));
            // From here on the id stands for the view, as in its retention policy.
            let stored = names.insert(row.get("mat_hypertable_id").to_owned(), view.clone());
            let (query, stored) = query.zip(stored).ok_or_else(partial)?;
            let create = format!(
                "CREATE MATERIALIZED VIEW {view} WITH (timescaledb.continuous, keep_pruned){query}"
            );
            catalog.aggregates.insert(view, Aggregate { create, stored });
        }
        for job in rows(dump, "bgw_job")? {
            catalog.add_job(&job, &names);
        }
        Ok(catalog)
    }

    /// Returns the compressed chunks that have rows, by their hypertables. Refuses one that cannot be read.
    pub(super) fn compressed_chunks<'a>(
        &self,
        dump: &'a Dump,
    ) -> Result<BTreeMap<Name, Vec<Batches<'a>>>, String> {
        // Version 2.19 brought both this column and an algorithm for columns of NULLs.
        let marks_nulls = dump.rows.iter().any(|rows| {
            is_catalog(&rows.table, "compression_settings") && has_column(rows, "compress_relid")
        });
        let mut all: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for rows in
            dump.rows.iter().filter(|rows| !rows.bytes.is_empty() && has_column(rows, COUNT_COLUMN))
        {
            let table = self.compressed.get(&rows.table).ok_or_else(partial)?;
            all.entry(table.clone()).or_default().push(Batches::of(
                dump,
                rows,
                table,
                marks_nulls,
            )?);
        }
        Ok(all)
    }

    /// Returns the calls that give hypertables the function which tells their present as an integer.
    pub(super) fn clock_calls(&self) -> impl Iterator<Item = String> {
        self.hypertables
            .iter()
            .filter(|(name, _)| self.everything && !name.is_internal())
            .filter_map(|(name, table)| {
                let [table, function] =
                    [name, table.integer_now.as_ref()?].map(|one| quoting::text(&one.to_string()));
                Some(format!("SELECT set_integer_now_func({table}, {function})"))
            })
    }

    fn add_job(&mut self, job: &Row, names: &BTreeMap<String, Name>) {
        let (procedure, is_scheduled) =
            (job.name("proc_schema", "proc_name"), job.get("scheduled") != "f");
        let is_own = !procedure.is_internal();
        if is_own && self.everything {
            return self.job_calls.push(job.job_call());
        }
        if !is_scheduled || !(is_own || procedure.relation == "policy_retention") {
            return;
        }
        let mut leave_out =
            |reason| self.other_jobs.push((job.get("application_name").to_owned(), reason));
        let config: Value = serde_json::from_str(job.get("config")).unwrap_or_default();
        if is_own || (config["drop_after"].is_number() && !self.everything) {
            return leave_out("--everything brings it");
        }
        let (table, age) = match (names.get(job.get("hypertable_id")), &config["drop_after"]) {
            (Some(table), Value::String(age)) => {
                (table, format!("INTERVAL {}", quoting::text(age)))
            }
            (Some(table), Value::Number(age)) => (table, age.to_string()),
            _ => return leave_out("it has no drop_after"),
        };
        let table = quoting::text(&table.to_string());
        self.job_calls.push(format!("SELECT add_retention_policy({table}, drop_after => {age})"));
    }

    /// Takes the schema off the calls of TimescaleDB's functions, which are built in here.
    pub(super) fn unqualified(&self, statement: &str) -> String {
        let (mut text, mut copied) = (String::new(), 0);
        let declares = |at: usize| statement[..at].ends_with("FUNCTION");
        for (at, before) in
            unquoted(statement).filter(|(at, one)| !is_in_word(*one) && !declares(*at))
        {
            let start = at + before.len_utf8();
            if let Some((name, rest)) = Name::split(&statement[start..])
                && start >= copied
                && rest.starts_with('(')
                && self.schema.as_ref() == Some(&name.schema)
                && FUNCTIONS.contains(&name.relation.as_str())
            {
                text.extend([&statement[copied..start], &name.relation]);
                copied = statement.len() - rest.len();
            }
        }
        text + &statement[copied..]
    }

    /// Refuses a dump with rows that would reach no table.
    fn check_rows(&self, dump: &Dump, hypertables: &BTreeSet<&Name>) -> Result<(), String> {
        if (self.schema.is_some() || dump.has_internal_trigger)
            && !dump.rows.iter().any(|rows| is_catalog(&rows.table, "hypertable"))
        {
            return Err(partial());
        }
        for rows in dump.rows.iter().filter(|rows| !rows.bytes.is_empty()) {
            let table = dump.parents.get(&rows.table).unwrap_or(&rows.table);
            let is_bookkeeping = table.is_internal() && !table.relation.ends_with("_chunk");
            if !is_bookkeeping && !dump.tables.contains_key(table) {
                return Err(format!(
                    "it has rows of {table}, but not its definition; dump the whole database, with --exclude-table-data for the tables of other extensions"
                ));
            }
        }
        match dump.parents.iter().find(|(_, parent)| !hypertables.contains(parent)) {
            Some((child, _)) if child.is_internal() => Err(partial()),
            Some((child, parent)) => Err(format!("{child} inherits from {parent}; {COPY_INSTEAD}")),
            None => Ok(()),
        }
    }

    fn read_hypertables(
        &mut self,
        dump: &Dump,
        names: &BTreeMap<String, Name>,
    ) -> Result<(), String> {
        let mut dimensions = rows(dump, "dimension")?;
        dimensions.sort_by_key(|row| row.get("id").parse::<u32>().ok());
        for row in dimensions.iter().filter(|row| !row.get("interval_length").is_empty()) {
            let name = names.get(row.get("hypertable_id")).ok_or_else(partial)?;
            self.hypertables.entry(name.clone()).or_insert_with(|| Hypertable {
                time: row.get("column_name").to_owned(),
                time_type: row.get("column_type").to_owned(),
                chunk_length: row.get("interval_length").to_owned(),
                integer_now: Some(row.name("integer_now_func_schema", "integer_now_func"))
                    .filter(|function| !function.relation.is_empty()),
                segment_by: Vec::new(),
            });
        }
        for row in rows(dump, "compression_settings")? {
            let name = Name::split(row.get("relid"));
            if let Some(table) = name.and_then(|(name, _)| self.hypertables.get_mut(&name)) {
                table.segment_by = elements(row.get("segmentby"));
            }
        }
        let chunks = rows(dump, "chunk")?;
        let chunk_names: BTreeMap<_, _> = chunks
            .iter()
            .map(|row| (row.get("id"), row.name("schema_name", "table_name")))
            .collect();
        for row in &chunks {
            let found = chunk_names
                .get(row.get("compressed_chunk_id"))
                .zip(names.get(row.get("hypertable_id")));
            self.compressed.extend(found.map(|(chunk, table)| (chunk.clone(), table.clone())));
        }
        // Older versions have a row for each column instead.
        for row in rows(dump, "hypertable_compression")? {
            let name = names.get(row.get("hypertable_id"));
            if let Some(table) = name.and_then(|name| self.hypertables.get_mut(name))
                && !row.get("segmentby_column_index").is_empty()
            {
                table.segment_by.push(row.get("attname").to_owned());
            }
        }
        Ok(())
    }
}

impl Hypertable {
    /// Returns its options for CREATE TABLE; `None` if no hypertable can have its type of time.
    pub(super) fn options(&self) -> Option<String> {
        let unit = if self.has_integer_time() { "" } else { " microseconds" };
        let (time, chunk) =
            (quoting::text(&self.time), quoting::text(&format!("{}{unit}", self.chunk_length)));
        let mut options = format!(
            "tsdb.hypertable, tsdb.partition_column = {time}, tsdb.chunk_interval = {chunk}"
        );
        if !self.segment_by.is_empty() {
            let columns: Vec<_> = self.segment_by.iter().map(|name| quoting::name(name)).collect();
            options.extend([", tsdb.segmentby = ", &quoting::text(&columns.join(", "))]);
        }
        let is_time =
            self.time_type.starts_with("timestamp") || self.time_type.trim_matches('"') == "date";
        (is_time || self.has_integer_time()).then_some(options)
    }

    pub(super) fn has_integer_time(&self) -> bool {
        ["smallint", "integer", "bigint"].contains(&self.time_type.as_str())
    }
}

impl Row {
    /// Returns the call that creates the job of this row.
    fn job_call(&self) -> String {
        let [procedure, every, runtime, retries, period] = [
            self.name("proc_schema", "proc_name").to_string().as_str(),
            self.get("schedule_interval"),
            self.get("max_runtime"),
            self.get("max_retries"),
            self.get("retry_period"),
        ]
        .map(quoting::text);
        let check =
            Some(self.name("check_schema", "check_name")).filter(|one| !one.relation.is_empty());
        let check = check.map(|one| one.to_string()).unwrap_or_default();
        let own_name = self.get("application_name");
        let own_name = own_name.strip_suffix(&format!(" [{}]", self.get("id"))).unwrap_or(own_name);
        let mut call = format!("add_job({procedure}, INTERVAL {every}");
        for (argument, value, cast) in [
            ("config", self.get("config"), "::jsonb"),
            ("initial_start", self.get("initial_start"), "::timestamptz"),
            ("scheduled", self.get("scheduled"), "::boolean"),
            ("fixed_schedule", self.get("fixed_schedule"), "::boolean"),
            ("timezone", self.get("timezone"), ""),
            ("check_config", check.as_str(), ""),
            ("job_name", own_name, ""),
        ] {
            if !value.is_empty() {
                call += &format!(", {argument} => {}{cast}", quoting::text(value));
            }
        }
        format!(
            "SELECT alter_job({call}), max_runtime => INTERVAL {runtime}, max_retries => {retries}::integer, retry_period => INTERVAL {period})"
        )
    }

    fn get(&self, column: &str) -> &str {
        self.0.get(column).map_or("", String::as_str)
    }

    fn name(&self, schema: &str, relation: &str) -> Name {
        Name { schema: self.get(schema).to_owned(), relation: self.get(relation).to_owned() }
    }
}

fn has_column(rows: &Rows, name: &str) -> bool {
    rows.columns.iter().any(|column| column.trim_matches('"') == name)
}

fn is_catalog(table: &Name, name: &str) -> bool {
    table.is_internal() && table.relation == name
}

fn rows(dump: &Dump, table: &str) -> Result<Vec<Row>, String> {
    let mut all = Vec::new();
    for rows in dump.rows.iter().filter(|rows| is_catalog(&rows.table, table)) {
        let names = || rows.columns.iter().map(|name| name.trim_matches('"').to_owned());
        for part in dump.parts(rows)? {
            let row = |line: &str| Row(names().zip(line.split('\t').map(field)).collect());
            all.extend(String::from_utf8_lossy(&part?).lines().map(row));
        }
    }
    Ok(all)
}

fn partial() -> String {
    "TimescaleDB's catalog is missing or incomplete; dump the whole database with its rows"
        .to_owned()
}
