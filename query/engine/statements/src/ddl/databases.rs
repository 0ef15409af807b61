//! Databases: made, changed, dropped at once or after a while, brought back.

pub(crate) mod size;
pub(crate) mod ttl;

use std::sync::Arc;

use meta::{
    Catalog, Command, DatabaseChange, DatabaseOptions, Downsample, Formats, Precision, ReplicaMode,
    Retention,
};
use model::time::{Span, exact_span};
use model::{PolicyId, TenantId};
use sql::statement::definition::{AlterDatabaseOption, Definition, DropSpelling};
use values::error::{Error, Result};

use crate::backups::log::wait_for_archives;
use crate::cold;
use crate::ddl::dependents::{DropMode, drop_objects};
use crate::ddl::not_dropped;
use crate::ddl::restore;
use crate::ddl::skip;
use crate::ddl::submit;
use crate::nodes::require_formats;
use crate::output::Output;
use crate::policies::policy_of;
use crate::sealing::constraints::check_hidden_rows;
use model::time::DAY_NS;
use model::time::HOUR_NS;
use runtime::access::Need;
use session::Session;
use session::state::notice::Notice;

/// A query over all downsampled times should open about so many buckets: each costs a cluster a round trip.
const THIN_BUCKETS: i64 = 60;
/// ALTER DATABASE warns of more.
const THIN_BUCKETS_MANY: i64 = 4 * THIN_BUCKETS;
/// `COLD_AFTER` makes buckets no shorter than this, because cold ones stay for years.
const COLD_BUCKET_NS_MIN: i64 = 7 * DAY_NS;

pub(super) async fn define_database(
    session: &Arc<Session>,
    definition: &Definition,
) -> Result<Output> {
    let catalog = session.catalog();
    let tenant = session.identity().tenant;
    match definition {
        Definition::CreateDatabase { name, if_not_exists, options } => {
            session.check(Need::Extend)?;
            if *if_not_exists && catalog.database(tenant, name).is_some() {
                return Ok(skip(session, "database", name, "already exists", "CREATE DATABASE"));
            }
            let (written, mut options) = (options, options_of(options, &catalog, tenant)?);
            if session.restores_ddl() && options.replica_mode == ReplicaMode::Fixed {
                // A dump does not tell whether somebody chose the number.
                options.replica_mode = ReplicaMode::Unrecorded;
            }
            cold::check(session, written, None).await?;
            check_replicas(options.replicas, &catalog)?;
            require_formats_of(session, &options).await?;
            if !options.downsample.is_off() {
                advise_on_downsampling(session, &options);
            }
            let create = Command::CreateDatabase { tenant, name: name.clone(), options };
            let created = submit(session, create, "CREATE DATABASE").await?;
            cold::configure(session, name, written).await.map(|()| created)
        }
        Definition::AlterDatabase { name, option } => alter_database(session, name, option).await,
        Definition::RecoverDatabase { name, if_exists } => {
            let named = catalog.named_database(tenant, name);
            match named.filter(|one| one.drop_at.is_some()) {
                Some(database) => {
                    let database = database.id;
                    session.check(Need::own_schema(database))?;
                    submit(session, Command::RecoverDatabase { database }, "RECOVER DATABASE").await
                }
                None if *if_exists => {
                    Ok(skip(session, "database", name, "is not dropped", "RECOVER DATABASE"))
                }
                None => Err(not_dropped("database", "3F000", name)),
            }
        }
        Definition::DropDatabase { name, spelling: DropSpelling::Database, if_exists, .. }
            if session.is_restoring() =>
        {
            restore::drop_dumped_database(session, name, *if_exists)
        }
        Definition::DropDatabase { name, if_exists, spelling, after } => {
            match session.user_database(name) {
                Ok(database) => {
                    session.check(Need::own_schema(database.id))?;
                    if name == meta::FIRST_DATABASE && *spelling == DropSpelling::Database {
                        let message = format!("database \"{name}\" cannot be dropped");
                        return Err(Error::new(model::sqlstate::OBJECT_IN_USE, message)
                            .hint("drop its tables, or use DROP SCHEMA"));
                    }
                    restore::check_restricted_drop(session, &database, *spelling)?;
                    drop_database(session, database.id, *spelling, *after).await
                }
                Err(_) if *if_exists => {
                    Ok(skip(session, "database", name, "does not exist", "DROP DATABASE"))
                }
                Err(error) => Err(error),
            }
        }
        _ => Err(Error::internal("a database was expected")),
    }
}

/// Refuses options that some node would not understand.
pub(crate) async fn require_formats_of(session: &Session, options: &DatabaseOptions) -> Result<()> {
    if options.replica_mode == ReplicaMode::Auto {
        require_formats(session, Formats::AUTO_REPLICAS, "REPLICA 'auto'").await?;
    }
    Ok(())
}

async fn drop_database(
    session: &Arc<Session>,
    database: model::DatabaseId,
    spelling: DropSpelling,
    after_ns: Option<i64>,
) -> Result<Output> {
    if let Some(after_ns) = after_ns {
        let drop_at = session.database().old_by_ns().saturating_add(after_ns);
        return submit(session, Command::HideDatabase { database, drop_at }, "DROP DATABASE").await;
    }
    wait_for_archives(session, |one| one.id == database).await;
    Box::pin(super::partitions::alter::drop_across_schemas(session, database)).await?;
    let mode = if spelling == DropSpelling::Cascade { DropMode::Cascade } else { DropMode::Warn };
    drop_objects(session, vec![Command::DropDatabase { database }], mode)
        .await
        .map(|()| Output::Done("DROP DATABASE"))
}

#[allow(clippy::too_many_lines, reason = "one exhaustive match, with an arm for each option")]
async fn alter_database(
    session: &Arc<Session>,
    name: &str,
    option: &AlterDatabaseOption,
) -> Result<Output> {
    let catalog = session.catalog();
    let found = session.user_database(name)?;
    let database = found.id;
    session.check(Need::own_schema(database))?;
    let change = match *option {
        AlterDatabaseOption::RetentionPolicy(ref policy) => {
            let name = policy.as_ref().or(found.retention.name.as_ref()).cloned();
            let is_dropped = policy.is_none();
            let retention = Retention { name, is_dropped, ..found.retention.clone() };
            return define_retention(session, &found, retention).await;
        }
        AlterDatabaseOption::DefaultRetentionPolicy(ref policy) => {
            let retention = Retention { default: Some(policy.clone()), ..found.retention.clone() };
            return define_retention(session, &found, retention).await;
        }
        AlterDatabaseOption::Placement(ref policy) => {
            DatabaseChange::Placement(placement_of(&catalog, policy)?)
        }
        AlterDatabaseOption::Ttl(span) => {
            let commands =
                vec![Command::AlterDatabase { database, change: DatabaseChange::Ttl(span) }];
            let undo = ttl::set_ttl_statement(session, &found, found.options.ttl);
            Box::pin(ttl::submit_with_ttl(session, commands, (&found, span), &undo)).await?;
            return Ok(Output::Done("ALTER DATABASE"));
        }
        AlterDatabaseOption::Shard(shards) => DatabaseChange::Shards(shards),
        AlterDatabaseOption::AutoShards => DatabaseChange::AutoShards,
        AlterDatabaseOption::VnodeDuration(ns) => DatabaseChange::VnodeDuration(ns),
        AlterDatabaseOption::Replica(count) => {
            return Box::pin(set_replicas(session, database, count)).await;
        }
        AlterDatabaseOption::StrictWrite(strict) => DatabaseChange::StrictWrite(strict),
        AlterDatabaseOption::MaxMemcacheSize(bytes) => DatabaseChange::MaxMemcache(bytes),
        AlterDatabaseOption::WalMaxFileSize(bytes) => DatabaseChange::WalMaxFile(bytes),
        AlterDatabaseOption::Windows(are_on) => DatabaseChange::Windows(are_on),
        AlterDatabaseOption::Downsample(downsample) => {
            let before = session.user_database(name)?.options;
            advise_on_downsampling(session, &DatabaseOptions { downsample, ..before });
            warn_of_loss(session, &before, downsample);
            DatabaseChange::Downsample(downsample)
        }
        AlterDatabaseOption::ColdAfter(_) | AlterDatabaseOption::ColdStore(_) => {
            return cold::alter(session, &found, option).await;
        }
        AlterDatabaseOption::WalSync(true) if !found.options.wal_sync_off => {
            return Ok(Output::Done("ALTER DATABASE"));
        }
        AlterDatabaseOption::WalSync(is_on) => DatabaseChange::WalSync(is_on),
        AlterDatabaseOption::MaxSize(bytes) => {
            return Box::pin(size::set_max_size(session, &found, bytes)).await;
        }
        AlterDatabaseOption::MaxFuture(ns) => {
            return size::set_max_future(session, &found, ns).await;
        }
        AlterDatabaseOption::Precision(_) => return Err(fixed("PRECISION")),
        AlterDatabaseOption::MemcachePartitions(_) => return Err(fixed("MEMCACHE_PARTITIONS")),
        AlterDatabaseOption::MaxCacheReaders(_) => return Err(fixed("MAX_CACHE_READERS")),
    };
    let commands = vec![Command::AlterDatabase { database, change }];
    warn_of_shown_chunks(session, database, &commands[0]);
    check_hidden_rows(session, database, &commands).await?;
    session.submit_all(commands).await.map(|()| Output::Done("ALTER DATABASE"))
}

/// Changes REPLICA, and waits for the existing replica sets. In a transaction, they follow after COMMIT.
async fn set_replicas(
    session: &Arc<Session>,
    database: model::DatabaseId,
    count: Option<u32>,
) -> Result<Output> {
    let change = match count {
        Some(count) => {
            let catalog = session.catalog();
            check_replicas(count, &catalog)?;
            match catalog.database_by_id(database).filter(|_| session.restores_ddl()) {
                Some(found) => replicas_without_loss(&catalog, found, count),
                None => DatabaseChange::Replicas(count),
            }
        }
        None => {
            require_formats(session, Formats::AUTO_REPLICAS, "REPLICA 'auto'").await?;
            DatabaseChange::AutoReplicas
        }
    };
    session.submit_all(vec![Command::AlterDatabase { database, change }]).await?;
    if session.held().is_none()
        && let Err(error) = cluster::resize_sets(session.database().cluster(), database).await
    {
        // The change stands, and `problems` lists the sets until they have grown.
        session.notice(Notice::plain(format!("REPLICA is changed, but for now {error}")));
    }
    Ok(Output::Done("ALTER DATABASE"))
}

/// Returns the change to a number that a dump or an InfluxQL script names. It may be only their
/// default, so it takes no replica from existing rows, and `problems` lists the database.
pub(crate) fn replicas_without_loss(
    catalog: &Catalog,
    database: &meta::Database,
    count: u32,
) -> DatabaseChange {
    if count <= catalog.replicas_of(database) && catalog.uses_formats(Formats::AUTO_REPLICAS) {
        DatabaseChange::UnrecordedReplicas(count)
    } else {
        DatabaseChange::Replicas(count)
    }
}

/// Warns if a change of DOWNSAMPLE shows dropped chunks again, so that the next drop can seal or remove them.
fn warn_of_shown_chunks(session: &Session, database: model::DatabaseId, change: &Command) {
    let before = session.catalog();
    let Ok(after) = before.with(change) else { return };
    let hides = |catalog: &Catalog, table| {
        catalog
            .database_by_id(database)
            .is_some_and(|one| one.expired.hidden_before(table).is_some())
    };
    let shown =
        before.tables(database).filter(|one| hides(&before, one.id) && !hides(&after, one.id));
    for table in shown {
        let message = format!(
            "the dropped chunks of \"{}\" that waited to be downsampled are visible until the next drop: drop them before you change their rows",
            table.name
        );
        session.notice(Notice::warning(model::sqlstate::WARNING, message));
    }
}

async fn define_retention(
    session: &Session,
    database: &meta::Database,
    retention: Retention,
) -> Result<Output> {
    let (tenant, database) = (database.tenant, database.name.clone());
    submit(session, Command::DefineRetention { tenant, database, retention }, "ALTER DATABASE")
        .await
}

/// Tells of steps that have no effect, and of buckets that are too short for them.
fn advise_on_downsampling(session: &Session, options: &DatabaseOptions) {
    let is_idle = |tier: &meta::Tier| tier.keep <= options.ttl && options.max_size_bytes.is_none();
    for tier in options.downsample.tiers().filter(is_idle) {
        let [step, keep] = [Span::Ns(tier.step_ns), tier.keep].map(exact_span);
        let message =
            format!("DOWNSAMPLE step {step} has no effect until the TTL is shorter than {keep}");
        session.notice(Notice::plain(message));
    }
    if let Some(Span::Ns(keep)) = options.downsample.longest()
        && keep / options.vnode_duration_ns.max(1) > THIN_BUCKETS_MANY
    {
        let buckets = keep / options.vnode_duration_ns.max(1);
        let better = exact_span(Span::Ns(bucket_length(keep / THIN_BUCKETS)));
        let message = format!(
            "DOWNSAMPLE will keep {buckets} buckets, which slows long queries: consider VNODE_DURATION '{better}'"
        );
        session.notice(Notice::plain(message));
    }
}

/// Warns if new steps keep less than the present ones.
fn warn_of_loss(session: &Session, before: &DatabaseOptions, after: Downsample) {
    let of_rows = if before.max_size_bytes.is_some() { Span::Ns(0) } else { before.ttl };
    for old in before.downsample.tiers().filter(|old| old.keep > of_rows) {
        let covering = after.tiers().filter(|new| new.step_ns <= old.step_ns);
        let left = covering.map(|new| new.keep).fold(of_rows, Span::max);
        if left < old.keep {
            let [step, left] = [Span::Ns(old.step_ns), left].map(exact_span);
            let message = format!(
                "windows of {step} that are older than {left} will be removed for good, within a minute or two: until then, SET DOWNSAMPLE '{}' keeps them",
                before.downsample
            );
            session.notice(Notice::warning("01000", message));
        }
    }
}

/// Rounds a length of buckets down to whole days, or up to an hour.
fn bucket_length(ns: i64) -> i64 {
    if ns >= DAY_NS { ns / DAY_NS * DAY_NS } else { ns.max(HOUR_NS) }
}

/// Returns the placement policy of that name; none where it is empty.
fn placement_of(catalog: &Catalog, name: &str) -> Result<Option<PolicyId>> {
    if name.is_empty() {
        return Ok(None);
    }
    Ok(Some(policy_of(catalog, name)?.id))
}

fn fixed(option: &str) -> Error {
    Error::new("0A000", format!("{option} is fixed when a database is created"))
}

pub(crate) fn check_replicas(replicas: u32, catalog: &Catalog) -> Result<()> {
    let nodes = catalog.nodes().filter(|node| node.roles.data).count();
    if replicas as usize <= nodes {
        return Ok(());
    }
    let are = if nodes == 1 { "is" } else { "are" };
    let message = format!("REPLICA {replicas} needs {replicas} data nodes, there {are} {nodes}");
    Err(Error::new("53000", message))
}

/// Reads the options of CREATE DATABASE.
pub(crate) fn options_of(
    options: &[AlterDatabaseOption],
    catalog: &Catalog,
    tenant: TenantId,
) -> Result<DatabaseOptions> {
    let mut read = default_options(options, catalog, tenant);
    for (at, option) in options.iter().enumerate() {
        let same = |other: &AlterDatabaseOption| {
            std::mem::discriminant(other) == std::mem::discriminant(option)
        };
        if options[..at].iter().any(same) {
            return Err(Error::syntax("conflicting or redundant options"));
        }
        match *option {
            AlterDatabaseOption::Placement(ref policy) => {
                read.placement = placement_of(catalog, policy)?;
            }
            AlterDatabaseOption::Ttl(ttl) => read.ttl = ttl,
            AlterDatabaseOption::Shard(shards) => read.shards = shards,
            AlterDatabaseOption::AutoShards => read.auto_shards = true,
            AlterDatabaseOption::VnodeDuration(ns) => read.vnode_duration_ns = ns,
            AlterDatabaseOption::Replica(Some(count)) => {
                (read.replicas, read.replica_mode) = (count, catalog.fixed_replica_mode());
            }
            AlterDatabaseOption::Replica(None) => {
                (read.replicas, read.replica_mode) = (1, ReplicaMode::Auto);
            }
            AlterDatabaseOption::Precision(precision) => read.precision = precision,
            AlterDatabaseOption::StrictWrite(strict) => read.strict_write = strict,
            AlterDatabaseOption::MaxMemcacheSize(bytes) => read.max_memcache_bytes = Some(bytes),
            AlterDatabaseOption::MemcachePartitions(count) => {
                read.memcache_partitions = Some(count)
            }
            AlterDatabaseOption::WalMaxFileSize(bytes) => read.wal_max_file_bytes = Some(bytes),
            AlterDatabaseOption::MaxCacheReaders(count) => read.max_cache_readers = Some(count),
            AlterDatabaseOption::Windows(are_on) => read.windows_off = !are_on,
            AlterDatabaseOption::Downsample(steps) => read.downsample = steps,
            AlterDatabaseOption::WalSync(is_on) => read.wal_sync_off = !is_on,
            AlterDatabaseOption::MaxSize(bytes) => read.max_size_bytes = bytes,
            AlterDatabaseOption::MaxFuture(ns) => read.max_future_ns = ns,
            AlterDatabaseOption::ColdAfter(_) | AlterDatabaseOption::ColdStore(_) => {}
            AlterDatabaseOption::RetentionPolicy(_)
            | AlterDatabaseOption::DefaultRetentionPolicy(_) => {
                return Err(Error::syntax("retention policies are named by ALTER DATABASE"));
            }
        }
    }
    if read.vnode_duration_ns == 0 {
        read.vnode_duration_ns = default_duration_ns(&read, options);
    }
    Ok(read)
}

/// Returns what a new database has where `options` say nothing. A duration of 0 is still to be chosen.
fn default_options(
    options: &[AlterDatabaseOption],
    catalog: &Catalog,
    tenant: TenantId,
) -> DatabaseOptions {
    let limits = catalog.quota_tenant(tenant).map(|tenant| tenant.limits).unwrap_or_default();
    let mut read = DatabaseOptions {
        ttl: Span::Infinite,
        shards: 1,
        auto_shards: false,
        vnode_duration_ns: 0,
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
    };
    read = catalog.with_default_replicas(read, &limits);
    if let Some(defaults) = catalog.instance(tenant).and_then(|one| one.mode.schema_options) {
        let has_ttl = options.iter().any(|one| matches!(one, AlterDatabaseOption::Ttl(_)));
        read = DatabaseOptions {
            vnode_duration_ns: if has_ttl { 0 } else { defaults.vnode_duration_ns },
            ..defaults
        };
    }
    read
}

fn default_duration_ns(read: &DatabaseOptions, written: &[AlterDatabaseOption]) -> i64 {
    // Downsampled buckets stay for long, so they had better be few.
    let for_states = match read.downsample.longest() {
        Some(Span::Ns(keep)) => bucket_length(keep / THIN_BUCKETS).min(365 * DAY_NS),
        Some(Span::Infinite) => 90 * DAY_NS,
        None => 0,
    };
    // A bucket moves only after its end, so rows stay on the disks for up to twice COLD_AFTER.
    let for_cold =
        cold::after_ns(written).map_or(i64::MAX, |ns| bucket_length(ns.max(COLD_BUCKET_NS_MIN)));
    bucket_duration_ns(read.ttl).min(for_cold).max(for_states)
}

/// Returns the length of buckets that suits a TTL: a year, or a twelfth of it in whole days, at least an hour.
pub(crate) fn bucket_duration_ns(ttl: Span) -> i64 {
    match ttl {
        Span::Infinite => 365 * DAY_NS,
        Span::Ns(ttl) if ttl / 12 >= DAY_NS => ttl / 12 / DAY_NS * DAY_NS,
        Span::Ns(ttl) => (ttl / 12).max(HOUR_NS),
    }
}
