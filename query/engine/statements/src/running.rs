//! What is shown of running statements; SHOW QUERIES and KILL.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use model::{NodeId, sqlstate};
use sql::statement::Statement;
use values::error::{Error, Result};

use crate::output::Output;
use crate::secrets::without_secrets;
use runtime::access::Need;
use runtime::database::messages::{kill_query, list_queries};
use runtime::database::plans::Phase;
use runtime::database::running::{COLUMNS, HIDDEN_TEXT, StatementText, lines};
use session::Session;

/// How long SHOW ALL QUERIES waits for a node.
const NODE_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns what people may see of a statement; never a definition, which may hold a password.
pub(crate) fn text_of(session: &Session, statement: &Statement) -> (&'static str, StatementText) {
    Arc::unwrap_or_clone(statement.derived(|| print(session, statement)))
}

fn print(session: &Session, statement: &Statement) -> (&'static str, StatementText) {
    let (kind, text) = match statement {
        Statement::Query(query) => ("SELECT", query.to_string()),
        Statement::Insert(insert) => ("INSERT", format!("INSERT INTO {} …", insert.table)),
        Statement::Delete(delete) => ("DELETE", delete.to_string()),
        Statement::Compound(query) => (sql::compound::tag(query), query.to_string()),
        Statement::Update(update) => ("UPDATE", update.to_string()),
        Statement::Routine(statement) => (statement.tag(), statement.summary()),
        Statement::Truncate(truncate) => ("TRUNCATE", truncate.to_string()),
        Statement::Copy(copy) => ("COPY", copy.to_string()),
        Statement::CopyInto(_) => ("COPY", "COPY INTO …".to_owned()),
        Statement::Timescale(statement) => ("TIMESCALEDB", statement.text().to_owned()),
        Statement::CreateTableAs(table) => ("CREATE TABLE AS", table.query.to_string()),
        Statement::Backup(statement) => (statement.action.tag(), statement.to_string()),
        Statement::Compact(_) => ("COMPACT", "COMPACT …".to_owned()),
        Statement::Execute(name, _) => ("EXECUTE", format!("EXECUTE {name}")),
        Statement::Definition(_) => ("DEFINITION", HIDDEN_TEXT.to_owned()),
        _ => ("OTHER", HIDDEN_TEXT.to_owned()),
    };
    if text != HIDDEN_TEXT && !matches!(statement, Statement::Execute(..)) {
        session.database().plans().count(Phase::Print);
    }
    (kind, without_secrets(text).into())
}

/// Stops a statement of this node: it ends with 57014.
pub fn kill(session: &Session, id: u64) -> Result<Output> {
    session.check(Need::See)?;
    let database = session.database();
    killed(id, database.running().kill(&database.catalog(), session.identity(), id))
}

/// Stops a statement of any node.
pub(crate) async fn kill_on(session: &Session, id: u64, node: u64) -> Result<Output> {
    session.check(Need::See)?;
    if session.catalog().node(NodeId(node)).is_none() {
        return Err(Error::new(sqlstate::UNDEFINED_OBJECT, format!("node {node} does not exist")));
    }
    killed(id, kill_query(session.database(), session.identity(), NodeId(node), id).await?)
}

fn killed(id: u64, was_found: bool) -> Result<Output> {
    let missing = || Error::new(sqlstate::UNDEFINED_OBJECT, format!("query {id} does not run"));
    was_found.then_some(Output::Done("KILL")).ok_or_else(missing)
}

/// Lists the statements that run.
pub(crate) fn query_lines(session: &Session) -> Result<Vec<Vec<String>>> {
    session.check(Need::See)?;
    Ok(lines(session.database(), session.identity()))
}

/// Returns the columns of SHOW ALL QUERIES.
pub(crate) fn all_query_columns() -> Vec<&'static str> {
    std::iter::once("node_id").chain(COLUMNS).collect()
}

/// Lists the statements that run on all nodes. A node that does not answer gets a row that says so.
pub(crate) async fn all_query_lines(session: &Session) -> Result<Vec<Vec<String>>> {
    session.check(Need::See)?;
    let (database, who) = (session.database(), session.identity());
    let nodes: Vec<NodeId> = database.catalog().nodes().map(|node| node.id).collect();
    let of_node = |node: NodeId| async move {
        let answer = tokio::time::timeout(NODE_TIMEOUT, list_queries(database, who, node)).await;
        let mut lines = match answer {
            Ok(Ok(lines)) => lines,
            Ok(Err(error)) => vec![unanswered(&error.message)],
            Err(_) => vec![unanswered(&format!("node {node} did not answer in time"))],
        };
        lines.iter_mut().for_each(|line| line.insert(0, node.to_string()));
        lines
    };
    Ok(join_all(nodes.into_iter().map(of_node)).await.concat())
}

fn unanswered(reason: &str) -> Vec<String> {
    let value = |column| match column {
        "query_text" => reason.to_owned(),
        "state" => "no answer".to_owned(),
        _ => String::new(),
    };
    COLUMNS.into_iter().map(value).collect()
}
