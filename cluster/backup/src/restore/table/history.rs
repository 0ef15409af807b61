//! Copies the downsampled history of a restored table as state rows.
//!
//! That is what the backup has as states, and the states of the rows that the new table does not get:
//! those past its TTL, and dropped chunks that waited to be downsampled.

use std::sync::Arc;

use cluster::state_rows::{Export, SourcePlace, StateRows, StateSource, WindowRecord};
use meta::{Bucket, Database, StateLayers, States, Table};
use tskv::Vnode;

use crate::Job;
use crate::error::{Error, Result};
use crate::restore::Fetching;

pub(super) struct HistoryCopy<'a> {
    pub(super) fetching: &'a Fetching<'a>,
    pub(super) old: Arc<Table>,
    pub(super) table: &'a Arc<Table>,
    /// The first time of which the new table gets rows.
    pub(super) ttl_start: i64,
    /// Why some windows were not copied.
    pub(super) left_out: Option<&'static str>,
}

impl HistoryCopy<'_> {
    pub(super) async fn copy(&mut self, vnode: &Arc<Vnode>, bucket: &Bucket) -> Result<()> {
        let mut databases = self.fetching.backup.contents.catalog.databases.iter();
        let Some(database) = databases.find(|one| one.id == self.old.database) else {
            return Ok(());
        };
        // The catalog decides first, and the vnode follows.
        let bucket =
            Bucket { thin: vnode.kept_states().map(Arc::unwrap_or_clone), ..bucket.clone() };
        let former = database.expired.former_table(&bucket, self.old.id);
        let source =
            StateSource { table: &self.old, place: SourcePlace::Backup(vnode, &bucket, former) };
        let mut export = Export::default();
        export.add_states(source, database, &bucket).await?;
        if let Some(layers) = self.layers_of_rows(database, &bucket) {
            export.add_hidden_rows(source, database, &layers, bucket.times, self.ttl_start).await?;
        }
        while let Some(records) = export.next_records().await? {
            self.write(records).await?;
        }
        Ok(())
    }

    /// Returns the layers that the new or the old database would make of the rows of a bucket.
    fn layers_of_rows(&self, database: &Database, bucket: &Bucket) -> Option<StateLayers> {
        let Job { meta, cluster, .. } = self.fetching.job;
        let here = meta.catalog().layers_for(self.table, bucket.times.max, cluster.old_by_ns());
        let there = database.options.downsample.tiers().next().map(|tier| tier.step_ns);
        let step = here.and_then(|layers| layers.step_ns).or(there).map(States::Step);
        let views = self.fetching.backup.contents.catalog.views.iter();
        let lasting =
            views.filter(|view| view.materialized.as_ref().is_some_and(|own| own.ttl.is_some()));
        let sets = lasting
            .filter_map(|view| view.window_set())
            .map(|(table, set)| States::Set(*table, set.clone()));
        StateLayers::covering(self.old.id, &step.into_iter().chain(sets).collect::<Vec<_>>())
    }

    async fn write(&mut self, mut records: Vec<WindowRecord>) -> Result<()> {
        let Job { meta, cluster, .. } = self.fetching.job;
        let (catalog, count) = (meta.catalog(), records.len());
        let start = catalog.history_start(self.table, cluster.old_by_ns());
        records.retain(|record| record.first_ns >= start);
        if records.len() < count {
            self.left_out = Some("some are older than the TTL and DOWNSAMPLE of the database keep");
        }
        if records.is_empty() {
            return Ok(());
        }
        let rows = StateRows::from_records(self.table, &records)?;
        let database = catalog
            .database_by_id(self.table.database)
            .ok_or_else(|| Error::internal("a table has its database"))?;
        for note in rows.notes(database) {
            meta.submit(&note).await?;
        }
        self.fetching.write_rows(self.table, vec![rows.points], rows.size_bytes).await
    }
}
