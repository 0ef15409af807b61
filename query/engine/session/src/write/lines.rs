//! Rows that front ends decoded themselves. All tables of a request are written together; where rows are refused,
//! halving finds them and the others are stored.

mod batch;
mod columns;
mod load;
mod other_types;
mod quotas;

use std::sync::Arc;

use execution::storage_error::storage_error;
use futures::future::BoxFuture;
use meta::RateGroup;
use model::points::POINTS_ROWS_MAX;
use model::{Points, RowBatch};
use values::error::{Error, Result};

use crate::state::Session;
use crate::state::transaction::held::{check_unaltered, writes};
use crate::write::defaults::Defaults;
use crate::write::points::{
    Target, WriteContext, check_size_horizon, check_times, consistency_of, size, too_new, too_old,
};
pub use batch::sent_name;
pub use load::Load;
use model::sqlstate;
use runtime::database::usage::Counted;

/// How often the rows of one batch are halved, at most, to find those that are refused.
const HALVINGS_MAX: usize = 1_000;
/// Batches are written together up to so many bytes.
const TOGETHER_BYTES_MAX: usize = 8 << 20;

/// What became of the rows of a request.
#[derive(Debug, Default)]
pub struct Written {
    /// How many are stored.
    pub kept: usize,
    /// Rows that are not, and why.
    pub refused: Vec<(BatchRows, Error)>,
}

/// Some rows of one batch.
#[derive(Debug)]
pub struct BatchRows {
    /// The index of the batch in its request.
    pub batch: usize,
    /// The indexes of the rows, ascending.
    pub rows: Vec<u32>,
}

impl Session {
    /// Stores all rows that can be stored, and creates the tables and columns that they name.
    ///
    /// # Errors
    /// The database does not exist, or something failed that may succeed later. Some rows may be stored then.
    pub fn write_batches<'a>(
        self: &'a Arc<Self>,
        batches: &'a [RowBatch],
    ) -> BoxFuture<'a, Result<Written>> {
        Box::pin(async move {
            let database = self.user_database(&self.database_name())?;
            self.write_batches_to(&database, batches).await
        })
    }

    /// Returns the first batch with a value of another type than its column has or would get, and the error.
    pub fn first_type_conflict(
        &self,
        database: &meta::Database,
        batches: &[RowBatch],
    ) -> Option<(usize, Error)> {
        let series = |at: &usize| hypertable(self, database, &batches[*at]).is_none();
        let (catalog, places) = (self.catalog(), Vec::from_iter((0..batches.len()).filter(series)));
        let conflict_until = |last: &usize| {
            let first = places.iter().take_while(|at| *at <= last).map(|at| &batches[*at]);
            columns::changes(self, &catalog, database, &Vec::from_iter(first)).err()
        };
        let error = conflict_until(places.last()?).filter(Error::is_of_rows)?;
        Some((*places.get(places.partition_point(|at| conflict_until(at).is_none()))?, error))
    }

    /// Like [`Session::write_batches`], into any database of the tenant.
    ///
    /// # Errors
    /// Something failed that may succeed later. Some rows may be stored then.
    pub fn write_batches_to<'a>(
        self: &'a Arc<Self>,
        database: &'a Arc<meta::Database>,
        batches: &'a [RowBatch],
    ) -> BoxFuture<'a, Result<Written>> {
        Box::pin(async move {
            let mut written = Written::default();
            if batches.is_empty() {
                return Ok(written);
            }
            self.usage().add(Counted::Writes, 1);
            self.admission().take(RateGroup::CoordWrites, 1).await?;
            let _locks = self.lock_for_writing(database.id, table_names(batches)).await?;
            let mut left = groups(self, database, batches, &mut written);
            left.reverse();
            let mut halvings = vec![0; batches.len()];
            while let Some(mut group) = left.pop() {
                let chosen: Vec<_> =
                    group.iter().map(|part| batches[part.batch].select(&part.rows)).collect();
                let chosen: Vec<&RowBatch> = chosen.iter().map(AsRef::as_ref).collect();
                let Err(error) = store(self, None, database, &chosen).await else {
                    written.kept += group.iter().map(|part| part.rows.len()).sum::<usize>();
                    continue;
                };
                if !error.is_of_rows()
                    && ![
                        sqlstate::INSUFFICIENT_PRIVILEGE,
                        sqlstate::UNDEFINED_TABLE,
                        sqlstate::FEATURE_NOT_SUPPORTED,
                        sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                    ]
                    .contains(&error.sqlstate)
                {
                    return Err(error);
                }
                if group.len() > 1 {
                    left.extend([group.split_off(group.len() / 2), group]);
                } else if let Some(mut part) = group.pop() {
                    let (batch, len) = (part.batch, part.rows.len());
                    // A quota can refuse one part after another was stored: that must not be written twice.
                    let could_double = [
                        sqlstate::STATEMENT_COMPLETION_UNKNOWN,
                        sqlstate::CONFIGURATION_LIMIT_EXCEEDED,
                    ]
                    .contains(&error.sqlstate)
                        && is_keyless(self, database, &batches[batch]);
                    if error.is_of_rows()
                        && !could_double
                        && len > 1
                        && halvings[batch] < HALVINGS_MAX
                    {
                        halvings[batch] += 1;
                        let rows = part.rows.split_off(len / 2);
                        left.extend([vec![BatchRows { batch, rows }], vec![part]]);
                    } else {
                        written.refused.push((part, error));
                    }
                }
            }
            Ok(written)
        })
    }
}

/// Adds batches to the open transaction of `session`. `definer`, which has none, creates what they lack.
///
/// # Errors
/// The first refusal. The caller rolls back what was added before it.
pub async fn hold_batches(
    session: &Arc<Session>,
    definer: &Arc<Session>,
    batches: &[RowBatch],
) -> Result<()> {
    let database = session.user_database(&session.database_name())?;
    let now_ns = session.now_ns();
    batches.iter().try_for_each(|batch| check_times(&database, &batch.times, now_ns))?;
    let _locks = session.lock_for_writing(database.id, table_names(batches)).await?;
    let catalog = session.catalog();
    let (alone, together): (Vec<_>, Vec<_>) = batches.iter().partition(|batch| {
        catalog.table(database.id, &batch.table).is_some_and(|table| reads_keys(table))
    });
    for group in alone.chunks(1).chain([together.as_slice()]) {
        store(session, Some(definer), &database, group).await?;
    }
    Ok(())
}

/// Returns the rows that are written together, in order. Refuses those that are too old or too new.
fn groups(
    session: &Session,
    database: &meta::Database,
    batches: &[RowBatch],
    written: &mut Written,
) -> Vec<Vec<BatchRows>> {
    let (catalog, now_ns) = (session.catalog(), session.now_ns());
    let writable = database.writable_times(now_ns);
    let (mut groups, mut room): (Vec<Vec<BatchRows>>, usize) = (Vec::new(), 0);
    for (batch, all) in batches.iter().enumerate() {
        let (rows, others): (Vec<u32>, Vec<u32>) = (0..all.times.len() as u32)
            .partition(|row| writable.contains(all.times[*row as usize]));
        let (old, new): (Vec<u32>, Vec<u32>) =
            others.into_iter().partition(|row| all.times[*row as usize] < writable.min);
        if !old.is_empty() {
            written.refused.push((BatchRows { batch, rows: old }, too_old(database, now_ns)));
        }
        if !new.is_empty() {
            written.refused.push((BatchRows { batch, rows: new }, too_new(database)));
        }
        if rows.is_empty() {
            continue;
        }
        // A group that fails is written again in halves, which would double rows without a key: they go alone.
        let table = catalog.table(database.id, &all.table);
        let is_alone = table.is_some_and(|table| table.keyless || reads_keys(table));
        let bytes = if is_alone { TOGETHER_BYTES_MAX } else { all.bytes() };
        match groups.last_mut() {
            Some(group) if bytes < room => group.push(BatchRows { batch, rows }),
            _ => {
                groups.push(vec![BatchRows { batch, rows }]);
                room = TOGETHER_BYTES_MAX;
            }
        }
        room = room.saturating_sub(bytes);
    }
    groups
}

/// Returns whether a write to a table may have to see the batches before it, and so goes alone.
fn reads_keys(table: &model::TableSchema) -> bool {
    table.hypertable().is_some() || table.fields().any(|(field, _)| field.default.is_some())
}

fn table_names(batches: &[RowBatch]) -> Vec<&str> {
    let mut names: Vec<&str> = batches.iter().map(|batch| batch.table.as_str()).collect();
    names.dedup();
    names
}

fn is_keyless(session: &Session, database: &meta::Database, batch: &RowBatch) -> bool {
    session.catalog().table(database.id, &batch.table).is_some_and(|table| table.keyless)
}

fn hypertable(
    session: &Session,
    database: &meta::Database,
    batch: &RowBatch,
) -> Option<Arc<model::TableSchema>> {
    session
        .catalog()
        .table(database.id, &batch.table)
        .filter(|table| table.hypertable().is_some())
        .cloned()
}

/// Stores a group, or with a `definer` holds it. All its rows are checked before any is written.
async fn store(
    session: &Arc<Session>,
    definer: Option<&Arc<Session>>,
    database: &Arc<meta::Database>,
    chosen: &[&RowBatch],
) -> Result<()> {
    if let [rows] = chosen
        && let Some(table) = hypertable(session, database, rows)
    {
        values::declared::check_instants(&table, "a write with timestamps")?;
        let (rows, mut load) = (batch::by_name(rows, table.time_name())?, session.load(table)?);
        load.add_by_name(&rows, &[])?;
        Box::pin(super::ordinary::load::store(session, &load)).await?;
        // The triggers of later rows can be stopped although these are committed.
        session.allow_cancel();
        return Ok(());
    }
    // A transaction takes no turn, because the holder of the turn may be waiting for its locks.
    let check = quotas::check(definer.unwrap_or(session), database, chosen, definer.is_none());
    let _turn = Box::pin(check).await?;
    let tables = columns::grown_tables(definer.unwrap_or(session), database, chosen).await?;
    let (mut all, made_for) =
        (Vec::with_capacity(chosen.len()), Arc::<[_]>::from(tables.as_slice()));
    for (rows, table) in chosen.iter().zip(tables) {
        consistency_of(&table, session.consistency())?;
        let defaults = Defaults::of(session, &table).await?;
        let target = Target::without_columns(Arc::clone(database), table);
        let (points, omitted) = batch::points(&target, rows, &defaults)?;
        let needs_keys = !omitted.is_empty() && !target.table.keyless;
        let target = match needs_keys {
            true => target.naming(&points, omitted, WriteContext::of(session)),
            false => target,
        };
        let points = target.admitted(vec![points])?;
        super::ordinary::check_points(session, &target.table, &points).await?;
        let points = points.into_iter().flat_map(|points| points.split(POINTS_ROWS_MAX));
        if needs_keys {
            let points = Vec::from_iter(points);
            let count = session.system.insert_counter(&points);
            super::omitted::store(session, &target, points).await.map(|()| count())?;
        } else {
            all.extend(points);
        }
    }
    if all.is_empty() {
        return Ok(());
    }
    if definer.is_some() {
        let holder = session.holder().ok_or_else(|| Error::internal("no transaction is open"))?;
        let size = admit_bytes(session, database, &all).await?;
        let catalog = session.database().catalog();
        made_for.iter().try_for_each(|table| check_unaltered(&catalog, table))?;
        let count = session.system.insert_counter(&all);
        holder.add(writes(database.id, all), &catalog, session.consistency())?;
        count();
        session.write_usage().count(database.id, size);
        return Ok(());
    }
    if chosen.len() > 1 {
        return write(session, database, (all, made_for)).await;
    }
    // A batch by itself can be larger than an entry of the log.
    for points in all {
        write(session, database, (vec![points], Arc::clone(&made_for))).await?;
    }
    Ok(())
}

async fn write(
    session: &Session,
    database: &meta::Database,
    (all, made_for): (Vec<Points>, Arc<[Arc<model::TableSchema>]>),
) -> Result<()> {
    let size = admit_bytes(session, database, &all).await?;
    check_size_horizon(session.database(), database, &all)?;
    let cluster = session.database().cluster();
    let count = session.system.insert_counter(&all);
    cluster
        .write_for(database.id, (all, made_for), session.consistency())
        .await
        .map_err(storage_error)?;
    count();
    session.write_usage().count(database.id, size);
    Ok(())
}

/// Admits rows by the limits of the tenant. Returns the rows and the bytes.
async fn admit_bytes(
    session: &Session,
    database: &meta::Database,
    all: &[Points],
) -> Result<(u64, u64)> {
    let (rows, bytes) =
        all.iter().map(size).fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1));
    session.admission().rows(database.id, bytes).await.map(|()| (rows, bytes))
}
