//! `move`: moves a running PostgreSQL or TimescaleDB database, by the statements of docs/migrate/moving-in.md.
//!
//! The server does all work and keeps all state, so the command may be stopped and run again.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::client::{Answer, Client};
use crate::output::{print_error, print_line};
use crate::quoting;

const SUBSCRIPTION: &str = "cnosdb_move";
const WATCH_PAUSE: Duration = Duration::from_millis(500);
/// A subscription tries again by itself, at least twice in this time.
const FAILING_MAX: Duration = Duration::from_secs(90);
/// How often the last copy starts again because TimescaleDB has rewritten a chunk under it.
const FINISH_ATTEMPTS: usize = 5;

/// What to move.
#[derive(clap::Args)]
pub(crate) struct Move {
    /// The old database, as a connection of the server's settings.
    connection: String,
    /// The database that receives it; a schema in a tenant with separate databases.
    #[arg(long, default_value = "public")]
    into: String,
    /// The publication in the old database.
    #[arg(long, default_value = "cnosdb")]
    publication: String,
    /// Patterns of the tables, views and functions to move, such as 'public.*'.
    #[arg(long)]
    tables: Option<String>,
    /// Tables that become hypertables, such as 'readings(ts; device)'.
    #[arg(long)]
    series: Option<String>,
    /// Columns that are stored as text, such as 'offers.until'.
    #[arg(long)]
    as_text: Option<String>,
    /// Only reports what will not come along, and what to prepare.
    #[arg(long, conflicts_with = "finish")]
    check: bool,
    /// Ends the move, after the application has stopped writing.
    #[arg(long)]
    finish: bool,
}

/// A row of `SHOW SOURCES`, by the names of its columns.
type Status = BTreeMap<String, String>;

struct Run<'a> {
    client: &'a mut Client,
    wanted: &'a Move,
    /// The receiving database, as SQL.
    database: String,
}

/// Takes a move as far as its arguments allow.
pub(crate) async fn run(client: &mut Client, wanted: &Move) -> Result<(), String> {
    client.run("SET statement_timeout = 0").await?;
    let mut run = Run { client, wanted, database: quoting::name(&wanted.into) };
    if wanted.check {
        return run.report().await;
    }
    let mut is_following = run.status().await?.is_some();
    if !is_following && !run.has_followed().await? {
        run.report().await?;
        run.subscribe().await?;
        is_following = true;
    }
    if is_following {
        run.watch().await?;
    }
    if !wanted.finish {
        print_line(match is_following {
            true => {
                "CnosDB has caught up, and goes on following. Stop the application's writes, then run this command with --finish."
            }
            false => {
                "The subscription has ended. If the move has not, run this command with --finish."
            }
        });
        return Ok(());
    }
    if is_following {
        run.execute(&format!("DROP SUBSCRIPTION {}.{SUBSCRIPTION}", run.database)).await?;
    }
    run.finish().await?;
    print_line("The move is complete. Point the application at CnosDB.");
    Ok(())
}

impl Run<'_> {
    fn options(&self) -> String {
        let Move { tables, series, as_text, .. } = self.wanted;
        let given = [("tables", tables), ("series", series), ("as_text", as_text)];
        let option = |(name, value): (&str, &Option<String>)| {
            Some(format!(", {name} = {}", quoting::text(value.as_ref()?)))
        };
        format!("everything = 'true'{}", given.into_iter().filter_map(option).collect::<String>())
    }

    fn copy(&self, option: &str) -> String {
        let (database, from) = (&self.database, quoting::text(&self.wanted.connection));
        format!("COPY INTO DATABASE {database} FROM {from} WITH ({}, {option})", self.options())
    }

    /// Runs a statement, and prints its notices.
    async fn execute(&mut self, statement: &str) -> Result<(), String> {
        let outcome = self.client.run(statement).await;
        self.client.notices().into_iter().for_each(print_error);
        outcome.map(drop)
    }

    async fn report(&self) -> Result<(), String> {
        let rows = self.client.rows(&self.copy("preview")).await?;
        let mut notices_count = 0;
        for row in &rows {
            if let [table, _, Some(notice)] = row.as_slice() {
                let table = table.as_ref().map(|table| format!("table \"{table}\": "));
                print_line(format_args!("{}{notice}", table.unwrap_or_default()));
                notices_count += 1;
            }
        }
        print_line(format_args!(
            "Statements to run: {}. Notices: {notices_count}.",
            rows.len() - notices_count
        ));
        Ok(())
    }

    async fn subscribe(&mut self) -> Result<(), String> {
        let (database, options) = (&self.database, self.options());
        let (connection, publication) =
            (quoting::text(&self.wanted.connection), quoting::name(&self.wanted.publication));
        let exists = format!(
            "SELECT 1 FROM pg_namespace WHERE nspname = {}",
            quoting::text(&self.wanted.into)
        );
        if self.client.rows(&exists).await?.is_empty() {
            self.client.run(&format!("CREATE SCHEMA {database}")).await?;
        }
        let create = format!(
            "CREATE SUBSCRIPTION {database}.{SUBSCRIPTION} CONNECTION {connection} PUBLICATION {publication} WITH ({options})"
        );
        self.client.run(&create).await?;
        // The report had the notices.
        self.client
            .notices()
            .into_iter()
            .filter(|one| one.starts_with("WARNING"))
            .for_each(print_error);
        Ok(())
    }

    async fn status(&self) -> Result<Option<Status>, String> {
        let Answer::Rows(columns, rows) = self.client.run("SHOW SOURCES").await? else {
            return Ok(None);
        };
        let named = |row: Vec<Option<String>>| -> Status {
            columns.iter().cloned().zip(row.into_iter().map(Option::unwrap_or_default)).collect()
        };
        Ok(rows.into_iter().map(named).find(|status| {
            value(status, "source_name") == SUBSCRIPTION
                && value(status, "database_name") == self.wanted.into
        }))
    }

    /// Counts the rows of a table of the server's ledger: those with a condition, and all.
    async fn counts(&self, table: &str, condition: &str) -> Result<(u64, u64), String> {
        let query = format!(
            "SELECT count(CASE WHEN {condition} THEN 1 END), count(*) FROM {}.{table}",
            self.database
        );
        let rows = match self.client.rows(&query).await {
            Err(error)
                if has_code(&error, "42P01")
                    || has_code(&error, "3F000")
                    || has_code(&error, "3D000") =>
            {
                Vec::new()
            }
            rows => rows?,
        };
        let mut counts = rows.iter().flatten().flatten().filter_map(|count| count.parse().ok());
        Ok((counts.next().unwrap_or_default(), counts.next().unwrap_or_default()))
    }

    async fn has_followed(&self) -> Result<bool, String> {
        Ok(self.counts("cnosdb_copies", &format!("slot LIKE '%{SUBSCRIPTION}%'")).await?.0 > 0)
    }

    /// Shows the progress, until all is copied and the log is followed to where it ended by then.
    async fn watch(&self) -> Result<(), String> {
        let (mut shown, mut goal, mut failing) = (String::new(), None, Duration::ZERO);
        loop {
            let (tables_count, all_tables) =
                self.counts("cnosdb_copies", "state IN ('indexed', 'done')").await?;
            let (chunks_count, all_chunks) =
                self.counts("cnosdb_copied_chunks", "state <> 'due'").await?;
            let status = self.status().await?.ok_or("the subscription was dropped")?;
            let mut line = format!(
                "Tables: {tables_count} of {all_tables}. Chunks: {chunks_count} of {all_chunks}."
            );
            let (state, lag) = (value(&status, "state"), value(&status, "lag").parse::<u64>().ok());
            line.extend(lag.map(|lag| format!(" Log to follow: {} MiB.", lag >> 20)));
            line.extend(
                (state == "failing").then(|| format!(" Failing: {}", value(&status, "last_error"))),
            );
            // The last error stays until the stream commits, also while a copy goes on.
            failing = if state == "failing" && line == shown {
                failing + WATCH_PAUSE
            } else {
                Duration::ZERO
            };
            if line != shown {
                print_line(&line);
                shown = line;
            }
            if failing > FAILING_MAX || ["disabled", "paused"].contains(&state) {
                return Err(format!(
                    "The subscription {SUBSCRIPTION} is {state}. Once it runs, run this command again."
                ));
            }
            if let Some((position, lag)) = position(value(&status, "position")).zip(lag)
                && (tables_count, chunks_count, state) == (all_tables, all_chunks, "running")
                && position >= *goal.get_or_insert(position.saturating_add(lag))
            {
                return Ok(());
            }
            tokio::time::sleep(WATCH_PAUSE).await;
        }
    }

    async fn finish(&mut self) -> Result<(), String> {
        let copy = self.copy("verify");
        for _ in 1..FINISH_ATTEMPTS {
            match self.execute(&copy).await {
                Err(error) if has_code(&error, "40001") => print_error(error),
                outcome => return outcome,
            }
        }
        self.execute(&copy).await
    }
}

fn value<'a>(status: &'a Status, column: &str) -> &'a str {
    status.get(column).map_or("", String::as_str)
}

fn has_code(error: &str, sqlstate: &str) -> bool {
    error.strip_prefix("ERROR:  ").is_some_and(|rest| rest.starts_with(sqlstate))
}

/// Reads a position in PostgreSQL's log.
fn position(text: &str) -> Option<u64> {
    let (high, low) = text.split_once('/')?;
    let half = |digits| u32::from_str_radix(digits, 16).ok().map(u64::from);
    Some((half(high)? << 32) | half(low)?)
}
