//! The rows of `_sealed_VIEW`. Users can write that table, so nothing in it is trusted.
//!
//! Invariant: a row is never updated, and its id is never used again.
// FORMAT: docs/formats/sealed.md, v1

use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use cluster::KeyRange;
use datafusion::arrow::array::AsArray;
use datafusion::arrow::datatypes::Int64Type;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::catalog::TableProvider;
use datafusion::common::ScalarValue;
use datafusion::execution::SessionState;
use datafusion::logical_expr::{Expr, ident, lit};
use datafusion::physical_plan::execute_stream;
use futures::TryStreamExt;
use model::{TableSchema, TimeRange, sqlstate};
use ordinary_tables::key::space_prefix;
use ordinary_tables::read::{OrdinaryRows, RowScans};
use values::error::{Error, Result};

use crate::block;
use crate::rows::ViewRows;

/// Creates the table `{0}`.
pub const CREATE_TABLE: &str = "CREATE TABLE {0} (id bigint PRIMARY KEY, kind text NOT NULL, \
    first_window bigint NOT NULL, last_window bigint NOT NULL, first_time bigint NOT NULL, \
    last_time bigint NOT NULL, row_count bigint NOT NULL, content bytea NOT NULL)";
/// The places of two of these columns.
const ID: usize = 0;
const CONTENT: usize = 7;
/// A longer content goes on in the next rows, because a row has at most 4 MiB.
const PART_BYTES: usize = 3 << 20;
/// No transaction could commit a larger edit.
const EDIT_BYTES_MAX: usize = 256 << 20;

/// What the content of a row is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// The names of the columns of all pieces.
    Layout,
    /// A block of pieces.
    States,
    /// The times that are sealed, for each series.
    Times,
    /// The windows that take no further rows, for each group.
    Windows,
    /// The rows that are sealed and still exist.
    Ahead,
    /// Nothing: it counts late rows that have expired, and were probably sent twice.
    Skipped,
    /// Other late rows that have expired, as lines of JSON.
    Rejected,
    /// The next part of the content of the row before.
    More,
}

const KINDS: [(Kind, &str); 8] = [
    (Kind::Layout, "layout"),
    (Kind::States, "states"),
    (Kind::Times, "times"),
    (Kind::Windows, "windows"),
    (Kind::Ahead, "ahead"),
    (Kind::Skipped, "skipped"),
    (Kind::Rejected, "rejected"),
    (Kind::More, "more"),
];

/// A row and its further parts, without the content.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) ids: RangeInclusive<i64>,
    pub(super) kind: Kind,
    pub(super) windows: TimeRange,
    pub(super) times: TimeRange,
}

/// A row that is to be added.
pub(super) struct NewEntry {
    pub(super) kind: Kind,
    pub(super) windows: TimeRange,
    pub(super) times: TimeRange,
    pub(super) row_count: usize,
    pub(super) content: Bytes,
}

/// Changes of the table, which must be committed together.
#[derive(Default)]
pub struct Edit {
    /// The ids of the rows to delete.
    pub removed: Vec<RangeInclusive<i64>>,
    /// How many late rows expire as probable duplicates.
    pub skipped_count: usize,
    /// How many late rows are kept as rejects.
    pub rejected_count: usize,
    added: Vec<NewEntry>,
    size_bytes: usize,
    last_id: i64,
}

impl Edit {
    /// Returns whether it changes nothing.
    pub fn is_empty(&self) -> bool {
        self.added.is_empty() && self.removed.is_empty()
    }

    /// Returns the last time of the whole windows, and of the rows that stay, which it seals.
    pub fn last_time_ahead(&self) -> Option<i64> {
        let guards =
            self.added.iter().filter(|one| matches!(one.kind, Kind::Windows | Kind::Ahead));
        guards.map(|entry| entry.times.max).max()
    }

    /// Returns the values of the rows to insert. Their ids come from the clock, so that two
    /// transactions do not wait for the same key.
    pub fn into_rows(self, now_ns: i64) -> Vec<Vec<ScalarValue>> {
        let (mut id, mut all) = (self.last_id.max(now_ns), Vec::new());
        for NewEntry { mut kind, windows, times, mut row_count, content } in self.added {
            // The ids of rejects are negative, so the index alone tells whether there are any.
            let sign = if kind == Kind::Rejected { i64::MIN } else { 0 };
            for part in content.chunks(PART_BYTES).chain(content.is_empty().then_some(&content[..]))
            {
                id = id.wrapping_add(1);
                let name = KINDS.iter().find(|(own, _)| *own == kind).map(|(_, name)| *name);
                let mut row = vec![ScalarValue::from(id | sign), name.into()];
                row.extend(
                    [windows.min, windows.max, times.min, times.max, row_count as i64]
                        .map(ScalarValue::from),
                );
                row.push(ScalarValue::Binary(Some(part.to_vec())));
                all.push(row);
                (kind, row_count) = (Kind::More, 0);
            }
        }
        all
    }

    pub(super) fn add(&mut self, entry: NewEntry) -> Result<()> {
        self.size_bytes += entry.content.len();
        if self.size_bytes > EDIT_BYTES_MAX {
            let message =
                format!("the sealed states of one drop exceed {} MiB", EDIT_BYTES_MAX >> 20);
            return Err(Error::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message)
                .hint("drop fewer chunks at once"));
        }
        self.added.push(entry);
        values::token::check()
    }
}

/// The table in one snapshot.
#[derive(Debug)]
pub(super) struct Table {
    pub(super) name: String,
    pub(super) state: SessionState,
    rows: Option<OrdinaryRows>,
    /// In the order of their ids.
    entries: Vec<Entry>,
}

impl Table {
    pub(super) async fn open(view: &ViewRows, state: &SessionState) -> Result<Self> {
        let (name, rows) = (view.view.sealed_name(), view.sealed.clone());
        let mut table = Self { name, state: state.clone(), rows, entries: Vec::new() };
        // REPEATABLE READ and a statement with several changes keep their first snapshot of ordinary
        // tables, but the states must agree with the present rows of the series.
        if let Some(scans) =
            state.config().get_extension::<RowScans>().filter(|scans| !scans.are_of_one_query())
        {
            table.state.config_mut().set_extension(Arc::new(scans.renewed()));
        }
        let mut all = Vec::new();
        for rows in table.read((ID..CONTENT).collect(), &[]).await? {
            for at in 0..rows.num_rows() {
                all.push(
                    entry_at(&rows, at)
                        .ok_or_else(|| table.damaged("a row is of no known kind"))?,
                );
            }
        }
        all.sort_unstable_by_key(|entry| *entry.ids.start());
        for entry in all {
            match table.entries.last_mut().filter(|_| entry.kind == Kind::More) {
                Some(last) if last.ids.end().checked_add(1) == Some(*entry.ids.start()) => {
                    last.ids = *last.ids.start()..=*entry.ids.end();
                }
                _ => table.entries.push(entry),
            }
        }
        Ok(table)
    }

    pub(super) fn select(&self, is_wanted: &dyn Fn(&Entry) -> bool) -> Vec<Entry> {
        self.entries.iter().filter(|entry| is_wanted(entry)).cloned().collect()
    }

    pub(super) fn edit(&self) -> Edit {
        let ids = self.entries.iter().map(|entry| *entry.ids.end() & i64::MAX);
        Edit { last_id: ids.max().unwrap_or(0), ..Edit::default() }
    }

    pub(super) async fn content(&self, entry: &Entry) -> Result<Vec<u8>> {
        let bounds =
            [ident("id").gt_eq(lit(*entry.ids.start())), ident("id").lt_eq(lit(*entry.ids.end()))];
        let (batches, mut parts) = (self.read(vec![ID, CONTENT], &bounds).await?, Vec::new());
        for rows in &batches {
            let both = rows
                .column(0)
                .as_primitive_opt::<Int64Type>()
                .zip(rows.column(1).as_binary_opt::<i32>());
            let (ids, contents) = both.ok_or_else(|| self.damaged("its columns were changed"))?;
            parts.extend(
                ids.values().iter().zip(contents).filter(|(id, _)| entry.ids.contains(*id)),
            );
        }
        parts.sort_unstable();
        Ok(parts.into_iter().filter_map(|(_, part)| part).collect::<Vec<_>>().concat())
    }

    pub(super) async fn block(&self, entry: &Entry) -> Result<RecordBatch> {
        let block =
            block::decode(&self.content(entry).await?).map_err(|error| {
                match Error::from(error) {
                    error if error.sqlstate == sqlstate::DATA_CORRUPTED => self.unreadable(entry),
                    error => error,
                }
            })?;
        Some(block)
            .filter(|block| block.num_rows() <= block::ROWS_MAX)
            .ok_or_else(|| self.unreadable(entry))
    }

    pub(super) fn unreadable(&self, entry: &Entry) -> Error {
        self.damaged(&format!("row {} cannot be read", entry.ids.start()))
    }

    pub(super) fn damaged(&self, fault: &str) -> Error {
        Error::new(sqlstate::DATA_CORRUPTED, format!("table \"{}\" is damaged: {fault}", self.name))
            .hint("restore it from a backup, or drop it to give up the view's expired rows")
    }

    async fn read(&self, columns: Vec<usize>, filters: &[Expr]) -> Result<Vec<RecordBatch>> {
        let Some(rows) = &self.rows else { return Ok(Vec::new()) };
        if rows.schema().index_of("content").ok() != Some(CONTENT) {
            return Err(self.damaged("its columns were changed"));
        }
        let scan = rows.scan(&self.state, Some(&columns), filters, None).await?;
        Ok(execute_stream(scan, self.state.task_ctx())?.try_collect().await?)
    }
}

/// Returns the entries of the primary key of such a table that are those of rejects.
pub fn rejected_keys(table: &TableSchema) -> Option<KeyRange> {
    // A value that is not NULL, and the first byte of the least one that is not negative.
    const FIRST_OTHER: [u8; 2] = [1, 0x80];
    let index = space_prefix(table.id, table.ordinary()?.primary_key()?.space);
    Some(KeyRange { end: [&index[..], &FIRST_OTHER].concat().into(), ..KeyRange::prefix(&index) })
}

fn entry_at(rows: &RecordBatch, at: usize) -> Option<Entry> {
    let number =
        |name: &str| Some(rows.column_by_name(name)?.as_primitive_opt::<Int64Type>()?.value(at));
    let name = rows.column_by_name("kind")?.as_string_opt::<i32>()?.value(at);
    Some(Entry {
        ids: number("id")?..=number("id")?,
        kind: KINDS.iter().find(|(_, own)| *own == name)?.0,
        windows: TimeRange { min: number("first_window")?, max: number("last_window")? },
        times: TimeRange { min: number("first_time")?, max: number("last_time")? },
    })
}
