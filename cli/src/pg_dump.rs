//! `restore-pg-dump`: restores a plain dump of a PostgreSQL, TimescaleDB or CnosDB database.
//!
//! TimescaleDB's never calls `create_hypertable`. It has chunks as tables, and says what they belong
//! to only in the rows of TimescaleDB's catalog. So the file is read once before anything is run.
//!
//! | module        | holds                                                 |
//! |---------------|-------------------------------------------------------|
//! | `history`     | the stored windows of a continuous aggregate          |
//! | `batches`     | the rows of compressed chunks                         |
//! | `compression` | TimescaleDB's algorithms for a column of a batch      |
//! | `values`      | PostgreSQL's binary values as text                    |
//! | `tables`      | `CREATE TABLE`, reduced to what the server takes      |
//! | `timescale`   | TimescaleDB's catalog                                 |
//! | `file`        | the statements of the file, and where its rows lie    |
//! | `syntax`      | names and lists as pg_dump writes them                |
//!
//! Invariant: rows go only into tables that this run has created. A table or a row that is refused
//! stops the run; any other refusal is reported, and fails the run at its end.

mod batches;
mod compression;
mod file;
mod history;
mod syntax;
mod tables;
mod timescale;
mod values;

use std::collections::{BTreeMap, BTreeSet};

use crate::client::Client;
use crate::old_dumps;
use crate::output::{print_error, print_line};
use batches::Batches;
use file::{Dump, Phase};
use syntax::Name;
use timescale::Catalog;

const SETTINGS: &str =
    "SET statement_timeout = 0; SET check_function_bodies = false; SET TIME ZONE 'UTC'";
/// The remedy for what only the server that made the dump can read.
const COPY_INSTEAD: &str = "copy from the running server with COPY INTO DATABASE";

struct Restore<'a> {
    client: &'a mut Client,
    dump: &'a Dump,
    catalog: &'a Catalog,
    /// The compressed chunks of each hypertable.
    compressed: &'a BTreeMap<Name, Vec<Batches<'a>>>,
    /// The columns that compressed rows have lacked.
    defaulted: BTreeSet<String>,
    warnings_count: usize,
}

/// Restores a file into the tenant of the connection. Jobs and integer times need `everything`.
pub(crate) async fn restore(
    client: &mut Client,
    path: &str,
    everything: bool,
) -> Result<(), String> {
    let in_file = |error: String| format!("{path}: {error}");
    let dump = &Dump::read(path).map_err(in_file)?;
    let catalog = &Catalog::of(dump, everything).map_err(in_file)?;
    let compressed = &catalog.compressed_chunks(dump).map_err(in_file)?;
    if dump.is_of_cnosdb {
        old_dumps::announce(client, dump.is_old).await?;
    } else {
        client.run(SETTINGS).await?;
    }
    let defaulted = BTreeSet::new();
    let mut restore = Restore { client, dump, catalog, compressed, defaulted, warnings_count: 0 };
    restore.run_phase(Phase::Tables).await?;
    restore.run_phase(Phase::Keys).await?;
    for table in dump.tables.keys().filter(|table| !table.is_internal()) {
        print_line(format_args!("{table}: {} rows", restore.load(table, table).await?));
    }
    for call in catalog.clock_calls() {
        restore.attempt(&call).await?;
    }
    restore.create_views().await;
    restore.run_phase(Phase::Last).await?;
    for call in &catalog.job_calls {
        restore.attempt(call).await?;
    }
    for (job, reason) in &catalog.other_jobs {
        restore.warn(&format!("left out: the job \"{job}\""), reason);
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
                Some(table) if self.dump.is_of_cnosdb => {
                    self.client
                        .run(&statement.text)
                        .await
                        .map_err(|error| format!("{table}: {error}"))?;
                }
                Some(table) => self.create_table(table).await?,
                None => self.attempt(&statement.text).await?,
            }
        }
        Ok(())
    }

    /// Loads the rows of a table of the dump, and those of its chunks. Returns their number.
    async fn load(&mut self, from: &Name, into: &Name) -> Result<u64, String> {
        let mut count = 0;
        for batches in self.compressed.get(from).into_iter().flatten() {
            count += self.load_batches(batches, into).await?;
        }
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
            let Some(aggregate) = self.catalog.aggregates.get(view) else { continue };
            match self.load_history(view, &aggregate.stored).await {
                Ok(Some(table)) => {
                    print_line(format_args!("{table} has the stored windows of {view}"))
                }
                Ok(None) => {}
                Err(error) => self.warn(&format!("left out: the stored windows of {view}"), &error),
            }
        }
    }

    async fn create_view(&mut self, view: &Name) -> Result<(), String> {
        let aggregate = self.catalog.aggregates.get(view);
        let create = aggregate.map_or(&self.dump.views[view], |aggregate| &aggregate.create);
        self.client.run(&self.catalog.unqualified(create)).await?;
        let Some(aggregate) = aggregate else { return Ok(()) };
        let restored = match self.load_history(view, &aggregate.stored).await {
            Ok(Some(_)) => self.attach_history(view).await,
            other => other.map(drop),
        };
        if let Err(error) = restored {
            self.warn(&format!("{view} lacks the windows whose chunks were dropped"), &error);
        }
        Ok(())
    }
}
