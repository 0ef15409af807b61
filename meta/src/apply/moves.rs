//! Another name for a database, and the ties that keep an object in its database.
//!
//! Invariant: nothing stops in silence. What knows an object by its name and cannot follow, such as
//! a subscriber or a directory in a store, refuses the change.

use model::hypertable::INTEGER_NOW;
use model::ordinary::ColumnDefault;
use model::time::Span;
use model::{DatabaseId, ErrorKind, TableId, TableSchema};
use serde_json::Value;

use super::databases::{SYSTEM_DATABASES, database_of};
use super::{Changes, FIRST_DATABASE, check_free, check_name};
use crate::catalog::uses::{Dependent, Part, Used};
use crate::catalog::{Catalog, Database, Entity, Schedule, ScheduleKind, View};
use crate::error::{Error, Result};
use crate::excerpt::ids_named_by;

const RECREATE: &str = "drop that first, and create it again afterwards";
const COPY: &str = "create a table there, and fill it with INSERT … SELECT";

pub(super) fn rename_database(
    catalog: &Catalog,
    id: DatabaseId,
    name: &str,
    changes: &mut Changes,
) -> Result<()> {
    let database = database_of(catalog, id)?;
    check_name("database", name)?;
    if SYSTEM_DATABASES.contains(&name) {
        return Err(Error::exists("database", name));
    }
    let refusal = |tie: &str| {
        let message = format!("cannot rename database {} because {tie}", database.name);
        Err(Error::refused(ErrorKind::Conflict, message))
    };
    if database.name == FIRST_DATABASE || database.is_retention_policy() {
        return refusal("clients expect that name: move its objects with SET SCHEMA");
    }
    for one in catalog.policy_databases(database).map(AsRef::as_ref).chain([database]) {
        let name = format!("{name}{}", &one.name[database.name.len()..]);
        check_name("database", &name.replace('/', "_"))?;
        let taken = catalog.named_database(one.tenant, &name);
        check_free("database", &name, taken.map(|other| other.drop_at))?;
        if let Some(tie) = tie_to_name(catalog, one) {
            return refusal(&tie);
        }
        changes.put(Entity::Database(Database { name, ..one.clone() }));
    }
    Ok(())
}

/// Returns a table or a sequence as it is in another database, where some relations have new ids.
pub fn moved_table(table: &TableSchema, to: DatabaseId, ids: &[(TableId, TableId)]) -> TableSchema {
    let mut moved = TableSchema { database: to, ..table.clone() };
    let named = moved.relation.as_deref_mut().map(ids_named_by).unwrap_or_default();
    for id in named.into_iter().chain([&mut moved.id]) {
        *id = ids.iter().find(|(old, _)| old == id).map_or(*id, |(_, new)| *new);
    }
    moved
}

pub(super) fn check_move(catalog: &Catalog, object: Used, to: DatabaseId) -> Result<()> {
    let to = database_of(catalog, to)?;
    let tie =
        catalog.database_of(object).and_then(|from| tie_to_database(catalog, object, from, to));
    let Some((name, tie)) = catalog.describe(object).zip(tie) else { return Ok(()) };
    Err(Error::refused(ErrorKind::Conflict, format!("cannot move {name} because {tie}")))
}

fn tie_to_name(catalog: &Catalog, database: &Database) -> Option<String> {
    use ScheduleKind::{Alert, Backup, ContinuousQuery, Iceberg, Retention, Rule, Source};
    let mut schedules = catalog.schedules_of(database.tenant);
    let of_schedule = schedules.find_map(|schedule| {
        let one = &schedule.definition;
        let is_own = one.database == Some(database.id);
        match one.kind {
            Alert | Retention | Rule | ScheduleKind::Refresh | ScheduleKind::Job => None,
            Backup | Iceberg | ScheduleKind::Subscription => is_own.then(|| needed_by(schedule)),
            ContinuousQuery => concerns(schedule, database).then(|| needed_by(schedule)),
            Source => {
                let json = serde_json::from_str::<Value>(&one.text).ok()?;
                (is_own && json["is_enabled"] != false)
                    .then(|| format!("source {} writes to it: DISABLE that meanwhile", one.name))
            }
        }
    });
    let job = catalog.jobs().find(|job| job.database == database.id);
    of_schedule
        .or(job.map(|job| format!("table {} is being copied: wait for SHOW JOBS", job.table)))
        .or_else(|| catalog.relations(database.id).find_map(|table| published(catalog, table)))
}

/// Returns whether a schedule belongs to a database, or is a continuous query that may name it.
fn concerns(Schedule { definition: one, .. }: &Schedule, database: &Database) -> bool {
    // InfluxQL is not parsed here. It names each measurement after its database and a dot.
    let name = database.name.split('/').next().unwrap_or_default();
    let prefixes = [format!(" {name}."), format!("{name:?}.")];
    one.database == Some(database.id)
        || ((one.kind, one.tenant) == (ScheduleKind::ContinuousQuery, database.tenant)
            && prefixes.iter().any(|prefix| one.text.contains(prefix)))
}

fn needed_by(Schedule { definition, .. }: &Schedule) -> String {
    format!("{} {} goes by its name: {RECREATE}", definition.kind.name(), definition.name)
}

fn published(catalog: &Catalog, table: &TableSchema) -> Option<String> {
    let tenant = catalog.tenant_by_id(catalog.database_by_id(table.database)?.tenant)?;
    let (name, _) =
        tenant.publications.iter().find(|(_, one)| one.sends(table, catalog.role_of(table)))?;
    Some(format!("publication {name} has table {}: take that out first", table.name))
}

fn tie_to_database(
    catalog: &Catalog,
    object: Used,
    from: &Database,
    to: &Database,
) -> Option<String> {
    let moved = object.relation();
    let owner_of = |id| Some(catalog.table_by_id(id)?.sequence()?.owner?.0);
    if let Some(owner) = moved.and_then(owner_of) {
        return Some(format!("{} owns it: move that", catalog.describe(Used::Rows(owner))?));
    }
    let moves = |used: Used| {
        used == object || (moved.is_some() && used.relation().and_then(owner_of) == moved)
    };
    for table in catalog.relations(from.id) {
        let is_moved = Some(table.id) == moved;
        if is_moved && let Some(other) = catalog.joined_across_databases(table) {
            return Some(format!(
                "a foreign key joins it to table {}: drop that first",
                other.name
            ));
        }
        let mut types =
            table.definition().filter(|_| is_moved).into_iter().flat_map(|own| own.user_types());
        if let Some(own) = types.find(|own| own.database.as_ref() == Some(&to.name)) {
            return Some(format!(
                "a column has the type {} of that schema: change that first",
                own.name
            ));
        }
        if let Some((part, needed)) = links(from, table).find(|(_, one)| moves(*one) != is_moved) {
            let (table, needed) = (&table.name, catalog.describe(needed)?);
            return Some(format!(
                "{part} of table {table} needs {needed} in the same schema: change or drop that first"
            ));
        }
    }
    // A signature names its types without a schema.
    for (part, used) in
        catalog.uses(Dependent::Functions(from.id)).iter().flat_map(|it| &it.objects)
    {
        let Part::Function(number) = *part else { continue };
        let function = Used::Function(from.id, number);
        if function == object || *used == object || (moved.is_some() && used.relation() == moved) {
            let (function, used) = (catalog.describe(function)?, catalog.describe(*used)?);
            return Some(format!(
                "{function} needs {used} in the same schema: drop the function first"
            ));
        }
    }
    if catalog.snapshot(moved?).is_some() {
        return Some(
            "its rows are stored with its schema: create it again in the other".to_owned(),
        );
    }
    if let Some(view) = catalog.view_by_id(moved?) {
        return view.materialized.as_ref().map(|_| {
            "its windows are stored with its table: create it again in the other schema".to_owned()
        });
    }
    let table = catalog.table_by_id(moved?).filter(|table| table.sequence().is_none())?;
    if let Some(view) = catalog.view_kept_in(table).filter(|_| !table.is_series()) {
        return Some(format!("it has the sealed states of materialized view {}", view.name));
    }
    // A backup of a database has its retention policies too.
    let parent = catalog.parent_database(from).map_or(from, AsRef::as_ref);
    let mut schedules =
        catalog.schedules().filter(|one| concerns(one, from) || concerns(one, parent));
    (schedules.find(|one| would_lose(catalog, one, table, to)).map(|one| needed_by(one)))
        .or_else(|| published(catalog, table))
        .or_else(|| table.is_series().then(|| tie_of_times(catalog, table, from, to))?)
}

/// Returns the objects that parts of a table find only in its own database.
fn links(database: &Database, table: &TableSchema) -> impl Iterator<Item = (String, Used)> {
    let mut all = Vec::new();
    let now = table.hypertable().and_then(|own| own.options.get(INTEGER_NOW));
    for one in database.routines.iter().filter(|one| Some(&one.name) == now) {
        all.push((format!("option {INTEGER_NOW}"), Used::Function(database.id, one.number)));
    }
    let Some(table) = table.definition() else { return all.into_iter() };
    for column in &table.columns {
        for own in column.user_types().filter(|own| own.database.is_none()) {
            all.push((format!("column {}", column.name), Used::Enum(database.id, own.number)));
        }
        if let Some(sequence) = column.default.as_ref().and_then(ColumnDefault::sequence) {
            all.push((format!("the default for column {}", column.name), Used::Rows(sequence)));
        }
    }
    for key in &table.foreign_keys {
        all.push((format!("constraint {}", key.name), Used::Rows(key.parent)));
    }
    for trigger in &table.triggers {
        for one in database.routines.iter().filter(|one| one.serves(trigger)) {
            all.push((
                format!("trigger {}", trigger.name),
                Used::Function(database.id, one.number),
            ));
        }
    }
    all.into_iter()
}

/// Returns whether a schedule of a table's database may miss the table once that has moved.
fn would_lose(catalog: &Catalog, schedule: &Schedule, table: &TableSchema, to: &Database) -> bool {
    let texts = catalog.texts(Dependent::Schedule(schedule.id));
    match schedule.definition.kind {
        ScheduleKind::Retention | ScheduleKind::Refresh | ScheduleKind::Job => false,
        ScheduleKind::Iceberg => true,
        ScheduleKind::Backup => !catalog.schedules().any(|other| {
            (other.definition.kind, other.definition.database)
                == (ScheduleKind::Backup, Some(to.id))
        }),
        ScheduleKind::Source | ScheduleKind::Subscription => {
            texts.iter().all(|one| one.text == table.name)
        }
        // SQL follows. The other languages may choose their tables by a pattern.
        ScheduleKind::Alert | ScheduleKind::Rule | ScheduleKind::ContinuousQuery => {
            texts.is_empty() && table.is_series()
        }
    }
}

fn tie_of_times(
    catalog: &Catalog,
    table: &TableSchema,
    from: &Database,
    to: &Database,
) -> Option<String> {
    let is_tied = |view: &View| {
        let uses = catalog.uses(Dependent::Relation(view.id));
        catalog.history_of(view).is_some_and(|history| history.id == table.id)
            || view.window_set().is_some_and(|(of, _)| *of == table.id)
            || (view.materialized.is_some()
                && uses.is_none_or(|uses| uses.has_any(&[Used::Rows(table.id)])))
    };
    if let Some(view) = catalog.views(from.id).find(|view| is_tied(view)) {
        return Some(format!("materialized view {} stores its windows: {COPY}", view.name));
    }
    let ttl_ns = |of: &Database| if let Span::Ns(ns) = of.options.ttl { ns } else { i64::MAX };
    if ttl_ns(to) < ttl_ns(from) {
        return Some(format!("{} has a shorter TTL, by which rows would expire: {COPY}", to.name));
    }
    if to.options.max_size_bytes.is_some() || from.expired.size_horizon_ns.is_some() {
        return Some(format!(
            "rows expire by the MAX_SIZE of {} or {}: {COPY}",
            from.name, to.name
        ));
    }
    let downsamples =
        |one: &&Database| catalog.has_thin_buckets(one.id) || !one.options.downsample.is_off();
    [from, to].into_iter().find(downsamples).map(|one| format!("{} downsamples: {COPY}", one.name))
}
