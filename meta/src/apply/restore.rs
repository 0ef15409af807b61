//! Puts the rows of a backup into the catalog, all at once.
//!
//! Tables and vnodes arrive under reserved ids, because files that name them are staged before. All other ids are
//! given here.

mod owners;

use std::collections::{BTreeMap, BTreeSet};

use model::{
    BucketId, DatabaseId, ErrorKind, PolicyId, ReplicaSetId, ScheduleId, TableId, TenantId, UserId,
    VnodeId,
};

use super::databases::{check_limits, check_options, define_database};
use super::tenants::{drop_tenant, tenant_of};
use super::{Changes, FIRST_DATABASE, scheduled_jobs, schedules};
use crate::catalog::shared_maps::change_values;
use crate::catalog::{
    Bucket, Catalog, Database, Entity, GrantObject, Key, Publication, Schedule, ScheduleDefinition,
    Table, Tenant, User, View,
};
use crate::command::{Command, Reply};
use crate::error::{Error, Result};
use crate::excerpt::Excerpt;

/// The ids of databases in a backup, and here.
type DatabaseIds = BTreeMap<DatabaseId, DatabaseId>;

pub(super) fn reserve(tables: u32, vnodes: u32, changes: &mut Changes) -> Result<Reply> {
    let counters = &mut changes.counters;
    let (table, vnode) = (counters.table, counters.vnode);
    // Half of the range is left for the tables that are created later.
    let last = table.checked_add(tables).filter(|last| *last <= u32::MAX / 2);
    counters.table = last.ok_or_else(|| {
        Error::refused(ErrorKind::LimitReached, "the cluster has too few ids left for these tables")
    })?;
    counters.vnode += u64::from(vnodes);
    Ok(Reply::Reserved(TableId(table + 1), VnodeId(vnode + 1)))
}

pub(super) fn restore(
    catalog: &Catalog,
    into: Option<TenantId>,
    mut excerpt: Excerpt,
    changes: &mut Changes,
) -> Result<()> {
    excerpt.last_table = catalog.counters.table;
    excerpt.check()?;
    let databases = match into {
        Some(tenant) => restore_databases(catalog, tenant, &excerpt, changes)?,
        None => restore_cluster(catalog, &excerpt, changes)?,
    };
    let views = catalog.all_databases().flat_map(|database| catalog.views(database.id));
    let views: BTreeSet<TableId> = views.map(|view| view.id).collect();
    let is_taken = |id| catalog.table_by_id(id).is_some() || views.contains(&id);
    if let Some(id) = excerpt.table_ids().into_iter().find(|id| is_taken(*id)) {
        return Err(Error::refused(ErrorKind::Conflict, format!("table id {id} is not reserved")));
    }
    for table in std::mem::take(&mut excerpt.tables) {
        changes.put(Entity::Table(Table { database: databases[&table.database], ..table }));
    }
    for view in std::mem::take(&mut excerpt.views) {
        // A database comes without its users.
        let owner = view.owner.filter(|_| into.is_none()).map(|id| restored_user(catalog, id));
        changes.put(Entity::View(View { database: databases[&view.database], owner, ..view }));
    }
    match into {
        Some(tenant) => {
            owners::restore_by_names(catalog, tenant, &excerpt, &databases, changes);
            restore_schedules(catalog, tenant, &excerpt, &databases, changes)?;
        }
        None => owners::restore_all(catalog, &excerpt, &databases, changes),
    }
    for bucket in excerpt.buckets {
        let database = databases[&bucket.database];
        restore_bucket(catalog, Bucket { database, ..bucket }, changes)?;
    }
    let own = catalog.row_session(catalog.counters.session);
    changes.counters.row_sessions_skipped = own.max(excerpt.last_row_session);
    Ok(())
}

/// Adds the schedules of databases that come without their users. Their owners are users of this cluster.
/// Those that are no jobs need [`crate::Formats::RESTORED_SCHEDULES`].
fn restore_schedules(
    catalog: &Catalog,
    tenant: TenantId,
    excerpt: &Excerpt,
    databases: &DatabaseIds,
    changes: &mut Changes,
) -> Result<()> {
    let mut after = changes.applied_to(catalog);
    for Schedule { definition, job, progress, .. } in &excerpt.schedules {
        let Some(database) = definition.database.and_then(|id| databases.get(&id)) else {
            continue;
        };
        let known = changes.list.len();
        if let Some(job) = job.as_deref() {
            scheduled_jobs::add(&after, (*database, definition.owner), job.clone(), changes)?;
        } else if after
            .schedule(tenant, Some(*database), definition.kind, &definition.name)
            .is_none()
        {
            // An empty database that is filled keeps its own of that name.
            let definition =
                ScheduleDefinition { tenant, database: Some(*database), ..definition.clone() };
            schedules::check(&after, &definition)?;
            let (id, progress) = (schedules::next_id(&after, changes), progress.clone());
            changes.put(Entity::Schedule(Schedule { id, definition, progress, job: None }));
        }
        changes.list[known..].iter().for_each(|change| after.absorb(change));
    }
    Ok(())
}

fn restore_bucket(catalog: &Catalog, mut bucket: Bucket, changes: &mut Changes) -> Result<()> {
    for set in &mut bucket.replica_sets {
        changes.counters.replica_set += 1;
        set.id = ReplicaSetId(changes.counters.replica_set);
        for place in &set.vnodes {
            catalog
                .node(place.node)
                .ok_or_else(|| Error::not_found("node", &place.node.to_string()))?;
            if !catalog.has_given(place.id) || catalog.replica_set_of(place.id).is_some() {
                let message = format!("vnode id {} is not reserved", place.id);
                return Err(Error::refused(ErrorKind::Conflict, message));
            }
        }
    }
    changes.counters.bucket += 1;
    changes.put(Entity::Bucket(Bucket { id: BucketId(changes.counters.bucket), ..bucket }));
    Ok(())
}

fn is_empty(catalog: &Catalog, database: &Database) -> bool {
    database.drop_at.is_none()
        && catalog.relations_and_copies(database.id).next().is_none()
        && catalog.views(database.id).next().is_none()
        && catalog.policy_databases(database).next().is_none()
}

/// Adds a database. An empty one of that name keeps its id, and so its grants.
fn put_database(catalog: &Catalog, database: Database, changes: &mut Changes) -> DatabaseId {
    let id = match catalog.named_database(database.tenant, &database.name) {
        Some(empty) => {
            for bucket in catalog.database_buckets(empty.id) {
                changes.delete(Key::Bucket(bucket.id));
            }
            // Its routines are replaced.
            for (schedule, _) in catalog.scheduled_jobs() {
                if schedule.definition.database == Some(empty.id) {
                    changes.delete(Key::Schedule(schedule.id));
                }
            }
            empty.id
        }
        None => {
            changes.counters.database += 1;
            DatabaseId(changes.counters.database)
        }
    };
    changes.put(Entity::Database(Database { id, bucket_minute: (i64::MIN, 0), ..database }));
    id
}

fn restore_databases(
    catalog: &Catalog,
    tenant: TenantId,
    excerpt: &Excerpt,
    changes: &mut Changes,
) -> Result<DatabaseIds> {
    let (mut ids, mut copy) = (DatabaseIds::new(), catalog.clone());
    let mut databases: Vec<&Database> = excerpt.databases.iter().collect();
    // A database comes before its retention policies.
    databases.sort_by_key(|database| &database.name);
    for database in databases {
        let Database { name, options, .. } = database.clone();
        match catalog.named_database(tenant, &name) {
            Some(found) if is_empty(catalog, found) => {
                check_options(&options)?;
                check_limits(tenant_of(catalog, catalog.quota_id(tenant))?, &options, None)?;
            }
            // It is refused exactly if it could not be created.
            _ => {
                let mut unused = Changes { counters: copy.counters, list: Vec::new() };
                define_database(
                    &copy,
                    Command::CreateDatabase { tenant, name, options },
                    &mut unused,
                )?;
            }
        }
        let (restored, known) =
            (Database { tenant, drop_at: None, ..database.clone() }, changes.list.len());
        ids.insert(database.id, put_database(catalog, restored, changes));
        changes.list[known..].iter().for_each(|change| copy.absorb(change));
    }
    Ok(ids)
}

pub(super) fn check_cluster_is_empty(catalog: &Catalog) -> Result<()> {
    let is_used =
        |one: &&std::sync::Arc<Database>| one.name != FIRST_DATABASE || !is_empty(catalog, one);
    let roles = catalog.tenants().flat_map(|tenant| tenant.roles.keys());
    let mut tenants = catalog.tenants().filter(|one| !catalog.is_unused_postgres(one));
    let found = (tenants.nth(1).map(|one| ("tenant", &one.name)))
        .or(catalog.users().nth(1).map(|one| ("user", &one.name)))
        .or(catalog.users_and_roles().nth(1).map(|one| ("role", &one.name)))
        .or(roles.map(|name| ("role", name)).next())
        .or(catalog.policies().next().map(|one| ("placement policy", &one.name)))
        .or(catalog.schedules().next().map(|one| ("schedule", &one.definition.name)))
        .or(catalog.all_databases().find(is_used).map(|one| ("used database", &one.name)));
    let Some((what, name)) = found else { return Ok(()) };
    let message =
        format!("RESTORE ALL needs an empty cluster, and this one has the {what} \"{name}\"");
    Err(Error::refused(ErrorKind::Conflict, message))
}

/// The administrator who restores is not locked out: no password or token is removed.
fn merge_first_user(own: &User, restored: User, excerpt: &Excerpt) -> User {
    let mut tokens = own.tokens.clone();
    // A hash has one user.
    for other in excerpt.users.iter().filter(|other| other.id != own.id) {
        tokens.retain(|token| other.tokens.iter().all(|one| one.hash != token.hash));
    }
    for token in &restored.tokens {
        if tokens.iter().all(|one| one.name != token.name && one.hash != token.hash) {
            tokens.push(token.clone());
        }
    }
    if own.verifier.is_none() && own.rsa_public_key.is_none() {
        return User { tokens, ..restored };
    }
    User { tokens, dialect: restored.dialect.or(own.dialect), ..own.clone() }
}

/// The first user and tenant stay themselves. No other id is used twice: sessions of dropped users may be open.
fn shift(id: u32, last: u32) -> u32 {
    if id <= 1 { id } else { id.saturating_add(last.max(1) - 1) }
}

fn restored_user(catalog: &Catalog, id: UserId) -> UserId {
    if crate::PredefinedRole::of(id).is_some() {
        id
    } else {
        UserId(shift(id.0, catalog.counters.user))
    }
}

fn restored_tenant(catalog: &Catalog, id: TenantId) -> TenantId {
    TenantId(shift(id.0, catalog.counters.tenant))
}

fn restore_cluster(
    catalog: &Catalog,
    excerpt: &Excerpt,
    changes: &mut Changes,
) -> Result<DatabaseIds> {
    check_cluster_is_empty(catalog)?;
    // The backup has its own, or comes from a server on which that name means the first tenant.
    for unused in catalog.tenants().filter(|one| catalog.is_unused_postgres(one)) {
        drop_tenant(catalog, unused.id, changes)?;
    }
    let before = catalog.counters;
    let user_id = |id: UserId| restored_user(catalog, id);
    let tenant_id = |id: TenantId| restored_tenant(catalog, id);
    let policy_id = |id: PolicyId| PolicyId(id.0.saturating_add(before.policy));
    for user in &excerpt.users {
        let id = user_id(user.id);
        changes.counters.user = changes.counters.user.max(id.0);
        let restored = User { id, scope: user.scope.map(tenant_id), ..user.clone() };
        changes.put(Entity::User(match catalog.user_by_id(id) {
            Some(own) => merge_first_user(own, restored, excerpt),
            None => restored,
        }));
    }
    for policy in &excerpt.policies {
        let mut policy = policy.clone();
        policy.id = policy_id(policy.id);
        changes.counters.policy = changes.counters.policy.max(policy.id.0);
        changes.put(Entity::Policy(policy));
    }
    let mut ids = DatabaseIds::new();
    for database in &excerpt.databases {
        check_options(&database.options)?;
        let mut restored = Database { tenant: tenant_id(database.tenant), ..database.clone() };
        restored.options.placement = restored.options.placement.map(policy_id);
        ids.insert(database.id, put_database(catalog, restored, changes));
    }
    for tenant in &excerpt.tenants {
        let members = tenant.members.iter().map(|(user, role)| (user_id(*user), role.clone()));
        let mut tenant =
            Tenant { id: tenant_id(tenant.id), members: members.collect(), ..tenant.clone() };
        change_values(
            &mut tenant.roles,
            |role| !role.grants.is_empty(),
            |role| {
                role.grants.retain_mut(|grant| match &mut grant.object {
                    GrantObject::Database(id) => ids.get(id).map(|new| *id = *new).is_some(),
                    GrantObject::Table(_) => true,
                });
            },
        );
        if let Some(mode) = &mut tenant.postgres {
            owners::restore_mode(catalog, mode, &ids);
            mode.schema_options
                .iter_mut()
                .for_each(|one| one.placement = one.placement.map(policy_id));
        }
        for publication in tenant.publications.values_mut() {
            publication.owner = user_id(publication.owner);
            move_publication(publication, &ids);
        }
        changes.counters.tenant = changes.counters.tenant.max(tenant.id.0);
        changes.put(Entity::Tenant(tenant));
    }
    for schedule in &excerpt.schedules {
        changes.counters.schedule += 1;
        let mut schedule =
            Schedule { id: ScheduleId(changes.counters.schedule), ..schedule.clone() };
        let defined = &mut schedule.definition;
        (defined.tenant, defined.owner) = (tenant_id(defined.tenant), user_id(defined.owner));
        defined.database = defined.database.and_then(|id| ids.get(&id).copied());
        changes.put(Entity::Schedule(schedule));
    }
    Ok(ids)
}

/// Gives a publication the new ids of its databases.
fn move_publication(publication: &mut Publication, ids: &DatabaseIds) {
    publication.databases =
        publication.databases.iter().filter_map(|id| ids.get(id).copied()).collect();
    if let Some(logs) = &mut publication.server_logs {
        let moved = |(id, name): &(_, String)| Some((*ids.get(id)?, name.clone()));
        *logs = logs.iter().filter_map(moved).collect();
    }
}
