//! Decides what a copy deletes here, before the body's transaction begins.
//!
//! Invariant: a row goes only if this sender's present table has sent it. Where that is not certain,
//! the rows stay and a warning says so. An ordinary row that the sender still has is never deleted,
//! so nothing cascades from it. The exception is a table without a key, where nothing tells the rows
//! of one time and series apart: they are replaced together, and protected ones go to the rejects.

use std::collections::{HashMap, HashSet};

use datafusion::arrow::array::RecordBatch;
use datafusion::execution::memory_pool::MemoryReservation;
use feeds::definition::{ORIGINS_TABLE, SENDERS_TABLE};
use futures::TryStreamExt;
use model::ordinary::ColumnType;
use model::points::batch_bytes;
use model::series_key::hash_bytes;
use model::{TimeRange, sqlstate};
use sql::fragment::Fragment;
use values::error::{Error, Result};

use super::apply::Destination;
use super::as_json;
use super::origins::Origins;
use crate::body::Step;
use crate::change::{RangeDelete, take_rows, time_range};
use crate::key_set::{KeySet, key_hashes};
use crate::rejects::Reject;
use crate::texts::Texts;

pub(super) struct CopyGuard<'a, 'b> {
    pub(super) destination: Destination<'a>,
    pub(super) origins: &'a mut Origins<'b>,
    pub(super) memory: &'a MemoryReservation,
}

impl CopyGuard<'_, '_> {
    /// Returns steps with plain deletes in the place of each `Clear`.
    pub(super) async fn resolve(&mut self, steps: Vec<Step>) -> Result<Vec<Step>> {
        for step in &steps {
            if let Step::Displace(keys) = step
                && self.destination.has_rows_among(keys).await?
            {
                self.check_displaced(keys, &steps).await?;
            }
        }
        let mut resolved = Vec::new();
        for step in steps {
            match step {
                Step::Clear(range) => resolved.extend(self.clear(range).await?),
                other => resolved.push(other),
            }
        }
        Ok(resolved)
    }

    /// Narrows the TRUNCATE of an ordinary table to the rows that do not come again, as they do after
    /// a rewrite. These must be the table's first steps in the body.
    pub(super) async fn spare_rewritten(&mut self, steps: &mut Vec<Step>) -> Result<()> {
        let sent = self.destination.sent;
        if let [Step::DeleteRange(range), .., Step::Write(rows)] = steps.as_slice()
            && sent.time().is_none()
            && self.has_children()
            && self.has_same_key_types()
        {
            let mut keys = KeySet::first();
            keys.add(key_hashes(sent, rows)?, usize::MAX);
            let deletes = self.deletes_besides(range, &keys).await?;
            self.origins.narrowed.push((sent.name.clone(), range.clone()));
            steps.splice(..1, deletes);
        }
        Ok(())
    }

    /// Looks at rows without a key that are going to replace others.
    async fn check_displaced(&mut self, keys: &RecordBatch, steps: &[Step]) -> Result<()> {
        let sent = self.destination.sent;
        if let Some(rival) = self.origins.rival(sent).await? {
            let message = format!(
                "table \"{}\" has no key, and a copy would double or replace the rows of \"{rival}\"",
                sent.name
            );
            let hint =
                format!("delete its row in {SENDERS_TABLE} if it is gone, or use other tags");
            return Err(Error::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message).hint(hint));
        }
        let times = time_range(sent, [keys])?;
        if let Some(max) = self.origins.kept_until_ns(&sent.name).filter(|max| times.min <= *max) {
            self.save_displaced(keys, TimeRange { max: max.min(times.max), ..times }, steps)
                .await?;
        }
        if sent.origin.as_ref().is_none_or(|origin| origin.tags.is_empty()) {
            let message = "a copy without a key replaces all rows with the times of its own, \
                also any that the sender's present table has not sent";
            self.origins.reports.push(Reject::warning(&sent.name, message.to_owned()));
        }
        Ok(())
    }

    /// Keeps the rows of some keys and times among the rejects, unless the steps write them again.
    async fn save_displaced(
        &mut self,
        keys: &RecordBatch,
        times: TimeRange,
        steps: &[Step],
    ) -> Result<()> {
        let sent = self.destination.sent;
        let keys: HashSet<u64> = key_hashes(sent, keys)?.into_iter().collect();
        let mut written = HashMap::<u64, usize>::new();
        for step in steps {
            if let Step::Write(rows) = step {
                row_hashes(rows)?
                    .into_iter()
                    .for_each(|hash| *written.entry(hash).or_default() += 1);
            }
        }
        let range = RangeDelete { times: vec![times], ..self.destination.tagged_rows() };
        let mut batches = self.destination.select(&Fragment::sql("*"), &range).await?;
        while let Some(batch) = batches.try_next().await? {
            let hashes = key_hashes(sent, &batch)?;
            for (row, whole) in row_hashes(&batch)?.into_iter().enumerate() {
                if !keys.contains(&hashes[row]) {
                    continue;
                }
                if let Some(count) = written.get_mut(&whole).filter(|count| **count > 0) {
                    *count -= 1;
                    continue;
                }
                let reason = "a copy without a key has replaced this protected row".to_owned();
                let message = as_json(Step::Write(batch.slice(row, 1)))?;
                self.memory.try_grow(size_of::<Reject>() + reason.len() + message.len())?;
                self.origins.reports.push(Reject {
                    message: message.into(),
                    ..Reject::warning(&sent.name, reason)
                });
            }
        }
        Ok(())
    }

    async fn clear(&mut self, range: RangeDelete) -> Result<Vec<Step>> {
        let Some(range) = self.unexpired(range) else { return Ok(Vec::new()) };
        let obstacle = self.obstacle(&range).await?;
        let name = &self.destination.sent.name;
        let kept_until_ns =
            if obstacle.is_some() { Some(i64::MAX) } else { self.origins.kept_until_ns(name) };
        let (steps, keeps_rows) = match (&range.spared, kept_until_ns) {
            (Some(keys), None) => {
                self.origins.narrowed.push((name.clone(), range.clone()));
                (self.deletes_besides(&range, keys).await?, false)
            }
            (Some(keys), Some(_)) if self.has_same_key_types() => {
                (Vec::new(), !self.deletes_besides(&range, keys).await?.is_empty())
            }
            (None, None) => (vec![Step::DeleteRange(range)], false),
            (_, Some(_)) if range.times.is_empty() => {
                (Vec::new(), self.destination.has_rows(&range).await?)
            }
            (_, Some(max)) => {
                let later = max
                    .checked_add(1)
                    .and_then(|min| within(&range, TimeRange { min, max: i64::MAX }));
                let keeps_rows = match within(&range, TimeRange { min: i64::MIN, max }) {
                    Some(kept) => self.destination.has_rows(&kept).await?,
                    None => false,
                };
                (Vec::from_iter(later.map(Step::DeleteRange)), keeps_rows)
            }
        };
        if keeps_rows && self.origins.reports.last().is_none_or(|last| last.table != *name) {
            let reason = obstacle.unwrap_or_else(|| format!("some are older than the sender's table or its restore: see kept_until_ns in {ORIGINS_TABLE}"));
            let message =
                format!("a copy keeps rows that the sender may have deleted, because {reason}");
            self.origins.reports.push(Reject::warning(name, message));
        }
        Ok(steps)
    }

    /// Leaves out the times past the TTL here. They take no rows, so nothing would replace their downsampled windows.
    fn unexpired(&self, range: RangeDelete) -> Option<RangeDelete> {
        let Destination { session, database, table, .. } = &self.destination;
        match database.first_kept(session.now_ns()) {
            Some(min) if table.is_series() && !range.times.is_empty() => {
                within(&range, TimeRange { min, max: i64::MAX })
            }
            _ => Some(range),
        }
    }

    /// Returns why a copy must delete nothing.
    async fn obstacle(&self, range: &RangeDelete) -> Result<Option<String>> {
        let reason = match &range.spared {
            _ if range.terms.is_empty() => "the subscription has no tags that tell its rows",
            Some(_) if !self.has_same_key_types() => "the key has other types here",
            None if self.has_children() => "foreign keys refer to them",
            _ => {
                if let Some(name) = self.origins.rival(self.destination.sent).await? {
                    return Ok(Some(format!(
                        "sender \"{name}\" in {SENDERS_TABLE} may have sent them"
                    )));
                }
                // The rows of a series table with a key are merged with those that come again.
                let merges =
                    self.destination.table.is_series() && !self.destination.here.is_keyless;
                let field =
                    if merges { self.destination.filled_own_field(range).await? } else { None };
                return Ok(field.map(|name| {
                    format!("they have values in \"{name}\", which the sender lacks")
                }));
            }
        };
        Ok(Some(reason.to_owned()))
    }

    /// Returns the deletes of those rows of a range whose keys a set lacks.
    async fn deletes_besides(&self, range: &RangeDelete, keys: &KeySet) -> Result<Vec<Step>> {
        let (sent, mut steps) = (self.destination.sent, Vec::new());
        let mut batches = self.destination.select(&Fragment::names(&sent.key), range).await?;
        while let Some(batch) = batches.try_next().await? {
            let hashes = (0..).zip(key_hashes(sent, &batch)?);
            let gone = hashes.filter_map(|(row, hash)| keys.lacks(hash).then_some(row));
            let gone = take_rows(&batch, gone.collect())?;
            if gone.num_rows() > 0 {
                self.memory.try_grow(batch_bytes(&gone))?;
                steps.push(Step::Delete(gone));
            }
        }
        Ok(steps)
    }

    fn has_children(&self) -> bool {
        self.destination
            .session
            .catalog()
            .referring_tables(&self.destination.table)
            .next()
            .is_some()
    }

    /// Returns whether a key is stored as it was sent, so that its hash is the sender's.
    fn has_same_key_types(&self) -> bool {
        let Destination { sent, here, .. } = &self.destination;
        sent.key.iter().all(|name| {
            let [sent, here] = [*sent, here].map(|shape| {
                shape.column(name).map(|column| match column.column_type() {
                    ColumnType::I16 | ColumnType::I32 => ColumnType::I64,
                    ColumnType::Varchar(_) => ColumnType::Text,
                    other => other,
                })
            });
            sent == here
        })
    }
}

/// Hashes the names and values of each row's columns that are not NULL, in any order.
fn row_hashes(rows: &RecordBatch) -> Result<Vec<u64>> {
    let (mut texts, mut hashes) = (Texts::of(rows)?, vec![0; rows.num_rows()]);
    for (at, field) in rows.schema_ref().fields().iter().enumerate() {
        for (row, hash) in hashes.iter_mut().enumerate() {
            if let Some(text) = texts.get(at, row)? {
                *hash ^= hash_bytes(format!("{}\0{text}", field.name()).as_bytes());
            }
        }
    }
    Ok(hashes)
}

/// Returns the part of a delete within some times, if it has one.
fn within(range: &RangeDelete, bounds: TimeRange) -> Option<RangeDelete> {
    let times = range.times.iter().map(|times| times.intersect(&bounds));
    let times: Vec<_> = times.filter(|times| !times.is_empty()).collect();
    (!times.is_empty()).then(|| RangeDelete { times, ..range.clone() })
}
