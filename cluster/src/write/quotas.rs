//! Admits rows by the limits of their tenant and their database, before anything is created for them.
//!
//! The catalog has the last word on buckets, and the leader of a replica set on series. The disk is
//! measured only when a tenant writes, so one that sleeps costs nothing.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use meta::{Catalog, Tenant};
use model::{DatabaseId, Points, TenantId, TimeRange};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::Cluster;
use crate::census::sets;
use crate::error::{Error, Result};
use crate::write::router::{missing_bucket, new_bucket_start};
use crate::write::series_limit;

/// A measurement holds for so long. Other nodes write too.
const MEASUREMENT_AGE_MAX: Duration = Duration::from_secs(5);
/// A full tenant is measured again after so long, or after a change of the catalog.
const FULL_AGE_MAX: Duration = Duration::from_millis(500);
/// Between two measurements a node admits at least this share of the limit.
const STEP_SHARE: u64 = 50;

/// The last measurement of each tenant with `max_disk_bytes`.
#[derive(Debug, Default)]
pub(crate) struct DiskQuotas(Mutex<HashMap<TenantId, Arc<LastMeasurement>>>);

type LastMeasurement = tokio::sync::Mutex<Option<Measurement>>;

#[derive(Debug)]
struct Measurement {
    stored_bytes: u64,
    /// The bytes that this node has admitted since, in all replicas and before compression.
    admitted_bytes: u64,
    taken_at: Instant,
    catalog_version: u64,
}

/// Admits new rows of so many bytes. They may have to wait for `MAX_SIZE`.
///
/// # Errors
/// `DiskLimit`.
pub fn admit_rows(
    cluster: &Cluster,
    database: DatabaseId,
    bytes: u64,
) -> BoxFuture<'_, Result<()>> {
    Box::pin(async move {
        let options = cluster.catalog().database_by_id(database).map(|found| found.options);
        if let Some(max_bytes) = options.and_then(|options| options.max_size_bytes) {
            cluster.size_limits.pace(database, max_bytes, bytes).await;
        }
        check_disk(cluster, database, bytes).await
    })
}

/// Returns whether a database lacks a bucket for some times.
pub fn lacks_bucket(catalog: &Catalog, database: DatabaseId, times: &[i64]) -> bool {
    missing_bucket(catalog, database, times).is_some()
}

/// Refuses rows for which a table, a column or a bucket is about to be created, if a limit of their
/// tenant would refuse them afterwards. Only their series and times are read.
///
/// # Errors
/// `DiskLimit`, `SeriesLimit`; the catalog's refusal of more buckets.
pub fn check_before_creating<'a>(
    cluster: &'a Cluster,
    database: DatabaseId,
    rows: &'a [Points],
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let times: Vec<&[i64]> = rows.iter().map(|points| points.times.as_slice()).collect();
        check_buckets(cluster, database, &times).await?;
        series_limit::check_ahead(cluster, database, rows).await
    })
}

/// Does [`check_before_creating`] if the rows lack a bucket.
pub(crate) async fn check_new_buckets(
    cluster: &Cluster,
    database: DatabaseId,
    rows: &[Points],
) -> Result<()> {
    let catalog = cluster.catalog();
    let is_limited = catalog.limited_tenant(database).is_some_and(|tenant| {
        let limits = &tenant.limits;
        limits.buckets.is_some() || limits.series.is_some() || limits.disk_bytes.is_some()
    });
    if is_limited && rows.iter().any(|points| lacks_bucket(&catalog, database, &points.times)) {
        return check_before_creating(cluster, database, rows).await;
    }
    Ok(())
}

/// Refuses the buckets that some times lack, if the tenant is full or may not have them all.
pub(crate) async fn check_buckets(
    cluster: &Cluster,
    database: DatabaseId,
    times: &[&[i64]],
) -> Result<()> {
    check_disk(cluster, database, 0).await?;
    let catalog = cluster.catalog();
    let is_limited =
        catalog.limited_tenant(database).is_some_and(|tenant| tenant.limits.buckets.is_some());
    let Some(found) = catalog.database_by_id(database).filter(|_| is_limited) else {
        return Ok(());
    };
    let (mut starts, mut known) = (BTreeSet::new(), TimeRange::EMPTY);
    for time in times.iter().copied().flatten() {
        if known.contains(*time) {
            continue;
        }
        match catalog.bucket_of(database, *time) {
            Some(bucket) => known = bucket.times,
            None => _ = starts.insert(new_bucket_start(found, *time)),
        }
    }
    Ok(catalog.check_room_for_buckets(database, starts.len())?)
}

/// Refuses rows once the tenant stores as much as it may. The write that crosses the limit passes,
/// because nobody knows yet how well it compresses.
async fn check_disk(cluster: &Cluster, database: DatabaseId, bytes: u64) -> Result<()> {
    let catalog = cluster.catalog();
    let Some(tenant) = catalog.limited_tenant(database) else { return Ok(()) };
    let Some(max) = tenant.limits.disk_bytes else { return Ok(()) };
    let shared = cluster.disk_quotas.measurement_of(&catalog, tenant.id);
    // The writers of a tenant share one measurement.
    let mut last = shared.lock().await;
    let mut measurement = match last.take() {
        Some(measurement) if measurement.holds(max, catalog.version()) => measurement,
        _ => Box::pin(Measurement::take(cluster, &catalog, tenant, max)).await,
    };
    let stored = measurement.stored_bytes;
    if stored < max {
        let replicas =
            catalog.database_by_id(database).map_or(1, |found| catalog.replicas_of(found));
        measurement.admitted_bytes += bytes * u64::from(replicas);
    }
    *last = Some(measurement);
    if stored < max {
        Ok(())
    } else {
        Err(Error::DiskLimit { tenant: tenant.name.clone(), max, stored })
    }
}

impl DiskQuotas {
    fn measurement_of(&self, catalog: &Catalog, tenant: TenantId) -> Arc<LastMeasurement> {
        let mut all = self.0.lock();
        // Dropped tenants are forgotten before the map grows.
        if !all.contains_key(&tenant) && all.len() == all.capacity() {
            all.retain(|id, _| catalog.tenant_by_id(*id).is_some());
        }
        Arc::clone(all.entry(tenant).or_default())
    }
}

impl Measurement {
    async fn take(cluster: &Cluster, catalog: &Catalog, tenant: &Tenant, max: u64) -> Self {
        let databases = catalog.limited_databases(tenant);
        let mut stored = stored_bytes(cluster, &databases, u64::MAX).await;
        if stored.with_memory >= max && stored.with_memory > stored.on_disk {
            // Rows shrink in files, so a tenant is full only by those.
            stored = stored_bytes(cluster, &databases, 1).await;
        }
        Self {
            stored_bytes: stored.with_memory,
            admitted_bytes: 0,
            taken_at: Instant::now(),
            catalog_version: catalog.version(),
        }
    }

    fn holds(&self, max: u64, catalog_version: u64) -> bool {
        let age = self.taken_at.elapsed();
        if self.stored_bytes >= max {
            return age < FULL_AGE_MAX && catalog_version == self.catalog_version;
        }
        // Half of the room is left to the writers on other nodes.
        let step_bytes = ((max - self.stored_bytes) / 2).max(max / STEP_SHARE);
        age < MEASUREMENT_AGE_MAX && self.admitted_bytes < step_bytes
    }
}

/// The bytes of all replicas.
#[derive(Default)]
struct StoredBytes {
    on_disk: u64,
    with_memory: u64,
}

async fn stored_bytes(
    cluster: &Cluster,
    databases: &[DatabaseId],
    flush_bytes: u64,
) -> StoredBytes {
    let sizes = sets::measure(cluster, databases, flush_bytes).await;
    let (catalog, mut sum) = (cluster.catalog(), StoredBytes::default());
    for (id, size) in sizes {
        let Some((_, set)) = catalog.replica_set(id) else { continue };
        let replicas = set.vnodes.iter().filter(|place| place.state.counts()).count() as u64;
        sum.on_disk += size.disk_bytes * replicas;
        sum.with_memory += (size.disk_bytes + size.memory_bytes) * replicas;
    }
    sum
}
