//! Runs the statements of `init_sql` once for a cluster, as `root`, on the node that founded it.
//! With `--postgres` they run in the database `postgres`, as its administrator.
//!
//! The data directory records how many statements are done, so a start that was interrupted goes on
//! with the next one. Invariant: the record never points into a transaction block.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use model::NodeId;
use model::sqlstate::{CANNOT_CONNECT_NOW, INSUFFICIENT_RESOURCES};
use query::{Output, QueryRuntime, Session, Statement, TransactionState};
use tokio::time::Instant;
use tskv::disk::{OsDisk, read_file, replace_file};

use crate::config::Config;

/// The node that founds a cluster. No other node ever gets this number.
const FOUNDER: NodeId = NodeId(1);
/// The file of the data directory that holds the number of statements that are done, or `ALL_DONE`.
// FORMAT: docs/formats/data_directory.md, v1
const PROGRESS_FILE: &str = "init_sql";
const ALL_DONE: &str = "done";
/// How long statements wait for the nodes that their replicas need.
const NODES_TIMEOUT: Duration = Duration::from_secs(300);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The statements of the file.
pub(crate) struct InitSql {
    file: String,
    statements: Vec<Statement>,
    progress: PathBuf,
    postgres_user: Option<String>,
}

impl InitSql {
    /// Reads the file that the settings name, if they name one.
    ///
    /// # Errors
    /// A file that cannot be read, or is no SQL.
    pub(crate) fn read(config: &Config) -> Result<Option<Self>, String> {
        let file = config.init_sql.clone();
        if file.is_empty() {
            return Ok(None);
        }
        let statements =
            parse(Path::new(&file)).map_err(|error| format!("init_sql: {file}: {error}"))?;
        let postgres_user = config.postgres.then(|| config.postgres_user.clone());
        Ok(Some(Self {
            file,
            statements,
            postgres_user,
            progress: config.data_dir.join(PROGRESS_FILE),
        }))
    }

    /// Runs the statements that have not run yet.
    ///
    /// # Errors
    /// The first statement that fails.
    pub(crate) async fn run(self, database: Arc<QueryRuntime>) -> Result<(), String> {
        if database.cluster().node() != FOUNDER {
            tracing::info!(file = self.file, "init_sql is left to node 1");
            return Ok(());
        }
        let deadline = Instant::now() + NODES_TIMEOUT;
        while let Some(done) = self.read_progress()? {
            let (user, tenant) = self
                .postgres_user
                .as_deref()
                .map_or((meta::FIRST_USER, meta::FIRST_TENANT), |user| (user, meta::POSTGRES));
            let session = Session::connect(&database, user, tenant, None);
            let session = Arc::new(session.map_err(|error| format!("init_sql: {error}"))?);
            let outcome = self.run_from(&session, done).await;
            session.close().await;
            let Some((number, error)) = outcome? else {
                tracing::info!(file = self.file, "init_sql is done");
                return self.write_progress(ALL_DONE);
            };
            let needs_nodes =
                [INSUFFICIENT_RESOURCES, CANNOT_CONNECT_NOW].contains(&error.sqlstate);
            if !needs_nodes || Instant::now() >= deadline {
                return Err(format!(
                    "init_sql: {}: statement {number}: {error} ({}). Correct the file and start \
                     again: what was committed is not repeated",
                    self.file, error.sqlstate
                ));
            }
            tracing::warn!(statement = number, %error, "init_sql waits for other nodes");
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        Ok(())
    }

    /// Runs the statements after the first `done`. Returns the number and the error of one that fails.
    async fn run_from(
        &self,
        session: &Arc<Session>,
        done: usize,
    ) -> Result<Option<(usize, query::Error)>, String> {
        for (number, statement) in (1..).zip(&self.statements) {
            if number <= done && !changes_only_the_session(statement) {
                continue;
            }
            if let Err(error) = execute(session, statement).await {
                return Ok(Some((number, error)));
            }
            if number > done && session.transaction_state() == TransactionState::Idle {
                self.write_progress(&number.to_string())?;
            }
        }
        if session.transaction_state() != TransactionState::Idle {
            return Err(format!("init_sql: {}: it ends in a transaction; add COMMIT", self.file));
        }
        Ok(None)
    }

    /// Returns how many statements are done; `None` if the whole file is.
    fn read_progress(&self) -> Result<Option<usize>, String> {
        let at = |error: &dyn std::fmt::Display| format!("{}: {error}", self.progress.display());
        match read_file(&OsDisk, &self.progress) {
            Ok(bytes) => match String::from_utf8_lossy(&bytes).trim() {
                ALL_DONE => Ok(None),
                number => number.parse().map(Some).map_err(|_| {
                    at(&"is damaged: write the number of statements that have run into it")
                }),
            },
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Some(0)),
            Err(error) => Err(at(&error)),
        }
    }

    fn write_progress(&self, progress: &str) -> Result<(), String> {
        let written = replace_file(&OsDisk, &self.progress, format!("{progress}\n").as_bytes());
        written.map_err(|error| format!("{}: {error}", self.progress.display()))
    }
}

fn parse(file: &Path) -> Result<Vec<Statement>, Box<dyn std::error::Error>> {
    let bytes = std::fs::read(file)?;
    let statements = query::parse_without_session(query::utf8(&query::clean_text(&bytes)?)?)?;
    if statements.iter().any(|statement| matches!(statement, Statement::Copy(_))) {
        return Err("COPY needs a client; use INSERT or COPY INTO".into());
    }
    Ok(statements)
}

/// Returns whether a statement must be repeated in a new session, because later ones may rely on it.
fn changes_only_the_session(statement: &Statement) -> bool {
    matches!(
        statement,
        Statement::Set(..)
            | Statement::Use(_)
            | Statement::ResetAll
            | Statement::SetTransactionDefaults(_)
            | Statement::Prepare(..)
            | Statement::Deallocate(_)
            | Statement::DiscardAll
    )
}

/// Runs a statement to its last row.
async fn execute(session: &Arc<Session>, statement: &Statement) -> query::Result<()> {
    let output = query::execute(session, statement, &[]).await?;
    if let Output::Rows(mut rows) | Output::Fetched(mut rows) | Output::Returned(_, mut rows) =
        output
    {
        while let Some(batch) = std::future::poll_fn(|cx| rows.as_mut().poll_next(cx)).await {
            batch?;
        }
    }
    for notice in session.take_notices() {
        tracing::info!(severity = notice.severity, notice = notice.message, "init_sql");
    }
    Ok(())
}
