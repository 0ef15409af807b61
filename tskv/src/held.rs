//! Shows a scan changes that are not applied: those that its own transaction holds, and those of commits in doubt that
//! belong to its snapshot. They become runs and tombstones that are newer than all others, so that the reader merges them
//! as it will after the commit. The vnode does not change.

use std::sync::Arc;

use bytes::Bytes;
use model::wire::Malformed;
use model::{Points, TableId};
use runs::Run;

use crate::command::{Change, Command};
use crate::error::{Error, Result};
use crate::index::SeriesView;
use crate::memcache::Memcache;
use crate::tombstone::{Deleted, Tombstone};
use crate::version::SuperVersion;

/// Held changes are numbered from here, after every arrival in a memcache.
const FIRST_ORDER: u64 = 1 << 63;

/// Adds the changes of commits, and then encoded writes and deletes, to the pinned rows of a table.
pub(crate) fn overlay(
    pinned: &mut SuperVersion,
    series: &mut SeriesView,
    table: TableId,
    committed: Vec<Change>,
    held: &[Bytes],
) -> Result<()> {
    let mut overlay = Overlay { series, memcache: Memcache::default(), order: FIRST_ORDER };
    for change in committed {
        // Apply leaves the states of a closed vnode alone.
        if pinned.closed.is_none() || !matches!(change, Change::Expire { .. }) {
            overlay.add(change)?;
        }
    }
    for command in held {
        let change = Command::decode(command).map_err(Error::Command)?.change;
        if pinned.closed.as_ref().is_some_and(|kept| !change.suits(kept)) {
            let reason = "the transaction changes rows that are downsampled by now: roll it back";
            return Err(Error::Downsampled(reason.to_owned()));
        }
        overlay.add(change)?;
    }
    if let Some(rows) = overlay.memcache.table(table) {
        pinned.runs.extend_from_slice(&rows.runs);
        pinned.tombstones.extend_from_slice(&rows.tombstones);
    }
    Ok(())
}

struct Overlay<'a> {
    series: &'a mut SeriesView,
    memcache: Memcache,
    order: u64,
}

impl Overlay<'_> {
    fn add(&mut self, change: Change) -> Result<()> {
        match change {
            Change::Write(batches) => {
                batches.into_iter().try_for_each(|points| self.write(points))?
            }
            Change::DeleteRows(points) => self.delete_rows(points)?,
            Change::Move { deleted, written } => {
                self.delete_rows(deleted)?;
                self.write(written)?;
            }
            Change::DeleteMatching { table, filter, times } if filter.is_empty() => {
                self.delete(table, Deleted::All(times))
            }
            Change::DeleteMatching { table, filter, times } => {
                let series = self.series.matching(table, &filter, &|| None)?;
                self.delete(table, Deleted::Series(series, times));
            }
            Change::Expire { table, times } => self.delete(table, Deleted::All(times)),
            Change::Fill { table, fill } => self.delete(table, Deleted::Filled(fill)),
            _ => return Err(Error::Command(Malformed("not a write or a delete".to_owned()))),
        }
        Ok(())
    }

    fn series_of_rows(&mut self, points: &Points) -> Result<Vec<u32>> {
        let ids = self.series.give_ids(&points.series)?;
        Ok(points.row_series.iter().map(|number| ids[*number as usize]).collect())
    }

    fn write(&mut self, points: Points) -> Result<()> {
        let series = self.series_of_rows(&points)?;
        let run = Run::arrived(series, points.times, &points.fields, points.keyless);
        self.order += 1;
        self.memcache.push(points.table, self.order, run);
        Ok(())
    }

    fn delete_rows(&mut self, points: Points) -> Result<()> {
        let mut rows: Vec<_> =
            self.series_of_rows(&points)?.into_iter().zip(points.times).collect();
        rows.sort_unstable();
        rows.dedup();
        self.delete(points.table, Deleted::Rows(rows));
        Ok(())
    }

    fn delete(&mut self, table: TableId, rows: Deleted) {
        self.order += 1;
        self.memcache.delete(self.order, Arc::new(Tombstone { index: u64::MAX, table, rows }));
    }
}
