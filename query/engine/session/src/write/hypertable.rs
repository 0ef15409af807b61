//! Stores the rows of hypertables, which `ordinary_tables::write` has made, and keeps their keys unique.
//!
//! A writer looks for its keys among the stored rows. COMMIT looks again, under the change locks, if
//! those times were written meanwhile.

use std::pin::Pin;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray, LargeBinaryArray};
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::arrow::compute::{cast, filter_record_batch, max, min};
use datafusion::arrow::datatypes::{DataType, Int64Type};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast;
use expressions::functions::stored::to_stored;
use foldhash::HashSet;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use model::hypertable::Hypertable;
use model::ordinary::{ColumnDefault, Index};
use model::{Points, TableSchema, sqlstate};
use ordinary_tables::key::{key_bytes, surely_differ};
use ordinary_tables::write::hypertable::{distinct_rows, duplicate};
use sql::fragment::Fragment;
use values::error::{Error, Result};

use crate::planning;
use crate::state::Session;
use crate::state::transaction::checks::{Expected, NewKeys, Reading};
use crate::write::change::changed::Assignments;
use crate::write::conflict::{OnConflict, insert_knowing, on_conflict};
use crate::write::expired::{first_hidden_time, reopen_chunks};
use crate::write::grouped;
use crate::write::insert::name_of;
use crate::write::new_buckets::make_buckets;
use crate::write::ordinary::check_hypertable_rows;
use crate::write::points::{Target, WriteContext, store};
use crate::write::returned::{ChangedRows, NamedRows, ROWS_FEW, rows_of};

/// Storage is asked for single values of a key's column if there are no more than these.
const LISTED_VALUES_MAX: usize = 100;

/// Stores whole rows in the open transaction.
pub(super) fn append<'a>(
    session: &'a Arc<Session>,
    table: &'a TableSchema,
    mut rows: RecordBatch,
    insert: Option<(&'a ast::Insert, &'a [ScalarValue])>,
) -> BoxFuture<'a, Result<ChangedRows>> {
    Box::pin(async move {
        let target = whole_target(session, table)?;
        let hypertable =
            table.hypertable().ok_or_else(|| Error::internal("a hypertable was expected"))?;
        let on = insert.and_then(|(insert, _)| insert.on.as_ref()).filter(|_| rows.num_rows() > 0);
        let skips = matches!(on_conflict(on, &target)?, OnConflict::Nothing);
        let keys: Vec<&Index> = hypertable.unique_indexes().collect();
        // The key of a hidden row is free, if storage then puts the new row in its place.
        let replaces_hidden = on.is_none() && hypertable.has_only_stored_key();
        if !replaces_hidden {
            reopen_chunks(session, &target, &rows).await?;
        }
        match insert.filter(|_| on.is_some() && !keys.is_empty()) {
            Some(insert) if hypertable.has_only_stored_key() => {
                let points = points_of(session, &target, &rows).await?;
                return insert_knowing(session, insert, &target, points).await;
            }
            Some(_) if !skips || (keys.len() > 1 && names_key(on)) => {
                return Err(needs_tags(table));
            }
            _ => {}
        }
        if skips && keys.len() > 1 {
            rows = free_in_all_keys(session, &target, &keys, &rows).await?;
        }
        for key in
            keys.into_iter().filter(|_| !(hypertable.upserts() && hypertable.has_only_stored_key()))
        {
            rows = with_free_keys(session, &target, key, rows, skips).await?;
        }
        if replaces_hidden {
            reopen_chunks(session, &target, &rows).await?;
        }
        let mut changed = ChangedRows::counted(rows.num_rows() as u64);
        let points = points_of(session, &target, &rows).await?;
        if let Some((insert, params)) = insert
            && let Some(items) = &insert.returning
        {
            let rows = vec![NamedRows { name: name_of(insert, &target), rows }];
            changed.returned = Some(session.returned(rows, items, params).await?);
        }
        store(session.database(), &target, points).await.map(|()| changed)
    })
}

/// Returns the target of all columns of a hypertable.
pub(super) fn whole_target(session: &Session, table: &TableSchema) -> Result<Target> {
    let catalog = session.catalog();
    let found = catalog.database_by_id(table.database).zip(catalog.table_by_id(table.id));
    let found = found.filter(|(_, now)| now.version == table.version);
    let altered =
        || catalog::deferred::catalog_conflict(format!("table \"{}\" was altered", table.name));
    let (database, table) = found.ok_or_else(altered)?;
    let mut target = Target::whole(Arc::clone(database), Arc::clone(table));
    target.intake = WriteContext::of(session);
    Ok(target)
}

/// Commits the rows of an INSERT that is a transaction by itself, together with those of other
/// sessions. Returns `None` if it has stored nothing, and [`append`] must.
pub(super) async fn commit_grouped(
    session: &Arc<Session>,
    table: &TableSchema,
    rows: &RecordBatch,
    insert: (&ast::Insert, &[ScalarValue]),
) -> Result<Option<ChangedRows>> {
    let reads_key = |table: &Hypertable| {
        table.has_only_stored_key() && (insert.0.on.is_some() || !table.upserts())
    };
    if !table.hypertable().is_some_and(reads_key) || rows.num_rows() > ROWS_FEW {
        return Ok(None);
    }
    let target = whole_target(session, table)?;
    if first_hidden_time(&target, rows)?.is_some() {
        return Ok(None);
    }
    let points = points_of(session, &target, rows).await?;
    let committed = grouped::insert(session, insert, &target, &points).await?;
    Ok(committed.inspect(|_| session.forget_changes()))
}

async fn points_of(session: &Session, target: &Target, rows: &RecordBatch) -> Result<Vec<Points>> {
    let columns = rows.columns().iter().zip(&target.columns);
    let stored = columns.map(|(values, column)| to_stored(values, column.arrow().data_type()));
    let stored = stored.collect::<std::result::Result<Vec<_>, _>>()?;
    let takes_expired = session.settings.lock().reads_expired;
    let points =
        target.new_points(&stored, if takes_expired { i64::MIN } else { session.now_ns() })?;
    if points.len() > 1 || rows.num_rows() > LISTED_VALUES_MAX {
        make_buckets(session.database(), target, &points).await?;
    }
    Ok(points)
}

fn names_key(on: Option<&ast::OnInsert>) -> bool {
    matches!(on, Some(ast::OnInsert::OnConflict(on)) if on.conflict_target.is_some())
}

fn needs_tags(table: &TableSchema) -> Error {
    let what = format!("this ON CONFLICT for the keys of the hypertable \"{}\"", table.name);
    Error::unsupported(what).hint(
        "it needs a single key whose other columns are NOT NULL strings, integers or UUIDs without a generated default, and a column outside of it; ON CONFLICT DO NOTHING works with any keys",
    )
}

/// Leaves out the rows that have a key of a stored row, or of an earlier row that stays.
async fn free_in_all_keys(
    session: &Arc<Session>,
    target: &Target,
    indexes: &[&Index],
    rows: &RecordBatch,
) -> Result<RecordBatch> {
    let mut written = Vec::new();
    for index in indexes {
        let new = NewKeys::of(target, index, rows)?;
        written.push((key_bytes(&new.columns)?, new));
    }
    let mut all = Vec::new();
    for (keys, new) in &written {
        all.push((unstored(keys, new.stored(session).await?).await?, keys));
    }
    let stays = |row: usize| {
        let is_free =
            all.iter().all(|(free, keys)| keys.is_null(row) || free.contains(keys.value(row)));
        for (free, keys) in all.iter_mut().filter(|(_, keys)| is_free && keys.is_valid(row)) {
            free.remove(keys.value(row));
        }
        Some(is_free)
    };
    Ok(filter_record_batch(rows, &(0..rows.num_rows()).map(stays).collect())?)
}

/// Refuses rows whose key is taken, or leaves them out if they are to be skipped.
async fn with_free_keys(
    session: &Arc<Session>,
    target: &Target,
    index: &Index,
    rows: RecordBatch,
    skips: bool,
) -> Result<RecordBatch> {
    if rows.num_rows() == 0 {
        return Ok(rows);
    }
    let mut keys = NewKeys::of(target, index, &rows)?;
    let reading = Reading::begin(session);
    let are_free = keys.are_free(session).await?;
    let rows = match are_free.values().iter().position(|is_free| !is_free) {
        None => rows,
        Some(row) if !skips => {
            return Err(duplicate(&target.table, index, &keys.columns, row, &session.zone()));
        }
        Some(_) => {
            let free =
                keys.columns.iter().map(|key| datafusion::arrow::compute::filter(key, &are_free));
            keys.columns = free.collect::<std::result::Result<_, _>>()?;
            filter_record_batch(&rows, &are_free)?
        }
    };
    let query = keys.query.clone();
    reading.finish((&query, &[]), Expected::FreeKeys(keys), Vec::new(), false)?;
    Ok(rows)
}

impl NewKeys {
    fn of(target: &Target, index: &Index, rows: &RecordBatch) -> Result<Self> {
        let definition =
            target.table.definition().ok_or_else(|| Error::internal("it has an index"))?;
        let (mut names, mut columns) = (Vec::new(), Vec::new());
        let (mut terms, mut params) = (Vec::new(), Vec::new());
        for at in index.leading_columns().filter_map(|id| definition.position(id)) {
            let (column, values) = (&target.table.columns[at], rows.column(at));
            let name = Fragment::name(&column.name);
            let mut parameter = |row: usize| {
                params.push(ScalarValue::try_from_array(values, row)?);
                Ok::<_, Error>(Fragment::parameter(params.len()))
            };
            let is_number = values.data_type().is_integer();
            if column.kind == model::ColumnKind::Tag
                && let Some(rows) = few_distinct(values)?
            {
                let list = rows.into_iter().map(parameter).collect::<Result<Vec<_>>>()?;
                terms.push(Fragment::fill("{0} IN ({1})", &[&name, &Fragment::join(", ", list)]));
            } else if (column.kind == model::ColumnKind::Time || is_number)
                && let Some((least, greatest)) = extremes(values)?
            {
                let parts = [&name, &parameter(least)?, &parameter(greatest)?];
                terms.push(Fragment::fill("{0} >= {1} AND {0} <= {2}", &parts));
            }
            names.push(name);
            columns.push(Arc::clone(values));
        }
        let table = Fragment::dotted([&target.database.name, &target.table.name]);
        let parts = [&Fragment::join(", ", names), &table, &Fragment::join(" AND ", terms)];
        let query = Fragment::fill("SELECT {0} FROM {1} WHERE {2}", &parts).statement()?;
        Ok(Self { columns, query, params })
    }

    /// Tells for each key whether neither a stored row nor an earlier key has it.
    pub(crate) async fn are_free(&self, session: &Arc<Session>) -> Result<BooleanArray> {
        let mut stored = self.stored(session).await?.peekable();
        // Rows that come in the order of time meet no others.
        if Pin::new(&mut stored).peek().await.is_none() && surely_differ(&self.columns) {
            return Ok(BooleanBuffer::new_set(self.columns[0].len()).into());
        }
        let keys = key_bytes(&self.columns)?;
        let mut free = unstored(&keys, stored.boxed()).await?;
        Ok(keys.iter().map(|key| Some(key.is_none_or(|key| free.remove(key)))).collect())
    }

    /// Reads the stored keys that may be among its own.
    async fn stored(
        &self,
        session: &Arc<Session>,
    ) -> Result<BoxStream<'static, Result<RecordBatch>>> {
        Ok(planning::query(session, &self.query, &self.params).await?.err_into().boxed())
    }
}

/// Returns those keys that are not among the stored ones.
async fn unstored<'k>(
    keys: &'k LargeBinaryArray,
    mut stored: BoxStream<'static, Result<RecordBatch>>,
) -> Result<HashSet<&'k [u8]>> {
    let mut free = HashSet::default();
    free.reserve(keys.len());
    free.extend(keys.iter().flatten());
    while let Some(rows) = stored.try_next().await? {
        key_bytes(rows.columns())?.iter().flatten().for_each(|key| _ = free.remove(key));
    }
    Ok(free)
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

/// Refuses an UPDATE of a column whose uniqueness storage does not see to.
pub(super) fn check_assignments(table: &TableSchema, assignments: &Assignments) -> Result<()> {
    let Some(hypertable): Option<&Hypertable> = table.hypertable() else { return Ok(()) };
    let keys =
        hypertable.unique_indexes().filter(|key| !hypertable.is_key_of(key, &hypertable.layout));
    let columns: Vec<_> = keys.flat_map(Index::leading_columns).collect();
    let names = hypertable.names(&columns);
    match assignments.all.iter().find(|(name, _)| names.contains(&name.as_str())) {
        None => Ok(()),
        Some((name, _)) => Err(Error::unsupported(format!(
            "UPDATE of \"{name}\", which is in a key of the hypertable,"
        ))
        .hint("insert the row with its new key and delete the old one")),
    }
}

/// Refuses what an UPDATE may not assign to a column with a sequence.
pub(super) fn check_generated(table: &TableSchema, name: &str, is_default: bool) -> Result<()> {
    let mut columns = table.definition().into_iter().flat_map(|table| &table.columns);
    match columns.find(|column| column.name == name).and_then(|column| column.default.as_ref()) {
        Some(default) if is_default && default.sequence().is_some() => {
            let what = format!("UPDATE of \"{name}\" to the next value of its sequence");
            Err(Error::unsupported(what).hint("insert the row anew and delete the old one"))
        }
        Some(ColumnDefault::Identity { is_always: true, .. }) => Err(Error::new(
            sqlstate::GENERATED_ALWAYS,
            format!("column \"{name}\" can only be updated to DEFAULT"),
        )),
        _ => Ok(()),
    }
}

/// Checks the constraints of whole rows that an UPDATE has computed. A DELETE has no assignments.
pub(super) async fn check_updated(
    session: &Arc<Session>,
    table: &TableSchema,
    assignments: Option<&Assignments>,
    rows: &[Points],
) -> Result<()> {
    let Some(assignments) = assignments.filter(|_| has_row_constraints(table)) else {
        return Ok(());
    };
    let assigned: Vec<&str> = assignments.all.iter().map(|(name, _)| name.as_str()).collect();
    check_hypertable_rows(session, table, &rows_of(table, rows)?, &assigned).await
}

/// Returns whether a table is a hypertable with CHECK constraints or foreign keys.
pub fn has_row_constraints(table: &TableSchema) -> bool {
    table.hypertable().is_some_and(|table| {
        !table.definition.checks.is_empty() || !table.definition.foreign_keys.is_empty()
    })
}
