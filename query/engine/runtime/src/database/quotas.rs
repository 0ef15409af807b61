//! What a tenant may ask for on this node: rates, statements at once, memory of its queries, rows.
//!
//! A rate is a token bucket that all nodes share (`meta`), and a bucket here that is filled from it: only
//! what the bucket here lacks is asked for, together with `local_max` more. Where no meta member answers,
//! statements pass: a limit is no reason to stand still.

use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use datafusion::common::{DataFusionError, Result as DfResult};
use datafusion::execution::memory_pool::{
    MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation,
};
use datafusion::execution::runtime_env::RuntimeEnv;
use execution::storage_error::storage_error;
use futures::future::BoxFuture;
use meta::{Catalog, Rate, RateGroup, Tenant};
use model::{DatabaseId, Points, TenantId};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use values::error::{Error, Result};

use crate::database::QueryRuntime;
use crate::database::memory_ledger::MemoryLedger;
use crate::database::running::Running;

/// The buckets and the memory of the tenants of this node.
#[derive(Debug)]
pub struct Quotas {
    buckets: Mutex<HashMap<(TenantId, RateGroup), Arc<Bucket>>>,
    memory: Mutex<HashMap<TenantId, Arc<MemoryLedger>>>,
    creation_turns: TenantPlaces,
}

impl Default for Quotas {
    fn default() -> Self {
        let creation_turns = TenantPlaces::new(1);
        Self { buckets: Mutex::default(), memory: Mutex::default(), creation_turns }
    }
}

/// The most of some resource of a node, such as threads or sessions, that each tenant may hold.
#[derive(Debug)]
pub struct TenantPlaces {
    places_max: usize,
    in_use: Mutex<HashMap<TenantId, Weak<Semaphore>>>,
}

impl TenantPlaces {
    /// Gives each tenant so many places.
    pub fn new(places_max: usize) -> Self {
        Self { places_max, in_use: Mutex::default() }
    }

    /// Returns the places of a tenant. Take owned permits: the count lives as long as they do.
    pub fn of(&self, tenant: TenantId) -> Arc<Semaphore> {
        let mut in_use = self.in_use.lock();
        in_use.get(&tenant).and_then(Weak::upgrade).unwrap_or_else(|| {
            in_use.retain(|_, places| places.strong_count() > 0);
            let places = Arc::new(Semaphore::new(self.places_max));
            in_use.insert(tenant, Arc::downgrade(&places));
            places
        })
    }
}

/// How long a statement waits for tokens of the shared bucket before it passes without.
const TIMEOUT: Duration = Duration::from_millis(300);
/// How long nobody asks again after that.
const PAUSE: Duration = Duration::from_secs(1);

/// How long a write waits for its turn to create tables before it goes on without.
const TURN_TIMEOUT: Duration = Duration::from_secs(10);

type Bucket = Mutex<Tokens>;

#[derive(Debug)]
struct Tokens {
    rate: Rate,
    /// Below 0 where more was given than there was.
    left: i64,
    /// No meta member answered lately.
    unanswered: Option<Instant>,
}

impl Tokens {
    fn new(rate: Rate) -> Self {
        Self { rate, left: whole(rate.local_initial), unanswered: None }
    }

    /// Takes tokens where they are there, else returns how many to ask for.
    fn take(&mut self, rate: Rate, count: i64) -> Option<u64> {
        if self.rate != rate {
            *self = Self::new(rate);
        }
        if self.left >= count {
            self.left -= count;
            return None;
        }
        let missing = count.saturating_sub(self.left).unsigned_abs();
        Some(missing.saturating_add(rate.local_max))
    }
}

fn whole(count: u64) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

/// Asks in the name of a tenant.
#[derive(Clone, Debug)]
pub struct Admission {
    database: Arc<QueryRuntime>,
    tenant: TenantId,
}

impl Admission {
    pub fn new(database: &Arc<QueryRuntime>, tenant: TenantId) -> Self {
        Self { database: Arc::clone(database), tenant }
    }

    /// Takes `count` from what the tenant may still have of a group.
    ///
    /// # Errors
    /// 53400 where there is less.
    pub async fn take(&self, group: RateGroup, count: u64) -> Result<()> {
        let catalog = self.database.catalog();
        let Some(tenant) = catalog.tenant_by_id(self.tenant) else { return Ok(()) };
        let Some(rate) = tenant.rates.get(&group) else { return Ok(()) };
        let (rate, count) = (*rate, whole(count));
        let bucket = self.database.quotas().bucket((self.tenant, group), rate);
        let wanted = {
            let mut tokens = bucket.lock();
            match tokens.take(rate, count) {
                None => return Ok(()),
                Some(_) if tokens.unanswered.is_some_and(|at| at.elapsed() < PAUSE) => {
                    return Ok(());
                }
                Some(wanted) => wanted,
            }
        };
        // More than there can ever be is not asked for.
        let most = rate.remote_max.saturating_add(rate.local_max);
        if wanted <= most.saturating_add(rate.local_max) {
            let meta = self.database.meta();
            let drawn = tokio::time::timeout(TIMEOUT, meta.draw(self.tenant, group, wanted)).await;
            let mut tokens = bucket.lock();
            let Ok(Ok(given)) = drawn else {
                tokens.unanswered = Some(Instant::now());
                return Ok(());
            };
            tokens.unanswered = None;
            tokens.left = tokens.left.saturating_add(whole(given));
            if tokens.take(rate, count).is_none() {
                return Ok(());
            }
            // What was given for nothing is not piled up.
            tokens.left = tokens.left.min(whole(rate.local_max));
        }
        let message = format!("tenant \"{}\" has used up its {}", tenant.name, group.name());
        Err(Error::new("53400", message).hint(format!(
            "it gets {} every {} ms, and {} at most at once",
            rate.remote_refill, rate.remote_interval_ms, rate.remote_max
        )))
    }

    /// Undoes [`Self::take`], for work that is undone and will be admitted again.
    pub fn give_back(&self, group: RateGroup, count: u64) {
        if let Some(bucket) = self.database.quotas().buckets.lock().get(&(self.tenant, group)) {
            let mut tokens = bucket.lock();
            tokens.left = tokens.left.saturating_add(whole(count));
        }
    }

    /// Admits rows of so many bytes to a database, by the tenant's rate and disk.
    ///
    /// # Errors
    /// 53400 if it has used up one of them.
    pub async fn rows(&self, database: DatabaseId, bytes: u64) -> Result<()> {
        self.take(RateGroup::CoordDataIn, bytes).await?;
        let admitted = cluster::quotas::admit_rows(self.database.cluster(), database, bytes);
        admitted.await.map_err(storage_error)
    }

    /// Refuses rows that need a new table, column or bucket, if a limit would refuse them afterwards.
    /// Nothing is taken from a rate.
    ///
    /// # Errors
    /// 53400.
    pub fn before_creating<'a>(
        &'a self,
        database: DatabaseId,
        rows: &'a [Points],
        bytes: u64,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let checked =
                cluster::quotas::check_before_creating(self.database.cluster(), database, rows);
            checked.await.map_err(storage_error)?;
            self.take(RateGroup::CoordDataIn, bytes).await?;
            self.add_tokens(RateGroup::CoordDataIn, whole(bytes));
            Ok(())
        })
    }

    /// Waits until no other write of the tenant on this node creates tables, columns or buckets.
    pub async fn turn_to_create(&self) -> Option<OwnedSemaphorePermit> {
        let turn = self.database.quotas().creation_turns.of(self.tenant).acquire_owned();
        tokio::time::timeout(TURN_TIMEOUT, turn).await.ok()?.ok()
    }

    /// Gives tokens back, or takes those that were used already: the next request owes what is missing.
    fn add_tokens(&self, group: RateGroup, count: i64) {
        let catalog = self.database.catalog();
        let rate = catalog.tenant_by_id(self.tenant).and_then(|one| one.rates.get(&group).copied());
        if let Some(rate) = rate {
            let bucket = self.database.quotas().bucket((self.tenant, group), rate);
            let mut tokens = bucket.lock();
            tokens.left = tokens.left.saturating_add(count);
        }
    }

    /// Takes a request over HTTP and the bytes of its body.
    ///
    /// # Errors
    /// 53400 where the tenant may ask for less.
    pub fn request(&self, writes: bool, bytes: usize) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let group = if writes { RateGroup::HttpWrites } else { RateGroup::HttpQueries };
            self.take(group, 1).await?;
            self.take(RateGroup::HttpDataOut, 0).await?;
            self.take(RateGroup::HttpDataIn, bytes as u64).await
        })
    }

    /// Admits further bytes of a request that is a stream.
    ///
    /// # Errors
    /// 53400 where the rate is used up.
    pub fn received(&self, bytes: usize) -> BoxFuture<'_, Result<()>> {
        Box::pin(self.take(RateGroup::HttpDataIn, bytes as u64))
    }

    /// Notes bytes of an answer over HTTP. What was done is answered: who had too much is refused later.
    pub fn answered(&self, bytes: usize) {
        self.add_tokens(RateGroup::HttpDataOut, -whole(bytes as u64));
    }

    /// Lets a statement begin that is counted in a group.
    ///
    /// # Errors
    /// 53400 where its rate or the number of statements at once is used up.
    pub async fn statement(&self, running: &Running, group: RateGroup) -> Result<()> {
        let catalog = self.database.catalog();
        let tenant = catalog.tenant_by_id(self.tenant);
        if let Some(tenant) = tenant
            && let Some(most) = tenant.limits.statements
            && self.database.running().count_before(&catalog, running) >= most as usize
        {
            let message = format!("tenant \"{}\" runs {most} statements already", tenant.name);
            return Err(Error::new("53400", message).hint("this is its max_running_statements"));
        }
        self.take(group, 1).await
    }
}

impl Quotas {
    /// Forgets the tenants that no longer exist.
    pub(super) fn forget_dropped(&self, catalog: &Catalog) {
        self.buckets.lock().retain(|(tenant, _), _| catalog.tenant_by_id(*tenant).is_some());
        self.memory.lock().retain(|tenant, _| catalog.tenant_by_id(*tenant).is_some());
    }

    fn bucket(&self, key: (TenantId, RateGroup), rate: Rate) -> Arc<Bucket> {
        let mut buckets = self.buckets.lock();
        let fresh = || Arc::new(Bucket::new(Tokens::new(rate)));
        Arc::clone(buckets.entry(key).or_insert_with(fresh))
    }

    /// Returns what a tenant's queries run in: with a share of the memory, where it has a limit.
    pub fn runtime(&self, shared: &Arc<RuntimeEnv>, tenant: &Tenant) -> Arc<RuntimeEnv> {
        let Some(most) = tenant.limits.query_memory else { return Arc::clone(shared) };
        let ledger = Arc::clone(self.memory.lock().entry(tenant.id).or_default());
        let pool = TenantPool {
            inner: Arc::clone(&shared.memory_pool),
            ledger,
            most: usize::try_from(most).unwrap_or(usize::MAX),
            tenant: tenant.name.clone(),
        };
        Arc::new(RuntimeEnv { memory_pool: Arc::new(pool), ..shared.as_ref().clone() })
    }
}

/// The memory of all queries, of which a tenant takes so much at most.
#[derive(Debug)]
struct TenantPool {
    inner: Arc<dyn MemoryPool>,
    ledger: Arc<MemoryLedger>,
    most: usize,
    tenant: String,
}

impl fmt::Display for TenantPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "tenant {}: {} of {} bytes", self.tenant, self.reserved(), self.most)
    }
}

impl MemoryPool for TenantPool {
    fn name(&self) -> &'static str {
        "tenant"
    }

    fn register(&self, consumer: &MemoryConsumer) {
        self.ledger.register(consumer);
        self.inner.register(consumer);
    }

    fn unregister(&self, consumer: &MemoryConsumer) {
        self.ledger.unregister(consumer);
        self.inner.unregister(consumer);
    }

    fn grow(&self, reservation: &MemoryReservation, additional: usize) {
        self.ledger.grow(reservation, additional);
        self.inner.grow(reservation, additional);
    }

    fn shrink(&self, reservation: &MemoryReservation, shrink: usize) {
        self.ledger.shrink(reservation, shrink);
        self.inner.shrink(reservation, shrink);
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> DfResult<()> {
        if self.ledger.try_grow(self.most, reservation, additional).is_err() {
            let (tenant, most) = (&self.tenant, self.most);
            let message = format!("the queries of tenant \"{tenant}\" take {most} bytes at most");
            return Err(DataFusionError::ResourcesExhausted(message));
        }
        let grown = self.inner.try_grow(reservation, additional);
        if grown.is_err() {
            self.ledger.shrink(reservation, additional);
        }
        grown
    }

    fn reserved(&self) -> usize {
        self.ledger.reserved()
    }

    fn memory_limit(&self) -> MemoryLimit {
        MemoryLimit::Finite(self.most)
    }
}
