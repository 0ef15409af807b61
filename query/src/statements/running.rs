//! Notes what runs and what it did; SHOW QUERIES and KILL.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use sql::statement::Statement;
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use values::error::{Error, Result};

use crate::session::Session;
use crate::statements::output::Output;
use instance::access::Need;
use instance::database::running::{Running, lines, visible};

/// The longest text that is kept of a statement.
const TEXT_BYTES_MAX: usize = 4_096;

/// Returns what people may see of a statement; never a definition, which may hold a password.
fn text_of(statement: &Statement) -> (&'static str, String) {
    let (kind, mut text) = match statement {
        Statement::Query(query) => ("SELECT", query.to_string()),
        Statement::Insert(insert) => ("INSERT", format!("INSERT INTO {} …", insert.table)),
        Statement::Delete(delete) => ("DELETE", delete.to_string()),
        Statement::Update(update) => ("UPDATE", update.to_string()),
        Statement::Truncate(truncate) => ("TRUNCATE", truncate.to_string()),
        Statement::Copy(copy) => ("COPY", copy.to_string()),
        Statement::CopyInto(_) => ("COPY", "COPY INTO …".to_owned()),
        Statement::CreateTableAs(table) => ("CREATE TABLE AS", table.query.to_string()),
        Statement::Compact(_) => ("COMPACT", "COMPACT …".to_owned()),
        Statement::Execute(name, _) => ("EXECUTE", format!("EXECUTE {name}")),
        Statement::Definition(_) => ("DEFINITION", "…".to_owned()),
        _ => ("OTHER", "…".to_owned()),
    };
    if text.len() > TEXT_BYTES_MAX {
        text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
        text.push('…');
    }
    (kind, text)
}

/// Stops a statement: it ends with 57014.
pub(crate) fn kill(session: &Session, id: u64) -> Result<Output> {
    session.check(Need::See)?;
    let found =
        visible(session.database(), session.identity()).into_iter().find(|one| one.id == id);
    let missing = || Error::new("42704", format!("query {id} does not run"));
    found.ok_or_else(missing)?.token.cancel();
    Ok(Output::Done("KILL"))
}

impl Session {
    /// Notes that a statement runs, until what is returned is dropped.
    pub(crate) fn note_running(
        &self,
        statement: &Statement,
        token: &CancellationToken,
    ) -> Arc<Running> {
        let all = self.database().running();
        let id = all.next.fetch_add(1, Ordering::Relaxed) + 1;
        let (kind, text) = text_of(statement);
        let running = Arc::new(Running {
            id,
            pid: self.pid(),
            text,
            kind,
            who: self.identity(),
            user: self.user_name().to_owned(),
            tenant: self.tenant_name(),
            database: self.database_name(),
            since: Instant::now(),
            token: token.clone(),
            applies: AtomicBool::new(false),
            overdue: Notify::new(),
            waits: AtomicBool::new(false),
            copy: OnceLock::new(),
            all: Arc::downgrade(all),
        });
        all.statements.lock().insert(id, Arc::downgrade(&running));
        running
    }

    /// Lists the statements that run.
    pub(crate) fn query_lines(&self) -> Result<Vec<Vec<String>>> {
        self.check(Need::See)?;
        Ok(lines(self.database(), self.identity()))
    }
}
