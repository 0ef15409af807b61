//! Databases and their retention policies: which of our databases holds a policy's rows, and the statements
//! that define them. Repeating a definition changes nothing, as in InfluxDB.

use std::sync::Arc;

use futures::future::BoxFuture;
use influxql::{PolicyOptions, Series, Statement, Value, format_go_duration};
use meta::{
    Catalog, Command, Database, DatabaseChange, DatabaseOptions, FIRST_POLICY, ReplicaMode,
    Retention,
};
use model::time::DAY_NS;
use model::time::HOUR_NS;
use model::time::Span;
use runtime::access::{Need, Object};
use session::Session;
use sql::statement::definition::{Definition, DropSpelling};
use values::error::{Error, Result};

use crate::ddl;
use crate::ddl::databases::{bucket_duration_ns, options_of, replicas_without_loss, ttl};

/// A retention policy's terms as InfluxQL shows them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Terms {
    /// 0 is for ever.
    duration_ns: i64,
    shard_duration_ns: i64,
    /// `None` follows the cluster.
    replication: Option<u32>,
}

/// Finds a database. One that is a policy of another has no name in InfluxQL.
pub fn database(session: &Session, name: &str) -> Result<Arc<Database>> {
    let found = session.catalog().database(session.identity().tenant, name).cloned();
    let found = found.filter(|database| !database.is_retention_policy());
    found.ok_or_else(|| Error::new("3F000", format!("database not found: {name}")))
}

/// Finds the database that holds the rows of a retention policy; no policy or an empty name means the default.
pub fn resolve(session: &Session, name: &str, policy: Option<&str>) -> Result<Arc<Database>> {
    let database = database(session, name)?;
    let found = session.catalog().retention_policy(&database, policy).cloned();
    found.ok_or_else(|| policy_not_found(&database, policy))
}

/// Finds the database that takes the rows which are written to a retention policy of the session's database.
/// A database for which no policy was ever defined takes them itself, whatever policy they name.
///
/// # Errors
/// 3F000 for a database, 42704 for a policy that does not exist.
pub fn write_target<'a>(
    session: &'a Session,
    policy: Option<&'a str>,
) -> BoxFuture<'a, Result<Arc<Database>>> {
    Box::pin(async move { target(session, &session.database_name(), policy).await })
}

/// Does the same for any database.
pub async fn target(session: &Session, name: &str, policy: Option<&str>) -> Result<Arc<Database>> {
    let find = || {
        let database = session.user_database(name)?;
        let found = session.catalog().retention_policy(&database, policy).cloned();
        Ok::<_, Error>((found, database))
    };
    if let Ok((Some(found), _)) = find() {
        return Ok(found);
    }
    // Another node may just have created it.
    session.database().meta().refresh().await;
    let (found, database) = find()?;
    let has_policies = !database.retention.is_unset()
        || session.catalog().policy_databases(&database).next().is_some();
    match found {
        Some(found) => Ok(found),
        None if has_policies => Err(policy_not_found(&database, policy)),
        None => Ok(database),
    }
}

/// Runs SHOW RETENTION POLICIES.
pub fn list(session: &Session, name: &str) -> Result<Vec<Series>> {
    let (database, catalog) = (database(session, name)?, session.catalog());
    let rows = catalog.retention_policies(&database).into_iter().map(|policy| {
        let terms = Terms::of(policy.database);
        vec![
            policy.name.into(),
            format_go_duration(terms.duration_ns).into(),
            format_go_duration(terms.shard_duration_ns).into(),
            Value::Integer(shown_replication(&catalog, policy.database).into()),
            Value::Boolean(policy.is_default),
        ]
    });
    let columns =
        ["name", "duration", "shardGroupDuration", "replicaN", "default"].map(str::to_owned).into();
    Ok(vec![Series { columns, rows: rows.collect(), ..Series::default() }])
}

/// Runs CREATE DATABASE. The database holds the policy that follows WITH itself.
pub async fn create_database(
    session: &Arc<Session>,
    name: &str,
    policy: Option<&PolicyOptions>,
) -> Result<()> {
    session.check(Need::Govern)?;
    check_name(name)?;
    let Some(policy) = policy else {
        let (name, options) = (name.to_owned(), Vec::new());
        let create = Definition::CreateDatabase { name, if_not_exists: true, options };
        return ddl::define(session, &create).await.map(drop);
    };
    let own = if policy.name.is_empty() { FIRST_POLICY } else { &policy.name };
    check_name(own)?;
    let (catalog, tenant) = (session.catalog(), session.identity().tenant);
    let defaults = options_of(&[], &catalog, tenant)?;
    let terms = Terms::new(policy, &defaults)?;
    if let Ok(database) = database(session, name) {
        if catalog.retention_policies(&database).is_empty() {
            let policy = PolicyOptions { name: own.to_owned(), default: true, ..policy.clone() };
            return create_policy(session, name, &policy).await;
        }
        let default = catalog.retention_policy(&database, None);
        let is_same = database.retention.default_name() == own
            && default.is_some_and(|default| has_terms(&catalog, default, policy));
        return if is_same { Ok(()) } else { Err(conflict()) };
    }
    let (options, mut retention) = terms.stored(&catalog, defaults);
    retention.name = (own != FIRST_POLICY).then(|| own.to_owned());
    let mut commands = vec![Command::CreateDatabase { tenant, name: name.to_owned(), options }];
    commands.extend((!retention.is_unset()).then(|| Command::DefineRetention {
        tenant,
        database: name.to_owned(),
        retention,
    }));
    session.submit_all(commands).await
}

/// Runs DROP DATABASE, which drops its policies too.
pub async fn drop_database(session: &Arc<Session>, name: &str) -> Result<()> {
    if database(session, name).is_err() {
        return Ok(());
    }
    let (name, spelling) = (name.to_owned(), DropSpelling::Cascade);
    ddl::define(session, &Definition::DropDatabase { name, if_exists: true, spelling, after: None })
        .await
        .map(drop)
}

/// Runs CREATE RETENTION POLICY. The policy has the other options of its database, such as SHARD.
pub async fn create_policy(
    session: &Arc<Session>,
    name: &str,
    policy: &PolicyOptions,
) -> Result<()> {
    session.check(Need::Govern)?;
    check_name(&policy.name)?;
    let defaults = options_of(&[], &session.catalog(), session.identity().tenant)?;
    let terms = Terms::new(policy, &defaults)?;
    let (database, catalog) = (database(session, name)?, session.catalog());
    if let Some(existing) = catalog.retention_policy(&database, Some(&policy.name)) {
        if (Terms { replication: terms.replication, ..Terms::of(existing) }) != terms
            || !has_replication(&catalog, existing, policy)
        {
            return Err(Error::new("42710", "retention policy already exists"));
        }
        let is_default = database.retention.default_name() == policy.name;
        return if policy.default && !is_default { Err(conflict()) } else { Ok(()) };
    }
    let mut commands = Vec::new();
    let mut own = database.retention.clone();
    if policy.name == own.own_name() {
        own = Retention { is_dropped: false, ..terms.apply(&catalog, &database, &mut commands) };
    } else {
        let (options, retention) = terms.stored(&catalog, database.options);
        let (tenant, name) = (database.tenant, database.policy_database_name(&policy.name));
        commands.push(Command::CreateDatabase { tenant, name: name.clone(), options });
        commands.push(Command::DefineRetention { tenant, database: name, retention });
    }
    if policy.default {
        own.default = Some(policy.name.clone());
    }
    commands.extend(redefinition(&database, own));
    session.submit_all(commands).await
}

/// Runs ALTER RETENTION POLICY.
pub async fn alter_policy(
    session: &Arc<Session>,
    name: &str,
    policy: &PolicyOptions,
) -> Result<()> {
    let (database, holder) =
        (database(session, name)?, resolve(session, name, Some(&policy.name))?);
    let changed = if policy.default { database.id } else { holder.id };
    session.check(Need::Define(Object::database(changed)))?;
    let before = Terms::of(&holder);
    let duration_ns = policy.duration.map_or(Ok(before.duration_ns), checked_duration)?;
    let shard_duration_ns = match policy.shard_duration {
        Some(asked) => shard_duration_ns(Some(asked), duration_ns),
        None => before.shard_duration_ns,
    };
    let replication = asked_replication(policy, before.replication);
    let terms = Terms { duration_ns, shard_duration_ns, replication }.checked()?;
    let mut commands = Vec::new();
    let mut own = terms.apply(&session.catalog(), &holder, &mut commands);
    if holder.id != database.id {
        commands.extend(redefinition(&holder, own));
        own = database.retention.clone();
    }
    if policy.default {
        own.default = Some(policy.name.clone());
    }
    commands.extend(redefinition(&database, own));
    let (name, duration) = (policy.name.clone(), Some(before.duration_ns));
    let policy = PolicyOptions { name, duration, ..PolicyOptions::default() };
    let undo =
        Statement::AlterRetentionPolicy { database: database.name.clone(), policy }.to_string();
    Box::pin(ttl::submit_with_ttl(session, commands, (&holder, terms.ttl()), &undo)).await
}

/// Runs DROP RETENTION POLICY. Of the policy that a database holds itself, the series tables are dropped.
pub async fn drop_policy(session: &Session, name: &str, policy: &str) -> Result<()> {
    let Ok(holder) = resolve(session, name, Some(policy)) else { return Ok(()) };
    if policy.is_empty() {
        return Ok(());
    }
    session.check(Need::Define(Object::database(holder.id)))?;
    if holder.is_retention_policy() {
        return session.submit_all(vec![Command::DropDatabase { database: holder.id }]).await;
    }
    let catalog = session.catalog();
    let tables = catalog.tables(holder.id).map(|table| Command::DropTable { table: table.id });
    let dropped = Retention { is_dropped: true, ..holder.retention.clone() };
    session.submit_all(tables.chain(redefinition(&holder, dropped)).collect()).await
}

impl Terms {
    fn new(policy: &PolicyOptions, defaults: &DatabaseOptions) -> Result<Self> {
        let duration_ns = checked_duration(policy.duration.unwrap_or(0))?;
        let shard_duration_ns = shard_duration_ns(policy.shard_duration, duration_ns);
        let replication = asked_replication(policy, fixed_replicas(defaults));
        Self { duration_ns, shard_duration_ns, replication }.checked()
    }

    fn of(holder: &Database) -> Self {
        let duration_ns = match holder.options.ttl {
            Span::Infinite => 0,
            Span::Ns(ttl) => ttl,
        };
        Self {
            duration_ns,
            shard_duration_ns: shard_duration_ns(holder.retention.shard_duration_ns, duration_ns),
            replication: holder.retention.replication.or(fixed_replicas(&holder.options)),
        }
    }

    fn ttl(self) -> Span {
        if self.duration_ns == 0 { Span::Infinite } else { Span::Ns(self.duration_ns) }
    }

    fn checked(self) -> Result<Self> {
        if self.duration_ns > 0 && self.duration_ns < self.shard_duration_ns {
            let message = "retention policy duration must be greater than the shard duration";
            return Err(invalid(message));
        }
        Ok(self)
    }

    /// Returns how the catalog stores these terms. There are no more replicas than data nodes.
    fn stored(self, catalog: &Catalog, others: DatabaseOptions) -> (DatabaseOptions, Retention) {
        let ttl = self.ttl();
        let nodes = catalog.nodes().filter(|node| node.roles.data).count();
        let most = u32::try_from(nodes).unwrap_or(u32::MAX);
        let replicas = self.replication.unwrap_or(1).min(most).max(1);
        let replica_mode =
            if self.replication.is_some() { ReplicaMode::Unrecorded } else { ReplicaMode::Auto };
        let vnode_duration_ns =
            if ttl == others.ttl { others.vnode_duration_ns } else { bucket_duration_ns(ttl) };
        let is_usual = self.shard_duration_ns == shard_duration_ns(None, self.duration_ns);
        let retention = Retention {
            shard_duration_ns: (!is_usual).then_some(self.shard_duration_ns),
            replication: self.replication.filter(|asked| *asked != replicas),
            ..Retention::default()
        };
        let others = DatabaseOptions { replicas, replica_mode, is_resizing: false, ..others };
        (DatabaseOptions { ttl, vnode_duration_ns, ..others }, retention)
    }

    /// Adds the commands that give a database the options of these terms; returns what else it must store.
    fn apply(self, catalog: &Catalog, holder: &Database, commands: &mut Vec<Command>) -> Retention {
        let (options, Retention { shard_duration_ns, replication, .. }) =
            self.stored(catalog, holder.options);
        let mut changes = vec![
            DatabaseChange::Ttl(options.ttl),
            DatabaseChange::VnodeDuration(options.vnode_duration_ns),
        ];
        let mut retention = Retention { shard_duration_ns, ..holder.retention.clone() };
        if self.replication != Self::of(holder).replication {
            changes.push(match self.replication {
                Some(_) => replicas_without_loss(catalog, holder, options.replicas),
                None => DatabaseChange::AutoReplicas,
            });
            retention.replication = replication;
        }
        let database = holder.id;
        commands
            .extend(changes.into_iter().map(|change| Command::AlterDatabase { database, change }));
        retention
    }
}

fn fixed_replicas(options: &DatabaseOptions) -> Option<u32> {
    (options.replica_mode != ReplicaMode::Auto).then_some(options.replicas)
}

/// Returns the replication after a statement. InfluxQL demands REPLICATION, and scripts say 1 without
/// meaning it. So that lets a database go on following the cluster.
fn asked_replication(policy: &PolicyOptions, before: Option<u32>) -> Option<u32> {
    policy.replication.filter(|count| *count > 1 || before.is_some()).or(before)
}

fn has_replication(catalog: &Catalog, holder: &Database, policy: &PolicyOptions) -> bool {
    asked_replication(policy, Terms::of(holder).replication)
        .is_none_or(|count| count == shown_replication(catalog, holder))
}

fn shown_replication(catalog: &Catalog, holder: &Database) -> u32 {
    holder.retention.replication.unwrap_or_else(|| catalog.replicas_of(holder))
}

/// Returns whether the policy of a database has the terms that a statement asks for.
fn has_terms(catalog: &Catalog, holder: &Database, policy: &PolicyOptions) -> bool {
    let terms = Terms::of(holder);
    policy.duration.is_none_or(|duration| duration == terms.duration_ns)
        && has_replication(catalog, holder, policy)
        && shard_duration_ns(policy.shard_duration, terms.duration_ns) == terms.shard_duration_ns
}

/// Returns the shard duration that InfluxDB chooses.
fn shard_duration_ns(asked: Option<i64>, duration_ns: i64) -> i64 {
    match asked.filter(|asked| *asked != 0) {
        Some(asked) => asked.max(HOUR_NS),
        None if duration_ns == 0 || duration_ns >= 180 * DAY_NS => 7 * DAY_NS,
        None if duration_ns >= 2 * DAY_NS => DAY_NS,
        None => HOUR_NS,
    }
}

fn checked_duration(duration_ns: i64) -> Result<i64> {
    if duration_ns != 0 && duration_ns < HOUR_NS {
        return Err(invalid("retention policy duration must be at least 1h0m0s"));
    }
    Ok(duration_ns)
}

fn check_name(name: &str) -> Result<()> {
    let is_wrong = |letter: char| letter.is_control() || matches!(letter, '/' | '\\');
    if matches!(name, "" | "." | "..") || name.contains(is_wrong) {
        return Err(invalid("invalid name"));
    }
    Ok(())
}

/// Returns the command that stores a database's definitions, if they change.
fn redefinition(database: &Database, retention: Retention) -> Option<Command> {
    let (tenant, name) = (database.tenant, database.name.clone());
    (retention != database.retention).then_some(Command::DefineRetention {
        tenant,
        database: name,
        retention,
    })
}

fn invalid(message: &str) -> Error {
    Error::new("22023", message)
}

fn conflict() -> Error {
    Error::new("42710", "retention policy conflicts with an existing policy")
}

fn policy_not_found(database: &Database, policy: Option<&str>) -> Error {
    let name = policy.filter(|name| !name.is_empty()).unwrap_or(database.retention.default_name());
    Error::new("42704", format!("retention policy not found: {name}"))
}

/// Creates a database and the policies that it lacks. Those that exist stay as they are.
pub(crate) fn create_missing<'a>(
    session: &'a Arc<Session>,
    name: &'a str,
    mut policies: Vec<PolicyOptions>,
) -> BoxFuture<'a, Result<()>> {
    policies.retain(|policy| !policy.name.is_empty());
    policies.sort_by_key(|policy| !policy.default);
    Box::pin(async move {
        if session.user_database(name).is_err() {
            create_database(session, name, policies.first()).await?;
        }
        for policy in policies {
            let (database, catalog) = (session.user_database(name)?, session.catalog());
            if catalog.retention_policy(&database, Some(&policy.name)).is_some() {
                continue;
            }
            // Another default would hide the rows that the database has.
            let is_unused = catalog.relations(database.id).next().is_none()
                && database.retention.default.is_none();
            let (default, replication) =
                (policy.default && is_unused, fixed_replicas(&database.options));
            let policy = PolicyOptions { default, replication, ..policy };
            create_policy(session, name, &policy).await?;
        }
        Ok(())
    })
}
