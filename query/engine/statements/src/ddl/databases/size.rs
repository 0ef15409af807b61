//! The options `MAX_SIZE` and `MAX_FUTURE` of a database, and what a user must know when setting them.

use std::sync::Arc;

use meta::{Command, Database, DatabaseChange, View};
use model::size::bytes_in_words;
use model::sqlstate;
use session::Session;
use session::state::notice::Notice;
use values::error::{Error, Result};

use crate::output::Output;
use crate::sealing::constraints::check_hidden_rows;

/// Runs `ALTER DATABASE … SET MAX_SIZE`.
pub(super) async fn set_max_size(
    session: &Arc<Session>,
    database: &Database,
    bytes: Option<u64>,
) -> Result<Output> {
    let before = database.options.max_size_bytes;
    if bytes == before {
        return Ok(Output::Done("ALTER DATABASE"));
    }
    let catalog = session.catalog();
    if let Some(copy) = catalog.keeping_copies(database).first().filter(|_| bytes.is_some()) {
        return Err(keeping_copy_error(database)
            .hint(format!("drop schedule \"{}\", or use a TTL", copy.definition.name)));
    }
    let change = DatabaseChange::MaxSize(bytes);
    let commands = vec![Command::AlterDatabase { database: database.id, change }];
    check_hidden_rows(session, database.id, &commands).await?;
    session.submit_all(commands).await?;
    if let Some(bytes) = bytes.filter(|bytes| before.is_none_or(|before| *bytes < before))
        && !catalog.database_buckets(database.id).is_empty()
    {
        let message = format!(
            "once database \"{}\" nears {}, its oldest buckets are removed for good. Each goes whole, and one may have all rows so far: SHOW REPLICAS lists their times",
            database.name,
            bytes_in_words(bytes)
        );
        session.notice(Notice::warning(sqlstate::WARNING, message));
    }
    catalog.views(database.id).for_each(|view| warn_of_expiring_view(session, view));
    Ok(Output::Done("ALTER DATABASE"))
}

/// Runs `ALTER DATABASE … SET MAX_FUTURE`.
pub(super) async fn set_max_future(
    session: &Session,
    database: &Database,
    ns: Option<i64>,
) -> Result<Output> {
    if ns != database.options.max_future_ns {
        let change = DatabaseChange::MaxFuture(ns);
        session.submit_all(vec![Command::AlterDatabase { database: database.id, change }]).await?;
    }
    Ok(Output::Done("ALTER DATABASE"))
}

/// Warns of a materialized view whose windows will go with the rows that `MAX_SIZE` removes.
pub(crate) fn warn_of_expiring_view(session: &Session, view: &View) {
    let catalog = session.catalog();
    let options = catalog.database_by_id(view.database).map(|database| database.options);
    if options
        .is_some_and(|options| options.max_size_bytes.is_some() && options.downsample.is_off())
        && view.materialized.as_ref().is_some_and(|own| own.ttl.is_none())
    {
        let message = format!(
            "materialized view \"{}\" loses the rows that MAX_SIZE removes, unless it gets the option ttl",
            view.name
        );
        session.notice(Notice::warning(sqlstate::WARNING, message));
    }
}

/// Returns the refusal of `keep_expired` with `MAX_SIZE`. A copy keeps whole days, and a size may
/// remove the morning while the afternoon still gets rows.
pub(crate) fn keeping_copy_error(database: &Database) -> Error {
    let message = format!(
        "database \"{}\" cannot have both MAX_SIZE and an Iceberg copy with keep_expired",
        database.name
    );
    Error::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
}
