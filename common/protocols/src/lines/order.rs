//! Lets the last line win where lines with different fields write the same row.
//!
//! Batches are stored one after another, so an earlier line in a later batch would replace a newer value. The newer
//! line is therefore moved to a further batch, behind all others.
#![allow(clippy::indexing_slicing, reason = "all indexes come from enumerating the batches")]

use std::collections::{BTreeMap, HashMap};

use foldhash::fast::RandomState;
use model::RowBatch;

use super::{GROUPS_MAX, Parsed};

/// A batch with the numbers of its lines.
type Numbered = (RowBatch, Vec<u32>);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Row {
    series: usize,
    time: i64,
    batch: usize,
    index: u32,
}

pub(super) fn let_last_lines_win(parsed: &mut Parsed) {
    let mut rows = rows_with_shared_fields(&parsed.batches);
    // Within a batch the last line of a row wins anyway: only that one counts.
    rows.sort_unstable_by(|one, other| other.cmp(one));
    rows.dedup_by_key(|row| (row.series, row.time, row.batch));
    // By the pass over the batches in which they are stored, and their batch.
    let mut moved: BTreeMap<(usize, usize), Vec<u32>> = BTreeMap::new();
    for same in rows.chunk_by_mut(|one, next| (one.series, one.time) == (next.series, next.time)) {
        same.sort_unstable_by_key(|row| parsed.batches[row.batch].1[row.index as usize]);
        let mut pass = 0;
        for pair in same.windows(2) {
            pass += usize::from(pair[1].batch < pair[0].batch);
            if pass > 0 {
                moved.entry((pass, pair[1].batch)).or_default().push(pair[1].index);
            }
        }
    }
    let mut gone: BTreeMap<usize, Vec<u32>> = BTreeMap::new();
    for ((_, batch), mut rows) in moved {
        rows.sort_unstable();
        let part = select(&parsed.batches[batch], &rows);
        if parsed.batches.len() < GROUPS_MAX {
            parsed.batches.push(part);
        } else {
            parsed.refuse_batch(&part.1);
        }
        gone.entry(batch).or_default().extend(rows);
    }
    for (batch, mut gone) in gone {
        gone.sort_unstable();
        let all = 0..parsed.batches[batch].1.len() as u32;
        let left: Vec<u32> = all.filter(|row| gone.binary_search(row).is_err()).collect();
        parsed.batches[batch] = select(&parsed.batches[batch], &left);
    }
}

fn select((batch, lines): &Numbered, rows: &[u32]) -> Numbered {
    (batch.select(rows).into_owned(), rows.iter().map(|row| lines[*row as usize]).collect())
}

/// Returns the rows of the batches that share a field with another.
fn rows_with_shared_fields(batches: &[Numbered]) -> Vec<Row> {
    let mut uses: HashMap<(&String, &String), usize, RandomState> = HashMap::default();
    for (rows, _) in batches {
        rows.fields.iter().for_each(|(name, _)| *uses.entry((&rows.table, name)).or_default() += 1);
    }
    let (mut numbers, mut shared) = (HashMap::with_hasher(RandomState::default()), Vec::new());
    for (batch, (rows, _)) in batches.iter().enumerate() {
        if rows.fields.iter().all(|(name, _)| uses[&(&rows.table, name)] == 1) {
            continue;
        }
        let mut of_series = Vec::with_capacity(rows.series.len());
        for tags in &rows.series {
            let (mut tags, next) = (Vec::from_iter(tags.iter()), numbers.len());
            tags.sort_unstable();
            of_series.push(*numbers.entry((&rows.table, tags)).or_insert(next));
        }
        for ((series, time), index) in rows.row_series.iter().zip(&rows.times).zip(0..) {
            shared.push(Row { series: of_series[*series as usize], time: *time, batch, index });
        }
    }
    shared
}
