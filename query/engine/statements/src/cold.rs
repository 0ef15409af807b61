//! `COLD_AFTER`, `COLD_STORE` and `SHOW COLD STORAGE`. The work is in the crate `cold`.

use catalog::descriptions::time_text;
use execution::storage_error::storage_error;
use meta::{Base, ColdCommand, Command, Database};
use model::time::{Span, exact_span};
use model::{DatabaseId, TimeRange, sqlstate};
use runtime::access::Need;
use runtime::files::location::named_store;
use session::Session;
use session::state::notice::Notice;
use sql::statement::definition::AlterDatabaseOption::{self, ColdAfter, ColdStore};
use values::error::{Error, Result};
use values::quoting;

use crate::output::Output;

pub(crate) const COLUMNS: [&str; 9] = [
    "database_name",
    "replica_set_id",
    "start_time",
    "due_at",
    "state",
    "store",
    "location",
    "cold_bytes",
    "last_error",
];

pub(crate) fn after_ns(options: &[AlterDatabaseOption]) -> Option<i64> {
    options.iter().find_map(|option| if let ColdAfter(ns) = option { *ns } else { None })
}

/// Checks the options of cold storage among those of a statement. `store` is the one that is set.
pub(crate) async fn check<'a>(
    session: &Session,
    options: &'a [AlterDatabaseOption],
    mut store: Option<&'a str>,
) -> Result<()> {
    for option in options {
        let ColdStore(name) = option else { continue };
        session.check(Need::Administer)?;
        named_store(session.database(), name)?;
        session.database().cold().check_store(name).await.map_err(storage_error)?;
        store = Some(name);
    }
    if after_ns(options).is_some() && store.is_none() {
        let error = Error::new(sqlstate::INVALID_PARAMETER_VALUE, "COLD_AFTER needs a COLD_STORE");
        return Err(error.hint("an administrator sets it to the name of a store in the settings"));
    }
    Ok(())
}

/// Sets the checked options of a database that was just created.
pub(crate) async fn configure(
    session: &Session,
    name: &str,
    options: &[AlterDatabaseOption],
) -> Result<()> {
    let meta = session.database().meta();
    let database = meta.catalog().database(session.identity().tenant, name).map(|one| one.id);
    let commands: Vec<_> = options.iter().filter_map(|option| command(database?, option)).collect();
    if !commands.is_empty() {
        meta.submit(&Command::All(commands)).await.map_err(storage_error)?;
    }
    Ok(())
}

pub(crate) async fn alter(
    session: &Session,
    database: &Database,
    option: &AlterDatabaseOption,
) -> Result<Output> {
    check(session, std::slice::from_ref(option), database.cold.store.as_deref()).await?;
    session.submit_all(Vec::from_iter(command(database.id, option))).await?;
    if let ColdAfter(Some(ns)) = option
        && let Some(first) = session
            .catalog()
            .buckets(database.id, TimeRange::ALL)
            .iter()
            .find(|bucket| bucket.thin.is_none())
        && let due_ns = first.times.max.saturating_add(*ns)
        && due_ns > session.now_ns()
    {
        let due = time_text(due_ns.saturating_add(1));
        session.notice(Notice::plain(format!(
            "buckets move whole, and the first is due at {due}: VNODE_DURATION sets their length"
        )));
    }
    Ok(Output::Done("ALTER DATABASE"))
}

/// Returns the statements that set the options again.
pub(crate) fn definitions(kind: &'static str, database: &Database) -> impl Iterator<Item = String> {
    let after = database.cold.after_ns.map(|ns| exact_span(Span::Ns(ns)));
    let name = quoting::name(&database.name);
    [("COLD_STORE", database.cold.store.clone()), ("COLD_AFTER", after)].into_iter().filter_map(
        move |(option, value)| {
            Some(format!("ALTER {kind} {name} SET {option} {}", quoting::text(&value?)))
        },
    )
}

/// Lists each base, and each replica set that will get one. Administrators also see the bases of
/// dropped sets and of running restores.
pub(crate) async fn lines(session: &Session) -> Result<Vec<Vec<String>>> {
    session.check(Need::See)?;
    let (errors, catalog) = (session.database().cold().last_errors().await, session.catalog());
    let of_base = |base: &Base| {
        let error =
            errors.removals.get(&base.id).or(base.set.and_then(|set| errors.moves.get(&set)));
        [
            base.state.name(),
            &base.store,
            &base.prefix,
            &base.stored_bytes().to_string(),
            error.map_or("", String::as_str),
        ]
        .map(str::to_owned)
    };
    let mut lines = Vec::new();
    for database in catalog.named_databases(session.identity().tenant) {
        for bucket in catalog.buckets(database.id, TimeRange::ALL) {
            let due = database.cold.due(&bucket);
            let due_at = due.map(|(_, ns)| time_text(ns.saturating_add(1))).unwrap_or_default();
            for set in &bucket.replica_sets {
                let head = [
                    database.name.clone(),
                    set.id.to_string(),
                    time_text(bucket.times.min),
                    due_at.clone(),
                ];
                if let Some((store, _)) = due.filter(|_| catalog.current_base(set.id).is_none()) {
                    let error = errors.moves.get(&set.id).map_or("", String::as_str);
                    lines.push(
                        [&head[..], &["local", store, "", "0", error].map(str::to_owned)].concat(),
                    );
                }
                lines.extend(
                    catalog.bases_of(set.id).map(|base| [&head[..], &of_base(base)].concat()),
                );
            }
        }
    }
    if session.check(Need::Administer).is_ok() {
        let others = catalog
            .bases()
            .filter(|base| base.set.is_none_or(|set| catalog.replica_set(set).is_none()));
        lines.extend(others.map(|base| [&<[String; 4]>::default()[..], &of_base(base)].concat()));
    }
    Ok(lines)
}

fn command(database: DatabaseId, option: &AlterDatabaseOption) -> Option<Command> {
    match option {
        ColdAfter(ns) => Some(Command::Cold(ColdCommand::SetAfter(database, *ns))),
        ColdStore(store) => Some(Command::Cold(ColdCommand::SetStore(database, store.clone()))),
        _ => None,
    }
}
