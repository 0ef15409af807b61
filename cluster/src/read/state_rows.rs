//! Window states as rows: the one form in which history is read, copied and added to.
//!
//! A *state row* has the state of one series, or group of series, in one window. It is stored like
//! any row, under [`model::TableId::state_rows`], so logs, backups and standbys carry it unchanged.
//! An aggregation by windows merges state rows with the states of files and with the table's rows.
//!
//! `record` has the named form that dumps and copies carry, `export` makes it of all that a table
//! has beyond its rows, `import` turns it into state rows, and `scan` reads those for queries.
//!
//! Invariant: the ledger of expiry names the layers and times of all state rows that are visible.

mod export;
mod import;
mod record;
mod scan;

use std::sync::Arc;

use arrow::datatypes::{DataType, Field, Schema};
use futures::future::BoxFuture;
use meta::{Bucket, FormerTable, StateLayers, States};
use model::schema::time_type;
use model::series_key::hash_bytes;
use model::wire::Write;
use model::{ColumnId, TableSchema, TimeRange, ValueType};
use tskv::{ScanColumn, ScanRequest, SeriesFilter, Vnode};

pub use self::export::{Export, fold_points};
pub use self::import::StateRows;
pub use self::record::WindowRecord;
pub use self::scan::DecodedScan;
use crate::Cluster;
use crate::error::{Error, Result};
use crate::read::former_windows::widened;
use crate::read::{ReadOptions, Scan, ScanPart};

/// A series table, and where its rows and states are read.
#[derive(Clone, Copy)]
pub struct StateSource<'a> {
    /// The table.
    pub table: &'a Arc<TableSchema>,
    /// Where it is read.
    pub place: SourcePlace<'a>,
}

/// Where a table is read.
#[derive(Clone, Copy)]
pub enum SourcePlace<'a> {
    /// In its replica sets.
    Cluster(&'a Cluster, ReadOptions<'a>),
    /// In one vnode of a backup's bucket, which may have the windows under a former table.
    Backup(&'a Arc<Vnode>, &'a Bucket, Option<&'a FormerTable>),
}

impl StateSource<'_> {
    fn open(&self, mut request: ScanRequest) -> BoxFuture<'_, Result<Vec<ScanPart>>> {
        Box::pin(async move {
            let (vnode, bucket, former) = match self.place {
                _ if request.times.is_empty() => return Ok(Vec::new()),
                SourcePlace::Cluster(cluster, options) => {
                    let mut parts =
                        cluster.scan_with(self.table.database, &request, options).await?.parts;
                    parts.retain(|part| part.scan.counts().series > 0);
                    return Ok(parts);
                }
                SourcePlace::Backup(vnode, bucket, former) => (Arc::clone(vnode), bucket, former),
            };
            let former = former.filter(|_| !request.table.is_of_state_rows());
            request.table = former.map_or(request.table, |one| one.id);
            let opened = tokio::task::spawn_blocking(move || vnode.scan(request));
            let mut scan = Scan::Here(Box::new(opened.await.map_err(Error::internal)??));
            if let Some(former) = former {
                scan = widened(scan, former, self.table);
            }
            Ok(vec![ScanPart { times: bucket.times, scan }])
        })
    }

    /// Returns the shortest step that a bucket has of the table, if it is downsampled.
    fn finest_step(&self, bucket_times: TimeRange) -> Option<i64> {
        let kept = match self.place {
            SourcePlace::Cluster(cluster, _) => {
                cluster.catalog().bucket_of(self.table.database, bucket_times.min)?.thin.clone()?
            }
            SourcePlace::Backup(_, bucket, _) => bucket.thin.clone()?,
        };
        let kept = kept.of(self.table.id);
        kept.steps_ns.first().copied().or(kept.sets.iter().map(|set| set.step_ns).min())
    }
}

/// Asks for some tags, the time and some fields of a table, in this order and as they are stored.
fn request_for(
    table: &TableSchema,
    tags: &[ColumnId],
    fields: &[(ColumnId, ValueType)],
    times: TimeRange,
) -> ScanRequest {
    let tags = tags.iter().map(|id| (ScanColumn::Tag(*id), DataType::Utf8));
    let fields = fields.iter().map(|(id, of)| (ScanColumn::Field(*id, *of), of.arrow()));
    let all = tags.chain([(ScanColumn::Time, time_type())]).chain(fields).enumerate();
    let (columns, schema): (_, Vec<_>) = all
        .map(|(position, (column, of))| (column, Field::new(position.to_string(), of, true)))
        .unzip();
    ScanRequest {
        table: table.id,
        columns,
        schema: Arc::new(Schema::new(schema)),
        times,
        filter: SeriesFilter::default(),
        values: Vec::new(),
        lookups: Vec::new(),
        order: table.tags().map(|tag| tag.id).collect(),
    }
}

/// Returns whether a layer tells the values of a tag apart.
fn has_tag(layer: &States, tag: ColumnId) -> bool {
    !matches!(layer, States::Set(_, set) if !set.tags.contains(&tag))
}

/// Returns the value of [`ColumnId::LAYER`] in the state rows of one of some layers.
// FORMAT: docs/formats/state_rows.md, v1
fn layer_key(layers: &StateLayers, position: usize) -> u64 {
    let mut bytes = vec![u8::from(layers.may_return)];
    bytes.put_i64(layers.step_ns.unwrap_or(0));
    layers.sets.iter().for_each(|set| set.encode(&mut bytes));
    hash_bytes(&bytes).wrapping_add(position as u64)
}
