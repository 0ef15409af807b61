//! ONLY before a hypertable. It names no row, as in TimescaleDB, where all are in chunks.

use std::sync::Arc;

use catalog::pg_catalog::ShownSettings;
use datafusion::sql::sqlparser::ast::CopySource;
use model::sqlstate;
use sql::partitions::named_after_only;
use sql::statement::Statement;
use sql::statement::ordinary::{ColumnAction, TableAction};
use values::error::{Error, Result};

use crate::state::Session;
use crate::state::notice::Notice;
use crate::write::has_rows;

/// Returns what a statement with ONLY before a hypertable stands for; `None` for any other.
///
/// # Errors
/// None that is known.
pub fn narrowed(session: &Session, statement: &Statement) -> Result<Option<Box<Statement>>> {
    tell_of_copy(session, statement);
    let is_checked = match statement {
        Statement::Update(_) | Statement::Delete(_) => true,
        Statement::Query(_) | Statement::Insert(_) => !statement.is_explain(),
        _ => false,
    };
    let names = if is_checked { hypertables_after_only(session, statement) } else { Vec::new() };
    // `pg_dump` finds no chunks here, so it has to get the rows from their table.
    if names.is_empty() || session.settings.is_dumping() {
        return Ok(None);
    }
    sql::only::without_rows(statement, &names).map(|own| Some(Box::new(own)))
}

/// Refuses TRUNCATE ONLY of a hypertable with rows. `pg_restore` sends it for empty ones.
///
/// # Errors
/// 42809.
pub async fn check_truncate(session: &Arc<Session>, statement: &Statement) -> Result<()> {
    for name in hypertables_after_only(session, statement) {
        if has_rows(session, &name).await? {
            let message = format!("cannot truncate only the hypertable \"{}\"", name.join("."));
            return Err(Error::new(sqlstate::WRONG_OBJECT_TYPE, message).hint("leave ONLY out"));
        }
    }
    Ok(())
}

/// Refuses ALTER TABLE ONLY for the columns of a hypertable, which would reach all its rows.
/// Constraints and defaults pass, because `pg_dump` writes them so.
///
/// # Errors
/// 0A000.
pub fn check_alter(session: &Session, name: &[String], actions: &[TableAction]) -> Result<()> {
    let changes_rows = |action: &TableAction| {
        matches!(
            action,
            TableAction::AddColumn { .. }
                | TableAction::DropColumn { .. }
                | TableAction::RenameColumn(..)
                | TableAction::AlterColumn(_, ColumnAction::Type(_) | ColumnAction::NotNull(_))
        )
    };
    if actions.iter().any(changes_rows) && is_declared_hypertable(session, name) {
        return Err(refusal(name, "in a change of its columns"));
    }
    Ok(())
}

/// Refuses ONLY in the query of a continuous aggregate, which would read all rows.
pub(super) fn check_aggregate(session: &Session, query: &Statement) -> Result<()> {
    let names = hypertables_after_only(session, query);
    names.first().map_or(Ok(()), |name| Err(refusal(name, "in a continuous aggregate")))
}

fn refusal(name: &[String], place: &str) -> Error {
    Error::unsupported(format!("ONLY before the hypertable \"{}\" {place}", name.join(".")))
        .hint("leave ONLY out")
}

/// Leaves out the tables that became hypertables by themselves: their programs expect PostgreSQL's ONLY.
fn hypertables_after_only(session: &Session, statement: &Statement) -> Vec<Vec<String>> {
    let mut names = named_after_only(statement);
    names.retain(|name| is_declared_hypertable(session, name));
    names
}

fn is_declared_hypertable(session: &Session, name: &[String]) -> bool {
    let table = session.relation_named(name).filter(|table| table.partitioning().is_none());
    table.is_some_and(|table| table.hypertable().is_some_and(|own| !own.is_implied))
}

/// COPY of a table implies ONLY. A hypertable gives its rows all the same, because no chunk can be copied.
fn tell_of_copy(session: &Session, statement: &Statement) {
    if let Statement::Copy(copy) = statement
        && let (true, CopySource::Table { table_name, .. }) = (copy.to, &copy.source)
        && !session.settings.is_dumping()
        && sql::ast::parts(table_name).is_ok_and(|name| is_declared_hypertable(session, &name))
    {
        session.notice(Notice::plain("COPY gives all rows of a hypertable, unlike in TimescaleDB"));
    }
}
