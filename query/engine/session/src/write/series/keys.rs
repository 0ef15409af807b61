//! Looks for the keys of some rows among the stored ones.

use std::pin::Pin;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, BooleanArray};
use datafusion::arrow::compute::{concat_batches, filter_record_batch};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::execution::SendableRecordBatchStream;
use execution::coalesce::coalesce_batches;
use execution::storage_error::storage_error;
use execution::table::key_scan::KeyScan;
use execution::table::{BoundValues, ReadOptions, TskvTable};
use foldhash::HashSet;
use futures::{StreamExt, TryStreamExt};
use model::TableSchema;
use ordinary_tables::key::{series_keys, surely_differ};
use ordinary_tables::read::in_schema;
use values::error::Result;
use writer::series::{EqualRows, Gathered, Key, is_key};
use writer::stale;

use crate::state::Session;
use crate::state::transaction::checks::NewKeys;
use crate::state::transaction::snapshot::ReadingNewest;
use crate::write::points::Target;
use crate::write::series::stored_key;

/// Which rows a transaction looks at.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Moment {
    Newest,
    /// The newest rows, without the changes of the transaction.
    Committed,
    Snapshot,
}

/// Reads the stored rows of a scan, whether or not the user may read the table.
async fn read(
    session: &Session,
    table: &Arc<TableSchema>,
    keys: &KeyScan,
    moment: Moment,
) -> Result<SendableRecordBatchStream> {
    let (catalog, cluster) = (session.catalog(), Arc::clone(session.database().cluster()));
    let database = catalog.database_by_id(table.database).ok_or_else(stale)?;
    let (names, schema) =
        ((Arc::clone(database), Arc::clone(table)), values::declared::schema(table));
    let mut rows = TskvTable::new(names, schema, cluster, BoundValues::default());
    if cluster::history_age(&catalog, table).is_some() {
        rows = rows.with_hidden_rows();
    }
    let _newest = (moment != Moment::Snapshot).then(|| ReadingNewest::begin(session));
    let own = (moment != Moment::Committed).then(|| session.transaction_scans()).flatten();
    let context = session.scan_context(own);
    let options = ReadOptions {
        context: Some(Arc::clone(&context)),
        from: session.settings.lock().read_from(),
        partitions_wanted: 1,
        stage_rows_min: usize::MAX,
        is_only_shown: false,
    };
    // The view limits the attempts.
    loop {
        let task = session.statement_context().task(session);
        let stream = Box::pin(rows.scan_keys(keys, &options, task)).await?;
        if context.view.confirm().await.map_err(storage_error)? {
            return Ok(stream);
        }
    }
}

/// Reads the whole rows that may have the values of some rows in the `key` columns, of which the time is one.
async fn read_whole(
    session: &Session,
    Target { table, .. }: &Target,
    key: &[usize],
    rows: &RecordBatch,
    moment: Moment,
) -> Result<SendableRecordBatchStream> {
    let keys = KeyScan::of(table, key, rows, (0..table.columns.len()).collect())?;
    read(session, table, &keys, moment).await
}

/// Reads the whole rows that have the time and the tags of a key in common with some rows.
pub(super) async fn for_each_found(
    session: &Arc<Session>,
    target: &Target,
    key: &[usize],
    rows: &RecordBatch,
    moment: Moment,
    take: &mut (dyn FnMut(RecordBatch) -> Result<()> + Send),
) -> Result<()> {
    if rows.num_rows() == 0 {
        return Ok(());
    }
    let compared: Vec<_> =
        key.iter().copied().filter(|at| is_key(&target.table.columns[*at])).collect();
    let keys_of = |rows: &RecordBatch| series_keys(rows.project(&compared)?.columns(), true);
    let keys = keys_of(rows)?;
    let wanted: HashSet<&[u8]> = keys.iter().flatten().collect();
    let mut stream = coalesce_batches(read_whole(session, target, key, rows, moment).await?);
    while let Some(found) = stream.try_next().await? {
        let found = in_schema(rows.schema_ref(), found.columns(), found.num_rows())?;
        let are_wanted = BooleanArray::from_unary(&keys_of(&found)?, |key| wanted.contains(key));
        take(filter_record_batch(&found, &are_wanted)?)?;
    }
    Ok(())
}

/// Returns whether the snapshot of the transaction has all of some stored rows.
pub(super) async fn are_in_snapshot(
    session: &Arc<Session>,
    target: &Target,
    key: &[usize],
    rows: &RecordBatch,
) -> Result<bool> {
    if rows.num_rows() == 0 {
        return Ok(true);
    }
    let mut equal = EqualRows::new(rows)?;
    let mut stream = read_whole(session, target, key, rows, Moment::Snapshot).await?;
    while let Some(found) = stream.try_next().await? {
        equal.pair(&in_schema(rows.schema_ref(), found.columns(), found.num_rows())?)?;
    }
    Ok(equal.unpaired_max() == 0)
}

/// Returns all rows of [`for_each_found`].
pub(super) async fn find(
    session: &Arc<Session>,
    target: &Target,
    key: &[usize],
    rows: &RecordBatch,
    moment: Moment,
) -> Result<RecordBatch> {
    let (mut size, mut all) = (Gathered::default(), Vec::new());
    let mut take = |found: RecordBatch| size.add(&found, "a change").map(|()| all.push(found));
    for_each_found(session, target, key, rows, moment, &mut take).await?;
    Ok(concat_batches(rows.schema_ref(), &all)?)
}

/// Returns the whole rows that have all of a key in common with some rows. NULL equals nothing.
pub(super) async fn find_equal(
    session: &Arc<Session>,
    target: &Target,
    key: &[usize],
    rows: &RecordBatch,
) -> Result<RecordBatch> {
    let found = find(session, target, key, rows, Moment::Newest).await?;
    let keys_of = |rows: &RecordBatch| series_keys(rows.project(key)?.columns(), false);
    let (wanted, keys) = (keys_of(rows)?, keys_of(&found)?);
    let wanted: HashSet<&[u8]> = wanted.iter().flatten().collect();
    let are_equal = keys.iter().map(|key| Some(key.is_some_and(|key| wanted.contains(key))));
    Ok(filter_record_batch(&found, &are_equal.collect())?)
}

impl NewKeys {
    pub(super) fn of(
        target: &Target,
        key: &Key,
        new: &RecordBatch,
        old: Option<&RecordBatch>,
    ) -> Result<Self> {
        let table = &target.table;
        let columns = |rows: &RecordBatch| {
            key.columns.iter().map(|at| Arc::clone(rows.column(*at))).collect()
        };
        Ok(Self {
            columns: columns(new),
            vacated: old.map(columns).unwrap_or_default(),
            is_stored_key: !table.keyless
                && stored_key(table).iter().all(|at| key.columns.contains(at))
                && key.columns.iter().all(|at| is_key(&table.columns[*at])),
            scan: KeyScan::of(table, &key.columns, new, key.columns.clone())?,
            table: Arc::clone(table),
        })
    }

    /// Refuses a key that is taken. If it was free a moment ago, the statement starts again.
    pub(super) async fn check(
        &self,
        session: &Arc<Session>,
        table: &TableSchema,
        key: &Key,
    ) -> Result<()> {
        match self.first_taken(session).await? {
            None => Ok(()),
            Some(_) if key.was_free => Err(stale()),
            Some(row) => Err(key.duplicate(table, &self.columns, row, &session.zone())),
        }
    }

    /// Returns the position of the first key that a stored row or an earlier one has.
    pub(crate) async fn first_taken(&self, session: &Arc<Session>) -> Result<Option<usize>> {
        let mut stored = read(session, &self.table, &self.scan, Moment::Newest).await?.peekable();
        // In a series table, a missing tag names a series too.
        let nulls_are_equal = self.table.hypertable().is_none();
        // Rows that come in the order of time meet no others.
        if Pin::new(&mut stored).peek().await.is_none()
            && !nulls_are_equal
            && surely_differ(&self.columns)
        {
            return Ok(None);
        }
        let bytes = |columns: &[ArrayRef]| series_keys(columns, nulls_are_equal);
        let (keys, vacated, mut free) =
            (bytes(&self.columns)?, bytes(&self.vacated)?, HashSet::default());
        free.reserve(keys.len());
        free.extend(keys.iter().flatten());
        while let Some(rows) = stored.try_next().await? {
            bytes(rows.columns())?.iter().flatten().for_each(|key| _ = free.remove(key));
        }
        free.extend(vacated.iter().flatten());
        Ok(keys.iter().position(|key| key.is_some_and(|key| !free.remove(key))))
    }
}
