//! The relation `_downsampled_TABLE`, which has the history of a series table as lines of JSON.
//!
//! Each series table has one, and the catalog stores none. Only `pg_dump` finds it listed, and only
//! if the table may have history. A user's relation of that name hides it.

use std::sync::Arc;

use cluster::state_rows::{Export, SourcePlace, StateSource};
use cluster::{Cluster, ReadOptions};
use datafusion::arrow::array::{RecordBatch, StringArray};
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::catalog::TableProvider;
use datafusion::catalog::streaming::StreamingTable;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::PartitionStream;
use execution::storage_error::storage_error;
use execution::window_states::history;
use futures::{StreamExt, TryStreamExt, stream};
use meta::{Bucket, Catalog};
use model::hypertable::Hypertable;
use model::ordinary::{ColumnType, OrdinaryColumn, OrdinaryTable, Relation};
use model::{ColumnId, DatabaseId, TableId, TableSchema, TimeRange};
use runtime::access::{Identity, Need, Object, check};
use values::error::{Error, Result};

use crate::deferred::catalog_conflict;

/// What precedes the name of the table.
pub const PREFIX: &str = "_downsampled_";
/// The only column.
pub const COLUMN: &str = "window_state";

/// Reads the history of a table, bucket by bucket.
#[derive(Clone, Debug)]
struct Windows {
    cluster: Arc<Cluster>,
    table: TableId,
    /// False if the reader gets the hidden rows themselves.
    folds_hidden_rows: bool,
    /// A dump may have read the rows that were hidden after this catalog and time.
    dump_start: Option<(Arc<Catalog>, i64)>,
    schema: SchemaRef,
}

/// Returns the table whose history a name means.
pub fn table_of<'a>(
    catalog: &'a Catalog,
    database: DatabaseId,
    name: &str,
) -> Option<&'a Arc<TableSchema>> {
    let table = catalog.table(database, name.strip_prefix(PREFIX)?)?;
    let is_free =
        catalog.relation(database, name).is_none() && catalog.view(database, name).is_none();
    (is_free && !table.has_integer_time()).then_some(table)
}

/// Returns the rows of the relation. The caller checks privileges.
pub(crate) fn provider(
    cluster: &Arc<Cluster>,
    table: TableId,
    folds_hidden_rows: bool,
    dump_start: Option<(Arc<Catalog>, i64)>,
) -> Result<Arc<dyn TableProvider>> {
    let schema = Arc::new(Schema::new(vec![Field::new(COLUMN, DataType::Utf8, false)]));
    let windows = Windows {
        cluster: Arc::clone(cluster),
        table,
        folds_hidden_rows,
        dump_start,
        schema: Arc::clone(&schema),
    };
    Ok(Arc::new(StreamingTable::try_new(schema, vec![Arc::new(windows)])?))
}

/// Returns the catalog that a user's `pg_dump` sees.
pub(crate) fn listed(catalog: &Catalog, who: Identity, now_ns: i64) -> Catalog {
    let tables = catalog.databases(who.tenant).flat_map(|database| catalog.tables(database.id));
    let with_history = tables.filter(|table| {
        history::last_time(catalog, table, TimeRange::ALL, now_ns).is_some()
            && catalog.view_kept_in(table).is_none()
            && check(catalog, who, Need::Read(Object::table(table.database, table.id))).is_ok()
    });
    let mut shown = Vec::new();
    for table in with_history {
        let relation = definition(table);
        if table_of(catalog, relation.database, &relation.name).is_some() {
            shown.extend(with_named_tags(table).into_iter().chain([relation]));
        }
    }
    catalog.showing(shown)
}

/// Returns a hypertable that names its tags. A restore loads the windows before it adds the key or
/// the index that has chosen them.
fn with_named_tags(table: &TableSchema) -> Option<TableSchema> {
    let segment_by = Some(table.tags().map(|tag| tag.id).collect());
    let named = Relation::Hypertable(Hypertable { segment_by, ..table.hypertable()?.clone() });
    Some(TableSchema { relation: Some(Box::new(named)), ..table.clone() })
}

fn definition(table: &TableSchema) -> TableSchema {
    let column = OrdinaryColumn {
        id: ColumnId(1),
        name: COLUMN.to_owned(),
        column_type: ColumnType::Text,
        not_null: true,
        default: None,
        missing: None,
        domain: None,
        second_digits: None,
        collation: None,
    };
    let defined =
        OrdinaryTable { next_column: 2, columns: vec![column], ..OrdinaryTable::default() };
    TableSchema {
        // Stored relations count up from 1.
        id: TableId(TableId::FIRST_TEMPORARY.0.saturating_sub(table.object_id().0)),
        first_id: None,
        database: table.database,
        name: format!("{PREFIX}{}", table.name),
        version: 1,
        next_column: 0,
        columns: Vec::new(),
        keyless: false,
        relation: Some(Box::new(Relation::Table(defined))),
        key_name: None,
        placed_as: None,
        comments: Vec::new(),
        rules: model::schema::SeriesRules::default(),
    }
}

impl PartitionStream for Windows {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, _: Arc<TaskContext>) -> SendableRecordBatchStream {
        let (windows, catalog, now_ns) =
            (self.clone(), self.cluster.catalog(), self.cluster.old_by_ns());
        let table = catalog.table_by_id(self.table);
        let start = table.map_or(i64::MIN, |table| catalog.history_start(table, now_ns));
        let buckets = table.map(|table| {
            catalog.buckets(table.database, TimeRange { min: start, ..TimeRange::ALL })
        });
        let exports = stream::iter(buckets.unwrap_or_default())
            .then(move |bucket| windows.clone().open(bucket, now_ns));
        let schema = Arc::clone(&self.schema);
        let lines = exports
            .map_ok(move |export| {
                stream::try_unfold(export, move |export| next_lines(export, start))
            })
            .try_flatten();
        let batches = lines.map(move |lines| {
            Ok(RecordBatch::try_new(Arc::clone(&schema), vec![Arc::new(lines?)])?)
        });
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), batches))
    }
}

impl Windows {
    async fn open(self, bucket: Arc<Bucket>, now_ns: i64) -> Result<Export> {
        let (catalog, mut export) = (self.cluster.catalog(), Export::default());
        let found = catalog.table_by_id(self.table).zip(catalog.database_by_id(bucket.database));
        let (table, database) =
            found.ok_or_else(|| catalog_conflict("the table was rewritten or dropped"))?;
        let Some(bucket) = catalog.bucket(bucket.id) else { return Ok(export) };
        let source = StateSource {
            table,
            place: SourcePlace::Cluster(&self.cluster, ReadOptions::default()),
        };
        export.add_states(source, database, bucket).await.map_err(storage_error)?;
        let layers = catalog.layers_for(table, bucket.times.max, now_ns);
        if let Some(layers) = layers.filter(|_| self.folds_hidden_rows && bucket.thin.is_none()) {
            let (earlier, now_ns) =
                self.dump_start.clone().unwrap_or((Arc::clone(&catalog), now_ns));
            let database = earlier.database_by_id(database.id).unwrap_or(database);
            let hidden = export.add_hidden_rows(
                source,
                database,
                &layers,
                bucket.times,
                database.ttl_start(now_ns),
            );
            hidden.await.map_err(storage_error)?;
        }
        if self.cluster.catalog().bucket(bucket.id).is_some_and(|now| now.thin != bucket.thin) {
            return Err(catalog_conflict("a bucket was downsampled"));
        }
        Ok(export)
    }
}

/// Returns the next windows from a time on, and the rest of the export.
async fn next_lines(mut export: Export, start_ns: i64) -> Result<Option<(StringArray, Export)>> {
    let Some(records) = export.next_records().await.map_err(storage_error)? else {
        return Ok(None);
    };
    let kept = records.iter().filter(|record| record.first_ns >= start_ns);
    let lines: serde_json::Result<Vec<_>> = kept.map(serde_json::to_string).collect();
    Ok(Some((lines.map_err(Error::internal)?.into(), export)))
}
