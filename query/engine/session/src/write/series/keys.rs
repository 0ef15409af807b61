//! Looks for the keys of some rows among the stored ones.

use std::pin::Pin;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray};
use datafusion::arrow::compute::{cast, concat_batches, filter_record_batch, max, min};
use datafusion::arrow::datatypes::{DataType, Int64Type};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::execution::SendableRecordBatchStream;
use execution::coalesce::coalesce_batches;
use foldhash::HashSet;
use futures::{StreamExt, TryStreamExt};
use model::{ColumnKind, TableSchema};
use ordinary_tables::key::{series_keys, surely_differ};
use ordinary_tables::read::in_schema;
use sql::fragment::Fragment;
use values::error::{Error, Result};
use writer::hypertable::distinct_rows;
use writer::series::{EqualRows, Gathered, Key, is_key};
use writer::stale;

use crate::planning;
use crate::state::Session;
use crate::state::transaction::checks::{KeyQuery, NewKeys};
use crate::state::transaction::snapshot::ReadingNewest;
use crate::write::points::Target;

/// Storage is asked for single values of a tag if there are no more than these.
const LISTED_VALUES_MAX: usize = 100;

/// Which rows a transaction with a snapshot looks at.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Moment {
    Newest,
    Snapshot,
}

impl KeyQuery {
    /// Returns the query of the `key` columns, or of whole rows. The time is among the former.
    pub(super) fn of(
        target: &Target,
        key: &[usize],
        rows: &RecordBatch,
        is_whole: bool,
    ) -> Result<Self> {
        let (columns, mut terms, mut params) = (&target.table.columns, Vec::new(), Vec::new());
        for at in key.iter().filter(|at| rows.column(**at).null_count() == 0) {
            let (column, values) = (&columns[*at], rows.column(*at));
            let name = Fragment::name(&column.name);
            let mut parameter = |row: usize| {
                params.push(ScalarValue::try_from_array(values, row)?);
                Ok::<_, Error>(Fragment::parameter(params.len()))
            };
            let is_number = values.data_type().is_signed_integer();
            if column.kind == ColumnKind::Tag
                && let Some(rows) = few_distinct(values)?
            {
                let list = rows.into_iter().map(parameter).collect::<Result<Vec<_>>>()?;
                terms.push(Fragment::fill("{0} IN ({1})", &[&name, &Fragment::join(", ", list)]));
            } else if (column.kind == ColumnKind::Time || is_number)
                && let Some((least, greatest)) = extremes(values)?
            {
                let parts = [&name, &parameter(least)?, &parameter(greatest)?];
                terms.push(Fragment::fill("{0} >= {1} AND {0} <= {2}", &parts));
            }
        }
        let name = |at: usize| Fragment::name(&columns[at].name);
        let names = match is_whole {
            true => Fragment::join(", ", (0..columns.len()).map(name)),
            false => Fragment::join(", ", key.iter().copied().map(name)),
        };
        let table = Fragment::dotted([&target.database.name, &target.table.name]);
        let parts = [&names, &table, &Fragment::join(" AND ", terms)];
        Ok(Self {
            query: Fragment::fill("SELECT {0} FROM {1} WHERE {2}", &parts).statement()?,
            params,
            table: target.table.id,
        })
    }

    /// Runs it whether or not the user may read the table.
    async fn run(
        &self,
        session: &Arc<Session>,
        moment: Moment,
    ) -> Result<SendableRecordBatchStream> {
        let _open = session.open_table(self.table);
        let _newest = (moment == Moment::Newest).then(|| ReadingNewest::begin(session));
        planning::query(session, &self.query, &self.params).await
    }
}

/// Reads the whole rows that have the time and the tags of a key in common with some rows.
pub(super) async fn for_each_found(
    session: &Arc<Session>,
    target: &Target,
    key: &[usize],
    rows: &RecordBatch,
    take: &mut (dyn FnMut(RecordBatch) -> Result<()> + Send),
) -> Result<()> {
    if rows.num_rows() == 0 {
        return Ok(());
    }
    let compared: Vec<_> =
        key.iter().copied().filter(|at| is_key(&target.table.columns[*at])).collect();
    let keys_of = |rows: &RecordBatch| series_keys(rows.project(&compared)?.columns(), true);
    let (keys, query) = (keys_of(rows)?, KeyQuery::of(target, key, rows, true)?);
    let wanted: HashSet<&[u8]> = keys.iter().flatten().collect();
    let mut stream = coalesce_batches(query.run(session, Moment::Newest).await?);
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
    let (query, mut equal) = (KeyQuery::of(target, key, rows, true)?, EqualRows::new(rows)?);
    let mut stream = query.run(session, Moment::Snapshot).await?;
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
) -> Result<RecordBatch> {
    let (mut size, mut all) = (Gathered::default(), Vec::new());
    let mut take = |found: RecordBatch| size.add(&found, "a change").map(|()| all.push(found));
    for_each_found(session, target, key, rows, &mut take).await?;
    Ok(concat_batches(rows.schema_ref(), &all)?)
}

/// Returns the whole rows that have all of a key in common with some rows. NULL equals nothing.
pub(super) async fn find_equal(
    session: &Arc<Session>,
    target: &Target,
    key: &[usize],
    rows: &RecordBatch,
) -> Result<RecordBatch> {
    let found = find(session, target, key, rows).await?;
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
        let columns = |rows: &RecordBatch| {
            key.columns.iter().map(|at| Arc::clone(rows.column(*at))).collect()
        };
        Ok(Self {
            columns: columns(new),
            vacated: old.map(columns).unwrap_or_default(),
            nulls_are_equal: target.table.hypertable().is_none(),
            stored: KeyQuery::of(target, &key.columns, new, false)?,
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
        let mut stored = self.stored.run(session, Moment::Newest).await?.peekable();
        // Rows that come in the order of time meet no others.
        if Pin::new(&mut stored).peek().await.is_none()
            && !self.nulls_are_equal
            && surely_differ(&self.columns)
        {
            return Ok(None);
        }
        let bytes = |columns: &[ArrayRef]| series_keys(columns, self.nulls_are_equal);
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

/// Returns a row for each distinct value, unless they are many.
fn few_distinct(values: &ArrayRef) -> Result<Option<Vec<usize>>> {
    let rows = distinct_rows(std::slice::from_ref(values))?;
    Ok((1..=LISTED_VALUES_MAX).contains(&rows.len()).then_some(rows))
}

/// Returns the rows with the least and the greatest value.
fn extremes(values: &ArrayRef) -> Result<Option<(usize, usize)>> {
    let numbers = cast(values, &DataType::Int64)?;
    let numbers = numbers.as_primitive::<Int64Type>();
    let row_of = |number: i64| numbers.iter().position(|other| other == Some(number));
    Ok(min(numbers).and_then(row_of).zip(max(numbers).and_then(row_of)))
}
