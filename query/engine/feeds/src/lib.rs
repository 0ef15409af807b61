//! Defines what sends changes out. The crate `changes` does the sending.
//!
//! | module          | holds                                                    |
//! |-----------------|----------------------------------------------------------|
//! | `publications`  | CREATE, ALTER and DROP PUBLICATION                       |
//! | `published_parts` | their column lists and row filters                     |
//! | `slots`         | replication slots, which are readers of the log          |
//! | `subscriptions` | CREATE, ALTER and DROP SUBSCRIPTION with DESTINATIONS    |
//! | `definition`    | a subscription as the catalog has it, and its options    |
//! | `position`      | how far a subscription has come                          |
//! | `listing`       | SHOW SUBSCRIPTIONS, and the statements of SHOW DDL       |
//!
//! Change a stored struct: also touch docs/formats/feeds.md.

pub mod definition;
pub mod listing;
pub mod position;
pub mod publications;
pub mod published_parts;
pub mod slots;
pub mod subscriptions;

use std::sync::Arc;

use cluster::ChangeLog;
use futures::future::BoxFuture;
use model::{ColumnKind, TableSchema, sqlstate};
use session::Session;
use sql::statement::feeds::FeedStatement;
use values::error::{Error, Result};

/// Runs a statement.
pub fn define<'a>(
    session: &'a Arc<Session>,
    statement: &'a FeedStatement,
) -> BoxFuture<'a, Result<()>> {
    match statement {
        FeedStatement::CreatePublication { name, if_not_exists, objects, options } => {
            Box::pin(async move {
                match publications::create(session, name, objects, options).await {
                    Err(error)
                        if *if_not_exists && error.sqlstate == sqlstate::DUPLICATE_OBJECT =>
                    {
                        skip(session, &error);
                        Ok(())
                    }
                    outcome => outcome,
                }
            })
        }
        FeedStatement::AlterPublication { name, action } => {
            Box::pin(publications::alter(session, name, action))
        }
        FeedStatement::DropPublications { names, if_exists } => {
            Box::pin(publications::remove(session, names, *if_exists))
        }
        FeedStatement::Subscription { name, database, action } => {
            Box::pin(subscriptions::define(session, name, database, action))
        }
    }
}

/// Returns the columns that identify a row; none for a table without a key.
pub fn key_names(table: &TableSchema) -> Vec<String> {
    if let Some(ordinary) = table.ordinary() {
        let ids = ordinary.primary_key().into_iter().flat_map(|key| key.leading_columns());
        return ids
            .filter_map(|id| Some(ordinary.columns[ordinary.position(id)?].name.clone()))
            .collect();
    }
    let key = table
        .columns
        .iter()
        .filter(|one| !table.keyless && !matches!(one.kind, ColumnKind::Field(_)));
    key.map(|one| one.name.clone()).collect()
}

/// Returns the log of a session's cluster.
pub fn log(session: &Session) -> ChangeLog {
    ChangeLog::new(session.database().cluster())
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(sqlstate::INVALID_PARAMETER_VALUE, message)
}

fn missing(kind: &str, name: &str) -> Error {
    Error::new(sqlstate::UNDEFINED_OBJECT, format!("{kind} \"{name}\" does not exist"))
}

fn duplicate(kind: &str, name: &str) -> Error {
    Error::new(sqlstate::DUPLICATE_OBJECT, format!("{kind} \"{name}\" already exists"))
}

/// Tells the client of an error that IF EXISTS or IF NOT EXISTS excuses.
fn skip(session: &Session, error: &Error) {
    session.notice(session::state::notice::Notice::plain(format!("{}, skipping", error.message)));
}
