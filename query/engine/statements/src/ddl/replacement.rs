//! Replaces a table by a new one with its rows, its name, its OID, its grants, its sequences, its comments and
//! the foreign keys that refer to it.
//!
//! A job copies the rows beside their writers where it can; otherwise the open transaction holds them.
//! Invariant: no row is lost. The swap is one commit, which fails if others have changed what was copied. A write to
//! the old table after it fails (`cluster::table_swap`).

mod children;
mod windows;

use std::sync::Arc;

use cluster::ChangeLog;
use execution::storage_error::storage_error;
use meta::{AlterTable, Command, ExpiringRows};
use model::ordinary::Relation;
use model::{TableId, TableSchema, TimeRange, sqlstate};
use session::Session;
use session::state::hidden_rows::{ReadingExpired, hidden_times};
use session::state::notice::Notice;
use session::state::transaction::checks::ReadingLeaders;
use session::timescale::drops::outliving_states;
use session::write::has_rows;
use session::write::ordinary::{check_deferred, copy_rows, redefine};
use session::write::rewrite::Rewrite;
use session::write::state_rows;
use sql::fragment::Fragment;
use table_definitions::define::{RowsChange, Step, UsingClauses};
use values::error::{Error, Result};

use super::checked_rows::checked_rows;
use super::comments;
use super::ordinary::apply_step;

/// The hint for a row that breaks a new definition, and that its user may not see.
pub(super) const EXPIRED_ROWS_COUNT: &str =
    "expired rows count until they are downsampled or sealed and removed: a longer TTL shows them";

/// Returns whether a table may have more than a copy of its rows would: window sets, or times past the TTL that are
/// downsampled or wait for it.
pub(crate) fn outlives_rows(session: &Session, table: &TableSchema) -> bool {
    let (catalog, now) = (session.catalog(), session.database().cluster().old_by_ns());
    let first_kept = catalog.database_by_id(table.database).and_then(|one| one.first_kept(now));
    let has_expired = |max: i64| {
        let expired = TimeRange { max, ..TimeRange::ALL };
        !catalog.buckets(table.database, expired).is_empty()
    };
    catalog.has_thin_buckets(table.database)
        || catalog
            .database_by_id(table.database)
            .is_some_and(|one| one.expired.has_state_rows(table.id))
        || catalog.views_with_sets(table.id).next().is_some()
        || (!catalog.retained(table.database).is_empty() && first_kept.is_some_and(has_expired))
}

/// Returns what other sessions see of a table, which the open transaction may have replaced.
pub(crate) fn committed_table(session: &Session, table: &TableSchema) -> Option<Arc<TableSchema>> {
    let (own, shared) = (session.catalog(), session.database().catalog());
    let mut ids = [table.id]
        .into_iter()
        .chain(own.tenant_by_id(session.identity().tenant)?.predecessors(table.id));
    ids.find_map(|id| shared.table_by_id(id).filter(|one| !one.is_copy()).cloned())
}

pub(crate) fn name_of(session: &Session, table: &TableSchema) -> Result<Fragment> {
    Ok(Fragment::dotted([database_name(session, table)?.as_str(), &table.name]))
}

pub(super) fn database_name(session: &Session, table: &TableSchema) -> Result<String> {
    let name = session.catalog().database_by_id(table.database).map(|one| one.name.clone());
    name.ok_or_else(|| Error::internal("a table has its database"))
}

/// Replaces a table in the open transaction. The caller checks privileges.
pub(super) async fn replace(session: &Arc<Session>, rewrite: Rewrite<'_>) -> Result<()> {
    let Rewrite { old, new, .. } = rewrite;
    children::refuse_partitions(&session.catalog(), old)?;
    let windows = Box::pin(windows::keep(session, rewrite)).await?;
    // COMMIT would not find the table that these checks are for.
    Box::pin(check_deferred(session)).await?;
    let _leaders = ReadingLeaders::begin(session);
    let (id, last) = Box::pin(copy_with_hidden_rows(session, rewrite)).await?;
    if !old.is_series() {
        let old = Some(Arc::new(old.clone()));
        redefine(session, &mut Step { old, rows: Some(RowsChange::Truncate), ..Step::default() })
            .await?;
    }
    let state_rows =
        Box::pin(state_rows::export(session, &Arc::new(old.clone()), TimeRange::ALL)).await?;
    let mut commands = with_owner(session, old, id);
    if !last.is_empty() {
        commands.insert(0, Command::ExpectTable { table: old.id, version: old.version });
    }
    commands.extend(windows);
    commands.extend(swap(old, &TableSchema { id, ..new.clone() }, last));
    session.submit_all(commands).await?;
    Box::pin(windows::copy_state_rows(session, rewrite, state_rows, id)).await?;
    Box::pin(children::follow(session, rewrite, id)).await?;
    Box::pin(crate::materialized::move_sets(session, old)).await
}

/// Replaces an empty hypertable by an ordinary table, in the open transaction. The caller has locked
/// it, and has made sure that it is empty.
pub(super) async fn replace_empty(
    session: &Arc<Session>,
    old: &TableSchema,
    new: &TableSchema,
) -> Result<()> {
    let relation = new.relation.clone().ok_or_else(|| Error::internal("a table was planned"))?;
    // COMMIT would not find the table that these checks are for.
    Box::pin(check_deferred(session)).await?;
    let id = session.reserve_ids(1).await?;
    let copy = TableSchema { id, version: 1, ..new.clone() };
    let mut commands = put_aside(old, &format!("__replaced_{id}"));
    let (database, name) = (new.database, new.name.clone());
    commands.push(Command::CreateRelation { id, database, name, relation });
    let rows = Some(RowsChange::Keep(Vec::new()));
    apply_step(session, Step { new: Some(copy.clone()), rows, commands, ..Step::default() }, &[])
        .await?;
    session
        .submit_all([with_owner(session, old, id), swap(old, &copy, Vec::new())].concat())
        .await?;
    Box::pin(children::follow(session, Rewrite { old, new, using: UsingClauses::NONE }, id)).await
}

/// Returns the commands that drop a table or a sequence, and make its copy the same object to clients.
/// The commands of `completion` give the copy the name and the definition of `new`.
pub(super) fn swap(old: &TableSchema, new: &TableSchema, completion: Vec<Command>) -> Vec<Command> {
    let mut commands = vec![
        Command::CopyGrants { from: old.id, to: new.id },
        Command::DropTable { table: old.id },
        Command::KeepObjectId { table: new.id, object_id: old.object_id() },
    ];
    commands.extend(completion);
    let subjects = new.commentable();
    let is_left = |(subject, _): &&(_, String)| subjects.iter().any(|(left, _)| left == subject);
    let comments = old.comments.iter().filter(is_left);
    commands.extend(comments::commands((new.database, &new.name), comments));
    commands
}

/// Returns why the rows that the TTL hides in a table may not expire ahead of their buckets.
async fn need_of_hidden_rows(session: &Session, table: &TableSchema) -> Result<Option<String>> {
    let (catalog, now_ns) = (session.database().catalog(), session.database().old_by_ns());
    let Some(database) = catalog.database_by_id(table.database) else { return Ok(None) };
    let own = session.catalog().database_by_id(table.database).cloned();
    if own.is_some_and(|own| own.recoverable_ttl(now_ns) > own.options.ttl) {
        return Ok(Some("the TTL can still be undone".to_owned()));
    }
    if let Some(copy) = crate::iceberg::keeping_copies(session, table)?.first() {
        return Ok(Some(format!("schedule \"{}\" keeps them", copy.schedule.definition.name)));
    }
    if catalog.log_epoch() == 0 {
        return Ok(None);
    }
    let before_ns = database.visible_from(table.id, now_ns);
    let rows = ExpiringRows { database: database.id, table: Some(table.id), before_ns };
    let log = ChangeLog::new(session.database().cluster());
    Box::pin(log.admit_expiry(&catalog, rows)).await.map_err(storage_error)
}

/// Copies the rows that the TTL hides too. If they alone break the new definition, and nothing needs them, they expire.
async fn copy_with_hidden_rows(
    session: &Arc<Session>,
    rewrite: Rewrite<'_>,
) -> Result<(TableId, Vec<Command>)> {
    let (catalog, savepoint, old) = (session.catalog(), session.savepoint(), rewrite.old);
    let now_ns = session.database().old_by_ns();
    let time = rewrite.new.hypertable().map(|table| table.time);
    let keeps_times = old.is_series()
        && old.time_name() == rewrite.new.time_name()
        && time.is_none_or(|time| !rewrite.using.converts(time));
    let has_hidden = hidden_times(&catalog, old, now_ns).is_some();
    if !keeps_times {
        // This refuses a visible row that would come to lie past the TTL.
        let copied = Box::pin(copy(session, rewrite)).await?;
        if !has_hidden {
            return Ok(copied);
        }
        session.start_again(&savepoint).await;
    }
    let reading = ReadingExpired::begin(session);
    let error = match Box::pin(copy(session, rewrite)).await {
        Ok(copied) => return Ok(copied),
        Err(error) => error,
    };
    drop(reading);
    let is_of_row = ["22", "23"].iter().any(|class| error.sqlstate.starts_with(class));
    if !is_of_row || !has_hidden {
        return Err(error);
    }
    if !outliving_states(&catalog, old).is_empty() || session.needs_hidden_rows(old) {
        return Err(error.hint(EXPIRED_ROWS_COUNT));
    }
    session.start_again(&savepoint).await;
    if let Some(reason) = need_of_hidden_rows(session, old).await? {
        return Err(error.hint(format!(
            "rows past the TTL count too, because {reason}: a longer TTL shows them"
        )));
    }
    let copied = Box::pin(copy(session, rewrite)).await?;
    let message = format!(
        "the rows of \"{}\" that are past the TTL are removed, because they do not fit: {}",
        old.name, error.message
    );
    session.notice(Notice::warning(sqlstate::WARNING, message));
    Ok(copied)
}

/// Returns the id of the copy, and the commands that complete it once the old table is dropped.
async fn copy(session: &Arc<Session>, rewrite: Rewrite<'_>) -> Result<(TableId, Vec<Command>)> {
    let old = rewrite.old;
    // An empty table is not worth the commits of a copy beside writers.
    let is_empty = old.definition().is_none()
        && !has_rows(session, &[database_name(session, old)?, old.name.clone()]).await?;
    if !is_empty && let Some(copied) = Box::pin(rewrite.copy(session)).await? {
        return Ok(copied);
    }
    Ok((copy_at_once(session, rewrite).await?, Vec::new()))
}

/// Puts a table aside, and copies its rows to a new one, all in the open transaction. Returns the new one's id.
async fn copy_at_once(session: &Arc<Session>, rewrite: Rewrite<'_>) -> Result<TableId> {
    let Rewrite { old, new, .. } = rewrite;
    session.release_change_locks();
    crate::table_locks::lock_whole(session, old).await?;
    let id = session.reserve_ids(1).await?;
    let aside = TableSchema { name: format!("__replaced_{id}"), ..old.clone() };
    let mut commands = put_aside(old, &aside.name);
    commands.push(rewrite.create(id, new.name.clone()));
    session.submit_all(commands).await?;
    let copy = session
        .catalog()
        .table_by_id(id)
        .cloned()
        .ok_or_else(|| Error::internal("it was created"))?;
    if old.is_series() {
        let query = rewrite.selection(&name_of(session, &aside)?)?;
        let rows = rewrite.read(session, || Box::pin(checked_rows(session, old, &query))).await?;
        let count = rewrite.store(session, &copy, rows).await?;
        rewrite.check_keys(session, &copy, &[TimeRange::ALL], count).await?;
    } else {
        copy_rows(session, old, &copy, None).await?;
    }
    if copy.relation != new.relation || copy.rules != new.rules {
        session.submit_all(rewrite.complete(id)).await?;
    }
    Ok(id)
}

/// Returns the commands that free the name of a table, and those of its indexes.
fn put_aside(table: &TableSchema, name: &str) -> Vec<Command> {
    let alter = |change| Command::AlterTable { table: table.id, change };
    let mut commands = vec![Command::ExpectTable { table: table.id, version: table.version }];
    if let Some(mut relation) = table.relation.clone()
        && let Some(definition) = relation.definition_mut()
    {
        definition.indexes.clear();
        commands.push(alter(AlterTable::Define(relation)));
    }
    commands.push(alter(AlterTable::Rename(name.to_owned())));
    commands
}

/// Returns the commands that hand the sequences of a table to another.
fn with_owner(session: &Session, old: &TableSchema, new: TableId) -> Vec<Command> {
    let handed = |one: &Arc<TableSchema>| {
        let mut sequence = one.sequence()?.clone();
        sequence.owner.as_mut().filter(|(owner, _)| *owner == old.id)?.0 = new;
        let change = AlterTable::Define(Box::new(Relation::Sequence(sequence)));
        Some(Command::AlterTable { table: one.id, change })
    };
    session.catalog().relations(old.database).filter_map(handed).collect()
}
