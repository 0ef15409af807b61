//! Rows that expire because of a statement, by a shorter TTL or by a restore: the warning, and the day of grace.

use std::sync::Arc;

use catalog::descriptions::time_text;
use catalog::uses::read_through;
use meta::{Bucket, Catalog, Command, Database, DatabaseChange, Excerpt, States, View};
use model::time::DAY_NS;
use model::time::SECOND_NS;
use model::time::{Span, exact_span};
use model::windows::WindowSet;
use model::{DatabaseId, TableId, TimeRange};
use session::Session;
use session::state::notice::Notice;
use values::error::Result;
use values::quoting;

use crate::materialized::present_set;
use crate::sealing::constraints::check_hidden_rows;

/// The most views that one warning names.
const VIEWS_NAMED_MAX: usize = 10;

/// Returns the statement of SQL that gives a database a TTL.
pub(crate) fn set_ttl_statement(session: &Session, database: &Database, ttl: Span) -> String {
    let kind = session.catalog().database_terms(database.tenant).keyword;
    format!("ALTER {kind} {} SET TTL '{}'", quoting::name(&database.name), exact_span(ttl))
}

/// Submits commands that give a database another TTL. A shorter one starts a grace period, and the session is told
/// what expires and that the statement `undo` brings it back.
pub(crate) async fn submit_with_ttl(
    session: &Arc<Session>,
    mut commands: Vec<Command>,
    (database, ttl): (&Database, Span),
    undo: &str,
) -> Result<()> {
    let (catalog, now) = (session.catalog(), session.database().old_by_ns());
    check_hidden_rows(session, database.id, &commands).await?;
    if ttl >= database.options.ttl || catalog.buckets(database.id, TimeRange::ALL).is_empty() {
        return session.submit_all(commands).await;
    }
    let change = DatabaseChange::TtlGrace(database.grace_for(database.options.ttl, now));
    commands.push(Command::AlterDatabase { database: database.id, change });
    session.submit_all(commands).await?;
    let expired = between(oldest(database.options.ttl, now), oldest(ttl, now));
    if expired.is_empty() || catalog.buckets(database.id, expired).is_empty() {
        return Ok(());
    }
    let rest = match catalog.retained(database.id).iter().any(|one| one.keep > ttl) {
        true => "expire, and only their downsampled windows remain",
        false => "expire",
    };
    let (name, rows) = (&database.name, rows_past(ttl, now));
    warn(session, format!("in database \"{name}\", {rows} {rest}. {}", way_back(undo)));
    Box::pin(warn_of_views(session, &catalog, database, ttl)).await;
    Ok(())
}

/// Starts a grace period for each restored database whose backup has rows that have expired since it was taken.
/// Returns the warnings for the time after the commit.
pub(crate) fn protect_restored(
    session: &Session,
    excerpt: &mut Excerpt,
    taken_ns: i64,
) -> Vec<String> {
    let (now, mut warnings) = (session.database().old_by_ns(), Vec::new());
    for database in &mut excerpt.databases {
        let ttl = database.options.ttl;
        let expired =
            between(oldest(database.recoverable_ttl(taken_ns), taken_ns), oldest(ttl, now));
        database.ttl_grace = None;
        if !has_times(&excerpt.buckets, database.id, expired) {
            continue;
        }
        database.ttl_grace = Some(database.grace_for(Span::Infinite, now));
        let way_back = way_back(&set_ttl_statement(session, database, Span::Infinite));
        let (name, rows) = (&database.name, rows_past(ttl, now));
        let (seen, lost) = match database.options.downsample.longest() > Some(ttl) {
            true => (
                "queries see only their downsampled windows",
                ". Rows that were downsampled before the backup stay so",
            ),
            false => ("no query sees them", ""),
        };
        warnings.push(format!(
            "in database \"{name}\", restored {rows} are past the TTL, and {seen}. {way_back}{lost}"
        ));
    }
    warnings.extend(crate::expiry::protect_restored(session, excerpt));
    warnings
}

/// Returns a warning if a table of a backup may have rows that the TTL of its new database keeps out.
pub(crate) fn left_out_of_restore(
    session: &Session,
    (backup, taken_ns): (&Excerpt, i64),
    from: &Database,
    into: &Database,
) -> Option<String> {
    let (ttl, now) = (into.options.ttl, session.database().old_by_ns());
    let expired = between(oldest(from.recoverable_ttl(taken_ns), taken_ns), into.ttl_start(now));
    has_times(&backup.buckets, from.id, expired).then(|| {
        if into.ttl_start(now) > oldest(ttl, now) {
            return format!(
                "rows that the MAX_SIZE of database \"{}\" has expired were not restored, if the table had any. To get them, restore the table into another database",
                into.name
            );
        }
        format!(
            "{} are past the TTL of database \"{}\", and were not restored if the table had any. To get them, restore the table into a database without a TTL",
            rows_past(ttl, now),
            into.name
        )
    })
}

fn has_times(buckets: &[Bucket], database: DatabaseId, times: TimeRange) -> bool {
    buckets.iter().any(|one| one.database == database && !one.times.intersect(&times).is_empty())
}

fn oldest(ttl: Span, now: i64) -> i64 {
    match ttl {
        Span::Infinite => i64::MIN,
        Span::Ns(ttl) => now.saturating_sub(ttl),
    }
}

/// Returns the times from `min` up to, but without, `end`.
fn between(min: i64, end: i64) -> TimeRange {
    end.checked_sub(1).map_or(TimeRange::EMPTY, |max| TimeRange { min, max })
}

fn warn(session: &Session, message: String) {
    session.notice(Notice::warning("01000", message));
}

fn rows_past(ttl: Span, now: i64) -> String {
    let edge = oldest(ttl, now);
    let edge = time_text(edge.saturating_sub(edge.rem_euclid(SECOND_NS)));
    format!("rows older than {} (before {edge} UTC)", in_words(ttl))
}

fn way_back(undo: &str) -> String {
    format!(
        "For one day, {undo} brings them back, unless COMPACT DATABASE or a filling disk removes them first"
    )
}

/// Spells a duration so that minutes cannot be taken for months.
fn in_words(span: Span) -> String {
    let Span::Ns(mut rest) = span else { return "for ever".to_owned() };
    let units = [
        ("day", DAY_NS),
        ("hour", 3_600 * SECOND_NS),
        ("minute", 60 * SECOND_NS),
        ("second", SECOND_NS),
        ("millisecond", 1_000_000),
        ("nanosecond", 1),
    ];
    let mut words = Vec::new();
    for (unit, length) in units {
        let count = rest / length;
        rest %= length;
        words.extend(
            (count > 0).then(|| format!("{count} {unit}{}", if count == 1 { "" } else { "s" })),
        );
    }
    words.join(" ")
}

/// Names the materialized views that show fewer times with the new TTL of a database.
async fn warn_of_views(session: &Session, catalog: &Catalog, database: &Database, ttl: Span) {
    let mut retained = catalog.retained(database.id);
    retained.retain(|one| one.keep > ttl);
    let is_kept = |(table, set): &(TableId, WindowSet)| {
        retained.iter().any(|one| one.states.cover(&States::Set(*table, set.clone())))
    };
    let loses = |view: &&Arc<View>| match view.window_set() {
        Some(set) => !is_kept(set),
        None => {
            let mut levels = read_through(catalog, view.id)
                .into_iter()
                .filter_map(|id| catalog.view_by_id(id)?.materialized.as_ref());
            view.materialized.is_some()
                && !levels.any(|one| one.ttl > Some(ttl))
                && reads_series(catalog, database, view)
        }
    };
    let mut losing: Vec<_> = catalog.views(database.id).filter(loses).collect();
    // A view that breaks ties by its rows has no set, but reads the states of expired ones.
    for view in losing.clone() {
        if !retained.is_empty()
            && view.window_set().is_none()
            && let Ok(Some(set)) = present_set(session, view).await
            && is_kept(&set)
        {
            losing.retain(|upper| !read_through(catalog, upper.id).contains(&view.id));
        }
    }
    for view in losing.iter().take(VIEWS_NAMED_MAX) {
        let whole = format!("{}.{}", quoting::name(&database.name), quoting::name(&view.name));
        let remedy = format!(
            "To keep them, run ALTER MATERIALIZED VIEW {whole} SET (ttl = 'INF') before the rows are removed"
        );
        let (name, age) = (&view.name, in_words(ttl));
        warn(
            session,
            format!("materialized view \"{name}\" loses its times older than {age}. {remedy}"),
        );
    }
    if let Some(more @ 1..) = losing.len().checked_sub(VIEWS_NAMED_MAX) {
        warn(session, format!("{more} more materialized views lose those times"));
    }
}

/// Returns whether a view reads a series table of its database, directly or through other views.
fn reads_series(catalog: &Catalog, database: &Database, view: &Arc<View>) -> bool {
    let is_own = |table: &Arc<meta::Table>| table.is_series() && table.database == database.id;
    read_through(catalog, view.id).into_iter().filter_map(|id| catalog.table_by_id(id)).any(is_own)
}
