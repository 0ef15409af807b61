//! What is shown of running statements; SHOW QUERIES and KILL.

use sql::statement::Statement;
use values::error::{Error, Result};

use crate::statements::output::Output;
use runtime::access::Need;
use runtime::database::running::{lines, visible};
use session::Session;

/// Returns what people may see of a statement; never a definition, which may hold a password.
pub(crate) fn text_of(statement: &Statement) -> (&'static str, String) {
    match statement {
        Statement::Query(query) => ("SELECT", query.to_string()),
        Statement::Insert(insert) => ("INSERT", format!("INSERT INTO {} …", insert.table)),
        Statement::Delete(delete) => ("DELETE", delete.to_string()),
        Statement::Update(update) => ("UPDATE", update.to_string()),
        Statement::Truncate(truncate) => ("TRUNCATE", truncate.to_string()),
        Statement::Copy(copy) => ("COPY", copy.to_string()),
        Statement::CopyInto(_) => ("COPY", "COPY INTO …".to_owned()),
        Statement::CreateTableAs(table) => ("CREATE TABLE AS", table.query.to_string()),
        Statement::Backup(statement) => (statement.action.tag(), statement.to_string()),
        Statement::Compact(_) => ("COMPACT", "COMPACT …".to_owned()),
        Statement::Execute(name, _) => ("EXECUTE", format!("EXECUTE {name}")),
        Statement::Definition(_) => ("DEFINITION", "…".to_owned()),
        _ => ("OTHER", "…".to_owned()),
    }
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

/// Lists the statements that run.
pub(crate) fn query_lines(session: &Session) -> Result<Vec<Vec<String>>> {
    session.check(Need::See)?;
    Ok(lines(session.database(), session.identity()))
}
