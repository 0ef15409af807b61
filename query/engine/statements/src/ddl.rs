//! Definitions: checks who asks, names what is meant, and lets the catalog decide.

pub(crate) mod api_tokens;
pub(crate) mod checked_rows;
pub(crate) mod comments;
mod continuous;
mod conversions;
pub(crate) mod databases;
pub(crate) mod dependents;
pub(crate) mod enums;
mod indexed_series;
pub(crate) mod kinds;
pub(crate) mod names;
pub(crate) mod ordinary;
pub(crate) mod partitions;
pub(crate) mod replacement;
pub(crate) mod restore;
pub mod retention;
pub(crate) mod series;
pub(crate) mod tables;
pub(crate) mod tenants;
mod type_changes;

use std::sync::Arc;

use futures::future::BoxFuture;
use meta::Command;
use model::UserId;
use sql::statement::definition::{DatabaseReadings, Definition};
use values::error::{Error, Result};

use crate::ddl::ordinary::define_ordinary;
use crate::ddl::ordinary::drop_with_ordinary;
use crate::ddl::ordinary::is_defined;
use crate::external;
use crate::output::Output;
use crate::schedules;
use crate::snapshots;
use crate::views;
use session::Session;
use session::state::notice::Notice;

/// Runs a definition.
pub fn define<'a>(
    session: &'a Arc<Session>,
    definition: &'a Definition,
) -> BoxFuture<'a, Result<Output>> {
    Box::pin(run_definition(session, definition))
}

/// Chooses whether a statement about a `DATABASE` means a schema or one of PostgreSQL's databases.
pub(crate) fn meaning<'a>(
    session: &Session,
    readings: &'a DatabaseReadings,
) -> Result<&'a Definition> {
    readings.meant(session.has_separate_databases())
}

#[allow(clippy::too_many_lines, reason = "one exhaustive match, with an arm for each definition")]
async fn run_definition(session: &Arc<Session>, definition: &Definition) -> Result<Output> {
    use Definition as Def;
    match definition {
        Def::CreateTenant { .. }
        | Def::AlterTenant { .. }
        | Def::DropTenant { .. }
        | Def::RecoverTenant { .. } => tenants::define_tenant(session, definition).await,
        Def::CreateToken(_) | Def::DropToken { .. } => {
            api_tokens::define(session, definition).await
        }
        Def::CreateExternal(new) => external::create_external(session, new).await,
        Def::CreateView { name, columns, replace, mark, owner, security, query } => {
            let _owner = restore::NotedOwner::begin(session, owner.as_deref())?;
            views::create_view(session, (name, columns), *replace, *security, query, *mark).await
        }
        Def::DropView { names, if_exists, cascade } => {
            views::drop_views(session, names, (*if_exists, *cascade)).await
        }
        Def::CreateRule(_)
        | Def::DropRule { .. }
        | Def::CreateAlert(_)
        | Def::DropAlert { .. }
        | Def::DropSchedule { .. } => Box::pin(schedules::define(session, definition)).await,
        Def::Source(source) => crate::sources::define(session, source).await,
        Def::ApplyRejects(apply) => crate::received::rejects::apply(session, apply).await,
        Def::Feed(feed) => Box::pin(snapshots::sent::define_feed(session, feed)).await,
        Def::Materialized(view) => Box::pin(snapshots::define(session, view)).await,
        Def::Postgres(own) => crate::postgres::define(session, own).await,
        Def::Database(both) => define(session, meaning(session, both)?).await,
        Def::CreateDatabase { .. }
        | Def::AlterDatabase { .. }
        | Def::DropDatabase { .. }
        | Def::RecoverDatabase { .. } => databases::define_database(session, definition).await,
        Def::CreateTable(create) => Box::pin(tables::create_table(session, create)).await,
        Def::Ordinary(ddl) => define_ordinary(session, ddl).await,
        Def::CreateTableLike { name, if_not_exists, like } => {
            Box::pin(tables::create_table_like(session, (name, *if_not_exists), like)).await
        }
        Def::AlterTable { name, if_exists, has_only, actions } => {
            if *has_only {
                session::timescale::only::check_alter(session, name, actions)?;
            }
            let actions: Vec<_> =
                actions.iter().map(|one| crate::extensions::in_action(session, one)).collect();
            Box::pin(tables::alter_table(session, name, *if_exists, &actions)).await
        }
        Def::RenameDatabase { name, to, tag } => {
            names::rename_database(session, name, to).await.map(|()| Output::Done(tag))
        }
        Def::SetSchema(statement) => names::set_schema(session, statement).await,
        Def::Enum { names, action } => enums::define(session, names, action).await,
        Def::Comment { on, text } => comments::comment(session, on, text.clone()).await,
        Def::DropTable { names, if_exists, cascade } => {
            match names.iter().any(|name| is_defined(session, name)) {
                true => drop_with_ordinary(session, names, (*if_exists, *cascade)).await,
                false => tables::drop_tables(session, names, (*if_exists, *cascade)).await,
            }
        }
    }
}

pub(crate) async fn submit(
    session: &Session,
    command: Command,
    tag: &'static str,
) -> Result<Output> {
    session.submit_all(vec![command]).await?;
    Ok(Output::Done(tag))
}

/// Does nothing, and says so.
pub(crate) fn skip(
    session: &Session,
    what: &str,
    name: &str,
    because: &str,
    tag: &'static str,
) -> Output {
    session.notice(Notice::plain(format!("{what} \"{name}\" {because}, skipping")));
    Output::Done(tag)
}

pub(crate) fn user_id(session: &Session, name: &str) -> Result<UserId> {
    let catalog = session.catalog();
    catalog.user(name).map(|user| user.id).ok_or_else(|| missing("user", name))
}

/// Checks a value of `cnosdb.dialect` for a user or a tenant. It is not stored.
pub(crate) fn check_removed_setting(session: &Session, value: Option<&str>) -> Result<()> {
    if value.is_none() || session.restores_old_dump() {
        return Ok(());
    }
    session.settings.lock().storable("cnosdb.dialect", value).map(drop)
}

fn missing(what: &str, name: &str) -> Error {
    let sqlstate = if what == "tenant" { "3D000" } else { "42704" };
    Error::new(sqlstate, format!("{what} \"{name}\" does not exist"))
}

fn not_dropped(what: &str, sqlstate: &'static str, name: &str) -> Error {
    Error::new(sqlstate, format!("no {what} \"{name}\" waits to be dropped"))
}
