//! Materialized views: a view that is always exact, and a window set on its table that makes it fast.
//!
//! Nothing is ever refreshed. The statements that would are accepted, so that scripts for other systems run.

use std::sync::Arc;

use datafusion::sql::sqlparser::ast;
use execution::window_states::window_set_of;
use meta::{Command, Formats, Materialized, States, View};
use model::time::{Span, exact_span};
use model::{DatabaseId, TableSchema};
use runtime::access::{Need, Object};
use session::Session;
use session::planning;
use session::state::notice::Notice;
use sql::ast::of_query;
use sql::statement::definition::{MaterializedView, ViewOptions};
use values::error::{Error, Result};

use crate::ddl::dependents::{DropMode, drop_objects};
use crate::ddl::restore::NotedOwner;
use crate::ddl::skip;
use crate::output::Output;
use crate::views::{submit_view, view_commands};

const KIND: &str = "materialized view";
/// What a query must be like for window states to answer it.
const FITTING: &str = "group one series table of the same database by a window of time and by tags (the other columns of its PRIMARY KEY), filter by tags and time, \
    and take count, sum, avg, min, max, first, last, approx_percentile_cont or approx_distinct of fields";

/// Runs a statement about materialized views.
pub(super) async fn define(session: &Arc<Session>, statement: &MaterializedView) -> Result<Output> {
    let tag = statement.tag();
    match statement {
        MaterializedView::Create {
            name,
            columns,
            if_not_exists,
            options,
            dialect,
            owner,
            query,
            ..
        } => {
            let _owner = NotedOwner::begin(session, owner.as_deref())?;
            let _imposed = dialect.map(|dialect| session.impose(dialect));
            let (database, own) = place(session, name)?;
            let catalog = session.catalog();
            if *if_not_exists
                && (catalog.view(database, own).is_some()
                    || catalog.relation(database, own).is_some())
            {
                return Ok(skip(session, "relation", own, "already exists", tag));
            }
            let mut commands = view_commands(session, (name, columns), false, query).await?;
            commands.push(materialize(session, (database, own), options, query).await?);
            submit_view(session, commands).await?;
            if let Some(view) = session.catalog().view(database, own) {
                session::timescale::aggregates::warn_of_stopped_retention(session, view);
            }
        }
        MaterializedView::Alter { name, if_exists, options } => {
            let Some(view) = find(session, name, *if_exists, tag)? else {
                return Ok(Output::Done(tag));
            };
            alter(session, &view, options).await?;
        }
        MaterializedView::Drop { names, if_exists, cascade } => {
            let found =
                names.iter().filter_map(|name| find(session, name, *if_exists, tag).transpose());
            let found = found.collect::<Result<Vec<_>>>()?;
            let drops = found.iter().map(|view| Command::DropView { view: view.id });
            let mut warnings = Vec::new();
            for view in &found {
                warnings.extend(loss_of_windows(session, view, None, &found).await);
            }
            drop_objects(session, drops.collect(), DropMode::of(*cascade)).await?;
            warnings.into_iter().for_each(|warning| session.notice(warning));
        }
        MaterializedView::Refresh { name, .. } => {
            refresh(session, name)?;
            if let Some(view) = session.view_named(name) {
                Box::pin(crate::view_stores::catch_up(session, &view)).await?;
            }
        }
    }
    Ok(Output::Done(tag))
}

/// Checks that a materialized view exists, and says that it needs no refresh.
pub(super) fn refresh(session: &Session, name: &[String]) -> Result<()> {
    find(session, name, false, "")?.iter().for_each(|view| note_up_to_date(session, &view.name));
    Ok(())
}

/// Refuses window states while some node could not read them.
pub(super) async fn check_nodes(session: &Session, what: &str) -> Result<()> {
    if session.database().cluster().has_transactions().await {
        return Ok(());
    }
    session.check_all_read(|reads| reads.catalog >= Formats::WINDOW_STATES).await?;
    let message = format!("{what} needs all nodes upgraded, and a catalog that takes changes");
    Err(Error::new("55000", message).hint("look at SHOW NODES, and try again"))
}

async fn materialize(
    session: &Session,
    (database, name): (DatabaseId, &str),
    options: &ViewOptions,
    query: &ast::Query,
) -> Result<Command> {
    check_nodes(session, "CREATE MATERIALIZED VIEW").await?;
    let plan =
        planning::physical_plan(session, &of_query(Box::new(query.clone())), Vec::new()).await?;
    let catalog = session.catalog();
    let is_here =
        |table| catalog.table_by_id(table).is_some_and(|table| table.database == database);
    let set = window_set_of(&plan).filter(|(table, _)| is_here(*table));
    let materialized = Materialized { set, ttl: options.ttl.flatten() };
    check_ttl(session, (database, name), &materialized)?;
    if materialized.set.is_none() {
        let message = format!(
            "{KIND} \"{name}\" stores nothing, and runs its query each time: to store states, {FITTING}"
        );
        session.notice(Notice::plain(message));
    } else if options.names_refresh {
        note_up_to_date(session, name);
    }
    Ok(Command::Materialize { database, name: name.to_owned(), materialized })
}

async fn alter(session: &Session, view: &View, options: &ViewOptions) -> Result<()> {
    if options.names_refresh {
        note_up_to_date(session, &view.name);
    }
    let Some(ttl) = options.ttl else { return Ok(()) };
    let materialized = Materialized { set: view.window_set().cloned(), ttl };
    match loss_of_windows(session, view, ttl, &[]).await {
        Some(warning) => session.notice(warning),
        None => check_ttl(session, (view.database, &view.name), &materialized)?,
    }
    let command =
        Command::Materialize { database: view.database, name: view.name.clone(), materialized };
    session.submit_all(vec![command]).await
}

/// Refuses a `ttl` that nothing could be kept for, and tells of one that makes no difference.
fn check_ttl(
    session: &Session,
    (database, name): (DatabaseId, &str),
    view: &Materialized,
) -> Result<()> {
    let Some(ttl) = view.ttl else { return Ok(()) };
    if view.set.is_none() {
        let message = format!("{KIND} \"{name}\" cannot have a ttl: its query needs the rows");
        return Err(Error::new("0A000", message).hint(FITTING));
    }
    if ttl <= ttl_of_rows(session, database) {
        let message = format!(
            "the ttl of {KIND} \"{name}\" has no effect until the TTL of its database is shorter"
        );
        session.notice(Notice::plain(message));
    }
    Ok(())
}

fn ttl_of_rows(session: &Session, database: DatabaseId) -> Span {
    session.catalog().database_by_id(database).map_or(Span::Infinite, |found| found.options.ttl)
}

/// Returns the warning for a view that keeps less with another `ttl`, or is among the views that are `gone`.
///
/// What other views and DOWNSAMPLE keep too is not lost. Neither is what a view with further fields can use, once all
/// nodes know that.
async fn loss_of_windows(
    session: &Session,
    view: &View,
    ttl: Option<Span>,
    gone: &[Arc<View>],
) -> Option<Notice> {
    let (catalog, of_rows) = (session.catalog(), ttl_of_rows(session, view.database));
    let (old, (table, set)) = (view.materialized.as_ref()?.ttl?, view.window_set()?);
    let mut left = ttl.map_or(of_rows, |ttl| ttl.max(of_rows));
    if old <= left {
        return None;
    }
    let own = States::Set(*table, set.clone());
    let tiers = catalog.database_by_id(view.database)?.options.downsample.tiers();
    let tiers = tiers.filter(|tier| States::Step(tier.step_ns).cover(&own));
    left = tiers.map(|tier| tier.keep).fold(left, Span::max);
    let others = catalog.views_with_sets(*table);
    let others: Vec<_> = others
        .filter(|other| other.id != view.id && gone.iter().all(|one| one.id != other.id))
        .collect();
    for other in others {
        let Some(Materialized { set: Some((_, other)), ttl: Some(keep) }) = &other.materialized
        else {
            continue;
        };
        let other = States::Set(*table, other.clone());
        // The other view keeps these windows if it can use them. They remain useful only if it has all that they have.
        let can_use = own.cover(&other)
            || (own.part_of(&other).is_some()
                && session.database().cluster().enable_formats(Formats::PARTIAL_SETS).await);
        if other.cover(&own) && (can_use || !catalog.has_thin_buckets(view.database)) {
            left = left.max(*keep);
        }
    }
    let undo = match gone.is_empty() {
        true => format!("SET (ttl = '{}')", exact_span(old)),
        false => "a view with the same query and ttl".to_owned(),
    };
    (old > left).then(|| {
        Notice::warning("01000", format!(
            "windows of {KIND} \"{}\" that are older than {} will be removed for good, within a minute or two: until then, {undo} keeps them",
            view.name,
            exact_span(left)
        ))
    })
}

/// Returns the warning for dropping a column that materialized views read, or whose history is downsampled.
pub(crate) fn loss_of_column(
    session: &Session,
    table: &TableSchema,
    column: &str,
) -> Option<Notice> {
    let (catalog, id) = (session.catalog(), table.column(column)?.id);
    let reads = |view: &&Arc<View>| {
        view.window_set().is_some_and(|(_, set)| {
            set.tags.contains(&id) || set.fields.iter().any(|field| field.0 == id)
        })
    };
    let views = catalog.views_with_sets(table.id).filter(reads);
    let views: Vec<String> = views.map(|view| format!("\"{}\"", view.name)).collect();
    let is_downsampled =
        catalog.database_by_id(table.database).is_some_and(|one| !one.options.downsample.is_off());
    let what = match views.as_slice() {
        [] if !is_downsampled => return None,
        [] => "its downsampled history goes with it".to_owned(),
        _ => format!(
            "its history in {KIND} {} goes with it. Such a view fails until it is replaced: create the new one before you drop the old one, so that the other columns keep their history",
            views.join(", ")
        ),
    };
    let undo = if session.is_in_block() {
        "ROLLBACK undoes this"
    } else {
        "Only RESTORE DATABASE from a backup brings the values back"
    };
    let message =
        format!("column \"{column}\" of table \"{}\" is dropped, and {what}. {undo}", table.name);
    Some(Notice::warning("01000", message))
}

fn note_up_to_date(session: &Session, name: &str) {
    session.notice(Notice::plain(format!(
        "{KIND} \"{name}\" is always up to date: it needs no refresh"
    )));
}

/// Returns the database and the own name of a view, if the user may define there.
fn place<'a>(session: &Session, name: &'a [String]) -> Result<(DatabaseId, &'a str)> {
    let (database, own) = session.split_table(name)?;
    let database = session.user_database(&database)?.id;
    session.check(Need::Define(Object::database(database)))?;
    Ok((database, own))
}

/// Returns a materialized view that the user may change; `None` if it is missing and may be.
fn find(
    session: &Session,
    name: &[String],
    if_exists: bool,
    tag: &'static str,
) -> Result<Option<Arc<View>>> {
    let (catalog, whole) = (session.catalog(), name.join("."));
    let (schema, own) = session.locate(name)?;
    if !if_exists || session.schema(&schema).is_ok() {
        let database = session.schema(&schema)?.id;
        session.check(Need::Define(Object::database(database)))?;
        let view = catalog.view(database, own);
        if let Some(view) = view.filter(|view| view.materialized.is_some()) {
            return Ok(Some(Arc::clone(view)));
        }
        if view.is_some() || catalog.relation(database, own).is_some() {
            return Err(Error::new("42809", format!("\"{own}\" is not a {KIND}")));
        }
    }
    if !if_exists {
        return Err(Error::new("42P01", format!("{KIND} \"{whole}\" does not exist")));
    }
    drop(skip(session, KIND, &whole, "does not exist", tag));
    Ok(None)
}
