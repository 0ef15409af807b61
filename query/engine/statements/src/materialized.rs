//! Continuous materialized views: their queries, their options and their window sets.
//!
//! They are always exact, so a refresh only waits for their store. Invariant: a change of a view
//! keeps the windows that have outlived their rows, or warns, or fails.

use std::sync::Arc;

use datafusion::sql::sqlparser::ast;
use execution::window_states::window_set_of;
use futures::future::BoxFuture;
use meta::{Command, LateRows, Materialized, States, View, ViewChange};
use model::time::{Span, exact_span};
use model::windows::WindowSet;
use model::{DatabaseId, TableId, TableSchema, sqlstate};
use runtime::access::{Need, Object};
use session::Session;
use session::planning;
use session::planning::upgrade::current_query;
use session::state::notice::Notice;
use session::state::transaction::compound::tables_read;
use session::timescale::buckets;
use session::timescale::drops::{downsampled_states, serves};
use session::write::aggregates::{Aggregate, in_zone_of, warn_of_stopped_retention};
use session::write::ordinary::atomically;
use sql::ast::of_query;
use sql::statement::definition::{MaterializedView, ViewOptions};
use values::error::{Error, Result};
use values::time_zone::Zone;

use crate::ddl::dependents::{DropMode, drop_objects};
use crate::ddl::restore::NotedOwner;
use crate::ddl::skip;
use crate::moving_in::attach_history;
use crate::output::Output;
use crate::sealing::constraints::check_hidden_rows;
use crate::sealing::followers::Followers;
use crate::sealing::swaps::{left_tables, move_view};
use crate::timescale::aggregates;
use crate::upgrade::query_of_statement;
use crate::views::{submit_view, view_commands};

const KIND: &str = "materialized view";

/// A window set with its table.
type TableSet = Option<(TableId, WindowSet)>;

/// Runs a statement about materialized views.
pub(super) async fn define(session: &Arc<Session>, statement: &MaterializedView) -> Result<Output> {
    let tag = statement.tag();
    match statement {
        MaterializedView::Create {
            name,
            columns,
            if_not_exists,
            or_replace,
            options,
            mark,
            owner,
            query,
            ..
        } => {
            let _owner = NotedOwner::begin(session, owner.as_deref())?;
            let (database, own) = place(session, name)?;
            let catalog = session.catalog();
            if *if_not_exists
                && (catalog.view(database, own).is_some()
                    || catalog.relation(database, own).is_some())
            {
                return Ok(skip(session, "relation", own, "already exists", tag));
            }
            let query = &*query_of_statement(session, (name, columns), query, *mark).await?;
            let commands = view_commands(session, (name, columns), false, query).await?;
            let old = catalog
                .view(database, own)
                .filter(|view| *or_replace && view.materialized.is_some());
            Box::pin(check_query(session, query, options)).await?;
            let set = set_of(session, database, query).await?;
            if let Some(old) = old {
                Box::pin(replace(session, old, commands, set, options)).await?;
            } else {
                Box::pin(create(session, (database, own), commands, set, options, query)).await?;
            }
            let policies = options.policies.as_deref();
            Box::pin(crate::postgres::restore_policies(session, name, policies)).await?;
            if let Some(view) = session.catalog().view(database, own) {
                Box::pin(tell_of_new_view(session, view, options)).await;
            }
        }
        MaterializedView::Alter { name, if_exists, options } => {
            let Some(view) = find(session, name, *if_exists, tag)? else {
                return Ok(Output::Done(tag));
            };
            Box::pin(alter(session, &view, options)).await?;
        }
        MaterializedView::Drop { names, if_exists, cascade } => {
            let found =
                names.iter().filter_map(|name| find(session, name, *if_exists, tag).transpose());
            let found = found.collect::<Result<Vec<_>>>()?;
            let drops = found.iter().map(|view| Command::DropView { view: view.id });
            let warnings: Vec<_> = found
                .iter()
                .filter_map(|view| loss_of_windows(session, view, None, &found))
                .collect();
            drop_objects(session, drops.collect(), DropMode::of(*cascade)).await?;
            warnings.into_iter().for_each(|warning| session.notice(warning));
        }
        MaterializedView::AttachHistory { name } => attach_history(session, name).await?,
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

/// Refuses a view of another role's series, whose expiry would wait for it, and the queries and options
/// that TimescaleDB refuses.
async fn check_query(session: &Session, query: &ast::Query, options: &ViewOptions) -> Result<()> {
    aggregates::check_new(options)?;
    let mut series = tables_read(session, query)?.into_iter().filter(|one| one.is_series());
    series.try_for_each(|one| session.check(Need::Define(Object::table(one.database, one.id))))?;
    // Earlier releases accepted the queries below, and their dumps must still be restored.
    if session.restores_old_dump() {
        return Ok(());
    }
    if !query.locks.is_empty() {
        return Err(Error::unsupported("FOR UPDATE or FOR SHARE in a continuous aggregate")
            .hint("leave the clause out"));
    }
    buckets::check(session, &of_query(Box::new(query.clone()))).await
}

/// Returns the window set that answers a query, if its table is in a database.
async fn set_of(session: &Session, database: DatabaseId, query: &ast::Query) -> Result<TableSet> {
    // Such a query has no plan yet, and a dump refreshes its snapshots last.
    let tables = tables_read(session, query).unwrap_or_default();
    if tables.iter().any(|one| session.catalog().is_unpopulated(one.id)) {
        return Ok(None);
    }
    let query = of_query(Box::new(query.clone()));
    let plan = planning::physical_plan(session, &query, Vec::new()).await?;
    let catalog = session.catalog();
    let is_here =
        |table| catalog.table_by_id(table).is_some_and(|table| table.database == database);
    Ok(window_set_of(&plan).filter(|(table, _)| is_here(*table)))
}

/// Gives the views of a table that the open transaction has rewritten their sets on its successor.
pub(crate) async fn move_sets(session: &Arc<Session>, old: &TableSchema) -> Result<()> {
    let catalog = session.catalog();
    for view in Vec::from_iter(catalog.views_with_sets(old.id)) {
        move_set(session, view).await?;
    }
    Ok(())
}

/// Returns the window set that would answer a view now.
pub(crate) async fn present_set(session: &Session, view: &View) -> Result<TableSet> {
    let _zone = in_zone_of(session, view);
    set_of(session, view.database, &*current_query(session, &session.catalog(), view).await?).await
}

/// Gives a view its set on the table that it reads now.
pub(crate) async fn move_set(session: &Arc<Session>, view: &View) -> Result<()> {
    let _zone = in_zone_of(session, view);
    let set = present_set(session, view).await?;
    let materialized = Materialized { set, ..view.materialized.clone().unwrap_or_default() };
    check_age_stays(session, view, &materialized)?;
    submit(session, (view.database, &view.name), Vec::new(), materialized).await
}

fn with_options(mut view: Materialized, options: &ViewOptions) -> Result<Materialized> {
    let invalid = |option: &str, value: &str| {
        Error::new(
            sqlstate::INVALID_PARAMETER_VALUE,
            format!("invalid value for option \"{option}\": \"{value}\""),
        )
    };
    if let Some(name) = &options.late_rows {
        let named = |name| {
            LateRows::named(name)
                .ok_or_else(|| invalid("late_rows", name).hint("use 'skip', 'merge' or 'refuse'"))
        };
        view.late_rows = name.as_deref().map(named).transpose()?;
    }
    view.keeps_pruned = options.keep_pruned.unwrap_or(view.keeps_pruned);
    if let Some(name) = &options.zone {
        let zone = Zone::named(name)
            .ok_or_else(|| invalid("timezone", name).hint("use a name such as 'Europe/Berlin'"))?;
        view.zone = Some(zone.name().to_owned());
    }
    Ok(Materialized { ttl: options.ttl.unwrap_or(view.ttl), ..view })
}

/// Returns the options of a new view. It has the session's zone unless it names another.
fn first_options(session: &Session, set: TableSet, options: &ViewOptions) -> Result<Materialized> {
    let zone = Some(session.zone().name().to_owned());
    with_options(Materialized { set, zone, ..Default::default() }, options)
}

/// Submits the commands of a new view.
async fn create(
    session: &Arc<Session>,
    (database, name): (DatabaseId, &str),
    commands: Vec<Command>,
    set: TableSet,
    options: &ViewOptions,
    query: &ast::Query,
) -> Result<()> {
    // A dumped view may store nothing.
    let must_store = set.is_none()
        && !(session.is_restoring() || session.restores_ddl())
        && aggregates::must_store(session, options, query).await?;
    let (commands, materialized) = (&commands, &first_options(session, set, options)?);
    let work = || -> BoxFuture<'_, _> {
        Box::pin(async move {
            submit(session, (database, name), commands.clone(), materialized.clone()).await?;
            match session.catalog().view(database, name).filter(|_| must_store) {
                Some(view) => aggregates::check_stored(session, view).await,
                None => Ok(()),
            }
        })
    };
    if must_store { atomically(session, database, work).await } else { work().await }
}

/// Submits some commands with the options of their view. Refuses a `ttl` that the view cannot keep.
async fn submit(
    session: &Arc<Session>,
    (database, name): (DatabaseId, &str),
    mut commands: Vec<Command>,
    materialized: Materialized,
) -> Result<()> {
    let sealed_ttl = materialized.ttl.filter(|_| materialized.set.is_none());
    commands.push(Command::Materialize { database, name: name.to_owned(), materialized });
    check_hidden_rows(session, database, &commands).await?;
    let Some(ttl) = sealed_ttl else { return submit_view(session, commands).await };
    let commands = &commands;
    let work = || -> BoxFuture<'_, _> {
        Box::pin(async move {
            submit_view(session, commands.clone()).await?;
            let view = session
                .catalog()
                .view(database, name)
                .cloned()
                .ok_or_else(|| Error::internal("the view exists"))?;
            let own = Aggregate::sealing(session, &view, None).await?;
            let (reason, hint) = if own.sealed.rows().lower.is_some() {
                (
                    "it reads another materialized view",
                    "give the lowest view the ttl, and each level a retention policy",
                )
            } else if own.table()?.database != database {
                ("its table is in another database", "create it beside its table")
            } else if own.sealed.window().is_none() && ttl != Span::Infinite {
                ("it has no windows of time", "use ttl = 'INF'")
            } else {
                return Ok(());
            };
            let message = format!("{KIND} \"{name}\" cannot have this ttl: {reason}");
            Err(Error::new(sqlstate::FEATURE_NOT_SUPPORTED, message).hint(hint))
        })
    };
    atomically(session, database, work).await
}

async fn tell_of_new_view(session: &Session, view: &Arc<View>, options: &ViewOptions) {
    tell_of_ttl(session, view, options.ttl.flatten());
    crate::ddl::databases::size::warn_of_expiring_view(session, view);
    if view.window_set().is_none()
        && let Ok(Some(reason)) = session.why_unstored(view).await
    {
        let name = &view.name;
        session.notice(Notice::plain(format!(
            "{KIND} \"{name}\" stores nothing, and runs its query each time: {reason}"
        )));
    } else if options.names_refresh {
        note_up_to_date(session, &view.name);
    }
    tell_of_ignored_options(session, view, options);
    warn_of_stopped_retention(session, view).await;
}

/// Tells a program that was written for TimescaleDB where a continuous aggregate answers differently.
fn tell_of_ignored_options(session: &Session, view: &View, options: &ViewOptions) {
    if options.is_continuous {
        session.notice(Notice::plain(format!(
            "materialized_only, compress and chunk_interval change nothing for \"{}\": each write and DELETE reaches it at once, and it has no chunks until rows expire",
            view.name
        )));
    }
}

/// Gives a view the query that some commands would create it with. Options that are not named stay.
async fn replace(
    session: &Arc<Session>,
    old: &View,
    mut commands: Vec<Command>,
    set: TableSet,
    options: &ViewOptions,
) -> Result<()> {
    let Some(Command::CreateView { columns, definition, .. }) = commands.first().cloned() else {
        return Err(Error::internal("a view is created first"));
    };
    if !old
        .columns
        .iter()
        .map(|(name, _)| name)
        .eq(columns.iter().map(|(name, _)| name).take(old.columns.len()))
    {
        let message = format!("cannot drop, rename or move the columns of {KIND} \"{}\"", old.name);
        return Err(Error::new(sqlstate::INVALID_TABLE_DEFINITION, message)
            .hint("add new columns at the end"));
    }
    let left = &left_tables(session, old, &commands);
    commands[0] = old.altered(ViewChange::Replace { definition, columns });
    let (commands, materialized) =
        (&commands, &Materialized { set, ..changed_options(session, old, options)? });
    check_age_stays(session, old, materialized)?;
    check_downsampled_stay(session, old, materialized)?;
    let warning = loss_of_windows(session, old, materialized.ttl, &[]);
    let work = || -> BoxFuture<'_, _> {
        Box::pin(async move {
            let (definition, is_sealed) =
                (old.definition.clone(), session.catalog().sealed_of(old).is_some());
            session
                .submit_all(vec![old.altered(ViewChange::Expect { definition, is_sealed })])
                .await?;
            Box::pin(move_view(session, old, left)).await?;
            let followers = Followers::of(session, old.id).await?;
            submit(session, (old.database, &old.name), commands.clone(), materialized.clone())
                .await?;
            planning::uses::submit_record(session, meta::Dependent::Relation(old.id)).await?;
            followers.follow(session).await
        })
    };
    atomically(session, old.database, work).await?;
    warning.into_iter().for_each(|warning| session.notice(warning));
    Ok(())
}

/// Refuses to take its window set from a view that outlives the TTL only by DOWNSAMPLE.
fn check_age_stays(session: &Session, old: &View, new: &Materialized) -> Result<()> {
    let tiers = session
        .catalog()
        .retained(old.database)
        .into_iter()
        .filter(|one| matches!(one.states, States::Step(_)));
    let after = View { materialized: Some(new.clone()), ..old.clone() };
    let lost = tiers
        .filter(|one| serves(&one.states, old) && !serves(&one.states, &after))
        .map(|one| one.keep)
        .max();
    let Some(age) =
        lost.filter(|age| Some(*age) > new.ttl && outlives_rows(session, old.database, *age))
    else {
        return Ok(());
    };
    let message = format!("DOWNSAMPLE would no longer keep the windows of {KIND} \"{}\"", old.name);
    Err(Error::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
        .hint(format!("give it the option ttl = '{}'", exact_span(age))))
}

/// Refuses a query that could not read the windows that a view has in downsampled buckets.
fn check_downsampled_stay(session: &Session, old: &View, new: &Materialized) -> Result<()> {
    let (catalog, wanted) =
        (session.catalog(), new.set.clone().map(|(table, set)| States::Set(table, set)));
    let is_read = |states: &States| {
        wanted
            .as_ref()
            .is_some_and(|wanted| states.cover(wanted) || states.part_of(wanted).is_some())
    };
    let is_lost = |states: &States| serves(states, old) && !is_read(states);
    if catalog.sealed_of(old).is_some()
        || !downsampled_states(&catalog, old.database).iter().any(is_lost)
    {
        return Ok(());
    }
    let message =
        format!("the new query of {KIND} \"{}\" cannot read its downsampled windows", old.name);
    Err(Error::new(sqlstate::FEATURE_NOT_SUPPORTED, message).hint("create another view"))
}

async fn alter(session: &Arc<Session>, view: &View, options: &ViewOptions) -> Result<()> {
    aggregates::check_change(session, view, options)?;
    if options.names_refresh {
        note_up_to_date(session, &view.name);
    }
    tell_of_ignored_options(session, view, options);
    let materialized = changed_options(session, view, options)?;
    if view.materialized.as_ref() != Some(&materialized) {
        submit(session, (view.database, &view.name), Vec::new(), materialized).await?;
    }
    let Some(ttl) = options.ttl else { return Ok(()) };
    match loss_of_windows(session, view, ttl, &[]) {
        Some(warning) => session.notice(warning),
        None => tell_of_ttl(session, view, ttl),
    }
    Ok(())
}

fn changed_options(session: &Session, view: &View, options: &ViewOptions) -> Result<Materialized> {
    let old = view.materialized.clone().unwrap_or_default();
    let new = with_options(old.clone(), options)?;
    if new.zone != old.zone && old.zone.is_some() && session.catalog().sealed_of(view).is_some() {
        let what = format!("another timezone for \"{}\", which has sealed windows,", view.name);
        return Err(Error::unsupported(what).hint("create another view"));
    }
    Ok(new)
}

/// Tells of a `ttl` that makes no difference.
fn tell_of_ttl(session: &Session, view: &View, ttl: Option<Span>) {
    let (Some(ttl), name) = (ttl, &view.name) else { return };
    if !outlives_rows(session, view.database, ttl) {
        let message = format!(
            "the ttl of {KIND} \"{name}\" has no effect until the TTL of its database is shorter"
        );
        session.notice(Notice::plain(message));
    }
}

fn outlives_rows(session: &Session, database: DatabaseId, age: Span) -> bool {
    session.catalog().database_by_id(database).is_some_and(|found| found.is_outlived_by(age))
}

/// Returns the age up to which a database is sure to have its rows. `MAX_SIZE` promises none.
fn ttl_of_rows(session: &Session, database: DatabaseId) -> Span {
    match session.catalog().database_by_id(database).map(|found| found.options) {
        Some(options) if options.max_size_bytes.is_some() => Span::Ns(0),
        options => options.map_or(Span::Infinite, |options| options.ttl),
    }
}

/// Returns the warning for a view that keeps less with another `ttl`, or is among the views that are `gone`.
///
/// What other views and DOWNSAMPLE keep too is not lost. Neither is what a view with further fields can use.
fn loss_of_windows(
    session: &Session,
    view: &View,
    ttl: Option<Span>,
    gone: &[Arc<View>],
) -> Option<Notice> {
    let (catalog, of_rows) = (session.catalog(), ttl_of_rows(session, view.database));
    let old = view.materialized.as_ref()?.ttl?;
    let mut left = ttl.map_or(of_rows, |ttl| ttl.max(of_rows));
    if old <= left {
        return None;
    }
    let undo = match gone.is_empty() {
        true => format!("SET (ttl = '{}')", exact_span(old)),
        false => "a view with the same query and ttl".to_owned(),
    };
    let warning = |left| {
        Notice::warning(
            sqlstate::WARNING,
            format!(
                "windows of {KIND} \"{}\" that are older than {} will be removed for good, within a minute or two: until then, {undo} keeps them",
                view.name,
                exact_span(left)
            ),
        )
    };
    // Sealed states go at once with their view, which has a warning of its own.
    let Some((table, set)) = view.window_set() else {
        return gone.is_empty().then(|| warning(left));
    };
    let own = States::Set(*table, set.clone());
    let tiers = catalog.database_by_id(view.database)?.options.downsample.tiers();
    let tiers = tiers.filter(|tier| States::Step(tier.step_ns).cover(&own));
    left = tiers.map(|tier| tier.keep).fold(left, Span::max);
    let others = catalog.views_with_sets(*table);
    let others: Vec<_> = others
        .filter(|other| other.id != view.id && gone.iter().all(|one| one.id != other.id))
        .collect();
    for other in others {
        let Some(Materialized { set: Some((_, other)), ttl: Some(keep), .. }) = &other.materialized
        else {
            continue;
        };
        let other = States::Set(*table, other.clone());
        // The other view keeps these windows if it can use them. They remain useful only if it has all that they have.
        let can_use = own.cover(&other) || own.part_of(&other).is_some();
        if other.cover(&own) && (can_use || !catalog.has_thin_buckets(view.database)) {
            left = left.max(*keep);
        }
    }
    (old > left).then(|| warning(left))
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
    let is_sealed = catalog
        .views_with_sets(table.id)
        .filter(reads)
        .any(|view| catalog.sealed_of(view).is_some());
    let views = catalog.views_with_sets(table.id).filter(reads);
    let views: Vec<String> = views.map(|view| format!("\"{}\"", view.name)).collect();
    let is_downsampled =
        catalog.database_by_id(table.database).is_some_and(|one| !one.options.downsample.is_off());
    let what = match views.as_slice() {
        [] if !is_downsampled => return None,
        [] => "its downsampled history goes with it".to_owned(),
        _ if is_sealed => format!(
            "{KIND} {} fails until it is added again: a new view would lack the sealed windows",
            views.join(", ")
        ),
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
    session.check(Need::Create(database))?;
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
        let view = catalog.view(database, own);
        match view {
            Some(view) if tag.starts_with("DROP") => {
                session.check_drop(Need::own_view(view), database)?
            }
            Some(view) => session.check(Need::own_view(view))?,
            None => session.check(Need::Create(database))?,
        }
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
