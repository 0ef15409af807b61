//! Sends statements, and prints their rows and tags.

use tokio::time::Instant;

use super::{Shell, copy};
use crate::client::{Outcome, until_interrupted};
use crate::output::print_line;
use crate::render::Format;
use crate::tokens::begins_with;

/// After these, completion and the prompt ask for names again.
const DEFINING: [&str; 9] =
    ["CREATE", "ALTER", "DROP", "RECOVER", "USE", "SET", "RESET", "ROLLBACK", "DISCARD"];
/// These begin no transaction where `AUTOCOMMIT` is off.
const OUTSIDE_TRANSACTIONS: [&str; 14] = [
    "ABORT",
    "ALTER SYSTEM",
    "BEGIN",
    "COMMIT",
    "CREATE DATABASE",
    "CREATE INDEX CONCURRENTLY",
    "CREATE UNIQUE INDEX CONCURRENTLY",
    "DISCARD ALL",
    "DROP DATABASE",
    "DROP INDEX CONCURRENTLY",
    "END",
    "ROLLBACK",
    "START",
    "VACUUM",
];

/// The names of columns, and the values of each row.
type Table = (Vec<String>, Vec<Vec<Option<String>>>);

impl Shell {
    pub(super) async fn statement(&mut self, statement: &str) -> Result<(), String> {
        let (begun, mut outcomes) = (Instant::now(), Vec::new());
        let sent = self.send(statement, &mut outcomes).await;
        let took = begun.elapsed();
        for outcome in outcomes {
            if let Some(rows) = &outcome.rows {
                self.output.write_rows(rows, &self.style)?;
            }
            self.acknowledge_unless_query(&outcome)?;
        }
        if sent.is_ok() && self.timing {
            print_line(format_args!("Time: {:.3} ms", took.as_secs_f64() * 1e3));
        }
        sent
    }

    /// Runs a statement, and returns its rows instead of printing them.
    pub(super) async fn fetch(&mut self, statement: &str) -> Result<Option<Table>, String> {
        let mut outcomes = Vec::new();
        self.send(statement, &mut outcomes).await?;
        outcomes.iter().try_for_each(|outcome| self.acknowledge_unless_query(outcome))?;
        let Some(rows) = outcomes.pop().and_then(|outcome| outcome.rows) else { return Ok(None) };
        Ok(Some((rows.columns.clone(), rows.to_vec().map_err(|error| error.to_string())?)))
    }

    async fn send(&mut self, statement: &str, outcomes: &mut Vec<Outcome>) -> Result<(), String> {
        self.names_changed |= begins_with(statement, &DEFINING);
        if !begins_with(statement, &OUTSIDE_TRANSACTIONS) {
            self.begin_unless_autocommit().await?;
        }
        let run = async {
            if copy::is_from_stdin(statement) {
                Err("end COPY FROM STDIN with a semicolon, and let its rows follow".to_owned())
            } else if copy::is_to_stdout(statement) {
                self.copy_to_output(statement).await
            } else if begins_with(statement, &["COPY INTO"]) {
                self.client.run_copy(statement, outcomes).await
            } else {
                self.client.run_all(statement, outcomes).await
            }
        };
        let sent = until_interrupted(self.client.canceller(), Box::pin(run)).await;
        self.note_result(
            sent.as_ref().map(|()| outcomes.last().map_or(0, |outcome| outcome.count)),
        );
        sent
    }

    pub(super) async fn begin_unless_autocommit(&self) -> Result<(), String> {
        if !self.variables.is_on("AUTOCOMMIT") && !self.client.is_in_transaction() {
            self.client.run("BEGIN").await?;
        }
        Ok(())
    }

    /// Sets the variables that tell of the last statement, from its count of rows or its error.
    pub(super) fn note_result(&mut self, result: Result<u64, &String>) {
        self.variables.note("ERROR", result.is_err());
        self.variables.note("ROW_COUNT", result.unwrap_or(0));
        self.variables.note(
            "SQLSTATE",
            result.err().map_or("00000", |message| crate::errors::sqlstate_of(message)),
        );
    }

    fn shows_tags(&self) -> bool {
        match self.style.format {
            Format::Unaligned | Format::PsqlCsv => true,
            Format::Table => self.is_like_psql || self.is_interactive,
            Format::Csv | Format::Tsv | Format::Json | Format::NdJson => false,
        }
    }

    fn acknowledge_unless_query(&mut self, outcome: &Outcome) -> Result<(), String> {
        let is_write = begins_with(&outcome.tag, &["INSERT", "UPDATE", "DELETE", "MERGE"]);
        match outcome.rows.is_none() || (is_write && self.shows_tags()) {
            true => self.acknowledge(&outcome.tag, outcome.count),
            false => Ok(()),
        }
    }

    /// Says that a statement has succeeded.
    pub(super) fn acknowledge(&mut self, tag: &str, count: u64) -> Result<(), String> {
        match self.shows_tags() {
            _ if self.variables.is_on("QUIET") => Ok(()),
            true if !tag.is_empty() => self.output.write(&format!("{tag}\n")),
            false if self.style.format == Format::Table => {
                self.output.write(&format!("OK, {count} rows\n"))
            }
            _ => Ok(()),
        }
    }

    /// Prints what a command has done, unless the client is quiet.
    pub(super) fn inform(&self, text: impl std::fmt::Display) {
        if !self.variables.is_on("QUIET") {
            print_line(text);
        }
    }
}
