//! Bounds the memory of wide, sparse tables, such as one with a field for each metric.
//!
//! A run has a cell for each of its rows in each of its columns. So 6,000 rows that each write
//! another field take 288 MB once they are merged. Such rows are merged a few at a time.

use std::collections::BTreeSet;
use std::sync::Arc;

use encodings::PAGE_ROWS_MAX;
use runs::Run;

/// Rows with up to so many columns together are merged whatever their number.
const NARROW_COLUMNS_MAX: usize = 256;
/// The cells of wider rows that are merged at once.
const CELLS_MAX: usize = PAGE_ROWS_MAX * NARROW_COLUMNS_MAX;
/// By how much a merge in the memcache may multiply the cells of wide rows.
const GROWTH_MAX: usize = 2;

/// Returns whether so many rows and columns are too many for one merge.
pub(crate) fn is_too_large(rows: usize, columns: usize) -> bool {
    columns > NARROW_COLUMNS_MAX && rows * columns > CELLS_MAX
}

/// Returns whether runs would take much more memory merged than apart.
pub(crate) fn would_inflate<'a>(runs: impl Iterator<Item = &'a Run> + Clone) -> bool {
    if runs.clone().map(|run| run.columns.len()).sum::<usize>() <= NARROW_COLUMNS_MAX {
        return false;
    }
    let rows: usize = runs.clone().map(Run::rows).sum();
    let cells: usize = runs.clone().map(|run| run.rows() * run.columns.len()).sum();
    let columns = column_count(runs);
    columns > NARROW_COLUMNS_MAX && rows * columns > GROWTH_MAX * cells
}

/// Removes the columns of a wide run that none of its rows wrote.
pub(crate) fn narrowed(run: Run) -> Run {
    if run.columns.len() > NARROW_COLUMNS_MAX { without_unwritten(run) } else { run }
}

/// Cuts runs at common keys, and yields the pieces between two cuts in the order of their runs.
/// All rows of one key are in the same part, so the parts can be merged one after another.
pub(crate) fn split(runs: Vec<Arc<Run>>) -> impl Iterator<Item = Vec<Arc<Run>>> {
    let columns = column_count(runs.iter().map(AsRef::as_ref));
    let mut cuts = Vec::new();
    if is_too_large(runs.iter().map(|run| run.rows()).sum(), columns) {
        let mut keys: Vec<_> =
            runs.iter().flat_map(|run| (0..run.rows()).map(|row| run.key(row))).collect();
        keys.sort_unstable();
        cuts.extend(keys.into_iter().step_by(CELLS_MAX.div_ceil(columns)).skip(1).map(Some));
    }
    cuts.push(None);
    let mut starts = vec![0; runs.len()];
    let parts = cuts.into_iter().map(move |cut| {
        let mut pieces = Vec::new();
        for (run, start) in runs.iter().zip(&mut starts) {
            let end = cut
                .and_then(|cut| (*start..run.rows()).find(|row| run.key(*row) >= cut))
                .unwrap_or(run.rows());
            if end - *start == run.rows() {
                pieces.push(Arc::clone(run));
            } else if end > *start {
                pieces.push(Arc::new(without_unwritten(run.slice(*start, end))));
            }
            *start = end;
        }
        pieces
    });
    parts.filter(|pieces| !pieces.is_empty())
}

fn without_unwritten(mut run: Run) -> Run {
    run.columns
        .retain(|column| column.written.as_ref().is_none_or(|rows| rows.count_set_bits() > 0));
    run
}

fn column_count<'a>(runs: impl Iterator<Item = &'a Run>) -> usize {
    runs.flat_map(|run| &run.columns).map(|column| column.id).collect::<BTreeSet<_>>().len()
}
