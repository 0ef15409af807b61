//! DDL of tables, indexes and sequences: `table_definitions::define` plans it, and this applies the plan.
//!
//! Invariant: a statement's rows, fences and catalog commands are in one transaction.

use std::sync::Arc;

use datafusion::sql::sqlparser::ast;
use execution::storage_error::storage_error;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use meta::Privileges;
use model::{DatabaseId, TableId};
use sql::ast::parts;
use sql::marks::Mark;
use sql::parser::fold;
use sql::statement::Statement;
use sql::statement::ordinary::{Ddl, NewIndex, ObjectKind, TableAction};
use sql::statement::routines::TriggerAction;
use table_definitions::define::{Plan, Scope, Step, UNRESERVED, plan};
use values::error::{Error, Result};

use crate::ddl::dependents::{Cascade, DropMode};
use crate::ddl::{kinds, tables};
use crate::output::Output;
use crate::sealing::followers::Followers;
use crate::sealing::swaps::Swap;
use crate::table_locks::{lock_exclusively, lock_steps};
use crate::views;
use catalog::deferred::catalog_conflict;
use catalog::uses::check_sources;
use model::sqlstate;
use runtime::access::postgres::Actor;
use runtime::access::{Need, Object};
use session::Session;
use session::planning;
use session::state::notice::Notice;
use session::view_changes::SourceChange;
use session::write::change;
use session::write::ordinary::{atomically, fire_for_truncate, redefine, table_named};

/// Returns whether a name means a relation, and no plain series table.
pub(super) fn is_defined(session: &Session, name: &[String]) -> bool {
    table_named(session, name).is_some()
}

/// Runs `work` in one transaction. `name` is one of the objects that it changes.
pub(crate) async fn in_transaction<'a, T: Send + 'a>(
    session: &'a Arc<Session>,
    name: &[String],
    work: impl Fn() -> BoxFuture<'a, Result<T>> + Send + Sync + 'a,
) -> Result<T> {
    // If it is missing, `work` says so, or skips it after IF EXISTS.
    let database = session.schema(&session.locate(name)?.0).map(|one| one.id);
    atomically(session, database.unwrap_or_default(), work).await
}

pub(super) async fn define_ordinary(session: &Arc<Session>, ddl: &Ddl) -> Result<Output> {
    let work = || -> BoxFuture<'_, _> {
        Box::pin(async move {
            if let Ddl::CreateIndex(index) = ddl
                && !takes_index(session, index)?
            {
                return Ok(());
            }
            apply_ddl(session, ddl).await?;
            Ok(())
        })
    };
    let old = session.relation_named(ddl.first_name());
    if let Ddl::AlterTable {
        action: TableAction::Trigger(TriggerAction::Drop { name, if_exists: true }),
        ..
    } = ddl
        && old.as_ref().is_none_or(|old| old.definition().is_none())
    {
        return Ok(super::skip(session, "trigger", name, "does not exist", ddl.tag()));
    }
    in_transaction(session, ddl.first_name(), work).await?;
    if let Ddl::CreateIndex(index) = ddl {
        Box::pin(session::timescale::indexes::build(session, index, old)).await?;
    }
    Ok(Output::Done(ddl.tag()))
}

/// Returns whether an index is to be created. One that would change nothing and has no place in the
/// catalog is left out, with a notice.
fn takes_index(session: &Session, index: &NewIndex) -> Result<bool> {
    let is_view = session.view_named(&index.table).is_some_and(|view| view.materialized.is_some());
    let series = session.relation_named(&index.table).filter(|one| one.is_plain_series());
    if let Some(table) = &series {
        session.check(Need::Define(Object::table(table.database, table.id)))?;
        for (key, _) in &index.keys {
            if let ast::Expr::Identifier(name) = key
                && table.column(&fold(name)).is_none()
            {
                return Err(Error::new(
                    sqlstate::UNDEFINED_COLUMN,
                    format!("column \"{}\" does not exist", fold(name)),
                ));
            }
        }
    }
    // PostgreSQL's views have a unique index for the sake of REFRESH CONCURRENTLY.
    if is_view && index.is_unique && !session.is_restoring() {
        let message = format!("\"{}\" is not a table", index.table.join("."));
        let hint = "it is always up to date; a view WITH (refresh = 'manual') takes unique indexes";
        return Err(Error::new(sqlstate::WRONG_OBJECT_TYPE, message).hint(hint));
    }
    if !is_view && (index.is_unique || series.is_none()) {
        return Ok(true);
    }
    let name = index.table.join(".");
    session.notice(Notice::plain(format!(
        "no index is created: \"{name}\" finds its rows by time and tags"
    )));
    Ok(false)
}

/// Runs a DROP TABLE that names an ordinary table or a hypertable.
pub(super) async fn drop_with_ordinary(
    session: &Arc<Session>,
    names: &[Vec<String>],
    (if_exists, cascade): (bool, bool),
) -> Result<Output> {
    let work = || -> BoxFuture<'_, _> {
        Box::pin(async move {
            let (names, others): (Vec<_>, Vec<_>) =
                names.iter().cloned().partition(|name| is_defined(session, name));
            let kind = ObjectKind::Table;
            apply_ddl(session, &Ddl::Drop { kind, names, if_exists, cascade }).await?;
            tables::drop_tables(session, &others, (if_exists, cascade)).await
        })
    };
    let first = names.iter().find(|name| is_defined(session, name));
    in_transaction(session, first.map_or(&[], Vec::as_slice), work).await
}

/// Runs a TRUNCATE of tables of either kind.
pub(crate) async fn truncate_tables(
    session: &Arc<Session>,
    truncate: &ast::Truncate,
) -> Result<()> {
    let (mut names, mut others) = (Vec::new(), truncate.clone());
    others.table_names.retain(|table| {
        let name = parts(&table.name).ok().filter(|name| is_defined(session, name));
        name.map(|name| names.push(name)).is_none()
    });
    let has_others = !others.table_names.is_empty();
    let locked: Vec<_> =
        others.table_names.iter().filter_map(|table| parts(&table.name).ok()).collect();
    let _locks = lock_exclusively(session, &locked, |session, table| {
        session.check(Need::Hold(Object::table(table.database, table.id), Privileges::TRUNCATE))
    })
    .await?;
    let others = &Statement::Truncate(Box::new(others));
    if names.is_empty() {
        return change::change(session, others, &[]).await.map(drop);
    }
    let restarts = truncate.identity == Some(ast::TruncateIdentityOption::Restart);
    let cascade = truncate.cascade == Some(ast::CascadeOption::Cascade);
    let tables: Vec<_> = names.iter().filter_map(|name| session.relation_named(name)).collect();
    let ddl = &Ddl::Truncate { names, restarts, cascade };
    let work = || -> BoxFuture<'_, _> {
        Box::pin(async move {
            if has_others {
                change::change(session, others, &[]).await?;
            }
            apply_ddl(session, ddl).await
        })
    };
    in_transaction(session, ddl.first_name(), work).await?;
    for table in &tables {
        session::timescale::freshness::tell_of_removal(session, table);
        crate::sealing::deletion::warn_of_sealed_windows(session, table);
    }
    Ok(())
}

/// Applies a statement in the open transaction.
pub(crate) fn apply_ddl<'a>(session: &'a Arc<Session>, ddl: &'a Ddl) -> BoxFuture<'a, Result<()>> {
    let need: fn(Object) -> Need = match ddl {
        Ddl::Truncate { .. } => |table| Need::Hold(table, Privileges::TRUNCATE),
        Ddl::AlterTable { action: TableAction::Trigger(TriggerAction::Create { .. }), .. } => {
            |table| Need::Hold(table, Privileges::TRIGGER)
        }
        _ => Need::Define,
    };
    Box::pin(super::partitions::alter::apply(session, ddl, need))
}

/// Applies a statement for which the user must have `need` on each object that it changes.
pub(crate) fn apply_ddl_needing<'a>(
    session: &'a Arc<Session>,
    ddl: &'a Ddl,
    need: fn(Object) -> Need,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let is_temporary =
            session.is_temporary(ddl.first_name()) && !(is_new(ddl) && ddl.first_name().len() == 1);
        if is_temporary {
            session.open_temporary();
        }
        if matches!(ddl, Ddl::Truncate { names, restarts: true, .. } if names.iter().any(|name| session.is_temporary(name) != is_temporary))
        {
            return Err(Error::unsupported(
                "RESTART IDENTITY of temporary tables and others at once",
            ));
        }
        let (catalog, mut planned) = first_plan(session, ddl, need).await?;
        let later_locks = Box::pin(lock_steps(session, ddl, &planned.steps)).await?;
        let mut first = UNRESERVED;
        if planned.ids_count > 0 {
            first = match is_temporary {
                true => session.temporary.reserve_ids(planned.ids_count)?,
                false => session.reserve_ids(planned.ids_count).await?,
            };
            planned = plan_ddl(session, &catalog, ddl, need, first)?;
        }
        run_probes(session, &planned).await?;
        if let Some(bound) = Box::pin(bound_ddl(session, ddl, &planned)).await? {
            planned = plan_ddl(session, &catalog, &bound, need, first)?;
        }
        if let Some(mode) = DropMode::of_statement(ddl) {
            Cascade::of(session, &planned.commands(), mode).await?.apply(session).await?;
            planned = plan_ddl(session, &session.catalog(), ddl, need, first)?;
        }
        let changed: Vec<_> = planned.steps.iter().flat_map(|it| &it.new).map(|it| it.id).collect();
        let triggered = truncated_with_triggers(ddl, &planned);
        fire_for_truncate(session, &triggered, true).await?;
        for mut step in planned.steps {
            Box::pin(super::indexed_series::choose(session, ddl, &mut step)).await?;
            apply_step_with_views(session, step, &planned.restarts).await?;
        }
        for (table, purpose) in later_locks {
            session.lock_found(&table, purpose).await?;
        }
        for id in changed {
            planning::uses::submit_record(session, meta::Dependent::Relation(id)).await?;
        }
        planned.notices.into_iter().for_each(|text| session.notice(Notice::plain(text)));
        fire_for_truncate(session, &triggered, false).await
    })
}

/// Plans a statement without ids, and returns the catalog that the plan is for.
async fn first_plan(
    session: &Arc<Session>,
    ddl: &Ddl,
    need: fn(Object) -> Need,
) -> Result<(Arc<meta::Catalog>, Plan)> {
    let attempt = || {
        let catalog = session.catalog();
        plan_ddl(session, &catalog, ddl, need, UNRESERVED).map(|planned| (catalog, planned))
    };
    let refusal = match attempt() {
        Ok(planned) => return Ok(planned),
        Err(refusal) => refusal,
    };
    if !Box::pin(kinds::give_way(session, ddl, &refusal)).await? {
        return Err(refusal);
    }
    attempt().map_err(|_| refusal)
}

/// Returns whether the session has `ALTER` on a table, which needs no `CREATE` on its schema.
fn holds_alter(session: &Session, table: TableId) -> bool {
    let (catalog, object) = (session.catalog(), meta::Securable::Relation(table));
    let actor = Actor::acting(&catalog, session.identity());
    actor.is_some_and(|actor| actor.held(object).contains(Privileges::ALTER))
}

/// Returns the definition that CREATE TABLE would store, after all its checks.
pub(super) async fn planned_definition(
    session: &Arc<Session>,
    ddl: &Ddl,
) -> Result<model::ordinary::OrdinaryTable> {
    let plan_with = |ddl, first| plan_ddl(session, &session.catalog(), ddl, Need::Define, first);
    let count = plan_with(ddl, UNRESERVED)?.ids_count;
    let first = session.reserve_ids(count).await?;
    let mut planned = plan_with(ddl, first)?;
    run_probes(session, &planned).await?;
    let bound = Box::pin(bound_ddl(session, ddl, &planned)).await?;
    if let Some(bound) = &bound {
        planned = plan_with(bound, first)?;
    }
    let table = planned.steps.iter().find_map(|step| step.new.as_ref()?.definition());
    table.cloned().ok_or_else(|| Error::internal("a table was planned"))
}

fn truncated_with_triggers(ddl: &Ddl, planned: &Plan) -> Vec<TableId> {
    let tables = planned
        .steps
        .iter()
        .filter(|_| matches!(ddl, Ddl::Truncate { .. }))
        .filter_map(|step| step.old.as_ref());
    tables
        .filter(|table| table.definition().is_some_and(|own| !own.triggers.is_empty()))
        .map(|table| table.id)
        .collect()
}

fn is_new(ddl: &Ddl) -> bool {
    matches!(ddl, Ddl::CreateTable(_) | Ddl::CreateHypertable(..) | Ddl::CreateSequence { .. })
}

fn plan_ddl(
    session: &Session,
    catalog: &meta::Catalog,
    ddl: &Ddl,
    need: fn(Object) -> Need,
    first_id: TableId,
) -> Result<Plan> {
    let resolve = |name: &[String]| -> Result<(DatabaseId, String)> {
        let own = ddl.first_name();
        // A new table may refer to itself by its bare name.
        let is_own = is_new(ddl)
            && (name == own
                || (own.ends_with(name)
                    && (session.is_temporary(own)
                        || own.first() == Some(&session.database_name()))));
        let (database, name) =
            if is_own { session.split_table(own)? } else { session.locate(name)? };
        Ok((session.schema(&database)?.id, name.to_owned()))
    };
    let resolve_function = |name: &[String]| {
        let mut found = session.routines_named(name).into_iter();
        let found = found.find(|(_, one)| one.arguments.is_empty());
        found.map_or_else(
            || resolve(name),
            |(database, one)| {
                session.check_execute(database.id, &one, true).map(|()| (database.id, one.name))
            },
        )
    };
    let check_states = |table| check_states(session, catalog, table);
    let allow = |database, table| match (ddl, need(Object { database, table })) {
        (_, Need::Define(Object { table: None, .. })) => session.check(Need::Create(database)),
        // The statement is creating it.
        _ if table.is_some_and(|id| catalog.table_by_id(id).is_none()) && is_new(ddl) => Ok(()),
        (Ddl::Truncate { .. }, need) => session.check(need).and_then(|()| check_states(table)),
        (Ddl::Drop { .. }, need) => session.check_drop(need, database),
        (
            Ddl::CreateIndex(_) | Ddl::AlterTable { action: TableAction::Rename(_), .. },
            need @ Need::Define(_),
        ) => {
            session.check(need)?;
            if !table.is_some_and(|id| holds_alter(session, id)) {
                session.check(Need::Create(database))?;
            }
            check_states(table)
        }
        (_, need) => session.check(need),
    };
    let allow_reference = |database, table, columns: &[String]| match catalog.table_by_id(table) {
        Some(_) => {
            let (who, wanted) = (session.identity(), Privileges::REFERENCES);
            session.check(Need::Columns(Object::table(database, table), wanted))?;
            runtime::access::row_security::check_columns(catalog, who, table, wanted, columns)
        }
        // A new table refers to itself.
        None => Ok(()),
    };
    let settings = session.settings.lock().for_keys();
    let default_chunk_ns = session.settings.lock().default_chunk_ns();
    let state = &session.state()?;
    plan(
        &Scope {
            catalog,
            state,
            unmarked: if session.restores_old_dump() { Mark::Old } else { Mark::Current },
            settings: &settings,
            default_chunk_ns,
            is_restoring: session.is_restoring() || session.restores_ddl(),
            refusal: storage_error,
            resolve: &resolve,
            resolve_function: &resolve_function,
            resolve_type: &|name| super::enums::usable_type(session, name),
            bind: &|default| planning::binding::bind_default(session, default),
            prefers_routine: &|name| planning::binding::prefers_routine(session, name),
            allow: &allow,
            allow_reference: &allow_reference,
        },
        ddl,
        first_id,
    )
}

/// Refuses the table with the states of a view to a user who may not read the view's tables.
/// Only its name ties it to the view, so a new name would open it.
fn check_states(session: &Session, catalog: &meta::Catalog, table: Option<TableId>) -> Result<()> {
    let table = table.and_then(|id| catalog.table_by_id(id));
    table.map_or(Ok(()), |table| check_sources(catalog, session.identity(), table))
}

/// Returns a statement whose meaning no longer depends on the session, if that is another one.
async fn bound_ddl(session: &Session, ddl: &Ddl, planned: &Plan) -> Result<Option<Ddl>> {
    let table = planned
        .steps
        .iter()
        .filter_map(|step| step.new.as_ref())
        .rfind(|table| Some(&table.name) == ddl.first_name().last());
    // The expressions of an old dump are stored as they come.
    let Some(table) = table.filter(|_| !session.restores_old_dump()) else {
        return Ok(None);
    };
    planning::binding::check_enums(session, ddl, table.database)?;
    if planned.probes.is_empty() {
        return Ok(None);
    }
    let _preview = session.preview(planned.commands()).map_err(as_conflict)?;
    let mut bound = ddl.clone();
    planning::fixed_times::fix_times_of_table(session, &mut bound, table).await?;
    Ok((bound != *ddl).then_some(bound))
}

async fn run_probes(session: &Arc<Session>, planned: &Plan) -> Result<()> {
    if planned.probes.is_empty() {
        return Ok(());
    }
    let _preview = session.preview(planned.commands()).map_err(as_conflict)?;
    for probe in &planned.probes {
        let columns = Box::pin(views::columns_of_statement(session, probe.query.clone())).await?;
        probe.accept(&columns)?;
        if probe.is_run {
            planning::query(session, &probe.query, &[]).await?.try_next().await?;
        }
    }
    Ok(())
}

/// Applies a step, and lets the views of its table follow.
pub(super) async fn apply_step_with_views(
    session: &Arc<Session>,
    step: Step,
    restarts: &[(TableId, i64)],
) -> Result<()> {
    let for_views = step
        .old
        .as_deref()
        .zip(step.new.as_ref())
        .map(|(old, new)| session.consequences(old.id, &SourceChange::between(old, new)))
        .transpose()?;
    let sealed = Followers::of_step(session, &step).await?;
    let swap = Swap::of_step(session, &step).await?;
    apply_step(session, step, restarts).await?;
    for_views.unwrap_or_default().submit(session, Vec::new()).await?;
    sealed.follow(session).await?;
    Box::pin(swap.follow(session)).await
}

pub(crate) async fn apply_step(
    session: &Arc<Session>,
    mut step: Step,
    restarts: &[(TableId, i64)],
) -> Result<()> {
    if !step.commands.iter().all(meta::Command::is_temporary) {
        session.start_holding()?;
    }
    if step.new.as_ref().or(step.old.as_deref()).is_some_and(model::TableSchema::is_series) {
        return Box::pin(super::series::apply(session, step)).await.map_err(as_conflict);
    }
    redefine(session, &mut step).await?;
    let Step { new, commands, .. } = step;
    session.submit_all(commands).await.map_err(as_conflict)?;
    let Some(new) = new else { return Ok(()) };
    for (_, first) in restarts.iter().filter(|(id, _)| *id == new.id) {
        let database = session.database();
        session.system.sequences(&new).set(database.cluster(), &new, *first, false).await?;
    }
    Ok(())
}

/// The catalog refuses a plan as "in use" if another session has changed a relation since the plan was made.
fn as_conflict(error: Error) -> Error {
    if error.sqlstate == sqlstate::OBJECT_IN_USE { catalog_conflict(error) } else { error }
}
