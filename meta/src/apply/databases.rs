//! What concerns databases: their options, and the limits a tenant has on them.

use model::time::DAY_NS;
use model::time::Span;
use model::{DatabaseId, ErrorKind, TenantId};

use crate::catalog::{
    Catalog, Database, DatabaseOptions, Downsample, Entity, GrantObject, Key, Precision,
    ReplicaMode, Retention, Tenant,
};
use crate::command::{Command, DatabaseChange, Formats};
use crate::error::{Error, Result};
use crate::limits::ObjectLimits;

use super::moves::rename_database;
use super::policies::policy_of;
use super::roles::forget_objects;
use super::schedules::drop_schedules;
use super::tenants::tenant_of;
use super::views::drop_views;
use super::{Changes, FIRST_DATABASE, MINUTE_NS, check_free, check_limit, check_name};

/// The most shards of a bucket.
pub const SHARDS_MAX: u32 = 1_024;

const UNSYNCED_REPLICAS: &str =
    "WAL_SYNC 'false' needs REPLICA 1, because a replica must not forget what it has confirmed";

/// Names of schemas that are ours.
pub const SYSTEM_DATABASES: [&str; 5] =
    ["information_schema", "pg_catalog", "pg_temp", "usage_schema", "cluster_schema"];

/// Makes, changes and drops databases; other commands change nothing.
pub(super) fn define_database(
    catalog: &Catalog,
    command: Command,
    changes: &mut Changes,
) -> Result<()> {
    match command {
        Command::CreateDatabase { tenant, name, options } => {
            check_database_name(catalog, tenant, &name)?;
            check_options(&options)?;
            let tenant = tenant_of(catalog, tenant)?;
            if SYSTEM_DATABASES.contains(&name.as_str()) {
                return Err(Error::exists("database", &name));
            }
            let named = catalog.named_database(tenant.id, &name);
            check_free("database", &name, named.map(|one| one.drop_at))?;
            let first = tenant_of(catalog, tenant.first())?;
            check_count(catalog, first)?;
            check_limits(first, &options, None)?;
            check_wal_sync(catalog, tenant.id, &options)?;
            options.placement.map(|policy| policy_of(catalog, policy)).transpose()?;
            new_database(tenant.id, name, options, changes);
        }
        Command::AlterDatabase { database, change } => {
            alter_database(catalog, database, &change, changes)?;
        }
        Command::DefineRetention { tenant, database, retention } => {
            let found = catalog.database(tenant, &database);
            let found = found.ok_or_else(|| Error::not_found("database", &database))?;
            check_retention(catalog, found, &retention)?;
            changes.put(Entity::Database(Database { retention, ..Database::clone(found) }));
        }
        Command::DropDatabase { database } => drop_database(catalog, database, changes)?,
        Command::HideDatabase { database, drop_at } => {
            set_drop_at(catalog, droppable_database(catalog, database)?, Some(drop_at), changes);
        }
        Command::DropHiddenDatabase { database, drop_at } => {
            let found = catalog.database_by_id(database);
            if found.is_some_and(|found| found.drop_at == Some(drop_at)) {
                drop_database(catalog, database, changes)?;
            }
        }
        Command::RecoverDatabase { database } => {
            set_drop_at(catalog, database_of(catalog, database)?, None, changes);
        }
        _ => {}
    }
    Ok(())
}

/// Refuses one more database, if a tenant and those that share its limits have enough.
pub(super) fn check_count(catalog: &Catalog, first: &Tenant) -> Result<()> {
    let all = catalog.tenants_beside(first.id).flat_map(|one| catalog.named_databases(one.id));
    check_limit("max_databases", first.limits.databases, all.count() + 1)
}

/// Checks the name of a new database. With a slash it names a retention policy of a database that exists.
fn check_database_name(catalog: &Catalog, tenant: TenantId, name: &str) -> Result<()> {
    let parts = name.split_once('/');
    let parent =
        parts.and_then(|(parent, policy)| Some((catalog.database(tenant, parent)?, policy)));
    let Some((parent, policy)) = parent else { return check_name("database", name) };
    check_name("retention policy", policy)?;
    check_name("database", &name.replace('/', "_"))?;
    match catalog.retention_policy(parent, Some(policy)) {
        Some(holder) if holder.id == parent.id => Err(Error::exists("database", name)),
        _ => Ok(()),
    }
}

/// Hides or recovers a database, together with those of its policies that are in the same state.
fn set_drop_at(
    catalog: &Catalog,
    database: &Database,
    drop_at: Option<i64>,
    changes: &mut Changes,
) {
    let policies = catalog.policy_databases(database).map(AsRef::as_ref);
    for one in policies.filter(|policy| policy.drop_at == database.drop_at).chain([database]) {
        changes.put(Entity::Database(Database { drop_at, ..one.clone() }));
    }
}

/// Refuses options that a tenant's limits do not allow; of a change only what it changes is looked at.
pub(super) fn check_limits(
    tenant: &Tenant,
    options: &DatabaseOptions,
    before: Option<&DatabaseOptions>,
) -> Result<()> {
    let limits = &tenant.limits;
    if before.is_none_or(|before| before.shards != options.shards) {
        check_limit("max_shard_number", limits.shards, options.shards as usize)?;
    }
    if before.is_none_or(|before| before.replicas != options.replicas) {
        check_limit("max_replicate_number", limits.replicas, options.replicas as usize)?;
    }
    if before.is_none_or(|before| before.ttl != options.ttl) {
        check_age(tenant, options.ttl)?;
    }
    match options.downsample.longest() {
        Some(keep) if before.is_none_or(|before| before.downsample != options.downsample) => {
            check_age(tenant, keep)
        }
        _ => Ok(()),
    }
}

/// Refuses to keep anything for longer than a tenant may.
pub(super) fn check_age(tenant: &Tenant, keep: Span) -> Result<()> {
    let days = match keep {
        Span::Infinite => usize::MAX,
        // A part of a day is one more.
        Span::Ns(ttl) => usize::try_from((ttl - 1).div_euclid(DAY_NS) + 1).unwrap_or(0),
    };
    check_limit("max_retention_time", tenant.limits.retention_days, days)
}

/// Returns the options of a database made without any, as far as a tenant's limits let them be.
pub(super) fn options_within(catalog: &Catalog, limits: &ObjectLimits) -> DatabaseOptions {
    let mut options = catalog.with_default_replicas(default_options(), limits);
    if let Some(days) = limits.retention_days {
        options.ttl = Span::Ns(i64::from(days).saturating_mul(DAY_NS));
        options.vnode_duration_ns = (i64::from(days) / 12).max(1).saturating_mul(DAY_NS);
    }
    options
}

/// Returns the options of a database created without any.
pub(super) fn default_options() -> DatabaseOptions {
    DatabaseOptions {
        ttl: Span::Infinite,
        shards: 1,
        auto_shards: false,
        vnode_duration_ns: 365 * 86_400 * 1_000_000_000,
        replicas: 1,
        replica_mode: ReplicaMode::Unrecorded,
        is_resizing: false,
        precision: Precision::Ns,
        strict_write: false,
        max_memcache_bytes: None,
        memcache_partitions: None,
        wal_max_file_bytes: None,
        max_cache_readers: None,
        placement: None,
        wal_sync_off: false,
        windows_off: false,
        downsample: Downsample::default(),
        max_size_bytes: None,
        max_future_ns: None,
    }
}

pub(super) fn check_options(options: &DatabaseOptions) -> Result<()> {
    let refuse = |message: &str| Err(Error::refused(ErrorKind::InvalidInput, message));
    if options.shards == 0 || options.shards > SHARDS_MAX {
        return refuse("SHARD must be between 1 and 1024");
    }
    if options.vnode_duration_ns < MINUTE_NS {
        return refuse("VNODE_DURATION must be at least a minute");
    }
    if options.wal_sync_off && options.replicas > 1 {
        return refuse(UNSYNCED_REPLICAS);
    }
    if options.replicas == 0 {
        return refuse("REPLICA must be at least 1");
    }
    Ok(())
}

/// Refuses `WAL_SYNC 'false'` if it would silently cost a database the replicas that suit the cluster.
pub(super) fn check_wal_sync(
    catalog: &Catalog,
    tenant: TenantId,
    options: &DatabaseOptions,
) -> Result<()> {
    if options.wal_sync_off
        && catalog.follows_cluster(options)
        && catalog.auto_replicas(tenant, options, None) > 1
    {
        return Err(Error::refused(ErrorKind::InvalidInput, UNSYNCED_REPLICAS));
    }
    Ok(())
}

pub(super) fn new_database(
    tenant: TenantId,
    name: String,
    options: DatabaseOptions,
    changes: &mut Changes,
) {
    changes.counters.database += 1;
    let id = DatabaseId(changes.counters.database);
    let bucket_minute = (i64::MIN, 0);
    let retention = Retention::default();
    let database = Database {
        id,
        tenant,
        name,
        options,
        bucket_minute,
        drop_at: None,
        comment: None,
        enums: Vec::new(),
        routines: Vec::new(),
        retention,
        ttl_grace: None,
        expired: Box::default(),
        cold: Default::default(),
    };
    changes.put(Entity::Database(database));
}

pub(super) fn database_of(catalog: &Catalog, id: DatabaseId) -> Result<&Database> {
    let database = catalog.database_by_id(id);
    database.map(AsRef::as_ref).ok_or_else(|| Error::not_found("database", &id.to_string()))
}

fn alter_database(
    catalog: &Catalog,
    id: DatabaseId,
    change: &DatabaseChange,
    changes: &mut Changes,
) -> Result<()> {
    let mut database = database_of(catalog, id)?.clone();
    let options = &mut database.options;
    match change {
        DatabaseChange::Name(name) => return rename_database(catalog, id, name, changes),
        DatabaseChange::Ttl(ttl) => {
            options.ttl = *ttl;
            // Sealed buckets may take rows again.
            database.expired.sealed.clear();
        }
        DatabaseChange::MaxSize(bytes) => {
            let before = std::mem::replace(&mut options.max_size_bytes, *bytes);
            // As with a longer TTL, hidden rows return, and their times take rows again.
            if bytes.is_none_or(|bytes| Some(bytes) > before)
                && database.expired.size_horizon_ns.take().is_some()
            {
                database.expired.sealed.clear();
            }
        }
        DatabaseChange::MaxFuture(ns) => options.max_future_ns = *ns,
        DatabaseChange::TtlGrace(grace) => database.ttl_grace = Some(*grace),
        DatabaseChange::Shards(shards) => (options.shards, options.auto_shards) = (*shards, false),
        DatabaseChange::AutoShards => options.auto_shards = true,
        DatabaseChange::GrowShards(shards) if options.auto_shards && *shards > options.shards => {
            options.shards = *shards;
        }
        DatabaseChange::GrowShards(_) => return Ok(()),
        DatabaseChange::VnodeDuration(ns) => options.vnode_duration_ns = *ns,
        DatabaseChange::Replicas(count) => set_replicas(catalog, &mut database, Some(*count)),
        DatabaseChange::UnrecordedReplicas(count) => {
            (options.replicas, options.replica_mode) = (*count, ReplicaMode::Unrecorded);
            (options.is_resizing, database.retention.replication) = (false, None);
        }
        DatabaseChange::AutoReplicas => set_replicas(catalog, &mut database, None),
        DatabaseChange::Resized(count) => return end_resizing(catalog, id, *count, changes),
        DatabaseChange::StrictWrite(strict) => options.strict_write = *strict,
        DatabaseChange::MaxMemcache(bytes) => options.max_memcache_bytes = Some(*bytes),
        DatabaseChange::WalMaxFile(bytes) => options.wal_max_file_bytes = Some(*bytes),
        DatabaseChange::WalSync(is_on) => options.wal_sync_off = !is_on,
        DatabaseChange::Windows(are_on) => options.windows_off = !are_on,
        DatabaseChange::Downsample(steps) => {
            // The next drop must seal the hidden chunks whose windows a view may lose now.
            if std::mem::replace(&mut options.downsample, *steps) != *steps {
                for (table, entry) in &mut database.expired.tables {
                    if catalog.views_with_sets(*table).next().is_some() {
                        (entry.hidden_before_ns, entry.has_late_rows) = (None, false);
                    }
                }
            }
        }
        DatabaseChange::Placement(policy) => options.placement = *policy,
    }
    let (before, options) = (database_of(catalog, id)?.options, &database.options);
    check_options(options)?;
    check_limits(tenant_of(catalog, catalog.quota_id(database.tenant))?, options, Some(&before))?;
    if matches!(change, DatabaseChange::WalSync(_) | DatabaseChange::AutoReplicas) {
        check_wal_sync(catalog, database.tenant, options)?;
    }
    changes.put(Entity::Database(database));
    Ok(())
}

/// Gives a database a fixed number of replicas, or lets it follow the cluster.
fn set_replicas(catalog: &Catalog, database: &mut Database, count: Option<u32>) {
    database.retention.replication = None;
    (database.options.replicas, database.options.replica_mode) = match count {
        Some(count) => (count, catalog.fixed_replica_mode()),
        None => (1, ReplicaMode::Auto),
    };
    let wanted = catalog.replicas_of(database) as usize;
    let buckets = catalog.database_buckets(database.id);
    let mut sets = buckets.iter().flat_map(|bucket| &bucket.replica_sets);
    database.options.is_resizing = catalog.uses_formats(Formats::AUTO_REPLICAS)
        && sets.any(|set| {
            set.vnodes.len() != wanted || !set.vnodes.iter().all(|place| place.state.stays())
        });
}

/// Does nothing if the database has got another number of replicas meanwhile.
fn end_resizing(
    catalog: &Catalog,
    id: DatabaseId,
    count: u32,
    changes: &mut Changes,
) -> Result<()> {
    let database = database_of(catalog, id)?;
    if catalog.replicas_of(database) == count {
        let options = DatabaseOptions { is_resizing: false, ..database.options };
        changes.put(Entity::Database(Database { options, ..database.clone() }));
    }
    Ok(())
}

fn check_retention(catalog: &Catalog, database: &Database, retention: &Retention) -> Result<()> {
    check_name("retention policy", retention.own_name())?;
    check_name("retention policy", retention.default_name())?;
    let other = database.policy_database_name(retention.own_name());
    if !retention.is_dropped && catalog.named_database(database.tenant, &other).is_some() {
        return Err(Error::exists("database", &other));
    }
    Ok(())
}

fn droppable_database(catalog: &Catalog, id: DatabaseId) -> Result<&Database> {
    let database = database_of(catalog, id)?;
    if database.name == FIRST_DATABASE && catalog.instance(database.tenant).is_none() {
        let message = format!("database \"{FIRST_DATABASE}\" cannot be dropped");
        return Err(Error::refused(ErrorKind::Conflict, message));
    }
    Ok(database)
}

fn drop_database(catalog: &Catalog, id: DatabaseId, changes: &mut Changes) -> Result<()> {
    let database = droppable_database(catalog, id)?;
    let mut dropped = Vec::new();
    for one in catalog.policy_databases(database).map(AsRef::as_ref).chain([database]) {
        remove_database(catalog, one, changes);
        dropped.push(GrantObject::Database(one.id));
    }
    forget_objects(catalog, &dropped, changes);
    super::instances::forget_schemas(catalog, database.tenant, changes);
    Ok(())
}

pub(super) fn remove_database(catalog: &Catalog, database: &Database, changes: &mut Changes) {
    for table in catalog.relations_and_copies(database.id) {
        changes.delete(Key::Table(table.id));
    }
    drop_views(catalog, database.id, changes);
    drop_schedules(catalog, (database.tenant, Some(database.id)), changes);
    for bucket in catalog.database_buckets(database.id) {
        changes.delete(Key::Bucket(bucket.id));
    }
    changes.delete(Key::Database(database.id));
}
