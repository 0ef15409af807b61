//! `restore-pg-dump`: restores a plain dump of a PostgreSQL or TimescaleDB database.
//!
//! Such a dump never calls `create_hypertable`. It has chunks as tables, and says what they belong
//! to only in the rows of TimescaleDB's catalog. So the file is read once before anything is run.
//!
//! | module      | holds                                                        |
//! |-------------|--------------------------------------------------------------|
//! | `history`   | the windows of a continuous aggregate whose rows are dropped |
//! | `tables`    | `CREATE TABLE`, reduced to what the server takes             |
//! | `timescale` | TimescaleDB's catalog                                        |
//! | `file`      | the statements of the file, and where its rows lie           |
//! | `syntax`    | names and lists as pg_dump writes them                       |
//!
//! Invariant: rows go only into tables that this run has created. A table or a row that is refused
//! stops the run; any other refusal is reported, and fails the run at its end.

mod file;
mod history;
mod syntax;
mod tables;
mod timescale;

use std::collections::BTreeMap;

use crate::client::Client;
use crate::output::{print_error, print_line};
use crate::quoting;
use file::{Dump, Phase};
use syntax::Name;
use timescale::Catalog;

const SETTINGS: &str = "SET cnosdb.dialect = 'postgresql'; SET statement_timeout = 0; \
    SET check_function_bodies = false; SET TIME ZONE 'UTC'";
/// The remedy for what only the server that made the dump can read.
const COPY_INSTEAD: &str = "copy from the running server with COPY INTO DATABASE";

struct Restore<'a> {
    client: &'a Client,
    dump: &'a Dump,
    catalog: &'a Catalog,
    warnings_count: usize,
}

/// Restores a file into the tenant of the connection.
pub(crate) async fn restore(client: &Client, path: &str) -> Result<(), String> {
    let in_file = |error: String| format!("{path}: {error}");
    let dump = &Dump::read(path).map_err(in_file)?;
    let catalog = &Catalog::of(dump).map_err(in_file)?;
    let mut restore = Restore { client, dump, catalog, warnings_count: 0 };
    client.run(SETTINGS).await?;
    restore.run_phase(Phase::Tables).await?;
    restore.run_phase(Phase::Keys).await?;
    for table in dump.tables.keys().filter(|table| !table.is_internal()) {
        print_line(format_args!("{table}: {} rows", restore.load(table, table).await?));
    }
    restore.create_views().await;
    restore.run_phase(Phase::Last).await?;
    for (table, age) in &catalog.retention {
        let (table, age) = (quoting::text(&table.to_string()), quoting::text(age));
        restore.attempt(&format!("SELECT add_retention_policy({table}, INTERVAL {age})")).await?;
    }
    for job in &catalog.other_jobs {
        restore.warn(&format!("left out: the job \"{job}\""), "CnosDB has no add_job");
    }
    match restore.warnings_count {
        0 => Ok(()),
        count => Err(format!("The rows of all tables are restored. Warnings to read: {count}.")),
    }
}

impl Restore<'_> {
    fn warn(&mut self, what: &str, reason: &str) {
        self.warnings_count += 1;
        print_error(format_args!("WARNING:  {what}\n  {}", reason.replace('\n', "\n  ")));
    }

    /// Runs a statement that the rows do not depend on.
    async fn attempt(&mut self, statement: &str) -> Result<(), String> {
        if let Err(error) = self.client.run(&self.catalog.unqualified(statement)).await {
            if self.client.is_closed() {
                return Err(error);
            }
            let start: Vec<_> = statement.lines().take(2).map(str::trim).collect();
            self.warn(&format!("left out: {}", start.join(" ")), &error);
        }
        Ok(())
    }

    async fn run_phase(&mut self, phase: Phase) -> Result<(), String> {
        for statement in self.dump.statements.iter().filter(|one| one.phase == phase) {
            match &statement.table {
                Some(table) => self.create_table(table).await?,
                None => self.attempt(&statement.text).await?,
            }
        }
        Ok(())
    }

    /// Loads the rows of a table of the dump, and those of its chunks. Returns their number.
    async fn load(&self, from: &Name, into: &Name) -> Result<u64, String> {
        let mut count = 0;
        for rows in self.dump.rows_of(from) {
            let copy = format!("COPY {into} ({}) FROM STDIN", rows.columns.join(", "));
            let mut line = rows.first_line;
            for part in self.dump.parts(rows)? {
                let copied = self.client.copy_pieces(&copy, file::pieces(part?)).await;
                let copied = copied.map_err(|error| {
                    format!("{into}, in the rows from line {line} of the file: {error}")
                })?;
                (count, line) = (count + copied, line + copied);
            }
        }
        Ok(count)
    }

    /// Creates views in rounds, because the dump does not order aggregates by what they read.
    async fn create_views(&mut self) {
        let names = self.dump.views.keys().filter(|view| !view.is_internal());
        let mut waiting: BTreeMap<_, _> = names.map(|view| (view, String::new())).collect();
        let mut count_before = usize::MAX;
        while waiting.len() < count_before {
            count_before = waiting.len();
            for view in std::mem::take(&mut waiting).into_keys() {
                if let Err(error) = self.create_view(view).await {
                    waiting.insert(view, error);
                }
            }
        }
        for (view, error) in waiting {
            self.warn(&format!("left out: the view {view}"), &error);
        }
    }

    async fn create_view(&mut self, view: &Name) -> Result<(), String> {
        let aggregate = self.catalog.aggregates.get(view);
        let create = aggregate.map_or(&self.dump.views[view], |aggregate| &aggregate.create);
        self.client.run(&self.catalog.unqualified(create)).await?;
        if let Some(aggregate) = aggregate
            && let Err(error) = self.restore_history(view, &aggregate.stored).await
        {
            self.warn(&format!("{view} lacks the windows whose chunks were dropped"), &error);
        }
        Ok(())
    }
}
