//! The pure state machine: what a command changes in the catalog, and what it answers.
//! Each module below holds what concerns one kind of object; `nodes` the vnodes on them too.
//! Invariant: either all changes of a command are returned, or a refusal and none.

mod acls;
mod buckets;
mod cold;
mod comments;
mod conversion;
mod databases;
mod enums;
pub(crate) mod expiry;
mod instances;
mod integer_times;
pub(crate) mod jobs;
mod limits;
pub(crate) mod moves;
mod nodes;
pub(crate) mod ownership;
mod policies;
mod relations;
mod restore;
mod roles;
mod routines;
pub(crate) mod scheduled_jobs;
mod schedules;
mod snapshots;
pub(crate) mod standby;
mod tables;
mod temporary;
mod tenants;
mod transactions;
mod users;
pub(crate) mod uses;
mod views;

use std::collections::BTreeMap;

use model::schema::NAME_BYTES_MAX;
use model::{ErrorKind, Reason};

use crate::catalog::{Catalog, Change, Counters, Entity, Key};
use crate::command::{COMMANDS_MAX, Command, NewUser, Reply};
use crate::error::{Error, Result};
use crate::limits::{ObjectLimits, Rates};
pub use buckets::pause_before_bucket;
use buckets::{begin_end, create_bucket, create_table_set, end_bucket, reset_replica_set};
pub use conversion::RENAMED_ROLE;
pub use databases::{SHARDS_MAX, SYSTEM_DATABASES};
use databases::{define_database, new_database, options_within};
pub use instances::POSTGRES;
use model::time::MINUTE_NS;
pub use nodes::cluster_number;
use nodes::{
    add_vnode, alter_node, give_up_vnode, leave_vnode, prefer_vnode, rebuild_vnode, register_node,
    register_successor, remove_node, remove_vnode, vnode_joined,
};
use policies::define_policy;
use restore::reserve;
use tables::{alter_table, create_table, drop_table};
pub use temporary::{TEMPORARY_SCHEMA, TemporaryObjects};
use tenants::{define_tenant, new_tenant};
use transactions::{create_with_id, expect_buckets, expect_table, reserve_table};
use users::{alter_user, create_user, drop_user};
use views::{NewView, create_view};

/// The tenant that every installation begins with, and its user.
pub const FIRST_TENANT: &str = "cnosdb";
/// The database that every tenant begins with.
pub const FIRST_DATABASE: &str = "public";
/// The administrator that every cluster begins with.
pub const FIRST_USER: &str = "root";

/// The kinds of objects whose names may contain a slash.
const NAMES_WITH_SLASHES: [&str; 5] = ["table", "column", "index", "constraint", "schedule"];

struct Changes {
    counters: Counters,
    list: Vec<Change>,
}

impl Changes {
    fn put(&mut self, entity: Entity) {
        self.list.push(Change::Put(Box::new(entity)));
    }

    fn delete(&mut self, key: Key) {
        self.list.push(Change::Delete(key));
    }

    fn applied_to(&self, before: &Catalog) -> Catalog {
        let mut after = before.clone();
        self.list.iter().for_each(|change| after.absorb(change));
        after
    }
}

/// Returns what `command` does to `catalog`.
pub(crate) fn apply(catalog: &Catalog, command: Command) -> Result<(Vec<Change>, Reply)> {
    let is_of_primary = matches!(command, Command::Role(_));
    let (mut changes, reply) = apply_unlimited(catalog, command)?;
    if !is_of_primary {
        catalog.check_added_tables(&changes)?;
    }
    conversion::follow(catalog, &mut changes);
    Ok((changes, reply))
}

/// Leaves out `max_tables`, which holds for the outcome of all commands of a statement.
fn apply_unlimited(catalog: &Catalog, command: Command) -> Result<(Vec<Change>, Reply)> {
    if let Command::All(commands) = command {
        return apply_all(catalog, commands);
    }
    let mut changes = Changes { counters: catalog.counters, list: Vec::new() };
    // A standby gets the records of its primary, and a rewrite keeps the meaning.
    let keeps_records = matches!(command, Command::Role(_) | Command::Uses(_));
    if let Command::DropDatabase { database } | Command::HideDatabase { database, .. } = &command {
        catalog.check_no_outer_parents(*database)?;
        catalog.check_no_outer_references(*database)?;
    }
    let reply = dispatch(catalog, command, &mut changes)?;
    integer_times::check(catalog, &changes.list)?;
    if !keeps_records {
        uses::unbind(catalog, &mut changes);
        acls::forget_dropped(catalog, &mut changes);
        acls::follow_columns(catalog, &mut changes);
        scheduled_jobs::follow_relations(catalog, &mut changes);
    }
    if changes.counters != catalog.counters {
        changes.put(Entity::Counters(changes.counters));
    }
    Ok((changes.list, reply))
}

/// Applies commands to a copy of the catalog one after another: a later one sees what earlier ones do.
fn apply_all(catalog: &Catalog, commands: Vec<Command>) -> Result<(Vec<Change>, Reply)> {
    if commands.len() > COMMANDS_MAX {
        let message = format!("at most {COMMANDS_MAX} objects are changed by one statement");
        return Err(Error::refused(ErrorKind::LimitReached, message));
    }
    let (mut copy, mut last) = (catalog.clone(), BTreeMap::new());
    let mut commands = commands.into_iter().peekable();
    while let Some(command) = commands.next() {
        let command = tables::add_leading_columns(&mut copy, command, &mut commands)?;
        if matches!(command, Command::All(_)) {
            return Err(nested());
        }
        let is_schedule = matches!(command, Command::CreateSchedule { .. });
        let (mut changes, _) = apply_unlimited(&copy, command)?;
        if is_schedule {
            changes.iter_mut().for_each(|change| ownership::keep_paused(catalog, change));
        }
        changes.iter().for_each(|change| copy.absorb(change));
        // Of an object that several change, what comes of it: all that lay between would fill memory and log.
        last.extend(changes.into_iter().map(|change| (change.key(), change)));
    }
    Ok((last.into_values().collect(), Reply::Done))
}

fn nested() -> Error {
    Error::refused(ErrorKind::InvalidInput, "this command cannot be part of another")
}

#[allow(clippy::too_many_lines, reason = "one exhaustive match, with a line for each command")]
fn dispatch(catalog: &Catalog, command: Command, changes: &mut Changes) -> Result<Reply> {
    match command {
        Command::All(_) | Command::Commit(_) | Command::Settle(_) => return Err(nested()),
        Command::Journal(_) => return Err(nested()),
        Command::Role(command) => standby::apply(catalog, command, changes)?,
        Command::Ownership(command) => ownership::apply(catalog, command, changes),
        Command::EnableTransactions => changes.counters.transactions = true,
        Command::EnableFormats(version) => changes.counters.enable_formats(version),
        Command::SetDefaultReplicas(count) => changes.counters.default_replicas = count,
        Command::ReserveTable => return Ok(reserve_table(changes)),
        Command::WithId { id, create } => create_with_id(catalog, id, *create, changes)?,
        Command::ExpectBuckets { database, newest } => expect_buckets(catalog, database, newest)?,
        Command::CopyGrants { from, to } => {
            roles::copy_grants(catalog, (from, to), changes);
            acls::copy(catalog, from, to, changes);
            scheduled_jobs::pass_on(catalog, from, to, changes);
            expiry::pass_on(catalog, from, Some(to), changes);
        }
        Command::KeepObjectId { table, object_id } => {
            tables::keep_object_id(catalog, table, object_id, changes)?;
        }
        Command::Expiry(command) => expiry::apply(catalog, command, changes)?,
        Command::ExpectTable { table, version } => expect_table(catalog, table, version)?,
        Command::Bootstrap { verifier } => bootstrap(catalog, verifier, changes)?,
        Command::Cold(command) => cold::apply(catalog, command, changes)?,
        Command::Job(command) => jobs::apply(catalog, command, changes)?,
        Command::ScheduledJob(command) => scheduled_jobs::apply(catalog, command, changes)?,
        Command::Uses(command) => uses::apply(catalog, command, changes)?,
        Command::Acl(object, command) => acls::apply(catalog, &object, command, changes)?,
        Command::Instance(command) => instances::apply(catalog, command, changes)?,
        Command::NewSession => return Ok(new_session(changes)),
        Command::CreateTenant { .. }
        | Command::AlterTenant { .. }
        | Command::DropTenant { .. }
        | Command::HideTenant { .. }
        | Command::DropHiddenTenant { .. }
        | Command::RecoverTenant { .. } => define_tenant(catalog, command, changes)?,
        Command::CreateUser(user) => create_user(catalog, user, changes)?,
        Command::AlterUser { user, change } => alter_user(catalog, user, change, changes)?,
        Command::DropUser { user } => drop_user(catalog, user, changes)?,
        Command::CreateDatabase { .. }
        | Command::AlterDatabase { .. }
        | Command::DefineRetention { .. }
        | Command::DropDatabase { .. }
        | Command::HideDatabase { .. }
        | Command::DropHiddenDatabase { .. }
        | Command::RecoverDatabase { .. } => define_database(catalog, command, changes)?,
        Command::ReserveIds { count } => return relations::reserve_ids(count, changes),
        Command::ReserveForRestore { tables, vnodes } => return reserve(tables, vnodes, changes),
        Command::DefineEnum { .. }
        | Command::RenameEnum(..)
        | Command::DefineRoutine { .. }
        | Command::CreateTable { .. }
        | Command::CreateRelation { .. }
        | Command::MarkUndecided { .. }
        | Command::AlterTable { .. }
        | Command::DropTable { .. }
        | Command::Comment { .. }
        | Command::AlterView { .. }
        | Command::DropView { .. }
        | Command::CreateTableSet { .. }
        | Command::Materialize { .. }
        | Command::CreateView { .. } => define_relation(catalog, command, changes)?,
        Command::Restore { into, excerpt } => restore::restore(catalog, into, *excerpt, changes)?,
        Command::CreateBucket { .. }
        | Command::ResetReplicaSet { .. }
        | Command::BeginEnd { .. }
        | Command::EndBucket { .. }
        | Command::DropBucket { .. }
        | Command::ExpireBucket { .. } => return change_buckets(catalog, command, changes),
        Command::CreatePolicy { .. } | Command::AlterPolicy { .. } | Command::DropPolicy { .. } => {
            define_policy(catalog, command, changes)?;
        }
        Command::CreateSchedule { .. }
        | Command::DropSchedule { .. }
        | Command::RecordProgress(_) => schedules::define_schedule(catalog, command, changes)?,
        Command::GiveUpVnode { .. }
        | Command::RegisterNode(_)
        | Command::RegisterSuccessor(_)
        | Command::AlterNode { .. }
        | Command::RemoveNode { .. }
        | Command::AddVnode { .. }
        | Command::VnodeJoined { .. }
        | Command::LeaveVnode { .. }
        | Command::RebuildVnode { .. }
        | Command::PreferVnode { .. }
        | Command::RemoveVnode { .. } => return change_nodes(catalog, command, changes),
    }
    Ok(Reply::Done)
}

fn new_session(changes: &mut Changes) -> Reply {
    changes.counters.session += 1;
    Reply::Session(changes.counters.session)
}

fn define_relation(catalog: &Catalog, command: Command, changes: &mut Changes) -> Result<()> {
    match command {
        Command::CreateTable { database, name, columns, keyless, key_name } => {
            create_table(catalog, (database, name), (&columns, keyless, key_name), changes)?;
        }
        Command::CreateRelation { id, database, name, relation } => {
            relations::create_relation(catalog, (id, database, name), relation, changes)?;
        }
        Command::MarkUndecided { database, name, table } => {
            relations::mark_undecided(catalog, (database, &name), *table, changes)?;
        }
        Command::AlterTable { table, change } => alter_table(catalog, table, change, changes)?,
        Command::DropTable { table } => drop_table(catalog, table, changes)?,
        Command::CreateTableSet { database, nodes } => {
            create_table_set(catalog, database, &nodes, changes)?;
        }
        Command::DefineRoutine { database, old, new } => {
            routines::define_routine(catalog, database, old.as_deref(), new, changes)?;
        }
        Command::RenameEnum(id, from, to) => enums::rename(catalog, id, (&from, &to), changes)?,
        Command::DefineEnum { database, name, old, new, body } => {
            enums::define_enum(catalog, (database, name), (old, new), body, changes)?;
        }
        Command::AlterView { database, name, change } => {
            views::alter_view(catalog, (database, &name), change, changes)?;
        }
        Command::DropView { view } => views::drop_view(catalog, view, changes)?,
        Command::Comment { database, relation, text } => {
            comments::comment(catalog, (database, relation), text, changes)?;
        }
        Command::CreateView { database, name, columns, definition, replace, external } => {
            let view = NewView { database, name, columns, definition, external };
            create_view(catalog, view, replace, changes)?;
        }
        Command::Materialize { database, name, materialized } => {
            views::materialize(catalog, (database, &name), materialized, changes)?;
        }
        _ => return Err(nested()),
    }
    Ok(())
}

fn change_buckets(catalog: &Catalog, command: Command, changes: &mut Changes) -> Result<Reply> {
    match command {
        Command::CreateBucket { database, time, nodes, now } => {
            return create_bucket(catalog, database, (time, now), &nodes, changes);
        }
        Command::ResetReplicaSet { replica_set, nodes } => {
            reset_replica_set(catalog, replica_set, &nodes, changes)?;
        }
        Command::BeginEnd { bucket, until } => begin_end(catalog, bucket, until, changes)?,
        Command::EndBucket { bucket, until, told } => {
            end_bucket(catalog, bucket, (until, &told), changes)?;
        }
        Command::DropBucket { bucket } => buckets::drop_bucket(catalog, bucket, changes),
        Command::ExpireBucket { bucket, now } => buckets::expire(catalog, bucket, now, changes),
        _ => return Err(nested()),
    }
    Ok(Reply::Done)
}

fn change_nodes(catalog: &Catalog, command: Command, changes: &mut Changes) -> Result<Reply> {
    match command {
        Command::GiveUpVnode { vnode } => give_up_vnode(catalog, vnode, changes)?,
        Command::RegisterNode(node) => return register_node(catalog, node, changes),
        Command::RegisterSuccessor(node) => return register_successor(catalog, node, changes),
        Command::AlterNode { node, change } => alter_node(catalog, node, change, changes)?,
        Command::RemoveNode { node } => remove_node(catalog, node, changes)?,
        Command::AddVnode { replica_set, node, replaces } => {
            return add_vnode(catalog, (replica_set, replaces), node, changes);
        }
        Command::VnodeJoined { vnode } => vnode_joined(catalog, vnode, changes)?,
        Command::LeaveVnode { vnode } => leave_vnode(catalog, vnode, changes)?,
        Command::RebuildVnode { vnode } => rebuild_vnode(catalog, vnode, changes)?,
        Command::PreferVnode { vnode } => prefer_vnode(catalog, vnode, changes)?,
        Command::RemoveVnode { vnode } => remove_vnode(catalog, vnode, changes)?,
        _ => return Err(nested()),
    }
    Ok(Reply::Done)
}

/// Refuses a name that something has, also what waits to be dropped.
fn check_free(what: &str, name: &str, taken: Option<Option<i64>>) -> Result<()> {
    match taken {
        None => Ok(()),
        Some(None) => Err(Error::exists(what, name)),
        Some(Some(_)) => {
            let message = format!(
                "{what} \"{name}\" waits to be dropped: RECOVER {} {name} brings it back",
                what.to_uppercase()
            );
            Err(Error::refused_for(Reason::of_object(what), ErrorKind::AlreadyExists, message))
        }
    }
}

fn check_limit(limit: &str, most: Option<u32>, wanted: usize) -> Result<()> {
    match most {
        Some(most) if wanted > most as usize => {
            let message = format!("the tenant's limit {limit} is {most}");
            Err(Error::refused(ErrorKind::LimitReached, message))
        }
        _ => Ok(()),
    }
}

fn check_name(what: &str, name: &str) -> Result<()> {
    let wrong = if name.trim().is_empty() {
        "must not be blank"
    } else if name.contains('/') && !NAMES_WITH_SLASHES.contains(&what) {
        "must not contain \"/\""
    } else if name.contains('\0') {
        "must not contain a zero byte"
    } else if name.len() > NAME_BYTES_MAX {
        "is too long"
    } else {
        return Ok(());
    };
    let message = format!("{what} name \"{name}\" {wrong}");
    Err(Error::refused(ErrorKind::InvalidInput, message))
}

fn bootstrap(catalog: &Catalog, verifier: Option<String>, changes: &mut Changes) -> Result<()> {
    if catalog.tenants().next().is_some() {
        return Ok(());
    }
    let tenant = new_tenant(
        FIRST_TENANT.to_owned(),
        "system tenant".to_owned(),
        (None, ObjectLimits::default(), Rates::new()),
        changes,
    );
    let options = options_within(catalog, &ObjectLimits::default());
    new_database(tenant, FIRST_DATABASE.to_owned(), options, changes);
    let comment = "system admin".to_owned();
    create_user(
        catalog,
        NewUser {
            name: FIRST_USER.to_owned(),
            verifier,
            admin: true,
            comment,
            ..NewUser::default()
        },
        changes,
    )
}

#[cfg(test)]
mod tests {
    use model::schema::COLUMNS_MAX;
    use model::{Codec, ColumnId, ColumnKind, DatabaseId, NodeId, TableId, TimeRange};

    use super::databases::default_options;
    use super::*;
    use crate::catalog::NodeRoles;
    use crate::command::{
        AlterTable, DatabaseChange, Formats, NewColumn, NewNode, TenantChange, UserChange,
    };

    struct TestCatalog(Catalog);

    impl TestCatalog {
        fn new() -> Self {
            let mut catalog = Self(Catalog::default());
            catalog.run(Command::Bootstrap { verifier: None }).unwrap();
            let node = NewNode {
                identity: "0".repeat(32),
                known_as: None,
                addr: String::new(),
                name: "one".to_owned(),
                zone: String::new(),
                roles: NodeRoles { meta: true, data: true, query: true },
                reads: Formats::OWN,
            };
            catalog.run(Command::RegisterNode(node)).unwrap();
            catalog
        }

        fn run(&mut self, command: Command) -> Result<Reply> {
            let (changes, reply) = apply(&self.0, command)?;
            changes.iter().for_each(|change| self.0.absorb(change));
            Ok(reply)
        }

        fn public(&self) -> DatabaseId {
            let tenant = self.0.tenant(FIRST_TENANT).unwrap().id;
            self.0.database(tenant, FIRST_DATABASE).unwrap().id
        }

        fn bucket(&mut self, time: i64, now: i64) -> Result<Reply> {
            let nodes = vec![NodeId(1)];
            self.run(Command::CreateBucket { database: self.public(), time, nodes, now })
        }
    }

    fn field(name: &str) -> NewColumn {
        let kind = ColumnKind::Field(model::ValueType::F64);
        NewColumn {
            name: name.to_owned(),
            kind,
            not_null: false,
            codec: Codec::Default,
            shape: None,
            declared: None,
            exact_type: None,
            default: None,
        }
    }

    #[test]
    fn a_dropped_and_recreated_table_has_another_id_and_columns_keep_theirs() {
        let mut catalog = TestCatalog::new();
        let database = catalog.public();
        let create = || Command::CreateTable {
            database,
            name: "t".to_owned(),
            columns: vec![field("a"), field("b")],
            keyless: false,
            key_name: None,
        };
        catalog.run(create()).unwrap();
        assert!(catalog.run(create()).is_err());
        let table = catalog.0.table(database, "t").unwrap().id;
        let alter = |change| Command::AlterTable { table, change };
        catalog.run(alter(AlterTable::Drop("a".to_owned()))).unwrap();
        assert!(catalog.run(alter(AlterTable::Drop("b".to_owned()))).is_err());
        catalog.run(alter(AlterTable::Add(field("a")))).unwrap();
        let schema = catalog.0.table_by_id(table).unwrap();
        assert_eq!(schema.column("a").unwrap().id, ColumnId(3));
        assert_eq!(schema.version, 3);
        catalog.run(Command::DropTable { table }).unwrap();
        catalog.run(create()).unwrap();
        assert!(catalog.0.table(database, "t").unwrap().id > table);
    }

    /// Definitions that are all refused where `database` and `table` are there, and why.
    fn refused(database: DatabaseId, table: TableId) -> Vec<Command> {
        let (name, tenant) = (String::new, model::TenantId(1));
        let options = default_options();
        let (nowhere, nothing) = (DatabaseId(99), TableId(99));
        let long = "x".repeat(NAME_BYTES_MAX + 1);
        let alter = |change| Command::AlterTable { table, change };
        let column =
            |to: &str| AlterTable::RenameColumn { from: "a".to_owned(), to: to.to_owned() };
        let wide = (0..=COLUMNS_MAX).map(|at| field(&format!("c{at}"))).collect();
        let user = || NewUser {
            name: FIRST_USER.to_owned(),
            verifier: None,
            admin: false,
            comment: name(),
            ..NewUser::default()
        };
        let rename = UserChange::Rename("other".to_owned());
        let drop_role = TenantChange::DropRole("no role".to_owned());
        let create = |database, name: &str, columns| Command::CreateTable {
            database,
            name: name.to_owned(),
            columns,
            keyless: false,
            key_name: None,
        };
        vec![
            Command::CreateDatabase { tenant, name: FIRST_DATABASE.to_owned(), options },
            Command::CreateDatabase { tenant, name: long.clone(), options },
            Command::AlterDatabase { database, change: DatabaseChange::Shards(0) },
            Command::DropDatabase { database },
            Command::DropDatabase { database: nowhere },
            create(database, "t", vec![field("a")]),
            create(database, "u", vec![]),
            create(database, "w", wide),
            create(database, "", vec![field("a")]),
            create(nowhere, &long, vec![field("a")]),
            Command::AlterTable { table: nothing, change: AlterTable::Drop("a".to_owned()) },
            alter(AlterTable::Add(field("a"))),
            alter(AlterTable::Drop("time".to_owned())),
            alter(AlterTable::Drop("nothing".to_owned())),
            alter(column("b")),
            alter(column("")),
            Command::DropTable { table: nothing },
            Command::CreateUser(user()),
            Command::AlterUser { user: model::UserId(1), change: rename },
            Command::DropUser { user: model::UserId(1) },
            Command::AlterTenant { tenant, change: drop_role },
            Command::DropTenant { tenant },
            Command::All(vec![Command::All(Vec::new())]),
        ]
    }

    #[test]
    fn tables_without_a_key_take_no_tags_and_keep_older_nodes_away() {
        let mut catalog = TestCatalog::new();
        let (database, columns) = (catalog.public(), vec![field("a")]);
        let older = |name: &str| node(name, Formats::default());
        catalog.run(older("before")).unwrap();
        let name = "t".to_owned();
        catalog
            .run(Command::CreateTable { database, name, columns, keyless: true, key_name: None })
            .unwrap();
        assert!(catalog.run(older("after")).is_err());
        let table = catalog.0.table(database, "t").unwrap().id;
        let tag = NewColumn { kind: ColumnKind::Tag, ..field("host") };
        let add = |column| Command::AlterTable { table, change: AlterTable::Add(column) };
        assert!(catalog.run(add(tag)).is_err());
        catalog.run(add(field("b"))).unwrap();
    }

    fn node(name: &str, reads: Formats) -> Command {
        Command::RegisterNode(NewNode {
            identity: name.to_owned(),
            known_as: None,
            addr: String::new(),
            name: name.to_owned(),
            zone: String::new(),
            roles: NodeRoles { meta: false, data: true, query: true },
            reads,
        })
    }

    #[test]
    fn columns_keep_their_constraints_and_older_nodes_out() {
        let mut catalog = TestCatalog::new();
        let (database, name) = (catalog.public(), "t".to_owned());
        let columns = vec![NewColumn { not_null: true, ..field("a") }, field("b")];
        let create =
            Command::CreateTable { database, name, columns, keyless: false, key_name: None };
        catalog.run(create).unwrap();
        let older = || node("older", Formats { catalog: Formats::KEYLESS });
        assert!(catalog.run(older()).is_err());
        let table = catalog.0.table(database, "t").unwrap().id;
        let alter = |change| Command::AlterTable { table, change };
        let (column, default) = ("b".to_owned(), Some("1 + 1".to_owned()));
        let not_null = |column: &str, not_null| {
            alter(AlterTable::NotNull { column: column.to_owned(), not_null })
        };
        catalog.run(not_null("a", false)).unwrap();
        catalog.run(alter(AlterTable::Default { column, default: default.clone() })).unwrap();
        assert!(catalog.run(older()).is_err());
        assert!(catalog.run(not_null("time", false)).is_err());
        assert!(catalog.run(not_null("nowhere", true)).is_err());
        let found = catalog.0.table(database, "t").unwrap();
        assert_eq!(found.column("b").unwrap().default, default);
        assert!(!found.column("a").unwrap().not_null && found.column("time").unwrap().not_null);
        catalog.run(alter(AlterTable::Default { column: "b".to_owned(), default: None })).unwrap();
        catalog.run(older()).unwrap();
    }

    #[test]
    fn a_definition_that_is_refused_at_any_step_changes_nothing() {
        let mut catalog = TestCatalog::new();
        let database = catalog.public();
        let columns = vec![field("a"), field("b")];
        catalog
            .run(Command::CreateTable {
                database,
                name: "t".to_owned(),
                columns,
                keyless: false,
                key_name: None,
            })
            .unwrap();
        let table = catalog.0.table(database, "t").unwrap().id;
        let before = catalog.0.clone();
        let good = |at: usize| {
            let name = format!("new{at}");
            Command::CreateTable {
                database,
                name,
                columns: vec![field("a")],
                keyless: false,
                key_name: None,
            }
        };
        for bad in refused(database, table) {
            assert!(catalog.run(bad.clone()).is_err(), "{bad:?}");
            for at in 0..3 {
                let mut all: Vec<Command> = (0..3).map(good).collect();
                all.insert(at, bad.clone());
                assert!(catalog.run(Command::All(all)).is_err(), "{bad:?}");
            }
            assert_eq!(catalog.0, before, "{bad:?}");
        }
        // A later one sees what the ones before it do.
        let id = TableId(table.0 + 1);
        let alter = Command::AlterTable { table: id, change: AlterTable::Add(field("b")) };
        catalog.run(Command::All(vec![good(0), alter, Command::DropTable { table }])).unwrap();
        assert_eq!(catalog.0.table_by_id(id).unwrap().fields().count(), 2);
        assert!(catalog.0.table_by_id(table).is_none());
    }

    #[test]
    fn buckets_never_overlap_whatever_the_duration_becomes() {
        let mut catalog = TestCatalog::new();
        let database = catalog.public();
        let day = 86_400 * 1_000_000_000;
        for (step, duration) in [3, 2, 7, 1, 5].into_iter().enumerate() {
            let change = DatabaseChange::VnodeDuration(duration * day);
            catalog.run(Command::AlterDatabase { database, change }).unwrap();
            for at in 0..6_i64 {
                let time = (at * 37 + step as i64 * 11) % 100 * day;
                catalog.bucket(time, 0).unwrap();
                assert!(catalog.0.bucket_of(database, time).unwrap().times.contains(time));
            }
        }
        let buckets = catalog.0.buckets(database, TimeRange::ALL);
        assert!(buckets.windows(2).all(|pair| pair[0].times.max < pair[1].times.min));
    }

    #[test]
    fn a_bucket_ends_at_the_last_time_noted_and_what_follows_gets_another() {
        let mut catalog = TestCatalog::new();
        let Ok(Reply::Bucket(bucket)) = catalog.bucket(0, 0) else { panic!("no bucket") };
        let whole = catalog.0.bucket(bucket).unwrap().times;
        let ending = |catalog: &TestCatalog| catalog.0.bucket(bucket).unwrap().ending;
        let end = |catalog: &TestCatalog, bucket, until| {
            let sets = &catalog.0.bucket(bucket).unwrap().replica_sets;
            Command::EndBucket { bucket, until, told: sets.iter().map(|set| set.id).collect() }
        };
        catalog.run(Command::BeginEnd { bucket, until: 9 }).unwrap();
        catalog.run(Command::BeginEnd { bucket, until: 5 }).unwrap();
        assert_eq!(ending(&catalog), Some(9));
        catalog.run(end(&catalog, bucket, 5)).unwrap();
        assert_eq!(catalog.0.bucket(bucket).unwrap().times, whole, "somebody noted another time");
        catalog.run(Command::BeginEnd { bucket, until: i64::MAX }).unwrap();
        assert_eq!(ending(&catalog), Some(whole.max), "it ends there anyway");
        catalog.run(end(&catalog, bucket, whole.max)).unwrap();
        assert_eq!((ending(&catalog), catalog.0.bucket(bucket).unwrap().times), (None, whole));
        catalog.run(Command::BeginEnd { bucket, until: 7 }).unwrap();
        let told = Vec::new();
        catalog.run(Command::EndBucket { bucket, until: 7, told }).unwrap();
        assert_eq!(ending(&catalog), Some(7), "a replica set was not told");
        catalog.run(end(&catalog, bucket, 7)).unwrap();
        catalog.run(end(&catalog, bucket, 7)).unwrap();
        assert_eq!(catalog.0.bucket(bucket).unwrap().times, TimeRange { max: 7, ..whole });
        let Ok(Reply::Bucket(next)) = catalog.bucket(8, 0) else { panic!("no bucket") };
        assert_eq!(catalog.0.bucket(next).unwrap().times, TimeRange { min: 8, ..whole });
        assert_eq!(catalog.0.bucket_of(catalog.public(), 7).unwrap().id, bucket);
        catalog.run(Command::BeginEnd { bucket: next, until: 7 }).unwrap();
        catalog.run(end(&catalog, next, 7)).unwrap();
        assert!(catalog.0.bucket(next).is_none(), "it ended before it began");
        assert!(catalog.run(Command::BeginEnd { bucket: next, until: 7 }).is_err());
    }

    #[test]
    fn wild_timestamps_cannot_make_buckets_without_end() {
        let mut catalog = TestCatalog::new();
        let year = 366 * 86_400 * 1_000_000_000;
        for at in 0..200 {
            catalog.bucket((at - 100) * year, 5).unwrap();
        }
        assert!(catalog.bucket(101 * year, 5).is_err());
        assert!(catalog.bucket(99 * year, 5).is_ok(), "one that is there is no new one");
        assert!(catalog.bucket(101 * year, 5 + MINUTE_NS).is_ok());
    }

    #[test]
    fn dropping_a_tenant_drops_all_it_holds() {
        let mut catalog = TestCatalog::new();
        let comment = String::new();
        catalog
            .run(Command::CreateTenant {
                name: "t".to_owned(),
                comment,
                drop_after_ns: None,
                limits: ObjectLimits::default(),
                rates: Rates::new(),
            })
            .unwrap();
        let tenant = catalog.0.tenant("t").unwrap().id;
        let database = catalog.0.database(tenant, "public").unwrap().id;
        let columns = vec![field("a")];
        catalog
            .run(Command::CreateTable {
                database,
                name: "x".to_owned(),
                columns,
                keyless: false,
                key_name: None,
            })
            .unwrap();
        let table = catalog.0.table(database, "x").unwrap().id;
        catalog.run(Command::DropTenant { tenant }).unwrap();
        assert!(catalog.0.database_by_id(database).is_none());
        assert!(catalog.0.table_by_id(table).is_none());
        let first = catalog.0.tenant(FIRST_TENANT).unwrap().id;
        assert!(catalog.run(Command::DropTenant { tenant: first }).is_err());
    }
}
