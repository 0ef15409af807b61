//! What each tenant uses of this node: statements, requests, rows and bytes, counted where they pass.
//!
//! Counted by database and user, and over HTTP by route besides; `usage_schema` shows it. The counters
//! outlive the process: `kept` writes them down. `daily` adds them up by tenant and day, for all nodes.

pub mod daily;
pub mod kept;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use model::{DatabaseId, TenantId, UserId};
use parking_lot::RwLock;

/// Who uses what: a database that is known by no id is none.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct UsageKey {
    pub tenant: TenantId,
    pub database: Option<DatabaseId>,
    pub user: UserId,
    /// The route, of what is counted of HTTP.
    pub route: Option<Arc<str>>,
}

/// What can be counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counted {
    /// Statements that read.
    Queries,
    /// Statements, batches and bodies that write.
    Writes,
    /// Rows stored.
    RowsIn,
    /// Bytes of these rows, as they are logged.
    BytesIn,
    /// Rows given to clients.
    RowsOut,
    /// Bytes of these rows in memory.
    BytesOut,
    /// Requests over HTTP that read.
    HttpQueries,
    /// Requests over HTTP that write.
    HttpWrites,
    /// Bytes of their bodies, as they came.
    HttpBytesIn,
    /// Bytes of the answers, as they went.
    HttpBytesOut,
}

pub const COUNTED: [Counted; 10] = [
    Counted::Queries,
    Counted::Writes,
    Counted::RowsIn,
    Counted::BytesIn,
    Counted::RowsOut,
    Counted::BytesOut,
    Counted::HttpQueries,
    Counted::HttpWrites,
    Counted::HttpBytesIn,
    Counted::HttpBytesOut,
];

impl Counted {
    /// Returns the name of its table in `usage_schema`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Queries => "coord_queries",
            Self::Writes => "coord_writes",
            Self::RowsIn => "coord_rows_in",
            Self::BytesIn => "coord_data_in",
            Self::RowsOut => "coord_rows_out",
            Self::BytesOut => "coord_data_out",
            Self::HttpQueries => "http_queries",
            Self::HttpWrites => "http_writes",
            Self::HttpBytesIn => "http_data_in",
            Self::HttpBytesOut => "http_data_out",
        }
    }

    /// Returns whether it is counted by route.
    pub fn by_route(self) -> bool {
        matches!(
            self,
            Self::HttpQueries | Self::HttpWrites | Self::HttpBytesIn | Self::HttpBytesOut
        )
    }
}

/// The counters of one key.
#[derive(Debug, Default)]
pub struct Counters {
    counts: [AtomicU64; COUNTED.len()],
    /// That of their [`Usage`].
    additions: Arc<AtomicU64>,
}

impl Counters {
    pub fn add(&self, what: Counted, by: u64) {
        if by > 0 {
            self.counts[what as usize].fetch_add(by, Ordering::Relaxed);
            self.additions.fetch_add(1, Ordering::Release);
        }
    }

    pub fn get(&self, what: Counted) -> u64 {
        self.counts[what as usize].load(Ordering::Relaxed)
    }
}

/// The counters of a route for who asks.
#[derive(Clone, Debug)]
pub struct RouteUsage(pub Arc<Counters>);

impl RouteUsage {
    /// Counts a request and the bytes of its body.
    pub fn asked(&self, writes: bool, bytes: usize) {
        self.0.add(if writes { Counted::HttpWrites } else { Counted::HttpQueries }, 1);
        self.received(bytes);
    }

    /// Counts further bytes of a request that is a stream.
    pub fn received(&self, bytes: usize) {
        self.0.add(Counted::HttpBytesIn, bytes as u64);
    }

    /// Counts bytes of an answer.
    pub fn answered(&self, bytes: usize) {
        self.0.add(Counted::HttpBytesOut, bytes as u64);
    }
}

/// All counters of this node.
#[derive(Clone, Debug, Default)]
pub struct Usage {
    counters: Arc<RwLock<HashMap<UsageKey, Arc<Counters>>>>,
    additions: Arc<AtomicU64>,
}

/// Counts the writes of a user under the databases that they go to.
#[derive(Clone, Debug)]
pub struct WriteUsage {
    pub usage: Usage,
    pub tenant: TenantId,
    pub user: UserId,
}

impl WriteUsage {
    /// Counts rows that were stored, and their bytes.
    pub fn count(&self, database: DatabaseId, (rows, bytes): (u64, u64)) {
        let key = UsageKey {
            tenant: self.tenant,
            database: Some(database),
            user: self.user,
            route: None,
        };
        let counters = self.usage.of(key);
        counters.add(Counted::RowsIn, rows);
        counters.add(Counted::BytesIn, bytes);
    }
}

impl Usage {
    /// Returns the counters of a key, to be kept by who counts often.
    pub fn of(&self, key: UsageKey) -> Arc<Counters> {
        if let Some(found) = self.counters.read().get(&key) {
            return Arc::clone(found);
        }
        Arc::clone(self.counters.write().entry(key).or_insert_with(|| self.new_counters()))
    }

    /// Returns all there is, in order.
    pub fn all(&self) -> Vec<(UsageKey, Arc<Counters>)> {
        let counters = self.counters.read();
        let mut all: Vec<_> =
            counters.iter().map(|(key, counters)| (key.clone(), Arc::clone(counters))).collect();
        all.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
        all
    }

    /// Returns a number that grows whenever something is counted. The counters show all that it covers.
    pub(crate) fn additions_count(&self) -> u64 {
        self.additions.load(Ordering::Acquire)
    }

    fn new_counters(&self) -> Arc<Counters> {
        Arc::new(Counters { counts: Default::default(), additions: Arc::clone(&self.additions) })
    }

    /// Moves what was counted under one key to another; `None` forgets it. Returns whether any has changed.
    pub(crate) fn rename(&self, name: impl Fn(&UsageKey) -> Option<UsageKey>) -> bool {
        let mut all = self.counters.write();
        let old: Vec<_> =
            all.keys().filter(|key| name(key).as_ref() != Some(*key)).cloned().collect();
        let has_changed = !old.is_empty();
        for key in old {
            let Some(counters) = all.remove(&key) else { continue };
            if let Some(renamed) = name(&key) {
                let sum = all.entry(renamed).or_insert_with(|| self.new_counters());
                COUNTED.into_iter().for_each(|what| sum.add(what, counters.get(what)));
            }
        }
        has_changed
    }
}
