//! InfluxDB 2's buckets. `database` is the default retention policy of a database, `database/policy` any other.
//!
//! Changes run as statements of InfluxQL, which are checked, listed and audited.

use std::sync::Arc;

use flux::Bucket;
use futures::future::BoxFuture;
use influxql::{PolicyOptions, Statement};
use meta::Database;
use model::sqlstate::{DUPLICATE_SCHEMA, UNDEFINED_OBJECT};
use model::time::Span;
use runtime::access::Need;
use session::Session;
use values::error::{Error, Result};

use crate::influxql::listings::all_databases;
use crate::influxql::{Defaults, execute};
use statements::ddl::retention;

/// Returns the ID of the organization that stands for the session's tenant.
pub fn organization_id(session: &Session) -> String {
    id(session.identity().tenant.0)
}

/// Lists the buckets of the tenant, by name.
///
/// # Errors
/// 42501 for a user who is no member of the tenant.
pub fn list(session: &Session) -> Result<Vec<Bucket>> {
    session.check(Need::See)?;
    let (catalog, mut buckets) = (session.catalog(), Vec::new());
    for database in all_databases(session) {
        buckets.extend(catalog.retention_policies(&database).into_iter().map(|policy| Bucket {
            name: match policy.is_default {
                true => database.name.clone(),
                false => format!("{}/{}", database.name, policy.name),
            },
            id: id(policy.database.id.0),
            organization_id: organization_id(session),
            retention_policy: policy.name.to_owned(),
            retention_ns: match policy.database.options.ttl {
                Span::Infinite => 0,
                Span::Ns(ttl) => ttl,
            },
        }));
    }
    buckets.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(buckets)
}

/// Finds a bucket by its ID.
///
/// # Errors
/// 42704 if the tenant has none.
pub async fn with_id(session: &Session, id: &str) -> Result<Bucket> {
    let find = || list(session).map(|all| all.into_iter().find(|bucket| bucket.id == id));
    if find()?.is_none() {
        session.database().meta().refresh().await;
    }
    find()?.ok_or_else(|| not_found(id))
}

/// Finds a bucket by its name.
///
/// # Errors
/// 42704 if the tenant has none.
pub async fn named(session: &Session, name: &str) -> Result<Bucket> {
    let (database, policy) = split(name);
    let holder = retention::resolve(session, database, policy).map_err(|_| not_found(name))?;
    with_id(session, &id(holder.id.0)).await
}

/// Creates a bucket that keeps rows for `retention_ns`, or for ever if that is 0.
///
/// # Errors
/// 42P06 if it exists; what CREATE DATABASE says.
pub fn create<'a>(
    session: &'a Arc<Session>,
    name: &'a str,
    retention_ns: i64,
) -> BoxFuture<'a, Result<Bucket>> {
    Box::pin(async move {
        session.database().meta().refresh().await;
        let (database, policy) = split(name);
        if retention::resolve(session, database, policy).is_ok() {
            let message = format!("bucket with name {name} already exists");
            return Err(Error::new(DUPLICATE_SCHEMA, message));
        }
        let existing = retention::database(session, database).ok();
        let default =
            existing.as_ref().map_or(meta::FIRST_POLICY, |one| one.retention.default_name());
        let (database, policy) =
            (database.to_owned(), options(policy.unwrap_or(default), retention_ns));
        let statement = match existing {
            Some(_) => Statement::CreateRetentionPolicy { database, policy },
            None => Statement::CreateDatabase { name: database, policy: Some(policy) },
        };
        run(session, statement).await?;
        Ok(Bucket { name: name.to_owned(), ..named(session, name).await? })
    })
}

/// Changes how long a bucket keeps rows.
///
/// # Errors
/// What ALTER RETENTION POLICY says.
pub fn retain<'a>(
    session: &'a Arc<Session>,
    bucket: &'a Bucket,
    retention_ns: i64,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let database = split(&bucket.name).0.to_owned();
        let policy = options(&bucket.retention_policy, retention_ns);
        run(session, Statement::AlterRetentionPolicy { database, policy }).await
    })
}

/// Drops a bucket. Its database goes with its last bucket, unless it has ordinary tables.
///
/// # Errors
/// What DROP DATABASE says.
pub fn remove<'a>(session: &'a Arc<Session>, bucket: &'a Bucket) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        session.database().meta().refresh().await;
        let database = retention::database(session, split(&bucket.name).0)?;
        let name = bucket.retention_policy.clone();
        let is_last =
            session.catalog().retention_policies(&database).iter().all(|one| one.name == name);
        // `public` cannot be dropped, and that also protects its series tables.
        let has_ordinary_tables = database.name != "public"
            && session.catalog().relations(database.id).any(|table| table.ordinary().is_some());
        let database = database.name.clone();
        let statement = match is_last && !has_ordinary_tables {
            true => Statement::DropDatabase { name: database },
            false => Statement::DropRetentionPolicy { database, name },
        };
        run(session, statement).await
    })
}

/// Finds the database that holds the rows of a bucket: the one that writes to it go to.
pub(super) async fn holder(session: &Session, name: &str) -> Result<Arc<Database>> {
    let (database, policy) = split(name);
    match retention::target(session, database, policy).await {
        Err(error) if error.names_unknown() => Err(not_found(name)),
        found => found,
    }
}

fn split(name: &str) -> (&str, Option<&str>) {
    let (database, policy) = name.split_once('/').unwrap_or((name, ""));
    (database, Some(policy).filter(|policy| !policy.is_empty()))
}

/// Clients want 16 hexadecimal digits that are not all zero.
pub(super) fn id(number: u32) -> String {
    format!("c0000000{number:08x}")
}

fn options(name: &str, retention_ns: i64) -> PolicyOptions {
    // With 0, the shard duration follows from the retention.
    let (duration, shard_duration) = (Some(retention_ns), Some(0));
    PolicyOptions { name: name.to_owned(), duration, shard_duration, ..PolicyOptions::default() }
}

async fn run(session: &Arc<Session>, statement: Statement) -> Result<()> {
    execute(session, &statement, &Defaults::default()).await.map(drop)
}

fn not_found(name: &str) -> Error {
    Error::new(UNDEFINED_OBJECT, format!("could not find bucket \"{name}\""))
}
