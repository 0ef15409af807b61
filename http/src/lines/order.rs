//! Lets the last line win where lines of different batches write one field of one row.
//!
//! Batches are stored one after another, so an earlier line in a later batch would replace a newer value. Such a line
//! gets the newer value here.
#![allow(clippy::indexing_slicing, reason = "all indexes come from enumerating the batches")]

use std::collections::HashMap;

use arrow::array::Array;
use arrow::compute::interleave;
use foldhash::fast::RandomState;
use query::RowBatch;

/// A batch with the numbers of its lines.
type Numbered = (RowBatch, Vec<u32>);
/// The index of a batch, and that of one of its fields.
type Field = (usize, usize);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Row {
    head: u32,
    time: i64,
    line: u32,
    batch: usize,
    row: usize,
}

/// `heads` has a number for each series of each batch, equal for the same table and tags and below `head_count`.
pub(super) fn let_last_lines_win(batches: &mut [Numbered], heads: &[Vec<u32>], head_count: usize) {
    let rows = rows_of_shared_series(batches, heads, head_count);
    let mut newer: HashMap<Field, Vec<(usize, Field, usize)>, RandomState> = HashMap::default();
    let same_rows = rows.chunk_by(|one, next| (one.head, one.time) == (next.head, next.time));
    for same in same_rows.filter(|same| !same.is_sorted_by_key(|one| one.batch)) {
        // For each field: the value that was sent last, and the one that is stored last.
        let mut last = HashMap::with_hasher(RandomState::default());
        for one in same {
            for (at, (name, values)) in batches[one.batch].0.fields.iter().enumerate() {
                let value = ((one.batch, at), one.row);
                let (sent, stored) =
                    last.entry((name, values.data_type())).or_insert((value, value));
                (*sent, *stored) = (value, value.max(*stored));
            }
        }
        for (sent, stored) in last.into_values().filter(|(sent, stored)| sent != stored) {
            newer.entry(stored.0).or_default().push((stored.1, sent.0, sent.1));
        }
    }
    for (field, replaced) in newer {
        let values = |(batch, at): Field| batches[batch].0.fields[at].1.as_ref();
        let mut sources = vec![values(field)];
        let mut places: Vec<_> = (0..values(field).len()).map(|row| (0, row)).collect();
        for (row, source, source_row) in replaced {
            places[row] = (sources.len(), source_row);
            sources.push(values(source));
        }
        batches[field.0].0.fields[field.1].1 =
            interleave(&sources, &places).expect("the sources have one type");
    }
}

/// Returns the rows of those series that are in several batches, sorted.
fn rows_of_shared_series(batches: &[Numbered], heads: &[Vec<u32>], head_count: usize) -> Vec<Row> {
    let mut uses = vec![0_u32; head_count];
    heads.iter().flatten().for_each(|head| uses[*head as usize] += 1);
    let mut shared = Vec::new();
    for (batch, (rows, lines)) in batches.iter().enumerate() {
        for (row, series) in rows.row_series.iter().enumerate() {
            let head = heads[batch][*series as usize];
            if uses[head as usize] > 1 {
                shared.push(Row { head, time: rows.times[row], line: lines[row], batch, row });
            }
        }
    }
    shared.sort_unstable();
    shared
}
