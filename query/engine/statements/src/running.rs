//! What is shown of running statements; SHOW QUERIES and KILL.

use std::time::Duration;

use datafusion::common::ScalarValue;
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

/// What a syntax tree keeps for the list of running statements.
struct Listing {
    kind: &'static str,
    text: StatementText,
    /// The text of a template, in which each run shows its own literals.
    template: Option<String>,
}

/// Returns what people may see of a statement; never a definition, which may hold a password.
pub(crate) fn text_of(
    session: &Session,
    statement: &Statement,
    params: &[ScalarValue],
) -> (&'static str, StatementText) {
    let listing = statement.derived(|| {
        let (kind, text) = print(session, statement);
        Listing { kind, text: without_secrets(text).into(), template: None }
    });
    let text = match &listing.template {
        Some(template) => {
            listing.text.with_constants(without_secrets(with_literals(template, params)))
        }
        None => listing.text.clone(),
    };
    (listing.kind, text)
}

/// Has a template listed as the `written` statements that it stands for. Returns `None` if these
/// have a dollar sign, which could be taken for a parameter.
pub(crate) fn show_parameters(
    session: &Session,
    template: &Statement,
    written: &Statement,
) -> Option<()> {
    let (kind, text) = Some(print(session, written)).filter(|(_, text)| !text.contains('$'))?;
    let with_parameters = Some(print(session, template).1).filter(|own| *own != text);
    template.derived(|| Listing {
        kind,
        text: without_secrets(text).into(),
        template: with_parameters,
    });
    Some(())
}

/// Writes values in the place of `$1` and so on. The result is only shown, and never runs.
fn with_literals(template: &str, params: &[ScalarValue]) -> String {
    let mut parts = template.split('$');
    let mut text = String::with_capacity(2 * template.len()) + parts.next().unwrap_or_default();
    for part in parts {
        let (number, rest) = part.split_at(part.bytes().take_while(u8::is_ascii_digit).count());
        match number.parse::<usize>().ok().and_then(|number| params.get(number.checked_sub(1)?)) {
            Some(ScalarValue::Utf8(Some(string))) => text.extend(["'", string, "'"]),
            value => text.extend(value.map(ScalarValue::to_string)),
        }
        text.push_str(rest);
    }
    text
}

fn print(session: &Session, statement: &Statement) -> (&'static str, String) {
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
    (kind, text)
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
