//! The connections of a node, and the metrics of the sources that run on it.

use std::collections::BTreeMap;
use std::sync::Arc;

use connectors::{Connection, Connections};
use meta::Catalog;
use model::ScheduleId;
use parking_lot::Mutex;

use super::metrics::Metric;

/// What a node knows of sources.
#[derive(Debug)]
pub struct Sources {
    connections: Arc<Connections>,
    counts: Mutex<BTreeMap<ScheduleId, SourceCounts>>,
}

/// What a source has committed since it came to this node.
#[derive(Clone, Copy, Debug, Default)]
pub struct SourceCounts {
    pub messages: u64,
    pub rejects: u64,
    pub lag: Option<u64>,
}

impl Sources {
    pub(super) fn new(connections: Arc<Connections>) -> Self {
        Self { connections, counts: Mutex::default() }
    }

    /// Returns a connection of the settings, whoever may use it.
    pub fn connection(&self, name: &str) -> Option<&Arc<Connection>> {
        self.connections.get(name)
    }

    /// Counts a commit.
    pub fn count(&self, source: ScheduleId, more: SourceCounts) {
        let mut all = self.counts.lock();
        let counts = all.entry(source).or_default();
        counts.messages += more.messages;
        counts.rejects += more.rejects;
        counts.lag = more.lag;
    }

    /// Forgets a source that no longer runs here.
    pub fn forget(&self, source: ScheduleId) {
        self.counts.lock().remove(&source);
    }

    pub(super) fn measures(&self, catalog: &Catalog) -> Vec<Metric> {
        let mut all = Vec::new();
        for source in catalog.sources() {
            let has_failed = f64::from(u8::from(source.progress.error.is_some()));
            let mut own =
                vec![Metric::gauge("source_failed", "Whether it has an error", has_failed)];
            if let Some(counts) = self.counts.lock().get(&source.id) {
                own.push(Metric::counter(
                    "source_messages",
                    "Messages that it has read",
                    counts.messages as f64,
                ));
                own.push(Metric::counter(
                    "source_rejects",
                    "Those that it has rejected",
                    counts.rejects as f64,
                ));
                own.extend(
                    counts.lag.map(|lag| {
                        Metric::gauge("source_lag", "What it has yet to read", lag as f64)
                    }),
                );
            }
            let definition = &source.definition;
            let tenant = catalog.tenant_by_id(definition.tenant).map_or("", |tenant| &tenant.name);
            let database = definition
                .database
                .and_then(|id| catalog.database_by_id(id))
                .map_or("", |it| &it.name);
            all.extend(own.into_iter().map(|it| {
                it.with("tenant", tenant)
                    .with("database", database)
                    .with("source", &definition.name)
            }));
        }
        all
    }
}
